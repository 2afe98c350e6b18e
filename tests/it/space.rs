//! `du`: on every engine it finds what was written, as root, as a user with few rights, and in a file.

use crate::support::cluster::Cluster;
use crate::support::etcdctl::Etcdctl;
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

fn du(machine: &Machine, words: &[&str]) -> Value {
    serde_json::from_str(&machine.ok(&[&["du", "--json"], words].concat())).unwrap()
}

/// Keys, bytes, old versions and bytes of history of an entry.
fn usage(found: &Value, name: &str) -> Value {
    let entries = found["entries"].as_array().unwrap();
    let it = entries.iter().find(|entry| entry["name"] == name).unwrap_or(&Value::Null);
    json!([it["keys"], it["bytes"], it["old_versions"], it["history_bytes"]])
}

/// One hot key, one large one, and one that is deleted. The user `app` may read only `/app/`.
fn fill(ctl: &Etcdctl) {
    for round in 0..6 {
        ctl.ok(&["put", "/app/hot", &"h".repeat(992)]);
        // It exists only at revision 3, which no fixed share of the way leads to.
        if round == 0 {
            ctl.ok(&["put", "/app/gone", &"g".repeat(91)]);
            ctl.ok(&["del", "/app/gone"]);
        }
    }
    ctl.ok(&["put", "/registry/pods/a/b", &"p".repeat(49_982)]);
    for words in [
        "user add root:secret",
        "role add root",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "role grant-permission app read /app/ --prefix",
        "user grant-role app app",
        "auth enable",
    ] {
        ctl.ok(&words.split(' ').collect::<Vec<_>>());
    }
}

fn it_finds_what_was_written(engine: Engine) {
    if !tools::are_there([engine.program(), Ctl::V34.program()]) {
        return;
    }
    let (machine, cluster) = (Machine::new(), Cluster::start(engine, 1, &Cluster::QUICK));
    let ctl = Etcdctl::new(Ctl::V34, &cluster.endpoints());
    fill(&ctl);
    let (url, root) = (&cluster.endpoints()[0], "--user=root:secret");
    let file = machine.home.path().join("monday.db");
    let file = file.to_str().unwrap();
    ctl.ok(&[root, "snapshot", "save", file]);

    let packed = format!("{file}.gz");
    let mut gzip = GzEncoder::new(std::fs::File::create(&packed).unwrap(), Compression::fast());
    std::io::copy(&mut std::fs::File::open(file).unwrap(), &mut gzip).unwrap();
    gzip.finish().unwrap();

    let of_app = json!([1, 1_000, 7, 5_109]);
    for found in [du(&machine, &[url, root]), du(&machine, &[file]), du(&machine, &[&packed])] {
        assert_eq!((&found["history"], &found["revision"]), (&json!("measured"), &json!(10)));
        assert_eq!(usage(&found, "/app/"), of_app);
        assert_eq!(usage(&found, "/app/gone"), json!([0, 0, 2, 109]));
        assert_eq!(usage(&found, "/registry/pods/"), json!([1, 50_000, 0, 0]));
        assert_eq!(found["resources"][0]["name"], "pods");
        assert_eq!(found["hottest_keys"][0]["name"], "/app/hot");
    }

    let limited = du(&machine, &[url, "--user=app:secret"]);
    assert_eq!((&limited["history"], &limited["partial"]), (&json!("estimated"), &json!(true)));
    assert_eq!((usage(&limited, "/app/"), &limited["keys"]), (of_app, &json!(1)));
    let text = machine.ok(&["du", url, "--user=app:secret"]);
    assert!(text.contains("may read: /app/*") && text.contains("~5.0 KiB"), "{text}");
    let why = machine.fails(1, &["du", url, "--user=app:secret", "--prefix=/registry/"]);
    assert!(why.contains("may not read /registry/*"), "{why}");

    ctl.ok(&[root, "compact", "--physical", "10"]);
    let compacted = du(&machine, &[url, root, "--estimate", "--prefix=/app/"]);
    assert_eq!(usage(&compacted, "/app/hot"), json!([1, 1_000, 0, 0]));
    assert_eq!((&compacted["bytes"], &compacted["partial"]), (&json!(1_000), &json!(false)));

    let mut bytes = std::fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(file, bytes).unwrap();
    assert!(machine.fails(1, &["du", file]).contains("damaged"));
}

#[test]
fn ours_is_measured() {
    it_finds_what_was_written(Engine::Ours);
}

#[test]
fn etcd_3_4_is_measured() {
    it_finds_what_was_written(Engine::Etcd34);
}

#[test]
fn etcd_3_7_is_measured() {
    if tools::has_etcd37() {
        it_finds_what_was_written(Engine::Etcd37);
    }
}
