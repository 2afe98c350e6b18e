//! A member whose data directory is older than its acknowledged writes, and a member that has not
//! read its whole log yet.

use std::path::Path;

use crate::compat::run_on_wire;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

#[test]
fn ours_finds_an_old_copy_of_a_data_directory_out() {
    run_on_wire(Engine::Ours, an_old_copy_of_a_data_directory_is_found_out);
}

#[test]
fn ours_does_not_let_local_reads_go_back() {
    run_on_wire(Engine::Ours, local_reads_do_not_go_back_when_a_member_is_killed);
}

/// After a restart our member serves everything it had acknowledged, from its first response on. It
/// learns only from the leader's election that its whole log is committed, and the election is late
/// here. (etcd 3.5 usually behaves like that, but not always.)
fn local_reads_do_not_go_back_when_a_member_is_killed(engine: Engine) {
    let flags = ["--election-timeout=3000", "--initial-election-tick-advance=false"];
    let mut cluster = Cluster::start(engine, 1, &flags);
    for value in ["1", "2", "3"] {
        cluster.client(0).put("k", value).unwrap();
        cluster.nodes[0].kill();
        cluster.spawn(0);
        let client = cluster.client(0);
        let read = eventually("a local read", || client.get("k", true).map_err(|why| why.text));
        assert_eq!(read.as_deref(), Some(value));
    }
    cluster.nodes[0].wait_healthy();
}

fn copy(from: &Path, to: &Path) {
    let done = std::process::Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap();
    assert!(done.success());
}

fn an_old_copy_of_a_data_directory_is_found_out(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let old = cluster.follower();
    let directory = cluster.nodes[old].directory.clone();
    let saved = directory.with_extension("saved");
    cluster.client(old).put("before", "v").unwrap();
    cluster.nodes[old].stop();
    copy(&directory, &saved);
    cluster.restart(old);
    let client = cluster.client(old);
    for number in 0..20 {
        client.put("after", &number.to_string()).unwrap();
    }
    // The leader knows that this member has acknowledged everything.
    let leader = cluster.leader();
    let committed = cluster.client(leader).status().unwrap().raft_applied_index;
    eventually("a follower that has all", || {
        let applied = client.status().map_err(|refusal| refusal.text)?.raft_applied_index;
        (applied >= committed).then_some(()).ok_or(format!("{applied} of {committed}"))
    });
    cluster.nodes[old].kill();
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&saved, &directory).unwrap();
    cluster.spawn(old);
    assert_ne!(cluster.nodes[old].wait_exit().code(), Some(0));
    let log = cluster.nodes[old].log();
    assert!(log.contains("but this member acknowledged entries up to"), "{log}");
    cluster.client(leader).put("still", "works").unwrap();
}
