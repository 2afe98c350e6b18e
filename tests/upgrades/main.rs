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

use std::path::{Path, PathBuf};

use support::harness::main;

/// The program of the previous release; `None`, and the test is skipped, if it is missing.
fn previous_release() -> Option<PathBuf> {
    let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/previous/etcd-tui");
    let program = std::env::var_os("ETCD_TUI_PREVIOUS").map_or(built, PathBuf::from);
    if program.is_file() {
        return Some(program);
    }
    support::tools::report_skipped(&format!(
        "{} is missing; .ci/build-previous builds it, or set ETCD_TUI_PREVIOUS",
        program.display()
    ));
    None
}
