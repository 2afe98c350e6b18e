//! The commands for scripts, and the client below them, on our node and on etcd.

mod keys;
mod naming;
mod past;
mod variables;

use crate::support::cluster::Cluster;
use crate::support::etcdctl::Etcdctl;
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};
use keys::*;
use serde_json::{Value, json};

/// A cluster that is saved as the context `prod`.
struct Site {
    machine: Machine,
    cluster: Cluster,
}

impl Site {
    fn start(engine: Engine, members: usize, flags: &[&str]) -> Self {
        let site =
            Self { machine: Machine::new(), cluster: Cluster::start(engine, members, flags) };
        site.machine.ok(&["context", "add", "prod", &site.cluster.endpoints().join(",")]);
        site
    }

    fn file(&self, name: &str) -> String {
        self.machine.home.path().join(name).to_str().unwrap().to_owned()
    }

    /// Runs a command on `prod`, and returns its exit code and its document.
    fn json(&self, arguments: &[&str]) -> (i32, Value) {
        let arguments = [arguments, &["--context", "prod", "--json"]].concat();
        let output = self.machine.command(&arguments).output().unwrap();
        let document = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), document.unwrap_or_else(|_| panic!("{output:?}")))
    }

    fn get(&self, key: &str) -> Option<String> {
        self.cluster.client(0).get(key, false).unwrap()
    }

    /// A file with the keys `app/0`, `app/1`, …
    fn keys_file(&self, count: usize) -> String {
        let keys: Vec<Value> =
            (0..count).map(|it| json!({ "key": format!("app/{it}"), "value": "v" })).collect();
        std::fs::write(self.file("keys.json"), Value::from(keys).to_string()).unwrap();
        self.file("keys.json")
    }
}

/// The checks that a starved machine does not disturb.
const CHECK: [&str; 3] = ["check", "--skip", "metrics"];

fn check_follows_the_failures_of_members(engine: Engine) {
    let mut site = Site::start(engine, 3, &[]);
    let becomes = |site: &Site, wanted: i32| {
        crate::support::eventually("the exit code", || match site.json(&CHECK) {
            (code, document) if code == wanted => Ok(document),
            (_, document) => Err(document.to_string()),
        })
    };
    assert_eq!(becomes(&site, 0)["status"], "ok");
    site.cluster.nodes[2].kill();
    assert!(becomes(&site, 1).to_string().contains("n3 does not respond"));
    site.cluster.nodes[1].kill();
    becomes(&site, 2);
    site.cluster.nodes[0].kill();
    assert!(becomes(&site, 2).to_string().contains("no member responds"));
    let (code, said) = site.machine.run(&["check", "staging"]);
    assert!(code == 3 && said.starts_with("UNKNOWN staging"), "{said}");
    site.machine.fails(3, &["check", "--no-such-flag"]);
}

fn a_full_cluster_is_critical_until_space_is_freed(engine: Engine) {
    let site = Site::start(engine, 1, &["--quota-backend-bytes=4000000"]);
    let (client, value) = (site.cluster.client(0), "v".repeat(200_000));
    assert!((0..500).any(|_| client.put("hot", &value).is_err()), "it is never full");
    let (code, document) = site.json(&CHECK);
    assert!(code == 2 && document.to_string().contains("NOSPACE"), "{document}");
    assert!(site.machine.fails(2, &["free-space", "prod"]).contains("--write"));
    assert_eq!(site.json(&["free-space", "--dry-run"]).1["steps"][0]["state"], "planned");
    assert!(client.put("hot", "v").is_err(), "a dry run frees nothing");
    let (code, document) = site.json(&["free-space", "--write"]);
    assert_eq!(code, 0, "{document}");
    client.put("hot", "v").unwrap();
    let said = site.machine.ok(&["free-space", "prod", "--write"]);
    assert!(said.lines().last().unwrap().contains("in use;"), "{said}");
    assert_eq!(site.json(&CHECK).0, 0);
}

