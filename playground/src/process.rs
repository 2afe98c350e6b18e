//! Node processes: starting, identifying and signalling them.
//!
//! One thread starts all nodes and lives as long as the supervisor. Each node asks the kernel for
//! SIGKILL when its parent dies (`--die-with-parent`), and for the kernel the parent is the
//! *thread* that started it: a node started from a thread pool would die when the pool shrinks.
//!
//! Each node has its own process group, so that Ctrl-C in a terminal does not reach it. Its output
//! goes to a file and not to a pipe, because a full pipe would block the node.
//!
//! Pids are reused. So a process is identified by pid, start time, boot and program
//! ([`ProcessIdentity`]), and only a process that matches all four receives a signal.
//!
//! Without Linux, all nodes share the process group of a [`Lifeline`], which kills them when the supervisor
//! ends. A process is known only by its pid there, which can prove its end but never justifies a signal.

use std::{
    fs::OpenOptions,
    io,
    os::unix::{fs::OpenOptionsExt, process::CommandExt, process::ExitStatusExt},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::mpsc,
};

use nix::{
    sys::signal::{Signal as UnixSignal, kill},
    unistd::Pid,
};
use os::lifeline::Lifeline;
use os::process::{boot_id, program, start_time};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::{exit_reason::Exit, nodes::Signal};

/// What to start.
#[derive(Debug)]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub argv: Vec<String>,
    /// Variables in addition to the supervisor's.
    pub environment: Vec<(String, String)>,
    /// Its working directory.
    pub directory: PathBuf,
    /// Where its output is appended.
    pub log: PathBuf,
}

type SpawnRequest = (Launch, oneshot::Sender<io::Result<Child>>);

/// The thread that is the parent of every node.
#[derive(Debug)]
pub struct Spawner {
    jobs: mpsc::Sender<SpawnRequest>,
}

impl Spawner {
    /// Starts the thread. It ends, and every node with it, when this value is dropped.
    pub fn new() -> io::Result<Self> {
        let (jobs, inbox) = mpsc::channel::<SpawnRequest>();
        let lifeline = if os::is_linux() { None } else { Some(Lifeline::for_processes()?) };
        std::thread::Builder::new().name("spawner".to_owned()).spawn(move || {
            for (launch, reply) in inbox {
                // The receiver is gone when the supervisor is ending.
                let _ = reply.send(spawn(&launch, lifeline.as_ref()));
            }
        })?;
        Ok(Self { jobs })
    }

    /// Starts a process.
    pub async fn spawn(&self, launch: Launch) -> io::Result<Child> {
        let (reply, answer) = oneshot::channel();
        let gone = || io::Error::other("the spawning thread has exited");
        self.jobs.send((launch, reply)).map_err(|_| gone())?;
        answer.await.map_err(|_| gone())?
    }
}

fn spawn(launch: &Launch, lifeline: Option<&Lifeline>) -> io::Result<Child> {
    let log = OpenOptions::new().append(true).create(true).mode(0o600).open(&launch.log)?;
    let mut command = Command::new(&launch.program);
    command
        .args(&launch.argv)
        .current_dir(&launch.directory)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0);
    if let Some(lifeline) = lifeline {
        lifeline.tie(&mut command);
    }
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_none_or(is_foreign) {
            command.env_remove(name);
        }
    }
    command.envs(launch.environment.iter().map(|(name, value)| (name, value)));
    command.spawn()
}

/// Whether a variable would change the behaviour of a node: etcd's own, and proxy settings.
fn is_foreign(name: &str) -> bool {
    name.starts_with("ETCD_") || name.starts_with("ETCDCTL_") || {
        let lower = name.to_ascii_lowercase();
        ["http_proxy", "https_proxy", "all_proxy", "no_proxy", "request_method"]
            .contains(&lower.as_str())
    }
}

/// How a process ended.
pub fn exit(status: ExitStatus) -> Exit {
    match (status.code(), status.signal()) {
        (Some(code), _) => Exit::Code(code),
        (None, signal) => Exit::Signal(signal.unwrap_or(0)),
    }
}

/// Identifies a process among all that ever had its pid.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ProcessIdentity {
    /// Its pid, which may be reused later.
    pub pid: u32,
    start_time: u64,
    /// Empty if only the pid is known.
    boot: String,
    program: PathBuf,
}

impl ProcessIdentity {
    /// The identity of the process that has this pid now; `None` if there is none.
    pub fn of(pid: u32) -> Option<Self> {
        if os::is_linux() {
            Some(Self {
                pid,
                start_time: start_time(pid)?,
                boot: boot_id()?,
                program: program(pid)?,
            })
        } else if os::process::has_ended(pid) {
            None
        } else {
            Some(Self::of_pid_alone(pid))
        }
    }

    fn of_pid_alone(pid: u32) -> Self {
        Self { pid, start_time: 0, boot: String::new(), program: PathBuf::new() }
    }

