//! A start and the peer certificates are tried before a member is stopped.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use super::lab::Lab;
use super::processes_with;
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

const DRY_RUN: &str = "rolling-restart prod --dry-run";
const REPLACE: &str = "replace cp2 --context prod --dry-run";
const PASSED: &str = "has passed a trial start";

fn lab(kind: &str) -> Option<Lab> {
    let lab = Lab::start(kind)?;
    lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    lab.on(2, "mkdir /var/kept; cp -a /etc/lab* /var/kept");
    Some(lab)
}

/// Runs a command while the configuration of cp2 is changed.
fn after(lab: &Lab, change: &str, status: i32, words: &str, text: &str) {
    lab.on(2, change);
    lab.says(status, words, text);
    lab.on(2, "cp -a /var/kept/* /etc && test \"$(ls /var/lib/lab)\" = member");
}

fn has_scratch(staging: &Staging) -> bool {
    let mut entries =
        staging.cluster.nodes.iter().flat_map(|node| node.directory.read_dir().unwrap().flatten());
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with("etcd-tui-trial"))
}

#[test]
fn every_engine_passes_and_nothing_is_left_behind() {
    for engine in [Engine::Ours, Engine::Etcd34, Engine::Etcd35, Engine::Etcd37] {
        if !tools::are_there([engine.program()]) {
            continue;
        }
        let staging = Staging::start(Machine::new(), engine, &[]);
        let said = staging.says(0, "rolling-restart --dry-run", PASSED);
        assert!(said.matches(PASSED).count() == 3 && !has_scratch(&staging), "{said}");
    }
}

#[test]
fn a_member_that_rotates_its_log_is_replaced() {
    if !tools::has_etcd37() {
        return;
    }
    let machine = Machine::new();
    let log = machine.home.path().join("rotated.log").display().to_string();
    let variables = [("ETCD_LOG_OUTPUTS", log.as_str()), ("ETCD_ENABLE_LOG_ROTATION", "true")];
    let staging = Staging::start(machine, Engine::Etcd37, &variables);
    staging.says(0, "replace n2 --write", "all members have the same data");
    assert!(!std::fs::read_to_string(log).unwrap().contains("etcd-tui-trial"));
}

#[test]
fn a_trial_is_no_member_and_ends_with_its_killed_operator() {
    if !tools::has_etcd37() {
        return;
    }
    let machine = Machine::new();
    let program = machine.home.path().join("etcd").display().to_string();
    let staging = Staging::start(machine, Engine::Etcd37, &[]);
    // Without its log, the trial never ends by itself.
    let real = Engine::Etcd37.program().unwrap();
    let script = format!(
        "#!/bin/sh\n[ \"$1\" != --version ] || exec echo etcd Version: 3.7.99\nSILENT={program} exec {} \"$@\" 2>/dev/null\n",
        real.display()
    );
    std::fs::write(&program, script).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let (pids, trials) = (staging.column("pid"), || processes_with(&format!("SILENT={program}")));
    let mut plan =
        staging.machine.command(&["upgrade", "--context=staging", "--write", "--to", &program]);
    let mut plan = plan.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    eventually("a trial", || trials().pop().ok_or("none".to_owned()));
    assert_eq!(staging.column("pid"), pids);
    plan.kill().unwrap();
    plan.wait().unwrap();
    eventually("the end of the trial", || {
        if trials().is_empty() && !has_scratch(&staging) { Ok(()) } else { Err(trials().concat()) }
    });
}

#[test]
fn a_unit_is_tried_as_it_is_on_disk() {
    let Some(lab) = lab("systemd") else { return };
    let pids = lab.column("pid");
    for (variable, status, words, text) in [
        ("QUOTA_BACKEND_BYTES=8GB", 1, "rolling-restart prod --write", "8GB"),
        ("ELECTION_TIMEOUT=100", 1, REPLACE, "--election-timeout"),
        ("DATA_DIR=/var/lib/other", 1, DRY_RUN, "restore its data-dir"),
        ("FORCE_NEW_CLUSTER=true", 1, REPLACE, "force-new-cluster"),
        ("KEY_FILE=/etc/lab/ca.crt", 1, REPLACE, "a trial start has failed"),
        ("LOG_OUTPUTS=/var/gone/log", 1, REPLACE, "could not open /var/gone/log"),
        ("LISTEN_METRICS_URLS=http://10.7.0.2:22", 1, REPLACE, "another process uses"),
        ("LISTEN_CLIENT_URLS=https://10.7.0.9:2379", 1, REPLACE, "does not have that address"),
        ("LISTEN_PEER_URLS=https://10.7.0.2:2390", 1, REPLACE, "its peers reach it at"),
        ("INITIAL_ADVERTISE_PEER_URLS=https://10.7.0.2:2390", 1, REPLACE, "make them equal"),
        ("INITIAL_ADVERTISE_PEER_URLS=https://10.7.0.2:2390", 0, DRY_RUN, "make them equal"),
        ("LISTEN_CLIENT_URLS=https://cp2:2379", 1, REPLACE, "an IP address"),
        ("LOG_LEVEL=error", 0, REPLACE, PASSED),
    ] {
        after(&lab, &format!("echo ETCD_{variable} >>/etc/lab.env"), status, words, text);
    }
    let unreadable =
        "cp /etc/lab/server.key /var; echo ETCD_PEER_KEY_FILE=/var/server.key >>/etc/lab.env";
    after(&lab, unreadable, 1, REPLACE, "permission denied");
    after(&lab, "chown root /var/lib/lab/member/snap/db", 1, DRY_RUN, "could not open");
    after(
        &lab,
        "rm /opt/etcd/etcd; cp /bin/false /opt/etcd/etcd",
        1,
        REPLACE,
        "exits with the status 1",
    );
    // systemd does not need it.
    after(&lab, "mount --bind /bin/false /usr/bin/setpriv", 0, REPLACE, "untested");
    assert_eq!(lab.column("pid"), pids);
}

