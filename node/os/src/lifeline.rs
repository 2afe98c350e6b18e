//! Cleans up after this process on any Unix: a shell waits for the end of a pipe from it, and then acts.
//!
//! Invariant: the shell acts when its [`Lifeline`] is dropped or this process ends, also by SIGKILL.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A group with a paused process gets SIGHUP when its parent ends.
const AWAIT_END: &str = "trap '' HUP INT QUIT TERM USR1 USR2; read -r _";

#[derive(Debug)]
pub struct Lifeline(Child);

impl Lifeline {
    /// One that kills a process group: the commands that [`Self::tie`] was given, and their children.
    /// The shell belongs to that group, so its id cannot have been reused.
    pub fn for_processes() -> io::Result<Self> {
        Self::start("kill -s KILL 0", Path::new(""))
    }

    /// One that deletes the files whose absolute paths begin with `prefix`.
    pub(crate) fn for_files(prefix: &Path) -> io::Result<Self> {
        Self::start(r#"/bin/rm -f -- "$1"*"#, prefix)
    }

    fn start(action: &str, argument: &Path) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{AWAIT_END}; {action}"), "etcd-tui-lifeline"]).arg(argument);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.env_clear().current_dir("/").process_group(0).spawn().map(Self)
    }

    /// Makes the command start in the group of the shell.
    pub fn tie(&self, command: &mut Command) {
        command.process_group(self.0.id().cast_signed());
    }
}

impl Drop for Lifeline {
    fn drop(&mut self) {
        // This closes the pipe first. It fails only if the shell is gone.
        let _ = self.0.wait();
    }
}
