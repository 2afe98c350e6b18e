//! Edits that take their contents from other keys or from a file, and the export to a file.

use super::Progress;
use super::key_change::KeyChange;
use super::plan::Planner;
use super::saved_file::SavedFile;
use crate::edits::{Content, EditUpdate};
use crate::exchange::{self, Exporter, Format, Record};
use client::key_range::KeyRange;
use client::keys::versions;
use client::pages::Pages;
use client::pool::OPERATIONS_MOST;
use client::{Failure, Pool};
use proto::mvccpb::KeyValue;
use std::fs::OpenOptions;
use std::io::{self, BufWriter};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

fn refuse(text: String) -> Failure {
    Failure::local(text)
}

impl Planner<'_> {
    /// Plans to write the keys of some ranges again, with the prefix `to` in place of `from`.
    /// Returns the revision at which they were read from `source`.
    pub async fn copy(
        &mut self,
        source: &Pool,
        ranges: &[KeyRange],
        from: &[u8],
        to: &[u8],
        progress: &mut Progress,
    ) -> Result<i64, Failure> {
        let mut pages = Pages::new(ranges.to_vec(), 0);
        let mut seen = 0;
        let elsewhere = !std::ptr::eq(source, self.pool);
        while let Some(kvs) = pages.next(source).await? {
            seen += kvs.len() as u64;
            // A copy of /a/ in /a/b/ has no copy of itself.
            let is_copied =
                |kv: &&KeyValue| elsewhere || !(to.starts_with(from) && kv.key.starts_with(to));
            let copies: Vec<(Vec<u8>, &KeyValue)> = kvs
                .iter()
                .filter(is_copied)
                .map(|kv| ([to, &kv.key[from.len()..]].concat(), kv))
                .collect();
            for copies in copies.chunks(OPERATIONS_MOST) {
                let keys = copies.iter().map(|(key, _)| key.as_slice());
                let now = versions(self.pool, keys.collect()).await?;
                for ((key, kv), now) in copies.iter().zip(now) {
                    let new = Content { value: kv.value.to_vec(), lease: kv.lease };
                    self.add_from(source, KeyChange::new(key, now, Some(new))).await?;
                }
            }
            progress.report(seen, pages.total).await;
        }
        self.preview.partial |= pages.partial;
        Ok(pages.revision)
    }

    /// Plans to write the keys of a file. Existing keys keep their leases.
    pub async fn import(&mut self, path: &Path, progress: &mut Progress) -> Result<(), Failure> {
        let (sender, mut records) = mpsc::channel(OPERATIONS_MOST);
        let file = path.to_owned();
        let reading = spawn_blocking(move || {
            let format = Format::of(&file)?;
            let open = exchange::open(&file)?;
            // Fails only when the edit was given up.
            let take = |record| sender.blocking_send(record).map_err(|_| String::new());
            exchange::import(open, format, take)
        });
        let mut seen = 0;
        loop {
            let mut chunk: Vec<Record> = Vec::new();
            if records.recv_many(&mut chunk, OPERATIONS_MOST).await == 0 {
                break;
            }
            seen += chunk.len() as u64;
            let keys = chunk.iter().map(|record| record.key.as_slice());
            let now = versions(self.pool, keys.collect()).await?;
            for (record, now) in chunk.into_iter().zip(now) {
                let lease = now.as_ref().map_or(0, |now| now.lease);
                let new = Content { value: record.value, lease };
                self.add(KeyChange::new(&record.key, now, Some(new))).await?;
            }
            progress.report(seen, 0).await;
        }
        let read = reading.await.unwrap_or_else(|error| Err(error.to_string()));
        let failed = |problem| refuse(format!("cannot read {}: {problem}", path.display()));
        self.preview.excerpt = read.map_err(failed)?.is_excerpt;
        Ok(())
    }
}

/// Writes the keys of some ranges to a new file. Returns what the user is told.
pub async fn export(
    pool: &Pool,
    ranges: &[KeyRange],
    path: &Path,
    progress: &mut Progress,
) -> Result<EditUpdate, Failure> {
    let failed = |problem: String| refuse(format!("cannot write {}: {problem}", path.display()));
    let format = Format::of(path).map_err(failed)?;
    let disk = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => failed("it exists already, choose another name".to_owned()),
        _ => failed(error.to_string()),
    };
    let open = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let open = open.map_err(disk)?;
    let mut file = SavedFile::new(path.to_owned());
    let mut exporter = Exporter::new(BufWriter::new(open), format);
    let mut pages = Pages::new(ranges.to_vec(), 0);
    let mut written = 0;
    while let Some(kvs) = pages.next(pool).await? {
        for kv in &kvs {
            exporter.write(&kv.key, &kv.value).map_err(disk)?;
        }
        written += kvs.len() as u64;
        progress.report(written, pages.total).await;
    }
    let finished = spawn_blocking(move || {
        let out = exporter.finish()?;
        out.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
    });
    finished.await.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(disk)?;
    file.kept = true;
    Ok(EditUpdate::Exported { keys: written, partial: pages.partial })
}
