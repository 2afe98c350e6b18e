//! The addresses of a member: those in the member list, and those in its configuration. Pure.
//!
//! etcd reads `--initial-advertise-peer-urls` only at a member's first start, so after a change of
//! addresses either of the two can be the outdated one.
//!
//! Invariant: a configured URL counts only if the member is also configured to listen there.

use std::net::IpAddr;

use crate::{Launch, Member, Runs, Site};

/// The host of a URL.
pub fn host_of(url: &str) -> Option<String> {
    net::Url::parse(url).ok().map(|url| url.host().to_owned())
}

pub fn is_loopback(host: &str) -> bool {
    let address = host.parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback() || it.is_unspecified())
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

impl Launch {
    /// The member that a first start with these settings would be. It has no id yet.
    pub fn member(&self) -> Member {
        let mut peer_urls = self.urls("initial-advertise-peer-urls");
        // etcd keeps them in this order.
        peer_urls.sort();
        let client_urls = self.urls("advertise-client-urls");
        Member { name: self.name(), peer_urls, client_urls, ..Member::default() }
    }

    /// Whether it may accept peers at this URL. Names are not resolved.
    fn may_listen_at(&self, url: &str) -> bool {
        let host = host_of(url).unwrap_or_default();
        self.urls("listen-peer-urls").iter().any(|listened| {
            let own = host_of(listened).unwrap_or_default();
            let is_any = own.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
            listened.rsplit(':').next() == url.rsplit(':').next()
                && (is_any || own == host || !is_ip(&host))
        })
    }
}

impl Site {
    /// Whether it is an etcd on a new host, which is not a member yet.
    pub fn is_spare(&self) -> bool {
        self.is_new_host && self.member.id == 0 && !self.is_listed
    }

    /// Whether its configuration has other peer URLs than the member list.
    pub fn is_configured_elsewhere(&self) -> bool {
        if matches!(self.known(), Err(_) | Ok(Runs::Supervised { .. })) {
            return false;
        }
        let (configured, listed) =
            (self.launch.urls("initial-advertise-peer-urls"), &self.member.peer_urls);
        let is_other = |url: &String| !listed.contains(url) && self.launch.may_listen_at(url);
        let is_own = |url: &String| host_of(url).is_some_and(|host| self.addresses.contains(&host));
        let is_listed_right =
            || listed.iter().any(|url| is_own(url) && self.launch.may_listen_at(url));
        !configured.is_empty() && configured.iter().all(is_other) && !is_listed_right()
    }

    /// The member with the addresses that it gets when it is rebuilt. etcd lets it join only with those.
    pub fn configured_member(&self) -> Member {
        if !self.is_configured_elsewhere() {
            return self.member.clone();
        }
        let Member { peer_urls, client_urls, .. } = self.launch.member();
        Member { peer_urls, client_urls, ..self.member.clone() }
    }

    /// Its host as the user has named it to ssh; `None` if it is reached by an address from the cluster.
    pub fn ssh_name(&self) -> Option<&str> {
        self.ssh.as_ref().filter(|host| host.address.is_none()).map(|host| host.host.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_flag_is_not_taken_for_a_move() {
        // The host has the address 10.0.0.2.
        for (listed, advertised, listened, has_moved) in [
            ("10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.2:2380", true),
            ("10.0.0.1:2380", "10.0.0.2:2380", "0.0.0.0:2380", true),
            ("10.0.0.2:2380", "10.0.0.2:2390", "0.0.0.0:2390", true),
            ("old:2380", "new:2380", "10.0.0.2:2380", true),
            ("10.0.0.2:2380", "10.0.0.1:2380", "10.0.0.2:2380", false),
            ("10.0.0.2:2380", "10.0.0.1:2380", "0.0.0.0:2380", false),
            ("10.0.0.2:2380", "10.0.0.2:2380", "0.0.0.0:2380", false),
        ] {
            let member =
                Member { peer_urls: vec![format!("http://{listed}")], ..Member::default() };
            let arguments = vec![
                format!("--initial-advertise-peer-urls=http://{advertised}"),
                format!("--listen-peer-urls=http://{listened}"),
            ];
            let mut site =
                Site::new(member, Runs::K3s, Launch { arguments, ..Launch::default() }, None);
            site.addresses = vec!["10.0.0.2".to_owned()];
            assert_eq!(
                site.is_configured_elsewhere(),
                has_moved,
                "{listed} {advertised} {listened}"
            );
        }
    }
}
