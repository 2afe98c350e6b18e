//! `doctor`, and `open` on data directories: both agree with the member that was killed there.

mod random_damage;
mod salvage;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{DirBuilderExt as _, FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::etcdctl::Etcdctl;
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};
use serde_json::{Value, json};

fn is_there(engine: Engine) -> bool {
    (engine != Engine::Etcd37 || tools::has_etcd37())
        && tools::are_there([engine.program(), Ctl::V35.program()])
}

/// Size and times of change of everything in a directory.
fn stamps(path: &Path, found: &mut BTreeMap<PathBuf, [i64; 4]>) {
    let Ok(it) = fs::metadata(path) else { return };
    found.insert(path.to_owned(), [it.len() as i64, it.mtime_nsec(), it.ctime(), it.ctime_nsec()]);
    fs::read_dir(path).into_iter().flatten().for_each(|it| stamps(&it.unwrap().path(), found));
}

/// What `doctor --json` says about each directory. It must leave stopped ones as they are.
#[track_caller]
fn doctor(machine: &Machine, code: i32, directories: &[&Path]) -> Vec<Value> {
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    directories.iter().for_each(|it| stamps(it, &mut before));
    let output = machine.command(&["doctor", "--json"]).args(directories).output().unwrap();
    directories.iter().for_each(|it| stamps(it, &mut after));
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let all = document["directories"].as_array().unwrap().clone();
    assert!(
        all.iter().any(|it| it["status"] == "in-use") || before == after,
        "{before:?}\n{after:?}"
    );
    assert_eq!(fs::read_dir(machine.home.path().join("opened")).into_iter().flatten().count(), 0);
    all
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn file_ending(directory: &Path, ending: &str) -> PathBuf {
    let files = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path());
    files.filter(|it| text(it).ends_with(ending)).max().unwrap()
}

/// The only segment of a log, and the offset of a text near its beginning.
fn find_in_log(directory: &Path, needle: &str) -> (File, Option<u64>) {
    let path = file_ending(&directory.join("member/wal"), ".wal");
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut head = Vec::new();
    (&file).take(64 << 10).read_to_end(&mut head).unwrap();
    let found = head.windows(needle.len()).position(|it| it == needle.as_bytes());
    (file, found.map(|at| at as u64))
}

fn summary(directory: &Path) -> etcd_log::Summary {
    let path = file_ending(&directory.join("member/wal"), ".wal");
    let (mut reader, name) = (etcd_log::Reader::default(), path.file_name().unwrap());
    reader.read_segment(name.to_str().unwrap(), File::open(&path).unwrap(), drop).unwrap();
    reader.finish()
}

/// One request of each kind that decides about keys, and some that are refused.
fn later_writes(ctl: &Etcdctl, lease: &str) {
    ctl.ok(&["lease", "revoke", lease]);
    ctl.run_with(&["txn"], b"val(\"a\") = \"2\"\n\nget a --rev=2\nput b then\n\nput b else\n\n")
        .ok();
    for line in [
        "compact 3",
        "put gone 1",
        "del gone",
        "user add root:secret",
        "role add root",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "role grant-permission app write app",
        "user grant-role app app",
        "auth enable",
        "--user=app:secret put app allowed",
    ] {
        ctl.ok(&line.split(' ').collect::<Vec<_>>());
    }
    assert_ne!(ctl.run(&["--user=app:secret", "put", "a", "refused"]).code, 0);
    ctl.ok(&["--user=root:secret", "auth", "disable"]);
    ctl.ok(&["put", "last", "1"]);
}

