//! Plans an edit: reads the present contents, and saves every change with what it replaces.

use super::etcdctl::FirstChanges;
use super::key_change::{KeyChange, revision};
use super::saved_file::{Reader, SavedFile, Writer};
use super::write::Schedule;
use super::{ClusterSession, Progress, disk_failure};
use crate::edits::{EditPreview, EditSource, KeyEdit};
use crate::journal::{Journal, JournalEntry};
use crate::session::Choices;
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
    /// The leases that keys are to get, and those that they do get.
    pub leases: HashMap<i64, i64>,
    pub choices: Choices,
    pub schedule: Schedule,
}

impl<'a> Planner<'a> {
    pub fn new(
        context: &'a ClusterSession,
        writer: Writer,
        title: &str,
        recent: Option<i64>,
    ) -> Self {
        let preview = EditPreview {
            title: title.to_owned(),
            recent: recent.map(|_| 0),
            ..EditPreview::default()
        };
        let first = FirstChanges::default();
        Self {
            pool: &context.pool,
            writer,
            preview,
            first,
            recent,
            leases: HashMap::new(),
            choices: context.means.choices,
            schedule: Schedule::default(),
        }
    }

    /// Takes all changes out of the plan.
    pub fn restart(&mut self) -> Result<Reader, Failure> {
        self.first = FirstChanges::default();
        self.preview = EditPreview {
            created: 0,
            replaced: 0,
            deleted: 0,
            bytes: 0,
            of_kubernetes: 0,
            leased: 0,
            recent: self.recent.map(|_| 0),
            first: Vec::new(),
            ..std::mem::take(&mut self.preview)
        };
        self.writer.restart().map_err(|error| disk_failure("write", &error))
    }

    /// Ends the plan when all of it is on the disk.
    pub async fn finish(self) -> Result<(SavedFile, EditPreview), Failure> {
        let Self { writer, preview, .. } = self;
        let finished = tokio::task::spawn_blocking(move || writer.finish()).await;
        let finished = finished.unwrap_or_else(|error| Err(io::Error::other(error)));
        Ok((finished.map_err(|error| disk_failure("write", &error))?, preview))
    }

    /// Plans any edit except an undo. Returns how many changes must be made before the others.
    pub async fn add_all(
        &mut self,
        source: &Pool,
        edit: &EditSource,
        progress: &mut Progress,
    ) -> Result<u64, Failure> {
        let mut first = 0;
        match edit {
            EditSource::Keys(edits) => self.change(edits, progress).await?,
            EditSource::Versions { versions, replace } => {
                for (index, part) in versions.chunks(OPERATIONS_MOST).enumerate() {
                    let edits = super::versions::edits(self.pool, part, *replace).await?;
                    self.change(&edits, progress).await?;
                    let read = (index * OPERATIONS_MOST) as u64;
                    progress.report(read, versions.len() as u64).await;
                }
            }
            EditSource::Delete(ranges) => self.delete(ranges, 0, progress).await?,
            EditSource::Copy { ranges, from, to, moves, .. } => {
                let revision = self.copy(source, ranges, from, to, progress).await?;
                if *moves {
                    first = self.preview.total();
                    self.delete(ranges, revision, progress).await?;
                }
            }
            EditSource::PutBack { ranges, revision, extent, .. } => {
                let planned = self.put_back(source, (ranges, *revision), *extent, progress);
                planned.await.map_err(|it| it.of_read_at(*revision))?;
            }
            EditSource::Namespace { name, revision, extent, .. } => {
                let planned = self.put_back_namespace(source, (name, *revision), *extent, progress);
                planned.await.map_err(|failure| failure.of_read_at(revision.unwrap_or(0)))?;
            }
            EditSource::Import(path) => self.import(path, progress).await?,
            EditSource::Undo(_) | EditSource::Export(..) => return Err(super::no_directory()),
        }
        Ok(first)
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
        let undos: Vec<_> = later
            .filter(|later| later.undoes.is_some() || later.undone)
            .filter_map(JournalEntry::revisions)
            .collect();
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
    pub async fn add(&mut self, change: KeyChange) -> Result<(), Failure> {
        self.add_from(self.pool, change).await
    }

    /// The same for contents that were read from `source`.
    pub async fn add_from(&mut self, source: &Pool, mut change: KeyChange) -> Result<(), Failure> {
        if self.first.total.is_multiple_of(256) {
            // The keyboard is read on this thread, too.
            tokio::task::yield_now().await;
        }
        self.replace_expired_lease(source, &mut change).await?;
        if change.is_empty() {
            self.preview.same += 1;
            return Ok(());
        }
        self.count_and_save(&change)
    }

    pub fn count_and_save(&mut self, change: &KeyChange) -> Result<(), Failure> {
        let (preview, existed) = (&mut self.preview, change.existed());
        let content = change.after.as_ref().unwrap_or(&change.before);
        match (existed, change.after.is_some()) {
            (_, false) => preview.deleted += 1,
            (true, true) => preview.replaced += 1,
            (false, true) => preview.created += 1,
        }
        preview.bytes += (content.key.len() + content.value.len()) as u64;
        preview.of_kubernetes += u64::from(client::kubernetes::is_of_kubernetes(&content.key));
        preview.leased += u64::from(content.lease != 0);
        if let (Some(count), Some(since)) = (&mut preview.recent, self.recent) {
            *count += u64::from(existed && change.before.mod_revision > since);
        }
        if preview.first.len() < FIRST_KEYS {
            preview.first.push(text::escape(&change.before.key));
        }
        self.save(change)
    }

    pub fn save(&mut self, change: &KeyChange) -> Result<(), Failure> {
        self.first.add(change);
        self.writer.push(change).map_err(|error| disk_failure("write", &error))
    }
}
