//! A saved context stays with the Kubernetes in which it was saved.

use std::fs;

use serde_json::json;

use super::{Twins, get};

/// The twins are pods in the contexts `prod` and `staging` of a stand-in for kubectl.
fn in_two_kubernetes() -> Twins {
    let mut twins = Twins::start();
    let kube = twins.machine.home.path().join("kube");
    for (context, node) in [("prod", &twins.prod), ("staging", &twins.staging)] {
        let pod = json!({
            "metadata": {"name": "db-0", "namespace": "shop", "ownerReferences": [{"kind": "StatefulSet", "name": "db"}]},
            "spec": {"containers": [{"name": "etcd", "command": ["etcd", "--advertise-client-urls=http://db-0.db:2379"]}]},
            "kind": "Pod",
            "status": {"containerStatuses": [{"name": "etcd", "state": {"running": {}}}]},
            "port": node.client_port(),
        });
        fs::create_dir_all(kube.join(context)).unwrap();
        fs::write(kube.join(context).join("pods"), json!({"items": [pod]}).to_string()).unwrap();
        fs::write(kube.join(context).join("uid"), context).unwrap();
    }
    let path = format!(
        "{}/tests/it/identity:{}",
        env!("CARGO_MANIFEST_DIR"),
        std::env::var("PATH").unwrap()
    );
    twins.variables = vec![
        ("PATH", path),
        ("CONTEXTS", kube.display().to_string()),
        ("CURRENT", "staging".into()),
    ];
    twins
}

#[test]
fn a_context_is_pinned_when_it_is_saved() {
    let mut twins = in_two_kubernetes();
    let members = twins.says(0, "context add shop --kube /shop", "saved shop");
    assert_eq!(members.matches("pod db-0").count(), 1, "{members}");
    twins.variables.push(("CURRENT", "prod".into()));
    twins.ok("put /new 1 --context shop --write");
    assert_eq!((get(&twins.staging, "/new"), get(&twins.prod, "/new")), (Some("1".into()), None));
    twins.ok("context add whole --kube staging");
    assert!(fs::read_to_string(twins.context_file("whole")).unwrap().contains("staging/shop"));
    // Another kubeconfig has a context of the same name.
    fs::write(twins.machine.home.path().join("kube/staging/uid"), "other").unwrap();
    twins.says(1, "put /new 2 --context shop --write", "another Kubernetes cluster");
}

#[test]
fn an_unpinned_context_asks_before_a_change_if_kubectl_has_a_choice() {
    let twins = in_two_kubernetes();
    let unpin = || fs::write(twins.context_file("shop"), "kube = '/shop'\nwrite = true").unwrap();
    let put = "put /new 1 --context shop --write";
    unpin();
    twins.says(0, "get /staging --context shop", "staging");
    twins.says(2, put, "now leads to staging/shop");
    twins.says(0, "connect shop --frame 200x30 cluster", "read-only");
    assert_eq!(get(&twins.staging, "/new"), None);
    twins.ok(&format!("{put} --same-cluster"));
    let mut terminal = twins.terminal(put);
    terminal.shows("Type staging/shop");
    terminal.press("staging/shop\r");
    assert_eq!(terminal.ends(), 0);
    twins.ok(put);
    unpin();
    fs::remove_dir_all(twins.machine.home.path().join("kube/prod")).unwrap();
    twins.ok(put);
}
