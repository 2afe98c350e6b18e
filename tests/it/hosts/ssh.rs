//! Control over ssh, with mocks of systemd and the kubelet.

use std::process::Command;

use super::lab::Lab;
use crate::support::etcdctl::Running;
use crate::support::{eventually, tools};

const MEMBERS: [&str; 3] = ["cp1", "cp2", "cp3"];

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
    lab.says(0, "kill leader --context prod --dry-run", "kill_held");
    lab.says(0, "kill leader --context prod --write", "is killed (it was the leader)");
    lab.says(0, "start all --context prod --write", "is ready");

    let before = lab.column("member_id");
    lab.etcdctl(1, "put key value");
    lab.on(3, "rm -r /var/lib/lab/member; kill -KILL $(cat /var/tmp/unit/pid)");
    lab.crash("replace cp3 --context prod --write", "remove cp3: removed");
    lab.says(0, "replace cp3 --context prod --write", "test a read at cp3: it serves reads");
    assert_eq!(
        (lab.column("name"), lab.column("state")),
        (MEMBERS.map(Into::into).into(), vec!["running".to_owned(); 3])
    );
    assert_ne!(lab.column("member_id")[2], before[2]);
    assert_eq!(lab.etcdctl(3, "get key --print-value-only"), "value\n");
    lab.on(3, "grep -q 777000000 /proc/$(cat /var/tmp/unit/pid)/environ && test ! -e /run/systemd/system/etcd.service.d && test $(stat -c %U /var/lib/lab/member) = nobody");
    let home = lab.machine.home.path().display().to_string();
    assert!(
        Command::new("grep")
            .args(["-rq", "add_drop_in", &format!("{home}/journal")])
            .status()
            .unwrap()
            .success()
    );
    assert!(!Command::new("grep").args(["-rq", "PRIVATE KEY", &home]).status().unwrap().success());

    for words in ["user add root:secret", "user grant-role root root", "auth enable"] {
        lab.etcdctl(1, words);
    }
    lab.says(1, "get key --context prod", "the user is that of the certificate from");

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
        &format!("add cp{other} to the new cluster: it serves reads"),
    );
    assert!(said.contains("– add cp1 to the new cluster"), "{said}");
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

/// `old` is a file on the host of cp2 that gets an hour-old stall, compressed.
fn the_past_is_read_on_the_hosts(kind: &str, old: &str) {
    let Some(lab) = Lab::start(kind) else { return };
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    let time = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(1);
    let line = format!(
        r#"{{"level":"warn","ts":"{time}","caller":"wal/wal.go:1","msg":"slow fdatasync","took":"3s"}}"#
    );
    lab.on(2, &format!("echo '{line}' | gzip >{old}; touch -d '-1 hour' {old}"));
    let said =
        lab.says(0, "check prod --skip metrics --since 2h", "the disk of cp2 stalled for 3.0 s");
    assert!(said.contains("The log of cp3 begins"), "{said}");
    let said =
        lab.says(0, "check prod --skip metrics --since 30m", "cp2 begins before this period");
    assert!(!said.contains("stalled for 3.0 s"), "{said}");
    lab.on(2, &format!("echo damaged >{old}"));
    lab.says(0, "check prod --skip metrics --since 2h", "The log of cp2 is incomplete: gzip");
}

#[test]
fn the_past_of_a_process_includes_its_rotated_files() {
    the_past_is_read_on_the_hosts("plain", "/var/log/etcd.log.2.gz");
}

#[test]
fn the_past_of_a_static_pod_includes_its_rotated_files() {
    let file = "/var/log/pods/kube-system_etcd-$(hostname)_0/etcd/0.log.20260101-000000.gz";
    the_past_is_read_on_the_hosts("kubeadm", file);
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

#[test]
fn a_backup_outlives_its_route_and_recovers_a_lost_cluster() {
    let Some(lab) = Lab::start("plain") else { return };
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    let store = lab.machine.home.path().join("store").display().to_string();
    let mut backup = Running::start(lab.command(&format!("backup prod --to {store} --follow")));
    backup.until("saved and verified");
    lab.output("inside", &["pkill", "-KILL", "-f", "^sshd[-a-z]*: [a-z]"]);
    lab.etcdctl(2, "put key good");
    lab.etcdctl(2, "put key bad");
    backup.until("following");
    eventually("the changes", || {
        Some(lab.says(0, &format!("snapshot status {store}"), "verified"))
            .filter(|it| it.contains(" to 3 "))
            .ok_or(String::new())
    });
    lab.says(0, "stop all --context prod --write --force", "is stopped");
    for host in [2, 3] {
        lab.on(host, "rm -r /var/lib/lab/member");
    }
    lab.says(0, &format!("recover prod --snapshot {store} --at 2 --write --force"), "revision 2");
    lab.says(0, "get key --cluster prod", "good");
    backup.until("taking a new snapshot");
    backup.until("saved and verified");
}

#[test]
fn no_learner_is_added_at_a_dead_host_without_consent() {
    let Some(lab) = Lab::start("plain") else { return };
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    let before = lab.etcdctl(1, "member list");
    lab.lose(3);
    let said =
        lab.says(1, "replace cp3 --context prod --write", "the host of cp3 does not respond");
    assert!(said.contains("etcd-tui replace cp3 --on HOST --context prod --write"), "{said}");
    assert_eq!(lab.etcdctl(1, "member list"), before);
}

fn a_member_is_replaced(lab: Option<Lab>) {
    let Some(lab) = lab else { return };
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    lab.etcdctl(1, "put key value");
    lab.says(0, "replace cp3 --context prod --write", "test a read at cp3: it serves reads");
    assert_eq!(lab.etcdctl(3, "get key --print-value-only"), "value\n");
}

#[test]
fn a_unit_of_a_recent_etcd_3_5_is_replaced() {
    a_member_is_replaced(Lab::with_etcd("systemd", tools::etcdutl35_recent()));
}

#[test]
fn a_process_of_etcd_3_6_is_replaced() {
    a_member_is_replaced(Lab::with_etcd("plain", tools::etcdutl36()));
}
