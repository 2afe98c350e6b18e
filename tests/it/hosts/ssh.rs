//! Real sshd and etcd with mutual TLS on three hosts behind a bastion: see the script `lab`.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::hosts::{column, processes_with};
use crate::support::tools::{self, Engine};
use crate::support::{eventually, machine::Machine};

const MEMBERS: [&str; 3] = ["cp1", "cp2", "cp3"];

struct Lab {
    machine: Machine,
    directory: tempfile::TempDir,
    script: Child,
}

impl Lab {
    fn start(kind: &str) -> Option<Self> {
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
        if !tools::are_there([
            unshare,
            sshd,
            tools::openssl(),
            Engine::Etcd37.program(),
            tools::etcdutl37(),
        ]) {
            return None;
        }
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosts/lab"));
        script
            .arg(directory.path())
            .arg(kind)
            .arg(Engine::Etcd37.program().unwrap().parent().unwrap());
        let script =
            script.arg("--quota-backend-bytes=777000000").stdin(Stdio::null()).spawn().unwrap();
        let mut lab = Self { machine: Machine::new(), directory, script };
        eventually("the hosts", || {
            assert!(lab.script.try_wait().unwrap().is_none(), "the script has ended");
            lab.directory.path().join("ready").exists().then_some(()).ok_or("not ready".to_owned())
        });
        lab.machine.program = lab.directory.path().join("laptop");
        Some(lab)
    }

    fn command(&self, words: &str) -> Command {
        let words: Vec<&str> =
            [env!("CARGO_BIN_EXE_etcd-tui")].into_iter().chain(words.split(' ')).collect();
        self.machine.command(&words)
    }

    fn says(&self, status: i32, words: &str, text: &str) -> String {
        let output = self.command(words).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            output.status.code() == Some(status) && said.contains(text),
            "{words}: {}: {said}",
            output.status
        );
        said
    }

    /// Runs a command, and kills it with SIGKILL when it has printed this.
    fn crash(&self, words: &str, text: &str) {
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

    fn output(&self, program: &str, words: &[&str]) -> String {
        let output = Command::new(self.directory.path().join(program))
            .args(words)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn on(&self, host: u8, command: &str) -> String {
        self.output("laptop", &["ssh", &format!("-oHostName=10.7.0.{host}"), "cp1", command])
    }

    /// etcdctl on a host, for its own member.
    fn etcdctl(&self, host: u8, words: &str) -> String {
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
    fn lose(&self, host: u8) {
        let script = format!(
            "ip netns pids h{host} | xargs kill -KILL; ip -n bastion route add unreachable 10.7.0.{host}"
        );
        self.output("inside", &["sh", "-c", &script]);
    }

    fn column(&self, field: &str) -> Vec<String> {
        column(&self.says(0, "ps prod --json", ""), field)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}

#[test]
fn units_behind_a_bastion_are_seen_killed_and_replaced() {
    let Some(lab) = Lab::start("systemd") else { return };
    lab.says(1, "ps --ssh bastion", "no etcd was found on bastion");
    lab.says(1, "ps --ssh cp1", "--read-key");
    let table = lab.says(
        0,
        "context add prod https://10.7.0.2:2379 --ssh bastion --read-key",
        "saved prod",
    );
    assert_eq!(table.matches("systemd unit etcd.service").count(), 3, "{table}");
    lab.says(0, "logs prod cp3", "ready to serve client requests");
    lab.says(0, "kill leader --context prod --dry-run", "kill -KILL");
    lab.says(0, "kill leader --context prod --write", "is killed (it was the leader)");
    lab.says(0, "start all --context prod --write", "is ready");

    let before = lab.column("member_id");
    lab.etcdctl(1, "put key value");
    lab.on(3, "rm -r /var/lib/lab/member; kill -KILL $(cat /var/tmp/unit/pid)");
    lab.crash("replace cp3 --context prod --write", "remove cp3: removed");
    lab.says(0, "replace cp3 --context prod --write", "read through cp3: it serves this session");
    assert_eq!(
        (lab.column("name"), lab.column("state")),
        (MEMBERS.map(Into::into).into(), vec!["running".to_owned(); 3])
    );
    assert_ne!(lab.column("member_id")[2], before[2]);
    assert_eq!(lab.etcdctl(3, "get key --print-value-only"), "value\n");
    lab.on(3, "grep -q 777000000 /var/lib/lab/etcd-tui-*/join.log && test $(stat -c %U /var/lib/lab/member) = nobody");
    let home = lab.machine.home.path().display().to_string();
    assert!(
        Command::new("grep")
            .args(["-rq", "until_ready", &format!("{home}/journal")])
            .status()
            .unwrap()
            .success()
    );
    assert!(!Command::new("grep").args(["-rq", "PRIVATE KEY", &home]).status().unwrap().success());

    lab.output("inside", &["ip", "route", "add", "unreachable", "192.0.2.2"]);
    lab.says(3, "check prod", "the route is down: ssh bastion");
}

#[test]
fn a_kubeadm_cluster_gets_every_write_of_its_survivor_back() {
    let Some(lab) = Lab::start("kubeadm") else { return };
    let table = lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    assert_eq!(table.matches("static pod").count(), 3, "{table}");
    let leader = lab.column("role").iter().position(|role| role == "leader").unwrap() as u8 + 1;
    let survivor = if leader == 2 { 3 } else { 2 };
    // A follower that is killed now has this write in its log, and not its commit.
    lab.etcdctl(survivor, "put last acknowledged");
    lab.output(
        "inside",
        &["sh", "-c", "pkill -STOP -x etcd; pkill -KILL kubelet; pkill -KILL -x etcd"],
    );
    let other = 5 - survivor;
    lab.on(other, "rm -r /var/lib/lab/member; mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/etcd.yaml.stopped");
    [survivor, other]
        .into_iter()
        .for_each(|host| drop(lab.on(host, "setsid kubelet >/dev/null 2>&1 &")));
    // The host that the context names is gone.
    lab.lose(1);

    lab.says(1, "recover prod --write", &format!("cp{survivor} has the newest data"));
    lab.crash("recover prod --write --force", "copy the data");
    let said = lab.says(
        3,
        "recover prod --write",
        &format!("add cp{other} to it: it serves this session"),
    );
    assert!(said.contains("– add cp1 to it"), "{said}");
    let read: serde_json::Value =
        serde_json::from_str(&lab.etcdctl(other, "get last -w json")).unwrap();
    assert!(
        read["count"] == 1 && read["header"]["revision"].as_i64() > Some(1_000_000_000),
        "{read}"
    );
    lab.on(survivor, "test -s /var/lib/lab/etcd-tui-*/member/snap/db");
    lab.says(0, &format!("logs prod cp{other}"), "\n{\"level\"");
    lab.says(1, "kill cp1 --context prod --write", "has no node cp1");
}

#[test]
fn a_host_that_is_cut_off_is_no_reason_to_recover_or_to_replace() {
    let Some(lab) = Lab::start("plain") else { return };
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    let before = lab.column("pid");
    lab.on(1, "ip route add unreachable 10.7.0.2 && ip route add unreachable 10.7.0.3");
    eventually("a leader on the other side", || {
        let said = lab.etcdctl(2, "put key value || true");
        (said == "OK\n").then_some(()).ok_or(said)
    });
    lab.says(0, "recover prod --write --force", "not compared: cp1");
    lab.says(1, "replace cp1 --context prod --write", "cannot connect to the peer port");
    lab.says(1, "stop cp2 --context prod --write", "writes may stop");
    assert_eq!(lab.column("pid"), before);
}