fn a_killed_etcd_is_seen_as_it_sees_itself(engine: Engine) {
    if !is_there(engine) {
        return;
    }
    let machine = Machine::new();
    let mut cluster =
        Cluster::start(engine, 1, &[Cluster::QUICK[0], Cluster::QUICK[1], "--bcrypt-cost=4"]);
    let (ctl, url) = (Etcdctl::new(Ctl::V35, &cluster.endpoints()), cluster.nodes[0].client_url());
    let directory = cluster.nodes[0].directory.clone();
    let granted = ctl.ok(&["lease", "grant", "600"]);
    // The keys then have pages of their own.
    let large = "1".repeat(5000);
    let lease = granted.split_whitespace().nth(1).unwrap();
    for words in
        [&["put", "a", &large][..], &["put", "a", "2"], &["put", "leased", "1", "--lease", lease]]
    {
        ctl.ok(words);
    }
    let early = machine.home.path().join("early.db");
    ctl.ok(&["snapshot", "save", text(&early)]);
    later_writes(&ctl, lease);
    let header = cluster.client(0).status().unwrap().header.unwrap();
    let running = doctor(&machine, 1, &[&directory]).remove(0);
    assert_eq!((&running["status"], &running["last_index"]), (&json!("in-use"), &Value::Null));
    cluster.nodes[0].kill();

    let seen = doctor(&machine, 0, &[&directory.join("member")]).remove(0);
    for found in [&running, &seen] {
        assert_eq!(found["member_id"], format!("{:x}", header.member_id));
        assert_eq!(found["cluster_id"], format!("{:x}", header.cluster_id));
    }
    assert_eq!((&seen["engine"], &seen["name"]), (&json!("etcd"), &json!("n1")));
    assert_eq!(seen["revision"], header.revision);

    // As if etcd had not written its database for long.
    let early = fs::read(early).unwrap();
    fs::write(directory.join("member/snap/db"), &early[..early.len() - 32]).unwrap();
    let behind = doctor(&machine, 0, &[&directory]).remove(0);
    assert_eq!((&behind["database_revision"], &behind["revision"]), (&json!(4), &seen["revision"]));
    let added = format!("+{} committed writes from the log", header.revision - 4);
    let frame = machine.ok(&["open", text(&directory), "--frame", "120x30", "keys"]);
    assert!(frame.contains(&added) && frame.contains("last"), "{frame}");
    let [shown, live] = ["shown.json", "live.json"].map(|name| machine.home.path().join(name));
    let (code, said) = machine.run(&["export", text(&shown), "--snapshot", text(&directory)]);
    assert!(code == 0 && said.contains(&added), "{said}");

    cluster.restart(0);
    machine.ok(&["export", text(&live), "--cluster", &url]);
    assert_eq!(fs::read_to_string(shown).unwrap(), fs::read_to_string(live).unwrap());
    let log = cluster.nodes[0].log();
    let own = log.lines().rfind(|line| line.contains("newRaft")).unwrap();
    let end = format!("lastindex: {}, lastterm: {}]", seen["last_index"], seen["last_term"]);
    assert!(
        own.contains(&end) && own.contains(&format!("commit: {},", seen["commit"])),
        "{own}\n{seen}"
    );
}

/// Kills three members one after the other, with writes in between. The last write reaches only the
/// leader. Returns them from the oldest log to the newest.
fn lose_all(cluster: &mut Cluster) -> [usize; 3] {
    let leader = cluster.leader();
    let [first, second] = [1, 2].map(|step| (leader + step) % 3);
    cluster.nodes[first].kill();
    cluster.client(leader).put("heard", "1").unwrap();
    let hasty =
        Client::with_timeout(&cluster.nodes[leader].client_url(), Duration::from_millis(300));
    cluster.nodes[second].kill();
    crate::support::eventually("a write in the leader's log", || {
        hasty.put("lonely", "1").unwrap_err();
        find_in_log(&cluster.nodes[leader].directory, "lonely").1.ok_or("none".to_owned())
    });
    cluster.nodes[leader].kill();
    [first, second, leader]
}

fn the_newest_survivor_is_best(engine: Engine) {
    if !is_there(engine) {
        return;
    }
    let machine = Machine::new();
    let mut cluster = Cluster::start(engine, 3, &[]);
    let order = lose_all(&mut cluster);
    let paths = order.map(|at| cluster.nodes[at].directory.clone());
    let all = doctor(&machine, 0, &[&paths[0], &paths[1], &paths[2]]);
    let number = |at: usize, field: &str| all[at][field].as_u64().unwrap();
    assert_eq!(all.iter().map(|it| it["best"] == true).collect::<Vec<_>>(), [false, false, true]);
    assert!(number(0, "lacks") > number(1, "lacks") && number(1, "lacks") > 0, "{all:?}");
    assert_eq!(number(1, "lacks"), number(2, "last_index") - number(1, "last_index"));
    assert_eq!((number(2, "revision"), all[2]["members"].as_array().unwrap().len()), (2, 3));
    if engine == Engine::Ours {
        return;
    }
    let frame = machine.ok(&["open", text(&paths[2]), "--frame", "160x30", "keys"]);
    assert!(
        frame.contains("heard") && !frame.contains("lonely") && frame.contains("left out"),
        "{frame}"
    );

    let patch = summary(&paths[2]).commit_record().unwrap();
    find_in_log(&paths[2], "lonely").0.write_all_at(&patch.bytes, patch.offset).unwrap();
    cluster.nodes[order[2]]
        .flags
        .extend(["--force-new-cluster", Cluster::QUICK[0], Cluster::QUICK[1]].map(str::to_owned));
    cluster.restart(order[2]);
    assert_eq!(cluster.client(order[2]).get("lonely", false).unwrap().as_deref(), Some("1"));
}

