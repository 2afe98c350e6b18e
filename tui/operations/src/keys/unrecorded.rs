//! Writes that are kept out of the journal.
//!
//! Invariant: each is the single request that etcdctl sends. Nothing is saved, and nothing is repeated.

use client::key_range::{KeyRange, first_part};
use client::keys::kv;
use client::{Failure, Pool, kubernetes};
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
};

use super::{RESPONSE_WITHIN, range};
use crate::edits::EditPreview;

fn with_doubt(failure: Failure) -> Failure {
    if failure.kind.may_have_applied() {
        return Failure::new(failure.kind, format!("{failure}: it may or may not have been done"));
    }
    failure
}

pub async fn put_unrecorded(pool: &Pool, request: PutRequest) -> Result<PutResponse, Failure> {
    pool.within(RESPONSE_WITHIN, kv(pool.any()?).put(request)).await.map_err(with_doubt)
}

pub async fn delete_unrecorded(
    pool: &Pool,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Failure> {
    pool.within(RESPONSE_WITHIN, kv(pool.any()?).delete_range(request)).await.map_err(with_doubt)
}

/// Counts the keys for the guards, without reading their values.
pub async fn plan_deletion(pool: &Pool, keys: &KeyRange) -> Result<EditPreview, Failure> {
    let count = async |KeyRange { start, end }| {
        let request = RangeRequest {
            key: start.into(),
            range_end: end.into(),
            count_only: true,
            ..RangeRequest::default()
        };
        range(pool, &request).await.map(|response| response.count.unsigned_abs())
    };
    let mut plan = EditPreview { deleted: count(keys.clone()).await?, ..EditPreview::default() };
    for root in kubernetes::ROOTS {
        if let Some(part) = first_part(&[KeyRange::of_prefix(root)], &keys.start, &keys.end) {
            plan.of_kubernetes += count(part).await?;
        }
    }
    Ok(plan)
}
