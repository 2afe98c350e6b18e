//! The safety rules of plans, on real etcd. They keep the processors busy, so no test here measures time.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

#[macro_use]
extern crate test_attribute;

mod crashes;
mod model;
mod rules;
#[path = "../support/mod.rs"]
mod support;

use support::harness::main;
