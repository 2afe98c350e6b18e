//! `etcd-tui bench` with a real member: what it counts is what the member did, and its keys and
//! clusters are gone afterwards. No test asserts a time.

use std::process::Stdio;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::machine::{Machine, is_alive};
use crate::support::terminal::Terminal;
use crate::support::tools::{self, Engine};
use crate::support::{eventually, http};
use proto::etcdserverpb::RangeRequest;
use serde_json::Value;

/// The revision, and the number of keys of benchmarks.
fn store(client: &Client) -> (i64, i64) {
    let answer = client.range(RangeRequest {
        key: "etcd-tui-bench/".into(),
        range_end: "etcd-tui-bench0".into(),
        count_only: true,
        ..Default::default()
    });
    let answer = answer.unwrap();
    (answer.header.unwrap().revision, answer.count)
}

fn errors(report: &Value) -> u64 {
    report["errors"].as_object().unwrap().values().map(|count| count.as_u64().unwrap()).sum()
}

#[test]
fn calls_are_counted_and_the_keys_are_deleted() {
    let machine = Machine::new();
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let (client, url) = (cluster.client(0), cluster.nodes[0].client_url());
    let bench = |workload: &str, more: &[&str]| -> Value {
        let line = ["bench", workload, "--endpoints", &url, "--write", "--json", "--keys", "20"];
        let line = [&line[..], &["--clients", "4", "--connections", "2"], more].concat();
        serde_json::from_str(&machine.ok(&line)).unwrap()
    };

    let before = store(&client);
    let report = bench("put", &["--duration", "500ms"]);
    let after = store(&client);
    let calls = report["calls"].as_i64().unwrap();
    assert!(calls > 0 && errors(&report) == 0, "{report}");
    // One more revision for the first key, and one for the deletion.
    assert_eq!((after.0 - before.0, after.1), (calls + 2, 0));

    for workload in ["get", "range", "txn", "mixed", "lease"] {
        let report = bench(workload, &["--duration", "500ms", "--rate", "100"]);
        let planned = report["calls"].as_u64().unwrap() + report["unsent"].as_u64().unwrap();
        assert_eq!((planned, errors(&report)), (50, 0), "{report}");
        let operations = report["operations"].as_array().unwrap().iter();
        let bars = operations.flat_map(|it| it["latencies"].as_array().unwrap());
        let in_bars: u64 = bars.map(|bar| bar["calls"].as_u64().unwrap()).sum();
        assert_eq!(Some(in_bars), report["calls"].as_u64());
    }
    let report = bench("watch", &["--duration", "200ms"]);
    let events = report["calls"].as_u64().unwrap();
    assert!(events > 0 && events % 4 == 0 && errors(&report) == 0, "{report}");
    assert_eq!(store(&client).1, 0);
}

#[test]
fn an_interrupted_run_is_reported_and_leaves_no_keys() {
    let machine = Machine::new();
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let (client, url) = (cluster.client(0), cluster.nodes[0].client_url());
    let refusal = machine.fails(2, &["bench", "get", "--endpoints", &url]);
    assert!(refusal.contains("--write"), "{refusal}");
    assert_eq!(store(&client).0, 1, "nothing is written without --write");

    let line = ["bench", "put", "--endpoints", &url, "--write", "--duration", "1h", "--json"];
    let running = machine.command(&line).stdout(Stdio::piped()).spawn().unwrap();
    eventually("puts", || match store(&client) {
        (_, count) if count > 1 => Ok(()),
        store => Err(format!("{store:?}")),
    });
    interrupt(running.id());
    let output = running.wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &report["interrupted"]), (Some(130), &Value::Bool(true)));
    assert!(report["calls"].as_u64().unwrap() > 0 && errors(&report) == 0, "{report}");
    assert_eq!(store(&client).1, 0);
}

#[test]
fn a_run_says_that_a_member_is_missing_the_database_full_or_the_quorum_lost() {
    let machine = Machine::new();
    machine.ok(&["up", "small", "--detach", "--nodes", "3", "--quota-backend-bytes", "1500kB"]);
    machine.ok(&["kill", "n3", "--cluster", "small"]);
    machine.await_health("small", "at-risk");
    let line = "bench put --cluster small --duration 1s --value-size 1000000 --clients 2";
    let line: Vec<&str> = line.split(' ').collect();
    let output = machine.command(&line).output().unwrap();
    let [report, advice] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(report.contains("not measured: n3."), "{report}{advice}");
    for advice in [advice, machine.fails(1, &line)] {
        assert!(advice.contains("until you run `etcd-tui free-space small`"), "{advice}");
    }
    machine.ok(&["kill", "n2", "--cluster", "small"]);
    let refusal = machine.fails(1, &line);
    assert!(refusal.contains("cluster small has no quorum"), "{refusal}");
}

