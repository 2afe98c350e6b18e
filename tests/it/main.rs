//! The integration tests: one binary, so that it compiles once and tests that wait overlap.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

#[macro_use]
extern crate test_attribute;

mod backups;
mod bench;
mod blackhole;
mod bootstrap;
mod clients;
mod compat;
mod differential;
mod doctor;
mod drills;
mod edits;
mod engines;
mod faults;
mod histories;
mod hosts;
mod identity;
mod links;
mod members;
mod node_command;
mod open;
mod plans;
mod playground;
mod portable;
mod programs;
mod proxies;
mod run;
mod scripts;
mod space;
mod support;
mod terminal;
mod tls;
mod tutorial;
mod upgrades;

use support::harness::main;
