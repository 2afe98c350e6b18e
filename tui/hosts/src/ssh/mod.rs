//! The user's `ssh`, with its configuration, agent, jump hosts and host keys.
//!
//! Invariant: of what a cluster says, only plain host names and addresses become arguments of ssh.

mod master;
mod mux;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::child;
use crate::timeout::{host_timeout, seconds_or};
pub use master::{Master, NoTunnel};

/// How long the preferred host or way is waited for alone, before all others are tried at the same time.
pub const HEAD_START: Duration = Duration::from_secs(2);

/// Opens the connections to these hosts in the background, so that their timeouts run at the same time.
pub fn begin_all<'a>(hosts: impl IntoIterator<Item = &'a Destination>) {
    // A failure shows when the connection is used.
    for master in hosts.into_iter().filter_map(|host| Master::of(host).ok()) {
        master.begin();
    }
}

/// Waits for `work`, and opens the connections to these hosts if that takes longer than the head start.
pub async fn with_fallbacks<T>(hosts: &[Destination], work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    if let Ok(result) = tokio::time::timeout(HEAD_START, &mut work).await {
        return result;
    }
    begin_all(hosts);
    work.await
}

/// How ssh reaches a host.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Destination {
    /// `[USER@]HOST`, whose section of the user's configuration applies.
    pub host: String,
    /// Another address, which is reached with the settings of `host`.
    pub address: Option<String>,
    pub port: Option<u16>,
    /// The host through whose connection it is reached.
    pub via: Option<String>,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.address.as_ref().unwrap_or(&self.host))
    }
}

/// Whether ssh and its `ProxyCommand` can take this for nothing but a host.
fn is_plain_host(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
}

impl Destination {
    pub fn named(host: &str) -> Self {
        Self { host: host.to_owned(), address: None, port: None, via: None }
    }

    fn arguments(&self) -> Vec<String> {
        let address = self.address.iter().map(|address| format!("-oHostName={address}"));
        let port = self.port.iter().map(|port| format!("-p{port}"));
        address.chain(port).chain(["--".to_owned(), self.host.clone()]).collect()
    }
}

/// The settings with which ssh would connect to `host`.
async fn settings(host: &str) -> BTreeMap<String, String> {
    let Ok(mut ssh) = child::command("ssh") else { return BTreeMap::new() };
    let output = ssh.args(["-G", "--", host]).output().await.map(|it| it.stdout);
    let text = String::from_utf8_lossy(&output.unwrap_or_default()).into_owned();
    let mut settings = BTreeMap::<String, String>::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once(' ')) {
        settings.entry(name.to_owned()).or_default().push_str(value);
    }
    settings
}

/// Options for the timeouts that the user has not configured, and the limit of a whole login. Without
/// any, ssh would wait for minutes on a route that drops packets.
fn timeouts(settings: &BTreeMap<String, String>) -> (Vec<String>, Duration) {
    let own =
        |name: &str| settings.get(name)?.parse::<u32>().ok().filter(|it| *it > 0).map(u64::from);
    let connect = own("connecttimeout").unwrap_or(seconds_or(15));
    let mut options = vec![format!("-oConnectTimeout={connect}")];
    if own("serveraliveinterval").is_none() {
        options.push(format!("-oServerAliveInterval={}", seconds_or(30) / 3));
    }
    (options, Duration::from_secs(connect) + host_timeout())
}

/// Whether the user's configuration has a section that tells how to reach `host`.
pub async fn is_configured(host: &str) -> bool {
    if !is_plain_host(host) {
        return false;
    }
    let (own, usual) = (settings(host).await, settings("unconfigured.invalid").await);
    let differs = |name: &str| own.get(name) != usual.get(name);
    own.get("hostname").is_some_and(|name| !name.eq_ignore_ascii_case(host))
        || ["proxyjump", "proxycommand", "port", "user", "identityfile"].into_iter().any(differs)
}

/// The ways to the host with this address, the most promising first: as the user's configuration says,
/// in the same way as a host that the user has named, or through that host.
pub async fn ways_to(address: &str, entries: &[String]) -> Vec<Destination> {
    if !is_plain_host(address) {
        return Vec::new();
    }
    let mut ways = Vec::new();
    if is_configured(address).await {
        ways.push(Destination::named(address));
    }
    for entry in entries {
        let settings = settings(entry).await;
        let like = Destination { address: Some(address.to_owned()), ..Destination::named(entry) };
        let through = Destination { via: Some(entry.clone()), ..like.clone() };
        let has_jump = ["proxyjump", "proxycommand"].iter().any(|it| settings.contains_key(*it));
        ways.extend(has_jump.then(|| like.clone()));
        ways.push(through.clone());
        if settings.get("port").is_some_and(|port| port != "22") {
            ways.push(Destination { port: Some(22), ..through });
        }
        ways.extend((!has_jump).then_some(like));
    }
    ways
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_timeouts_win() {
        let of = |connect: &str, alive: &str| {
            timeouts(
                &[
                    ("connecttimeout".into(), connect.into()),
                    ("serveraliveinterval".into(), alive.into()),
                ]
                .into(),
            )
        };
        assert_eq!(of("none", "0").0, ["-oConnectTimeout=15", "-oServerAliveInterval=10"]);
        assert_eq!(
            of("300", "60"),
            (vec!["-oConnectTimeout=300".into()], Duration::from_secs(420))
        );
    }

    #[test]
    fn an_address_from_the_cluster_is_no_option_and_no_command() {
        for host in ["10.0.0.1", "etcd-1.example.org", "fd00::1"] {
            assert!(is_plain_host(host), "{host}");
        }
        for host in ["-oProxyCommand=x", "a;b", "$(x)", "a b", "a%h", "a'b", "root@a", ""] {
            assert!(!is_plain_host(host), "{host}");
        }
    }
}
