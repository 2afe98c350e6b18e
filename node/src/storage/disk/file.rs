//! An open file, on the real disk or on a simulated one.
//!
//! # Invariant
//! Outside tests it is a `std::fs::File` and nothing else.

use std::fs;
use std::io::{self, IoSlice, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use nix::errno::Errno;
use nix::libc::off_t;
use nix::sys::uio::pwritev;
use os::disk::Advice;

use super::Throttle;
#[cfg(test)]
use super::simulated::{Access, SimulatedFile};

/// Space that is freed at once.
const FREED_BYTES_MAX: u64 = 1 << 20;
/// The kernel refuses a write of more parts (`IOV_MAX`).
const PARTS_MAX: usize = 1024;

#[derive(Debug)]
pub struct File(Backend);

#[derive(Debug)]
enum Backend {
    Real(fs::File),
    #[cfg(test)]
    Simulated(SimulatedFile),
}

/// Evaluates one expression for a real file and another for a simulated one, or the same for both.
macro_rules! on_backend {
    ($self:ident, |$file:pat_param| $both:expr) => {
        on_backend!($self, |$file| $both, $both)
    };
    ($self:ident, |$file:pat_param| $real:expr, $simulated:expr) => {
        match &$self.0 {
            Backend::Real($file) => $real,
            #[cfg(test)]
            Backend::Simulated($file) => $simulated,
        }
    };
}

/// Returns from the function with a simulated file if `$path` is on a simulated disk.
macro_rules! open_if_simulated {
    ($path:expr, $access:expr) => {
        #[cfg(test)]
        if let Some(opened) = SimulatedFile::open($path, $access) {
            return Ok(Self(Backend::Simulated(opened?)));
        }
    };
}

impl File {
    /// Opens a file for reading.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        open_if_simulated!(path, Access::Read);
        Ok(Self(Backend::Real(fs::File::open(path)?)))
    }

    /// Opens an existing file for reading and writing.
    pub(crate) fn open_rw(path: &Path) -> io::Result<Self> {
        open_if_simulated!(path, Access::ReadWrite);
        Ok(Self(Backend::Real(fs::File::options().read(true).write(true).open(path)?)))
    }

    /// Creates a file for reading and writing, mode 0600. Fails if it exists.
    pub(crate) fn create_new(path: &Path) -> io::Result<Self> {
        open_if_simulated!(path, Access::CreateNew);
        let mut options = fs::File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        Ok(Self(Backend::Real(options.open(path)?)))
    }

    /// The length in bytes.
    pub(crate) fn size(&self) -> io::Result<u64> {
        on_backend!(self, |file| Ok(file.metadata()?.len()), file.size())
    }

    /// Whether it is known that all names of the file are removed.
    pub(super) fn has_no_name(&self) -> bool {
        on_backend!(self, |_file| _file.metadata().is_ok_and(|it| it.nlink() == 0), false)
    }

    /// Cuts the file, or extends it with zeros.
    pub(crate) fn set_len(&self, bytes: u64) -> io::Result<()> {
        on_backend!(self, |file| file.set_len(bytes))
    }

    /// Frees the space of the file in steps. A disk that discards freed space takes tens of
    /// milliseconds for 64 MiB, and a sync of the log would wait for that.
    pub(crate) fn empty(&self, throttle: &mut Throttle) -> io::Result<()> {
        for step in (0..self.size()?.div_ceil(FREED_BYTES_MAX)).rev() {
            self.set_len(step * FREED_BYTES_MAX)?;
            throttle.after_step();
        }
        Ok(())
    }

    /// Reserves space for the first `bytes`, and extends a shorter file with zeros. Not every file
    /// system can do it.
    pub(crate) fn allocate(&self, bytes: u64) -> io::Result<()> {
        on_backend!(self, |file| os::disk::allocate(file, bytes), file.allocate(bytes))
    }

    /// Asks the kernel to write `range` now. Pages that are on disk already leave the page cache. It
    /// makes nothing durable.
    pub(crate) fn start_writeback(&self, range: Range<usize>) {
        // To the kernel, a length of 0 means the rest of the file.
        if !range.is_empty() {
            self.advise(range, Advice::Release);
        }
    }

    /// The same for the first `bytes`; 0 stands for all.
    pub(crate) fn uncache(&self, bytes: usize) {
        self.advise(0..bytes, Advice::Release);
    }

    /// Asks the kernel to read `range` into the page cache, and does not wait for it.
    pub(crate) fn start_reading(&self, range: Range<usize>) {
        self.advise(range, Advice::ReadAhead);
    }

    fn advise(&self, range: Range<usize>, advice: Advice) {
        match &self.0 {
            Backend::Real(file) => os::disk::advise(file, range, advice),
            #[cfg(test)]
            Backend::Simulated(_) => {}
        }
    }

    /// Makes contents and metadata durable, but not the name.
    pub(crate) fn sync_all(&self) -> io::Result<()> {
        self.after_sync(on_backend!(self, |file| os::disk::sync_all(file), file.sync()))
    }

    /// Makes contents and length durable, but not the name.
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        self.after_sync(on_backend!(self, |file| os::disk::sync_data(file), file.sync()))
    }

    /// After a failure, a later sync may succeed although bytes were lost, also in a later process.
    /// Their pages in the cache must not hide that from the checksums.
    fn after_sync(&self, synced: io::Result<()>) -> io::Result<()> {
        synced.inspect_err(|_| self.uncache(0))
    }

    /// Fills `buffer` from `offset`, and leaves the position of `Read` and `Write` alone.
    pub(crate) fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        on_backend!(self, |file| file.read_exact_at(buffer, offset))
    }

    /// Writes `bytes` at `offset`, and leaves the position of `Read` and `Write` alone. After an
    /// error, a first part of them may be written.
    pub(crate) fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        on_backend!(self, |file| file.write_all_at(bytes, offset))
    }

    /// The same for bytes that are in several `parts` of the memory.
    pub(crate) fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        on_backend!(
            self,
            |file| write_parts(parts, offset, |parts, at| pwritev(file, parts, at)),
            file.write_all_at(&parts.concat(), offset)
        )
    }
}

/// Calls `write`, which is `pwritev`, until it has taken all `parts`.
pub(super) fn write_parts(
    parts: &[&[u8]],
    offset: u64,
    mut write: impl FnMut(&[IoSlice<'_>], off_t) -> nix::Result<usize>,
) -> io::Result<()> {
    let parts = parts.iter().filter(|part| !part.is_empty());
    let mut parts: Vec<IoSlice<'_>> = parts.map(|part| IoSlice::new(part)).collect();
    let (mut rest, mut offset) = (&mut parts[..], offset);
    while !rest.is_empty() {
        let at = offset.try_into().map_err(|_| io::ErrorKind::FileTooLarge)?;
        match write(&rest[..rest.len().min(PARTS_MAX)], at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                IoSlice::advance_slices(&mut rest, count);
                offset += count as u64;
            }
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

impl From<fs::File> for File {
    fn from(file: fs::File) -> Self {
        Self(Backend::Real(file))
    }
}

impl Read for &File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        on_backend!(self, |file| Read::read(&mut &*file, buffer), file.read(buffer))
    }
}

impl Write for &File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        on_backend!(self, |file| Write::write(&mut &*file, bytes), file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for &File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        on_backend!(self, |file| Seek::seek(&mut &*file, to), file.seek(to))
    }
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&*self).read(buffer)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        (&*self).seek(to)
    }
}
