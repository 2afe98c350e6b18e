//! The checks of the settings that a trial replaces by its own: directories, URLs and founding. Pure.
//!
//! Invariant: a change that the real start survives is a note at most.

use std::net::{IpAddr, SocketAddr};

use net::Url;

use super::call;
use super::next::NextStart;
use crate::{Site, StartKind};

/// Lines of shell.
pub fn checks(site: &Site, next: &NextStart, kind: &StartKind) -> Vec<String> {
    let mut lines = Vec::new();
    if next.launch.is_set("force-new-cluster") {
        let why = "its configuration now has force-new-cluster, so it would leave the others: remove that";
        lines.push(call("refute", &[why]));
    }
    lines.extend(shared_port(next));
    // The rest needs the open files of its process.
    if site.process.as_ref().is_some_and(|process| process.ids.is_some()) {
        lines.extend(keeps_data(next, kind));
        lines.extend(can_listen(site, next));
        lines.extend(keeps_peer_port(site, next));
        lines.extend(keeps_peer_urls(site, next, kind));
    }
    lines
}

fn keeps_data(next: &NextStart, kind: &StartKind) -> Option<String> {
    let wal = next.launch.wal_dir()?;
    let why = format!(
        "its configuration now names {wal}, which is not the log that it uses: restore its data-dir and wal-dir"
    );
    let inside = format!("/proc/{}/root{wal}", next.pid);
    let [on_host, inside] =
        [&wal, &inside].map(|path| call("has_open_log", &[&next.pid.to_string(), path]));
    let check = format!("{on_host} || {inside} || {}", call("refute", &[&why]));
    if *kind == StartKind::Join {
        // A new member may begin in another directory, if that is empty.
        return Some(format!("! {} || {check}", call("has_log", &[&wal])));
    }
    let data = next.launch.data_dir()?;
    let why = format!(
        "its configuration now names {data}, which does not have its data: restore its data-dir"
    );
    Some(format!(
        "{check}\n{} || {inside} || {}",
        call("test -d", &[&format!("{data}/member")]),
        call("refute", &[&why])
    ))
}

fn socket(url: &str) -> Option<SocketAddr> {
    Url::parse(url).ok()?.address.to_string().parse().ok()
}

fn port(url: &str) -> Option<u16> {
    url.rsplit_once(':')?.1.parse().ok()
}

/// The URLs of one flag may share a port, but those of two flags may not.
fn shared_port(next: &NextStart) -> Option<String> {
    if next.launch.is_set("socket-reuse-port") {
        return None;
    }
    let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
    for flag in
        ["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]
    {
        for own in next.launch.urls(flag).iter().filter_map(|url| socket(url)) {
            let overlaps = |other: &SocketAddr| {
                let is_any = own.ip().is_unspecified() || other.ip().is_unspecified();
                own.port() != 0 && own.port() == other.port() && (is_any || own.ip() == other.ip())
            };
            if let Some((first, _)) =
                taken.iter().find(|(name, other)| *name != flag && overlaps(other))
            {
                let why = format!(
                    "its {first} and its {flag} both have the port {}: give each its own",
                    own.port()
                );
                return Some(call("refute", &[&why]));
            }
            taken.push((flag, own));
        }
    }
    None
}

fn has_host_name(url: &str) -> bool {
    let is_name =
        |host: &str| host != "localhost" && !host.contains(':') && host.parse::<IpAddr>().is_err();
    url.starts_with("http") && Url::parse(url).is_ok_and(|url| is_name(url.host()))
}

fn can_listen(site: &Site, next: &NextStart) -> Vec<String> {
    let mut lines = Vec::new();
    for flag in [
        "listen-peer-urls",
        "listen-client-urls",
        "listen-client-http-urls",
        "listen-metrics-urls",
        "advertise-client-urls",
        "initial-advertise-peer-urls",
    ] {
        for url in next.launch.urls(flag) {
            let is_valid = match url.to_lowercase().split_once("://") {
                Some(("http" | "https", address)) => {
                    address.contains(':') && !address.contains('/')
                }
                Some(("unix" | "unixs", _)) => true,
                _ => false,
            };
            if !is_valid {
                lines.push(call(
                    "refute",
                    &[&format!(
                        "{url} in its {flag} is not a URL with a scheme and a port: correct it"
                    )],
                ));
            } else if flag.starts_with("listen")
                && has_host_name(&url)
                && !crate::commands::is_ours(site)
            {
                let why = format!(
                    "etcd cannot listen at the host name in {url}: give {flag} an IP address"
                );
                lines.push(call("refute", &[&why]));
            } else if let Some(SocketAddr::V4(address)) = socket(&url)
                && flag.starts_with("listen")
            {
                // /proc shows an address in the host's byte order. On others than little-endian, less is found.
                let pattern = format!(
                    "(0+|{:08X}):{:04X}",
                    address.ip().to_bits().swap_bytes(),
                    address.port()
                );
                lines.push(call(
                    "can_listen",
                    &[&next.pid.to_string(), &pattern, &address.ip().to_string(), &url],
                ));
            }
        }
    }
    lines
}

/// If it listens at its peer URL now, it must go on doing so. Otherwise a proxy or NAT is in between.
fn keeps_peer_port(site: &Site, next: &NextStart) -> Option<String> {
    let [url] = &site.member.peer_urls[..] else { return None };
    let mut listened = next.launch.urls("listen-peer-urls");
    if listened.is_empty() {
        listened.push("http://localhost:2380".to_owned());
    }
    let is_loopback = |url: &str| {
        Url::parse(url).is_ok_and(|url| {
            url.host() == "localhost" || url.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        })
    };
    let is_remote = socket(url)
        .is_some_and(|address| !address.ip().is_loopback() && !address.ip().is_unspecified());
    let serves = |own: &String| {
        port(own) == port(url)
            && own.starts_with("https") == url.starts_with("https")
            && !(is_remote && is_loopback(own))
    };
    let is_unchanged = next.launch.config.is_none()
        && next.launch.urls("listen-peer-urls") == site.launch.urls("listen-peer-urls");
    if is_unchanged || listened.iter().any(serves) {
        return None;
    }
    let why = format!(
        "its peers reach it at {url}, but its listen-peer-urls is now {}: restore that, or update the member's peer URL first",
        listened.join(",")
    );
    let host = match socket(url) {
        Some(SocketAddr::V4(address)) => {
            format!("(0+|{:08X})", address.ip().to_bits().swap_bytes())
        }
        _ => "[0-9A-F]+".to_owned(),
    };
    let listens = call("listens", &[&next.pid.to_string(), &format!("{host}:{:04X}", port(url)?)]);
    Some(format!("! {listens} || {}", call("refute", &[&why])))
}

/// etcd reads this setting only at a first start, and then resolves the names in it.
fn keeps_peer_urls(site: &Site, next: &NextStart, kind: &StartKind) -> Option<String> {
    let (own, listed) = (next.launch.urls("initial-advertise-peer-urls"), &site.member.peer_urls);
    if own.iter().all(|url| listed.contains(url)) {
        return None;
    }
    let may_equal = |one: &str, other: &str| match (socket(one), socket(other)) {
        (Some(first), Some(second)) => first == second,
        _ => port(one) == port(other),
    };
    let may_join = own.iter().all(|url| listed.iter().any(|other| may_equal(url, other)));
    let why = format!(
        "its initial-advertise-peer-urls is {}, but the cluster knows it as {}: make them equal",
        own.join(","),
        listed.join(",")
    );
    Some(call(if *kind == StartKind::Join && !may_join { "refute" } else { "note" }, &[&why]))
}
