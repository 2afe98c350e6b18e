//! Bootstrap with a static list, joining, invalid configurations, and the replacement of a lost
//! member step by step.

use crate::bootstrap::{assert_one_cluster, directory, listed, members};
use crate::support::etcdctl::Etcdctl;
use crate::support::eventually;
use crate::support::node::Node;
use crate::support::tools::{self, Ctl, Engine};

const EXISTING: &str = "--initial-cluster-state=existing";

/// Running initial members.
fn founded(engine: Engine, root: &tempfile::TempDir, count: usize) -> (Vec<Node>, String) {
    let mut all = members(engine, root, count);
    let list = format!("--initial-cluster={}", listed(&all));
    for member in &mut all {
        member.start(&[&list, "--initial-cluster-token=etcd-cluster-1"]);
    }
    assert_one_cluster(&mut all);
    (all, list)
}

#[test]
fn members_that_do_not_match_the_list_are_refused() {
    let root = directory();
    let mut member = Node::new(Engine::Ours, root.path(), "n1");
    let url = member.peer_url();
    let other = "--initial-cluster=other=http://127.0.0.1:1";
    member.refuses(
        &[other],
        "couldn't find local name \\\"n1\\\" in the initial cluster configuration",
    );
    member.refuses(
        &["--initial-cluster=n1=http://127.0.0.1:1"],
        "--initial-cluster has n1=http://127.0.0.1:1 but missing from \
         --initial-advertise-peer-urls=",
    );
    let twice = format!("--initial-cluster=n1={url},n2={url}");
    member.refuses(&[&twice], "has duplicate url");
    let one = format!("--initial-cluster=n1={url}");
    let two = format!("--initial-advertise-peer-urls={url},http://127.0.0.1:1");
    member.refuses(&[&one, &two], "but missing from --initial-cluster=");
    // Another host name for the same address is accepted.
    let named = format!("--initial-cluster=n1={}", url.replace("127.0.0.1", "localhost"));
    member.start(&[&named]);
    member.wait_healthy();
}

#[test]
fn a_joiner_is_checked_against_the_members() {
    let root = directory();
    let (all, list) = founded(Engine::Ours, &root, 1);
    let mut joiner = Node::new(Engine::Ours, root.path(), "n2");
    let with = format!("{list},n2={}", joiner.peer_url());
    joiner.refuses(&[&with, EXISTING], "error validating peerURLs");
    joiner.refuses(&[&with, EXISTING], "the member count is unequal");
    // The number of members is right, but this one is not in the list.
    let alone = format!("--initial-cluster=n2={}", joiner.peer_url());
    joiner.refuses(&[&alone, EXISTING], "cannot fetch cluster info from peer urls");
    eventually("a new member", || Ok(all[0].client().add_member(&joiner.peer_url(), false)?));
    joiner.start(&[&with, EXISTING]);
    joiner.wait_healthy();
}

/// Remove, add, delete the data, start: with our node and with etcd.
fn a_failed_member_is_replaced_by_hand(engine: Engine, version: Ctl) {
    if !tools::are_there([engine.program(), version.program()]) {
        return;
    }
    let root = directory();
    let (mut all, list) = founded(engine, &root, 3);
    all[1].kill();
    let ctl = Etcdctl::new(version, &[all[0].client_url()]);
    let dead = eventually("the dead member's id", || {
        let found = all[0].client().members()?.into_iter().find(|member| member.name == "n2");
        found.map(|member| format!("{:x}", member.id)).ok_or("it is not there".into())
    });
    let removed = eventually("the removal", || {
        let outcome = ctl.run(&["member", "remove", &dead]);
        if outcome.code == 0 { Ok(outcome.out) } else { Err(outcome.err) }
    });
    assert!(removed.starts_with(&format!("Member {dead:>16} removed from cluster")), "{removed}");
    let peer = format!("--peer-urls={}", all[1].peer_url());
    let added = eventually("the addition", || {
        let outcome = ctl.run(&["member", "add", "n2", &peer]);
        if outcome.code == 0 { Ok(outcome.out) } else { Err(outcome.err) }
    });
    assert!(added.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{added}");
    all[2].client().catch_up();
    // Started on its old data, the member learns that it was removed, and stays stopped.
    all[1].start(&[&list, EXISTING]);
    all[1].wait_exit();
    assert!(all[1].log().contains("removed"), "{}", all[1].log());
    std::fs::remove_dir_all(&all[1].directory).unwrap();
    all[1].start(&[&list, EXISTING]);
    assert_one_cluster(&mut all);
    let kept = all[1].client().get("written by", false).unwrap();
    assert_eq!(kept.as_deref(), Some("the first"));
}

#[test]
fn a_failed_member_of_ours_is_replaced_by_hand() {
    a_failed_member_is_replaced_by_hand(Engine::Ours, Ctl::V34);
}

#[test(Reference)]
fn a_failed_member_of_etcd_is_replaced_by_hand() {
    a_failed_member_is_replaced_by_hand(Engine::Etcd34, Ctl::V34);
}

/// The majority is lost: `--force-new-cluster` makes one member a cluster of its own with its data.
fn a_lost_majority_is_replaced_by_a_new_cluster_of_one(engine: Engine) {
    if !tools::are_there([engine.program()]) {
        return;
    }
    let root = directory();
    let (mut all, list) = founded(engine, &root, 3);
    all[0].client().put("kept", "yes").unwrap();
    all[0].client().put("last", "yes").unwrap();
    eventually("the write on the member that stays", || {
        match all[2].client().get("last", true)?.as_deref() {
            Some("yes") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    for member in &mut all {
        member.kill();
    }
    let mut rest = all.split_off(2);
    rest[0].start(&[&list, "--force-new-cluster"]);
    rest[0].wait_healthy();
    let client = rest[0].client();
    assert_eq!(client.get("kept", false).unwrap().as_deref(), Some("yes"));
    if engine == Engine::Ours {
        // etcd drops entries whose commit the member has not learned of, even acknowledged ones.
        assert_eq!(client.get("last", false).unwrap().as_deref(), Some("yes"));
    }
    assert_eq!(client.members().unwrap().len(), 1);
    client.put("goes", "on").unwrap();
    // From then on it is an ordinary cluster with one member.
    rest[0].kill();
    rest[0].start(&[&list]);
    rest[0].wait_healthy();
    assert_eq!(rest[0].client().get("goes", false).unwrap().as_deref(), Some("on"));
}

#[test]
fn our_member_becomes_a_new_cluster_of_one() {
    a_lost_majority_is_replaced_by_a_new_cluster_of_one(Engine::Ours);
}

#[test(Reference)]
fn a_member_of_etcd_becomes_a_new_cluster_of_one() {
    a_lost_majority_is_replaced_by_a_new_cluster_of_one(Engine::Etcd34);
}

/// The token distinguishes clusters whose members have the same addresses.
#[test]
fn a_token_makes_other_ids() {
    let root = directory();
    let mut ids = Vec::new();
    let mut member = Node::new(Engine::Ours, root.path(), "n1");
    let list = format!("--initial-cluster=n1={}", member.peer_url());
    for token in ["--initial-cluster-token=one", "--initial-cluster-token=two"] {
        member.start(&[&list, token]);
        member.wait_healthy();
        let status = member.client().status().unwrap();
        let header = status.header.unwrap();
        ids.push((header.cluster_id, header.member_id));
        member.kill();
        std::fs::remove_dir_all(&member.directory).unwrap();
    }
    assert!(ids[0].0 != ids[1].0 && ids[0].1 != ids[1].1, "{ids:x?}");
}
