//! What is remembered of a cluster's identity between sessions.
//!
//! With it, `check` notices a member that has founded a cluster of its own, and a recovery knows the
//! revision of a cluster whose data is all gone.
//!
//! Invariant: a cluster that looks like a loss replaces the memory only when the user accepts it.

use hosts::Member;
use serde::{Deserialize, Serialize};

use super::{Cluster, on_host};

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
}

impl Remembered {
    /// The remembered members that the cluster does not list.
    pub fn absent<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Member> {
        self.members.iter().filter(|old| cluster.members.iter().all(|it| it.id != old.id))
    }

    /// Why this cluster looks like one that was founded by accident: it has lost most of its revisions,
    /// or has older data and another id or fewer members.
    pub fn doubt(&self, cluster: &Cluster) -> Option<String> {
        let (id, revision) = (cluster.answers().next()?.cluster_id, cluster.revision()?);
        let (now, before, absent) =
            (cluster.members.len(), self.members.len(), self.absent(cluster).count());
        let is_other = if self.cluster == 0 { absent == before } else { id != self.cluster };
        let (is_older, is_smaller) = (revision < self.revision, now < before);
        let is_recovered =
            self.cluster != 0 && revision / 1_000_000_000 > self.revision / 1_000_000_000;
        // Members that start empty with their first flags get their old ids.
        let has_begun_again = cluster.leader_endpoint().is_some() && revision <= self.revision / 2;
        let is_doubtful = has_begun_again
            || is_older && (is_other || is_smaller)
            || is_other && is_smaller && !is_recovered;
        (now > 0 && is_doubtful).then(|| {
            let (now, before) = (text::count(now, "member"), text::count(before, "member"));
            format!("cluster {id:x} has {now} at revision {revision}, but {before} at revision {} were seen here", self.revision)
        })
    }

    /// The memory after this cluster was seen.
    pub fn with(&self, cluster: &Cluster, is_accepted: bool) -> Self {
        let count = cluster.witnesses().voters().filter(|voter| voter.member.id != 0).count();
        let voters = self.voters.max(count.saturating_sub(1 - count % 2));
        let status =
            cluster.answers().max_by_key(|it| it.revision).filter(|_| !cluster.members.is_empty());
        let Some(status) = status.filter(|_| is_accepted || self.doubt(cluster).is_none()) else {
            return Self { voters, ..self.clone() };
        };
        let mut members: Vec<Member> = cluster.members.iter().map(on_host).collect();
        if is_accepted {
            return Self { cluster: status.cluster_id, members, revision: status.revision, voters };
        }
        let is_vacant =
            |old: &&Member| cluster.members.iter().all(|it| it.peer_urls != old.peer_urls);
        members.extend(self.absent(cluster).filter(is_vacant).cloned());
        Self {
            cluster: status.cluster_id,
            members,
            revision: status.revision.max(self.revision),
            voters,
        }
    }
}
