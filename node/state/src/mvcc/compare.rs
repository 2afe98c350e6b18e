//! The compares of a transaction.
//!
//! All compares, including those of nested transactions, are evaluated on the state before the
//! transaction's first write. A missing key compares like a version whose fields are all zero, so
//! `version == 0` tests for absence. Only a value compare always fails on a missing key, which
//! distinguishes it from a key with an empty value. On a range, the compare must succeed for every
//! key in it.

use std::cmp::Ordering;

use proto::etcdserverpb::Compare;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use super::key_range::KeyRange;
use super::{Fields, Kv};

/// Whether all compares succeed.
pub(super) fn all_hold(kv: &Kv, compares: &[Compare]) -> bool {
    compares.iter().all(|compare| holds(kv, compare))
}

fn holds(kv: &Kv, compare: &Compare) -> bool {
    let keys = KeyRange::new(&compare.key, &compare.range_end);
    let mut versions = kv.key_indexes(&keys).filter_map(|key_index| key_index.current()).peekable();
    if versions.peek().is_none() {
        let of_value = compare.target == CompareTarget::Value as i32;
        return !of_value && holds_for(compare, None);
    }
    versions.all(|version| holds_for(compare, Some(version.fields())))
}

fn holds_for(compare: &Compare, version: Option<Fields<'_>>) -> bool {
    let ordering = order(compare, version);
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        // etcd treats an unknown compare result as success, and all replicas must agree.
        Err(_) => true,
    }
}

/// Compares the stored value with the operand. An operand that does not match the target counts as
/// zero or empty.
fn order(compare: &Compare, version: Option<Fields<'_>>) -> Ordering {
    let stored = |field: fn(Fields<'_>) -> i64| version.map_or(0, field);
    match (CompareTarget::try_from(compare.target), compare.target_union.as_ref()) {
        (Ok(CompareTarget::Version), operand) => stored(|kv| kv.version).cmp(match operand {
            Some(TargetUnion::Version(wanted)) => wanted,
            _ => &0,
        }),
        (Ok(CompareTarget::Create), operand) => {
            stored(|kv| kv.create_revision).cmp(match operand {
                Some(TargetUnion::CreateRevision(wanted)) => wanted,
                _ => &0,
            })
        }
        (Ok(CompareTarget::Mod), operand) => stored(|kv| kv.mod_revision).cmp(match operand {
            Some(TargetUnion::ModRevision(wanted)) => wanted,
            _ => &0,
        }),
        (Ok(CompareTarget::Lease), operand) => stored(|kv| kv.lease).cmp(match operand {
            Some(TargetUnion::Lease(wanted)) => wanted,
            _ => &0,
        }),
        (Ok(CompareTarget::Value), operand) => {
            version.map_or(&[][..], |kv| kv.value).cmp(match operand {
                Some(TargetUnion::Value(wanted)) => wanted,
                _ => &[],
            })
        }
        (Err(_), _) => Ordering::Equal,
    }
}