fn edits_respect_the_limits_of_the_member(engine: Engine) {
    let site = Site::start(engine, 1, &["--max-txn-ops=5", "--max-request-bytes=4000"]);
    let file = site.keys_file(80);
    assert!(site.machine.fails(2, &["import", &file, "--cluster", "prod"]).contains("--write"));
    assert_eq!(site.json(&["import", &file, "--dry-run"]).1["plan"]["created"], 80);
    assert_eq!(site.get("app/0"), None);
    // It fits into a put, and not into a transaction.
    let (key, large) = (format!("app/{}", "k".repeat(200)), "x".repeat(3_700));
    let before = site.cluster.client(0).put("app/first", "1").unwrap().to_string();
    site.cluster.client(0).put(&key, &large).unwrap();
    assert_eq!(site.json(&["import", &file, "--write"]).1["outcome"]["done"], 80);
    let (code, document) =
        site.json(&["put-back", "app/", "--revision", &before, "--exact", "--write"]);
    assert_eq!((code, &document["plan"]["deleted"]), (0, &json!(81)));
    assert_eq!(site.json(&["undo", "--write"]).1["outcome"]["done"], 81);
    assert_eq!((site.get(&key), site.get("app/79")), (Some(large), Some("v".to_owned())));
    let (_, entries) = site.json(&["undo", "--list"]);
    assert_eq!(entries[1]["can_be_undone"], false, "{entries}");
}

fn a_revision_that_cannot_be_read_is_named_with_the_next_step(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    let ctl = Etcdctl::new(Ctl::V35, &site.cluster.endpoints());
    for command in ["put app/a 1", "put app/a 2", "compact 3"] {
        ctl.ok(&command.split(' ').collect::<Vec<_>>());
    }
    for (revision, part) in [("2", "is compacted: choose a later"), ("9", "does not exist yet")] {
        for (code, command) in [(1, &["put-back", "app/", "--write"][..]), (2, &["diff"])] {
            let words = [command, &["--revision", revision, "--context=prod"]].concat();
            let said = site.machine.fails(code, &words);
            assert!(said.contains(&format!("revision {revision} {part}")), "{said}");
        }
    }
}

fn an_import_of_the_first_keys_of_a_range_says_so(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    let ctl = Etcdctl::new(Ctl::V35, &site.cluster.endpoints());
    for key in ["app/a", "app/b"] {
        ctl.ok(&["put", key, "1"]);
    }
    let file = site.file("dump.json");
    for (limit, is_cut) in [("--limit=1", true), ("--limit=2", false)] {
        std::fs::write(&file, ctl.ok(&["get", "--prefix", "app/", limit, "-wjson"])).unwrap();
        let said = site.machine.ok(&["import", &file, "--write", "--context=prod"]);
        assert_eq!(said.contains("only the first keys"), is_cut, "{said}");
        assert_eq!(site.json(&["import", &file, "--dry-run"]).1["plan"]["excerpt"], is_cut);
    }
}

fn space_is_freed_past_a_dead_member_only_with_force(engine: Engine) {
    let mut site = Site::start(engine, 3, &[]);
    let dead = site.cluster.follower();
    site.cluster.nodes[dead].kill();
    let (code, document) = site.json(&["free-space", "--write"]);
    assert!(code == 1 && document.to_string().contains("--force"), "{document}");
    // On a starved machine a second member can seem silent.
    crate::support::eventually("a run that leaves out one member", || {
        let (code, document) = site.json(&["free-space", "--write", "--force"]);
        let steps = document["steps"].as_array().unwrap();
        let count = |state: &str| steps.iter().filter(|step| step["state"] == state).count();
        let is_past = (code, count("left-out"), count("done")) == (3, 1, 4);
        is_past.then_some(()).ok_or(document.to_string())
    });
}

fn changes_of_one_key_are_undone_one_after_the_other(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    let import = |value: &str| {
        std::fs::write(site.file("k.yaml"), format!("k: {value}")).unwrap();
        assert_eq!(site.json(&["import", &site.file("k.yaml"), "--write"]).0, 0);
    };
    let undo = || (site.json(&["undo", "--write"]).0, site.get("k"));
    ["a", "b", "c"].into_iter().for_each(import);
    assert_eq!([undo(), undo(), undo()], [(0, Some("b".into())), (0, Some("a".into())), (0, None)]);
    // A write of another client stays, even if it has the same value.
    ["a", "b"].into_iter().for_each(import);
    undo();
    site.cluster.client(0).put("k", "a").unwrap();
    assert_eq!(undo(), (3, Some("a".into())));
    assert!(site.machine.fails(3, &["undo", "--write", "--context", "prod"]).contains("--list"));
    let said = site.machine.fails(1, &["undo", "999", "--write", "--context", "prod"]);
    assert!(said.contains("no entry 999"), "{said}");
}

