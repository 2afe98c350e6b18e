//! Compares a cluster with the history that is remembered of it, and keeps a doubt for later sessions.
//!
//! Invariant: a doubt ends only if the operator accepts the cluster, or the remembered history is back.

use client::{Pool, in_time};

use super::data::CHEAP_HASH_WITHIN;
use super::{Check, Fact, Inventory};
use crate::cluster::remembered::{Doubted, Fingerprint, Sighting};
use crate::maintenance::hash;
use crate::session::ClusterSession;

/// At this revision, or else at the present one. Only a small database that all members agree on has one.
async fn fingerprint(
    pool: &Pool,
    inventory: &Inventory,
    revision: Option<i64>,
) -> Option<Fingerprint> {
    let has_one_history = inventory.sides().is_empty()
        && inventory.clusters.is_empty()
        && inventory.has_all_history == Fact::Known(true);
    if !has_one_history || !inventory.is_small() || !inventory.wants(Check::Hashes) {
        return None;
    }
    let (url, status) = inventory
        .evidence
        .voters()
        .filter(|voter| voter.serves())
        .find_map(|voter| voter.endpoint.as_ref().zip(voter.status.as_ref()))?;
    let revision = revision.unwrap_or(status.revision);
    let (hash, compacted) = in_time(CHEAP_HASH_WITHIN, hash(pool, url, revision)).await.ok()?;
    (compacted <= 0 && revision > 1).then(|| Fingerprint {
        revision,
        hash,
        version: status.version.clone(),
    })
}

/// Why this may not be the cluster that is remembered. `was_compacted` is the memory from before the inventory.
pub async fn settle(
    session: &ClusterSession,
    inventory: &Inventory,
    was_compacted: bool,
) -> Option<String> {
    let mut doubt = inventory.evidence.doubt.clone();
    let Some(seen) = Sighting::of_evidence(&inventory.evidence)
        .filter(|seen| seen.is_led && session.expects_same_cluster())
    else {
        return doubt;
    };
    let remembered = session.remembered();
    if let Some(then) = remembered.fingerprint.filter(|_| remembered.cluster == seen.cluster) {
        // Another session may have taken the fingerprint after this one began.
        if seen.revision < then.revision.min(inventory.evidence.remembered_revision)
            && inventory.sides().is_empty()
        {
            doubt.get_or_insert(format!(
                "it was found at revision {}, but had reached {}",
                seen.revision, then.revision
            ));
        }
        match fingerprint(&session.pool, inventory, Some(then.revision)).await {
            Some(now) if now == then && seen.revision >= remembered.revision => doubt = None,
            Some(now) if now.version == then.version && now.hash != then.hash => {
                doubt.get_or_insert(format!(
                    "its history up to revision {} is not the one that was seen here",
                    then.revision
                ));
            }
            _ => {}
        }
    }
    if doubt.is_none()
        && [0, seen.cluster].contains(&remembered.cluster)
        && inventory.sides().is_empty()
    {
        match inventory.has_all_history {
            Fact::Known(true) if was_compacted && remembered.is_compacted => {
                doubt =
                    Some("it was never compacted, unlike the one that was seen here".to_owned());
            }
            Fact::Known(false) => session.change_memory(|memory| memory.is_compacted = true),
            _ => {}
        }
    }
    if let Some(why) = doubt.clone() {
        session.change_memory(|memory| {
            memory.doubted = Some(Doubted { cluster: seen.cluster, members: seen.members, why })
        });
    } else if remembered.cluster == seen.cluster
        && let Some(now) = fingerprint(&session.pool, inventory, None).await
    {
        session.change_memory(|memory| {
            memory.fingerprint = Some(now);
            memory.doubted = None;
        });
    }
    doubt
}
