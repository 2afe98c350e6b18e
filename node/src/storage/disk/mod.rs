//! The file operations of a member: `std::fs`, or in tests a simulated disk.
//!
//! # Invariant
//! The path alone decides: below the root of a `SimulatedDisk` an operation goes to memory, and
//! everywhere else to the real file system. Outside tests only the real one is compiled.
//!
//! Files and directories created here are accessible to their owner only. No function here syncs
//! unless its name says so.

mod clock;
mod file;
#[cfg(test)]
mod simulated;
#[cfg(test)]
mod tests;
mod throttle;

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use text::order::Order as _;

pub(crate) use clock::Clock;
pub(crate) use file::File;
#[cfg(test)]
pub(crate) use simulated::SimulatedDisk;
pub(crate) use throttle::{Job, Throttle, step_bytes};

/// Returns from the function with the simulated disk's answer if `$path` is on one.
macro_rules! if_simulated {
    ($path:expr, |$disk:ident| $answer:expr) => {
        #[cfg(test)]
        if let Some($disk) = simulated::disk_of($path) {
            let $disk = &mut *$disk.lock();
            return $answer;
        }
    };
}

/// The whole contents of a file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    if_simulated!(path, |disk| disk.read(path));
    fs::read(path)
}

/// The paths of the entries of `directory`, sorted.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if_simulated!(directory, |disk| disk.list(directory));
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.order();
    Ok(paths)
}

/// The length of a file in bytes.
pub(crate) fn size(path: &Path) -> io::Result<u64> {
    if_simulated!(path, |disk| disk.size(path));
    Ok(fs::metadata(path)?.len())
}

/// False also if the path cannot be examined.
pub(crate) fn is_dir(path: &Path) -> bool {
    if_simulated!(path, |disk| disk.is_dir(path));
    path.is_dir()
}

/// False also if the path cannot be examined.
pub(crate) fn exists(path: &Path) -> bool {
    if_simulated!(path, |disk| disk.exists(path));
    path.exists()
}

/// Creates `directory` and its missing parents with mode 0700.
pub(crate) fn create_dir_all(directory: &Path) -> io::Result<()> {
    if_simulated!(directory, |disk| disk.create_dir_all(directory));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Moves a file or a directory atomically. It replaces a file, or an empty directory, at `to`.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    if_simulated!(from, |disk| disk.rename(from, to));
    fs::rename(from, to)
}

/// Gives the file `original` the further name `link`, which must not exist.
pub(crate) fn hard_link(original: &Path, link: &Path) -> io::Result<()> {
    if_simulated!(original, |disk| disk.hard_link(original, link));
    fs::hard_link(original, link)
}

/// Removes a name. The file stays readable where it is open.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    if_simulated!(path, |disk| disk.remove_file(path));
    fs::remove_file(path)
}

/// Like [`remove_file`]. If that was the last name, it frees the space in steps, and the file does not
/// stay readable.
pub(crate) fn remove_in_steps(path: &Path, throttle: &mut Throttle) -> io::Result<()> {
    let file = throttle.is_active().then(|| File::open_rw(path).ok()).flatten();
    remove_file(path)?;
    if let Some(file) = file.filter(File::has_no_name) {
        // If this fails, closing the file frees the space at once.
        let _ = file.empty(throttle);
    }
    throttle.after_step();
    Ok(())
}

/// Removes `directory` with all that is in it, one entry after the other.
pub(crate) fn remove_dir_all(directory: &Path) -> io::Result<()> {
    if_simulated!(directory, |disk| disk.remove_dir_all(directory));
    fs::remove_dir_all(directory)
}

/// Makes created, renamed and removed names in `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    if_simulated!(directory, |disk| disk.sync_directory(directory));
    os::disk::sync_all(&fs::File::open(directory)?)
}

/// How much an unprivileged process may still write to the file system of `path`.
pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    if_simulated!(path, |disk| disk.free_bytes(path));
    Ok(os::disk::Space::at(path)?.free)
}

/// Whether `path` is on a simulated disk, where only the functions of this module can reach it.
#[cfg(test)]
pub(crate) fn is_simulated(path: &Path) -> bool {
    simulated::disk_of(path).is_some()
}