#[test]
fn etcd_3_4_agrees() {
    a_killed_etcd_is_seen_as_it_sees_itself(Engine::Etcd34);
    the_newest_survivor_is_best(Engine::Etcd34);
}

#[test]
fn etcd_3_5_agrees() {
    a_killed_etcd_is_seen_as_it_sees_itself(Engine::Etcd35);
    the_newest_survivor_is_best(Engine::Etcd35);
}

#[test]
fn etcd_3_7_agrees() {
    a_killed_etcd_is_seen_as_it_sees_itself(Engine::Etcd37);
    the_newest_survivor_is_best(Engine::Etcd37);
}

#[test]
fn our_newest_survivor_is_best() {
    the_newest_survivor_is_best(Engine::Ours);
}

/// A killed member with twelve writes.
fn killed(engine: Engine) -> (Cluster, PathBuf) {
    let mut cluster =
        Cluster::start(engine, 1, &[Cluster::QUICK[0], Cluster::QUICK[1], "--snapshot-count=5"]);
    let client = cluster.client(0);
    for number in 10..22 {
        client.put(&format!("key-{number}"), "value").unwrap();
    }
    let directory = cluster.nodes[0].directory.clone();
    crate::support::eventually("a snapshot", || {
        let has_one =
            engine == Engine::Ours || summary(&directory).snapshot().is_some_and(|it| it.index > 0);
        has_one.then_some(()).ok_or("none".to_owned())
    });
    cluster.nodes[0].kill();
    (cluster, directory)
}

/// Asserts the exit code, the worst problem, and whether the member is said to start.
#[track_caller]
fn finds(
    machine: &Machine,
    directory: &Path,
    code: i32,
    kind: &str,
    starts: Option<bool>,
) -> Value {
    let found = doctor(machine, code, &[directory]).remove(0);
    assert_eq!(
        (&found["problems"][0]["kind"], &found["starts"]),
        (&json!(kind), &json!(starts)),
        "{found}"
    );
    found
}

#[test]
fn damage_of_etcd_is_named_and_etcd_agrees() {
    if !is_there(Engine::Etcd35) {
        return;
    }
    let machine = Machine::new();
    let (mut cluster, directory) = killed(Engine::Etcd35);
    let mut is_refused = |kind: &str| {
        finds(&machine, &directory, 3, kind, Some(false));
        cluster.spawn(0);
        assert!(!cluster.nodes[0].wait_exit().success());
    };
    let (log, at) = find_in_log(&directory, "key-20");
    let database = directory.join("member/snap/db");
    let whole = fs::read(&database).unwrap();
    // The third page can hold the whole tree of so small a database.
    fs::write(&database, &whole[..2 * 4096]).unwrap();
    is_refused("database");
    fs::remove_file(&database).unwrap();
    is_refused("database");
    fs::write(&database, &whole).unwrap();
    log.write_all_at(b"K", at.unwrap()).unwrap();
    is_refused("log");
    let frame = machine.ok(&["open", text(&directory), "--frame", "120x30", "keys"]);
    assert!(frame.contains("log incomplete"), "{frame}");
    log.write_all_at(b"k", at.unwrap()).unwrap();

    // The length of a record, whose sectors were never written.
    let end = summary(&directory).end.unwrap().offset;
    log.write_all_at(&2048u64.to_le_bytes(), end).unwrap();
    assert_eq!(finds(&machine, &directory, 0, "torn-tail", Some(true))["revision"], 13);
    cluster.restart(0);
    cluster.nodes[0].stop();
    let (log, _) = find_in_log(&directory, "key-20");
    for (length, kind) in [(at.unwrap(), "database-ahead"), (3, "log"), (0, "log")] {
        log.set_len(length).unwrap();
        assert_eq!(doctor(&machine, 3, &[&directory])[0]["problems"][0]["kind"], kind);
    }
    fs::remove_dir_all(directory.join("member/wal")).unwrap();
    assert_eq!(finds(&machine, &directory, 3, "no-log", None)["database_revision"], 13);
}

