//! The two promises of `docs/upgrades.md`: scripts keep working, and stored data opens.
//!
//! `releases/` has what each release wrote, and `interface/` what scripts may rely on. The command
//! line is compared with its list by `src/interface_tests.rs`, which also sees hidden flags.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

#[macro_use]
extern crate test_attribute;

#[path = "../support/mod.rs"]
mod support;

mod fixtures;
mod later_formats;
mod recorded;
mod rolling;
mod scripts;
mod supervisor;

use support::harness::main;
use support::tools::previous_release;
