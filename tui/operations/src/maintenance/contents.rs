//! Reads the keys of copies that differ, and finds out which copy contains which.
//!
//! Invariant: a value that another copy has overwritten counts as contained in it only if its history shows that value.

use std::time::Duration;

use client::pages::Pages;
use client::{Credentials, Pool, Session};
use health::sides::{self, KeyTable, Reading, Side, Stamp, digest};
use proto::etcdserverpb::RangeRequest;

const KEYS_WITHIN: Duration = Duration::from_secs(120);
const PAGE_KEYS: i64 = 2_000;
const PAGE_BYTES: usize = 1 << 20;
/// Reads of earlier values for one pair of copies. After them, the operator decides.
const PAST_READS_MOST: usize = 2_000;

/// What was read of one copy.
pub struct Contents {
    reading: Reading,
    /// Leads to the member that was read, if it runs.
    member: Option<Pool>,
}

impl From<Reading> for Contents {
    fn from(reading: Reading) -> Self {
        Self { reading, member: None }
    }
}

impl Contents {
    /// Completes a reading with the keys of the member at this URL.
    pub async fn read(
        reading: Reading,
        credentials: Credentials,
        url: &str,
        revision: i64,
    ) -> Self {
        let mut pool = Pool::new(credentials.clone());
        pool.set_endpoints(&[url.to_owned()]);
        if credentials.session.has_login()
            && super::probe::has_authentication(&pool).await == Ok(false)
        {
            pool = Pool::new(Credentials { session: Session::new(None), ..credentials });
            pool.set_endpoints(&[url.to_owned()]);
        }
        let table = read_keys(&pool, revision).await;
        Self { reading: Reading { table, ..reading }, member: Some(pool) }
    }
}

/// In small pages that need no quorum. `None` unless all can be read.
async fn read_keys(pool: &Pool, revision: i64) -> Option<KeyTable> {
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        ..Default::default()
    };
    let mut pages = Pages::of_request(&all).gently(PAGE_KEYS, PAGE_BYTES);
    let read = async {
        let mut table = KeyTable::default();
        while let Some(page) = pages.next(pool).await.ok()? {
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

/// Whether the member with the keys `theirs` has had each lasting value of `own`.
async fn has_held(member: Option<&Pool>, theirs: &KeyTable, own: &KeyTable) -> bool {
    let mut reads = 0;
    for (key, stamp) in own.keys.iter().filter(|(_, stamp)| !stamp.has_lease) {
        // `sides::compare` has judged two values of the same write.
        if theirs.keys.get(key).is_some_and(|other| {
            other.value == stamp.value
                || (other.create_revision, other.version) == (stamp.create_revision, stamp.version)
        }) {
            continue;
        }
        let Some(pool) = member else { return false };
        let mut revision = theirs.revision;
        loop {
            reads += 1;
            let request = RangeRequest { key: key.clone().into(), revision, ..Default::default() };
            let page = Pages::of_request(&request).gently(1, PAGE_BYTES).next(pool).await;
            match page.ok().flatten().as_deref() {
                Some([pair]) if digest(&pair.value) == stamp.value => break,
                // A copy that has missed writes counts fewer versions, never more.
                Some([pair]) if pair.version > stamp.version && reads < PAST_READS_MOST => {
                    revision = pair.mod_revision - 1
                }
                _ => return false,
            }
        }
    }
    true
}

pub async fn compare(copies: Vec<Contents>) -> Vec<Side> {
    let (readings, members): (Vec<_>, Vec<_>) =
        copies.into_iter().map(|copy| (copy.reading, copy.member)).unzip();
    let mut sides = sides::compare(&readings);
    for (side, own) in sides.iter_mut().zip(&readings) {
        for (other, member) in readings.iter().zip(&members) {
            if let (Some(table), Some(theirs)) = (&own.table, &other.table)
                && other.members.iter().any(|name| side.contained_in.contains(name))
                && tokio::time::timeout(KEYS_WITHIN, has_held(member.as_ref(), theirs, table)).await
                    != Ok(true)
            {
                side.contained_in.retain(|name| !other.members.contains(name));
            }
        }
    }
    sides
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn more_writes_of_a_key_do_not_show_that_a_value_was_among_them() {
        let copy = |name: &str, create_revision, version, value| {
            let common = Stamp { create_revision: 2, version: 1, has_lease: false, value: 0 };
            let keys = [
                (b"a".to_vec(), common),
                (b"b".to_vec(), Stamp { create_revision, version, value, ..common }),
            ];
            let table = Some(KeyTable { revision: 9, keys: keys.into() });
            Contents::from(Reading { members: vec![name.into()], table, ..Reading::default() })
        };
        for (created, value, is_contained) in [(3, 1, true), (3, 2, false), (5, 2, false)] {
            let sides = compare(vec![copy("n1", created, 1, value), copy("n2", 3, 2, 1)]).await;
            assert_eq!(sides[0].contained_in == ["n2"], is_contained);
        }
    }
}
