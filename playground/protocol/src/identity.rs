//! Decides whether a record (a journal entry, a backup, remembered hosts or plans) belongs to a
//! cluster. Pure.
//!
//! etcd derives cluster id and member ids from the peer URLs and a token, so default installations
//! and clusters from one chart share them, and a recovery changes them. [`compare`] therefore also
//! weighs where the cluster is reached, and whether its history has what the record says.
//!
//! Invariant: equal ids alone never mean the same cluster, unless its token is known to be random.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

const LOCAL: &str = "local://";

/// What is known of which cluster something is. Every part may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterIdentity {
    /// The name of its context or local cluster, or else its route and URLs.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// `ssh://HOST`, `kube://CONTEXT/NAMESPACE` or `local://NAME`; none for a direct connection.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub routes: BTreeSet<String>,
    /// The addresses that the user has named; none if the route finds the members.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub endpoints: BTreeSet<String>,
    /// The client addresses in its member list.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub advertised: BTreeSet<String>,
    /// The uid of the namespace `kube-system` of the Kubernetes that runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kube_uid: Option<String>,
}

/// Whether the keys of the present cluster were as the record says, at the record's revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    Agrees,
    Differs,
    /// It was compacted, may not be read, or was not asked for.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sameness {
    Same,
    Other(Reason),
    CannotTell(Reason),
}

/// What speaks against the same cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Id,
    Kubernetes,
    History,
    Address,
    /// The record is of a release that stored nothing but the id.
    NotRecorded,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Id => "the cluster ids differ",
            Self::Kubernetes => "they run in different Kubernetes clusters",
            Self::History => "the histories of their keys differ",
            Self::Address => "the name or address differs and the histories cannot be compared",
            Self::NotRecorded => "only the cluster id was recorded, which clusters can share",
        })
    }
}

/// Host and port, so that two spellings of one URL are equal.
fn address(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_scheme, rest)| rest).trim_end_matches('/');
    match rest.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => rest.to_owned(),
    }
}

impl ClusterIdentity {
    /// A record that has only a title. One that consists of URLs also says where the cluster was.
    pub fn of_title(title: &str) -> Self {
        let mut identity = Self { name: title.to_owned(), ..Self::default() };
        if title.starts_with("http://") || title.starts_with("https://") {
            identity.endpoints = title.split(',').map(address).collect();
        }
        identity
    }

    /// A cluster that was started by `up`.
    pub fn local(name: &str) -> Self {
        Self { routes: [format!("{LOCAL}{name}")].into(), ..Self::of_title(name) }
    }

    pub fn add_endpoints(&mut self, urls: &[String]) {
        self.endpoints.extend(urls.iter().map(|url| address(url)));
    }

    pub fn add_advertised(&mut self, urls: &[String]) {
        self.advertised.extend(urls.iter().map(|url| address(url)));
    }

    /// `destination` is `[USER@]HOST`.
    pub fn add_ssh_host(&mut self, destination: &str) {
        let host = destination.rsplit_once('@').map_or(destination, |(_user, host)| host);
        self.routes.insert(format!("ssh://{host}"));
    }

    /// Whether it is reached at ports of this machine, behind which a tunnel can put any cluster.
    pub fn may_be_tunnel(&self) -> bool {
        let is_loopback = |at: &String| at.starts_with("127.") || at.starts_with("[::1]");
        self.routes.is_empty() && self.endpoints.iter().any(is_loopback)
    }

    fn has_random_token(&self) -> bool {
        self.routes.iter().any(|route| route.starts_with(LOCAL))
    }

    /// Whether the user has named it. Other titles are routes and URLs.
    fn has_own_name(&self) -> bool {
        !self.name.is_empty() && !self.name.contains(':')
    }

    pub fn is_saved_context(&self) -> bool {
        self.has_own_name() && !self.has_random_token()
    }

    fn has_address(&self) -> bool {
        !self.routes.is_empty() || !self.endpoints.is_empty()
    }

    pub fn shares_address_with(&self, other: &Self) -> bool {
        if self.routes != other.routes && self.routes.is_disjoint(&other.routes) {
            return false;
        }
        if self.endpoints == other.endpoints || !self.endpoints.is_disjoint(&other.endpoints) {
            return true;
        }
        // Twins advertise the same addresses, so a member list counts only if both were reached by it.
        [&self.advertised, &other.advertised].into_iter().any(|members| {
            let is_listed =
                |one: &Self| one.endpoints.is_empty() || !one.endpoints.is_disjoint(members);
            is_listed(self) && is_listed(other)
        })
    }
}

/// The name, and where it is reached if the name does not say so.
impl fmt::Display for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_empty() {
            return match self.id {
                Some(id) => write!(f, "cluster {id:x}"),
                None => f.write_str("an unknown cluster"),
            };
        }
        f.write_str(&self.name)?;
        let parts = self.routes.first().into_iter().chain(self.endpoints.first());
        let unsaid: Vec<&str> =
            parts.map(String::as_str).filter(|part| !self.name.contains(part)).collect();
        if !unsaid.is_empty() && !self.has_random_token() {
            write!(f, " ({})", unsaid.join(","))?;
        }
        Ok(())
    }
}

fn are_known_to_differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.is_some() && other.is_some() && one != other
}

