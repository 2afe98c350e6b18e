//! Saves a snapshot: for `snapshot save`, `backup`, plans and the terminal UI.
//!
//! Invariant: a file gets its name, and a pipe its first byte, only after the whole snapshot was verified.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::snapshot::{Download, PART_WITHIN};
use client::{Failure, FailureKind, Wire};
use futures::future::BoxFuture;
use node::backup::{self, Progress, Status};
use os::Reopenable;

use tui::{ReportStep, SaveSnapshot, SaveStep, SavedSnapshot};

use crate::output;

const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// What happens to a file that has the name already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    Replace,
    Refuse,
}

/// A file under its temporary name, which is deleted when this is dropped.
pub struct Part {
    pub file: Reopenable,
    path: PathBuf,
    target: PathBuf,
    existing: Existing,
}

pub fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn exists_already(file: &Path) -> anyhow::Error {
    anyhow::anyhow!("{} exists already: choose another name", file.display())
}

impl Part {
    pub fn create(target: &Path, existing: Existing) -> anyhow::Result<Self> {
        if target.is_dir() || existing == Existing::Refuse && target.exists() {
            return Err(exists_already(target));
        }
        let path = target.with_added_extension("part");
        let file = File::options().read(true).append(true).create(true).mode(0o600).open(&path);
        let file = file.with_context(|| format!("cannot create {}", path.display()))?;
        // The other process may have renamed the file before it released the lock.
        if matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock)) || !is_at(&file, &path)
        {
            bail!("another process is writing {}", path.display());
        }
        file.set_len(0)?;
        Ok(Self { file: Reopenable::new(file, &path), path, target: target.to_owned(), existing })
    }

    /// Copies a snapshot into it, and verifies that.
    pub fn fill_from(&self, snapshot: &Path) -> anyhow::Result<Status> {
        std::io::copy(&mut File::open(snapshot)?, &mut &*self.file)
            .with_context(|| format!("cannot write to {}", self.path.display()))?;
        Ok(backup::verify(&self.path, &Progress::default())?)
    }

    /// Gives it its name, durably.
    pub fn publish(self) -> anyhow::Result<()> {
        let failed = || format!("cannot create {}", self.target.display());
        self.file.sync_all().with_context(failed)?;
        // Unlike `rename`, `hard_link` never replaces a file. But some file systems have no hard links.
        match (self.existing == Existing::Refuse)
            .then(|| std::fs::hard_link(&self.path, &self.target))
        {
            Some(Ok(())) => std::fs::remove_file(&self.path).with_context(failed)?,
            Some(Err(error)) if error.kind() == ErrorKind::AlreadyExists => {
                return Err(exists_already(&self.target));
            }
            _ => std::fs::rename(&self.path, &self.target).with_context(failed)?,
        }
        File::open(directory_of(&self.target)).and_then(|it| it.sync_all()).with_context(failed)
    }
}

fn is_at(file: &File, path: &Path) -> bool {
    path.symlink_metadata()
        .is_ok_and(|named| file.metadata().is_ok_and(|it| it.ino() == named.ino()))
}

impl Drop for Part {
    fn drop(&mut self) {
        if is_at(&self.file, &self.path) {
            // Otherwise the next attempt reuses it.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Ends the reading of a file when it is dropped.
pub struct CancelOnDrop(pub Progress);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Writes a snapshot of the member to an empty file; returns the storage version.
pub async fn fetch(
    wire: Wire,
    file: &File,
    part_within: Duration,
    report: &ReportStep,
) -> anyhow::Result<String> {
    let mut on_part = |bytes, size| {
        report(SaveStep::Receiving { bytes, total: Some(size) });
        anyhow::Ok(())
    };
    let version = Download::start(wire, part_within).await?.write_to(file, &mut on_part).await?;
    tokio::fs::File::from_std(file.try_clone()?)
        .sync_all()
        .await
        .context("cannot write the file")?;
    Ok(version)
}

/// Verifies a download, on another thread.
pub async fn verify(file: &Reopenable, report: &ReportStep) -> anyhow::Result<Status> {
    let (file, total) = (file.clone(), 3 * file.metadata()?.len().max(1));
    let progress = CancelOnDrop(Progress::default());
    let counted = progress.0.clone();
    let mut work = tokio::task::spawn_blocking(move || backup::verify(file.path(), &counted));
    let verified = loop {
        report(SaveStep::Verifying { percent: (progress.0.bytes() * 100 / total).min(100) });
        if let Ok(verified) = tokio::time::timeout(REPORT_INTERVAL, &mut work).await {
            break verified?;
        }
    };
    match verified {
        Err(
            error @ (backup::Error::Database(_)
            | backup::Error::Entry { .. }
            | backup::Error::Contradiction(_)),
        ) if error.is_damage() => {
            bail!(
                "nothing was saved: {error}; try another member, or `snapshot export --salvage` on this one's data directory"
            )
        }
        verified => verified.context("the download is not a complete snapshot"),
    }
}

/// Saves a snapshot to a file that must not exist yet.
async fn save_new(wire: Wire, file: &Path, report: &ReportStep) -> anyhow::Result<SavedSnapshot> {
    let part = Part::create(file, Existing::Refuse)?;
    fetch(wire, &part.file, PART_WITHIN, report).await?;
    let status = verify(&part.file, report).await?;
    part.publish()?;
    Ok(SavedSnapshot {
        file: std::path::absolute(file)?,
        bytes: status.total_size,
        revision: status.revision,
        keys: status.total_keys as u64,
    })
}

/// The function with which the terminal UI saves snapshots.
pub fn for_terminal_ui() -> SaveSnapshot {
    Arc::new(|wire, file, report| {
        Box::pin(async move {
            save_new(wire, &file, &report).await.map_err(|error| output::sentence(&error))
        })
    })
}

pub fn for_supervisor(wire: Wire, file: PathBuf) -> BoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move {
        let report: ReportStep = Arc::new(|_| {});
        save_new(wire, &file, &report).await.map(drop).map_err(|error| {
            Failure::new(
                error.downcast_ref().map_or(FailureKind::Local, |it: &Failure| it.kind),
                output::sentence(&error),
            )
        })
    })
}
