//! Finds out which members have the same copy of the data.
//!
//! Invariant: members count as different only on proof, which is another hash, another write at the same revision,
//! or a revision that is lower after a linearizable read than one that was seen before it.

use std::time::Duration;

use client::keys::{PROBE_KEY, kv};
use client::watch::Watch;
use client::{FailureKind, Pool, Session, members};
use futures::future::join_all;
use health::sides::{Reading, digest};
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};

use super::contents::{self, Contents};
use super::{Evidence, Witness};

const RESPONDS_WITHIN: Duration = Duration::from_secs(3);

/// A voter that responds to this client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub name: String,
    pub id: u64,
    pub endpoint: String,
    pub serves: bool,
    /// As in the evidence.
    pub revision: i64,
    /// Only if it can be compared with those of the others.
    pub hash: Option<u32>,
}

impl Evidence {
    pub fn replicas(&self) -> Vec<Replica> {
        let replica = |voter: &Witness| {
            Some(Replica {
                name: voter.name.clone(),
                id: voter.member.id,
                endpoint: voter.endpoint.clone()?,
                serves: voter.serves(),
                revision: voter.status.as_ref()?.revision,
                hash: None,
            })
        };
        self.voters().filter(|voter| !voter.is_displaced()).filter_map(replica).collect()
    }
}

/// Replicas that are not proven to differ.
pub struct Group {
    /// Without its keys.
    pub reading: Reading,
    endpoint: String,
}

impl Group {
    pub async fn read(self, pool: &Pool) -> Contents {
        let revision = self.reading.revision.unwrap_or(0);
        Contents::read(self.reading, pool.credentials().clone(), &self.endpoint, revision).await
    }
}

/// Its revision once it has applied all that was committed before the call.
async fn present_revision(pool: &Pool, replica: &Replica) -> Option<i64> {
    if !replica.serves {
        return None;
    }
    let read = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
    let wire = pool.channel(&replica.endpoint).ok()?;
    let mut outcome = pool.within(RESPONDS_WITHIN, kv(wire.clone()).range(read.clone())).await;
    // A member that has started empty has no users, and etcd 3.4 then refuses every token.
    if outcome.as_ref().is_err_and(|failure| failure.kind == FailureKind::TokenRefused) {
        outcome =
            pool.within(RESPONDS_WITHIN, kv(wire.within(Session::new(None))).range(read)).await;
    }
    match outcome {
        Ok(response) => response
            .header
            .filter(|header| header.member_id == replica.id)
            .map(|header| header.revision),
        Err(failure) if failure.kind.proves_quorum() => {
            let status = members::status(pool, &replica.endpoint).await.1.ok()?;
            (status.member_id == replica.id).then_some(status.revision)
        }
        Err(_) => None,
    }
}

/// A digest of what it has written at this revision. Deletions are left out, because a compaction may remove them.
async fn write_at(pool: &Pool, replica: &Replica, revision: i64) -> Option<u64> {
    let all = WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: revision,
        ..Default::default()
    };
    let read = async {
        let wire = pool.channel(&replica.endpoint).ok()?;
        let mut watch = Watch::open(wire, vec![all], RESPONDS_WITHIN).await.ok()?;
        loop {
            let response = watch.next().await.ok()?;
            if response.canceled || !response.events.is_empty() {
                return (response.header?.member_id == replica.id).then_some(response.events);
            }
        }
    };
    let events = tokio::time::timeout(RESPONDS_WITHIN, read).await.ok()??;
    let mut pairs = events
        .into_iter()
        .filter_map(|event| event.kv)
        .filter(|pair| pair.mod_revision == revision)
        .peekable();
    pairs.peek()?;
    let puts = pairs
        .filter(|pair| pair.version > 0)
        .flat_map(|pair| [digest(&pair.key), pair.version as u64, digest(&pair.value)]);
    Some(digest(&Vec::from_iter(puts.flat_map(u64::to_be_bytes))))
}

fn are_equal(mut revisions: impl Iterator<Item = i64>) -> bool {
    let first = revisions.next();
    revisions.all(|revision| Some(revision) == first)
}

/// The groups, the largest first. It costs each member two reads of one key. Writes between those would hide a small
/// difference of the revisions, so the members are then asked for one of these writes.
pub async fn group(pool: &Pool, replicas: &[Replica]) -> Vec<Group> {
    let round =
        || join_all(Vec::from_iter(replicas.iter().map(|replica| present_revision(pool, replica))));
    let earlier = round().await;
    let later = round().await;
    let is_quiet = are_equal(earlier.iter().chain(&later).flatten().copied());
    let common = later
        .iter()
        .flatten()
        .min()
        .filter(|revision| !is_quiet && **revision > 1 && replicas.len() > 1);
    let write =
        async |index: usize| write_at(pool, &replicas[index], *later[index].and(common)?).await;
    let writes = join_all(Vec::from_iter((0..replicas.len()).map(&write))).await;
    divide(replicas, &earlier, &later, &writes)
}

