//! `clients`, `trace`, `client` and links of clients, with etcdctl and curl.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use proto::etcdserverpb::{MemberListRequest, cluster_client::ClusterClient};
use serde_json::Value;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};

/// `until_ok COMMAND` repeats a command for a minute, and `gateway PATH JSON` calls the JSON gateway.
const FUNCTIONS: &str = r#"
until_ok() { for try in $(seq 600); do "$@" > /dev/null && return; sleep 0.1; done; echo "never: $*"; exit 1; }
shows() { etcd-tui clients | grep -e "$1"; }
export ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
gateway() {
    ETCD_TUI_CLIENT=web curl -sN --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" \
        ${token:+-H "Authorization: $token"} "$ETCDCTL_ENDPOINTS/v3/$1" -d "$2"
}
"#;

/// Runs a script on one node with TLS and a proxy, and returns what it has printed.
fn script(engine: Engine, more: &[&str], text: &str) -> Option<String> {
    if !tools::are_there([engine.program(), Ctl::V35.program()]) {
        return None;
    }
    let (machine, etcdctl) = (Machine::new(), Ctl::V35.program().unwrap());
    let mut command = machine.command(&["run", "--proxy", "--tls", "-n", "1"]);
    command.args(crate::programs::options(engine)).args(more).args([
        "--",
        "sh",
        "-ec",
        &format!("exec 2>&1\n{FUNCTIONS}{text}"),
    ]);
    command.env("PATH", format!("{}:/usr/bin:/bin", etcdctl.parent().unwrap().display()));
    let output = command.current_dir(machine.home.path()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{said}\n{}", String::from_utf8_lossy(&output.stderr));
    Some(said)
}

fn assert_has(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is not in:\n{said}");
    }
}

fn faults_hit_grpc_and_the_gateway(engine: Engine) {
    let text = r#"
        ETCD_TUI_CLIENT=w etcdctl watch --prefix /a/ > grpc.log 2>&1 &
        gateway watch '{"create_request":{"key":"L2EvMQ=="}}' > json.log &
        until_ok shows 'watch /a/\*'; until_ok shows 'watch /a/1'
        etcd-tui client lose-answer --prefix /a/ --times 2
        etcdctl put /b spared
        if etcdctl put /a/2 applied; then exit 1; fi
        gateway kv/put '{"key":"L2EvMQ=="}'
        etcd-tui wait value /a/2 applied --timeout 0
        until_ok grep applied grpc.log; until_ok grep events json.log
        etcd-tui client no-space --method Put --times 1
        etcd-tui ps | grep 'fault of calls: no-space --method Put'
        if etcdctl put /refused x; then exit 1; fi
        etcd-tui wait no value /refused --timeout 0
        etcd-tui client silence-connection
        etcdctl put /a/3 delayed
        etcdctl get /a/3
        if grep delayed grpc.log; then exit 1; fi
        etcd-tui heal
        until_ok grep delayed grpc.log
        etcd-tui client silence-watch
        etcdctl put /a/1 held
        until_ok shows '1 write behind, silenced'
        etcd-tui client compact-watch
        until_ok grep compacted grpc.log; until_ok grep compact_revision json.log
        if grep held grpc.log; then exit 1; fi
        etcdctl put /leased x --lease "$(etcdctl lease grant 600 | cut -d' ' -f2)"
        etcd-tui client expire-leases --client etcdctl
        etcd-tui wait no value /leased --timeout 0
        etcd-tui isolate web
        etcdctl get /b
        if ETCD_TUI_CLIENT=web ETCDCTL_COMMAND_TIMEOUT=1s ETCDCTL_DIAL_TIMEOUT=1s etcdctl get /b; then exit 1; fi
        etcd-tui heal
        ETCD_TUI_CLIENT=web etcdctl member list | grep "$ETCDCTL_ENDPOINTS"
        etcd-tui trace --recent"#;
    let Some(said) = script(engine, &[], text) else { return };
    assert_has(
        &said,
        &[
            r#""code":14"#,
            "Put /a/2: etcdserver: request timed out (fault lose-answer)",
            "Put /a/1: etcdserver: request timed out (fault lose-answer)",
            "database space exceeded (fault no-space)",
            "which cancels 2 watches",
            "link web>n1 frozen",
        ],
    );
}

