//! Plans to put keys back as they were: at a revision, or in a snapshot.

use super::key_change::KeyChange;
use super::plan::Planner;
use super::{Content, Extent, Progress};
use client::key_range::KeyRange;
use client::keys::{read_all, versions};
use client::pages::Pages;
use client::{Failure, Pool};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

impl Planner<'_> {
    /// A key that exists keeps its lease. One that comes back gets its old lease, if that still exists.
    pub async fn add_old_version(
        &mut self,
        source: &Pool,
        old: &KeyValue,
        now: Option<KeyValue>,
    ) -> Result<(), Failure> {
        let lease = now.as_ref().map_or(old.lease, |now| now.lease);
        let content = Content { value: old.value.to_vec(), lease };
        self.add_from(source, KeyChange::new(&old.key, now, Some(content))).await
    }

    pub async fn put_back(
        &mut self,
        source: &Pool,
        (ranges, revision): (&[KeyRange], i64),
        extent: Extent,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let mut pages = Pages::new(ranges.to_vec(), revision);
        // The pages count only the ranges that they have begun.
        let single_keys = ranges.iter().filter(|range| range.prefix().is_none()).count() as u64;
        let mut seen = 0;
        while let Some(old) = pages.next(source).await? {
            let now = versions(self.pool, old.iter().map(|kv| &kv.key[..]).collect()).await?;
            for (old, now) in old.iter().zip(now) {
                if now.is_none() || extent != Extent::Missing {
                    self.add_old_version(source, old, now).await?;
                }
            }
            seen += old.len() as u64;
            progress.report(seen, pages.total.max(single_keys)).await;
        }
        self.preview.partial |= pages.partial;
        self.preview.found_none = seen == 0 && !pages.partial;
        match extent {
            // A mistyped prefix or the wrong file would delete all.
            Extent::Exact if seen == 0 => {
                Err(Failure::local("there were no such keys: nothing can be put back"))
            }
            Extent::Exact => self.delete_newer(source, ranges, pages.revision).await,
            Extent::Missing | Extent::Changed => Ok(()),
        }
    }

    /// Plans to delete the keys that `source` does not have at the revision.
    pub async fn delete_newer(
        &mut self,
        source: &Pool,
        ranges: &[KeyRange],
        revision: i64,
    ) -> Result<(), Failure> {
        let mut pages = Pages::new(ranges.to_vec(), 0);
        while let Some(now) = pages.next(self.pool).await? {
            let count = |kv: &KeyValue| RangeRequest {
                key: kv.key.clone(),
                revision,
                count_only: true,
                ..Default::default()
            };
            let old = read_all(source, &now.iter().map(count).collect::<Vec<_>>()).await?;
            for (before, _) in now.into_iter().zip(old).filter(|(_, old)| old.count == 0) {
                self.add(KeyChange { before, after: None }).await?;
            }
        }
        self.preview.partial |= pages.partial;
        Ok(())
    }
}
