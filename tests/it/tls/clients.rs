//! Access to the listeners for clients: certificates, host names and protocols.

use std::process::Command;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::support::eventually;
use crate::support::https::{client, get, say};
use crate::support::node::Node;
use crate::support::pki::{Authority, Leaf, Pair, Pki};
use crate::support::ports;
use crate::support::tools::{Ctl, Engine, are_there};
use crate::tls::engines;

/// A certificate authority, a server certificate, and client certificates.
struct World {
    pki: Pki,
    authority: Authority,
    server: Pair,
}

impl World {
    fn new() -> World {
        let pki = Pki::new();
        let authority = pki.authority("authority");
        let server = authority.issue(pki.directory.path(), "server", &Leaf::server("server"));
        World { pki, authority, server }
    }

    fn flags(&self) -> Vec<String> {
        vec![
            format!("--cert-file={}", self.server.cert.display()),
            format!("--key-file={}", self.server.key.display()),
            format!("--trusted-ca-file={}", self.authority.file.display()),
        ]
    }

    fn who(&self, issuer: &Authority, file: &str, leaf: Leaf) -> Arc<ClientConfig> {
        let pair = issuer.issue(self.pki.directory.path(), file, &leaf);
        client(&self.authority.file, Some(&pair))
    }

    fn good(&self) -> Arc<ClientConfig> {
        self.who(&self.authority, "good", Leaf::client("good"))
    }

    fn start(&self, engine: Engine, extra: &[String]) -> Node {
        let member = Node::new(engine, self.pki.directory.path(), "n1");
        let url = member.client_url_with("https");
        member.alone(&url).with(&self.flags()).with(extra).started()
    }
}

fn health(port: u16, who: &Arc<ClientConfig>) -> Result<(u16, String), String> {
    get(port, "/health", Some(who), "Host: localhost\r\n")
}

#[test]
fn an_authority_means_that_clients_must_show_a_good_certificate() {
    let other = Pki::new().authority("other");
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &[]);
        let port = member.client_port();
        let (status, body) = health(port, &world.good()).unwrap();
        assert_eq!((status, body.contains("\"true\"")), (200, true), "{engine}: {body}");
        let expired = Leaf { expired: true, ..Leaf::client("expired") };
        let usage = Leaf { for_clients: false, for_servers: true, ..Leaf::client("usage") };
        let strangers = [
            ("no certificate", client(&world.authority.file, None)),
            ("another authority's", world.who(&other, "other", Leaf::client("other"))),
            ("expired", world.who(&world.authority, "expired", expired)),
            ("for servers", world.who(&world.authority, "usage", usage)),
        ];
        for (what, who) in &strangers {
            let answer = health(port, who);
            assert!(answer.is_err(), "{engine}, {what}: {answer:?}");
        }
        assert!(health(port, &world.good()).is_ok(), "{engine}");
    }
}

#[test]
fn old_tls_versions_and_plain_text_are_refused_with_a_reason() {
    // A handshake of TLS 1.1: two suites, no compression, no extensions.
    let mut hello = vec![0x16, 3, 1, 0, 47, 1, 0, 0, 43, 3, 2];
    hello.extend([7; 32]);
    hello.extend([0, 0, 4, 0x00, 0x2f, 0xc0, 0x13, 1, 0]);
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &[]);
        let port = member.client_port();
        let answer = say(port, &hello);
        assert_eq!(answer.first(), Some(&0x15), "{engine}: an alert, not {answer:?}");
        let request = b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let answer = String::from_utf8_lossy(&say(port, request)).into_owned();
        assert!(!answer.contains(" 200 "), "{engine}: {answer}");
        if engine == Engine::Ours {
            assert!(answer.starts_with("HTTP/1.0 400 Bad Request\r\n"), "{answer}");
            assert!(answer.contains("Client sent an HTTP request to an HTTPS server."), "{answer}");
            eventually("the same words in the log", || {
                let log = member.log();
                let said = "the client speaks plain HTTP, this listener speaks TLS";
                log.contains(said).then_some(()).ok_or(log)
            });
        }
    }
}

#[test]
fn both_protocols_may_share_a_port() {
    for engine in engines() {
        let world = World::new();
        let member = Node::new(engine, world.pki.directory.path(), "n1");
        let urls =
            format!("{},{}", member.client_url_with("https"), member.client_url_with("http"));
        let member = member.alone(&urls).with(&world.flags()).started();
        let port = member.client_port();
        assert_eq!(health(port, &world.good()).unwrap().0, 200, "{engine}");
        let plain = get(port, "/health", None, "Host: localhost\r\n");
        assert_eq!(plain.unwrap().0, 200, "{engine}");
        assert!(health(port, &client(&world.authority.file, None)).is_err(), "{engine}");
    }
}