fn divide(
    replicas: &[Replica],
    earlier: &[Option<i64>],
    later: &[Option<i64>],
    writes: &[Option<u64>],
) -> Vec<Group> {
    let all = 0..replicas.len();
    let before = |at: usize| earlier[at].unwrap_or(replicas[at].revision);
    let is_ahead =
        |one: usize, other: usize| later[other].is_some_and(|revision| revision < before(one));
    let is_ahead_of_any = |one: usize| all.clone().any(|other| is_ahead(one, other));
    let differ = |one: usize, other: usize| {
        is_ahead(one, other)
            || is_ahead(other, one)
            || writes[one].zip(writes[other]).is_some_and(|(own, theirs)| own != theirs)
            || replicas[one]
                .hash
                .zip(replicas[other].hash)
                .is_some_and(|(own, theirs)| own != theirs)
    };
    let mut groups: Vec<Vec<usize>> = Vec::new();
    // Any other one may only be behind, and would fit into every group.
    for at in all
        .clone()
        .filter(|at| later[*at].is_some() || replicas[*at].hash.is_some() || is_ahead_of_any(*at))
    {
        match groups.iter_mut().find(|group| group.iter().all(|other| !differ(at, *other))) {
            Some(group) => group.push(at),
            None => groups.push(vec![at]),
        }
    }
    groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
    let compared = groups.concat();
    let is_quiet =
        are_equal(compared.iter().flat_map(|at| [Some(before(*at)), later[*at]]).flatten());
    let have_same_write =
        compared.iter().all(|at| writes[*at].is_some() && writes[*at] == writes[compared[0]]);
    let is_in_step = !all.clone().any(is_ahead_of_any) && (is_quiet || have_same_write);
    let group = |(rank, group): (usize, &Vec<usize>)| {
        let first = group[0];
        // So a key that a client writes now does not seem to be missing from the largest group.
        let revision = match rank {
            _ if is_in_step => compared.iter().map(|at| before(*at)).min(),
            0 => later[first].or(Some(before(first))),
            _ => Some(before(first)),
        };
        let members = group.iter().map(|at| replicas[*at].name.clone()).collect();
        Group {
            reading: Reading { members, revision, table: None, is_in_step },
            endpoint: replicas[first].endpoint.clone(),
        }
    };
    groups.iter().enumerate().map(group).collect()
}

/// The sides of these replicas. Keys are read only if there are several.
pub async fn sides(pool: &Pool, replicas: &[Replica]) -> Vec<health::sides::Side> {
    let groups = group(pool, replicas).await;
    if groups.len() < 2 {
        return Vec::new();
    }
    contents::compare(
        join_all(Vec::from_iter(groups.into_iter().map(|group| group.read(pool)))).await,
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member with two revisions. A second one of 0 says that it does not serve.
    fn groups(revisions: [(i64, i64); 3]) -> Vec<String> {
        let replica = |(id, (revision, later)): (u64, (i64, i64))| Replica {
            name: id.to_string(),
            id,
            endpoint: String::new(),
            serves: later > 0,
            revision,
            hash: None,
        };
        let later = revisions.map(|(_, later)| (later > 0).then_some(later));
        let groups = divide(
            &Vec::from_iter((1..).zip(revisions).map(replica)),
            &[None; 3],
            &later,
            &[None; 3],
        );
        groups.iter().map(|group| group.reading.members.concat()).collect()
    }

    #[test]
    fn under_load_only_the_same_write_shows_that_members_are_in_step() {
        let divided = |hashes: [Option<u32>; 2], writes: [Option<u64>; 2]| {
            let replicas = hashes.map(|hash| Replica {
                name: String::new(),
                id: 1,
                endpoint: String::new(),
                serves: true,
                revision: 50,
                hash,
            });
            let groups = divide(&replicas, &[Some(50), Some(52)], &[Some(55), Some(57)], &writes);
            (groups.len(), groups[0].reading.is_in_step)
        };
        assert_eq!(divided([None; 2], [Some(1), Some(2)]), (2, false));
        assert_eq!(divided([Some(7), Some(8)], [None; 2]), (2, false));
        assert_eq!(divided([Some(7), Some(8)], [Some(1); 2]), (2, true));
    }

    #[test]
    fn writes_and_lag_prove_no_difference() {
        assert_eq!(groups([(50, 53), (52, 52), (51, 60)]), ["123"]);
        assert_eq!(groups([(50, 50), (50, 50), (7, 0)]), ["12"]);
        assert_eq!(groups([(40, 42), (50, 52), (51, 52)]), ["23", "1"]);
        assert_eq!(groups([(5, 5), (5, 5), (900, 0)]), ["12", "3"]);
    }
}
