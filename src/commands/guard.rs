//! `__guard PID PROGRAM ARGUMENT…`: asks the kernel to kill this process when the process PID ends,
//! then executes the program.
//!
//! The supervisor starts an unmodified etcd in this way, and the keeper its program. The request survives
//! `exec`, and the pid stays the same, so for signals and in the process list it is that program. Only Linux
//! takes such a request; elsewhere the parent has an [`os::lifeline`].

use std::{
    ffi::OsString,
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

use super::node::tie_to_parent;
use crate::output;

/// Returns only on failure, with the exit codes of a shell.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let (code, error) = execute(arguments);
    output::print_error(&format!("etcd-tui: {error}"));
    ExitCode::from(code)
}

fn execute(arguments: &[OsString]) -> (u8, String) {
    let [parent, program, arguments @ ..] = arguments else {
        return (1, "usage: __guard PID PROGRAM ARGUMENT…; it is not for use by hand".to_owned());
    };
    let Some(parent) = parent.to_str().and_then(|pid| pid.parse().ok()) else {
        return (1, format!("__guard: {} is not a pid", parent.display()));
    };
    if let Err(error) = tie_to_parent(parent) {
        return (1, error);
    }
    // The keeper blocks signals, and the program would inherit that. An empty set is never refused.
    let _ = nix::sys::signal::SigSet::empty().thread_set_mask();
    let error = Command::new(program).args(arguments).exec();
    let code = if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 };
    (code, format!("cannot run {}: {error}", program.display()))
}
