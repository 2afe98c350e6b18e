//! `__keep PID all|session PROGRAM ARGUMENT…`: runs a user's program, and ends the processes that it
//! has started.
//!
//! With `session` it spares daemons, which have left its session on purpose. [`os::keeper`] does the work.
//!
//! Invariant: the program ends when the process PID does, however that ended.

use std::{ffi::OsString, process::Command, process::ExitCode};

use nix::unistd::Pid;
use os::keeper::Daemons;
use playground::engine::command::GUARD;

use crate::output;

/// Returns the exit code of the program, or 128 plus the signal that ended it.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let parent = arguments.first().and_then(|pid| pid.to_str()?.parse().ok());
    let (Some(parent), [_, scope, command @ ..]) = (parent, arguments) else {
        output::print_error("etcd-tui: __keep is not for use by hand");
        return ExitCode::FAILURE;
    };
    let daemons = if scope == "all" { Daemons::End } else { Daemons::Stay };
    let code = keep(Pid::from_raw(parent), command, daemons).unwrap_or_else(|error| {
        output::print_error(&format!("etcd-tui: cannot run the command: {error}"));
        126
    });
    ExitCode::from(code)
}

fn keep(parent: Pid, command: &[OsString], daemons: Daemons) -> std::io::Result<u8> {
    let mut guard = Command::new(std::env::current_exe()?);
    guard.args([GUARD, &std::process::id().to_string()]).args(command);
    os::keeper::keep(parent, guard, daemons)
}
