//! Plans take the members from the cluster or its data, and not from what this machine remembers.

use std::fs;

use hosts::{Launch, Outcome, Runs, Site, Task};

use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

/// Adds a voter by hand.
fn grow(cluster: &mut Cluster) {
    let index = cluster.add_node();
    let (url, client) = (cluster.nodes[index].peer_url(), cluster.client(0));
    let members = eventually("a learner", || Ok(client.add_member(&url, true)?));
    let peers: Vec<_> =
        cluster.nodes.iter().map(|node| (node.name.clone(), node.peer_url())).collect();
    cluster.join(index, &peers);
    let id = members.iter().find(|member| member.peer_url == url).unwrap().id;
    eventually("its promotion", || Ok(client.promote_member(id)?));
    cluster.nodes[index].wait_healthy();
}

#[test]
fn the_data_of_each_etcd_names_its_members_although_a_file_is_damaged() {
    let engines = [Engine::Etcd34, Engine::Etcd35, Engine::Etcd37];
    if !tools::are_there(engines.map(Engine::program)) {
        return;
    }
    for engine in engines {
        let mut cluster = Cluster::start(engine, 1, &["--snapshot-count=8"]);
        let client = cluster.client(0);
        (0..12).for_each(|_| drop(client.put("key", "")));
        grow(&mut cluster);
        // A hash commits the database, whose index then covers the entry with the new member's name.
        client.put("key", "").unwrap();
        client.hash().unwrap();
        let members = eventually("a voter", || Ok(client.add_member("http://127.0.0.1:1", false)?));
        let mut expected: Vec<_> =
            members.into_iter().map(|member| (member.id, member.name, member.is_learner)).collect();
        expected.sort();
        cluster.nodes.iter_mut().for_each(|node| node.kill());

        let data = &cluster.nodes[0].directory;
        let launch = Launch {
            arguments: vec![format!("--data-dir={}", data.display())],
            ..Launch::default()
        };
        let site =
            Site::new(Default::default(), Runs::Commands { start: None, stop: None }, launch, None);
        let assert_read = |from: &str| {
            let read = client.block_on(hosts::run(&site, &Task::ReadMembers, None));
            let Ok(Outcome::Members(list)) = read else { panic!("{engine:?}, {from}: {read:?}") };
            let found =
                list.members.into_iter().map(|member| (member.id, member.name, member.is_learner));
            assert_eq!(
                (&Vec::from_iter(found), list.is_complete),
                (&expected, true),
                "{engine:?}, {from}"
            );
        };
        assert_read("the database");
        fs::write(data.join("member/snap/db"), [0; 32_768]).unwrap();
        assert_read("a snap file");
        for file in fs::read_dir(data.join("member/snap")).unwrap().flatten() {
            let is_snap = file.path().extension().is_some_and(|end| end == "snap");
            let list = etcd_log::Membership::of_snap_file(&fs::read(file.path()).unwrap());
            assert_eq!(list.is_some(), is_snap, "{file:?}");
            fs::remove_file(file.path()).unwrap();
        }
        assert_read("the log alone");
    }
}

#[test]
fn a_voter_that_never_started_counts_and_is_dropped_by_a_recovery() {
    if !tools::has_etcd37() {
        return;
    }
    for is_stopped in [false, true] {
        let mut staging = Staging::of(Machine::new(), Engine::Etcd37, 1, &[]);
        staging.cluster.client(0).put("kept", "1").unwrap();
        staging.cluster.client(0).add_member("http://127.0.0.1:1", false).unwrap();
        if is_stopped {
            staging.cluster.nodes[0].kill();
        }
        let said =
            staging.says(0, "recover --write --force", "has never started, and is not added again");
        assert!(
            said.contains("no acknowledged write is lost") && !said.contains("assumes"),
            "{said}"
        );
        assert_eq!(staging.cluster.client(0).get("kept", false), Ok(Some("1".into())));
    }
}

#[test]
fn no_second_cluster_is_founded_beside_members_that_joined_later() {
    if !tools::has_etcd37() {
        return;
    }
    let mut staging = Staging::of(Machine::new(), Engine::Etcd37, 1, &[]);
    let url = staging.cluster.endpoints().remove(0);
    for name in ["second", "third"] {
        staging.machine.ok(&["context", "add", name, &url, "--control=commands", "--write"]);
    }
    let [alone, grown] = ["alone.db", "grown.db"]
        .map(|name| staging.machine.home.path().join(name).display().to_string());
    staging.machine.ok(&["snapshot", "save", &alone, "--endpoints", &url]);
    (0..2).for_each(|_| grow(&mut staging.cluster));
    staging.machine.ok(&["snapshot", "save", &grown, "--endpoints", &url]);
    staging.cluster.nodes[0].kill();
    let data = staging.cluster.nodes[0].directory.join("member");
    fs::write(data.join("snap/db"), [0; 32_768]).unwrap();
    eventually("a write", || Ok(staging.cluster.client(1).put("newer", "1")?));

    // The log names the others.
    staging.says(
        3,
        &format!("recover --write --force --snapshot {alone}"),
        "the cluster has a quorum",
    );
    // Only the snapshot does, or nothing at all.
    fs::remove_dir_all(data).unwrap();
    let said =
        staging.machine.run(&["recover", "second", "--write", "--force", "--snapshot", &grown]).1;
    assert!(said.contains("the cluster has a quorum"), "{said}");
    let (status, said) =
        staging.machine.run(&["recover", "third", "--write", "--snapshot", &alone]);
    assert!(status == 1 && said.contains("no members besides n1"), "{said}");

    staging.says(0, "replace n1 --write", "all members have the same data");
    assert_eq!(staging.cluster.client(0).get("newer", false), Ok(Some("1".into())));
}

#[test]
fn a_stopped_member_whose_data_was_never_seen_is_not_given_up_unasked() {
    if !tools::has_etcd37() {
        return;
    }
    let mut staging = Staging::of(Machine::new(), Engine::Etcd37, 1, &[]);
    let url = staging.cluster.endpoints().remove(0);
    staging.machine.ok(&["context", "add", "staging", &url, "--start-command=true", "--write"]);
    grow(&mut staging.cluster);
    staging.cluster.nodes[1].kill();
    staging.says(1, "recover --write --force", "start n2 by hand");
}