#[test]
fn a_revoked_certificate_is_refused_on_each_listener() {
    for engine in engines() {
        let world = World::new();
        let list = world.pki.path("revoked.crl");
        world.authority.revoke(&list, &[1234]);
        let metrics = ports::reserve();
        let extra = [
            format!("--client-crl-file={}", list.display()),
            format!("--listen-metrics-urls=https://127.0.0.1:{}", metrics.number),
        ];
        let member = world.start(engine, &extra);
        let revoked = Leaf { serial: 1234, ..Leaf::client("revoked") };
        let revoked = world.who(&world.authority, "revoked", revoked);
        for port in [member.client_port(), metrics.number] {
            eventually("a listener", || health(port, &world.good()));
            assert!(health(port, &revoked).is_err(), "{engine}, {port}");
        }
        // A changed revocation list is read again.
        world.authority.revoke(&list, &[1234, 77]);
        assert!(health(member.client_port(), &world.good()).is_err(), "{engine}");
        world.authority.revoke(&list, &[1, 2, 3]);
        assert!(health(member.client_port(), &revoked).is_ok(), "{engine}");
    }
}

#[test]
fn a_renewed_certificate_is_shown_without_a_restart() {
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &[]);
        let port = member.client_port();
        let good = Leaf::client("good");
        let pair = world.authority.issue(world.pki.directory.path(), "good", &good);
        assert!(health(port, &client(&world.authority.file, Some(&pair))).is_ok(), "{engine}");
        // The same files, signed by an authority that the client does not trust.
        let next = world.pki.authority("next");
        next.issue(world.pki.directory.path(), "server", &Leaf::server("server"));
        assert!(health(port, &client(&world.authority.file, Some(&pair))).is_err(), "{engine}");
        assert!(health(port, &client(&next.file, Some(&pair))).is_ok(), "{engine}");
        if engine == Engine::Ours {
            // If the new files are unusable, the last valid ones stay in use.
            std::fs::write(&world.server.cert, "half a certificate").unwrap();
            assert!(health(port, &client(&next.file, Some(&pair))).is_ok());
            assert!(member.log().contains("the last good ones stay in force"));
        }
    }
}

#[test]
fn etcdctl_is_a_client() {
    if !are_there([Ctl::V34.program(), Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &["--client-cert-auth".to_owned()]);
        let pair = world.authority.issue(world.pki.directory.path(), "ctl", &Leaf::client("ctl"));
        for version in [Ctl::V34, Ctl::V35] {
            let run = |words: &[&str]| {
                Command::new(version.program().unwrap())
                    .env("ETCDCTL_API", "3")
                    .arg(format!("--endpoints={}", member.client_url_with("https")))
                    .arg(format!("--cacert={}", world.authority.file.display()))
                    .arg(format!("--cert={}", pair.cert.display()))
                    .arg(format!("--key={}", pair.key.display()))
                    .args(words)
                    .output()
                    .unwrap()
            };
            let put = run(&["put", "k", "v"]);
            assert_eq!(String::from_utf8_lossy(&put.stdout), "OK\n", "{engine}: {put:?}");
            let got = run(&["get", "k"]);
            assert_eq!(String::from_utf8_lossy(&got.stdout), "k\nv\n", "{engine}: {got:?}");
        }
    }
}

/// A browser presents its certificate to any page. The gateway therefore refuses certificates with
/// a common name instead of ignoring the name. Without authentication it accepts them.
#[test]
fn a_certificate_with_a_name_does_not_speak_through_the_gateway() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &["--client-cert-auth".into()]);
        let port = member.client_port();
        let pair = world.authority.issue(world.pki.directory.path(), "root", &Leaf::client("root"));
        let who = client(&world.authority.file, Some(&pair));
        let through = || get(port, "/v3/kv/range", Some(&who), "Host: localhost\r\n").unwrap();
        assert_ne!(through().0, 400, "{engine}: {:?}", through());
        for words in [
            &["user", "add", "root", "--no-password"][..],
            &["role", "add", "root"],
            &["user", "grant-role", "root", "root"],
            &["auth", "enable"],
        ] {
            let output = Command::new(Ctl::V35.program().unwrap())
                .arg(format!("--endpoints={}", member.client_url_with("https")))
                .arg(format!("--cacert={}", world.authority.file.display()))
                .arg(format!("--cert={}", pair.cert.display()))
                .arg(format!("--key={}", pair.key.display()))
                .args(words)
                .output()
                .unwrap();
            assert!(output.status.success(), "{engine}, {words:?}: {output:?}");
        }
        let (status, body) = through();
        assert_eq!(status, 400, "{engine}: {body}");
        assert!(body.contains("CommonName of client sending a request against gateway"), "{body}");
        assert_eq!(health(port, &who).unwrap().0, 200, "{engine}");
    }
}

