//! Space, syncs and the page cache of file systems.
//!
//! Invariant: on Linux a sync is always that of the standard library.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use nix::sys::statfs;

const IN_MEMORY: &str = "it is in memory (tmpfs): a restart of the machine loses everything";
const ON_NFS: &str = "it is on NFS: locks and syncs are only as good as the server's";
const ON_SMB: &str = "it is on SMB: locks and syncs are only as good as the server's";

static USES_PLAIN_FSYNC: AtomicBool = AtomicBool::new(false);

/// For the nodes of a local cluster. On macOS the standard library empties the cache of the drive in each
/// sync, which would make nodes on one drive wait for each other. Plain `fsync` survives a crash of a
/// process, but there not a power failure.
pub fn allow_plain_fsync() {
    USES_PLAIN_FSYNC.store(!crate::is_linux(), Relaxed);
}

pub fn sync_all(file: &File) -> io::Result<()> {
    if USES_PLAIN_FSYNC.load(Relaxed) { plain_fsync(file) } else { file.sync_all() }
}

pub fn sync_data(file: &File) -> io::Result<()> {
    if USES_PLAIN_FSYNC.load(Relaxed) { plain_fsync(file) } else { file.sync_data() }
}

fn plain_fsync(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
}

/// Reserves space for the first `bytes`, and extends a shorter file with zeros.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        let length = bytes.try_into().map_err(|_| io::ErrorKind::FileTooLarge)?;
        return Ok(nix::fcntl::posix_fallocate(file, 0, length)?);
    }
    // On macOS this call sets the length, also that of a longer file.
    let length = bytes.max(file.metadata()?.len());
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, length)?)
}

/// What the page cache should do with a part of a file.
#[derive(Clone, Copy, Debug)]
pub enum Advice {
    /// Write what has changed, and drop the rest.
    Release,
    ReadAhead,
}

/// Only Linux takes advice. An empty range stands for the rest of the file.
pub fn advise(file: &File, range: Range<usize>, advice: Advice) {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
        let advice = match advice {
            Advice::Release => PosixFadviseAdvice::POSIX_FADV_DONTNEED,
            Advice::ReadAhead => PosixFadviseAdvice::POSIX_FADV_WILLNEED,
        };
        let _ = posix_fadvise(file, range.start as _, range.len() as _, advice);
    }
}

/// The size of a file system, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// What a user without privileges may still write.
    pub free: u64,
    pub total: u64,
}

impl Space {
    pub fn at(path: &Path) -> io::Result<Self> {
        Ok(Self::new(&rustix::fs::statvfs(path)?))
    }

    pub fn around(file: &File) -> io::Result<Self> {
        Ok(Self::new(&rustix::fs::fstatvfs(file)?))
    }

    fn new(disk: &rustix::fs::StatVfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Self { free: bytes(disk.f_bavail), total: bytes(disk.f_blocks) }
    }
}

/// Why the file system of `directory` may lose synced data; `None` if there is no known problem.
pub fn durability_risk(directory: &Path) -> Option<&'static str> {
    let disk = statfs::statfs(directory).ok()?;
    #[cfg(target_os = "linux")]
    let (kind, risky) = (
        disk.filesystem_type(),
        [statfs::TMPFS_MAGIC, statfs::NFS_SUPER_MAGIC, statfs::SMB_SUPER_MAGIC],
    );
    #[cfg(not(target_os = "linux"))]
    let (kind, risky) = (disk.filesystem_type_name(), ["tmpfs", "nfs", "smbfs"]);
    let mut risks = risky.into_iter().zip([IN_MEMORY, ON_NFS, ON_SMB]);
    risks.find(|(risky, _)| *risky == kind).map(|(_, why)| why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tmpfs_is_detected() {
        assert_eq!(durability_risk(Path::new("/proc")), None, "nothing is known against it");
        assert_eq!(durability_risk(Path::new("/no/such/directory")), None);
        let memory = Path::new("/dev/shm");
        if statfs::statfs(memory).is_ok_and(|fs| fs.filesystem_type() == statfs::TMPFS_MAGIC) {
            assert!(durability_risk(memory).is_some_and(|why| why.contains("tmpfs")));
        }
    }
}
