//! Validates `--initial-cluster` with etcd's rules and error texts.
//!
//! - The list contains this member's name.
//! - Its URLs there equal `--initial-advertise-peer-urls`, if necessary after resolving host names.
//! - No URL appears twice.

use std::net::SocketAddr;

use text::order::Order as _;

use crate::bootstrap::discovery::dns::Dns;
use crate::config::Config;

/// Why the list is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitialClusterError {
    #[error("couldn't find local name \"{0}\" in the initial cluster configuration")]
    NotInCluster(String),
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    #[error(
        "--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={advertised} ({why})"
    )]
    NotAdvertised { missing: String, advertised: String, why: String },
    #[error(
        "--initial-advertise-peer-urls has {missing} but missing from --initial-cluster={listed}"
    )]
    NotListed { missing: String, listed: String },
}

/// The initial members of a cluster, and the member that is to be started.
#[derive(Clone, Copy, Debug)]
pub struct InitialCluster<'a> {
    pub name: &'a str,
    /// The member's own peer URLs.
    pub advertised: &'a [String],
    pub cluster: &'a [(String, Vec<String>)],
}

impl<'a> InitialCluster<'a> {
    /// The list from the configuration of a server.
    pub fn of(config: &'a Config) -> Self {
        Self {
            name: &config.name,
            advertised: &config.listen.advertise_peer,
            cluster: &config.bootstrap.cluster,
        }
    }

    /// Validates the list for a new cluster. Host names are resolved if the URLs differ as text.
    pub async fn check(self, name_server: Option<SocketAddr>) -> Result<(), InitialClusterError> {
        match self.check_words() {
            Err(InitialClusterError::NotAdvertised { missing, advertised, .. }) => {
                let listed = self.own()?;
                match same_addresses(name_server, self.advertised, listed).await {
                    Ok(()) => self.distinct(),
                    Err(why) => {
                        Err(InitialClusterError::NotAdvertised { missing, advertised, why })
                    }
                }
            }
            checked => checked,
        }
    }

    /// Like [`InitialCluster::check`], but compares URLs as text only.
    pub fn check_words(self) -> Result<(), InitialClusterError> {
        let listed = self.own()?;
        let missing = listed.iter().filter(|url| !self.advertised.contains(url));
        let missing = joined(missing.map(|url| format!("{}={url}", self.name)));
        if !missing.is_empty() {
            let advertised = joined(self.advertised.iter().cloned());
            let why = "the URLs differ".to_owned();
            return Err(InitialClusterError::NotAdvertised { missing, advertised, why });
        }
        let extra = joined(self.advertised.iter().filter(|url| !listed.contains(url)).cloned());
        if !extra.is_empty() {
            let listed = joined(listed.iter().map(|url| format!("{}={url}", self.name)));
            return Err(InitialClusterError::NotListed { missing: extra, listed });
        }
        self.distinct()
    }

    /// Validates the list for a joining member. Its URLs are compared with the running cluster's
    /// member list instead.
    pub fn check_joining(self) -> Result<(), InitialClusterError> {
        self.own()?;
        self.distinct()
    }

    fn own(self) -> Result<&'a [String], InitialClusterError> {
        let own = self.cluster.iter().find(|(name, _)| name == self.name);
        own.map(|(_, urls)| &**urls)
            .ok_or_else(|| InitialClusterError::NotInCluster(self.name.to_owned()))
    }

    fn distinct(self) -> Result<(), InitialClusterError> {
        let mut seen = std::collections::BTreeSet::new();
        let mut urls = self.cluster.iter().flat_map(|(_, urls)| urls);
        match urls.any(|url| !seen.insert(url)) {
            true => Err(InitialClusterError::DuplicateUrl(text(self.cluster))),
            false => Ok(()),
        }
    }
}

fn text(cluster: &[(String, Vec<String>)]) -> String {
    let of = |(name, urls): &(String, Vec<String>)| {
        urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>()
    };
    let mut pairs: Vec<String> = cluster.iter().flat_map(of).collect();
    pairs.order();
    pairs.join(",")
}

fn joined(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(",")
}

/// Whether two lists of URLs are equal after resolving host names. The error says how they differ.
async fn same_addresses(
    name_server: Option<SocketAddr>,
    left: &[String],
    right: &[String],
) -> Result<(), String> {
    if left.len() != right.len() {
        return Err(format!("len({left:?}) != len({right:?})"));
    }
    let dns = Dns::new(name_server);
    let mut left = resolved(&dns, left).await?;
    let mut right = resolved(&dns, right).await?;
    left.order();
    right.order();
    match left.iter().zip(&right).find(|(left, right)| left != right) {
        Some((left, right)) => Err(format!("resolved urls: {left:?} != {right:?}")),
        None => Ok(()),
    }
}

async fn resolved(dns: &Dns, urls: &[String]) -> Result<Vec<String>, String> {
    let mut resolved = Vec::new();
    for url in urls {
        let uri: http::Uri = url.parse().map_err(|error| format!("{url}: {error}"))?;
        let (Some(scheme), Some(host), Some(port)) = (uri.scheme_str(), uri.host(), uri.port_u16())
        else {
            // The path of a unix socket has no host to resolve.
            resolved.push(url.clone());
            continue;
        };
        let addresses = dns.addresses(host).await?;
        let address = addresses.first().ok_or_else(|| format!("{host} has no address"))?;
        resolved.push(format!("{scheme}://{}", SocketAddr::new(*address, port)));
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &[(&str, &[&str])], advertised: &[&str]) -> Result<(), InitialClusterError> {
        let strings = |urls: &[&str]| urls.iter().map(|url| url.to_string()).collect::<Vec<_>>();
        let cluster: Vec<(String, Vec<String>)> =
            cluster.iter().map(|(name, urls)| (name.to_string(), strings(urls))).collect();
        let advertised = strings(advertised);
        InitialCluster { name: "a", advertised: &advertised, cluster: &cluster }.check_words()
    }

    #[test]
    fn an_invalid_list_is_refused_with_etcds_text() {
        let both: &[(&str, &[&str])] = &[("a", &["http://h:1"]), ("b", &["http://h:2"])];
        assert_eq!(check(both, &["http://h:1"]), Ok(()));
        assert_eq!(
            check(&[("a", &["http://h:1", "http://h:2"])], &["http://h:2", "http://h:1"]),
            Ok(())
        );
        for (cluster, advertised, text) in [
            (
                &[("b", &["http://h:1"][..])][..],
                &["http://h:1"][..],
                "couldn't find local name \"a\" in the initial cluster configuration",
            ),
            (
                &[("a", &["http://h:1"])],
                &["http://h:2"],
                "--initial-cluster has a=http://h:1 but missing from \
                 --initial-advertise-peer-urls=http://h:2 (the URLs differ)",
            ),
            (
                &[("a", &["http://h:1"])],
                &["http://h:1", "http://h:2"],
                "--initial-advertise-peer-urls has http://h:2 but missing from \
                 --initial-cluster=a=http://h:1",
            ),
            (
                &[("a", &["http://h:1"]), ("b", &["http://h:1"])],
                &["http://h:1"],
                "initial cluster a=http://h:1,b=http://h:1 has duplicate url",
            ),
        ] {
            assert_eq!(check(cluster, advertised).unwrap_err().to_string(), text);
        }
    }
}
