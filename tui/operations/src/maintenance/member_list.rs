//! Who the members are. The list comes from a member, or else from the data on the hosts. Flags and
//! remembered lists only say where to look.
//!
//! Invariant: a [`Quorum`] can be made only from a confirmed list.

use std::path::PathBuf;

use client::members::Member;
use hosts::{Site, StoredMembers};
use serde::{Deserialize, Serialize};

use super::{Evidence, Witness};

/// Where the listed members of some evidence come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListSource {
    /// From flags, from an earlier session, or from data that is damaged or outdated.
    #[default]
    Unconfirmed,
    Member,
    /// From the data of the member with this name.
    Data(String),
}

/// How far an inspection goes for the member list, if no serving member has given it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Search {
    #[default]
    None,
    /// It reads the data on the hosts.
    Data,
    /// It also asks at the addresses in the members' flags, in earlier lists and in this snapshot.
    Everywhere { snapshot: Option<PathBuf> },
}

/// The number of voters that are a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum(usize);

impl Quorum {
    pub fn is_met_by(self, voters: usize) -> bool {
        voters >= self.0
    }
}

/// A member as its host knows it.
pub fn on_host(member: &Member) -> hosts::Member {
    let Member { id, name, peer_urls, client_urls, learner } = member.clone();
    hosts::Member { id, name, peer_urls, client_urls, is_learner: learner }
}

/// The reverse.
pub fn as_listed(member: &hosts::Member) -> Member {
    let hosts::Member { id, name, peer_urls, client_urls, is_learner } = member.clone();
    Member { id, name, peer_urls, client_urls, learner: is_learner }
}

/// A member's name, or its id if it has never started.
pub fn name_of(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("member {}", text::member_id(member.id)),
        name => name.to_owned(),
    }
}

/// The witnesses for a member list, and for the sites that it lacks. Without a list, the sites stand in.
pub fn witnesses(
    members: &[Member],
    sites: &[Site],
    endpoint_of: impl Fn(u64) -> Option<String>,
) -> Vec<Witness> {
    let witness = |member: Member, site: Option<&Site>, is_listed| Witness {
        name: site.map_or_else(|| name_of(&member), |site| site.name.clone()),
        endpoint: endpoint_of(member.id),
        site: site.cloned(),
        member,
        is_listed,
        ..Witness::default()
    };
    let (mut sites, mut all): (Vec<&Site>, _) = (sites.iter().collect(), Vec::new());
    for member in members {
        let by_id = sites.iter().position(|site| member.id != 0 && site.member.id == member.id);
        let by_url = || sites.iter().position(|site| site.member.peer_urls == member.peer_urls);
        let by_flags =
            || sites.iter().position(|site| site.configured_member().peer_urls == member.peer_urls);
        let site = by_id.or_else(by_flags).or_else(by_url).map(|at| sites.remove(at));
        all.push(witness(member.clone(), site, true));
    }
    for site in sites {
        all.push(witness(
            as_listed(&site.member),
            Some(site),
            members.is_empty() && site.is_listed,
        ));
    }
    all
}

fn has_place(list: &StoredMembers, member: &Member) -> bool {
    list.members.iter().any(|own| own.id == member.id || own.peer_urls == member.peer_urls)
}

impl Evidence {
    /// `None` unless the member list is confirmed.
    pub fn quorum(&self) -> Option<Quorum> {
        match self.source {
            ListSource::Unconfirmed => None,
            ListSource::Member | ListSource::Data(_) => {
                Some(Quorum(health::quorum(self.voters().count())))
            }
        }
    }

    /// Whether the data on the hosts is to be read. A member without a quorum may have an old list.
    pub fn needs_search(&self) -> bool {
        self.search != Search::None && (self.quorum().is_none() || !self.has_quorum())
    }

    /// The id of the cluster, from a member that responds or that has its own data.
    pub fn cluster_id(&self) -> Option<u64> {
        let own_data = self.listed().filter_map(|witness| {
            witness.host()?.data.filter(|ids| ids.member == witness.member.id)
        });
        self.statuses()
            .map(|status| status.cluster_id)
            .chain(own_data.map(|ids| ids.cluster))
            .next()
    }

    /// Whether the list in the data of this witness is about the cluster that is meant.
    fn is_about_this_cluster(&self, witness: &Witness, list: &StoredMembers) -> bool {
        match (self.cluster_id(), witness.cluster()) {
            (Some(meant), Some(stored)) => meant == stored,
            // Its log is gone, and the cluster id with it.
            (_, None) => witness.is_listed && has_place(list, &witness.member),
            // A restore has changed all ids. A member that has bootstrapped alone lacks the others.
            (None, Some(_)) => {
                witness.is_listed && self.listed().all(|other| has_place(list, &other.member))
            }
        }
    }

