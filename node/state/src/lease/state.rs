//! The replicated state of leases: their TTLs and the keys attached to them.
//!
//! # Invariant
//! A lease has the keys whose current versions name it: `mvcc` detaches and attaches them.
//! All methods depend only on the state and their arguments. Leases are iterated by id and keys in
//! order, so that all members write the same snapshot and delete keys in the same order.
//!
//! The keys of a revoked lease are deleted by `mvcc::delete_keys`, at one revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{LeaseError, MAXIMUM_TTL};
use crate::mvcc::LeaseAttachments;

/// All leases of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    leases: BTreeMap<i64, Lease>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Lease {
    ttl: i64,
    /// Remaining TTL at the last checkpoint in seconds; 0 if there is none or it was cleared.
    remaining_ttl: i64,
    keys: BTreeSet<Arc<[u8]>>,
}

impl Lease {
    fn new(ttl: i64) -> Self {
        Self { ttl, remaining_ttl: 0, keys: BTreeSet::new() }
    }
}

impl Leases {
    pub fn new() -> Self {
        Self::default()
    }

    /// Restores the leases that [`Leases::export`] returned. Their keys are attached afterwards
    /// from the current values, with [`Leases::attach`].
    pub fn restore(leases: impl IntoIterator<Item = (i64, i64)>) -> Self {
        let leases = leases.into_iter().map(|(id, ttl)| (id, Lease::new(ttl)));
        Self { leases: leases.collect() }
    }

    /// All leases with their granted TTL, by id.
    pub fn export(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.leases.iter().map(|(id, lease)| (*id, lease.ttl))
    }

    /// Creates a lease of `ttl` seconds.
    pub fn grant(&mut self, id: i64, ttl: i64) -> Result<(), LeaseError> {
        // In a put, lease id 0 means "no lease".
        if id == 0 {
            return Err(LeaseError::NotFound);
        }
        if ttl > MAXIMUM_TTL {
            return Err(LeaseError::TtlTooLarge);
        }
        if self.exists(id) {
            return Err(LeaseError::Exists);
        }
        self.leases.insert(id, Lease::new(ttl));
        Ok(())
    }

    /// Removes a lease and returns its keys, sorted, which the caller must delete; `None` if the
    /// lease does not exist.
    pub fn revoke(&mut self, id: i64) -> Option<Vec<Arc<[u8]>>> {
        Some(self.leases.remove(&id)?.keys.into_iter().collect())
    }

    /// Whether the lease exists; false for id 0.
    pub fn exists(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Attaches `key` to the lease. The caller has detached it from its previous one.
    /// Does nothing if the lease does not exist: callers check [`Leases::exists`] first.
    pub fn attach(&mut self, id: i64, key: &Arc<[u8]>) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        lease.keys.insert(key.clone());
    }

    /// Detaches `key` from the lease, if it is attached to this one.
    pub fn detach(&mut self, id: i64, key: &Arc<[u8]>) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.keys.remove(key);
        }
    }

    /// The granted TTL in seconds.
    pub fn ttl(&self, id: i64) -> Option<i64> {
        self.leases.get(&id).map(|lease| lease.ttl)
    }

    /// Sets the checkpoint of a lease: its remaining TTL in seconds, or 0 to clear it. False if the
    /// lease does not exist.
    pub fn checkpoint(&mut self, id: i64, left: i64) -> bool {
        let Some(lease) = self.leases.get_mut(&id) else { return false };
        lease.remaining_ttl = left.clamp(0, lease.ttl.max(0));
        true
    }

    /// The remaining TTL at the last checkpoint.
    pub fn remaining_ttl(&self, id: i64) -> Option<i64> {
        self.leases.get(&id).map(|lease| lease.remaining_ttl).filter(|left| *left > 0)
    }

    /// Leases with a checkpoint, and their remaining TTL.
    pub fn checkpoints(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.leases
            .iter()
            .filter(|(_, lease)| lease.remaining_ttl > 0)
            .map(|(id, lease)| (*id, lease.remaining_ttl))
    }

    /// The keys attached to the lease, sorted; `None` if it does not exist.
    pub fn keys(&self, id: i64) -> Option<impl DoubleEndedIterator<Item = &Arc<[u8]>>> {
        self.leases.get(&id).map(|lease| lease.keys.iter())
    }

    /// Ids of all leases, sorted.
    pub fn list(&self) -> impl Iterator<Item = i64> + '_ {
        self.leases.keys().copied()
    }

    pub fn len(&self) -> usize {
        self.leases.len()
    }

    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }
}

impl LeaseAttachments for Leases {
    fn exists(&self, lease: i64) -> bool {
        Self::exists(self, lease)
    }

    fn attach(&mut self, lease: i64, key: &Arc<[u8]>) {
        Self::attach(self, lease, key);
    }

