//! Facts about single processes, and settings of this one. Most facts are known only on Linux.
//!
//! Invariant: a process that cannot be examined has not ended.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};

use crate::NeedsLinux;
use crate::procfs::{self, Stat};

const LOOK_AT_PARENT_EVERY: Duration = Duration::from_millis(100);

/// Whether certainly no process runs with this pid. Only Linux shows that before the parent has waited for it.
pub fn has_ended(pid: u32) -> bool {
    let Ok(raw) = i32::try_from(pid) else { return true };
    match Stat::of(pid) {
        Some(stat) => stat.has_ended(),
        None => kill(Pid::from_raw(raw), None) == Err(Errno::ESRCH),
    }
}

/// A number that tells a running process from others that had its pid since the boot.
pub fn start_time(pid: u32) -> Option<u64> {
    Stat::of(pid).filter(|stat| !stat.has_ended()).map(|stat| stat.start_time)
}

pub fn boot_id() -> Option<String> {
    Some(procfs::read("sys/kernel/random/boot_id")?.trim().to_owned())
}

/// Equal for processes that see each other's pids.
pub fn pid_space() -> Option<String> {
    Some(format!("{} {}", boot_id()?, procfs::link("self/ns/pid")?.display()))
}

/// The path of the program. The kernel appends ` (deleted)` when a build has replaced the file.
pub fn program(pid: u32) -> Option<PathBuf> {
    let path = procfs::link(&format!("{pid}/exe"))?;
    let text = path.to_str()?;
    Some(text.strip_suffix(" (deleted)").unwrap_or(text).into())
}

/// The short name that `ps` shows.
pub fn name(pid: u32) -> Option<String> {
    Some(procfs::read(&format!("{pid}/comm"))?.trim().to_owned())
}

/// The words of the command line after the program.
pub fn arguments(pid: u32) -> Option<Vec<String>> {
    Some(procfs::read(&format!("{pid}/cmdline"))?.split('\0').skip(1).map(str::to_owned).collect())
}

/// A variable with which the process was started.
pub fn variable(pid: u32, name: &str) -> Option<String> {
    let all = procfs::read(&format!("{pid}/environ"))?;
    all.split('\0').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

pub fn working_directory(pid: u32) -> Option<PathBuf> {
    procfs::link(&format!("{pid}/cwd"))
}

/// Whether the path is known to name a file, from the working directory of the process.
pub fn sees_file(pid: u32, path: &str) -> bool {
    procfs::path(&format!("{pid}/cwd")).is_some_and(|directory| directory.join(path).is_file())
}

/// Inside a user namespace, the host's root has no id, so its files show this owner instead.
pub fn overflow_user() -> Option<u32> {
    let whole = ["0", "0", "4294967295"];
    if procfs::read("self/uid_map")?.split_whitespace().eq(whole) {
        return None;
    }
    procfs::read("sys/kernel/overflowuid")?.trim().parse().ok()
}

/// Whether this process ignores the signal, as it does below `nohup`.
pub fn ignores(signal: Signal) -> bool {
    if let Some(status) = procfs::read("self/status") {
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        return mask.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0);
    }
    // A shell cannot trap a signal that was ignored when it started.
    let name = signal.as_str().trim_start_matches("SIG");
    let script = format!("trap 'exit 1' {name}; kill -s {name} $$; exit 0");
    Command::new("/bin/sh").args(["-c", &script]).output().is_ok_and(|shell| shell.status.success())
}

/// Has this process killed when its present parent ends. Without Linux a thread does that, which neither
/// survives `exec` nor runs in a paused process: for those cases the parent needs a [lifeline](crate::lifeline).
pub fn end_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        return Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?);
    }
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            std::thread::sleep(LOOK_AT_PARENT_EVERY);
        }
        kill(Pid::this(), Signal::SIGKILL)
    };
    std::thread::Builder::new().name("parent".to_owned()).spawn(watch).map(drop)
}

/// Sets or removes the limit on the size of another process's files.
pub fn limit_file_size(pid: u32, bytes: Option<u64>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use rustix::process::{Pid, Resource, Rlimit, prlimit};
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(Errno::ESRCH)?;
        // A lowered hard limit could not be raised again.
        prlimit(Some(pid), Resource::Fsize, Rlimit { current: bytes, maximum: None })?;
        return Ok(());
    }
    Err(NeedsLinux { feature: "a limit for another process" }.into())
}

/// Asks that the sleeps of this thread end on time. By default Linux adds up to 50 µs.
pub fn sharpen_timers() {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        // A sandbox may forbid it.
        let _ = nix::sys::prctl::set_timerslack(1);
    }
}