/// Whether `recorded` is the cluster that is `present`.
pub fn compare(
    recorded: &ClusterIdentity,
    present: &ClusterIdentity,
    history: History,
) -> Sameness {
    if are_known_to_differ(recorded.kube_uid.as_ref(), present.kube_uid.as_ref()) {
        return Sameness::Other(Reason::Kubernetes);
    }
    let has_same_name = recorded.name == present.name;
    let has_addresses = recorded.has_address() && present.has_address();
    let is_elsewhere = has_addresses && !recorded.shares_address_with(present);
    // Two contexts at one address may be two tunnels on one port.
    let has_two_names = recorded.has_own_name() && present.has_own_name() && !has_same_name;
    let is_reached_alike =
        if has_addresses { !is_elsewhere && !has_two_names } else { has_same_name };

    if are_known_to_differ(recorded.id, present.id) {
        let is_recovered = history == History::Agrees && (is_reached_alike || has_same_name);
        return if is_recovered {
            Sameness::Same
        } else if is_elsewhere {
            Sameness::Other(Reason::Id)
        } else {
            Sameness::CannotTell(Reason::Id)
        };
    }
    let has_same_id = recorded.id.is_some() && recorded.id == present.id;
    if has_same_id && (recorded.has_random_token() || present.has_random_token()) {
        return Sameness::Same;
    }
    match history {
        History::Agrees => Sameness::Same,
        // It was restored, or another cluster has taken its place.
        History::Differs if is_reached_alike => Sameness::CannotTell(Reason::History),
        History::Differs => Sameness::Other(Reason::History),
        History::Unknown if is_reached_alike => Sameness::Same,
        History::Unknown if recorded.name.is_empty() => Sameness::CannotTell(Reason::NotRecorded),
        History::Unknown => Sameness::CannotTell(Reason::Address),
    }
}

#[cfg(test)]
mod tests {
    use super::Sameness::{CannotTell, Other, Same};
    use super::*;

    /// The verdicts for a history that agrees, that differs, and that is unknown.
    type Verdicts = [Sameness; 3];
    const ALIKE: Verdicts = [Same, CannotTell(Reason::History), Same];
    const APART: Verdicts = [Same, Other(Reason::History), CannotTell(Reason::Address)];

    fn verdicts(recorded: &ClusterIdentity, present: &ClusterIdentity) -> Verdicts {
        [History::Agrees, History::Differs, History::Unknown]
            .map(|history| compare(recorded, present, history))
    }

    fn titled(title: &str) -> ClusterIdentity {
        ClusterIdentity { id: Some(7), ..ClusterIdentity::of_title(title) }
    }

    fn at(name: &str, endpoint: &str) -> ClusterIdentity {
        let mut identity = titled(name);
        identity.add_endpoints(&[endpoint.to_owned()]);
        identity
    }

    fn over_ssh(host: &str) -> ClusterIdentity {
        let mut identity = at("prod", "localhost:2379");
        identity.add_ssh_host(host);
        identity
    }

    #[test]
    fn twins_are_not_taken_for_each_other() {
        let mut here = titled("http://localhost:2379");
        here.add_advertised(&["http://localhost:2379".to_owned()]);
        assert_eq!(verdicts(&at("staging", "b:2379"), &here), APART);
        assert_eq!(verdicts(&at("prod", "a:1"), &at("prod", "b:1")), APART);
        assert_eq!(verdicts(&at("staging", "localhost:1"), &at("prod", "localhost:1")), APART);
        assert_eq!(verdicts(&over_ssh("a"), &over_ssh("b")), APART);
        assert_eq!(verdicts(&over_ssh("a"), &here), APART);
        let in_kubernetes =
            |uid: &str| ClusterIdentity { kube_uid: Some(uid.into()), ..titled("db") };
        assert_eq!(
            verdicts(&in_kubernetes("a"), &in_kubernetes("b")),
            [Other(Reason::Kubernetes); 3]
        );
    }

    #[test]
    fn one_cluster_is_recognised_by_url_by_another_member_and_as_another_user() {
        assert_eq!(verdicts(&at("prod", "localhost:1"), &titled("https://127.0.0.1:1/")), ALIKE);
        let mut second = titled("http://b:1");
        second.add_advertised(&["http://a:1".to_owned(), "http://b:1".to_owned()]);
        assert_eq!(verdicts(&at("prod", "a:1"), &second), ALIKE);
        assert_eq!(verdicts(&over_ssh("root@a"), &over_ssh("a")), ALIKE);
    }

    #[test]
    fn a_new_id_is_a_recovery_only_with_the_old_history() {
        let recovered = ClusterIdentity { id: Some(8), ..at("prod", "a:1") };
        let unsure = CannotTell(Reason::Id);
        assert_eq!(verdicts(&at("prod", "a:1"), &recovered), [Same, unsure, unsure]);
        assert_eq!(verdicts(&at("staging", "b:1"), &recovered), [Other(Reason::Id); 3]);
    }

    #[test]
    fn the_id_of_a_local_cluster_is_its_own() {
        let local = |id| ClusterIdentity { id: Some(id), ..ClusterIdentity::local("default") };
        assert_eq!(verdicts(&titled("http://a:1"), &local(7)), [Same; 3]);
        assert_eq!(compare(&local(7), &local(8), History::Unknown), CannotTell(Reason::Id));
    }

    #[test]
    fn records_of_earlier_releases_count_by_their_title() {
        let prod = at("prod", "a:1");
        assert_eq!(verdicts(&titled("prod"), &prod), ALIKE);
        assert_eq!(verdicts(&titled("staging"), &prod), APART);
        assert_eq!(compare(&titled(""), &prod, History::Unknown), CannotTell(Reason::NotRecorded));
    }
}
