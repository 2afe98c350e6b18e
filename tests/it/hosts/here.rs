//! Members that are plain processes on this machine, and local clusters.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use crate::hosts::column;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::load::{self, Load};
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

#[test(Timed)]
fn drills_run_on_a_staging_cluster_or_say_why_not() {
    let staging = Staging::start(Machine::new(), Engine::Ours, &[]);
    let before = staging.column("member_id");
    staging.says(2, "drill run kill-leader", "--write");
    let said = staging.says(
        0,
        "drill run kill-leader replace-dead isolate-leader --write --ci",
        "2 PASS, 1 SKIPPED",
    );
    assert!(said.contains("only a local cluster has"), "{said}");
    assert_eq!(staging.column("member_id").iter().filter(|id| before.contains(id)).count(), 2);
    let url = &staging.cluster.endpoints()[0];
    staging.machine.ok(&["context", "add", "prod", url, "--control=commands"]);
    let refused =
        staging.machine.fails(2, &["drill", "run", "kill-leader", "--context=prod", "--write"]);
    assert!(refused.contains("read-only"), "{refused}");
}

#[test]
fn a_quorum_comes_back_by_a_start_or_from_the_survivor() {
    let mut staging = Staging::start(Machine::new(), Engine::Ours, &[]);
    staging.cluster.client(2).put("kept", "1").unwrap();
    staging.says(2, "kill n1", "--write");
    let (_, said) = staging.machine.run(&["heal", "staging"]);
    assert!(said.contains("staging is a saved context"), "{said}");
    staging.says(1, "kill n1,n2 --write", "writes stop. To accept this");
    staging.says(0, "kill n1,n2 --write --force", "n2 is killed");
    let said = staging.says(0, "recover --write", "the quorum is back");
    assert!(said.contains("not needed") && !said.contains("stop all"), "{said}");

    staging.lose_two();
    staging.says(1, "recover --write", "n3 has the newest data");
    staging.says(0, "recover --write --force", "add n2 to the new cluster: it serves");
    assert_eq!(staging.cluster.client(0).get("kept", false), Ok(Some("1".into())));
    let plans = std::fs::read_dir(&staging.cluster.nodes[2].directory).unwrap().flatten();
    let plans: Vec<_> =
        plans.filter(|it| it.file_name().to_string_lossy().starts_with("etcd-tui-")).collect();
    assert!(plans.len() == 1 && plans[0].path().join("member/wal").exists(), "{plans:?}");
}

/// A cluster whose recovery from n3 was killed after a step. n1 and n2 are stopped, with their data.
fn interrupted_after(step: &str) -> Staging {
    let staging = Staging::start(Machine::new(), Engine::Ours, &[]);
    staging.says(0, "kill n1,n2 --write --force", "n2 is killed");
    let hide = |is_hidden: bool| {
        for data in staging.cluster.nodes[..2].iter().map(|node| &node.directory) {
            let [from, to] =
                [is_hidden, !is_hidden].map(|it| data.join(if it { "member" } else { "away" }));
            std::fs::rename(from, to).unwrap();
        }
    };
    hide(true);
    assert!(staging.crash("recover --write --force", |line| line.contains(&format!("✓ {step}"))));
    hide(false);
    staging
}

#[test]
fn an_abandoned_recovery_does_not_drop_the_writes_after_it() {
    let staging = interrupted_after("stop all members");
    staging.says(0, "start n1,n2 --write", "n2");
    eventually("a write", || Ok(staging.cluster.client(0).put("newer", "1")?));
    staging.says(0, "kill n1,n2 --write --force", "n2 is killed");

    staging.says(1, "recover --write --force", "this plan is given up");
    staging.says(0, "recover --write", "the quorum is back");
    assert_eq!(staging.cluster.client(0).get("newer", false), Ok(Some("1".into())));
}

#[test]
fn old_members_with_newer_writes_are_not_added_to_the_new_cluster() {
    let mut staging = interrupted_after("make a new cluster of n3");
    (0..2).for_each(|index| staging.cluster.spawn(index));
    eventually("a write", || Ok(staging.cluster.client(0).put("newer", "1")?));
    staging.cluster.nodes[..2].iter_mut().for_each(|node| node.kill());

    staging.says(1, "recover --write --force", "the log of n1 and n2 has grown");
    (0..2).for_each(|index| staging.cluster.spawn(index));
    let read = eventually("a read", || Ok(staging.cluster.client(0).get("newer", false)?));
    assert_eq!(read, Some("1".into()));
}

