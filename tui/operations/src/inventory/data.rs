//! Compares the data of the members, and reads what each side has if they differ.
//!
//! Invariant: a large database is read only on request, or after cheap evidence has shown a difference. etcd applies
//! no write while it hashes one.

use std::time::Duration;

use client::{Credentials, Failure, FailureKind, Pool, in_time, members};
use etcd_facts::Behaviour;
use health::sides::{Reading, Side};
use hosts::{Outcome, Task};
use serde::{Deserialize, Serialize};

use super::gather::{ATTEMPTS, ATTEMPTS_APART};
use super::{Check, Depth, Fact, Inventory};
use crate::maintenance::contents::{self, Contents};
use crate::maintenance::copies::{self, Replica};
use crate::maintenance::{Rival, Witness, hash};
use crate::plans::{MemberHash, Sameness, sameness};
use crate::session::ClusterSession;

/// A database of this size is hashed in some tens of milliseconds at most.
const SMALL_BYTES: i64 = 8 << 20;
pub(super) const CHEAP_HASH_WITHIN: Duration = Duration::from_secs(5);
const SCAN_WITHIN: Duration = Duration::from_secs(600);

/// What was compared besides the revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Basis {
    #[default]
    Revisions,
    /// The hashes that the compaction to this revision has left.
    Compaction(i64),
    /// The hashes of all data at this revision.
    Scan(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub basis: Basis,
    pub members: Vec<String>,
    /// Why some hashes are missing, or cannot be compared.
    pub gap: Option<String>,
    /// Empty if no difference was found.
    pub sides: Vec<Side>,
}

impl Inventory {
    pub(super) fn is_small(&self) -> bool {
        self.evidence.statuses().all(|status| status.in_use_at_most() <= SMALL_BYTES)
    }

    /// Whether it has read large databases, which is not to be repeated unasked.
    pub fn was_costly(&self) -> bool {
        let has_scanned = self
            .comparison
            .known()
            .is_some_and(|comparison| matches!(comparison.basis, Basis::Scan(_)));
        !self.clusters.is_empty() || !self.sides().is_empty() || has_scanned && !self.is_small()
    }

    /// Whether the databases are read once there is a reason.
    pub fn may_read_data(&self) -> bool {
        self.wants(Check::Hashes) && (self.depth >= Depth::Full || self.is_small())
    }

    /// The revision whose hash all of these have in memory. Any other one would be computed.
    fn cached_revision(&self, replicas: &[Replica]) -> Option<i64> {
        let cached = |replica: &Replica| {
            self.evidence
                .member(replica.id)?
                .version()
                .filter(|version| version.has(Behaviour::KeepsCompactionHashes))?;
            self.metrics.get(&self.polls.member(replica.id)?.name)?.known()?.own_compaction
        };
        let revisions: Vec<Option<i64>> =
            replicas.iter().filter(|replica| replica.serves).map(cached).collect();
        revisions
            .first()
            .copied()?
            .filter(|first| revisions.iter().all(|revision| *revision == Some(*first)))
    }
}

pub async fn compare(session: &ClusterSession, inventory: &Inventory) -> Fact<Comparison> {
    let pool = &*session.pool;
    if !inventory.clusters.is_empty() {
        return Fact::Failed(Failure::local("the members are not of one cluster"));
    }
    let mut replicas = inventory.evidence.replicas();
    let mut comparison = Comparison::default();
    let has_alarm = inventory.alarms().iter().any(|alarm| alarm.kind == "CORRUPT");
    let is_due = inventory.depth == Depth::Scan || inventory.is_small() || has_alarm;
    let lowest = replicas
        .iter()
        .filter(|replica| replica.serves || !inventory.has_quorum())
        .map(|replica| replica.revision)
        .min();
    if let Some(revision) = lowest.filter(|_| is_due && inventory.may_read_data()) {
        let limit = if inventory.is_small() { CHEAP_HASH_WITHIN } else { SCAN_WITHIN };
        comparison = scan(pool, &mut replicas, revision, limit).await;
    } else if let Some(revision) =
        inventory.cached_revision(&replicas).filter(|_| inventory.wants(Check::Hashes))
        && hash_each(pool, &mut replicas, revision, CHEAP_HASH_WITHIN).await.is_ok()
    {
        comparison.basis = Basis::Compaction(revision);
    }
    let groups = copies::group(pool, &replicas).await;
    comparison.members = groups.iter().flat_map(|group| group.reading.members.clone()).collect();
    let mut silent = silent_with_other_data(pool, inventory).await;
    silent.retain(|member| !comparison.members.contains(&member.name));
    if groups.len() + silent.len() > 1 {
        let mut readings = Vec::new();
        for group in groups {
            readings.push(if inventory.may_read_data() {
                group.read(pool).await
            } else {
                group.reading.into()
            });
        }
        for member in silent {
            readings.push(read_on_host(session, inventory, member).await.into());
        }
        comparison.sides = contents::compare(readings).await;
    }
    Fact::Known(comparison)
}

