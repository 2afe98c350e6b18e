//! The pure parts, on pods in the shapes of common charts.

use serde_json::{Value, json};

use super::hazards::Surroundings;
use super::kubectl::Reason;
use super::*;
use crate::Source;

fn chart() -> Value {
    json!({
        "metadata": {"name": "db-1", "namespace": "shop", "uid": "u", "ownerReferences": [{"kind": "StatefulSet", "name": "db"}],
            "labels": {"app.kubernetes.io/managed-by": "Helm", "controller-revision-hash": "1"}, "annotations": {"a.b/service": "peers"}},
        "spec": {
            "nodeName": "node",
            "containers": [{"name": "main", "image": "etcd:3.5.9", "command": [], "lifecycle": {}, "envFrom": [],
                "volumeMounts": [{"name": "certs", "mountPath": "/certs/"}, {"name": "data", "mountPath": "/etcd"}],
                "env": [
                    {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                    {"name": "SERVICE", "valueFrom": {"fieldRef": {"fieldPath": "metadata.annotations['a.b/service']"}}},
                    {"name": "ETCD_DATA_DIR", "value": "/etcd/data"},
                    {"name": "ETCD_LISTEN_PEER_URLS", "value": "http://0.0.0.0:2380"},
                    {"name": "ETCD_LISTEN_CLIENT_URLS", "value": "http://0.0.0.0:2379"},
                    {"name": "ETCD_INITIAL_ADVERTISE_PEER_URLS", "value": "http://$(POD).$(SERVICE):2380"},
                    {"name": "ETCD_ADVERTISE_CLIENT_URLS", "value": "https://db.shop:2379,https://$(POD).$(SERVICE):2379"},
                    {"name": "ETCD_ROOT_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "root"}}}]}],
            "volumes": [{"name": "certs", "secret": {"secretName": "tls"}}, {"name": "data", "persistentVolumeClaim": {"claimName": "data-db-1"}}]},
        "status": {"podIP": "10.1.0.7", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}})
}

fn with(mut object: Value, changes: &[(&str, Value)]) -> Value {
    for (path, value) in changes {
        *object.pointer_mut(path).unwrap() = value.clone();
    }
    object
}

fn pod(changes: &[(&str, Value)]) -> Pod {
    let data = [
        ("INITIAL_CLUSTER_STATE", "new"),
        ("etcd.yaml", "name: from-file\ndata-dir: /etcd/data\n"),
    ];
    let data = data.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let mut referents = Referents {
        read: [("configmap/settings".to_owned(), Some(data))].into(),
        ..Referents::default()
    };
    let pod = Pod::of(&with(chart(), changes), &mut referents).unwrap();
    assert!(referents.wanted.is_empty(), "the password is not read: {:?}", referents.wanted);
    pod
}

fn secret(name: &str, key: &str) -> Source {
    Source::Secret { name: name.into(), key: key.into() }
}

const COMMAND: &str = "/spec/containers/0/command";

#[test]
fn a_pod_of_a_chart_names_its_own_url_and_its_secrets() {
    let own = pod(&[]);
    assert_eq!(own.client_url(), "https://db-1.peers:2379");
    assert_eq!(own.source("/certs/ca.crt"), secret("tls", "ca.crt"));
    assert_eq!(own.root_password(), Some(secret("db", "root")));
    assert!(own.has("10.1.0.7") && !own.has("db-10.peers"));
    assert!(own.is_sibling("db-10.peers") && !own.is_sibling("db.shop"));
    let sources = json!([{"secret": {"name": "a"}}, {"secret": {"name": "b", "items": [{"key": "tls.crt", "path": "peer/crt"}]}}]);
    let projected =
        pod(&[("/spec/volumes/0", json!({"name": "certs", "projected": {"sources": sources}}))]);
    assert_eq!(projected.source("/certs/peer/crt"), secret("b", "tls.crt"));
    assert_eq!(projected.source("/certs/ca.crt"), secret("a", "ca.crt"));
}

#[test]
fn a_cpu_limit_counts_once_the_kubelet_has_applied_it() {
    let limit_of = |object: &Value| {
        Pod::of(object, &mut Referents::default()).unwrap().state().cpu_limit_millis
    };
    let mut object = chart();
    object["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "20m"}});
    assert_eq!(limit_of(&object), Some(20));
    object["status"]["containerStatuses"][0]["resources"] = json!({"limits": {"cpu": "2"}});
    assert_eq!(limit_of(&object), Some(2_000));
}

#[test]
fn a_sidecar_is_not_taken_for_the_member() {
    let main = chart()["spec"]["containers"][0].clone();
    for command in [
        json!(["backup", "--target", "etcd"]),
        json!(["etcd", "grpc-proxy", "start"]),
        json!(["sh", "-c", "pgrep etcd"]),
    ] {
        let containers =
            json!([{"name": "other", "image": "etcd:3.5.9", "command": command}, main]);
        assert_eq!(pod(&[("/spec/containers", containers)]).container_name(), "main", "{command}");
    }
}

#[test]
fn a_start_script_is_followed_as_far_as_it_is_plain() {
    let scripted = |script: &str| pod(&[(COMMAND, json!(["sh", "-ec", script]))]);
    let plain = scripted(
        "echo starting etcd\nNAME=\"m-$(hostname)\"\nexec etcd --name ${NAME} \\\n --initial-cluster $(peers) 2>&1\nfi",
    );
    assert_eq!(plain.launch.arguments, ["--name", "m-db-1", "--initial-cluster", "$(peers)"]);
    assert_eq!(first_start::obstacle(&plain), None);
    for script in ["etcd --name ${HOSTNAME##*-}", "if a; then N=1; else N=2; fi; etcd --name $N"] {
        assert!(first_start::obstacle(&scripted(script)).unwrap().contains("--name"), "{script}");
    }
}

#[test]
fn a_single_member_has_the_defaults_of_etcd() {
    let command = json!(["etcd", "--data-dir=/etcd", "--listen-client-urls=http://0.0.0.0:2379"]);
    let alone = pod(&[(COMMAND, command), ("/spec/containers/0/env", json!([]))]);
    assert_eq!(
        (first_start::obstacle(&alone), alone.bootstrap_ids().member),
        (None, 0x8e9e_05c5_2164_694d)
    );
    assert!(alone.is_place_of(&crate::Member { name: "default".into(), ..Default::default() }));
}

fn first_container(pod: &Pod) -> Value {
    first_start::with_container(pod, &first_start::launch(pod, "a=b", "/etcd/config"))["spec"]["ephemeralContainers"][0].clone()
}

#[test]
fn a_setting_keeps_its_form_in_the_first_start() {
    let container = first_container(&pod(&[(
        "/spec/containers/0/envFrom",
        json!([{"prefix": "ETCD_", "configMapRef": {"name": "settings"}}]),
    )]));
    assert_eq!(container["args"], json!(["--initial-cluster=a=b"]));
    assert_eq!(
        list(&container["env"]).last(),
        Some(&json!({"name": "ETCD_INITIAL_CLUSTER_STATE", "value": "existing"}))
    );
}

#[test]
fn a_first_start_finds_its_files_without_sub_paths() {
    let own = pod(&[
        (COMMAND, json!(["etcd", "--config-file=/etc/conf"])),
        ("/spec/volumes/0", json!({"name": "conf", "configMap": {"name": "settings"}})),
        (
            "/spec/containers/0/volumeMounts",
            json!([{"name": "conf", "mountPath": "/etc/conf", "subPath": "etcd.yaml"}, {"name": "data", "mountPath": "/etcd", "subPathExpr": "$(POD)"}]),
        ),
    ]);
    assert_eq!(own.member().name, "from-file");
    assert_eq!(
        first_start::launch(&own, "a=b", "").get("data-dir").unwrap(),
        "/etcd-tui/data/db-1/data"
    );
    let container = first_container(&own);
    assert_eq!(container["args"], json!(["--config-file=/etcd-tui/data/db-1/config"]));
    assert_eq!(
        container["volumeMounts"][1],
        json!({"name": "data", "mountPath": "/etcd-tui/data"})
    );
}

/// The obstacle and the hazards of a pod, after changes to it, and to its StatefulSet and its claim.
fn said(of_pod: &[(&str, Value)], of_objects: &[(&str, Value)]) -> String {
    let objects = json!([
        {"kind": "StatefulSet", "metadata": {"name": "db", "ownerReferences": []}, "status": {"updateRevision": "2"},
            "spec": {"replicas": 3, "podManagementPolicy": "Parallel", "updateStrategy": {"type": "OnDelete"}, "template": chart()}},
        {"kind": "PersistentVolumeClaim", "metadata": {"name": "data-db-1", "deletionTimestamp": null}}]);
    let (pod, objects) = (pod(of_pod), with(objects, of_objects));
    let around =
        Surroundings { pods: &[], objects: Ok(list(&objects)), referents: &Referents::default() };
    around
        .obstacle(&pod)
        .into_iter()
        .chain(around.hazards(&pod).iter().map(|hazard| hazard.describe("db-1")))
        .collect()
}

#[test]
fn each_way_in_which_a_pod_may_not_come_back_is_named() {
    let hook = |command: &[&str]| json!({"preStop": {"exec": {"command": command}}});
    assert_eq!(said(&[("/spec/containers/0/lifecycle", hook(&["sh", "-c", "sleep 5"]))], &[]), "");
    for (path, value, words) in [
        ("/metadata/labels", json!({"app.kubernetes.io/managed-by": "etcd-druid"}), "etcd-druid"),
        ("/metadata/ownerReferences", json!([{"kind": "Node"}]), "--ssh"),
        ("/metadata/ownerReferences", json!([]), "no StatefulSet"),
        ("/spec/volumes/1", json!({"name": "data", "emptyDir": {}}), "no persistent volume"),
        ("/spec/containers/0/lifecycle", hook(&["sh", "-c", "sleep 5; leave"]), "preStop hook"),
        ("/spec/volumes/1", json!({"name": "data", "hostPath": {}}), "another node"),
        ("/spec/containers/0/env/2/name", json!("OTHER"), "does not show its data directory"),
        ("/spec/containers/0/image", json!("mirror:5000/etcd"), "no fixed version"),
    ] {
        assert!(said(&[(path, value)], &[]).contains(words), "{words}");
    }
    for (path, value, words) in [
        (
            "/0/metadata/ownerReferences",
            json!([{"apiVersion": "operator.etcd.io/v1alpha1", "kind": "EtcdCluster"}]),
            "that EtcdCluster",
        ),
        ("/0/spec/replicas", json!(1), "scaled down"),
        ("/0/spec/podManagementPolicy", json!("OrderedReady"), "until db-0 is ready"),
        ("/0/spec/updateStrategy/type", json!("RollingUpdate"), "rolling update"),
        (
            "/0/spec/template/spec/containers/0/image",
            json!("etcd:3.7.0"),
            "etcd:3.7.0 instead of etcd:3.5.9",
        ),
        (
            "/0/spec/template/spec/containers/0/env/2/value",
            json!("/etcd/new"),
            "another --data-dir",
        ),
        ("/1/metadata/deletionTimestamp", json!("now"), "empty volume"),
    ] {
        assert!(said(&[], &[(path, value)]).contains(words), "{words}");
    }
}

#[test]
fn a_held_pod_is_stopped_also_while_the_kubelet_backs_off() {
    let hold = manifests::hold(&pod(&[]), "me");
    for (reason, phase) in [
        ("InvalidImageName", PodPhase::Stopped),
        ("CrashLoopBackOff", PodPhase::Stopped),
        ("ContainerCreating", PodPhase::Stopping),
    ] {
        let held = pod(&[
            ("/metadata/annotations", hold["metadata"]["annotations"].clone()),
            ("/spec/containers/0/image", hold["spec"]["containers"][0]["image"].clone()),
            ("/status/containerStatuses/0/state", json!({"waiting": {"reason": reason}})),
        ]);
        assert_eq!((held.phase(), held.image()), (phase, "etcd:3.5.9".to_owned()));
    }
}

#[test]
fn a_refusal_of_the_api_server_is_told_from_its_silence() {
    for (said, reason) in [
        ("Warning: old\nError from server (Forbidden): no", Reason::Forbidden),
        (
            "Error from server: admission webhook denied the request:\n\nrule: images",
            Reason::Rejected,
        ),
        ("The pods \"a\" is invalid: : ValidatingAdmissionPolicy denied request", Reason::Rejected),
        ("The connection to the server was refused", Reason::NoAnswer),
    ] {
        assert_eq!(Failure::read(said.as_bytes()).reason, reason, "{said}");
    }
}

#[tokio::test]
async fn data_survives_a_hook_that_deletes_it() {
    let volume = tempfile::tempdir().unwrap();
    let script = format!(
        "{}\ncd {}; mkdir -p data/member/wal; echo before >data/member/wal/0.wal
        keep_from_hook .kept data/member data/member/wal
        echo after >>data/member/wal/0.wal; rm -r ./*
        take_back_from_hook .kept data/member data/member/wal; cat data/member/wal/0.wal; ls -A",
        include_str!("utility.sh"),
        volume.path().display()
    );
    assert_eq!(crate::shell::Shell::Here.run(&script).await.unwrap(), b"before\nafter\ndata\n");
}

#[test]
fn a_utility_pod_has_the_observed_user_and_selinux_level() {
    for (label, level) in [
        ("system_u:system_r:container_t:s0:c12,c34\0", json!("s0:c12,c34")),
        ("system_u:system_r:unconfined_service_t:s0", Value::Null),
        ("cri-containerd.apparmor.d (enforce)", Value::Null),
        ("", Value::Null),
    ] {
        let output =
            format!("Name:\tcat\nUid:\t1001\t1001\t1001\t1001\nGid:\t7\t7\t7\t7\nLabel: {label}\n");
        let utility = manifests::utility(
            &pod(&[]),
            "busybox",
            &identity::Identity::parse(&output).unwrap(),
            None,
        );
        assert_eq!(utility["spec"]["securityContext"]["seLinuxOptions"]["level"], level);
        for context in
            list(&utility["spec"]["containers"]).iter().map(|own| &own["securityContext"])
        {
            assert_eq!(context["seLinuxOptions"]["level"], level);
            assert!(context["runAsUser"] == 1001 && context["runAsGroup"] == 7);
        }
    }
    assert_eq!(identity::Identity::parse("Label: \n"), None);
    let stand_in = manifests::stand_in(&pod(&[]), "busybox");
    assert_eq!(stand_in["spec"]["volumes"], json!([]));
    assert_eq!(stand_in["spec"]["containers"][1]["securityContext"], Value::Null);
}

#[test]
fn a_start_script_that_has_just_begun_is_not_stuck() {
    let script = ["asking the other members".to_owned()];
    let etcd = [r#"{"level":"info","msg":"ready to serve client requests"}"#.to_owned()];
    for (previous, present, runs) in
        [(&script, &script, 2), (&etcd, &script, 1), (&script, &etcd, 0)]
    {
        assert_eq!(logs::Signs::of(previous, present).runs_without_etcd, runs);
    }
    let etcdctl =
        [r#"{"level":"warn","logger":"etcd-client","msg":"retrying of unary invoker failed"}"#
            .to_owned()];
    assert_eq!(logs::Signs::of(&etcdctl, &etcdctl).runs_without_etcd, 2);
    assert_eq!(logs::Signs::of(&[], &[]).runs_without_etcd, 0);
}
