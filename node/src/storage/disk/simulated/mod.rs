//! A disk in memory that can fill up, stop, be damaged and lose power.
//!
//! # Invariant
//! The same operations and the same choices leave the same files. No path below `/simulated` reaches
//! the real file system, even after its disk was dropped.

mod contents;
mod file_system;
mod journal;
mod open_file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use file_system::FileSystem;
pub(super) use open_file::{Access, SimulatedFile};

/// The parent of the roots of all simulated disks.
const MOUNTS: &str = "/simulated";

/// The disks by the names of their roots.
static DISKS: Mutex<BTreeMap<String, Arc<Mutex<FileSystem>>>> = Mutex::new(BTreeMap::new());

/// Gives a number below its argument.
type Choose<'a> = &'a mut dyn FnMut(u64) -> u64;

/// The simulated disk that has `path`. In place of a dropped one, it gives one that has stopped.
pub(super) fn disk_of(path: &Path) -> Option<Arc<Mutex<FileSystem>>> {
    let below = path.to_str()?.strip_prefix(MOUNTS)?;
    if below.is_empty() {
        // Somebody syncs the parent of a root.
        return Some(Arc::new(Mutex::new(FileSystem::new(MOUNTS.into()))));
    }
    let name = below.strip_prefix('/')?.split('/').next()?;
    let mounted = DISKS.lock().get(name).cloned();
    Some(mounted.unwrap_or_else(|| {
        let mut dropped = FileSystem::new(Path::new(MOUNTS).join(name));
        dropped.stop_after(Some(0));
        Arc::new(Mutex::new(dropped))
    }))
}

/// Owns the files below its root. Any thread reaches them through the functions of `disk`.
#[derive(Debug)]
pub(crate) struct SimulatedDisk {
    name: String,
    root: PathBuf,
    file_system: Arc<Mutex<FileSystem>>,
}

impl SimulatedDisk {
    /// An empty disk without a limit. Its root exists, durably.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        // Of one length, because messages with a path are written to files.
        let name = format!("{:010}", NEXT.fetch_add(1, Ordering::Relaxed));
        let root = Path::new(MOUNTS).join(&name);
        let file_system = Arc::new(Mutex::new(FileSystem::new(root.clone())));
        DISKS.lock().insert(name.clone(), file_system.clone());
        Self { name, root, file_system }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Each changing operation advances the disk's clock by this much.
    pub(crate) fn set_latency(&self, latency: std::time::Duration) {
        self.file_system.lock().latency = latency;
    }

    /// Files cannot grow beyond `bytes` in all: a write stores what fits, and fails with `ENOSPC`.
    pub(crate) fn set_capacity(&self, bytes: Option<u64>) {
        self.file_system.lock().capacity = bytes;
    }

    /// The sum of the lengths of all files that have a name or are open. Hard links count once.
    pub(crate) fn used(&self) -> u64 {
        self.file_system.lock().used()
    }

    /// The paths of all files, sorted, with their lengths.
    pub(crate) fn files(&self) -> Vec<(PathBuf, u64)> {
        self.file_system.lock().files()
    }

    /// Inverts a byte, durably. Panics if there is no such byte.
    pub(crate) fn flip_byte(&self, path: &Path, offset: u64) {
        let mut file_system = self.file_system.lock();
        file_system.contents_at(path).expect("a file to damage").flip_byte(offset as usize);
    }

    /// Cuts a file to at most `bytes`, durably. Panics if there is no such file.
    pub(crate) fn truncate(&self, path: &Path, bytes: u64) {
        let mut file_system = self.file_system.lock();
        file_system.contents_at(path).expect("a file to damage").lose_end(bytes as usize);
    }

    /// Lets `operations` more changes succeed. All later ones fail with `EIO` and have no effect, as if
    /// the process had been killed there. Each write, sync and change of a name is one operation.
    pub(crate) fn stop_after(&self, operations: u64) {
        self.file_system.lock().stop_after(Some(operations));
    }

    /// Whether an operation has failed because of [`Self::stop_after`].
    pub(crate) fn has_stopped(&self) -> bool {
        self.file_system.lock().has_stopped
    }

    /// Cancels [`Self::stop_after`]. What was not synced is still not durable.
    pub(crate) fn resume(&self) {
        self.file_system.lock().stop_after(None);
    }

    /// Loses a part of what was not synced, and makes the rest durable. Files that were open fail with
    /// `EIO` from then on. A disk that has stopped still needs [`Self::resume`].
    ///
    /// `choose(n)` gives a number below `n`: always 0 loses all that can be lost, and always `n - 1`
    /// loses nothing. It must not use this disk.
    pub(crate) fn lose_power(&self, choose: &mut dyn FnMut(u64) -> u64) {
        self.file_system.lock().lose_power(choose);
    }
}

impl Drop for SimulatedDisk {
    fn drop(&mut self) {
        DISKS.lock().remove(&self.name);
    }
}
