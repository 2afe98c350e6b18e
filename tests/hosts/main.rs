//! Members on other hosts: the routes to them, their control, and the plans that use it.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

#[macro_use]
extern crate test_attribute;

mod here;
mod kube;

mod ssh;

#[path = "../support/mod.rs"]
mod support;

use support::harness::main;
use support::staging::column;

/// The processes whose variables have this text.
fn processes_with(text: &str) -> Vec<String> {
    let all = std::fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    let read = |path: std::path::PathBuf| {
        String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
    };
    all.filter(|it| read(it.join("environ")).contains(text))
        .map(|it| read(it.join("cmdline")))
        .collect()
}
