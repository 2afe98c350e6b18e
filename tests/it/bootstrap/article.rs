//! The steps of a popular article on etcd, with the commands as readers type them: three nodes with
//! a static list, a node that fails and is replaced, and the health at each step. With `etcdctl`
//! 3.4 and both its v2 API, which was the default then, and v3.
//!
//! The article's two other ways to form a cluster are tested in `discovery` and `dns`.

use crate::bootstrap::{directory, listed};
use crate::support::etcdctl::Etcdctl;
use crate::support::eventually;
use crate::support::node::Node;
use crate::support::tools::{self, Ctl, Engine};

/// The flags of the article, with ports of the test.
fn start(member: &mut Node, list: &str, state: &str) {
    let words = [
        format!("--initial-cluster={list}"),
        format!("--initial-cluster-state={state}"),
        "--initial-cluster-token=etcd-cluster-1".to_owned(),
        format!("--wal-dir={}", member.directory.with_extension("wal").display()),
        "--enable-v2=true".to_owned(),
    ];
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    member.start(&words);
}

/// Repeats the health check until it gives this result, because a dead member is detected after a
/// moment.
fn wait_health(ctl: &Etcdctl, healthy: usize, verdict: &str) {
    eventually(verdict, || {
        let said = ctl.run(&["cluster-health"]);
        let all = format!("{}{}", said.out, said.err);
        let count = all.matches(" is healthy: got healthy result from ").count();
        let right = count == healthy && all.contains(verdict);
        right.then_some(()).ok_or(all)
    });
}

fn from_top_to_bottom(engine: Engine) {
    if !tools::are_there([engine.program(), Ctl::V34.program()]) {
        return;
    }
    let root = directory();
    let names = ["infra0", "infra1", "infra2"];
    let mut infra: Vec<Node> =
        names.iter().map(|name| Node::new(engine, root.path(), name)).collect();
    let list = listed(&infra);
    infra.iter_mut().for_each(|member| start(member, &list, "new"));
    infra.iter_mut().for_each(Node::wait_healthy);
    let urls: Vec<String> = infra.iter().map(Node::client_url).collect();
    let (v2, v3) = (Etcdctl::of_v2(Ctl::V34, &urls), Etcdctl::new(Ctl::V34, &urls));
    assert_eq!(v2.ok(&["member", "list"]).lines().count(), 3);
    wait_health(&v2, 3, "cluster is healthy");
    v2.ok(&["set", "/service/web", "10.0.0.1"]);
    v3.ok(&["put", "config", "blue"]);

    // One member is down: reads and writes work.
    infra[1].kill();
    wait_health(&v2, 2, "cluster is degraded");
    v2.ok(&["set", "/service/web", "10.0.0.2"]);
    v3.ok(&["put", "config", "green"]);
    for survivor in [0, 2] {
        infra[survivor].client().catch_up();
    }
    assert_eq!(v2.ok(&["get", "/service/web"]), "10.0.0.2\n");

    // The member is lost and is replaced.
    let members = v2.ok(&["member", "list"]);
    let dead = members.lines().find(|line| line.contains("name=infra1")).unwrap();
    let id = dead.split([':', '[']).next().unwrap();
    let removed = eventually("the removal", || match v2.run(&["member", "remove", id]) {
        done if done.code == 0 => Ok(done.out),
        refused => Err(refused.err),
    });
    assert_eq!(removed, format!("Removed member {id} from cluster\n"));
    let url = infra[1].peer_url();
    let added = eventually("the addition", || match v2.run(&["member", "add", "infra1", &url]) {
        done if done.code == 0 => Ok(done.out),
        refused => Err(refused.err),
    });
    assert!(added.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{added}");
    for gone in [infra[1].directory.clone(), infra[1].directory.with_extension("wal")] {
        std::fs::remove_dir_all(gone).unwrap();
    }
    for survivor in [0, 2] {
        infra[survivor].client().catch_up();
    }
    start(&mut infra[1], &list, "existing");
    infra[1].wait_healthy();
    wait_health(&v2, 3, "cluster is healthy");

    // Two members are down: the remaining one answers serializable reads and refuses writes.
    eventually("the newcomer to hold everything", || {
        match infra[1].client().get("config", true)?.as_deref() {
            Some("green") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    infra[0].kill();
    infra[2].kill();
    let alone = Etcdctl::new(Ctl::V34, &[infra[1].client_url()]);
    assert_ne!(alone.with_timeout("2s").run(&["put", "config", "red"]).code, 0);
    assert_eq!(alone.ok(&["get", "config", "--consistency=s", "--print-value-only"]), "green\n");
    wait_health(&v2, 0, "cluster is unavailable");

    // A majority is back.
    start(&mut infra[0], &list, "new");
    start(&mut infra[2], &list, "new");
    infra.iter_mut().for_each(Node::wait_healthy);
    wait_health(&v2, 3, "cluster is healthy");
    assert_eq!(v2.ok(&["get", "/service/web"]), "10.0.0.2\n");
    v3.ok(&["put", "config", "yellow"]);
}

#[test]
fn the_article_works_on_ours() {
    from_top_to_bottom(Engine::Ours);
}

#[test(Reference)]
fn the_article_works_on_etcd() {
    from_top_to_bottom(Engine::Etcd34);
}
