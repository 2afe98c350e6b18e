//! Runs a user's program, and ends the processes that it has started, when the program ends or the parent of
//! this process does.
//!
//! Linux gives every orphan below the keeper to it, so it finds them all. Elsewhere the program gets a process
//! group, which is killed. On a terminal it must stay in the group that may read the keys, so only the
//! program itself is killed.
//!
//! Invariant: a key of the terminal signals the program once, and the signals of the parent are passed on.

use std::fs::File;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::{Pid, getpgrp, getppid, getsid, tcgetpgrp};

use crate::{descriptors, lifeline::Lifeline, process_tree};

pub const PASSED_ON: [Signal; 6] = [
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGHUP,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Whether processes that a program has detached from its session end with it. Only Linux finds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemons {
    End,
    Stay,
}

/// Returns the exit code of the program, or 128 plus the signal that ended it. The program must unblock its
/// signals, and this process must have no other thread.
pub fn keep(parent: Pid, mut program: Command, daemons: Daemons) -> io::Result<u8> {
    descriptors::restore_limit(&mut program)?;
    let code = run(parent, program);
    let is_meant = |pid: &Pid| daemons == Daemons::End || getsid(Some(*pid)) == getsid(None);
    // A process may start another before it is killed.
    loop {
        let left = process_tree::descendants(std::process::id()).into_iter();
        let left = left.map(|pid| Pid::from_raw(pid.cast_signed())).filter(is_meant);
        if left.filter(|pid| kill(*pid, Signal::SIGKILL).is_ok()).count() == 0 {
            return code;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn run(parent: Pid, program: Command) -> io::Result<u8> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        return run_as_subreaper(parent, program);
    }
    run_in_group(parent, program)
}

#[cfg(target_os = "linux")]
fn run_as_subreaper(parent: Pid, mut program: Command) -> io::Result<u8> {
    use nix::sys::prctl;
    use nix::sys::signalfd::{SfdFlags, SignalFd};
    use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};

    /// The kernel sends this when the parent ends.
    const ORPHANED: Signal = Signal::SIGALRM;

    let blocked: SigSet = PASSED_ON.into_iter().chain([Signal::SIGCHLD, ORPHANED]).collect();
    blocked.thread_block()?;
    let signals = SignalFd::with_flags(&blocked, SfdFlags::SFD_CLOEXEC)?;
    prctl::set_child_subreaper(true)?;
    prctl::set_pdeathsig(ORPHANED)?;
    let child = Pid::from_raw(program.spawn()?.id().cast_signed());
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

fn run_in_group(parent: Pid, mut program: Command) -> io::Result<u8> {
    let lifeline = Lifeline::for_processes()?;
    if File::open("/dev/tty").is_err() {
        lifeline.tie(&mut program);
    }
    let blocked = SigSet::from_iter(PASSED_ON);
    blocked.thread_block()?;
    let (sender, signals) = std::sync::mpsc::channel();
    std::thread::Builder::new().spawn(move || while sender.send(blocked.wait()).is_ok() {})?;
    let mut child = program.spawn()?;
    while getppid() == parent {
        if let Some(status) = child.try_wait()? {
            let code = status.code().or(status.signal().map(|signal| 128 + signal));
            return Ok(code.unwrap_or(1) as u8);
        }
        if let Ok(Ok(signal)) = signals.recv_timeout(LOOK_EVERY)
            && !comes_from_the_terminal(signal)
        {
            // The program may just have ended.
            let _ = kill(Pid::from_raw(child.id().cast_signed()), signal);
        }
    }
    child.kill()?;
    Ok(1)
}

/// A terminal sends the signals of its keys to the program, too. Many programs take a second Ctrl-C
/// as the order to skip their cleanup.
pub fn comes_from_the_terminal(signal: Signal) -> bool {
    let in_front = |terminal: File| tcgetpgrp(terminal) == Ok(getpgrp());
    matches!(signal, Signal::SIGINT | Signal::SIGQUIT) && File::open("/dev/tty").is_ok_and(in_front)
}
