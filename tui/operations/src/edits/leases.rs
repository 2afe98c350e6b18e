//! New leases for keys that come back after their lease has expired.
//!
//! Invariant: such a key expires again, unless the user has chosen otherwise. Its lease has a new id, so
//! that a former holder cannot keep it alive and believe that it never lost its lock.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use client::{Failure, Pool};
use proto::etcdserverpb::LeaseGrantRequest;
use proto::etcdserverpb::lease_client::LeaseClient;

use super::ANSWER_WITHIN;
use super::key_change::KeyChange;
use super::plan::Planner;

/// etcd forgets the TTL of a lease when it expires. Only a snapshot still knows it.
const UNKNOWN_TTL: i64 = 60;

/// TTLs by id. A lease is granted when its first key is written.
#[derive(Default)]
pub struct NewLeases(HashMap<i64, i64>);

impl NewLeases {
    /// Grants those that the changes need. Returns whether there are any.
    pub async fn grant(&self, pool: &Pool, changes: &[KeyChange]) -> bool {
        let needed: HashMap<_, _> = changes
            .iter()
            .filter_map(|change| self.0.get_key_value(&change.after.as_ref()?.lease))
            .collect();
        let Ok(wire) = pool.any() else { return false };
        let mut grants = Vec::new();
        for (id, ttl) in &needed {
            let (mut client, request) =
                (LeaseClient::new(wire.clone()), LeaseGrantRequest { id: **id, ttl: **ttl });
            grants
                .push(async move { pool.within(ANSWER_WITHIN, client.lease_grant(request)).await });
        }
        // One may exist already. The next attempt of the transaction shows whether all do.
        futures::future::join_all(grants).await;
        !needed.is_empty()
    }
}

impl Planner<'_> {
    /// Replaces a lease that does not exist any more. `source` may know its TTL.
    pub async fn replace_expired_lease(
        &mut self,
        source: &Pool,
        change: &mut KeyChange,
    ) -> Result<(), Failure> {
        let Some(after) =
            change.after.as_mut().filter(|after| ![0, change.before.lease].contains(&after.lease))
        else {
            return Ok(());
        };
        let old = after.lease;
        after.lease = match self.leases.get(&old) {
            Some(known) => *known,
            None if client::keys::lease(self.pool, old).await?.0 > 0 => old,
            None if self.choices.drops_expired_leases => 0,
            None => {
                let granted = client::keys::lease(source, old).await?.1;
                let ttl = if granted > 0 { granted } else { UNKNOWN_TTL };
                let id = (RandomState::new().hash_one(old) >> 1) as i64 | 1;
                self.schedule.leases.0.insert(id, ttl);
                self.preview.expiring_within = self.preview.expiring_within.max(ttl.unsigned_abs());
                id
            }
        };
        self.leases.insert(old, after.lease);
        self.preview.leases_gone += u64::from(after.lease != old);
        if ![0, old].contains(&after.lease) {
            self.preview.expiring.add(&after.key);
        }
        Ok(())
    }
}
