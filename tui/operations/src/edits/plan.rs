//! Plans an edit: reads the present contents, and saves every change with what it replaces.

use super::etcdctl::FirstChanges;
use super::key_change::{KeyChange, revision};
use super::saved_file::{Reader, SavedFile, Writer};
use super::{Progress, disk_failure};
use crate::edits::{EditPreview, KeyEdit};
use crate::journal::{Journal, JournalEntry};
use client::key_range::KeyRange;
use client::keys::versions;
use client::pages::Pages;
use client::pool::OPERATIONS_MOST;
use client::{Failure, Pool};
use std::collections::HashMap;
use std::io;

/// How many of the changed keys a preview names.
const FIRST_KEYS: usize = 100;

pub struct Planner<'a> {
    pub pool: &'a Pool,
    writer: Writer,
    pub preview: EditPreview,
    pub first: FirstChanges,
    /// Keys with a later revision were written in the last minute.
    recent: Option<i64>,
    /// The leases that keys are to get, and whether they exist.
    leases: HashMap<i64, bool>,
}

impl<'a> Planner<'a> {
    pub fn new(pool: &'a Pool, writer: Writer, title: &str, recent: Option<i64>) -> Self {
        let preview = EditPreview {
            title: title.to_owned(),
            recent: recent.map(|_| 0),
            ..EditPreview::default()
        };
        let first = FirstChanges::default();
        Self { pool, writer, preview, first, recent, leases: HashMap::new() }
    }

    /// Ends the plan when all of it is on the disk.
    pub async fn finish(self) -> Result<(SavedFile, EditPreview), Failure> {
        let Self { writer, preview, .. } = self;
        let finished = tokio::task::spawn_blocking(move || writer.finish()).await;
        let finished = finished.unwrap_or_else(|error| Err(io::Error::other(error)));
        Ok((finished.map_err(|error| disk_failure("write", &error))?, preview))
    }

    /// Plans to delete the keys that some ranges have at a revision, or now if it is 0.
    pub async fn delete(
        &mut self,
        ranges: &[KeyRange],
        revision: i64,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let mut pages = Pages::new(ranges.to_vec(), revision);
        while let Some(kvs) = pages.next(self.pool).await? {
            for kv in kvs {
                self.add(KeyChange { before: kv, after: None }).await?;
            }
            progress.report(self.preview.total(), pages.total).await;
        }
        self.preview.partial |= pages.partial;
        Ok(())
    }

    /// Plans changes of keys that are still at the expected revision.
    pub async fn change(
        &mut self,
        edits: &[KeyEdit],
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        for (index, edits) in edits.chunks(OPERATIONS_MOST).enumerate() {
            let keys = edits.iter().map(|edit| edit.key.as_slice());
            let now = versions(self.pool, keys.collect()).await?;
            for (edit, now) in edits.iter().zip(now) {
                if revision(now.as_ref()) == edit.expect {
                    self.add(KeyChange::new(&edit.key, now, edit.new.clone())).await?;
                } else {
                    self.preview.refused.add(&edit.key);
                }
            }
            progress.report(((index + 1) * OPERATIONS_MOST) as u64, edits.len() as u64).await;
        }
        Ok(())
    }

    /// Plans to undo the changes of a journal entry. Keys that were written since are left alone,
    /// unless those writes are undone. `entries` are all of the cluster.
    pub async fn undo(
        &mut self,
        journal: &Journal,
        (entry, entries): (&JournalEntry, &[JournalEntry]),
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let open = Reader::open_ended(&journal.saved_file(&entry.id));
        let mut changes = open.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                let text = format!("this is still in progress: {}", entry.text);
                Failure::local(text)
            }
            _ => disk_failure("read", &error),
        })?;
        let later = entries.iter().skip_while(|it| it.id != entry.id).skip(1);
        let undos: Vec<_> =
            later.filter(|it| it.undoes.is_some()).filter_map(JournalEntry::revisions).collect();
        let mut seen = 0;
        loop {
            let chunk: io::Result<Vec<KeyChange>> =
                changes.by_ref().take(OPERATIONS_MOST).collect();
            let chunk = chunk.map_err(|error| disk_failure("read", &error))?;
            if chunk.is_empty() {
                return Ok(());
            }
            let keys = chunk.iter().map(|change| &change.before.key[..]);
            let now = versions(self.pool, keys.collect()).await?;
            seen += chunk.len() as u64;
            for (change, now) in chunk.iter().zip(now) {
                if change.is_undone(now.as_ref()) {
                    self.preview.same += 1;
                } else if change.is_made(now.as_ref()) || change.is_restored(now.as_ref(), &undos) {
                    let back = KeyChange::new(&change.before.key, now, change.content_before());
                    self.add(back).await?;
                } else {
                    self.preview.refused.add(&change.before.key);
                }
            }
            progress.report(seen, entry.keys).await;
        }
    }

    /// Adds a change, unless the key has already what it would get.
    pub async fn add(&mut self, mut change: KeyChange) -> Result<(), Failure> {
        if self.first.total.is_multiple_of(256) {
            // The keyboard is read on this thread, too.
            tokio::task::yield_now().await;
        }
        let (had, existed) = (change.before.lease, change.existed());
        if let Some(after) = &mut change.after
            && after.lease != 0
            && !(existed && after.lease == had)
            && !self.lease_exists(after.lease).await?
        {
            after.lease = 0;
            self.preview.leases_gone += 1;
        }
        if change.is_empty() {
            self.preview.same += 1;
            return Ok(());
        }
        let preview = &mut self.preview;
        let content = change.after.as_ref().unwrap_or(&change.before);
        match (existed, change.after.is_some()) {
            (_, false) => preview.deleted += 1,
            (true, true) => preview.replaced += 1,
            (false, true) => preview.created += 1,
        }
        preview.bytes += (content.key.len() + content.value.len()) as u64;
        preview.of_kubernetes += u64::from(super::is_of_kubernetes(&content.key));
        preview.leased += u64::from(content.lease != 0);
        if let (Some(count), Some(since)) = (&mut preview.recent, self.recent) {
            *count += u64::from(existed && change.before.mod_revision > since);
        }
        if preview.first.len() < FIRST_KEYS {
            preview.first.push(text::escape(&change.before.key));
        }
        self.save(&change)
    }

    pub fn save(&mut self, change: &KeyChange) -> Result<(), Failure> {
        self.first.add(change);
        self.writer.push(change).map_err(|error| disk_failure("write", &error))
    }

    async fn lease_exists(&mut self, lease: i64) -> Result<bool, Failure> {
        if let Some(exists) = self.leases.get(&lease) {
            return Ok(*exists);
        }
        let exists = client::keys::lease(self.pool, lease).await?.0 > 0;
        self.leases.insert(lease, exists);
        Ok(exists)
    }
}
