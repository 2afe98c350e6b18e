//! Membership changes of a remote cluster in the terminal UI.

use crate::support::cluster::Cluster;
use crate::support::terminal::Terminal;
use crate::support::tools::{Engine, are_there};

/// A follower dies and its data is lost. It is removed, added as a learner, started and promoted.
fn a_dead_member_is_replaced(engine: Engine) {
    if !are_there([engine.program()]) {
        return;
    }
    let mut cluster = Cluster::start(engine, 3, &[]);
    cluster.client(0).put("key", "value").unwrap();
    let dead = cluster.follower();
    let mut terminal = Terminal::connect(&cluster.endpoints());
    terminal.shows("3 of 3 voters serve");
    cluster.nodes[dead].kill();
    terminal.shows("2 of 3 voters serve");
    terminal.press(&"j".repeat(dead));
    terminal.press("R");
    terminal.shows(&format!("Replace {}", cluster.nodes[dead].name));
    terminal.press_until("a", "waiting for it to join");
    std::fs::remove_dir_all(&cluster.nodes[dead].directory).unwrap();
    let members = cluster.nodes.iter().map(|node| (node.name.clone(), node.peer_url()));
    let members: Vec<_> = members.collect();
    cluster.join(dead, &members);
    terminal.shows("it votes");
    cluster.nodes[dead].wait_healthy();
    terminal.shows("· done");
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn a_dead_member_of_ours_is_replaced() {
    a_dead_member_is_replaced(Engine::Ours);
}

#[test]
fn a_dead_member_of_etcd_3_5_is_replaced() {
    a_dead_member_is_replaced(Engine::Etcd35);
}