fn an_import_names_the_key_that_is_too_large(engine: Engine) {
    let site = Site::start(engine, 1, &["--max-request-bytes=4000"]);
    std::fs::write(site.file("k.yaml"), format!("a: 1\nhuge: {}", "x".repeat(5000))).unwrap();
    let said =
        site.machine.fails(1, &["import", &site.file("k.yaml"), "--write", "--context=prod"]);
    assert!(said.contains("it stopped early: huge: "), "{said}");
}

/// Not on etcd, which answers nothing after a start until it has a leader.
#[test]
fn a_snapshot_without_a_quorum_is_the_newest_and_gets_a_warning() {
    let mut site = Site::start(Engine::Ours, 5, &[]);
    let (file, client) = (site.file("now.db"), site.cluster.client(4));
    let save = |site: &Site| {
        let (code, said) = site.machine.run(&["snapshot", "save", &file, "--context", "prod"]);
        assert_eq!(code, 0, "{said}");
        let status = site.machine.ok(&["snapshot", "status", &file, "-w", "json"]);
        (serde_json::from_str::<Value>(&status).unwrap()["revision"].clone(), said)
    };
    site.cluster.nodes[0].kill();
    let revision = crate::support::eventually("a write", || Ok(client.put("k", "v")?));
    let revision =
        crate::support::eventually("a snapshot without a warning", || match save(&site) {
            (saved, said) if saved.as_i64() >= Some(revision) && !said.contains("warning") => {
                Ok(saved)
            }
            (saved, said) => Err(format!("{saved} {said}")),
        });
    client.catch_up();
    (1..4).for_each(|index| site.cluster.nodes[index].kill());
    let lagging = site.cluster.client(0);
    // The returning member stays behind: only a leader sends entries, and two of five are no quorum.
    crate::support::eventually("no leader", || {
        (client.leader()?.1 == 0).then_some(()).ok_or_else(String::new)
    });
    site.cluster.spawn(0);
    crate::support::eventually("an answer", || Ok(lagging.status()?));
    let (saved, said) = save(&site);
    assert!(saved == revision && said.contains("may lack recent writes"), "{saved} {said}");
}

#[test]
fn the_status_of_a_damaged_snapshot_is_a_failure() {
    let site = Site::start(Engine::Ours, 1, &[]);
    let file = site.file("monday.db");
    site.cluster.client(0).put("colour", "green").unwrap();
    site.machine.ok(&["snapshot", "save", &file, "--cluster", "prod"]);
    let mut bytes = std::fs::read(&file).unwrap();
    let at = bytes.windows(5).position(|it| it == b"green").unwrap();
    bytes[at] = b'G';
    std::fs::write(&file, &bytes).unwrap();
    assert!(site.machine.fails(1, &["snapshot", "status", &file]).contains("damaged"));
    // A copy of member/snap/db has no SHA-256.
    std::fs::write(&file, &bytes[..bytes.len() - 32]).unwrap();
    site.machine.ok(&["snapshot", "status", &file]);
}

fn a_prefix_comes_back_from_a_snapshot(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    let (client, snapshot) = (site.cluster.client(0), site.file("monday.db"));
    site.json(&["import", &site.keys_file(3), "--write"]);
    site.machine.ok(&["snapshot", "save", &snapshot, "--cluster", "prod"]);
    assert_eq!(site.json(&["diff", "--snapshot", &snapshot]).0, 0);
    site.json(&["undo", "--write"]);
    client.put("app/1", "changed").unwrap();
    client.put("app/new", "kept").unwrap();
    let (code, document) = site.json(&["diff", "app/", "--snapshot", &snapshot]);
    assert_eq!(
        (code, &document["keys"][1]),
        (1, &json!({ "key": "app/1", "difference": "changed" }))
    );
    site.json(&["put-back", "app/", "--snapshot", &snapshot, "--missing", "--write"]);
    assert_eq!(
        (site.get("app/0").unwrap(), site.get("app/1").unwrap()),
        ("v".into(), "changed".into())
    );
    site.json(&["put-back", "app/", "--snapshot", &snapshot, "--write"]);
    assert_eq!(
        (site.get("app/1").unwrap(), site.get("app/new").unwrap()),
        ("v".into(), "kept".into())
    );
    let mistyped = ["put-back", "apq/", "--snapshot", &snapshot, "--write", "--context", "prod"];
    assert!(site.machine.ok(&mistyped).contains("no such keys"));
    assert_eq!(site.json(&["export", &site.file("out.yaml"), "--prefix", "app/"]).1["keys"], 4);
    site.machine.fails(2, &["diff", "--snapshot", &site.file("out.yaml"), "--cluster", "prod"]);
}