#[test]
fn a_host_that_cannot_start_a_process_is_told_from_one_that_cannot_try() {
    let Some(lab) = lab("plain") else { return };
    after(&lab, "echo 'snapshot-count: many' >>/etc/lab.yaml", 1, REPLACE, "snapshot-count");
    after(&lab, "echo 'cors: [' >>/etc/lab.yaml", 1, REPLACE, "not valid YAML");
    lab.says(0, "stop cp2 --context prod --write", "is stopped");
    lab.on(2, "set -e; cd /var/lib; mv lab/member .; mount -t tmpfs -o size=200m,mode=700 lab lab; mv member lab
        chown -R nobody lab /etc/lab
        setpriv --reuid=nobody --regid=nogroup --clear-groups /opt/etcd/etcd --config-file /etc/lab.yaml >>/var/log/etcd.log 2>&1 &");
    eventually("cp2", || {
        let said = lab.etcdctl(2, "put key value || true");
        if said == "OK\n" { Ok(()) } else { Err(said) }
    });
    lab.says(0, DRY_RUN, "a trial needs 250 MiB");
    lab.on(2, "fallocate -l $(($(stat -fc '%a * %S' /var/lib/lab) - 500000)) /var/lib/lab/flood");
    lab.says(1, DRY_RUN, "is full");
    lab.on(2, "rm /var/lib/lab/flood; mount --bind /bin/false /usr/bin/setpriv");
    lab.says(1, DRY_RUN, "install setpriv");
}

#[test]
fn peer_certificates_are_tried_in_both_directions() {
    let Some(lab) = lab("systemd") else { return };
    const CONNECTS: &str = "can open new connections";
    const BOTH: &str = "serverAuth,clientAuth";
    let said = lab.says(0, DRY_RUN, CONNECTS);
    assert!(!said.contains("untested"), "{said}");
    lab.on(2, &format!("cd /var; cp {}/ca.* .; openssl req -x509 -key /etc/lab/server.key -subj /CN=new -out new.crt; cp /etc/lab/server.key new.key", lab.directory.path().display()));
    let set = |variable: &str| format!("echo ETCD_PEER_{variable} >>/etc/lab.env");
    let issue = |ca: &str, days: i32, usage: &str, host: u8| {
        format!(
        "openssl req -new -key /etc/lab/server.key -subj /CN=server -addext extendedKeyUsage={usage} -addext subjectAltName=IP:10.7.0.{host} |
        openssl x509 -req -copy_extensions copy -days {days} -CA /var/{ca}.crt -CAkey /var/{ca}.key -out /var/peer.crt && ")
    };
    let (own, client) = (
        set("CERT_FILE=/var/peer.crt"),
        set("CLIENT_CERT_FILE=/var/peer.crt") + ";" + &set("CLIENT_KEY_FILE=/etc/lab/server.key"),
    );
    for (change, status, text) in [
        (issue("ca", 9, BOTH, 2) + &own, 0, CONNECTS),
        (issue("ca", 9, "clientAuth", 2) + &client, 0, CONNECTS),
        (issue("ca", -1, BOTH, 2) + &own, 1, "has expired"),
        (issue("ca", 9, BOTH, 9) + &own, 1, "does not name 10.7.0.2"),
        (issue("ca", 9, BOTH, 9) + &client, 1, "it closes the connection"),
        (issue("ca", 9, "serverAuth", 2) + &own, 1, "lacks the usage Client"),
        (issue("new", 9, BOTH, 2) + &own, 1, "rejects the peer certificate of cp2"),
        (set("CERT_FILE=/etc/lab/ca.crt"), 1, "does not match"),
        (set("TRUSTED_CA_FILE=/var/new.crt"), 1, "is not signed by a CA in /var/new.crt"),
        ("cat /var/new.crt >>/etc/lab/ca.crt".to_owned(), 0, CONNECTS),
        (set("CERT_ALLOWED_CN=server"), 0, CONNECTS),
        (set("CERT_ALLOWED_CN=other"), 1, "has the common name server"),
        (set("CERT_ALLOWED_HOSTNAME=127.0.0.1"), 0, CONNECTS),
        (set("CERT_ALLOWED_HOSTNAME=other"), 1, "peer-cert-allowed-hostname"),
    ] {
        after(&lab, &change, status, REPLACE, text);
    }
    // cp2 still accepts connections, but can open none.
    let change = issue("ca", 9, "serverAuth", 2) + "cat /var/peer.crt >/etc/lab/server.crt";
    after(
        &lab,
        &change,
        1,
        "replace cp3 --context prod --dry-run",
        "of cp2 lacks the usage Client",
    );
    after(&lab, "mount --bind /bin/false /usr/bin/openssl", 0, REPLACE, "untested");
}
