//! Turns earlier versions of keys into the edits that write them again.

use super::{Content, KeyEdit, PastVersion};
use client::keys::read_all;
use client::{Failure, Pool};
use proto::etcdserverpb::RangeRequest;
use std::collections::HashMap;

/// The changes that write earlier versions again. Leases that have expired are left out.
pub async fn edits(
    pool: &Pool,
    versions: &[PastVersion],
    replace: bool,
) -> Result<Vec<KeyEdit>, Failure> {
    let read = |key: &[u8], revision| RangeRequest {
        key: key.to_vec().into(),
        revision,
        ..RangeRequest::default()
    };
    let old: Vec<_> = versions.iter().map(|it| read(&it.key, it.revision)).collect();
    let now: Vec<_> = versions.iter().map(|it| read(&it.key, 0)).collect();
    let (old, now) = (read_all(pool, &old).await?, read_all(pool, &now).await?);
    let mut leases = HashMap::new();
    let mut edits = Vec::new();
    for (old, now) in old.into_iter().zip(now) {
        let (old, now) = (old.kvs.into_iter().next(), now.kvs.into_iter().next());
        let Some(old) = old.filter(|_| replace || now.is_none()) else { continue };
        let mut lease = now.as_ref().map_or(old.lease, |now| now.lease);
        if now.is_none() && lease != 0 && !has_lease(pool, lease, &mut leases).await? {
            lease = 0;
        }
        let content = Content { value: old.value.to_vec(), lease };
        let expect = now.map_or(0, |now| now.mod_revision);
        edits.push(KeyEdit { key: old.key.to_vec(), expect, new: Some(content) });
    }
    Ok(edits)
}

/// Whether a lease exists. `known` has the answers so far.
async fn has_lease(
    pool: &Pool,
    lease: i64,
    known: &mut HashMap<i64, bool>,
) -> Result<bool, Failure> {
    if let Some(exists) = known.get(&lease) {
        return Ok(*exists);
    }
    let exists = client::keys::lease(pool, lease).await?.0 > 0;
    known.insert(lease, exists);
    Ok(exists)
}
