//! Receives the snapshot of a member into a temporary file, at a limited rate.
//!
//! Invariant: the file has no name, so the secrets in it are gone when it is closed, also after a kill.
//! It never fills a disk, which may be that of the member.

use super::Progress;
use super::sorter::temporary_file;
use client::snapshot::Download;
use client::{Failure, Pool};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, BufWriter};
use tokio::sync::watch;
use tokio::time::Instant;

/// Not much less: while etcd sends a snapshot it cannot reuse pages, so its file may grow.
const BYTES_PER_SECOND: f64 = (128 << 20) as f64;
/// For each part. Our own member reads its store before the first, and may write a file before a later one.
const PART_WITHIN: Duration = Duration::from_secs(60);
/// What stays free on the disk, besides as much as the file has for sorting its keys.
const FREE_BYTES_MIN: u64 = 256 << 20;
const BUFFER_BYTES: usize = 1 << 20;

pub async fn receive(
    pool: &Pool,
    url: &str,
    directory: &Path,
    progress: &watch::Sender<Progress>,
) -> Result<File, Failure> {
    let unwritten = |error: io::Error| {
        Failure::local(format!("no file can be written in {} ({error})", directory.display()))
    };
    let file = temporary_file(directory).map_err(unwritten)?;
    let free = os::disk::Space::around(&file).map_err(unwritten)?.free;
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, tokio::fs::File::from_std(file));

    let failed = |it: Failure| Failure::new(it.kind, format!("{url} did not send one ({it})"));
    let mut download = Download::start(pool.channel(url)?, PART_WITHIN).await.map_err(failed)?;
    let mut due = Instant::now();
    while let Some(part) = download.next().await.map_err(failed)? {
        let (received, size) = (download.received, download.size);
        if size.saturating_mul(2).saturating_add(FREE_BYTES_MIN) > free {
            let [free, size] = [free, size].map(|bytes| text::size(bytes as i64));
            let directory = directory.display();
            return Err(Failure::local(format!("it has {size}, and {directory} only {free} free")));
        }
        file.write_all(&part.blob).await.map_err(unwritten)?;
        progress.send_replace(Progress::Receiving(received, size));
        due += Duration::from_secs_f64(part.blob.len() as f64 / BYTES_PER_SECOND);
        // Timers are too coarse for a pause after each part.
        if due > Instant::now() + Duration::from_millis(10) {
            tokio::time::sleep_until(due).await;
        }
    }

    file.flush().await.map_err(unwritten)?;
    Ok(file.into_inner().into_std().await)
}