#[test]
fn progress_and_table_fit_the_terminal() {
    let Some(etcd) = any_etcd() else { return };
    let home = tempfile::tempdir().unwrap();
    let line = "bench compare lease --nodes 1 --pairs 1 --duration 1s --etcd-bin";
    let line: Vec<&str> = line.split(' ').chain([&*etcd]).collect();
    let variables = [("ETCD_TUI_HOME", home.path().to_str().unwrap())];
    let mut terminal = Terminal::run(40, 50, &variables, &line);
    // In steps, each with its own time limit. The table's title has the word too.
    terminal
        .wait("clusters", |it| ["warming", "pair"].iter().any(|word| it.contents().contains(word)));
    terminal.shows("pair");
    terminal.shows("ratio");
    terminal.wait("table without the progress", |screen| {
        let rows: Vec<String> = screen.rows(0, 50).collect();
        let is_whole = |word| rows.iter().any(|row| row.starts_with(' ') && row.contains(word));
        rows[0].starts_with("etcd-tui / etcd")
            && is_whole("calls/s")
            && is_whole("disk B")
            && rows.iter().filter(|row| row.starts_with("lease, 100 clients  ")).count() > 1
    });
}

fn any_etcd() -> Option<String> {
    let etcd = [Engine::Etcd37, Engine::Etcd35, Engine::Etcd34].map(Engine::program);
    let etcd = etcd.into_iter().find_map(Result::ok).ok_or("there is no etcd".to_owned());
    tools::are_there([etcd.clone()]).then(|| etcd.unwrap().display().to_string())
}

/// Each row has so many pairs, and each run has answers and no error.
fn assert_all_answered(comparison: &Value, pairs: usize) {
    for row in comparison["rows"].as_array().unwrap() {
        let all = row["pairs"].as_array().unwrap();
        assert!(all.len() == pairs && all.contains(&row["reports"]), "{row}");
        for report in all.iter().flat_map(|pair| pair.as_array().unwrap()) {
            assert!(report["calls"].as_u64().unwrap() > 0 && errors(report) == 0, "{report}");
            assert!(report["member_memory_bytes"].as_u64().unwrap() > 0, "{report}");
        }
    }
}

/// The values exceed a frame and etcd's first window.
#[test]
fn the_light_generator_runs_streams_and_large_values_on_both_engines_during_compactions() {
    let Some(etcd) = any_etcd() else { return };
    let line = "bench compare txn range watch lease --nodes 1 --pairs 1 --clients 3 --keys 3 \
                --value-size 70000 --duration 300ms --compact-every 100ms --defragment --json";
    let line: Vec<&str> = line.split(' ').chain(["--etcd-bin", &etcd]).collect();
    let comparison: Value = serde_json::from_str(&Machine::new().ok(&line)).unwrap();
    assert_eq!(comparison["generator"], "light");
    assert_eq!(comparison["rows"].as_array().unwrap().len(), 4);
    assert_all_answered(&comparison, 1);
}

#[test]
fn both_engines_can_have_their_load_at_the_same_time() {
    let Some(etcd) = any_etcd() else { return };
    let machine = Machine::new();
    let line = "bench compare txn --nodes 1 --pairs 1 --keys 3 --duration 1h --together";
    let line: Vec<&str> = line.split(' ').chain(["--etcd-bin", &etcd]).collect();
    machine.fails(2, &line);
    let line = [&line[..], &["--rate", "100"]].concat();
    let running = machine.command(&line).stdout(Stdio::null()).spawn().unwrap();
    // The warm-up has only 50 calls.
    for engine in ["builtin", "etcd"] {
        let name = format!("bench-compare-{}-{engine}", running.id());
        eventually("a cluster under load", || {
            let listed = machine.command(&["ps", &name, "--json"]).output().unwrap().stdout;
            let view: Value = serde_json::from_slice(&listed).unwrap_or_default();
            let applied = view["nodes"][0]["applied_index"].as_u64();
            applied.filter(|index| *index > 100).ok_or(format!("{view}"))
        });
    }
    interrupt(running.id());
    assert_eq!(running.wait_with_output().unwrap().status.code(), Some(130));
    assert_eq!(machine.ok(&["ls", "--json"]).trim(), "[]");
}