/// etcd treats a request without a token as one of the certificate's user, here root.
#[test]
fn a_refused_login_does_not_fall_back_to_the_user_of_the_certificate() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &["--client-cert-auth".into()]);
        let pair = world.authority.issue(world.pki.directory.path(), "root", &Leaf::client("root"));
        let run = |program: &std::path::Path, words: &[&str]| {
            let output = Command::new(program)
                .args(words)
                .arg(format!("--endpoints={}", member.client_url_with("https")))
                .arg(format!("--cacert={}", world.authority.file.display()))
                .arg(format!("--cert={}", pair.cert.display()))
                .arg(format!("--key={}", pair.key.display()))
                .output()
                .unwrap();
            let text = [output.stdout, output.stderr].concat();
            (output.status.success(), String::from_utf8_lossy(&text).into_owned())
        };
        let etcdctl = Ctl::V35.program().unwrap();
        for words in [
            &["put", "hidden", "v"][..],
            &["user", "add", "root", "--no-password"],
            &["user", "add", "alice:secret"],
            &["role", "add", "root"],
            &["user", "grant-role", "root", "root"],
            &["user", "grant-role", "alice", "root"],
            &["auth", "enable"],
        ] {
            let (ok, said) = run(&etcdctl, words);
            assert!(ok, "{engine}, {words:?}: {said}");
        }
        let ours = Engine::Ours.program().unwrap();
        let keys =
            |user: &str| run(&ours, &["connect", "--user", user, "--snapshot", "120x36", "keys"]).1;
        assert!(keys("alice:secret").contains("hidden"), "{engine}: {}", keys("alice:secret"));
        let frame = keys("alice:wrong");
        assert!(frame.contains("login refused") && !frame.contains("hidden"), "{engine}: {frame}");
        let file = world.pki.path("refused.db");
        let (ok, said) =
            run(&ours, &["snapshot", "save", file.to_str().unwrap(), "--user", "alice:wrong"]);
        assert!(!ok && said.contains("login refused") && !file.exists(), "{engine}: {said}");
    }
}

#[test]
fn our_snapshot_save_is_a_client() {
    for engine in engines() {
        let world = World::new();
        let member = world.start(engine, &["--client-cert-auth".to_owned()]);
        let pair = world.authority.issue(world.pki.directory.path(), "ctl", &Leaf::client("ctl"));
        let file = world.pki.path("saved.db");
        let run = |tls: &[&std::path::Path]| {
            let flags = ["--cacert", "--cert", "--key"].iter().zip(tls);
            Command::new(Engine::Ours.program().unwrap())
                .args(["snapshot", "save"])
                .arg(&file)
                .arg(format!("--endpoints={}", member.client_url_with("https")))
                .args(flags.flat_map(|(flag, value)| [flag.as_ref(), value.as_os_str()]))
                .output()
                .unwrap()
        };
        assert_eq!(run(&[&world.authority.file]).status.code(), Some(1), "{engine}");
        let saved = run(&[&world.authority.file, &pair.cert, &pair.key]);
        assert!(saved.status.success() && file.exists(), "{engine}: {saved:?}");
    }
}

#[test]
fn the_terminal_ui_is_a_client() {
    for engine in engines() {
        the_terminal_ui_is_a_client_of(engine);
    }
}

fn the_terminal_ui_is_a_client_of(engine: Engine) {
    let world = World::new();
    let member = world.start(engine, &["--client-cert-auth".to_owned()]);
    let pair = world.authority.issue(world.pki.directory.path(), "ui", &Leaf::client("ui"));
    let show = |screen: &str, words: &[String]| {
        let output = Command::new(env!("CARGO_BIN_EXE_etcd-tui"))
            .args(["connect", "--endpoints", &member.client_url_with("https")])
            .args(["--frame", "120x36", screen])
            .arg(format!("--cacert={}", world.authority.file.display()))
            .args(words)
            .output()
            .unwrap();
        format!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        )
    };
    let own = [format!("--cert={}", pair.cert.display()), format!("--key={}", pair.key.display())];
    let frame = show("cluster", &own);
    assert!(frame.contains("n1") && frame.contains("leader"), "{frame}");
    let frame = show("metrics", &own);
    assert!(frame.contains("MiB") && !frame.contains("unknown"), "{frame}");
    let frame = show("cluster", &[]);
    assert!(!frame.contains("n1"), "{frame}");
    assert!(frame.contains("does it want --cert and --key?"), "{frame}");
}

