//! Puts objects of Kubernetes back so that its controllers leave them there.
//!
//! | module | what it does |
//! |---|---|
//! | `namespace` | finds the keys of a namespace, and the revision before its deletion |
//! | `hazards` | finds what the controllers would delete or lose |
//! | `order` | sorts the changes into transactions |
//!
//! Invariant: an edit that writes objects is reported as complete only after they were read again.

mod hazards;
mod namespace;
mod order;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::key_range::{KeyRange, prefix_end};
use client::kubernetes::{self, Metadata, ObjectKey, Owner};
use client::pool::OPERATIONS_MOST;
use client::{Failure, Pool};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use super::key_change::KeyChange;
use super::plan::Planner;
use super::saved_file::Reader;
use super::{KeySample, REPORT_EVERY, disk_failure};
use hazards::{Hazard, Hazards};

/// The namespace controller waits five seconds before it deletes anything.
const WATCHED_FOR: Duration = Duration::from_secs(7);

/// Their controllers create other objects.
const WORKLOADS: [&str; 8] = [
    "deployments",
    "replicasets",
    "statefulsets",
    "daemonsets",
    "jobs",
    "cronjobs",
    "controllers",
    "pods",
];

/// A change without its values.
#[derive(Default)]
struct Object {
    key: Vec<u8>,
    /// In the saved file.
    offset: u64,
    size: usize,
    existed: bool,
    is_deletion: bool,
    replaced: Option<Metadata>,
    metadata: Option<Metadata>,
    encryption_key: Option<String>,
}

impl Object {
    fn of(change: &KeyChange, offset: u64) -> Self {
        let mut object = Self {
            key: change.before.key.to_vec(),
            offset,
            size: change.size(),
            existed: change.existed(),
            is_deletion: change.after.is_none(),
            ..Self::default()
        };
        if kubernetes::is_of_kubernetes(&object.key) {
            object.replaced = Metadata::of(&change.before.value);
            if let Some(after) = &change.after {
                object.metadata = Metadata::of(&after.value);
                object.encryption_key = kubernetes::encryption_key(&after.value);
            }
        }
        object
    }

    fn name(&self) -> ObjectKey<'_> {
        ObjectKey::of(&self.key).unwrap_or_default()
    }

    fn uid(&self) -> Option<&str> {
        Some(&self.metadata.as_ref()?.uid)
    }

    /// The uid of the object that is deleted, or replaced by another one.
    fn ousted_uid(&self) -> Option<&str> {
        Some(self.replaced.as_ref()?.uid.as_str()).filter(|uid| Some(*uid) != self.uid())
    }

    fn is_new(&self) -> bool {
        !self.is_deletion && (!self.existed || self.ousted_uid().is_some())
    }

    fn is_claim(&self) -> bool {
        self.name().resource == "persistentvolumeclaims"
    }

    fn owners(&self) -> &[Owner] {
        self.metadata.as_ref().map_or(&[], |metadata| &metadata.owners)
    }
}

/// Controllers create these as soon as the namespace exists.
fn is_in_every_namespace(key: ObjectKey<'_>) -> bool {
    matches!(
        (key.resource, key.name),
        ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt")
    )
}

/// Whether controllers derive such objects from others, so that their version is as good as the old one.
pub fn is_derived(key: &[u8]) -> bool {
    let derived = [
        "replicasets",
        "controllerrevisions",
        "endpointslices",
        "services/endpoints",
        "events",
        "leases",
        "masterleases",
    ];
    ObjectKey::of(key)
        .is_some_and(|key| derived.contains(&key.resource) || is_in_every_namespace(key))
}

async fn first_keys(
    pool: &Pool,
    range: KeyRange,
    revision: i64,
    limit: i64,
) -> Result<Vec<KeyValue>, Failure> {
    let Some(KeyRange { start, end }) = pool.readable_part(&range.start, &range.end) else {
        return Ok(Vec::new());
    };
    let request = RangeRequest {
        key: start.into(),
        range_end: end.into(),
        revision,
        limit,
        ..RangeRequest::default()
    };
    Ok(client::keys::read_all(pool, &[request]).await?.remove(0).kvs)
}

/// The prefixes of all resources that have objects. It reads one key of each.
async fn resources(pool: &Pool, revision: i64) -> Result<Vec<Vec<u8>>, Failure> {
    let mut prefixes = Vec::new();
    for root in kubernetes::ROOTS {
        let mut rest = KeyRange::of_prefix(root);
        while let Some(first) = first_keys(pool, rest.clone(), revision, 1).await?.pop() {
            let prefix = kubernetes::prefix(&first.key);
            rest.start = prefix.map_or_else(|| [&first.key[..], &[0]].concat(), prefix_end);
            prefixes.extend(prefix.map(<[u8]>::to_vec));
        }
    }
    Ok(prefixes)
}