#[test]
fn a_comparison_deletes_its_clusters_also_when_it_is_interrupted() {
    let Some(etcd) = any_etcd() else { return };
    let (machine, etcd) = (Machine::new(), etcd.as_str());
    let line = ["bench", "compare", "put", "--nodes", "1", "--etcd-bin", etcd, "--clients", "2"];
    let short = [&line[..], &["--duration", "200ms", "--pairs", "2", "--json"]].concat();
    let comparison: Value = serde_json::from_str(&machine.ok(&short)).unwrap();
    // With one client, and with two.
    assert_eq!(comparison["rows"].as_array().unwrap().len(), 2);
    assert_all_answered(&comparison, 2);
    let varied = ["--duration", "200ms", "--pairs", "1", "--vary", "keys=5,1000"];
    let varied = machine.ok(&[&line[..], &varied, &["--generator", "library"]].concat());
    assert!(varied.contains("put, 2 clients, 1,000 keys\n  etcd-tui"), "{varied}");
    for flawed in [["--vary", "keys=0"], ["--compact-every", "3s"], ["--pairs", "0"]] {
        machine.fails(2, &[&line[..], &flawed].concat());
    }
    let clusters = || serde_json::from_str::<Vec<Value>>(&machine.ok(&["ls", "--json"])).unwrap();
    assert!(clusters().is_empty());

    let long = [&line[..], &["--duration", "1h"]].concat();
    let running = machine.command(&long).stdout(Stdio::null()).spawn().unwrap();
    let name = eventually("a cluster that runs", || match clusters().first() {
        Some(cluster) if cluster["running"] == 1 => Ok(cluster["cluster"].clone()),
        other => Err(format!("{other:?}")),
    });
    let node = machine.node(name.as_str().unwrap(), "n1")["pid"].as_i64().unwrap();
    interrupt(running.id());
    assert_eq!(running.wait_with_output().unwrap().status.code(), Some(130));
    assert!(clusters().is_empty() && !is_alive(node));
}

#[test]
fn a_single_client_of_a_local_cluster_calls_the_leader() {
    let machine = Machine::new();
    machine.ok(&["up", "three", "--detach", "--nodes", "3"]);
    // Another node leads afterwards.
    machine.ok(&["kill", "n1", "--cluster", "three"]);
    machine.await_health("three", "at-risk");
    machine.ok(&["start", "n1", "--cluster", "three"]);
    let has_puts = |node: &Value| {
        let url = node["client_url"].as_str().unwrap();
        let metrics = http::send(url, "GET", "/metrics", &[], "").text();
        let mut started = metrics.lines().filter(|it| it.starts_with("grpc_server_started_total"));
        started.any(|line| line.contains("\"Put\"") && !line.ends_with(" 0"))
    };
    eventually("a run without an election", || {
        let before = machine.await_health("three", "healthy");
        machine.ok(&[
            "bench",
            "put",
            "--cluster",
            "three",
            "--clients",
            "1",
            "--duration",
            "200ms",
        ]);
        let nodes = before["nodes"].as_array().unwrap();
        let leader = nodes.iter().find(|node| node["role"] == "leader");
        leader.filter(|node| has_puts(node)).map(drop).ok_or(format!("{before}"))
    });
}

#[test]
fn failover_kills_leaders_and_leaves_all_members_running() {
    let machine = Machine::new();
    machine.ok(&["up", "one", "--detach", "--nodes", "1"]);
    let refusal = machine.fails(1, &["bench", "failover", "--cluster", "one"]);
    assert!(refusal.contains("three or more members"), "{refusal}");

    machine.ok(&["up", "three", "--detach", "--nodes", "3"]);
    let pids = || -> Vec<i64> {
        machine.nodes("three").iter().filter_map(|node| node["pid"].as_i64()).collect()
    };
    let before = pids();
    let line = ["bench", "failover", "--cluster", "three", "--duration", "1h", "--clients", "3"];
    let mut running = machine.command(&[&line[..], &["--rate", "100", "--json"]].concat());
    let running = running.stdout(Stdio::piped()).spawn().unwrap();
    eventually("a member that was started again", || {
        pids().into_iter().find(|pid| !before.contains(pid)).ok_or(format!("still {before:?}"))
    });
    interrupt(running.id());
    let report: Value =
        serde_json::from_slice(&running.wait_with_output().unwrap().stdout).unwrap();
    let gap = report["failover_gaps_us"][0].as_f64().unwrap();
    assert!(gap > 0.0 && gap <= report["longest_gap_us"].as_f64().unwrap(), "{report}");
    machine.await_health("three", "healthy");

    // The only client calls the leader, so no put is acknowledged while that is down.
    let before = pids();
    let line = [&line[..6], &["--clients", "1"]].concat();
    let running = machine.command(&line).stdout(Stdio::null()).spawn().unwrap();
    eventually("the member of the only client, started again", || {
        pids().into_iter().find(|pid| !before.contains(pid)).ok_or(format!("still {before:?}"))
    });
    interrupt(running.id());
    running.wait_with_output().unwrap();
}

fn interrupt(pid: u32) {
    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
}
