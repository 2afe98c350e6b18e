//! The command that starts the process of a new member.

use super::Newcomer;
use crate::plans::Situation;
use client::members::Member;
use std::collections::HashSet;
use std::net::IpAddr;
use text::shell::quote;

/// Parts of an URL: scheme, host and port.
fn parts(url: &str) -> Option<(&str, &str, u16)> {
    let (scheme, address) = url.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    Some((scheme, host, port.parse().ok()?))
}

/// The URL to listen on: etcd takes addresses there, but no names.
fn listen_url(url: &str) -> String {
    match parts(url) {
        Some((scheme, host, port))
            if host != "localhost" && host.trim_matches(['[', ']']).parse::<IpAddr>().is_err() =>
        {
            format!("{scheme}://0.0.0.0:{port}")
        }
        _ => url.to_owned(),
    }
}

/// The client URL of the new member: as far from its peer URL as that of another member.
fn client_url(new: &Newcomer, members: &[Member]) -> Option<String> {
    if let Some(url) = new.replaces.as_ref().and_then(|old| {
        let same = old.peer_urls == new.peer_urls;
        old.client_urls.first().filter(|_| same)
    }) {
        return Some(url.clone());
    }
    let (_, host, port) = parts(new.peer_urls.first()?)?;
    let known = members.iter().find_map(|member| {
        let (_, _, peer) = parts(member.peer_urls.first()?)?;
        let (scheme, _, client) = parts(member.client_urls.first()?)?;
        Some((scheme, i32::from(client) - i32::from(peer)))
    });
    let (scheme, distance) = known.unwrap_or(("http", -1));
    let port = u16::try_from(i32::from(port) + distance).ok().filter(|port| *port > 0)?;
    Some(format!("{scheme}://{host}:{port}"))
}

/// The quota of etcd if its flag is not given.
const DEFAULT_QUOTA: i64 = 2 * 1024 * 1024 * 1024;

/// The flag for the quota that the other members have. With a smaller one, the new member would make
/// the cluster refuse writes.
fn quota_flag(seen: &Situation<'_>) -> Option<String> {
    let quota = seen.cluster.answers().filter_map(|status| status.quota).max()?;
    let is_set = quota > 0 && quota != DEFAULT_QUOTA;
    is_set.then(|| format!("--quota-backend-bytes {quota}"))
}

/// The value of `--initial-cluster`, in which each member stands.
pub fn initial_cluster(new: &Newcomer, seen: &Situation<'_>) -> String {
    let (members, name) = (&seen.cluster.members, &new.name);
    let old = new.replaces.as_ref().map(|old| old.id);
    let others = members.iter().filter(|it| Some(it.id) != old && it.peer_urls != new.peer_urls);
    // Members of one name would be taken for one. A member that joins knows the others by their URLs, so
    // any other name will do.
    let mut names = HashSet::from([name.as_str()]);
    let mut cluster = Vec::new();
    for other in others {
        let is_usable =
            !other.name.is_empty() && !other.name.contains(['=', ',', '&', '+', '%', ';']);
        let name = match is_usable && names.insert(&other.name) {
            true => other.name.clone(),
            false => format!("{:x}", other.id),
        };
        cluster.extend(other.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    cluster.extend(new.peer_urls.iter().map(|url| format!("{name}={url}")));
    cluster.join(",")
}

/// The command, once the new member has a name.
pub fn of(new: &Newcomer, seen: &Situation<'_>) -> Option<String> {
    let members = &seen.cluster.members;
    let name = &new.name;
    let peer_urls = new.peer_urls.join(",");
    let listen_urls: Vec<String> = new.peer_urls.iter().map(|url| listen_url(url)).collect();
    if name.is_empty() || peer_urls.is_empty() {
        return None;
    }
    let client_url = client_url(new, members)?;
    // Not the directory of the old member, whose data must not be used again.
    let id = new.find(seen).map_or_else(|| "new".to_owned(), |member| format!("{:x}", member.id));
    let mut words = vec![
        format!("etcd --name {}", quote(name)),
        format!("--data-dir {}", quote(&format!("{name}-{id}.etcd"))),
        format!("--listen-peer-urls {}", quote(&listen_urls.join(","))),
        format!("--initial-advertise-peer-urls {}", quote(&peer_urls)),
        format!("--listen-client-urls {}", quote(&listen_url(&client_url))),
        format!("--advertise-client-urls {}", quote(&client_url)),
        format!("--initial-cluster {}", quote(&initial_cluster(new, seen))),
        "--initial-cluster-state existing".to_owned(),
    ];
    words.extend(quota_flag(seen));
    if client_url.starts_with("https") {
        words.push("--cert-file SERVER.crt --key-file SERVER.key".into());
        if seen.with_certificate {
            // Without the second flag, the member would not take a certificate for a user.
            words.push("--trusted-ca-file CA.crt --client-cert-auth".into());
        }
    }
    if peer_urls.starts_with("https") {
        words.push("--peer-cert-file PEER.crt --peer-key-file PEER.key".into());
        words.push("--peer-trusted-ca-file CA.crt --peer-client-cert-auth".into());
    }
    Some(words.join(" "))
}
