//! The safety rules of plans, on real etcd. They keep the processors busy, so no test here measures time.

mod crashes;
mod model;
mod rules;
