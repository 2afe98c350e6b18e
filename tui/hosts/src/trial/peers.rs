//! Tests the peer certificates of a member's next start against each running peer, with `peers.sh`.
//!
//! A running etcd reads its certificate at each handshake, but its CA only at its start. So a real
//! connection shows what a peer accepts, and the files on disk show what the member will accept.
//!
//! Invariant: a private key is read only by openssl on its own host.

use futures::future::join_all;
use net::Url;
use text::shell::quote;

use super::next::{self, NextStart, file_word};
use super::verdict::{self, NotPassed, Verdict};
use super::{call, run};
use crate::lines::{block, words};
use crate::{Launch, Site, StartKind};

pub async fn verdict(site: &Site, names: &[String], sites: &[Site]) -> Verdict {
    let next = next::read(site, &StartKind::Restart).await?;
    let with_peer = async |name: &String| match sites.iter().find(|peer| peer.name == *name) {
        Some(peer) => both_ways(site, &next, peer).await,
        None => vec![Err(NotPassed::Untested(format!("the host of {name} is not known")))],
    };
    let own = own_files(site, &next);
    let (own, connections) = tokio::join!(judge(site, own), join_all(names.iter().map(with_peer)));
    let (mut notes, mut has_connected) = (own?, false);
    for verdict in connections.into_iter().flatten() {
        has_connected |= verdict.is_ok();
        let found = match verdict {
            Ok(found) => found,
            Err(NotPassed::Untested(why)) => vec![text::printable(&why)],
            Err(refuted) => return Err(refuted),
        };
        for note in found {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    if has_connected { Ok(notes) } else { Err(NotPassed::Untested(notes.join("; "))) }
}

async fn judge(site: &Site, mut lines: Vec<String>) -> Verdict {
    lines.push("echo passed".to_owned());
    verdict::read(&run(site, &lines).await?, &[])
}

/// The first peer URL with TLS.
fn tls_url(site: &Site) -> Option<Url> {
    Url::parse(site.member.peer_urls.iter().find(|url| url.starts_with("https:"))?).ok()
}

/// With `--peer-auto-tls`, etcd verifies nothing.
fn verifies(launch: &Launch) -> bool {
    launch.get("peer-cert-file").is_some() || !launch.is_set("peer-auto-tls")
}

fn use_files(launch: &Launch, pid: u32, file: impl Fn(&str) -> String) -> Vec<String> {
    let own = |name: &str| {
        launch.get(&format!("peer-client-{name}")).or_else(|| launch.get(&format!("peer-{name}")))
    };
    let files = [launch.get("peer-trusted-ca-file"), own("cert-file"), own("key-file")];
    let files = files.map(|path| path.map_or_else(|| quote(""), |path| file(&path)));
    vec![format!("use_files {pid} {}", files.join(" "))]
}

fn use_next_files(next: &NextStart) -> Vec<String> {
    [next.caveats.clone(), use_files(&next.launch, next.pid, |path| next.file(path))].concat()
}

fn doubt_other_urls(site: &Site) -> Option<String> {
    let why = format!("only one of the peer URLs of {} is tested", site.name);
    (site.member.peer_urls.len() > 1).then(|| call("doubt", &[&why]))
}

/// What its certificate must have for any peer. Whether they trust its CA is theirs to say.
fn own_files(site: &Site, next: &NextStart) -> Vec<String> {
    let mut lines = use_next_files(next);
    let (Some(path), Some(key)) =
        (next.launch.get("peer-cert-file"), next.launch.get("peer-key-file"))
    else {
        return lines;
    };
    lines.push(format!("own={}; is_pair \"$own\" {}", next.file(&path), next.file(&key)));
    lines.push(r#"[ "$own" = "$certificate" ] || is_pair "$certificate" "$key""#.to_owned());
    if let Some(url) = tls_url(site) {
        // As its own CA, it fails only for its dates, its names and its usage.
        lines.push("ca=$own".to_owned());
        lines.push(
            r#"is_valid "its peer certificate $own" "$(certificates_in "$own")" Server"#.to_owned(),
        );
        lines.extend(doubt_other_urls(site));
        lines.push(format!(
            r#"names_host "its peer certificate $own" "$(certificates_in "$own")" {}"#,
            quote(url.host())
        ));
    }
    lines
}

async fn both_ways(site: &Site, next: &NextStart, peer: &Site) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    if let Some(url) = tls_url(peer) {
        verdicts.push(judge(site, outgoing(site, next, peer, &url)).await);
    }
    if let Some(url) = tls_url(site) {
        verdicts.push(match incoming(site, next, peer, &url).await {
            Err(NotPassed::Untested(why)) => Err(NotPassed::Untested(format!(
                "connections from {} are untested: {why}",
                peer.name
            ))),
            verdict => verdict,
        });
    }
    verdicts
}

fn connect(from: &Launch, to: &Site, url: &Url) -> Vec<String> {
    let mut lines = Vec::from_iter(doubt_other_urls(to));
    if from.settings().iter().any(|setting| setting.to_lowercase().contains("localaddr=true")) {
        lines.push(call("doubt", &["the test does not choose its source address as etcd does"]));
    }
    lines.push(call("connect", &[&url.address.to_string(), url.host()]));
    lines
}

/// Checks that a member with `launch` accepts the chain in `$chain`, which is that of `holder`.
fn accepts(launch: &Launch, holder: &Site, usage: &str) -> Vec<String> {
    let subject = subject(holder);
    let mut lines = vec![format!("is_valid {subject} {usage}")];
    for kind in ["cn", "hostname"] {
        // A configuration file has the shorter name.
        let allowed = [format!("peer-cert-allowed-{kind}"), format!("peer-allowed-{kind}")]
            .map(|flag| launch.urls(&flag))
            .concat();
        if !allowed.is_empty() {
            lines.push(format!("has_allowed_{kind} {subject} {}", words(&allowed)));
        }
    }
    lines
}

fn subject(holder: &Site) -> String {
    format!("{} \"$chain\"", quote(&format!("the peer certificate of {}", holder.name)))
}

fn outgoing(site: &Site, next: &NextStart, peer: &Site, url: &Url) -> Vec<String> {
    let mut lines = [use_next_files(next), connect(&next.launch, peer, url)].concat();
    if verifies(&next.launch) {
        let mut checks = accepts(&next.launch, peer, "Server");
        checks.push(format!("names_host {} {}", subject(peer), quote(url.host())));
        lines.extend(block(r#"[ -n "$chain" ]"#, checks));
    }
    lines.push(call("judge_connection", &[&site.name, &peer.name]));
    lines
}

/// The peer connects to the running member, and its certificate is then judged by the member's files.
async fn incoming(site: &Site, next: &NextStart, peer: &Site, url: &Url) -> Verdict {
    peer.known().map_err(NotPassed::Untested)?;
    let pid = peer.pid().ok_or_else(|| NotPassed::untested("its process was not found"))?;
    let mut lines = use_files(&peer.launch, pid, |path| file_word(&peer.launch, pid, path));
    lines
        .push(r#"[ -z "$certificate" ] || certificates_in "$certificate"; printf '\0'"#.to_owned());
    lines.extend(connect(&peer.launch, site, url));
    if next.launch.get("peer-client-cert-file").is_some() && verifies(&peer.launch) {
        // No outgoing connection has shown the peer this certificate.
        lines.extend(block(r#"[ -n "$chain" ]"#, accepts(&peer.launch, site, "Server")));
    }
    lines.extend([call("judge_connection", &[&peer.name, &site.name]), "echo passed".to_owned()]);
    let output = run(peer, &lines).await?;
    let (chain, said) = output.split_once('\0').unwrap_or(("", &output));
    let mut lines = use_next_files(next);
    if !chain.is_empty()
        && verifies(&next.launch)
        && next.launch.get("peer-trusted-ca-file").is_some()
    {
        lines.push(format!("chain={}", quote(chain)));
        lines.extend(accepts(&next.launch, peer, "Client"));
    }
    match verdict::read(said, &[]) {
        Ok(notes) => lines.extend(notes.iter().map(|note| call("note", &[note]))),
        Err(NotPassed::Untested(why)) => lines.push(call("untested", &[&why])),
        Err(NotPassed::Refuted(why)) => {
            lines.extend([doubt_old_trust(site, next), call("refute", &[&why])])
        }
    }
    judge(site, lines).await
}

/// The restart may be meant to cure what the running process rejects.
fn doubt_old_trust(site: &Site, next: &NextStart) -> String {
    let doubt = call("doubt", &["its settings have changed since its start"]);
    let of_peers = |launch: &Launch| -> std::collections::BTreeSet<String> {
        launch.settings().into_iter().filter(|setting| setting.contains("peer-")).collect()
    };
    if of_peers(&site.launch) != of_peers(&next.launch) {
        return doubt;
    }
    let config = next.launch.config_file().map(|path| next.file(&path)).unwrap_or_default();
    format!(r#"for file in "$ca" {config}; do ! is_newer "$pid" "$file" || {doubt}; done"#)
}
