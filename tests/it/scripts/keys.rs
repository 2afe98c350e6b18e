//! `get`, `put`, `del` and `watch`.

use std::io::Read as _;
use std::process::Stdio;

use super::Site;
use crate::support::etcdctl::{Etcdctl, Running};
use crate::support::tools::{self, Ctl, Engine};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

impl Site {
    fn ok(&self, line: &str) -> String {
        self.machine.ok(&words(&format!("{line} --cluster prod")))
    }

    fn refuses(&self, line: &str) -> String {
        self.machine.fails(2, &words(&format!("{line} --cluster prod")))
    }

    fn watch(&self, line: &str) -> Running {
        Running::start(self.machine.command(&words(&format!("{line} --cluster prod"))))
    }
}

pub fn keys_are_printed_as_by_etcdctl(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    let etcdctl = Etcdctl::new(Ctl::V35, &site.cluster.endpoints());
    assert_eq!(site.ok("put k old --write"), "OK\n");
    assert_eq!(site.ok("put k \u{1b}é --prev-kv --write"), "OK\nk\nold\n");
    site.ok(&format!("import {} --write", site.keys_file(1_200)));
    let flags = [
        "--keys-only",
        "--limit 15",
        "--limit 1200",
        "--rev 4",
        "--order DESCEND --limit 3",
        "--consistency s",
    ];
    let ranges = flags.map(|it| format!("app/ --prefix {it}"));
    let others = [
        "k",
        "k --rev 2",
        "none",
        "none --prefix",
        " --prefix=true",
        "app/5 app/7",
        "app/9 --from-key",
    ];
    let lines = ranges
        .iter()
        .map(String::as_str)
        .chain(others)
        .flat_map(|it| ["simple", "json"].map(|format| format!("get {it} -w {format}")));
    for line in lines.chain(["get k --hex", "get k --print-value-only"].map(String::from)) {
        assert_eq!(site.ok(&line), etcdctl.ok(&words(&line)), "{line}");
    }
    assert_eq!(site.ok("get app/ --prefix --count-only"), "1200\n");
    assert_eq!(site.ok("del k --prev-kv --write"), "1\nk\n\u{1b}é\n");
    assert_eq!(site.ok("del k -w json --write"), etcdctl.ok(&words("del k -w json")));
    for (line, count) in
        [("watch k --rev 1 --prev-kv", 13), ("watch k --rev 1 --prev-kv -w json", 1)]
    {
        let (mut ours, mut theirs) = (site.watch(line), etcdctl.spawn(&words(line)));
        (0..count).for_each(|_| assert_eq!(ours.line(), theirs.line()));
    }
    site.ok(r#"put j {"a":1} --write"#);
    site.ok(&format!("snapshot save {}", site.file("s.db")));
    let decoded = site.machine.ok(&["get", "j", "--decode", "--snapshot", &site.file("s.db")]);
    assert_eq!(decoded, "j\n{\n  \"a\": 1\n}\n");
}

pub fn put_and_del_are_guarded_and_can_be_undone(engine: Engine) {
    let site = Site::start(engine, 1, &[]);
    site.ok(&format!("import {} --write", site.keys_file(300)));
    site.ok("put /registry/a 1 --write --force");
    let before = site.ok("get  --prefix");
    for (line, fix) in [
        ("put a b", "--write"),
        ("del app/1", "--write"),
        ("del app/1 app/10 --write", "--range"),
        ("del app/1 app/10 --write --force", "--range"),
        ("put /openshift.io/a 2 --write", "--force"),
        ("del / --prefix --write --no-journal", "--force"),
        ("watch app/1 -- /reload", "does not run a command"),
        ("put app/1 --write", "no value"),
        ("del  --write", "--prefix"),
        ("put /registry/a 2 --write", "--force"),
        ("del / --prefix --write", "--force"),
        ("del app/ --prefix --write", "--force"),
    ] {
        assert!(site.refuses(line).contains(fix), "{line}");
    }
    site.ok("put app/1 new --dry-run");
    site.ok("del app/ --prefix --dry-run");
    assert_eq!(site.ok("get  --prefix"), before);
    let (_, said) = site.machine.run(&words("put app/1 new --write --context prod"));
    assert!(said.contains("cluster: prod (http"), "{said}");
    assert_eq!(site.ok("del app/ --prefix --write --force"), "300\n");
    site.ok("undo --write");
    assert_eq!(site.get("app/1").unwrap(), "new");
    site.ok("undo --write");
    assert_eq!(site.ok("get  --prefix"), before);
}

pub fn a_watch_survives_its_member(engine: Engine) {
    let mut site = Site::start(engine, 3, &[]);
    let mut watch = site.watch("watch k --rev 1");
    for member in 0..3 {
        site.ok(&format!("put k {member} --write --command-timeout 30s"));
        watch.until("PUT");
        let mut lines =
            std::iter::repeat_with(|| watch.line()).filter(|it| !it.starts_with("warning"));
        assert_eq!(lines.nth(1).unwrap(), member.to_string());
        site.cluster.nodes[member].kill();
        site.cluster.restart(member);
        site.cluster.catch_up();
    }
    site.ok("del k --write --command-timeout 30s");
    watch.until("DELETE");
}

#[test]
fn keys_of_the_v2_api_are_mentioned_where_they_are_missing() {
    if !tools::are_there([Engine::Etcd34.program(), Ctl::V34.program()]) {
        return;
    }
    let site = Site::start(Engine::Etcd34, 1, &["--enable-v2=true"]);
    let warns = || {
        site.machine
            .run(&["snapshot", "save", &site.file("s.db"), "--context", "prod"])
            .1
            .contains("v2 API")
    };
    assert!(!warns());
    Etcdctl::of_v2(Ctl::V34, &site.cluster.endpoints()).ok(&["set", "/a/b", "1"]);
    assert!(warns());
    crate::support::terminal::Terminal::connect(&site.cluster.endpoints())
        .shows("keys of the v2 API");
}

fn lone_etcd(flags: &[&str]) -> Option<Site> {
    if !tools::are_there([Engine::Etcd35.program()]) {
        return None;
    }
    Some(Site::start(Engine::Etcd35, 1, &[flags, &super::Cluster::QUICK].concat()))
}

#[test]
fn repeated_and_parallel_puts_are_undone_one_by_one() {
    let Some(site) = lone_etcd(&[]) else { return };
    for line in ["put k same --write", "undo --write"] {
        let start = |_| site.watch(line);
        assert_eq!([(); 4].map(start).map(Running::wait), [0; 4], "{line}");
    }
    assert_eq!(site.get("k"), None);
}

#[test]
fn secrets_stay_out_of_the_journal_and_of_errors() {
    let Some(site) = lone_etcd(&[]) else { return };
    assert_eq!(site.ok("--command-timeout 30s put k HUNTER2 --no-journal --write"), "OK\n");
    assert_eq!(site.ok("del k --no-journal --prev-kv=true --write"), "1\nk\nHUNTER2\n");
    assert!(!site.machine.home.path().join("journal").exists());
    site.ok(&format!("backup --to {}", site.file("store")));
    for line in [
        &format!("get k --snapshot {} --identity AGE-SECRET-KEY-1HUNTER2", site.file("store")),
        "get k --snapshot s3://id:HUNTER2@bucket",
        "put k my HUNTER2",
        "context add other 127.0.0.1:1 --password-from HUNTER2",
    ] {
        let (code, said) = site.machine.run(&words(line));
        assert!(code != 0 && !said.contains("HUNTER2"), "{said}");
    }
    std::fs::write(site.file("password"), "HUNTER2").unwrap();
    for (user, name) in [("team:backup", "\"team:backup\""), ("root:HUNTER2", "\"root\"")] {
        site.machine.ok(&words(&format!(
            "context add other 127.0.0.1:1 --user {user} --password-from file:{}",
            site.file("password")
        )));
        assert!(site.machine.ok(&["context", "--json"]).contains(name));
    }
}

#[test]
fn a_watch_ends_when_the_cluster_has_another_history() {
    let Some(mut site) = lone_etcd(&[]) else { return };
    site.ok("put k old --write");
    let mut watch = site.watch("watch k --rev 1");
    watch.until("old");
    site.cluster.nodes[0].kill();
    std::fs::remove_dir_all(&site.cluster.nodes[0].directory).unwrap();
    site.cluster.restart(0);
    watch.until("restored or recreated");
    assert_eq!(watch.wait(), 1);
}

#[test]
fn keys_are_deleted_on_a_full_etcd_that_refuses_transactions() {
    let Some(site) = lone_etcd(&["--quota-backend-bytes=1000000"]) else { return };
    let client = site.cluster.client(0);
    assert!(
        (0..2_000)
            .any(|number| client.put(&format!("junk/{number}"), &"x".repeat(100_000)).is_err())
    );
    site.ok("del junk/ --prefix --write --force");
    assert_eq!(site.ok("get junk/ --prefix --count-only"), "0\n");
}

#[test]
fn get_keeps_its_memory_limit_when_large_values_follow_small_ones() {
    let Some(site) = lone_etcd(&["--unsafe-no-fsync"]) else { return };
    site.ok(&format!("import {} --write", site.keys_file(3_000)));
    let mut expected = site.ok("get app/ --prefix");
    let client = site.cluster.client(0);
    let large = "x".repeat(1 << 20);
    for number in 100..260 {
        client.put(&format!("large/{number}"), &large).unwrap();
        expected += &format!("large/{number}\n{large}\n");
    }
    let mut command = site.machine.command(&words("get  --prefix --cluster prod"));
    let mut get = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut pipe = get.stdout.take().unwrap();
    // The rest does not fit into the pipe, so the process is still there.
    let mut printed = vec![0; expected.len() - 2 * large.len()];
    pipe.read_exact(&mut printed).unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", get.id())).unwrap();
    pipe.read_to_end(&mut printed).unwrap();
    assert!(get.wait().unwrap().success() && printed == expected.as_bytes());
    let peak_kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    assert!(peak_kib.parse::<u64>().unwrap() < 150 << 10, "{peak_kib} KiB");
}
