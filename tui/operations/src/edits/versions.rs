//! Turns earlier versions of keys into the edits that write them again.

use super::{Content, KeyEdit, PastVersion};
use client::keys::read_all;
use client::{Failure, Pool};
use proto::etcdserverpb::RangeRequest;

/// The changes that write earlier versions again.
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
    let mut edits = Vec::new();
    for (old, now) in old.into_iter().zip(now) {
        let (old, now) = (old.kvs.into_iter().next(), now.kvs.into_iter().next());
        let Some(old) = old.filter(|_| replace || now.is_none()) else { continue };
        let lease = now.as_ref().map_or(old.lease, |now| now.lease);
        let content = Content { value: old.value.to_vec(), lease };
        let expect = now.map_or(0, |now| now.mod_revision);
        edits.push(KeyEdit { key: old.key.to_vec(), expect, new: Some(content) });
    }
    Ok(edits)
}