/// As if the member list had an address at which another cluster answers.
fn no_call_goes_to_another_cluster(engine: Engine) {
    let (ours, other) = (
        Site::start(engine, 1, &[]),
        Cluster::start(engine, 1, &["--initial-cluster-token=other"]),
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (pool, urls) = (
            client::Pool::new(Default::default()),
            [ours.cluster.endpoints(), other.endpoints()].concat(),
        );
        pool.set_endpoints(&urls[..1]);
        client::members::status(&pool, &urls[0]).await.1.unwrap();
        pool.set_endpoints(&urls);
        let put = proto::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() };
        let refused = client::keys::kv(pool.channel(&urls[1]).unwrap()).put(put).await.unwrap_err();
        assert_eq!(client::Failure::from(refused).kind, client::FailureKind::OtherCluster);
    });
    assert_eq!(other.client(0).get("k", false).unwrap(), None);
}

fn a_user_with_some_rights_is_told_what_is_missing(engine: Engine) {
    let site = Site::start(engine, 1, &["--bcrypt-cost=4"]);
    let ctl = Etcdctl::new(Ctl::V35, &site.cluster.endpoints());
    for command in [
        "put app/a top-secret",
        "put other 1",
        "user add root:pw",
        "role add root",
        "user grant-role root root",
        "user add ann:pw",
        "role add app",
        "role grant-permission app --prefix read app/",
        "user grant-role ann app",
        "auth enable",
    ] {
        ctl.ok(&command.split(' ').collect::<Vec<_>>());
    }
    assert_eq!(site.json(&["check", "--skip", "metrics", "--user", "root:pw"]).0, 0);
    let (code, document) = site.json(&["check", "--user", "root:wrong"]);
    assert!(code == 3 && document.to_string().contains("refuse this user"), "{document}");
    let (code, document) = site.json(&["export", &site.file("ann.json"), "--user", "ann:pw"]);
    assert_eq!((code, &document["keys"], &document["partial"]), (3, &json!(1), &json!(true)));
    let snapshot = site.file("all.db");
    site.machine.ok(&["snapshot", "save", &snapshot, "--context", "prod", "--user", "root:pw"]);
    let (code, document) = site.json(&["diff", "--snapshot", &snapshot, "--user", "ann:pw"]);
    assert_eq!((code, &document["keys"], &document["same"]), (2, &json!([]), &json!(1)));
    let url = &site.cluster.endpoints()[0];
    site.machine.ok(&["context", "add", "ann", url, "--user=ann", "--password-from=env:PW"]);
    let mut diff =
        site.machine.command(&["diff", "--with=ann", "--endpoints", url, "--user=root:pw"]);
    let said = String::from_utf8(diff.env("PW", "pw").output().unwrap().stdout).unwrap();
    assert_eq!(said, "0 only here, 0 only there, 0 changed, 1 the same\n");
    let import = |key: &str| {
        std::fs::write(site.file("k.yaml"), format!("{key}: new")).unwrap();
        site.machine.fails(
            1,
            &["import", &site.file("k.yaml"), "--write", "--context=prod", "--user=ann:pw"],
        )
    };
    assert!(import("other").contains("may not read other"));
    assert!(import("app/a").contains("nothing to undo"));
    let said = site.machine.fails(2, &["diff", "--with", url, "--context=prod", "--user=root:pw"]);
    assert!(said.contains("give --with a context"), "{said}");
    let du = ["du", "--endpoints", url, "--user", "root"];
    let said = site.machine.fails(1, &du);
    assert!(said.contains("ETCDCTL_PASSWORD"), "{said}");
    let mut du = site.machine.command(&du);
    assert!(du.env("ETCDCTL_PASSWORD", "pw").output().unwrap().status.success());
    let page = site.machine.ok(&["report", "prod", "--user", "root:pw", "--format", "html"]);
    assert!(
        page.contains("<td>n1</td>") && !page.contains("secret") && !page.contains("pw"),
        "{page}"
    );
}

