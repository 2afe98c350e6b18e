//! Plans to put a namespace back, with its objects of all resources.
//!
//! Invariant: events, pods with an owner, and objects that were already terminating stay away.

use client::key_range::KeyRange;
use client::kubernetes::{self, Metadata, ObjectKey};
use client::pages::Pages;
use client::{Failure, FailureKind, Pool};
use proto::mvccpb::KeyValue;

use super::{first_keys, is_derived, is_owned_pod, resources};
use crate::edits::plan::Planner;
use crate::edits::{Extent, Progress};
use crate::history::{self, Older};

async fn version(source: &Pool, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Failure> {
    Ok(first_keys(source, KeyRange::of_permission(key, &[]), revision, 1).await?.pop())
}

/// The revision before the last deletion of a namespace began, if the history still has it.
async fn before_deletion(source: &Pool, key: &[u8]) -> Result<Option<i64>, Failure> {
    let mut from = None;
    let mut revision = match version(source, key, 0).await? {
        Some(now) if Metadata::is_terminating(&now.value) => now.mod_revision - 1,
        _ => loop {
            let found = history::key_history(source, key, from, false).await?;
            match (found.versions.iter().find(|version| version.deleted), found.older) {
                (Some(deletion), _) => break deletion.meta.mod_revision - 1,
                (None, Older::Unread(position)) => from = Some(position),
                (None, _) => return Ok(None),
            }
        },
    };
    loop {
        match version(source, key, revision).await {
            Ok(Some(old)) if Metadata::is_terminating(&old.value) => {
                revision = old.mod_revision - 1
            }
            Ok(Some(_)) => return Ok(Some(revision)),
            Err(failure) if failure.kind != FailureKind::Compacted => return Err(failure),
            Ok(None) | Err(_) => return Ok(None),
        }
    }
}

/// Whether the present object only has the name of the old one.
fn is_another(old: &KeyValue, now: &KeyValue) -> bool {
    match (Metadata::of(&old.value), Metadata::of(&now.value)) {
        (Some(old), Some(now)) => old.uid != now.uid,
        _ => old.value != now.value && old.create_revision != now.create_revision,
    }
}

impl Planner<'_> {
    /// The key of the namespace, and the revision to read. A snapshot that has it is read as it is.
    async fn find_namespace(
        &self,
        source: &Pool,
        name: &str,
        revision: Option<i64>,
    ) -> Result<(Vec<u8>, i64), Failure> {
        let is_snapshot = !std::ptr::eq(source, self.pool);
        for key in kubernetes::under_roots(&format!("namespaces/{name}")) {
            let found = match (version(source, &key, revision.unwrap_or(0)).await?, revision) {
                (Some(_), Some(revision)) => Some(revision),
                (None, Some(_)) => None,
                (Some(last), None) if is_snapshot && !Metadata::is_terminating(&last.value) => {
                    Some(0)
                }
                (_, None) => before_deletion(source, &key).await?,
            };
            if let Some(revision) = found {
                return Ok((key, revision));
            }
        }
        Err(Failure::local(match (revision, is_snapshot) {
            (None, false) => format!(
                "the history since the last compaction has no deletion of a namespace {name}: check the name, or name a backup with --snapshot"
            ),
            _ => format!(
                "there was no namespace {name} then, or it was terminating: check the name, or choose an earlier time"
            ),
        }))
    }

    pub async fn put_back_namespace(
        &mut self,
        source: &Pool,
        (name, revision): (&str, Option<i64>),
        extent: Extent,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let (key, revision) = self.find_namespace(source, name, revision).await?;
        let ranges = |resources: Vec<Vec<u8>>, skipped: &[&str]| -> Vec<KeyRange> {
            let kept = resources
                .into_iter()
                .filter(|prefix| !skipped.contains(&kubernetes::name(prefix).as_str()));
            kept.map(|prefix| KeyRange::of_prefix(&[&prefix, name.as_bytes(), b"/"].concat()))
                .collect()
        };
        let mut wanted = ranges(resources(source, revision).await?, &["events"]);
        wanted.push(KeyRange::of_permission(&key, &[]));
        let (mut pages, mut seen) = (Pages::new(wanted, revision), 0);
        while let Some(mut page) = pages.next(source).await? {
            seen += page.len() as u64;
            page.retain(|old| {
                old.key == key || !is_owned_pod(old) && !Metadata::is_terminating(&old.value)
            });
            let present =
                client::keys::versions(self.pool, page.iter().map(|old| &old.key[..]).collect())
                    .await?;
            for (old, now) in page.iter().zip(present) {
                match now {
                    Some(now)
                        if extent == Extent::Missing && !Metadata::is_terminating(&now.value) =>
                    {
                        self.leave_alone(old, &now)
                    }
                    now => self.add_old_version(source, old, now).await?,
                }
            }
            progress.report(seen, pages.total).await;
        }
        self.preview.partial |= pages.partial;
        self.preview.title += &format!(" as of revision {}", pages.revision);
        if self.preview.refused.count > 0 {
            self.preview.warnings.push("objects that were created again are left alone: to get an old one, delete the new one with kubectl and repeat this; deleting a claim can delete the data of its volume".to_owned());
        }
        if extent == Extent::Exact {
            let present = ranges(resources(self.pool, 0).await?, &["events", "pods"]);
            self.delete_newer(source, &present, pages.revision).await?;
        }
        Ok(())
    }

    fn leave_alone(&mut self, old: &KeyValue, now: &KeyValue) {
        let is_namespace = ObjectKey::of(&old.key).is_some_and(|key| key.is_namespace());
        if is_another(old, now) && !is_namespace && !is_derived(&old.key) {
            self.preview.refused.add(&old.key);
        } else {
            self.preview.same += 1;
        }
    }
}
