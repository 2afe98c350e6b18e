//! Every command on every real owner, under a writer: the matrix of `docs/remote-clusters.md`.
//!
//! cp1 is a real machine. Results are read with etcdctl, and once more after a reboot.

use std::path::Path;
use std::process::{Child, Command};

use super::lab::{BOOT, Lab};
use crate::support::tools::Ctl;
use crate::support::{eventually, within};

struct Matrix {
    lab: Lab,
    /// etcdctl with its certificates.
    etcdctl: String,
    /// It writes through cp1, so that the survivor of the recovery has all that was acknowledged.
    writer: Child,
}

/// A command on the bastion, which reaches all members.
fn on_bastion(lab: &Lab, script: &str) -> Command {
    let mut command = Command::new(lab.directory.path().join("inside"));
    command.args(["ip", "netns", "exec", "bastion", "env", "-i", "sh", "-c", script]);
    command
}

impl Matrix {
    fn start(kind: &str, programs: &str) -> Self {
        let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools").join(programs);
        let lab =
            Lab::of(kind, &programs, &["--heartbeat-interval=250", "--election-timeout=2500"]);
        lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
        let (at, program) = (lab.directory.path().display(), Ctl::V35.program().unwrap());
        let etcdctl = format!(
            "{} --cacert {at}/ca.crt --cert {at}/client.crt --key {at}/client.key",
            program.display()
        );
        let put = format!("{etcdctl} --endpoints 10.7.0.1:2379 put w$((n += 1)) x >/dev/null 2>&1");
        let writer = format!("n=0; while sleep 0.5; do {put} && echo w$n; done >{at}/acknowledged");
        // It may be read before the writer has started.
        std::fs::write(lab.directory.path().join("acknowledged"), "").unwrap();
        Self { writer: on_bastion(&lab, &writer).spawn().unwrap(), lab, etcdctl }
    }

    fn etcdctl(&self, host: u8, words: &str) -> String {
        eventually(words, || {
            let command = format!("{} --endpoints 10.7.0.{host}:2379 {words}", self.etcdctl);
            let output = on_bastion(&self.lab, &command).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            output.status.success().then_some(said).ok_or(format!("{output:?}"))
        })
    }

    fn on_machine(&self, command: &str) -> String {
        self.lab.on(1, &format!("sudo sh -c {}", text::shell::quote(command)))
    }

    /// Three voters, of which each has every acknowledged write, and cp1 takes more.
    fn assert_whole(&self) {
        let acknowledged =
            || std::fs::read_to_string(self.lab.directory.path().join("acknowledged")).unwrap();
        let before = acknowledged();
        let keys = within(BOOT, "a write", || {
            Some(acknowledged()).filter(|it| *it != before).ok_or("none".to_owned())
        });
        for host in 1..=3 {
            let found = self.etcdctl(host, "get --prefix w --keys-only");
            assert_eq!(
                keys.lines().find(|key| !found.lines().any(|it| it == *key)),
                None,
                "cp{host}"
            );
        }
        let members = self.etcdctl(1, "member list");
        assert_eq!(members.lines().map(|it| it.ends_with("false")).collect::<Vec<_>>(), [true; 3]);
    }

    fn works(&self, words: &str, text: &str) {
        self.lab.says(0, &format!("{words} --context prod --write"), text);
        self.assert_whole();
    }

    /// The definitions of the member, and what a first start could leave behind.
    fn definitions(&self) -> String {
        self.on_machine("find /run/systemd/system /etc -name '*etcd-tui*'; cat /etc/etcd.env /etc/lab.yaml; systemctl cat etcd; true")
    }

    fn reboot(&self) {
        const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
        let before = self.on_machine(&format!(
            "{BOOT_ID}; systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl poweroff"
        ));
        within(BOOT, "the reboot", || {
            let id = self
                .lab
                .output("laptop", &["sh", "-c", &format!("timeout 20 ssh cp1 {BOOT_ID}; sleep 2")]);
            if id.is_empty() || id == before { Err(id) } else { Ok(()) }
        });
    }

    /// The trials pass on the real machine, and leave nothing there.
    fn assert_tried(&self, words: &str) {
        // A wrapper script may have that name too.
        let pids = self.on_machine("pgrep -x etcd");
        let said = self.lab.says(
            0,
            &format!("{words} --context prod --dry-run"),
            "cp1 has passed a trial start",
        );
        assert!(
            said.contains("cp1 can open new connections") && !said.contains("outside systemd"),
            "{said}"
        );
        let left = "find /var/lib /run -name '*-trial-*' -o -name 'trial-start-*'; pgrep -x etcd";
        assert_eq!(self.on_machine(left), pids);
    }

    /// A restart is refused while `file` is edited by the sed script `edit`.
    fn refuses(self, file: &str, edit: &str, cause: &str) -> Self {
        let pid = self.on_machine(&format!("cp {file} /root/kept; sed '{edit}' /root/kept >{file}; systemctl daemon-reload; pgrep -x etcd"));
        self.lab.says(1, "rolling-restart prod --write", cause);
        assert_eq!(
            self.on_machine(&format!(
                "cat /root/kept >{file}; systemctl daemon-reload; pgrep -x etcd"
            )),
            pid
        );
        self
    }