fn a_member_that_cannot_take_a_login_is_not_called_dead(engine: Engine) {
    let mut site = Site::start(engine, 2, &["--bcrypt-cost=4"]);
    let ctl = Etcdctl::new(Ctl::V35, &site.cluster.endpoints());
    for command in ["user add root:pw", "role add root", "user grant-role root root", "auth enable"]
    {
        ctl.ok(&command.split(' ').collect::<Vec<_>>());
    }
    site.cluster.nodes[0].kill();
    let (code, document) = site.json(&["check", "--user=root:pw", "--command-timeout=2s"]);
    assert!(code == 2 && !document.to_string().contains("no member responds"), "{document}");
}

#[test]
fn a_local_cluster_is_checked_by_its_members() {
    let machine = Machine::new();
    machine.ok(&["up", "-d"]);
    machine.ok(&["kill", "leader"]);
    // Its supervisor says "no leader" at this moment, and the members elect one during the check.
    let (code, said) = machine.run(&CHECK);
    assert!(code == 1 && !said.contains("--endpoints"), "{said}");
}

#[test]
fn a_backup_of_a_local_cluster_without_a_quorum_gets_a_warning() {
    let machine = Machine::new();
    machine.ok(&["up", "-d"]);
    machine.ok(&["kill", "n1,n2"]);
    let output = machine.command(&["backup"]).output().unwrap();
    assert!(output.stdout.starts_with(b"saved a snapshot of n3"), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("may lack recent writes"));
    let said = machine.ok(&["recover"]);
    assert!(said.contains("the quorum is back") && !said.contains("stop all"), "{said}");
}

#[test]
fn a_key_of_a_snapshot_is_put_back_from_the_terminal_ui() {
    let site = Site::start(Engine::Ours, 1, &[]);
    let (client, snapshot) = (site.cluster.client(0), site.file("monday.db"));
    client.put("colour", "green").unwrap();
    site.machine.ok(&["snapshot", "save", &snapshot, "--cluster", "prod"]);
    client.put("colour", "red").unwrap();
    let home = site.file("");
    let variables = [("ETCD_TUI_HOME", &*home), ("XDG_CONFIG_HOME", &*home)];
    let mut ui = crate::support::terminal::Terminal::run(
        36,
        120,
        &variables,
        &["connect", "prod", "--write"],
    );
    ui.shows("healthy");
    ui.press(&format!(":open {snapshot}\r"));
    ui.shows("green");
    ui.press("u");
    ui.shows("type prod and press enter");
    ui.press("prod\r");
    crate::support::eventually("the old value", || {
        site.get("colour").filter(|it| it == "green").ok_or("not yet".to_owned())
    });
}

macro_rules! on_engines {
    ($($test:ident),*) => {
        mod ours {
            $(#[test]
            fn $test() {
                super::on(super::Engine::Ours, super::$test);
            })*
        }
        mod etcd37 {
            $(#[test]
            fn $test() {
                super::on(super::Engine::Etcd37, super::$test);
            })*
        }
    };
}

fn on(engine: Engine, test: fn(Engine)) {
    if tools::are_there([engine.program(), Ctl::V35.program()]) {
        test(engine);
    }
}

on_engines!(
    check_follows_the_failures_of_members,
    a_full_cluster_is_critical_until_space_is_freed,
    edits_respect_the_limits_of_the_member,
    a_revision_that_cannot_be_read_is_named_with_the_next_step,
    an_import_of_the_first_keys_of_a_range_says_so,
    space_is_freed_past_a_dead_member_only_with_force,
    changes_of_one_key_are_undone_one_after_the_other,
    an_import_names_the_key_that_is_too_large,
    a_prefix_comes_back_from_a_snapshot,
    no_call_goes_to_another_cluster,
    a_user_with_some_rights_is_told_what_is_missing,
    a_member_that_cannot_take_a_login_is_not_called_dead,
    keys_are_printed_as_by_etcdctl,
    put_and_del_are_guarded_and_can_be_undone,
    a_watch_survives_its_member
);
