//! File operations in the order that makes files durable.
//!
//! A new file name survives a power loss only if the file is synced first, and then its directory.
//! Files and directories created here are accessible to their owner only.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::disk::{self, sync_directory};

/// Creates a new file for reading and writing, mode 0600. Fails if it exists.
pub(crate) fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Creates `directory` with mode 0700 if it is missing, and makes its name durable. Returns whether
/// it was missing.
pub(crate) fn create_directory(directory: &Path) -> io::Result<bool> {
    if disk::is_dir(directory) {
        return Ok(false);
    }
    if directory.parent().is_some_and(|it| !it.as_os_str().is_empty() && !disk::exists(it)) {
        return Err(io::Error::from_raw_os_error(nix::libc::ENOENT));
    }
    disk::create_dir_all(directory)?;
    sync_parent(directory).map(|()| true)
}

/// Makes the name of `path` durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_directory(parent),
        Some(_) => sync_directory(Path::new(".")),
        None => Ok(()),
    }
}

/// Whether an error says nothing about the file: the process lacks disk space, memory, descriptors
/// or rights. Such an error is never taken for damage.
pub(crate) fn blames_the_machine(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(error.raw_os_error(), Some(nix::libc::EMFILE | nix::libc::ENFILE))
        || matches!(
            error.kind(),
            Kind::StorageFull
                | Kind::QuotaExceeded
                | Kind::FileTooLarge
                | Kind::OutOfMemory
                | Kind::WouldBlock
                | Kind::PermissionDenied
                | Kind::ReadOnlyFilesystem
        )
}
