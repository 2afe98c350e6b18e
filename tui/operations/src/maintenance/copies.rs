//! Finds out which members have the same copy of the data, and reads the keys of each copy.
//!
//! Invariant: members count as different only on proof, which is another hash, or a revision that is lower after a
//! linearizable read than one that was seen before it.

use std::time::Duration;

use client::keys::{PROBE_KEY, kv};
use client::pages::Pages;
use client::{Credentials, FailureKind, Pool, Session, members};
use futures::future::join_all;
use health::sides::{KeyTable, Reading, Stamp, digest};
use proto::etcdserverpb::RangeRequest;

use super::{Evidence, Witness};

const RESPONDS_WITHIN: Duration = Duration::from_secs(3);
const KEYS_WITHIN: Duration = Duration::from_secs(120);
const PAGE_KEYS: i64 = 2_000;
const PAGE_BYTES: usize = 1 << 20;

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
    pub async fn read(self, pool: &Pool) -> Reading {
        let table = read_keys(
            pool.credentials().clone(),
            &self.endpoint,
            self.reading.revision.unwrap_or(0),
        )
        .await;
        Reading { table, ..self.reading }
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

/// The groups, the largest first. It costs each member two reads of one key.
pub async fn group(pool: &Pool, replicas: &[Replica]) -> Vec<Group> {
    let round =
        || join_all(Vec::from_iter(replicas.iter().map(|replica| present_revision(pool, replica))));
    let earlier = round().await;
    divide(replicas, &earlier, &round().await)
}

fn divide(replicas: &[Replica], earlier: &[Option<i64>], later: &[Option<i64>]) -> Vec<Group> {
    let all = 0..replicas.len();
    let before = |at: usize| earlier[at].unwrap_or(replicas[at].revision);
    let is_ahead =
        |one: usize, other: usize| later[other].is_some_and(|revision| revision < before(one));
    let is_ahead_of_any = |one: usize| all.clone().any(|other| is_ahead(one, other));
    let differ = |one: usize, other: usize| {
        is_ahead(one, other)
            || is_ahead(other, one)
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
    let are_current = compared.iter().all(|at| later[*at].is_some());
    let is_in_step = !all.clone().any(is_ahead_of_any)
        && (are_current || compared.windows(2).all(|pair| before(pair[0]) == before(pair[1])));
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

/// The keys of the member at this URL, in small pages that need no quorum. `None` unless all can be read.
pub async fn read_keys(credentials: Credentials, url: &str, revision: i64) -> Option<KeyTable> {
    let mut pool = Pool::new(credentials.clone());
    pool.set_endpoints(&[url.to_owned()]);
    if credentials.session.has_login() && super::probe::has_authentication(&pool).await == Ok(false)
    {
        pool = Pool::new(Credentials { session: Session::new(None), ..credentials });
        pool.set_endpoints(&[url.to_owned()]);
    }
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,

        ..Default::default()
    };
    let mut pages = Pages::of_request(&all).gently(PAGE_KEYS, PAGE_BYTES);
    let read = async {
        let mut table = KeyTable::default();
        while let Some(page) = pages.next(&pool).await.ok()? {
            for pair in page.iter().filter(|pair| pair.key != super::lock::KEY) {
                table.keys.insert(
                    pair.key.to_vec(),
                    Stamp {
                        create_revision: pair.create_revision,
                        version: pair.version,
                        has_lease: pair.lease != 0,
                        value: digest(&pair.value),
                    },
                );
            }
        }
        (!pages.partial).then_some(KeyTable { revision: pages.revision, ..table })
    };
    tokio::time::timeout(KEYS_WITHIN, read).await.ok()?
}

/// The sides of these replicas. Keys are read only if there are several.
pub async fn sides(pool: &Pool, replicas: &[Replica]) -> Vec<health::sides::Side> {
    let groups = group(pool, replicas).await;
    if groups.len() < 2 {
        return Vec::new();
    }
    health::sides::compare(
        &join_all(Vec::from_iter(groups.into_iter().map(|group| group.read(pool)))).await,
    )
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
        let groups = divide(&Vec::from_iter((1..).zip(revisions).map(replica)), &[None; 3], &later);
        groups.iter().map(|group| group.reading.members.concat()).collect()
    }

    #[test]
    fn writes_and_lag_prove_no_difference() {
        assert_eq!(groups([(50, 53), (52, 52), (51, 60)]), ["123"]);
        assert_eq!(groups([(50, 50), (50, 50), (7, 0)]), ["12"]);
        assert_eq!(groups([(40, 42), (50, 52), (51, 52)]), ["23", "1"]);
        assert_eq!(groups([(5, 5), (5, 5), (900, 0)]), ["12", "3"]);
    }
}
