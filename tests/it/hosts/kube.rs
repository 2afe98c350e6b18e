//! Members in the pods of a StatefulSet, reached through a stand-in for kubectl. `pods` has the real thing.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::hosts::{column, processes_with};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::terminal::Terminal;
use crate::support::tools::Engine;

/// The objects are three pods, their three claims, and the StatefulSet.
struct Shop {
    machine: Machine,
    cluster: Cluster,
    list: PathBuf,
    /// Without a utility pod, the operator lock of this machine goes by this name, so each test has its own.
    context: String,
    variables: Vec<(&'static str, String)>,
}

impl Shop {
    fn start() -> Self {
        let (machine, mut cluster) = (Machine::new(), Cluster::prepare(Engine::Ours, 3, &[]));
        let (mut pods, mut others) = (Vec::new(), Vec::new());
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            let url = format!("http://db-{index}.db.shop.svc:2379");
            node.flags.push(format!("--advertise-client-urls={url},http://all.shop.svc:2379"));
            let command = format!(
                "etcd --name=n{} --data-dir=/data --advertise-client-urls={url} --listen-client-urls=http://0.0.0.0:2379 --initial-advertise-peer-urls=http://db-{index}.db:2380",
                index + 1
            );
            pods.push(json!({
                "kind": "Pod",
                "metadata": {"name": format!("db-{index}"), "namespace": "shop", "uid": "first", "ownerReferences": [{"kind": "StatefulSet", "name": "db"}]},
                "spec": {"nodeName": "node", "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": format!("data-db-{index}")}}],
                    "containers": [{"name": "etcd", "image": "etcd:3.7.4", "command": Vec::from_iter(command.split(' ')),
                        "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]},
                "status": {"conditions": [{"type": "Ready", "status": "True"}],
                    "containerStatuses": [{"name": "etcd", "restartCount": 0, "state": {"running": {}}}]},
                "port": node.client_port()}));
            others.push(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": format!("data-db-{index}")}}));
        }
        others.push(json!({"kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {"replicas": 3, "podManagementPolicy": "Parallel"}}));
        (0..3).for_each(|index| cluster.spawn(index));
        cluster.nodes.iter_mut().for_each(|node| node.wait_healthy());
        let (home, list) =
            (machine.home.path().display().to_string(), machine.home.path().join("pods.json"));
        pods.extend(others);
        std::fs::write(&list, json!({ "items": pods }).to_string()).unwrap();
        let path = format!(
            "{}/tests/hosts/stand-ins/kube:{}",
            env!("CARGO_MANIFEST_DIR"),
            std::env::var("PATH").unwrap()
        );
        let context = format!("test{}", cluster.nodes[0].client_port());
        let variables = vec![
            ("CONTEXT", context.clone()),
            ("PATH", path),
            ("PODS", list.display().to_string()),
            ("ETCD_TUI_HOME", home.clone()),
            ("XDG_CONFIG_HOME", home),
        ];
        Self { machine, cluster, list, context, variables }
    }

    fn objects(&self) -> Vec<Value> {
        let list: Value = serde_json::from_slice(&std::fs::read(&self.list).unwrap()).unwrap();
        list["items"].as_array().unwrap().clone()
    }

    fn edit(&self, change: impl FnOnce(&mut Vec<Value>)) {
        let (mut objects, new) = (self.objects(), self.list.with_extension("edited"));
        change(&mut objects);
        std::fs::write(&new, json!({ "items": objects }).to_string()).unwrap();
        std::fs::rename(new, &self.list).unwrap();
    }

    fn crash(&mut self, index: usize) {
        self.cluster.nodes[index].kill();
        self.edit(|objects| {
            objects[index]["status"] = json!({"containerStatuses": [{"name": "etcd", "restartCount": 4,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"reason": "Error", "exitCode": 1}}}]})
        });
    }

    fn uids(&self) -> Vec<Value> {
        self.objects()[..3].iter().map(|pod| pod["metadata"]["uid"].clone()).collect()
    }

    fn route(&self) -> String {
        format!("--kube={}/shop", self.context)
    }

    fn command(&self, words: &str) -> Command {
        let mut command = self.machine.command(&Vec::from_iter(words.split(' ')));
        command.arg(self.route());
        command.envs(self.variables.clone()).stdin(Stdio::null());
        command
    }

    fn says(&self, words: &str, text: &str) -> String {
        let output = self.command(words).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(said.contains(text), "{words}: {said}");
        said
    }

    fn ui(&self) -> Terminal {
        let variables =
            Vec::from_iter(self.variables.iter().map(|(name, value)| (*name, value.as_str())));
        Terminal::run(36, 140, &variables, &["connect", &self.route()])
    }
}

#[test]
fn pods_are_reached_by_their_own_names_and_a_route_that_is_down_is_no_loss() {
    let shop = Shop::start();
    let ps = shop.says("ps --json", "\"ready\"");
    assert_eq!(column(&ps, "runs_as"), ["pod db-0", "pod db-1", "pod db-2"]);
    assert_eq!(column(&ps, "role").iter().filter(|role| *role == "follower").count(), 2, "{ps}");
    assert!(!ps.contains("all.shop.svc"), "{ps}");
    // A kubectl that needs longer to log in than a client waits for a connection.
    let slow = shop.command("ps --json").env("LOGIN_SECONDS", "5").output().unwrap();
    assert!(String::from_utf8_lossy(&slow.stdout).contains("\"leader\""), "{slow:?}");
    assert_eq!(shop.says("logs n2", ""), "the log of db-1\n");
    shop.says(
        "restart n2 --dry-run",
        &format!("kubectl --context={} --namespace=shop delete pod/db-1", shop.context),
    );

    let (hang, away) = (shop.list.with_extension("json.hang"), shop.list.with_extension("away"));
    std::fs::write(&hang, "").unwrap();
    let mut ui = shop.ui();
    ui.shows("● healthy");
    assert!(!hang.exists(), "no forward has hung");
    std::fs::rename(&shop.list, &away).unwrap();
    ui.wait("three members without a route", |screen| {
        screen.contents().matches("unknown  ? route down").count() == 3
    });
    ui.wait("no loss", |screen| {
        !screen.contents().contains("no quorum") && screen.contents().contains("was refused")
    });
    std::fs::rename(&away, &shop.list).unwrap();
    ui.shows("● healthy");
    ui.signal(nix::sys::signal::Signal::SIGKILL);
    eventually("the end of its children", || {
        match processes_with(&format!("PODS={}", shop.list.display())) {
            left if left.is_empty() => Ok(()),
            left => Err(left.join("\n")),
        }
    });
}

#[test]
fn the_past_of_a_pod_includes_its_previous_container() {
    let shop = Shop::start();
    let line = |seconds_ago: i64, message: &str| {
        let time =
            (jiff::Timestamp::now() - jiff::SignedDuration::from_secs(seconds_ago)).to_string();
        let line = json!({"level": "warn", "ts": time, "caller": "wal/wal.go:1", "msg": message, "took": "3s"});
        json!(format!("{time} {line}"))
    };
    shop.edit(|objects| {
        objects[1]["status"]["containerStatuses"][0]["restartCount"] = json!(1);
        objects[1]["previous log"] = line(600, "slow fdatasync");
        objects[1]["log"] = line(300, "starting an etcd server");
    });
    let said = shop.says("check --since 1h --skip metrics", "the disk of n2 stalled for 3.0 s");
    assert!(said.contains("n2 started again with no shutdown in the log"), "{said}");
    assert!(said.contains("The log of n1 has no line of etcd"), "{said}");
}

#[test]
fn a_pod_that_may_not_come_back_is_deleted_only_with_consent() {
    let shop = Shop::start();
    shop.says("replace n2 --write", "Kubernetes does not allow a utility pod");
    shop.edit(|objects| {
        objects[4]["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
    });
    for words in
        ["kill n2 --write", "rolling-restart --write", "upgrade --to 3.7.9 --dry-run", "check"]
    {
        shop.says(words, "the claim data-db-1 is being deleted");
    }
    assert_eq!(shop.uids(), ["first"; 3]);
    shop.says("rolling-restart --write --force", "writes work");
    assert_eq!(shop.uids(), ["first evicted"; 3]);
    shop.edit(|objects| {
        objects.push(json!({"kind": "PodDisruptionBudget", "metadata": {"name": "db"}}))
    });
    shop.says("rolling-restart --dry-run", "allows no eviction");
}

#[test]
fn no_action_deletes_a_pod_whose_secret_is_gone() {
    let mut shop = Shop::start();
    shop.edit(|objects| {
        let volume = json!({"name": "tls", "secret": {"secretName": "tls"}});
        objects[1]["spec"]["volumes"].as_array_mut().unwrap().push(volume);
    });
    for words in ["restart n2", "kill n2", "kill n1,n2"] {
        shop.says(&format!("{words} --write --force"), "secret/tls is gone");
    }
    let running = shop.objects()[1].clone();
    // As during a repair.
    shop.edit(|objects| {
        objects[1]["metadata"]["annotations"] =
            json!({"etcd-tui/stopped": "", "etcd-tui/image": "etcd:3.7.4"});
        objects[1]["spec"]["containers"][0]["image"] = json!("STOPPED-BY-ETCD-TUI");
        objects[1]["spec"]["ephemeralContainers"] = json!([{"name": "etcd-tui-1"}]);
    });
    for words in ["stop n2", "wipe n2"] {
        shop.says(&format!("{words} --write --force"), "secret/tls is gone");
    }
    shop.edit(|objects| objects[1] = running);
    shop.crash(1);
    shop.says("start n2 --write", "secret/tls is gone");
    assert_eq!(shop.uids(), ["first"; 3]);
}

#[test]
fn the_last_pod_with_data_is_protected_from_empty_ones() {
    let mut shop = Shop::start();
    let (running, mut other) =
        (shop.objects()[0]["status"].clone(), Cluster::prepare(Engine::Ours, 1, &[]));
    shop.crash(1);
    shop.crash(2);
    shop.says(
        "ps",
        "n2: its pod is in CrashLoopBackOff after 4 restarts (last exit: Error, code 1)",
    );
    shop.says("logs n2", "the previous log of db-1");
    shop.says("restart n1 --write", "they bootstrap an empty cluster");
    other.nodes[0]
        .flags
        .extend(["--advertise-client-urls=http://db-1.db.shop.svc:2379".to_owned()]);
    other.nodes[0].name = "n2".into();
    let alone = format!("--initial-cluster=n2={}", other.nodes[0].peer_url());
    other.nodes[0].flags.push(alone);
    other.spawn(0);
    other.nodes[0].wait_healthy();
    shop.edit(|objects| {
        (objects[1]["status"], objects[1]["port"]) = (running, json!(other.nodes[0].client_port()))
    });
    shop.says("ps", "split (the pods run two clusters");
    shop.ui().shows("✗ split  the pods run two clusters");
    assert_eq!(shop.uids(), ["first"; 3]);
}

#[test]
fn a_pod_that_is_ahead_of_its_leader_shows_a_second_cluster_with_the_same_ids() {
    let mut shop = Shop::start();
    let id = format!("{:x}", shop.cluster.client(0).status().unwrap().header.unwrap().member_id);
    shop.says("put key value --write", "OK");
    shop.crash(0);
    for (revision, health) in [(2, ": at-risk"), (500, ": split")] {
        let line = json!({"current-rev": revision, "local-member-id": id});
        shop.edit(|objects| objects[0]["log"] = json!(line.to_string()));
        eventually(health, || match shop.says("ps", "") {
            said if said.contains(health) => Ok(()),
            said => Err(said),
        });
    }
    shop.says("check", "n1 has an unknown number of keys at revision 500");
}

#[test]
fn a_chart_is_judged_by_its_etcd_and_not_by_its_containers() {
    let mut shop = Shop::start();
    shop.edit(|objects| {
        objects[0]["status"]["conditions"] =
            json!([{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]);
        objects[2]["spec"]["containers"][0]["env"] = json!([
            {"name": "ETCD_DISASTER_RECOVERY", "value": "yes"},
            {"name": "ETCD_INITIAL_CLUSTER", "value": "n1=http://db-0.db:2380,n2=http://db-1.db:2380,n3=http://db-2.db:2380"}]);
    });
    shop.says("ps", ": healthy");
    assert!(!shop.says("restart n3 --dry-run", "").contains("deletes its data"));
    shop.crash(1);
    shop.edit(|objects| {
        objects[1]["status"]["containerStatuses"][0]["state"] = json!({"running": {}});
        objects[1]["log"] = json!("\x1b[38;5;6mchart\x1b[0m found data");
    });
    shop.says("logs n2", "chart found data");
    eventually("the advice", || match shop.says("check --skip metrics", "") {
        said if said.contains("start script") && said.contains("replace n2") => Ok(()),
        said => Err(said),
    });
    shop.says("restart n3 --dry-run", "its start script deletes its data");
}
