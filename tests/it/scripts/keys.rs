//! `get`, `put`, `del` and `watch`.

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