/// Why hashes prove nothing.
struct Gap {
    text: String,
    /// Whether a compaction may be the cause.
    is_passing: bool,
}

/// One member after the other, because each is slower while it computes its hash.
async fn hash_each(
    pool: &Pool,
    replicas: &mut [Replica],
    revision: i64,
    limit: Duration,
) -> Result<(), Gap> {
    let has_quorum = replicas.iter().any(|replica| replica.serves);
    let asked: Vec<&mut Replica> =
        replicas.iter_mut().filter(|replica| replica.serves || !has_quorum).collect();
    if asked.len() < 2 {
        return Ok(());
    }
    let (mut answers, mut is_passing) = (Vec::new(), true);
    for replica in &asked {
        let hash = in_time(pool.limit(limit), hash(pool, &replica.endpoint, revision)).await;
        is_passing &=
            hash.as_ref().err().is_none_or(|failure| failure.kind == FailureKind::Compacted);
        answers.push(MemberHash {
            name: replica.name.clone(),
            hash: hash.map_err(|failure| failure.text),
        });
    }
    if let (Sameness::Unknown, text) = sameness(&answers, revision) {
        return Err(Gap { text, is_passing });
    }
    for (replica, answer) in asked.into_iter().zip(answers) {
        replica.hash = answer.hash.ok().map(|(hash, _)| hash);
    }
    Ok(())
}

async fn scan(
    pool: &Pool,
    replicas: &mut [Replica],
    mut revision: i64,
    limit: Duration,
) -> Comparison {
    let mut gap = hash_each(pool, replicas, revision, limit).await.err();
    for _ in 1..ATTEMPTS {
        if !gap.as_ref().is_some_and(|gap| gap.is_passing) {
            break;
        }
        revision = members::status(pool, &replicas[0].endpoint)
            .await
            .1
            .map_or(revision, |status| status.revision);
        tokio::time::sleep(ATTEMPTS_APART).await;
        gap = hash_each(pool, replicas, revision, limit).await.err();
    }
    Comparison {
        basis: Basis::Scan(revision),
        gap: gap.map(|gap| gap.text),
        ..Comparison::default()
    }
}

/// The voters that do not serve, and whose data is not an earlier state of the cluster's.
async fn silent_with_other_data<'a>(pool: &Pool, inventory: &'a Inventory) -> Vec<&'a Witness> {
    let evidence = &inventory.evidence;
    let leads = |voter: &&Witness| {
        voter.serves()
            && voter.status.as_ref().is_some_and(|status| status.leader == status.member_id)
    };
    let leader = evidence.voters().find(leads).and_then(|leader| leader.endpoint.as_ref());
    let Some(leader) = leader.filter(|_| !evidence.voters().all(Witness::serves)) else {
        return Vec::new();
    };
    // It is asked after the hosts, because a member that starts may be catching up.
    let committed =
        members::status(pool, leader).await.1.map_or(u64::MAX, |status| status.commit_index);
    let differs = |voter: &&Witness| {
        let has_other_id = voter
            .host()
            .and_then(hosts::Site::ids)
            .is_some_and(|ids| ids.member != voter.member.id);
        !has_other_id
            && inventory.condition(&voter.name).is_some_and(|condition| {
                condition.has_other_data(committed)
                    || condition.applied_index.is_some() && evidence.is_corrupt(voter.member.id)
            })
    };
    evidence.voters().filter(differs).collect()
}