    /// Whether the process certainly still runs. A zombie does not.
    pub fn is_alive(&self) -> bool {
        !self.boot.is_empty() && Self::of(self.pid).as_ref() == Some(self)
    }

    /// Whether the process has certainly ended. A process that cannot be examined now has not, and
    /// neither has one whose program was renamed.
    pub fn has_ended(&self) -> bool {
        os::process::has_ended(self.pid) || self.has_lost_its_pid()
    }

    fn has_lost_its_pid(&self) -> bool {
        if self.boot.is_empty() {
            return false;
        }
        boot_id().is_some_and(|boot| boot != self.boot)
            || start_time(self.pid).is_some_and(|time| time != self.start_time)
    }

    /// Signals the process if it still runs. Returns false if it is gone.
    pub fn signal(&self, signal: Signal) -> bool {
        self.is_alive() && send(self.pid, signal)
    }
}

/// Signals a child that has not been waited for, so its pid cannot have been reused.
pub fn signal_child(child: &Child, signal: Signal) -> bool {
    send(child.id(), signal)
}

fn send(pid: u32, signal: Signal) -> bool {
    let signal = match signal {
        Signal::Term => UnixSignal::SIGTERM,
        Signal::Kill => UnixSignal::SIGKILL,
        Signal::Stop => UnixSignal::SIGSTOP,
        Signal::Continue => UnixSignal::SIGCONT,
    };
    // Pids fit: the kernel's limit is 2^22.
    i32::try_from(pid).is_ok_and(|pid| pid > 1 && kill(Pid::from_raw(pid), signal).is_ok())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_pid_alone_proves_an_end_and_gets_no_signal() {
        let mut child = Command::new("/bin/sleep").arg("600").spawn().unwrap();
        let process = ProcessIdentity::of_pid_alone(child.id());
        assert!(!process.signal(Signal::Kill) && !process.has_ended());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(process.has_ended());
    }

    #[test]
    fn a_reused_pid_is_another_process() {
        let me = ProcessIdentity::of(std::process::id()).unwrap();
        assert!(me.is_alive());
        let older = ProcessIdentity { start_time: me.start_time - 1, ..me.clone() };
        assert!(!older.is_alive());
        // A signal to this pid would end the test.
        assert!(!older.signal(Signal::Kill));
        let elsewhere = ProcessIdentity { boot: "x".into(), ..me.clone() };
        assert!(!elsewhere.signal(Signal::Kill));
        let other = ProcessIdentity { program: "/bin/other".into(), ..me };
        assert!(!other.signal(Signal::Kill));
    }

    #[test]
    fn variables_of_etcd_and_of_proxies_do_not_reach_a_node() {
        for name in ["ETCD_NAME", "ETCDCTL_API", "HTTP_PROXY", "https_proxy", "ETCD_TUI_HOME"] {
            assert!(is_foreign(name), "{name}");
        }
        for name in ["PATH", "HOME", "RUST_BACKTRACE", "TMPDIR"] {
            assert!(!is_foreign(name), "{name}");
        }
    }

    #[tokio::test]
    async fn a_child_has_its_own_group_and_writes_to_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let spawner = Spawner::new().unwrap();
        let launch = Launch {
            program: "/bin/sh".into(),
            argv: vec!["-c".into(), "echo out; echo err >&2; exit 3".into()],
            environment: Vec::new(),
            directory: dir.path().to_owned(),
            log: dir.path().join("log"),
        };
        let mut child = spawner.spawn(launch).await.unwrap();
        let group = nix::unistd::getpgid(Some(Pid::from_raw(child.id() as i32))).unwrap();
        assert_eq!(group.as_raw() as u32, child.id());
        assert_eq!(exit(child.wait().unwrap()), Exit::Code(3));
        assert_eq!(fs::read_to_string(dir.path().join("log")).unwrap(), "out\nerr\n");
    }

    #[tokio::test]
    async fn every_child_has_the_same_parent_thread() {
        let dir = tempfile::tempdir().unwrap();
        let spawner = Spawner::new().unwrap();
        let launch = || Launch {
            program: "/bin/sleep".into(),
            argv: vec!["60".into()],
            environment: Vec::new(),
            directory: dir.path().to_owned(),
            log: dir.path().join("log"),
        };
        let mut first = spawner.spawn(launch()).await.unwrap();
        let mut second = spawner.spawn(launch()).await.unwrap();
        let children: Vec<String> = fs::read_dir("/proc/self/task")
            .unwrap()
            .filter_map(|task| fs::read_to_string(task.unwrap().path().join("children")).ok())
            .filter(|text| text.split_whitespace().any(|pid| pid == first.id().to_string()))
            .collect();
        // Kernels without CONFIG_PROC_CHILDREN list no children.
        if let [children] = children.as_slice() {
            assert!(children.split_whitespace().any(|pid| pid == second.id().to_string()));
        }
        for child in [&mut first, &mut second] {
            assert!(signal_child(child, Signal::Kill));
            assert_eq!(exit(child.wait().unwrap()), Exit::Signal(9));
        }
    }
}
