//! The rules of `docs/safety.md` on real etcd.

use std::fs;
use std::process::Stdio;

use operations::maintenance::{Evidence, Witness, probe};
use protocol::request::{HostTask, Request};
use serde_json::{Value, json};

use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::terminal::Terminal;
use crate::support::tools::{self, Engine};
use crate::support::{eventually, http};

fn start() -> Option<Staging> {
    let staging = tools::has_etcd37()
        .then(|| Staging::start(Machine::new(), Engine::Etcd37, &[("ETCD_BCRYPT_COST", "4")]))?;
    staging.cluster.client(2).put("kept", "1").unwrap();
    Some(staging)
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

fn enable_authentication(staging: &Staging) {
    for (path, body) in [
        ("user/add", json!({"name": "root", "password": "right"})),
        ("role/add", json!({"name": "root"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("enable", json!({})),
    ] {
        assert_eq!(
            http::send(
                &staging.cluster.endpoints()[2],
                "POST",
                &format!("/v3/auth/{path}"),
                &[],
                &body.to_string()
            )
            .status,
            200
        );
    }
}

#[test]
fn a_refused_login_is_no_lost_quorum_and_a_real_loss_needs_no_login() {
    let Some(mut staging) = start() else { return };
    let pids = staging.column("pid");
    enable_authentication(&staging);
    staging.says(1, "recover --write --force --user=root:wrong", "login refused");
    staging.says(1, "recover --write --force", "the cluster has a quorum");
    staging.says(1, "stop n1,n2 --write --user=root:wrong", "writes stop. To accept this");
    assert_eq!(staging.column("pid"), pids);
    staging.lose_two();
    staging.says(0, "recover --write --force --user=root:right", "all members have the same data");
}

#[test]
fn consent_does_not_outlive_its_facts() {
    let Some(mut staging) = start() else { return };
    let home = staging.machine.home.path().to_str().unwrap().to_owned();
    staging.says(0, &format!("snapshot save {home}/monday.db"), "saved");
    for node in &mut staging.cluster.nodes[..2] {
        node.kill();
        fs::rename(node.directory.join("member"), node.directory.join("away")).unwrap();
    }
    let command = staging.machine.command(&[]);
    let variables: Vec<_> = command
        .get_envs()
        .filter_map(|(name, value)| Some((name.to_str()?, value?.to_str()?)))
        .collect();
    let mut terminal = Terminal::run(50, 200, &variables, &["recover", "staging", "--write"]);
    terminal.shows("Type staging");
    terminal.press("\x03");
    terminal.shows("has not run");
    assert_eq!(terminal.ends(), 130);
    let mut terminal = Terminal::run(
        50,
        200,
        &variables,
        &["recover", "staging", "--write", "--snapshot", &format!("{home}/monday.db")],
    );
    terminal.shows("survivors: every write after the snapshot is lost: n3 is restored from");
    terminal.shows("Type staging");
    for index in 0..2 {
        let data = &staging.cluster.nodes[index].directory;
        fs::rename(data.join("away"), data.join("member")).unwrap();
        staging.cluster.spawn(index);
    }
    eventually("a write", || Ok(staging.cluster.client(2).put("newer", "1")?));
    let pids = staging.column("pid");
    terminal.press("staging\r");
    assert_ne!(terminal.ends(), 0);
    assert_eq!(staging.column("pid"), pids);
    assert_eq!(staging.cluster.client(2).get("newer", false), Ok(Some("1".into())));
}

#[test]
fn a_member_without_data_is_not_started_and_check_sees_a_second_cluster() {
    let Some(mut staging) = start() else { return };
    let url = staging.cluster.endpoints().remove(0);
    let check = |machine: &Machine| machine.run(&["check", "one", "--skip=metrics"]);
    staging.machine.ok(&["context", "add", "one", &url]);
    assert_eq!(check(&staging.machine).0, 0);
    let node = &mut staging.cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(node.directory.join("member")).unwrap();
    node.tell_another_cluster(&format!("n1={}", node.peer_url()));
    for words in [
        "start n1 --write --force",
        "restart n1 --write --force",
        "rolling-restart --write --force",
        "rolling-restart --dry-run",
    ] {
        staging.says(1, words, "the data of n1 is gone");
    }
    staging.cluster.restart(0);
    eventually("a leader", || Ok(staging.cluster.client(1).put("there", "")?));
    for (status, said) in [check(&staging.machine), check(&staging.machine)] {
        assert!(status == 2 && said.contains("two clusters: n1 has 0 keys"), "{said}");
    }
}

#[test]
fn an_operator_without_hosts_locks_out_another_until_it_dies() {
    let Some(staging) = start() else { return };
    // It waits for a restart by hand.
    let mut first = staging.machine.command(&[
        "rolling-restart",
        &staging.cluster.endpoints().join(","),
        "--write",
    ]);
    let mut first = first.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let lock = || staging.cluster.client(0).get("/etcd-tui/lock", false).unwrap();
    eventually("the lock", || lock().ok_or("it is free".to_owned()));
    let (status, said) = staging.run("restart n2 --write --force");
    first.kill().unwrap();
    first.wait().unwrap();
    assert!(
        status == 1 && said.contains(&format!("(pid {}: Restart the members", first.id())),
        "{said}"
    );
    staging.says(0, "restart n2 --write", "n2 is ready");
    eventually("the release", || lock().map_or(Ok(()), Err));
}

#[test]
fn a_replacement_is_checked_first_and_clears_the_alarm_of_the_old_member() {
    let Some(staging) = start() else { return };
    let client = staging.cluster.client(0);
    crate::plans::model::set_corrupt(
        &client,
        client.members().unwrap().iter().find(|it| it.name == "n2").unwrap().id,
        true,
    );
    staging.says(1, "replace n1 --write --force", "replace n2 first");
    staging.says(0, "replace n2 --dry-run", "✓ preflight: n2 has the tools and the free space");
    staging.says(0, "replace n2 --write", "the alarm CORRUPT of member");
    client.put("after", "").unwrap();
}

#[test]
fn a_damaged_database_is_not_the_source_of_a_recovery() {
    let Some(mut staging) = start() else { return };
    staging.cluster.catch_up();
    for node in &mut staging.cluster.nodes[..2] {
        node.kill();
        fs::write(node.directory.join("member/snap/db"), [0; 32_768]).unwrap();
    }
    let report: Value =
        serde_json::from_str(&staging.says(0, "recover --dry-run --json", "")).unwrap();
    assert!(report["checks"].to_string().contains("a new cluster that starts on n3"), "{report}");
    staging.says(1, "recover --dry-run --from n1", "its database is damaged");
}

#[test]
fn the_revision_stays_above_one_that_no_disk_remembers() {
    if !tools::has_etcd37() {
        return;
    }
    let staging = Staging::of(Machine::new(), Engine::Etcd37, 1, &[]);
    let file = staging.machine.home.path().join("taken on monday.db").display().to_string();
    staging.machine.ok(&["snapshot", "save", &file, "--context=staging"]);
    let mut highest = 0;
    for _ in 0..2 {
        staging.says(0, "kill n1 --write --force", "killed");
        fs::remove_dir_all(&staging.cluster.nodes[0].directory).unwrap();
        staging.machine.ok(&["recover", "staging", "--write", "--force", "--snapshot", &file]);
        let revisions = [0; 20].map(|_| staging.cluster.client(0).put("key", "").unwrap());
        assert!(revisions[0] > highest);
        highest = revisions[19];
    }
}

#[test]
fn what_etcd_3_4_cannot_keep_or_do_is_said_first() {
    if !tools::are_there([Engine::Etcd34.program()]) {
        return;
    }
    let mut staging = Staging::start(
        Machine::new(),
        Engine::Etcd34,
        &[("ETCD_ENABLE_V2", "true"), ("ETCD_BCRYPT_COST", "4")],
    );
    enable_authentication(&staging);
    staging.says(1, "upgrade --write --to 3.5.32 --user=root:right", "with authentication");
    staging.lose_two();
    staging.says(
        0,
        "recover --dry-run",
        "any keys of the v2 API are lost; this version of etcd's tools cannot raise the revision",
    );
}

#[test]
fn a_member_that_dies_during_a_slow_inspection_does_not_count() {
    let Some(mut staging) = start() else { return };
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let urls =
        [staging.cluster.endpoints().remove(0), format!("http://{}", silent.local_addr().unwrap())];
    let witnesses =
        urls.map(|url| Witness { is_listed: true, endpoint: Some(url), ..Witness::default() });
    let evidence = Evidence { witnesses: witnesses.into(), ..Evidence::default() };
    let gathered = std::thread::spawn(|| {
        runtime().block_on(async {
            probe::gather(&client::Pool::new(Default::default()), evidence).await
        })
    });
    let _unanswered = silent.accept().unwrap();
    // The member serves the inspection's read before it serves all of these.
    (0..10).for_each(|_| drop(staging.cluster.client(0).get("kept", false)));
    staging.cluster.nodes[0].kill();
    assert!(!gathered.join().unwrap().witnesses[0].serves());
}

#[test]
fn the_supervisor_starts_no_wiped_node_for_a_plan() {
    let machine = Machine::new();
    for words in [["up", "-d"], ["kill", "n1"], ["wipe", "n1"]] {
        machine.ok(&words);
    }
    let home = playground::Home::new(machine.home.path());
    let refusal = runtime().block_on(async {
        let supervisor = playground::Client::connect(&home, "default").await.unwrap();
        supervisor.perform(Request::Host { node: "n1".into(), task: HostTask::Start }).await
    });
    assert!(refusal.unwrap_err().to_string().contains("the data of n1 is gone"));
}

#[test]
fn an_interrupted_recovery_does_not_take_over_the_next_one() {
    let Some(mut staging) = start() else { return };
    staging.lose_two();
    assert!(
        staging.crash("recover --write --force", |line| line.contains("add n1 to the new cluster"))
    );
    staging.cluster.client(0).put("newer", "1").unwrap();
    staging.says(0, "kill n3 --write --force", "killed");
    fs::remove_dir_all(staging.cluster.nodes[2].directory.join("member")).unwrap();
    staging.says(0, "recover --write --force", "n1 has the newest data");
    assert_eq!(staging.cluster.client(2).get("newer", false), Ok(Some("1".into())));
}

/// Changes the value of `balance` in the database of n1.
fn diverge(staging: &mut Staging) {
    staging.cluster.client(0).put("balance", "right-value").unwrap();
    staging.cluster.nodes[0].stop();
    let file = staging.cluster.nodes[0].directory.join("member/snap/db");
    let mut bytes = fs::read(&file).unwrap();
    while let Some(at) = bytes.windows(11).position(|part| part == b"right-value") {
        bytes[at..at + 5].copy_from_slice(b"wrong");
    }
    fs::write(file, bytes).unwrap();
    staging.cluster.restart(0);
}

#[test]
fn a_recovery_does_not_guess_among_survivors_that_differ() {
    if !tools::has_etcd37() {
        return;
    }
    let mut staging = Staging::of(Machine::new(), Engine::Etcd37, 4, &[]);
    diverge(&mut staging);
    for node in &mut staging.cluster.nodes[2..] {
        node.kill();
        fs::remove_dir_all(&node.directory).unwrap();
    }
    staging.says(1, "recover --write --force", "the data of n1 and n2 differs");
    staging.says(0, "recover --dry-run --from n2", "a new cluster of n2");
}

#[test]
fn an_intact_member_is_not_replaced_while_another_has_diverged_without_an_alarm() {
    let Some(mut staging) = start() else { return };
    diverge(&mut staging);
    staging.says(
        1,
        "replace n3 --write --force",
        "differs from that of n2 and n3: replace n1 first",
    );
    staging.says(0, "replace n1 --write", "all members have the same data");
    assert_eq!(staging.cluster.client(0).get("balance", false), Ok(Some("right-value".into())));
}