#[test]
fn a_start_on_the_directory_of_the_other_program_leaves_it_as_good_as_it_was() {
    if !is_there(Engine::Etcd35) {
        return;
    }
    let machine = Machine::new();
    let (_etcd, etcds) = killed(Engine::Etcd35);
    let (_own, ours) = killed(Engine::Ours);
    let file = machine.home.path().join("exported.db");
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    stamps(&etcds, &mut before);
    let urls =
        ["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0"];
    let said = machine.fails(1, &["node", urls[0], urls[1], "--data-dir", text(&etcds)]);
    assert!(said.contains("is a data directory of etcd"), "{said}");
    stamps(&etcds, &mut after);
    assert_eq!(before, after);

    // etcd creates its database before it looks at the log.
    fs::copy(etcds.join("member/snap/db"), ours.join("member/snap/db")).unwrap();
    assert_eq!(doctor(&machine, 0, &[&ours])[0]["engine"], "builtin");
    assert!(machine.ok(&["du", text(&ours)]).contains("12 keys"));
    fs::remove_dir_all(ours.join("member/state")).unwrap();
    let said = machine.ok(&["snapshot", "export", text(&file), "--data-dir", text(&ours)]);
    assert!(said.contains("revision 13"), "{said}");

    // What a member leaves that could not join.
    fs::DirBuilder::new().mode(0o700).create(ours.join("member/state")).unwrap();
    for part in ["wal", "snap", "state"].map(|name| ours.join("member").join(name)) {
        fs::read_dir(&part).unwrap().map(|it| it.unwrap().path()).for_each(|path| {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
        });
    }
    assert_eq!(finds(&machine, &ours, 0, "empty", Some(true))["best"], false);
}

#[test]
fn an_export_says_that_it_lacks_the_end_of_the_log() {
    let machine = Machine::new();
    let mut cluster = Cluster::start(Engine::Ours, 3, &[]);
    let [.., leader] = lose_all(&mut cluster);
    let (file, directory) = (machine.home.path().join("a.db"), &cluster.nodes[leader].directory);
    let (code, said) =
        machine.run(&["snapshot", "export", text(&file), "--data-dir", text(directory)]);
    assert!(code == 0 && said.contains("may hold acknowledged writes"), "{said}");
}

#[test]
fn our_directory_is_examined_without_a_change() {
    let machine = Machine::new();
    let (mut cluster, directory) = killed(Engine::Ours);
    let (_other, foreign) = killed(Engine::Ours);
    let all = doctor(&machine, 1, &[&directory, &foreign, &directory.join("member/wal")]);
    for own in &all[..2] {
        assert_eq!(
            (&own["engine"], &own["revision"], &own["best"]),
            (&json!("builtin"), &json!(13), &json!(true))
        );
    }
    assert_eq!(
        (&all[2]["problems"][0]["kind"], &all[2]["member_id"]),
        (&json!("no-member"), &Value::Null)
    );

    cluster.restart(0);
    let id = format!("{:x}", cluster.client(0).status().unwrap().header.unwrap().member_id);
    assert_eq!(finds(&machine, &directory.join("member"), 1, "in-use", None)["member_id"], id);
    cluster.nodes[0].stop();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(finds(&machine, &directory, 3, "mode", Some(false))["best"], true);
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o700)).unwrap();
    let (log, at) = find_in_log(&directory, "key-12");
    log.write_all_at(b"K", at.unwrap()).unwrap();
    let damaged = finds(&machine, &directory, 3, "log", Some(false));
    assert_eq!((&damaged["database_revision"], &damaged["best"]), (&json!(13), &json!(false)));
    log.write_all_at(b"k", at.unwrap()).unwrap();
    fs::remove_dir_all(directory.join("member/state")).unwrap();
    assert_eq!(finds(&machine, &directory, 0, "rebuilt", Some(true))["revision"], 13);
}

#[test]
fn damage_in_a_segment_that_etcd_no_longer_needs_has_a_fix() {
    let machine = Machine::new();
    let member = machine.home.path().join("data/member");
    fs::create_dir_all(member.join("wal")).unwrap();
    // Checksum, ids, two entries, a snapshot at the second, and its commit.
    let mut chain = 0;
    for (name, first) in
        [("0000000000000000-0000000000000000", 1), ("0000000000000001-0000000000000003", 3)]
    {
        let records = [
            (4, vec![]),
            (1, vec![8, 7, 16, 9]),
            (2, vec![16, 2, 24, first]),
            (2, vec![16, 2, 24, first + 1]),
            (5, vec![8, first + 1, 16, 2]),
            (3, vec![8, 2, 24, first + 1]),
        ];
        let mut bytes =
            records.map(|(kind, data)| etcd_log::frame(kind, data, &mut chain)).concat();
        bytes.truncate(if first == 1 { 50 } else { bytes.len() });
        fs::write(member.join(format!("wal/{name}.wal")), bytes).unwrap();
    }
    // It has no database either.
    let found = finds(&machine, &member, 3, "database", Some(false));
    assert_eq!(
        (&found["problems"][1]["kind"], &found["last_index"]),
        (&json!("old-segment"), &json!(4))
    );
    let (_, page) = machine.run(&["doctor", text(&member)]);
    assert!(
        page.contains("move the segments before 0000000000000001-0000000000000003.wal"),
        "{page}"
    );
}
