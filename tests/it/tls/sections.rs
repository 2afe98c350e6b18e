//! TLS sections of the configuration file.

use crate::support::eventually;
use crate::support::https::{client, get};
use crate::support::node::Node;
use crate::support::pki::{Leaf, Pki};
use crate::support::tools::Engine;
use crate::tls::engines;

/// Two members with all settings in files. They verify the certificates of each other and of their
/// clients.
fn two_members_by_files(engine: Engine) {
    let pki = Pki::new();
    let root = pki.directory.path();
    let authority = pki.authority("authority");
    let pair = authority.issue(root, "server", &Leaf::server("server"));
    let members = ["n1", "n2"].map(|name| Node::new(engine, root, name));
    let [first, second] = members.each_ref().map(|member| member.peer_url_with("https"));
    let cluster = format!("n1={first},n2={second}");
    let section = format!(
        "  cert-file: {}\n  key-file: {}\n  trusted-ca-file: {}\n  client-cert-auth: true\n",
        pair.cert.display(),
        pair.key.display(),
        authority.file.display(),
    );
    let mut members = members.map(|member| {
        let (url, peer) = (member.client_url_with("https"), member.peer_url_with("https"));
        let text = format!(
            "name: {}\ndata-dir: {}\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\n\
             listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\n\
             initial-cluster: {cluster}\nclient-transport-security:\n{section}\
             peer-transport-security:\n{section}  allowed-cn: [other, server]\n",
            member.name,
            member.directory.display(),
        );
        // etcd 3.5 accepts a single name here, not a list.
        let text = match engine {
            Engine::Ours => text,
            _ => text.replace("[other, server]", "server"),
        };
        let file = root.join(format!("{}.yml", member.name));
        std::fs::write(&file, text).unwrap();
        member.with(&[format!("--config-file={}", file.display())])
    });
    members.iter_mut().for_each(Node::spawn);
    members.iter_mut().for_each(Node::wait_ready);

    let known = client(&authority.file, Some(&pair));
    let stranger = client(&authority.file, None);
    for member in &members {
        let ask = |who| get(member.client_port(), "/health", Some(who), "Host: localhost\r\n");
        eventually("a healthy member", || match ask(&known)? {
            (200, _) => Ok(()),
            answer => Err(format!("{answer:?}")),
        });
        assert!(ask(&stranger).is_err(), "{engine}");
        assert!(get(member.peer_port(), "/version", Some(&stranger), "").is_err(), "{engine}");
    }
}

#[test]
fn tls_of_clients_and_members_by_configuration_files() {
    engines().into_iter().for_each(two_members_by_files);
}
