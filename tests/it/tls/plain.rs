//! Listeners without TLS: Unix sockets, ports for HTTP and for metrics, and allowed hosts.

use std::process::Command;

use crate::support::eventually;
use crate::support::https::get;
use crate::support::node::Node;
use crate::support::pki::{Leaf, Pki};
use crate::support::ports;
use crate::support::tools::{Ctl, Engine, are_there};
use crate::tls::engines;

#[test]
fn a_unix_socket_is_a_file_of_the_working_directory() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        for scheme in ["unix", "unixs"] {
            let pki = Pki::new();
            let root = pki.directory.path();
            let authority = pki.authority("authority");
            let pair = authority.issue(root, "server", &Leaf::server("server"));
            let member = Node::new(engine, root, "n1");
            let place = format!("localhost:{}", member.client_port());
            let url = format!("{scheme}://{place}");
            let words = [
                format!("--cert-file={}", pair.cert.display()),
                format!("--key-file={}", pair.key.display()),
            ];
            let words = if scheme == "unixs" { &words[..] } else { &[] };
            let mut member = member.alone(&url).with(words).started();
            let run = |words: &[&str]| {
                let mut command = Command::new(Ctl::V35.program().unwrap());
                command.arg(format!("--endpoints={url}")).args(words).current_dir(root);
                if scheme == "unixs" {
                    command.arg(format!("--cacert={}", authority.file.display()));
                }
                command.output().unwrap()
            };
            let put = run(&["put", "k", "v"]);
            assert_eq!(String::from_utf8_lossy(&put.stdout), "OK\n", "{engine}, {url}: {put:?}");
            assert!(root.join(&place).exists(), "{engine}");
            // The socket file of a killed member does not prevent the next start.
            member.restart();
            let got = run(&["get", "k"]);
            assert_eq!(String::from_utf8_lossy(&got.stdout), "k\nv\n", "{engine}: {got:?}");
        }
    }
}

#[test]
fn metrics_and_health_have_a_port_of_their_own() {
    for engine in engines() {
        let pki = Pki::new();
        let metrics = ports::reserve();
        let words = [format!("--listen-metrics-urls=http://127.0.0.1:{}", metrics.number)];
        let member = Node::new(engine, pki.directory.path(), "n1");
        let url = member.client_url_with("http");
        let _member = member.alone(&url).with(&words).started();
        let ask = |path: &str| get(metrics.number, path, None, "Host: localhost\r\n");
        let (status, body) = eventually("the port of metrics", || ask("/metrics"));
        assert_eq!((status, body.contains("etcd_server_has_leader 1")), (200, true), "{engine}");
        assert_eq!(ask("/health").unwrap().0, 200, "{engine}");
        assert_eq!(ask("/version").unwrap().0, 404, "{engine}");
    }
}

#[test]
fn health_checks_have_etcds_texts() {
    let pki = Pki::new();
    let member = Node::new(Engine::Ours, pki.directory.path(), "n1");
    let url = member.client_url_with("http");
    let member = member.alone(&url).started();
    let ask = |path: &str| get(member.client_port(), path, None, "Host: localhost\r\n").unwrap();
    // A CORS header comes before the body.
    let body = |path: &str| {
        let (status, body) = ask(path);
        (status, body.rsplit_once("*").unwrap_or_default().1.to_owned())
    };
    let healthy = r#"{"health":"true","reason":""}"#.to_owned();
    assert_eq!(body("/health"), (200, healthy.clone()));
    assert_eq!(body("/health?serializable=true&exclude=NOSPACE"), (200, healthy));
    for path in ["/livez", "/readyz", "/livez/serializable_read", "/readyz/linearizable_read"] {
        assert_eq!(body(path), (200, "ok\n".to_owned()), "{path}");
    }
    let all = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n\
               [+]non_learner ok\nok\n";
    assert_eq!(body("/readyz?verbose").1, all);
    let fewer = "[+]data_corruption ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(body("/readyz?verbose=&exclude=serializable_read").1, fewer);
    for path in ["/livez/linearizable_read", "/readyz/", "/nowhere", "/config/local/log"] {
        assert_eq!(body(path), (404, "404 page not found\n".to_owned()), "{path}");
    }
    let (status, variables) = body("/debug/vars");
    assert_eq!(status, 200);
    let variables: serde_json::Value = serde_json::from_str(&variables).unwrap();
    assert!(variables["cmdline"][1] == "node" && variables["file_descriptor_limit"].is_u64());
}