impl Planner<'_> {
    fn keep_completed_jobs(&mut self, objects: &mut Vec<Object>) {
        let would_rerun = |object: &mut Object| match (&object.replaced, &object.metadata) {
            (Some(now), Some(old)) => {
                now.uid == old.uid && now.is_completed_job && !old.is_completed_job
            }
            _ => false,
        };
        let mut jobs = KeySample::default();
        objects.extract_if(.., would_rerun).for_each(|job| jobs.add(&job.key));
        if jobs.count > 0 {
            self.preview.warnings.push(format!("these Jobs have completed since, and are left alone so that they do not run again: {jobs}"));
        }
    }

    /// Checks the planned changes, and plans them again in a safe order. Of a namespace, objects
    /// whose owners are gone are left out.
    pub async fn arrange_for_controllers(&mut self, is_namespace: bool) -> Result<(), Failure> {
        let unreadable = |error: io::Error| disk_failure("read", &error);
        let (mut planned, mut objects, mut offset) = (self.restart()?, Vec::new(), 0);
        while let Some(change) = planned.next() {
            objects.push(Object::of(&change.map_err(unreadable)?, offset));
            offset = planned.offset();
            tokio::task::consume_budget().await;
        }
        self.keep_completed_jobs(&mut objects);
        let mut hazards = Hazards::new(self.pool);
        let mut is_orphan = hazards.orphans(&objects).await?.into_iter();
        objects.retain(|object| {
            if is_orphan.next() != Some(true) {
                return true;
            }
            let is_missed =
                !is_derived(&object.key) && object.owners().iter().any(|owner| owner.kind != "Pod");
            if is_missed
                && (self.choices.ignores_controllers
                    || !is_namespace
                    || object.name().is_namespace())
            {
                hazards.add_orphan(object);
                return true;
            }
            if is_missed {
                self.preview.orphans.add(&object.key);
            }
            !is_namespace
        });
        let order = order::order(&objects, self.pool.operations_most());
        order.raced.iter().for_each(|position| hazards.add(Hazard::Raced, &objects[*position].key));
        hazards.examine(&objects).await?;
        hazards.judge(self.choices.ignores_controllers, &mut self.preview).await?;
        for position in order.positions {
            self.count_and_save(&planned.read_at(objects[position].offset).map_err(unreadable)?)?;
            tokio::task::consume_budget().await;
        }
        self.preview.is_watched = objects
            .iter()
            .any(|object| object.metadata.is_some() || object.encryption_key.is_some());
        self.schedule.breaks = Some(order.breaks);
        self.schedule.concurrent = order.concurrent;
        Ok(())
    }
}

/// Waits for the controllers. Returns the objects of a saved file that they have deleted after `revision`.
pub async fn deleted_again(
    pool: &Pool,
    saved: &Path,
    revision: i64,
    stop: &AtomicBool,
) -> Result<KeySample, Failure> {
    let began = tokio::time::Instant::now();
    while began.elapsed() < WATCHED_FOR {
        if stop.load(Ordering::Relaxed) {
            return Err(Failure::local("you stopped the wait"));
        }
        tokio::time::sleep(REPORT_EVERY).await;
    }
    let unreadable = |error: io::Error| disk_failure("read", &error);
    let (mut changes, mut deleted) =
        (Reader::open(saved).map_err(unreadable)?.peekable(), KeySample::default());
    while changes.peek().is_some() {
        let mut written = Vec::new();
        for change in changes.by_ref().take(OPERATIONS_MOST) {
            written.extend(change.map_err(unreadable)?.after.filter(|after| {
                kubernetes::is_of_kubernetes(&after.key)
                    && after.lease == 0
                    && !is_derived(&after.key)
                    && !is_owned_pod(after)
                    && !is_completed_job(after)
            }));
        }
        let present =
            client::keys::versions(pool, written.iter().map(|pair| &pair.key[..]).collect())
                .await?;
        for (pair, now) in written.iter().zip(present) {
            if !now.is_some_and(|now| has_stayed(pair, &now, revision)) {
                deleted.add(&pair.key);
            }
        }
    }
    Ok(deleted)
}

/// A controller may replace an object before the edit ends at `revision`. Then only the uid shows it.
fn has_stayed(written: &KeyValue, now: &KeyValue, revision: i64) -> bool {
    let has_other_uid = match (Metadata::of(&written.value), Metadata::of(&now.value)) {
        (Some(written), Some(now)) => written.uid != now.uid,
        _ => false,
    };
    !has_other_uid && now.create_revision <= revision && !Metadata::is_terminating(&now.value)
}

/// Kubernetes rightly deletes one whose time to live has passed.
fn is_completed_job(pair: &KeyValue) -> bool {
    Metadata::of(&pair.value).is_some_and(|metadata| metadata.is_completed_job)
}

fn is_owned_pod(pair: &KeyValue) -> bool {
    ObjectKey::of(&pair.key).is_some_and(|key| key.resource == "pods")
        && Metadata::of(&pair.value).is_some_and(|metadata| !metadata.owners.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_was_replaced_during_the_edit_has_not_stayed() {
        let object = |uid: &str| KeyValue {
            value: format!(r#"{{"metadata":{{"uid":"{uid}"}}}}"#).into(),
            create_revision: 5,
            ..KeyValue::default()
        };
        assert!(has_stayed(&object("old"), &object("old"), 9));
        assert!(!has_stayed(&object("old"), &object("new"), 9));
    }
}