/// A self-signed certificate is accepted if it is given as the authority, as with etcdctl.
/// Otherwise the error names the failed step and the remedy.
#[test]
fn the_terminal_ui_trusts_what_etcdctl_trusts() {
    for engine in engines() {
        the_terminal_ui_connects_to_auto_tls_of(engine);
    }
}

fn the_terminal_ui_connects_to_auto_tls_of(engine: Engine) {
    let pki = Pki::new();
    let member = Node::new(engine, pki.directory.path(), "n1");
    let url = member.client_url_with("https");
    let member = member.alone(&url).with(&["--auto-tls".to_owned()]).started();
    let certificate = member.directory.join("fixtures/client/cert.pem");
    let show = |url: &str, words: &[String]| {
        let output = Command::new(env!("CARGO_BIN_EXE_etcd-tui"))
            .args(["connect", "--endpoints", url, "--snapshot", "120x36", "cluster"])
            .args(words)
            .output()
            .unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, frame, _) = show(&url, &[format!("--cacert={}", certificate.display())]);
    assert!(code == Some(0) && frame.contains("n1"), "{frame}");
    assert!(!frame.contains("NOT VERIFIED"), "{frame}");
    let (code, frame, _) = show(&url, &["--insecure-skip-tls-verify".to_owned()]);
    assert!(code == Some(0) && frame.contains("TLS NOT VERIFIED"), "{frame}");
    let (code, _, error) = show(&url, &[]);
    assert!(code == Some(1) && error.contains("TLS: ") && error.contains("--cacert"), "{error}");
    let (code, _, error) = show(&url.replace("https", "http"), &[]);
    assert!(code == Some(1) && error.contains("https"), "{error}");
}

#[test]
fn a_certificate_made_by_the_member_is_kept() {
    if !are_there([Ctl::V35.program()]) {
        return;
    }
    for engine in engines() {
        let pki = Pki::new();
        let member = Node::new(engine, pki.directory.path(), "n1");
        let url = member.client_url_with("https");
        let mut member = member.alone(&url).with(&["--auto-tls".to_owned()]).started();
        let file = member.directory.join("fixtures/client/cert.pem");
        let before = std::fs::read(&file).unwrap();
        let get = || {
            Command::new(Ctl::V35.program().unwrap())
                .arg(format!("--endpoints={url}"))
                .args(["--insecure-skip-tls-verify", "--insecure-transport=false", "put", "k", "v"])
                .output()
                .unwrap()
        };
        assert_eq!(String::from_utf8_lossy(&get().stdout), "OK\n", "{engine}: {:?}", get());
        member.restart();
        assert_eq!(std::fs::read(&file).unwrap(), before, "{engine}");
        assert_eq!(String::from_utf8_lossy(&get().stdout), "OK\n", "{engine}");
    }
}

#[test]
fn contradicting_flags_are_refused_at_the_start() {
    let world = World::new();
    let other = world.pki.authority("other");
    let foreign = other.issue(world.pki.directory.path(), "foreign", &Leaf::server("x"));
    let complaint = |words: &[String], scheme: &str| {
        let member = Node::new(Engine::Ours, world.pki.directory.path(), "n1");
        let url = member.client_url_with(scheme);
        let output = member.alone(&url).with(words).command().output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let cert = format!("--cert-file={}", world.server.cert.display());
    let said = complaint(&[], "https");
    assert!(said.contains("TLS key/cert (--cert-file, --key-file) must be provided"), "{said}");
    let said = complaint(std::slice::from_ref(&cert), "https");
    assert!(said.contains("cert file and key file must both be present"), "{said}");
    let key = format!("--key-file={}", foreign.key.display());
    let said = complaint(&[cert.clone(), key], "https");
    assert!(said.contains("the private key does not match it"), "{said}");
    let key = format!("--key-file={}", world.server.key.display());
    let missing = "--trusted-ca-file=/nowhere/ca.pem".to_owned();
    let said = complaint(&[cert.clone(), key.clone(), missing], "https");
    assert!(said.contains("cannot read /nowhere/ca.pem"), "{said}");
    let suites = "--cipher-suites=TLS_NONE".to_owned();
    let said = complaint(&[cert, key, suites], "https");
    assert!(said.contains("unexpected TLS cipher suite"), "{said}");
}
