//! Real sshd and etcd with mutual TLS on three hosts behind a bastion: see the script `tests/hosts/lab`.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::hosts::{column, processes_with};
use crate::support::tools;
use crate::support::{eventually, machine::Machine, within};

/// The limit of a wait for a real machine.
pub const BOOT: std::time::Duration = std::time::Duration::from_secs(600);

pub struct Lab {
    pub machine: Machine,
    pub directory: tempfile::TempDir,
    script: Child,
}

impl Lab {
    pub fn start(kind: &str) -> Option<Self> {
        Self::with_etcd(kind, tools::etcdutl37())
    }

    /// With the etcd beside this etcdutl.
    pub fn with_etcd(kind: &str, etcdutl: Result<PathBuf, String>) -> Option<Self> {
        let sshd = PathBuf::from("/usr/sbin/sshd");
        let sshd = sshd
            .exists()
            .then_some(sshd)
            .ok_or("sshd is missing: apt-get install openssh-server".to_owned());
        let unshare = Command::new("unshare").args(["--net", "--mount", "true"]).output();
        let unshare = unshare
            .is_ok_and(|it| it.status.success())
            .then(PathBuf::new)
            .ok_or("network namespaces need root".to_owned());
        if !tools::are_there([unshare, sshd, tools::openssl(), etcdutl.clone()]) {
            return None;
        }
        Some(Self::of(
            kind,
            etcdutl.unwrap().parent().unwrap(),
            &["--quota-backend-bytes=777000000"],
        ))
    }

    /// `programs` is the directory with etcd.
    pub fn of(kind: &str, programs: &Path, flags: &[&str]) -> Self {
        Self::of_script("lab", &[&[kind, programs.to_str().unwrap()], flags].concat())
    }

    /// A real Kubernetes in the place of the hosts.
    pub fn kubernetes() -> Self {
        Self::of_script("kubernetes/lab", &[])
    }

    fn of_script(name: &str, arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut script = Command::new(format!("{}/tests/hosts/{name}", env!("CARGO_MANIFEST_DIR")));
        let script =
            script.arg(directory.path()).args(arguments).stdin(Stdio::null()).spawn().unwrap();
        let mut lab = Self { machine: Machine::new(), directory, script };
        within(BOOT, "the hosts", || {
            assert!(lab.script.try_wait().unwrap().is_none(), "the script has ended");
            lab.directory.path().join("ready").exists().then_some(()).ok_or("not ready".to_owned())
        });
        lab.machine.program = lab.directory.path().join("laptop");
        lab
    }

    pub fn command(&self, words: &str) -> Command {
        let words: Vec<&str> =
            [env!("CARGO_BIN_EXE_etcd-tui")].into_iter().chain(words.split(' ')).collect();
        self.machine.command(&words)
    }

    pub fn says(&self, status: i32, words: &str, text: &str) -> String {
        let output = self.command(words).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            output.status.code() == Some(status) && said.contains(text),
            "{words}: {}: {said}",
            output.status
        );
        said
    }

    /// Asserts that `check --since` reads the whole log of this member, and finds its start there.
    pub fn assert_past_has_start_of(&self, cluster: &str, member: &str) {
        let words = format!("check {cluster} --skip metrics --since 2h --json");
        let output = self.command(&words).output().unwrap();
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let past = &document["clusters"][0]["past"];
        let all = |list: &serde_json::Value| list.as_array().unwrap().clone();
        let log = all(&past["logs"]).into_iter().find(|log| log["member"] == member).unwrap();
        assert!(log["error"].is_null() && log["unreadable_lines"] == 0, "{past}");
        let mut evidence = all(&past["episodes"]).into_iter().flat_map(|it| all(&it["evidence"]));
        assert!(evidence.any(|it| it["member"] == member && it["starts"] != 0), "{past}");
    }

    /// Runs a command, and kills it with SIGKILL when it has printed this.
    pub fn crash(&self, words: &str, text: &str) {
        let mut plan = self.command(words).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(plan.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut said = Vec::new();
        assert!(
            lines.any(|line| {
                said.push(line.clone());
                line.contains(text)
            }),
            "{words}: {said:?}"
        );
        plan.kill().unwrap();
        plan.wait().unwrap();
        let home = format!("ETCD_TUI_HOME={}", self.machine.home.path().display());
        eventually("the end of its children", || match processes_with(&home) {
            left if left.is_empty() => Ok(()),
            left => Err(left.join("\n")),
        });
    }

    pub fn output(&self, program: &str, words: &[&str]) -> String {
        let output = Command::new(self.directory.path().join(program))
            .args(words)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub fn on(&self, host: u8, command: &str) -> String {
        self.output("laptop", &["ssh", &format!("-oHostName=10.7.0.{host}"), "cp1", command])
    }

    /// etcdctl on a host, for its own member.
    pub fn etcdctl(&self, host: u8, words: &str) -> String {
        let lab = self.directory.path().display();
        let files = format!("--cacert {lab}/ca.crt --cert {lab}/client.crt --key {lab}/client.key");
        let etcdctl = tools::Ctl::V35.program().unwrap();
        self.on(
            host,
            &format!(
                "{} {files} --endpoints https://10.7.0.{host}:2379 {words}",
                etcdctl.display()
            ),
        )
    }

    /// Ends the processes of a host, and takes it off the network.
    pub fn lose(&self, host: u8) {
        let script = format!(
            "ip netns pids h{host} | xargs kill -KILL; ip -n bastion route add unreachable 10.7.0.{host}"
        );
        self.output("inside", &["sh", "-c", &script]);
    }

    pub fn column(&self, field: &str) -> Vec<String> {
        column(&self.says(0, "ps prod --json", ""), field)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
