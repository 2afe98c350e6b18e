//! The suite `client` passes the correct services and names the bugs of the others.

use std::fs;

use serde_json::Value;

use crate::support::machine::{Machine, is_alive};
use crate::support::tools::{self, Ctl, Engine};

pub fn python() -> Vec<String> {
    vec!["python3".into(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/services/service.py").into()]
}

/// The exit code and the output of `drill run`. The reports are in the machine's directory.
pub fn run(machine: &Machine, options: &[&str], program: &[String]) -> (i32, String) {
    let mut command = machine.command(&["drill", "run", "--ci", "--out", "."]);
    let output = command
        .args(options)
        .arg("--")
        .args(program)
        .current_dir(machine.home.path())
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8_lossy(&said).into_owned())
}

pub fn sh(line: &str) -> Vec<String> {
    ["sh", "-c", line].map(str::to_owned).into()
}

fn passes(engine: Engine, mut service: Vec<String>) {
    service.extend(["--etcd", "{endpoints}"].map(str::to_owned));
    let engine = crate::programs::options(engine);
    let options: Vec<&str> = ["--suite", "client-full", "--jobs", "4"]
        .into_iter()
        .chain(engine.iter().map(|it| &**it))
        .collect();
    let (code, said) = run(&Machine::new(), &options, &service);
    assert!(code == 0 && said.contains("12 drills: 12 PASS"), "{said}");
}

#[test(Timed)]
fn the_correct_python_service_passes_on_our_node() {
    passes(Engine::Ours, python());
}

#[test(Timed)]
fn the_correct_go_service_passes_on_etcd() {
    if tools::has_etcd37() && tools::are_there([tools::go_service()]) {
        passes(Engine::Etcd37, vec![tools::go_service().unwrap().display().to_string()]);
    }
}

fn is_named(drill: &str, planted: &str, bug: &str) {
    let machine = Machine::new();
    let service =
        [python(), ["--etcd", "{endpoints}", "--bug", planted].map(str::to_owned).into()].concat();
    // Those that need no long wait for the program keep the usual time to show their writes.
    let patience =
        if matches!(bug, "writes-twice" | "stale-leader" | "retry-storm") { "10s" } else { "4s" };
    let (code, said) = run(&machine, &[drill, "--patience", patience], &service);
    assert!(
        code == 1 && said.contains(&format!("  {bug}: ")) && said.contains("usual fix"),
        "{said}"
    );
    let read = |ending: &str| {
        fs::read_to_string(machine.home.path().join(format!("{drill}.{ending}"))).unwrap()
    };
    let finding = &serde_json::from_str::<Value>(&read("json")).unwrap()["program"]["findings"][0];
    assert!(finding["bug"] == bug && finding["calls"][0].is_string(), "{finding}");
    assert!(
        ["md", "html", "junit.xml"].map(read).iter().all(|report| report.contains("usual fix"))
    );
}

macro_rules! bugs {
    ($($test:ident: $drill:literal, $planted:literal => $bug:literal;)*) => {
        $(#[test(Timed)]
        fn $test() {
            is_named($drill, $planted, $bug);
        })*
    };
}

bugs! {
    a_lost_registration_is_named: "lease-lost", "no-reregister" => "lease-not-replaced";
    an_ignored_compaction_is_named: "watch-compacted", "ignore-compaction" => "compaction-ignored";
    a_watch_from_now_is_named: "member-dies", "watch-from-now" => "watch-skips-changes";
    a_silent_watch_is_named: "watch-isolated", "no-require-leader" => "watch-silent";
    a_single_endpoint_is_named: "member-dies", "one-endpoint" => "no-failover";
    an_old_token_is_named: "token-expired", "no-relogin" => "no-new-login";
    an_unnoticed_restore_is_named: "cluster-restored", "ignore-restore" => "restore-unnoticed";
    a_job_done_twice_is_named: "answer-lost", "blind-retry" => "writes-twice";
    a_stale_leader_is_named: "leader-paused", "stale-leader" => "stale-leader";
    a_storm_is_named: "calls-refused", "no-backoff" => "retry-storm";
    retries_that_end_before_the_outage_are_named: "long-outage", "gives-up" => "lease-not-renewed";
    a_watch_on_a_hung_member_is_named: "member-hangs", "no-watch-timeout" => "watch-silent";
    a_watch_on_a_silent_connection_is_named: "connection-silent", "no-watch-timeout" => "watch-silent";
}

#[test(Timed)]
fn a_lease_that_is_renewed_late_counts_too() {
    let script = r#"
        call() { curl -s "${ETCDCTL_ENDPOINTS%%,*}/v3/$1" -d "$2"; }
        hold() { call lease/grant "{\"ID\":$1,\"TTL\":12}"; call kv/put "{\"key\":\"$2\",\"lease\":$1}"; }
        hold 1 YQ==; hold 2 Yg==
        for round in $(seq 999); do
            call lease/keepalive '{"ID":1}' | grep TTL || hold 1 YQ==
            [ "$round" -lt 10 ] || call lease/keepalive '{"ID":2}'
            sleep 0.3
        done"#;
    let (code, said) = run(&Machine::new(), &["lease-lost", "--patience", "3s"], &sh(script));
    assert!(code == 1 && said.contains("never put b again"), "{said}");
}

#[test(Timed)]
fn a_writer_that_stops_at_a_lost_answer_gives_up() {
    let script = r#"
        while curl -sf "${ETCDCTL_ENDPOINTS%%,*}/v3/kv/put" -d '{"key":"YQ=="}'; do sleep 0.1; done
        sleep 600"#;
    let (code, said) = run(&Machine::new(), &["answer-lost", "--patience", "5s"], &sh(script));
    assert!(code == 1 && said.contains("gives-up: after one lost response"), "{said}");
}

/// Reads one key, and then only waits, in a child.
pub const IDLE: &str = r#"curl -s "${ETCDCTL_ENDPOINTS%%,*}/v3/kv/range" -d '{"key":"aw=="}'; sleep 600 & echo $! >> pids; wait"#;

#[test(Timed)]
fn drills_that_do_not_apply_are_skipped_and_leave_no_process() {
    let machine = Machine::new();
    let (code, said) =
        run(&machine, &["lease-lost", "token-expired", "--patience", "2s"], &sh(IDLE));
    assert!(
        code == 4
            && said.contains("no key with a lease in")
            && said.contains("1 call (Range). If that comes later, use --ready or --patience")
            && said.contains("no login"),
        "{said}"
    );
    let pids = fs::read_to_string(machine.home.path().join("pids")).unwrap();
    assert!(
        pids.lines().count() == 2 && !pids.lines().any(|pid| is_alive(pid.parse().unwrap())),
        "{pids}"
    );
}

#[test(Timed)]
fn a_call_that_is_never_permitted_is_named() {
    if !tools::are_there([Ctl::V35.program()]) {
        return;
    }
    let etcdctl = Ctl::V35.program().unwrap();
    let line =
        format!("while :; do {0} put /other x; {0} get /app/k; sleep 0.2; done", etcdctl.display());
    let options = ["member-dies", "--add-user", "app:pw", "--grant", "app:readwrite:/app/"];
    let (_, said) = run(&Machine::new(), &options, &sh(&line));
    assert!(said.contains("before any fault: Put /other"), "{said}");
}

#[test(Timed)]
fn a_program_that_does_not_start_ends_the_suite_with_its_output() {
    let (code, said) =
        run(&Machine::new(), &["--suite", "client"], &sh("echo no such flag; exit 2"));
    assert!(code == 3 && said.lines().count() == 2, "{said}");
    assert!(said.contains("8 drills did not run"), "{said}");
    assert!(said.contains("exit code 2") && said.contains("no such flag"), "{said}");
}

#[test(Timed)]
fn a_drill_of_the_user_has_real_keys_instances_commands_and_a_check() {
    let machine = Machine::new();
    let steps = [
        "check value /app/x seeded",
        "put /app/y 1",
        "run etcd-tui wait value /app/y 1 --timeout 0 && echo ${ETCD_TUI_CLUSTER} > cluster",
        "link a<>all delay 5",
        "isolate b",
        "client crash a",
        "client start a",
        "check no value /app/x",
    ];
    let steps = steps.map(|step| format!("[[step]]\ndo = '{step}'\n")).concat();
    let head = "id = 'mine'\ntitle = 't'\nlevel = 'basic'\nhypothesis = 'h'\nteaches = 't'\nprogram = true\nreal_keys = true\n[cluster]\nnodes = 1\n";
    fs::write(machine.home.path().join("mine.toml"), format!("{head}{steps}")).unwrap();
    fs::write(machine.home.path().join("keys.json"), r#"[{"key":"/app/x","value":"seeded"}]"#)
        .unwrap();
    let options = [
        "mine.toml",
        "--seed",
        "keys.json",
        "--instances",
        "2",
        "--check",
        "grep drill-mine cluster",
    ];
    let (code, said) = run(&machine, &options, &sh(IDLE));
    assert!(code == 1 && said.contains(r#"observed /app/x is "seeded""#), "{said}");
    let report: Value =
        serde_json::from_slice(&fs::read(machine.home.path().join("mine.json")).unwrap()).unwrap();
    let oks = |list: &str| {
        report[list].as_array().unwrap().iter().map(|it| it["ok"] == true).collect::<Vec<_>>()
    };
    assert_eq!(oks("steps"), [true, true, true, true, true, true, true, false], "{report:#}");
    assert_eq!(oks("table"), [false, true, true], "{report:#}");
}

#[test(Timed)]
fn any_drill_judges_a_program_after_its_rollback() {
    let service = [python(), ["--etcd", "{endpoints}"].map(str::to_owned).into()].concat();
    let machine = Machine::new();
    let (code, said) =
        run(&machine, &["kill-follower", "--check", "false", "--patience", "4s"], &service);
    assert!(code == 1 && said.contains("check-fails"), "{said}");
    let report = fs::read_to_string(machine.home.path().join("kill-follower.md")).unwrap();
    assert!(
        report.contains("its watches work") && report.contains("its leased keys are there"),
        "{report}"
    );
}
