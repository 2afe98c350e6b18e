//! What is remembered of a cluster's identity between sessions.
//!
//! With it, `check` notices a member that has founded a cluster of its own, and a recovery knows the
//! revision of a cluster whose data is all gone.
//!
//! Invariant: a cluster that looks like a loss changes the memory only when the user accepts it.

use hosts::Member;
use serde::{Deserialize, Serialize};

use super::{Cluster, on_host};
use crate::maintenance::Evidence;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remembered {
    /// 0 if it is not known.
    pub cluster: u64,
    /// Former members stay until `check` has found that they do not serve.
    pub members: Vec<Member>,
    /// The highest one seen.
    pub revision: i64,
    /// The highest odd number of voters since the user last chose one. A change passes through even ones.
    pub voters: usize,
    pub fingerprint: Option<Fingerprint>,
    /// No cluster gets a compacted revision back.
    pub is_compacted: bool,
    pub doubted: Option<Doubted>,
}

/// The hash of a history that was never compacted. Such a cluster is young, so one that starts empty in its place
/// soon reaches its revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub revision: i64,
    pub hash: u32,
    /// Other versions of etcd may hash differently.
    pub version: String,
}

/// A cluster that was found in the place of the remembered one. Clients' writes make it look more like that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubted {
    pub cluster: u64,
    pub members: Vec<u64>,
    pub why: String,
}

/// What identifies a cluster that responds.
#[derive(Clone, Debug)]
pub struct Sighting {
    pub cluster: u64,
    pub members: Vec<u64>,
    pub revision: i64,
    /// Whether its leader has responded, so that the revision is current.
    pub is_led: bool,
}

impl Sighting {
    pub fn of_polls(cluster: &Cluster) -> Option<Self> {
        Some(Self {
            cluster: cluster.answers().next()?.cluster_id,
            members: cluster.members.iter().map(|member| member.id).collect(),
            revision: cluster.revision()?,
            is_led: cluster.leader_endpoint().is_some(),
        })
    }

    pub fn of_evidence(evidence: &Evidence) -> Option<Self> {
        evidence.quorum()?;
        let newest = evidence.statuses().max_by_key(|status| status.revision)?;
        Some(Self {
            cluster: newest.cluster_id,
            members: evidence.listed().map(|listed| listed.member.id).collect(),
            revision: newest.revision,
            is_led: evidence.has_quorum()
                && evidence.statuses().any(|status| status.leader == status.member_id),
        })
    }
}

impl Remembered {
    /// The remembered members that are not among these.
    fn absent<'a>(&'a self, ids: &'a [u64]) -> impl Iterator<Item = &'a Member> {
        self.members.iter().filter(|old| !ids.contains(&old.id))
    }

    /// Why this cluster looks, or has looked, like one that was founded by accident: it has lost most of its
    /// revisions, or has older data and another id or fewer members.
    pub fn doubt(&self, seen: &Sighting) -> Option<String> {
        if let Some(doubted) = &self.doubted
            && doubted.cluster == seen.cluster
            && seen.is_led
            && !self.absent(&doubted.members).any(|old| seen.members.contains(&old.id))
        {
            return Some(doubted.why.clone());
        }
        let Sighting { cluster: id, revision, .. } = *seen;
        let (now, before) = (seen.members.len(), self.members.len());
        let is_other = if self.cluster == 0 {
            self.absent(&seen.members).count() == before
        } else {
            id != self.cluster
        };
        let (is_older, is_smaller) = (revision < self.revision, now < before);
        let is_recovered =
            self.cluster != 0 && revision / 1_000_000_000 > self.revision / 1_000_000_000;
        // Members that start empty with their first flags get their old ids.
        let has_begun_again = seen.is_led && revision <= self.revision / 2;
        let is_doubtful = has_begun_again
            || is_older && (is_other || is_smaller)
            || is_other && is_smaller && !is_recovered;
        (now > 0 && is_doubtful).then(|| {
            let (now, before) = (text::count(now, "member"), text::count(before, "member"));
            format!("cluster {id:x} was found with {now} at revision {revision}, but {before} at revision {} were seen here", self.revision)
        })
    }

    /// The memory after this cluster was seen.
    pub fn with(&self, cluster: &Cluster, is_accepted: bool) -> Self {
        let count = cluster.witnesses().voters().filter(|voter| voter.member.id != 0).count();
        let voters = self.voters.max(count.saturating_sub(1 - count % 2));
        let Some(seen) = Sighting::of_polls(cluster).filter(|seen| !seen.members.is_empty()) else {
            return Self { voters, ..self.clone() };
        };
        let mut after = Self {
            cluster: seen.cluster,
            members: cluster.members.iter().map(on_host).collect(),
            revision: seen.revision,
            voters,
            fingerprint: self.fingerprint.clone().filter(|_| seen.cluster == self.cluster),
            is_compacted: self.is_compacted && [0, seen.cluster].contains(&self.cluster),
            doubted: None,
        };
        if is_accepted {
            return after;
        }
        if self.doubted.is_some() || self.doubt(&seen).is_some() {
            return self.clone();
        }
        let is_vacant =
            |old: &&Member| cluster.members.iter().all(|member| member.peer_urls != old.peer_urls);
        after.members.extend(self.absent(&seen.members).filter(is_vacant).cloned());
        after.revision = seen.revision.max(self.revision);
        after
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_outlasts_writes_and_does_not_fall_on_the_remembered_cluster() {
        let members = (1..=3).map(|id| Member { id, ..Member::default() }).collect();
        let mut remembered =
            Remembered { cluster: 7, members, revision: 100, ..Remembered::default() };
        let seen = |members: &[u64], revision| Sighting {
            cluster: 7,
            members: members.to_vec(),
            revision,
            is_led: true,
        };
        let why = remembered.doubt(&seen(&[1], 3)).unwrap();
        remembered.doubted = Some(Doubted { cluster: 7, members: vec![1], why: why.clone() });
        assert_eq!(remembered.doubt(&seen(&[1, 8, 9], 500)), Some(why));
        assert_eq!(remembered.doubt(&seen(&[1, 2, 3], 100)), None);
    }
}
