//! `__keep PID all|session PROGRAM ARGUMENT…`: runs a user's program, and ends the processes that it
//! has started.
//!
//! The kernel gives every orphan below the keeper to it. So it finds them all, when the program ends or
//! when the process PID does, however that ended. With `session` it spares daemons, which have left
//! its session on purpose.
//!
//! Invariant: the program gets the signals of PID through the keeper, and all others directly.

use std::{ffi::OsString, process::Command, process::ExitCode};

use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::sys::{prctl, signalfd::SignalFd};
use nix::unistd::{Pid, getppid, getsid};
use playground::{engine::command::GUARD, process_tree};

use super::run::PASSED_ON;
use crate::output;

/// The kernel sends this when the parent ends.
const ORPHANED: Signal = Signal::SIGALRM;

/// Returns the exit code of the program, or 128 plus the signal that ended it.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let parent = arguments.first().and_then(|pid| pid.to_str()?.parse().ok());
    let (Some(parent), [_, scope, command @ ..]) = (parent, arguments) else {
        output::print_error("etcd-tui: __keep is not for use by hand");
        return ExitCode::FAILURE;
    };
    let code = keep(Pid::from_raw(parent), command).unwrap_or_else(|error| {
        output::print_error(&format!("etcd-tui: cannot run the command: {error}"));
        126
    });
    let is_meant = |pid: &Pid| scope == "all" || getsid(Some(*pid)) == getsid(None);
    // A process may start another before it is killed.
    loop {
        let left = process_tree::descendants(std::process::id()).into_iter();
        let left = left.map(|pid| Pid::from_raw(pid.cast_signed())).filter(is_meant);
        if left.filter(|pid| kill(*pid, Signal::SIGKILL).is_ok()).count() == 0 {
            return ExitCode::from(code);
        }
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
}

fn keep(parent: Pid, command: &[OsString]) -> std::io::Result<u8> {
    let blocked: SigSet = PASSED_ON.into_iter().chain([Signal::SIGCHLD, ORPHANED]).collect();
    blocked.thread_block()?;
    let signals = SignalFd::with_flags(&blocked, nix::sys::signalfd::SfdFlags::SFD_CLOEXEC)?;
    prctl::set_child_subreaper(true)?;
    prctl::set_pdeathsig(ORPHANED)?;
    let mut guard = Command::new(std::env::current_exe()?);
    let child = guard.args([GUARD, &std::process::id().to_string()]).args(command).spawn()?;
    let child = Pid::from_raw(child.id().cast_signed());
    while getppid() == parent {
        let Some(received) = signals.read_signal()? else { continue };
        let signal = Signal::try_from(received.ssi_signo.cast_signed())?;
        if PASSED_ON.contains(&signal) && received.ssi_pid.cast_signed() == parent.as_raw() {
            kill(child, signal)?;
        }
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG))? {
                WaitStatus::Exited(pid, code) if pid == child => return Ok(code as u8),
                WaitStatus::Signaled(pid, signal, _) if pid == child => {
                    return Ok(128 + signal as u8);
                }
                WaitStatus::StillAlive => break,
                _ => {}
            }
        }
    }
    Ok(1)
}