#[test]
fn a_quorum_comes_back_from_a_snapshot() {
    let mut staging = Staging::start(Machine::new(), Engine::Ours, &[]);
    let (file, cut) =
        (staging.machine.home.path().join("monday.db"), staging.machine.home.path().join("cut.db"));
    staging.cluster.client(0).put("kept", "1").unwrap();
    staging.says(0, &format!("snapshot save {}", file.display()), "saved");
    std::fs::write(&cut, &std::fs::read(&file).unwrap()[..5000]).unwrap();
    staging.cluster.client(0).put("lost", "1").unwrap();
    let recover = |file: &std::path::Path| {
        format!("recover --write --force --from n2 --snapshot {}", file.display())
    };
    staging.says(3, &recover(&file), "the snapshot is not used");
    staging.lose_two();
    staging.says(1, &recover(&cut), "the database file ends after 5000 bytes");
    assert_eq!(staging.cluster.client(2).get("kept", true), Ok(Some("1".into())), "n3 still runs");
    staging.says(0, &recover(&file), "add n3 to the new cluster: it serves");
    let client = staging.cluster.client(2);
    assert_eq!(
        [client.get("kept", false), client.get("lost", false)],
        [Ok(Some("1".into())), Ok(None)]
    );
    assert!(client.put("new", "").unwrap() > 1_000_000_000);
}

#[test]
fn an_upgrade_is_checked_first_and_loses_no_write() {
    let programs = [Engine::Etcd34, Engine::Etcd35, Engine::Etcd37].map(Engine::program);
    if !tools::has_etcd37() || !tools::are_there(programs.clone()) {
        return;
    }
    let to =
        |at: usize| format!("upgrade --write --to {}", programs[at].as_ref().unwrap().display());
    let with_removed_flag =
        Staging::start(Machine::new(), Engine::Etcd34, &[("ETCD_DEBUG", "false")]);
    with_removed_flag.says(1, &to(1), "has --debug, which etcd 3.5.1 has removed");
    drop(with_removed_flag);

    let staging = Staging::start(Machine::new(), Engine::Etcd34, &[("GOGC", "77")]);
    staging.says(1, &to(2), "upgrade to 3.5 first");
    let load = Load::steady(&staging.cluster.endpoints());
    let said = staging.says(0, &to(1), "verified");
    load::assert_kept(&staging.cluster.client(0), &load.stop());
    assert_eq!(staging.column("version"), ["3.5.1"; 3], "{said}");
    let variables = std::fs::read(format!("/proc/{}/environ", staging.column("pid")[0])).unwrap();
    assert!(String::from_utf8_lossy(&variables).contains("GOGC=77"));
}

#[test]
fn without_control_a_plan_prints_the_commands_and_notices_them() {
    let (machine, mut cluster) = (Machine::new(), Cluster::start(Engine::Ours, 3, &[]));
    let leader = cluster.nodes[cluster.leader()].name.clone();
    let mut plan = machine.command(&["rolling-restart", &cluster.endpoints().join(","), "--write"]);
    let mut plan = plan.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut order = Vec::new();
    for line in BufReader::new(plan.stderr.take().unwrap()).lines().map(Result::unwrap) {
        let Some(index) = (0..3).find(|it| line.contains(&format!("On the host of n{},", it + 1)))
        else {
            continue;
        };
        assert_ne!(cluster.leader(), index, "{line}");
        cluster.nodes[index].stop();
        cluster.restart(index);
        order.push(cluster.nodes[index].name.clone());
    }
    assert!(plan.wait().unwrap().success());
    assert_eq!((order.len(), order.last()), (3, Some(&leader)));
}

#[test]
fn an_upgrade_is_rehearsed_on_a_local_cluster() {
    let programs = [Engine::Etcd34, Engine::Etcd35].map(Engine::program);
    if !tools::are_there(programs.clone()) {
        return;
    }
    let ([old, new], machine) =
        (programs.map(|it| it.unwrap().display().to_string()), Machine::new());
    machine.ok(&["up", "-d", "--etcd-bin", &old]);
    machine.ok(&["upgrade", "--to", &new]);
    machine.ok(&["down"]);
    machine.ok(&["up", "-d"]);
    assert_eq!(column(&machine.ok(&["ps", "--json"]), "version"), ["3.5.1"; 3]);
}

#[test]
fn a_recovery_is_rehearsed_on_a_local_cluster_of_etcd() {
    if !tools::has_etcd37() {
        return;
    }
    let machine = Machine::new();
    machine.ok(&["up", "-d", "--etcd-bin", Engine::Etcd37.program().unwrap().to_str().unwrap()]);
    let client = |name| {
        crate::support::client::Client::new(
            machine.node("default", name)["client_url"].as_str().unwrap(),
        )
    };
    client("n3").put("kept", "1").unwrap();
    machine.ok(&["kill", "n1,n2"]);
    machine.ok(&["wipe", "n1,n2"]);
    assert!(machine.ok(&["recover", "--force"]).contains("all members have the same data"));
    machine.ok(&["down"]);
    machine.ok(&["up", "-d"]);
    assert_eq!(client("n1").get("kept", false), Ok(Some("1".into())));
}