#[test]
fn http_may_have_a_port_of_its_own() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    let pki = Pki::new();
    let http = ports::reserve();
    let words = [format!("--listen-client-http-urls=http://127.0.0.1:{}", http.number)];
    let member = Node::new(Engine::Ours, pki.directory.path(), "n1");
    let url = member.client_url_with("http");
    let member = member.alone(&url).with(&words).started();
    let ask =
        |port: u16| get(port, "/version", None, "Host: localhost\r\n").map(|(status, _)| status);
    assert_eq!(ask(http.number), Ok(200));
    assert_ne!(ask(member.client_port()), Ok(200));
    let put = |endpoint: &str| {
        let mut command = Command::new(Ctl::V35.program().unwrap());
        command.arg(format!("--endpoints={endpoint}")).args([
            "--command-timeout=3s",
            "put",
            "k",
            "v",
        ]);
        command.output().unwrap().status.success()
    };
    eventually("a put", || put(&url).then_some(()).ok_or("it failed".to_owned()));
    let http = format!("http://127.0.0.1:{}", http.number);
    assert!(!put(&http));
    let metrics = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_etcd-tui"));
        command.args(["connect", &url, "--frame", "120x36", "metrics"]).args(words);
        String::from_utf8_lossy(&command.output().unwrap().stdout).into_owned()
    };
    let frame = metrics(&[]);
    assert!(frame.contains("n1: its metrics are unknown"), "{frame}");
    let frame = metrics(&["--metrics-urls", &http]);
    assert!(frame.contains("MiB") && !frame.contains("unknown"), "{frame}");
}

#[test]
fn names_and_origins_are_checked_as_etcd_does() {
    for engine in engines() {
        let pki = Pki::new();
        let words = [
            "--host-whitelist=good.example".to_owned(),
            "--cors=http://page.example:80".to_owned(),
        ];
        let member = Node::new(engine, pki.directory.path(), "n1");
        let url = member.client_url_with("http");
        let member = member.alone(&url).with(&words).started();
        let ask = |headers: &str| get(member.client_port(), "/version", None, headers).unwrap();
        assert_eq!(ask("Host: good.example\r\n").0, 200, "{engine}");
        assert_eq!(ask("Host: good.example:2379\r\n").0, 200, "{engine}");
        let (status, body) = ask("Host: evil.example\r\n");
        assert_eq!(status, 421, "{engine}");
        assert!(body.contains("--host-whitelist \"evil.example\""), "{engine}: {body}");
        let (status, body) = ask("Host: good.example\r\nOrigin: http://page.example:80\r\n");
        assert_eq!(status, 200, "{engine}");
        assert!(body.contains("http://page.example:80{"), "{engine}: {body}");
        let (status, body) = ask("Host: good.example\r\nOrigin: http://other.example:80\r\n");
        if engine == Engine::Ours {
            assert_eq!(status, 403, "{body}");
        } else {
            // etcd executes the request; only the browser hides the response from the page.
            assert!(body.starts_with('{'), "{engine}: {body}");
        }
    }
}

#[test]
fn the_authority_of_requests_is_printed_on_request() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        let pki = Pki::new();
        let member = Node::new(engine, pki.directory.path(), "n1");
        let url = member.client_url_with("http");
        let place = format!("localhost:{}", member.client_port());
        let member = member.alone(&url).with_variable("GODEBUG", "http2debug=2").started();
        let mut command = Command::new(Ctl::V35.program().unwrap());
        let output = command.arg(format!("--endpoints={place}")).args(["get", "k"]).output();
        assert!(output.unwrap().status.success(), "{engine}");
        let log = member.log();
        let line = log
            .lines()
            .find(|line| line.contains("http2: decoded hpack field header field \":authority\""))
            .unwrap_or_else(|| panic!("{engine}: {log}"));
        assert!(line.ends_with(&format!(" = {place:?}")), "{engine}: {line}");
    }
}
