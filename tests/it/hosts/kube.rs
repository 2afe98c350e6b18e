//! Members in the pods of a StatefulSet, reached through a stand-in for kubectl.

use std::process::Stdio;

use serde_json::json;

use crate::hosts::{column, processes_with};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::terminal::Terminal;
use crate::support::tools::Engine;

#[test]
fn pods_are_reached_by_their_own_names_and_a_route_that_is_down_is_no_loss() {
    let (machine, mut cluster) = (Machine::new(), Cluster::prepare(Engine::Ours, 3, &[]));
    let mut pods = Vec::new();
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        let url = format!("http://db-{index}.db.shop.svc:2379");
        node.flags.push(format!("--advertise-client-urls={url},http://all.shop.svc:2379"));
        pods.push(json!({
            "metadata": {"name": format!("db-{index}"), "namespace": "shop", "ownerReferences": [{"kind": "StatefulSet", "name": "db"}]},
            "spec": {"containers": [{"name": "etcd", "command": ["etcd", format!("--advertise-client-urls={url}")]}],
                "volumes": [{"name": "data", "persistentVolumeClaim": {}}]},
            "status": {"phase": "Running"},
            "port": node.client_url().rsplit(':').next()}));
    }
    (0..3).for_each(|index| cluster.spawn(index));
    cluster.nodes.iter_mut().for_each(|node| node.wait_healthy());
    let (home, list) =
        (machine.home.path().to_str().unwrap(), machine.home.path().join("pods.json"));
    std::fs::write(&list, json!({ "items": pods }).to_string()).unwrap();
    let path = format!(
        "{}/tests/hosts/stand-ins/kube:{}",
        env!("CARGO_MANIFEST_DIR"),
        std::env::var("PATH").unwrap()
    );
    let variables = [
        ("PATH", &*path),
        ("PODS", list.to_str().unwrap()),
        ("ETCD_TUI_HOME", home),
        ("XDG_CONFIG_HOME", home),
    ];
    let run = |words: &str| {
        let words: Vec<&str> = words.split(' ').chain(["--kube=test/shop"]).collect();
        let output = machine.command(&words).envs(variables).stdin(Stdio::null()).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let ps = run("ps --json");
    assert_eq!(column(&ps, "runs_as"), ["pod db-0", "pod db-1", "pod db-2"]);
    assert_eq!(column(&ps, "role").iter().filter(|role| *role == "follower").count(), 2, "{ps}");
    assert!(!ps.contains("all.shop.svc"), "{ps}");
    let refused = run("replace n2 --write");
    assert!(refused.contains("✗ read how n2 runs: its chart or operator"), "{refused}");
    // A kubectl that needs longer to log in than a client waits for a connection.
    let mut slow = machine.command(&["ps", "--json", "--kube=test/shop"]);
    let slow = slow.envs(variables).env("LOGIN_SECONDS", "5").output().unwrap();
    assert!(String::from_utf8_lossy(&slow.stdout).contains("\"leader\""), "{slow:?}");
    assert_eq!(run("logs n2"), "the log of db-1\n");
    assert!(run("stop n2 --write").contains("Kubernetes keeps a pod running"));
    assert!(
        run("restart n2 --dry-run")
            .contains("kubectl --context=test --namespace=shop delete pod/db-1")
    );

    let mut ui = Terminal::run(36, 140, &variables, &["connect", "--kube=test/shop"]);
    ui.shows("● healthy");
    std::fs::rename(&list, machine.home.path().join("away")).unwrap();
    ui.wait("three members without a route", |screen| {
        screen.contents().matches("unknown  ? route down").count() == 3
    });
    ui.wait("no loss", |screen| {
        !screen.contents().contains("no quorum") && screen.contents().contains("was refused")
    });
    std::fs::rename(machine.home.path().join("away"), &list).unwrap();
    ui.shows("● healthy");
    ui.signal(nix::sys::signal::Signal::SIGKILL);
    eventually("the end of its children", || {
        match processes_with(&format!("PODS={}", list.display())) {
            left if left.is_empty() => Ok(()),
            left => Err(left.join("\n")),
        }
    });
}