    fn detach(&mut self, lease: i64, key: &Arc<[u8]>) {
        Self::detach(self, lease, key);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(text: &str) -> Arc<[u8]> {
        Arc::from(text.as_bytes())
    }

    #[test]
    fn refusals() {
        let mut leases = Leases::new();
        assert_eq!(leases.grant(0, 5), Err(LeaseError::NotFound));
        assert_eq!(leases.grant(7, MAXIMUM_TTL + 1), Err(LeaseError::TtlTooLarge));
        assert_eq!(leases.grant(7, MAXIMUM_TTL), Ok(()));
        assert_eq!(leases.grant(7, 5), Err(LeaseError::Exists));
        assert_eq!(leases.grant(7, MAXIMUM_TTL + 1), Err(LeaseError::TtlTooLarge));
        assert_eq!(leases.grant(-7, 5), Ok(()), "a negative id is an id");
        assert_eq!(leases.ttl(7), Some(MAXIMUM_TTL));
        assert_eq!(leases.revoke(8), None);
    }

    #[test]
    fn revoking_returns_sorted_keys_and_detaches_them() {
        let mut leases = Leases::new();
        leases.grant(1, 5).unwrap();
        for text in ["b", "a", "c", "a"] {
            leases.attach(1, &key(text));
        }
        assert_eq!(leases.revoke(1), Some(vec![key("a"), key("b"), key("c")]));
        leases.detach(1, &key("a"));
        assert_eq!(leases, Leases::new());
    }

    #[test]
    fn attaching_to_a_missing_lease_does_nothing() {
        let mut leases = Leases::new();
        leases.grant(1, 5).unwrap();
        leases.attach(1, &key("a"));
        let before = leases.clone();
        leases.attach(2, &key("a"));
        assert_eq!(leases, before);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Grant(i64, i64),
        Revoke(i64),
        Attach(i64, u8),
        Detach(i64, u8),
        Snapshot,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..5i64, 1..100i64).prop_map(|(id, ttl)| Step::Grant(id, ttl)),
            (0..5i64).prop_map(Step::Revoke),
            (0..5i64, 0..6u8).prop_map(|(id, key)| Step::Attach(id, key)),
            (0..5i64, 0..6u8).prop_map(|(id, key)| Step::Detach(id, key)),
            Just(Step::Snapshot),
        ]
    }

    proptest! {
        /// The model consists of two lists: leases, and (key, lease) pairs.
        #[test]
        fn agrees_with_a_list_of_pairs(steps in proptest::collection::vec(step(), 0..60)) {
            let mut leases = Leases::new();
            let mut granted: Vec<(i64, i64)> = Vec::new();
            let mut pairs: Vec<(u8, i64)> = Vec::new();
            for step in steps {
                let known = |granted: &[(i64, i64)], id| granted.iter().any(|(g, _)| *g == id);
                match step {
                    Step::Grant(id, ttl) => {
                        let fine = id != 0 && !known(&granted, id);
                        prop_assert_eq!(leases.grant(id, ttl).is_ok(), fine);
                        if fine {
                            granted.push((id, ttl));
                        }
                    }
                    Step::Revoke(id) => {
                        let mut keys: Vec<Arc<[u8]>> = pairs.iter().filter(|(_, l)| *l == id)
                            .map(|(k, _)| Arc::from([*k].as_slice())).collect();
                        keys.sort();
                        let expected = known(&granted, id).then_some(keys);
                        prop_assert_eq!(leases.revoke(id), expected);
                        granted.retain(|(g, _)| *g != id);
                        pairs.retain(|(_, l)| *l != id);
                    }
                    Step::Attach(id, key) => {
                        leases.attach(id, &Arc::from([key].as_slice()));
                        if known(&granted, id) {
                            pairs.retain(|pair| *pair != (key, id));
                            pairs.push((key, id));
                        }
                    }
                    Step::Detach(id, key) => {
                        leases.detach(id, &Arc::from([key].as_slice()));
                        pairs.retain(|pair| *pair != (key, id));
                    }
                    Step::Snapshot => {
                        let mut restored = Leases::restore(leases.export());
                        for (key, id) in &pairs {
                            restored.attach(*id, &Arc::from([*key].as_slice()));
                        }
                        prop_assert_eq!(&restored, &leases);
                        leases = restored;
                    }
                }
                for id in leases.list() {
                    let keys: Vec<u8> = leases.keys(id).unwrap().map(|key| key[0]).collect();
                    let mut expected: Vec<u8> =
                        pairs.iter().filter(|(_, l)| *l == id).map(|(k, _)| *k).collect();
                    expected.sort();
                    prop_assert_eq!(keys, expected);
                }
                granted.sort();
                prop_assert_eq!(leases.export().collect::<Vec<_>>(), granted.clone());
            }
        }
    }
}
