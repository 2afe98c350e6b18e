//! The two promises of `docs/releases.md`: scripts keep working, and stored data opens.
//!
//! `releases/` has what each release wrote, and `interface/` what scripts may rely on. The command
//! line is compared with its list by `src/interface_tests.rs`, which also sees hidden flags.

mod behaviour;
mod fixtures;
mod later_formats;
mod recorded;
mod remote;
mod rolling;
mod scripts;
mod supervisor;

use crate::support::tools::previous_release;