async fn read_on_host(
    session: &ClusterSession,
    inventory: &Inventory,
    member: &Witness,
) -> Reading {
    let mut reading = Reading { members: vec![member.name.clone()], ..Reading::default() };
    // The volume of a pod would need a utility pod.
    if let Some(control) = session
        .means
        .control
        .clone()
        .filter(|_| inventory.depth >= Depth::Full && member.pod().is_none())
        && let Ok(Outcome::Keys(table)) =
            control.perform(member.name.clone(), Task::ReadKeys, None).await.outcome
    {
        reading.table = Some(table);
    }
    reading
}

/// The members of each cluster, if there are several.
fn members_by_cluster(inventory: &Inventory) -> Vec<Vec<Rival>> {
    let evidence = &inventory.evidence;
    let located = |member: &Witness| {
        let url = member
            .endpoint
            .as_ref()
            .or(member.member.client_urls.first())
            .filter(|_| member.responds());
        Rival {
            name: member.name.clone(),
            url: url.cloned().unwrap_or_default(),
            status: member.status.clone(),
        }
    };
    if let Some(split) = &inventory.polls.split {
        return [&split.others, &split.bootstrapped]
            .map(|names| {
                names.iter().filter_map(|name| evidence.named(name)).map(located).collect()
            })
            .into();
    }
    let mut clusters: Vec<Vec<Rival>> = Vec::new();
    for rival in &evidence.rivals {
        // A restore without --initial-cluster gives each host the same ids.
        let is_peer = |other: &Rival| {
            rival.status.as_ref().zip(other.status.as_ref()).is_none_or(|(own, theirs)| {
                own.cluster_id == theirs.cluster_id && own.member_id != theirs.member_id
            })
        };
        match clusters.iter_mut().find(|cluster| cluster.iter().all(is_peer)) {
            Some(cluster) => cluster.push(rival.clone()),
            None => clusters.push(vec![rival.clone()]),
        }
    }
    let own = Vec::from_iter(evidence.listed().map(located).filter(|own| {
        evidence.rivals.iter().all(|rival| {
            rival.name != own.name
                || rival.url != own.url && evidence.named(&own.name).is_some_and(Witness::serves)
        })
    }));
    if !clusters.is_empty() && !own.is_empty() {
        clusters.insert(0, own);
    }
    if clusters.len() < 2 { Vec::new() } else { clusters }
}

pub async fn clusters(pool: &Pool, inventory: &Inventory) -> Vec<Side> {
    let mut readings = Vec::new();
    for cluster in members_by_cluster(inventory) {
        let revision = |member: &Rival| match &member.status {
            Some(status) => Some(status.revision),
            None => inventory
                .evidence
                .named(&member.name)?
                .pod()?
                .start_revision
                .filter(|revision| *revision > 1),
        };
        let reading = Reading {
            members: cluster.iter().map(|member| member.name.clone()).collect(),
            revision: cluster.iter().filter_map(revision).max(),
            ..Reading::default()
        };
        let newest = cluster
            .iter()
            .filter(|member| !member.url.is_empty())
            .max_by_key(|member| revision(member));
        if let Some(Rival { url, status, .. }) = newest
            && (inventory.depth >= Depth::Full
                || status.as_ref().is_some_and(|status| status.db_size <= SMALL_BYTES))
        {
            let mut credentials = pool.credentials().clone();
            if status.as_ref().is_none_or(|status| status.cluster_id != pool.cluster_id()) {
                credentials =
                    Credentials { connector: credentials.connector, ..Credentials::default() };
            }
            readings.push(Contents::read(reading, credentials, url, 0).await);
        } else {
            readings.push(reading.into());
        }
    }
    contents::compare(readings).await
}
