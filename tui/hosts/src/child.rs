//! Child processes that end with this program, however it ends.
//!
//! They all join the process group of a small shell that reads a pipe from us. When the pipe closes,
//! also after SIGKILL, that shell ends its group and removes our directory of sockets. So it also ends
//! what the children have started: ssh's jump hosts, kubectl's login plugins.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Output, Stdio};

use parking_lot::Mutex;
use tokio::process::Command;

use crate::Error;

/// Each line lists the children that are outside the group.
const WATCH: &str = r#"trap '' TTIN TTOU HUP TERM
while read -r line; do outside=$line; done
kill $outside 0; kill -CONT 0; rm -rf "$1""#;

struct Watcher {
    shell: std::process::Child,
    directory: PathBuf,
    outside: Vec<u32>,
}

static WATCHER: Mutex<Option<Watcher>> = Mutex::new(None);

fn with_watcher<T>(work: impl FnOnce(&mut Watcher) -> T) -> Result<T, Error> {
    let mut watcher = WATCHER.lock();
    let watcher = match &mut *watcher {
        Some(watcher) => watcher,
        None => watcher.insert(start().map_err(|error| not_run("sh", &error))?),
    };
    Ok(work(watcher))
}

fn start() -> io::Result<Watcher> {
    // The path of a socket has at most 107 bytes, so `$TMPDIR` may be too long.
    let mut builder = tempfile::Builder::new();
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let directory = builder.prefix("etcd-tui-").permissions(private).tempdir_in("/tmp")?;
    let mut shell = std::process::Command::new("/bin/sh");
    shell.args(["-c", WATCH, "etcd-tui-children"]).arg(directory.path()).process_group(0);
    let shell = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    Ok(Watcher { shell, directory: directory.keep(), outside: Vec::new() })
}

/// A directory for sockets that only this user can enter.
pub fn directory() -> Result<PathBuf, Error> {
    with_watcher(|watcher| watcher.directory.clone())
}

/// A command with pipes for its output. It cannot use the terminal, and Ctrl-C does not reach it.
pub fn command(program: &str) -> Result<Command, Error> {
    let group = with_watcher(|watcher| watcher.shell.id())?;
    let mut command = Command::new(program);
    command.process_group(group as i32).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

/// Says that a child outside the group runs, or has ended. Only such a child can use the terminal.
pub fn set_outside(pid: u32, runs: bool) -> Result<(), Error> {
    with_watcher(|watcher| {
        watcher.outside.retain(|other| *other != pid);
        watcher.outside.extend(runs.then_some(pid));
        let pids: Vec<String> = watcher.outside.iter().map(u32::to_string).collect();
        if let Some(pipe) = &mut watcher.shell.stdin {
            // The write fails only if the shell has ended, and then the list has no use.
            let _ = writeln!(pipe, "{}", pids.join(" "));
        }
    })
}

pub fn not_run(program: &str, error: &io::Error) -> Error {
    Error::Route(match error.kind() {
        io::ErrorKind::NotFound => format!("{program} is not installed, or not in $PATH"),
        _ => format!("cannot run {program}: {error}"),
    })
}

/// The last line that a program wrote about its failure.
pub fn last_words(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr);
    let line = text.lines().map(str::trim).rfind(|line| !line.is_empty());
    line.map_or_else(|| format!("it exited with {}", output.status), text::printable)
}
