//! The command line of the program, with its own state directory.
//!
//! Dropping a [`Machine`] stops every cluster below its directory, also when the test fails. The
//! state of a cluster is read from the program's JSON output. Tests of single nodes use `cluster`
//! and `node`, which start nodes without the launcher.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;

use serde_json::Value;

use super::{eventually, harness, inconclusive, ports};

/// A state directory, and the program that uses it.
pub struct Machine {
    pub home: tempfile::TempDir,
    /// Today's program, unless a test sets another release.
    pub program: PathBuf,
    blocks: Mutex<Vec<ports::Port>>,
}

impl Machine {
    pub fn new() -> Self {
        Self {
            home: home(),
            program: env!("CARGO_BIN_EXE_etcd-tui").into(),
            blocks: Mutex::default(),
        }
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(arguments)
            .env("ETCD_TUI_HOME", self.home.path())
            .env("XDG_RUNTIME_DIR", self.home.path())
            .env("XDG_CONFIG_HOME", self.home.path())
            .env_remove("GITHUB_STEP_SUMMARY")
            // Variables of the caller must not reach a node.
            .env("ETCD_NAME", "impostor")
            .env("NO_PROXY", "*")
            // No test may reach a real metadata service.
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stdin(Stdio::null());
        let cluster = match arguments {
            ["up", flag, ..] if flag.starts_with('-') => Some("default"),
            // The launcher's own choice of ports is tested with ephemeral clusters.
            ["up", name, ..] if !arguments.contains(&"--ephemeral") => Some(*name),
            _ => None,
        };
        let is_new = cluster.is_some_and(|name| !self.directory(name).exists());
        if is_new && !arguments.contains(&"--base-port") {
            let block = ports::reserve_block();
            command.args(["--base-port", &block.number.to_string()]);
            self.blocks.lock().unwrap().push(block);
        }
        command
    }

    /// Runs the program; returns the exit status and all its output.
    pub fn run(&self, arguments: &[&str]) -> (i32, String) {
        let (status, said, complaint) = self.outcome(arguments);
        (status, said + &complaint)
    }

    /// Runs it, expects success, and returns standard output.
    pub fn ok(&self, arguments: &[&str]) -> String {
        let (status, said, complaint) = self.outcome(arguments);
        assert_eq!(status, 0, "{arguments:?}: {said}{complaint}");
        said
    }

    /// Runs it, expects this exit status, and returns standard error.
    pub fn fails(&self, status: i32, arguments: &[&str]) -> String {
        let (actual, said, complaint) = self.outcome(arguments);
        assert_eq!(actual, status, "{arguments:?}: {said}{complaint}");
        complaint
    }

    /// The exit status, standard output and standard error.
    fn outcome(&self, arguments: &[&str]) -> (i32, String, String) {
        let Output { status, stdout, stderr } = match arguments {
            ["drill", "run", options @ ..] => self.run_drills(options),
            _ => self.command(arguments).output().unwrap(),
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (status.code().unwrap_or(-1), text(&stdout), text(&stderr))
    }

    /// Has the test repeated if the reports say that the machine was too busy.
    fn run_drills(&self, options: &[&str]) -> Output {
        const NO_VERDICT: i32 = 3;
        let (mut command, own) = (self.command(&["drill", "run"]), home());
        let reports = match options.iter().position(|option| *option == "--out") {
            Some(flag) => Path::new(options[flag + 1]),
            None => {
                command.arg("--out").arg(own.path());
                own.path()
            }
        };
        let output = command.args(options).output().unwrap();
        if output.status.code() == Some(NO_VERDICT)
            && let Some(cause) = inconclusive::cause(reports)
        {
            harness::repeat_alone(cause);
        }
        output
    }

    pub fn ps(&self, cluster: &str) -> Value {
        serde_json::from_str(&self.ok(&["ps", cluster, "--json"])).unwrap()
    }

    pub fn nodes(&self, cluster: &str) -> Vec<Value> {
        self.ps(cluster)["nodes"].as_array().unwrap().clone()
    }

    pub fn node(&self, cluster: &str, name: &str) -> Value {
        self.nodes(cluster).into_iter().find(|node| node["name"] == name).unwrap()
    }

    /// The directory of a cluster.
    pub fn directory(&self, cluster: &str) -> PathBuf {
        self.home.path().join("clusters").join(cluster)
    }

    /// The supervisor's pid.
    pub fn supervisor(&self, cluster: &str) -> i64 {
        let text = std::fs::read_to_string(self.directory(cluster).join("state.json")).unwrap();
        let state: Value = serde_json::from_str(&text).unwrap();
        state["supervisor"]["pid"].as_i64().unwrap()
    }

    /// Waits until the cluster has this health, and returns the view.
    pub fn await_health(&self, cluster: &str, health: &str) -> Value {
        eventually(&format!("health {health}"), || match self.ps(cluster) {
            view if view["health"] == health => Ok(view),
            view => Err(view.to_string()),
        })
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let Ok(clusters) = std::fs::read_dir(self.home.path().join("clusters")) else { return };
        for cluster in clusters.flatten().filter(|cluster| cluster.path().is_dir()) {
            let name = cluster.file_name().into_string().unwrap();
            self.run(&["down", &name, "--now"]);
        }
    }
}

/// On disk, because users do not keep data directories on tmpfs.
fn home() -> tempfile::TempDir {
    // Running alone frees the processors, but a shared disk can stall for minutes.
    const MEMORY: &str = "/dev/shm";
    if harness::is_repetition()
        && nix::sys::statvfs::statvfs(MEMORY)
            .is_ok_and(|room| room.blocks_available() * room.fragment_size() >= 2 << 30)
        && let Ok(directory) = tempfile::tempdir_in(MEMORY)
    {
        return directory;
    }
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Whether a process runs; a zombie does not.
pub fn is_alive(pid: i64) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .ok()
        .and_then(|stat| Some(!stat.rsplit_once(')')?.1.trim_start().starts_with('Z')))
        .unwrap_or(false)
}

pub fn kill(pid: i64) {
    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
}
