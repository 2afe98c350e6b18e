//! Downloads a snapshot of a running member, for `snapshot save` and the terminal UI.
//!
//! The file has a temporary name until it is complete, on disk and verified.

use client::Failure;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::Wire;
use node::backup::{self, Progress};
use proto::etcdserverpb::SnapshotRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tokio::io::{AsyncWriteExt, BufWriter};
use tui::{ReportStep, SaveSnapshot, SaveStep, SavedSnapshot};

use crate::output;

const BUFFER_BYTES: usize = 1 << 20;
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The incomplete file, deleted when dropped.
pub struct Part(pub PathBuf);

impl Part {
    /// The temporary name of `file`.
    pub fn of(file: &Path) -> Self {
        let mut name = file.as_os_str().to_owned();
        name.push(".part");
        Self(name.into())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // After a rename to the final name there is nothing to delete.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Ends the reading of a file when it is dropped.
struct CancelOnDrop(Progress);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Writes a snapshot of the member to `part`, synced to disk; returns the storage version.
pub async fn fetch(wire: Wire, part: &Part, report: &ReportStep) -> anyhow::Result<String> {
    let path = &part.0;
    let mut client = MaintenanceClient::new(wire);
    let mut stream = client.snapshot(SnapshotRequest {}).await.map_err(Failure::from)?.into_inner();
    let mut options = tokio::fs::OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(0o600).open(path).await;
    let file = file.with_context(|| format!("cannot create {}", path.display()))?;
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
    let (mut version, mut bytes, mut total) = (String::new(), 0, None);
    let failed = || format!("cannot write to {}", path.display());
    while let Some(chunk) = stream.message().await.map_err(Failure::from)? {
        file.write_all(&chunk.blob).await.with_context(failed)?;
        bytes += chunk.blob.len() as u64;
        if chunk.remaining_bytes > 0 {
            total = Some(bytes + chunk.remaining_bytes);
        }
        report(SaveStep::Receiving { bytes, total });
        version = chunk.version;
    }
    file.flush().await.with_context(failed)?;
    file.get_ref().sync_all().await.with_context(failed)?;
    Ok(version)
}

/// The function with which the terminal UI saves snapshots.
pub fn for_terminal_ui() -> SaveSnapshot {
    Arc::new(|wire, file, report| {
        Box::pin(async move {
            save_new(wire, &file, &report).await.map_err(|error| output::sentence(&error))
        })
    })
}

/// Saves a snapshot to a file that must not exist yet, and reads it back.
async fn save_new(wire: Wire, file: &Path, report: &ReportStep) -> anyhow::Result<SavedSnapshot> {
    let exists = || format!("{} exists already: choose another name", file.display());
    if file.exists() {
        bail!(exists());
    }
    let part = Part::of(file);
    fetch(wire, &part, report).await?;
    let status = read_back(&part, report).await?;
    // Unlike `rename`, `hard_link` never replaces a file.
    match std::fs::hard_link(&part.0, file) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => bail!(exists()),
        // Some file systems have no hard links.
        Err(_) => std::fs::rename(&part.0, file)
            .with_context(|| format!("cannot create {}", file.display()))?,
        Ok(()) => {}
    }
    sync_directory(file)?;
    Ok(SavedSnapshot {
        file: std::path::absolute(file)?,
        bytes: status.total_size,
        revision: status.revision,
        keys: status.total_keys as u64,
    })
}

/// Verifies the SHA-256 and reads all data, on another thread.
async fn read_back(part: &Part, report: &ReportStep) -> anyhow::Result<backup::Status> {
    let path = part.0.clone();
    let total = 2 * std::fs::metadata(&path)?.len().max(1);
    let progress = CancelOnDrop(Progress::default());
    let counted = progress.0.clone();
    let mut work = tokio::task::spawn_blocking(move || {
        backup::file::verify(&path, &counted)?;
        backup::status(&path, &counted)
    });
    let mut interval = tokio::time::interval(REPORT_INTERVAL);
    loop {
        tokio::select! {
            read = &mut work => return read?.context("the download is not a complete snapshot"),
            _ = interval.tick() => {
                let percent = (progress.0.bytes() * 100 / total).min(100);
                report(SaveStep::Verifying { percent });
            }
        }
    }
}

/// Makes the name of a new file durable.
pub fn sync_directory(file: &Path) -> anyhow::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    std::fs::File::open(directory)
        .and_then(|opened| opened.sync_all())
        .with_context(|| format!("cannot sync {}", directory.display()))
}