    /// `upgrade` is the new version, and the result of its plan or the cause of its refusal.
    fn run(mut self, runs_as: &str, upgrade: (&str, Result<&str, &str>)) {
        let (lab, definitions) = (&self.lab, self.definitions());
        self.assert_tried("rolling-restart");
        lab.says(0, "ps prod", runs_as);
        lab.says(0, "kill cp1 --context prod --write", "cp1 is killed");
        assert_eq!(lab.column("state")[0], "stopped");
        self.on_machine("! pgrep -x etcd && ! journalctl -u etcd | grep 'Scheduled restart'");
        self.works("start cp1", "cp1 is ready");
        // On a busy machine, warnings push an earlier start out of the last lines.
        lab.says(0, "logs prod cp1", "ready to serve client requests");
        let members = self.etcdctl(2, "member list");
        self.works("replace cp1", "all members have the same data");
        assert_ne!(self.etcdctl(2, "member list"), members);
        self.works("rolling-restart", "restart cp1: it has caught up");
        let (words, pids) = (format!("upgrade --to {}", upgrade.0), lab.column("pid"));
        match upgrade.1 {
            Ok(version) => {
                self.assert_tried(&words);
                self.works(&words, "all members have the same data");
                assert!(self.etcdctl(1, "endpoint status").contains(version));
            }
            Err(cause) => {
                lab.says(1, &format!("{words} --context prod --write"), cause);
                assert_eq!(lab.column("pid"), pids);
            }
        }
        lab.says(0, "kill cp2,cp3 --context prod --write --force", "cp3 is killed");
        lab.output(
            "laptop",
            &["sh", "-c", "for it in cp2 cp3; do ssh $it rm -r /var/lib/lab/member; done"],
        );
        self.works("recover --force", "cp1 has the newest data");
        assert_eq!(self.definitions(), definitions);
        self.on_machine("! systemctl cat dependent || systemctl is-active dependent");
        self.reboot();
        self.assert_whole();
        lab.assert_past_has_start_of("--context prod", "cp1");
        drop(self.lab);
        self.writer.wait().unwrap();
    }
}

const UNIT: &str = "systemd unit etcd.service";
const FAILED: &str = "a trial start has failed";
const NEW: &str = "/opt/etcd-3.7.4/etcd";

#[test(Hosts)]
fn debian() {
    Matrix::start("debian", "machine/root/usr/bin")
        .refuses("/etc/default/etcd", "$a DAEMON_ARGS=--no-such-flag", "no-such-flag")
        .refuses("/etc/default/etcd", "$a ETCD_KEY_FILE=/etc/lab/ca.crt", FAILED)
        .refuses("/lib/systemd/system/etcd.service", "/^User=/a InaccessiblePaths=/etc/lab", FAILED)
        .run(UNIT, ("/opt/etcd-3.5.1/etcd", Ok("3.5.1")));
}

/// The host is as after `apt install`, with its configuration written and its etcd not restarted.
#[test(Hosts)]
fn new_host_with_debians_package() {
    let matrix = Matrix::start("debian", "machine/root/usr/bin");
    let install = "set -e; systemctl stop etcd; rm -r /var/lib/etcd/default; mv /etc/default/etcd /tmp; \
        systemctl start etcd; mv /tmp/etcd /etc/default";
    matrix.assert_whole();
    matrix.on_machine(install);
    matrix.lab.says(1, "check prod --skip metrics", "replace cp1 --on cp1 --context prod --write");
    matrix.works("replace cp1 --on cp1 --force", "package starts at its installation");

    matrix.on_machine(install);
    let backup = matrix.lab.directory.path().join("backup.db").display().to_string();
    matrix.etcdctl(2, &format!("snapshot save {backup}"));
    matrix.works(
        &format!("restore {backup} --on cp1,cp2,cp3 --force"),
        "package starts at its installation",
    );
}

#[test(Hosts)]
fn dynamic() {
    Matrix::start("dynamic", "etcd36")
        .refuses(
            "/etc/systemd/system/etcd.service",
            "s,key:/etc/lab/server.key,key:/etc/lab/ca.crt,",
            FAILED,
        )
        .run(UNIT, (NEW, Ok("3.7.4")));
}

#[test(Hosts)]
fn docker() {
    let matrix = Matrix::start("docker", "etcd36");
    // With files of its own, the client does not depend on the one that is damaged next.
    let at = matrix.lab.directory.path().display();
    let files = format!("--cacert {at}/ca.crt --cert {at}/client.crt --key {at}/client.key");
    matrix.lab.says(0, &format!("context add prod --ssh cp1 {files}"), "saved prod");
    matrix
        .refuses("/etc/lab/ca.crt", "3d", FAILED)
        .run("docker container etcd", (NEW, Err("keeps its image")));
}

#[test(Hosts)]
fn wrapped() {
    Matrix::start("wrapped", "etcd36")
        .refuses("/etc/etcd.env", "$a ETCD_SNAPSHOT_COUNT=many", FAILED)
        .run(UNIT, (NEW, Err("its image is named by")));
}

#[test(Hosts)]
fn supervisord() {
    Matrix::start("supervisord", "etcd36")
        .refuses("/etc/lab.yaml", "$a snapshot-count: many", FAILED)
        .run("program of supervisord", (NEW, Ok("3.7.4")));
}

#[test(Hosts)]
fn kubelet() {
    Matrix::start("kubelet", "etcd36")
        .refuses("/etc/kubernetes/pki/etcd/peer.key", "2d", FAILED)
        .run("static pod", ("localhost/etcd:3.7.4-0", Ok("3.7.4")));
}
