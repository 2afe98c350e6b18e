//! What a client reads of certificates, and which of its own it can use.

use std::process::Command;

use client::members::Member as Listed;
use client::{ConnectOptions, Connector, Credentials, Pool};
use net::TlsOptions;
use operations::certificates::{self, CertificateRole};
use operations::level::Level;

use crate::support::node::Node;
use crate::support::pki::{Authority, Leaf, Pair, Pki};
use crate::support::tools::{Engine, are_there, has_etcd37, openssl};

fn pool(authority: &Authority, own: &Pair, url: &str) -> Pool {
    let tls = TlsOptions {
        trusted_ca_file: Some(authority.file.clone()),
        client_cert_file: Some(own.cert.clone()),
        client_key_file: Some(own.key.clone()),
        ..TlsOptions::default()
    };
    let connector = Connector::new(ConnectOptions { tls, ..ConnectOptions::default() }, true);
    let pool = Pool::new(Credentials { connector: connector.unwrap(), ..Credentials::default() });
    pool.set_endpoints(&[url.to_owned()]);
    pool
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

/// A member that requires a client certificate, and its URL.
fn start(engine: Engine, pki: &Pki, authority: &Authority, leaf: &Leaf) -> (Node, String) {
    let server = authority.issue(pki.directory.path(), "server", leaf);
    let flags = [
        format!("--cert-file={}", server.cert.display()),
        format!("--key-file={}", server.key.display()),
        format!("--trusted-ca-file={}", authority.file.display()),
    ];
    let member = Node::new(engine, pki.directory.path(), "n1");
    let url = member.client_url_with("https");
    (member.alone(&url).with(&flags).started(), url)
}

#[test]
fn dates_are_read_of_an_expired_server_and_of_a_port_that_refuses_us() {
    let pki = Pki::new();
    let authority = pki.authority("authority");
    let expired = Leaf { expired: true, ..Leaf::server("old") };
    let (_old, url) = start(Engine::Ours, &pki, &authority, &expired);
    let peers = Pki::new();
    let (_peer, peer) = start(Engine::Ours, &peers, &peers.authority("peers"), &Leaf::server("p"));
    let own = authority.issue(pki.directory.path(), "own", &Leaf::client("own"));
    let endpoints = [url.clone()];
    let peer_urls = vec![peer, "https://127.0.0.1:1".to_owned()];
    let listed = Listed { client_urls: endpoints.to_vec(), peer_urls, ..Listed::default() };
    let found = block_on(async {
        certificates::read(&pool(&authority, &own, &url), &endpoints, &[listed]).await
    });
    let now = operations::time::unix_ms();
    let seen: Vec<_> =
        found.iter().map(|it| (it.role, it.subject.as_deref(), it.judge(now).0)).collect();
    let expected = [
        (CertificateRole::Server, Some("CN=old"), Level::Bad),
        (CertificateRole::Peer, Some("CN=p"), Level::Good),
        (CertificateRole::Peer, None, Level::Dim),
        (CertificateRole::Client, Some("CN=own"), Level::Good),
        (CertificateRole::Authority, Some("CN=authority"), Level::Good),
    ];
    assert_eq!(seen, expected);
    assert!(found[0].judge(now).1.ends_with("on 2001-01-01 00:00 UTC"));
}

#[test]
fn other_names_in_a_certificate_are_listed_as_plain_names() {
    let pki = Pki::new();
    let authority = pki.authority("authority");
    let leaf = Leaf { hosts: vec!["db.example", "10.1.2.3"], ..Leaf::server("server") };
    let (_member, url) = start(Engine::Ours, &pki, &authority, &leaf);
    let own = authority.issue(pki.directory.path(), "own", &Leaf::client("own"));
    let asked =
        block_on(async { client::members::status(&pool(&authority, &own, &url), &url).await });
    let text = asked.1.unwrap_err().text;
    assert!(text.contains("but for db.example, 10.1.2.3;"), "{text}");
}

#[test]
fn a_client_certificate_that_etcd_accepts_can_be_used() {
    if !has_etcd37() || !are_there([openssl()]) {
        return;
    }
    let pki = Pki::new();
    let authority = pki.authority("authority");
    std::fs::write(pki.path("authority.key"), authority.key_pem()).unwrap();
    let (_member, url) = start(Engine::Etcd37, &pki, &authority, &Leaf::server("server"));
    let run = |words: &str| {
        let mut command = Command::new("openssl");
        let output = command.args(words.split(' ')).current_dir(&pki.directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    for key in ["rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-521", "ed25519"] {
        run(&format!("req -newkey {key} -nodes -keyout own.key -out own.csr -subj /CN=own"));
        // Without extensions this is version 1, up to OpenSSL 3.1.
        run(
            "x509 -req -in own.csr -CA authority.pem -CAkey authority.key -set_serial 9 -out own.pem",
        );
        let own = Pair { cert: pki.path("own.pem"), key: pki.path("own.key") };
        let asked = block_on(async {
            let connector = pool(&authority, &own, &url).credentials().connector.clone();
            connector.page(&url, "/version", std::time::Duration::from_secs(20)).await
        });
        assert!(asked.is_ok(), "{key}: {asked:?}");
    }
}