    /// Takes the lists that were read on the hosts, by the names of their witnesses. Returns the members
    /// if they are not the listed ones; their hosts are then to be inspected too.
    pub fn take_stored(&mut self, lists: &[(String, StoredMembers)]) -> Option<Vec<Member>> {
        let fitting = lists.iter().filter(|(name, list)| {
            self.named(name).is_some_and(|witness| self.is_about_this_cluster(witness, list))
        });
        let (name, newest) =
            fitting.max_by_key(|(_, list)| (list.term, list.index, list.is_complete))?;
        let is_current = self.statuses().any(|status| status.commit_index >= newest.index);
        if self.source == ListSource::Member && is_current {
            return None;
        }
        // A member that was seen, and of which the data knows nothing, shows that the data is older.
        let is_unknown_to_data = |member: &&Member| {
            (member.id != 0 || !newest.is_complete)
                && !has_place(newest, member)
                && !newest.removed.contains(&member.id)
        };
        let mut members: Vec<Member> = self
            .listed()
            .map(|witness| &witness.member)
            .filter(is_unknown_to_data)
            .cloned()
            .collect();
        self.source = if newest.is_complete && members.is_empty() {
            ListSource::Data(name.clone())
        } else {
            ListSource::Unconfirmed
        };
        members.extend(newest.members.iter().map(as_listed));
        if self.lists(&members) { None } else { Some(members) }
    }

    /// Makes these the listed members. They are unconfirmed until their own hosts were asked.
    pub fn relist(&mut self, members: &[Member], sites: &[Site]) {
        self.witnesses = witnesses(members, sites, |id| self.member(id)?.endpoint.clone());
        self.source = ListSource::Unconfirmed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> hosts::Member {
        let (name, peer_urls) = (format!("n{id}"), vec![format!("http://n{id}:2380")]);
        hosts::Member { id, name, peer_urls, ..Default::default() }
    }

    fn site(id: &u64) -> Site {
        let runs = hosts::Runs::Commands { start: None, stop: None };
        let mut site = Site::new(member(*id), runs, Default::default(), None);
        site.data = Some(hosts::Ids { member: *id, cluster: 7, is_ours: false });
        site
    }

    fn stored(index: u64, ids: &[u64], removed: &[u64]) -> StoredMembers {
        let (members, removed) = (ids.iter().copied().map(member).collect(), removed.to_vec());
        StoredMembers { term: 2, index, members, removed, is_complete: true }
    }

    /// The ids of the members, and whether they are confirmed. The lists are those of n1, n2 and so on.
    fn settle(remembered: &[u64], lists: &[StoredMembers]) -> (Vec<u64>, bool) {
        let sites: Vec<Site> = remembered.iter().map(site).collect();
        let lists: Vec<_> = (1..).map(|id| format!("n{id}")).zip(lists.iter().cloned()).collect();
        let mut evidence = Evidence::default();
        evidence.relist(&[], &sites);
        if let Some(members) = evidence.take_stored(&lists) {
            evidence.relist(&members, &sites);
            assert_eq!((evidence.quorum(), evidence.take_stored(&lists)), (None, None));
        }
        let mut ids: Vec<u64> = evidence.listed().map(|witness| witness.member.id).collect();
        ids.sort();
        (ids, evidence.quorum().is_some())
    }

    #[test]
    fn the_newest_data_corrects_a_remembered_list() {
        assert_eq!(settle(&[1], &[stored(9, &[1, 2, 3], &[])]), (vec![1, 2, 3], true));
        let lists = [stored(5, &[1, 2, 3], &[]), stored(9, &[1, 2, 4], &[3])];
        assert_eq!(settle(&[1, 2, 3], &lists), (vec![1, 2, 4], true));
    }

    #[test]
    fn missing_damaged_or_older_data_confirms_nothing_and_drops_no_member() {
        assert_eq!(settle(&[1, 2], &[]), (vec![1, 2], false));
        let damaged = StoredMembers { is_complete: false, ..stored(9, &[1, 2], &[]) };
        assert_eq!(settle(&[1], &[damaged]), (vec![1, 2], false));
        let bootstrapped_again = stored(4, &[1], &[]);
        assert_eq!(settle(&[1, 2, 3], &[bootstrapped_again]), (vec![1, 2, 3], false));
    }
}
