//! The safety rules of plans, on real etcd. They keep the processors busy, so no test here measures time.

mod crashes;
mod member_list;
mod model;
mod rehearsal;
mod rules;
mod saved;
