//! Putting back under an application. The test plays the controllers; `control_plane` has real ones.

use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use serde_json::json;

use super::{Lab, SAVED, stop};
use crate::support::etcdctl::Running;
use crate::support::eventually;
use crate::support::tools::Engine;

impl Lab {
    /// Its name is its uid.
    fn create(&self, path: &str, owners: &[&str]) -> i64 {
        let owners: Vec<_> = owners
            .iter()
            .map(|name| json!({ "kind": "StatefulSet", "name": name, "uid": name }))
            .collect();
        let object =
            json!({ "metadata": { "uid": path.rsplit('/').next(), "ownerReferences": owners } });
        self.cluster.client(0).put(&format!("/registry/{path}"), &object.to_string()).unwrap()
    }

    fn version(&self, key: &str) -> Option<KeyValue> {
        self.cluster
            .client(0)
            .range(RangeRequest { key: key.to_owned().into(), ..Default::default() })
            .unwrap()
            .kvs
            .pop()
    }
}

#[test]
fn a_namespace_comes_back_from_before_it_was_marked() {
    let Some(lab) = Lab::start(Engine::Etcd35, 1, &["--max-txn-ops=3"]) else { return };
    let objects = [
        ("a.io/orders/shop/first", &[][..]),
        ("configmaps/shop/config", &[]),
        ("events/shop/event", &[]),
        ("pods/shop/db-0", &["db"]),
        ("secrets/shop/password", &["db"]),
        ("secrets/shop2/other", &[]),
        ("statefulsets/shop/db", &[]),
        ("namespaces/shop", &[]),
    ];
    lab.create("masterleases/10.0.0.1", &[]);
    lab.create("apiextensions.k8s.io/customresourcedefinitions/orders.a.io", &[]);
    let whole = objects.map(|(path, owners)| lab.create(path, owners))[7];
    let mut backup = lab.follow("");
    backup.until(SAVED);
    lab.ctl(
        r#"put /registry/namespaces/shop {"metadata":{"uid":"shop","deletionTimestamp":"now"}}"#,
    );
    let put_back = |words: &str| format!("put-back {words} --cluster prod --write");
    lab.says(1, &put_back("-n shop"), "is still terminating");
    let _ = objects.map(|(path, _)| lab.ctl(&format!("del /registry/{path}")));
    lab.covered();
    stop(backup);
    lab.says(0, "open STORE --frame 120x30 time", "before deleting the namespace shop (8 keys)");
    lab.says(
        1,
        &put_back(&format!("/registry/ --snapshot STORE --at {}", whole + 1)),
        "was already terminating",
    );
    lab.says(
        1,
        &put_back(&format!("/registry/secrets/ --revision {whole}")),
        "the owners are gone",
    );
    lab.says(1, &put_back("-n shoq --snapshot STORE"), "no deletion");
    lab.says(0, &put_back("-n shop --dry-run"), &format!("as of revision {whole}: 5 to create"));

    let mut running = Running::start(lab.command(&put_back("--namespace shop --snapshot STORE")));
    eventually("the last write", || {
        lab.version("/registry/a.io/orders/shop/first").ok_or(String::new())
    });
    lab.ctl("del /registry/configmaps/shop/config");
    running.until("has deleted 1 object again: /registry/configmaps/shop/config");
    assert_eq!(running.wait(), 3);
    let [_, _, event, pod, secret, other, owner, namespace] = objects
        .map(|(path, _)| lab.version(&format!("/registry/{path}")).map(|pair| pair.mod_revision));
    assert_eq!([event, pod, other], [None; 3]);
    assert!(namespace.is_some() && namespace < owner && owner == secret);
    lab.ctl("del /registry/secrets/shop/password");
    lab.says(
        0,
        &put_back(&format!("/registry/secrets/shop/ --revision {whole} --dry-run")),
        "1 to create",
    );
    let decoded = lab.run(
        0,
        "get /registry/secrets/ --prefix --decode --print-value-only --snapshot STORE --at 11",
    );
    assert_eq!(decoded.matches("}\n---\n{").count(), 1, "{decoded}");
}

#[test]
fn a_key_whose_lease_is_gone_expires_again_unless_it_is_made_permanent() {
    let Some(lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let lease = || lab.version("lock").unwrap().lease;
    let granted = || lab.ctl(&format!("lease timetolive {:x}", lease()));
    lab.ctl(&format!(
        "put lock held --lease {}",
        lab.ctl("lease grant 777").split(' ').nth(1).unwrap()
    ));
    lab.run(0, "backup prod --to STORE");
    for (line, ttl) in [
        ("put-back lock --snapshot STORE", "TTL(777s)"),
        ("undo", "TTL(60s)"),
        ("undo --permanent", ""),
    ] {
        let old = lease();
        lab.run(0, "del lock --cluster prod --write");
        lab.ctl(&format!("lease revoke {old:x}"));
        lab.run(0, &format!("{line} --cluster prod --write"));
        assert!(lease() != old && granted().contains(ttl), "{line}: {}", granted());
    }
    assert_eq!(lease(), 0);
}

/// An object in protobuf, with these fields after its metadata.
fn stored(kind: &str, uid: &str, fields: &str) -> String {
    format!("k8s\0{}{}", field(1, &field(2, kind)), field(2, &(field(1, &field(5, uid)) + fields)))
}

fn field(number: u8, text: &str) -> String {
    format!("{}{}{text}", char::from(number << 3 | 2), char::from(text.len() as u8))
}

#[test]
fn what_would_harm_the_cluster_or_stay_useless_is_told_before_a_write() {
    let Some(lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let client = lab.cluster.client(0);
    let put = |path: &str, value: &str| client.put(&format!("/registry/{path}"), value).unwrap();
    let _ =
        ["masterleases/10.0.0.1", "namespaces/a", "secrets/a/s", "deployments/a/d", "a.io/xs/a/x"]
            .map(|path| lab.create(path, &[]));
    lab.create("namespaces/tenant", &["operator"]);
    put(
        "persistentvolumeclaims/a/c",
        &stored("PersistentVolumeClaim", "c", &field(2, &field(3, "v"))),
    );
    let revision = put("jobs/a/j", &stored("Job", "j", ""));

    put("jobs/a/j", &stored("Job", "j", &field(3, &field(3, "\x08\x01"))));
    put(
        "persistentvolumes/v",
        &stored("PersistentVolume", "v", &field(2, &field(4, &field(4, "other")))),
    );
    put("secrets/a/s", "k8s:enc:aescbc:v1:key1:x");
    put("deployments/a/d", &stored("Deployment", "other", ""));
    let _ = ["namespaces/new", "pods/new/p"].map(|path| lab.create(path, &[]));
    let _ = ["persistentvolumeclaims/a/c", "namespaces/tenant", "a.io/xs/a/x"]
        .map(|path| lab.ctl(&format!("del /registry/{path}")));
    for (code, what, cause) in [
        (0, "/registry/jobs/", "do not run again"),
        (0, "/registry/jobs/ --force", "do not run again"),
        (1, "/registry/persistentvolumeclaims/", "belongs to another claim"),
        (1, "/registry/secrets/", "is not encrypted like"),
        (1, "/registry/deployments/", "removes the present"),
        (0, "/registry/deployments/ --force", "removes the present"),
        (1, "/registry/namespaces/ --exact", "leaves some of its objects"),
        (1, "-n tenant", "(of StatefulSet operator)"),
        (3, "/registry/a.io/", "xs.a.io does not exist"),
    ] {
        lab.says(
            code,
            &format!("put-back {what} --revision {revision} --cluster prod --dry-run"),
            cause,
        );
    }
}