fn tokens_expire_and_no_secret_is_shown(engine: Engine) {
    let text = r#"
        token=$(gateway auth/authenticate '{"name":"app","password":"hunter2"}' | sed 's/.*"token": *"\([^"]*\)".*/\1/')
        gateway kv/put '{"key":"aw==","value":"aHVudGVyMg=="}'
        etcd-tui client expire-tokens
        gateway kv/range '{"key":"aw=="}'
        etcdctl get k > /dev/null
        { etcd-tui trace --recent --json; etcd-tui clients --json; } > seen
        if grep -F -e "$token" -e hunter2 -e aHVudGVyMg seen; then exit 1; fi
        cat seen"#;
    let Some(said) = script(engine, &["--add-user=app:hunter2"], text) else { return };
    assert_has(
        &said,
        &[
            "invalid auth token",
            r#""method":"Authenticate""#,
            r#""user": "app""#,
            r#""program": "curl""#,
        ],
    );
}

#[test]
fn faults_hit_the_calls_to_our_node() {
    faults_hit_grpc_and_the_gateway(Engine::Ours);
    tokens_expire_and_no_secret_is_shown(Engine::Ours);
}

#[test]
fn faults_hit_the_calls_to_etcd() {
    faults_hit_grpc_and_the_gateway(Engine::Etcd35);
    tokens_expire_and_no_secret_is_shown(Engine::Etcd35);
}

#[test]
fn large_values_pass_whole_and_the_port_follows_its_node() {
    let text = r#"
        head -c 1000000 /dev/zero | tr '\0' x > value
        for key in 1 2 3 4 5; do etcdctl put "/large/$key" < value; done
        etcdctl get --prefix /large/ --print-value-only | wc -c
        etcd-tui kill n1
        gateway kv/range '{}' || echo "curl: $?"
        etcd-tui start n1
        etcdctl put /again x"#;
    let Some(said) = script(Engine::Ours, &[], text) else { return };
    assert_has(&said, &["5000005", "curl: 7"]);
}

#[test]
fn a_cluster_without_proxies_says_how_to_get_them() {
    let said = Machine::new().fails(1, &["run", "-n", "1", "--", "etcd-tui", "clients"]);
    assert!(said.contains("--proxy"), "{said}");
}

#[test]
fn a_trace_keeps_the_clients_of_a_remote_cluster_behind_it() {
    let (machine, cluster) = (Machine::new(), Cluster::start(Engine::Ours, 1, &[]));
    let mut trace = machine.command(&["trace", "--json", "--to", &cluster.endpoints()[0]]);
    let mut trace = trace.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(trace.stderr.take().unwrap()).lines().map(Result::unwrap);
    let url =
        notes.find_map(|line| Some(line.strip_prefix("ETCDCTL_ENDPOINTS=")?.to_owned())).unwrap();
    let client = Client::new(&url);
    let (revision, members) = (
        client.put("k", "v"),
        client.wait(ClusterClient::new(client.channel()).member_list(MemberListRequest::default())),
    );
    let first = BufReader::new(trace.stdout.take().unwrap()).lines().next();
    trace.kill().unwrap();
    trace.wait().unwrap();
    let call: Value = serde_json::from_str(&first.unwrap().unwrap()).unwrap();
    assert_eq!((&call["keys"][0]["key"], call["revision"].as_i64()), (&"k".into(), revision.ok()));
    assert_eq!(members.unwrap().members[0].client_ur_ls, [url]);
}

#[test]
fn up_names_the_urls_for_applications_if_its_table_has_others() {
    let machine = Machine::new();
    let said = machine.ok(&["up", "-d", "-n", "1", "--proxy", "--ephemeral"]);
    let env: Value = serde_json::from_str(&machine.ok(&["env", "--json"])).unwrap();
    let url = env["endpoints"][0].as_str().unwrap();
    assert!(said.contains(&format!("Applications use these:\n  {url}\n")), "{said}");
    let said = machine.ok(&["up", "plain", "-d", "-n", "1", "--ephemeral"]);
    assert!(!said.contains("Applications"), "{said}");
}

#[test]
fn calls_beyond_the_limit_are_refused_and_others_are_served() {
    let machine = Machine::new();
    machine.ok(&["up", "-d", "-n", "1", "--proxy", "--ephemeral"]);
    let env: Value = serde_json::from_str(&machine.ok(&["env", "--json"])).unwrap();
    let url = env["endpoints"][0].as_str().unwrap();
    let greedy = Client::with_timeout(url, Duration::from_secs(120));
    let never_sent = |_| async {
        let mut grpc = Grpc::new(greedy.channel());
        grpc.ready().await.unwrap();
        let request = tonic::Request::new(tokio_stream::pending::<()>());
        let path = "/etcdserverpb.KV/Put".parse().unwrap();
        grpc.client_streaming::<_, (), (), _>(request, path, ProstCodec::default()).await
    };
    let mut calls: FuturesUnordered<_> = (0..=10_000).map(never_sent).collect();
    let first = greedy.block_on(calls.next()).unwrap().unwrap_err();
    assert_eq!(first.code(), tonic::Code::ResourceExhausted, "{first}");
    Client::new(url).put("k", "v").unwrap();
}
