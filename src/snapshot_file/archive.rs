//! Finds the snapshot or the data directory in zip, gzip, zstd and tar, also one in the other.
//!
//! Invariant: what is extracted has no name in any directory, so it ends with the process, however
//! that ends.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use os::Reopenable;

use super::extracted::{self, Extracted};
use super::kind::{HEAD_BYTES, Kind};
use super::{Error, zstd};

/// How many packings may be in one another.
pub const DEPTH_MAX: usize = 4;
/// Of all that is unpacked, also of the other files in an archive.
pub const UNPACKED_BYTES_MAX: u64 = 64 << 30;
/// What is left free on the disk, which may be that of a member.
const FREE_BYTES_MIN: u64 = 64 << 20;
const BUFFER_BYTES: usize = 1 << 20;

/// What a file holds.
pub enum Contents {
    /// It is no archive.
    Itself,
    Database(Reopenable),
    Directory(Extracted),
}

/// Extracts it on the disk of the directory `room`.
pub fn contents(
    named: &Path,
    room: &Path,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Contents, Error> {
    let mut file = File::open(named).map_err(Error::Read)?;
    let mut search =
        Search { room, is_cancelled, bytes: 0, found: None, directory: None, outermost: None };
    let is_file = file.metadata().map_err(Error::Read)?.is_file();
    let head = head(&mut file).map_err(Error::Read)?;
    match Kind::of(&head) {
        Kind::Other(what) => return Err(Error::Other(what)),
        // The reader of databases tells what is wrong with an unknown file.
        Kind::Database | Kind::Unknown if is_file => return Ok(Contents::Itself),
        Kind::Zip if is_file => search.zip(&file, 0)?,
        _ => search.stream(&mut head.chain(file), "", 0)?,
    }
    match (search.found, search.directory) {
        (Some((name, _)), Some(directory)) if directory.has_database() => {
            Err(Error::Several(name, "a data directory".to_owned()))
        }
        (Some((_, file)), _) => Ok(Contents::Database(file)),
        (None, Some(directory)) => Ok(directory.into_contents()),
        (None, None) => {
            Err(search.outermost.map_or(Error::Other("not an etcd database"), Error::NoSnapshot))
        }
    }
}

/// The first bytes, which tell the kind of a file.
pub fn head(file: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// The bytes that a user may still write on the disk of a directory.
pub fn free_bytes(directory: &Path) -> io::Result<u64> {
    Ok(os::disk::Space::at(directory)?.free)
}

/// Looks for the one database in a packed file.
struct Search<'a> {
    room: &'a Path,
    is_cancelled: &'a dyn Fn() -> bool,
    bytes: u64,
    /// With its name in the archive.
    found: Option<(String, Reopenable)>,
    directory: Option<Extracted>,
    outermost: Option<&'static str>,
}

impl Search<'_> {
    /// Reads an entry of an archive.
    fn entry(&mut self, file: &mut dyn Read, name: &str, depth: usize) -> Result<(), Error> {
        if name.rsplit('/').next().is_some_and(backup_store::is_store_file) {
            return Err(Error::Other("an archive of a backup store: extract it first"));
        }
        if !extracted::is_of_member(name) {
            return self.stream(file, name, depth);
        }
        let saved = self.save(file)?;
        let directory = match self.directory.take() {
            Some(directory) => directory,
            None => Extracted::new(self.room).map_err(|error| self.unwritable(error))?,
        };
        self.directory.insert(directory).add(name, saved)
    }

    /// Reads a stream to its end, where its checksum is.
    fn stream(&mut self, file: &mut dyn Read, name: &str, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(Error::TooDeep);
        }
        let head = head(file).map_err(|error| self.unreadable(error))?;
        let file = &mut head.chain(file);
        match Kind::of(&head) {
            Kind::Database => {
                if let Some((first, _)) = self.found.take() {
                    return Err(Error::Several(first, name.to_owned()));
                }
                self.found = Some((name.to_owned(), self.save(file)?));
            }
            Kind::Gzip => {
                self.outermost.get_or_insert("gzip");
                self.stream(&mut MultiGzDecoder::new(file), name, depth + 1)?;
            }
            Kind::Zstd => {
                let mut frames = zstd::Frames::new(BufReader::new(file));
                self.outermost.get_or_insert("zstd");
                self.stream(&mut frames, name, depth + 1)?;
            }
            Kind::Zip => {
                let saved = self.save(file)?;
                self.zip(&saved, depth)?;
            }
            Kind::Tar => {
                self.tar(file, depth)?;
                self.copy(file, &mut io::sink())?;
            }
            // Another file in an archive is skipped. Without an archive there is nothing more.
            Kind::Other(_) | Kind::Unknown if name.is_empty() => {}
            Kind::Other(_) | Kind::Unknown => self.copy(file, &mut io::sink())?,
        }
        Ok(())
    }

    fn tar(&mut self, file: &mut dyn Read, depth: usize) -> Result<(), Error> {
        self.outermost.get_or_insert("tar");
        let mut archive = tar::Archive::new(file);
        for entry in archive.entries().map_err(|error| self.unreadable(error))? {
            let mut entry = entry.map_err(|error| self.unreadable(error))?;
            let name = text::escape(&entry.path_bytes());
            let (size, kind) = (entry.size(), entry.header().entry_type());
            if let (Some(directory), Some(target), true) =
                (&mut self.directory, entry.link_name_bytes(), kind.is_hard_link())
            {
                directory.link(&name, &text::escape(&target))?;
            }
            if size == 0 && !kind.is_file() {
                continue;
            }
            // The library takes the end of the archive for that of the entry.
            let mut counted = (&mut entry).take(size);
            self.entry(&mut counted, &name, depth + 1)?;
            if counted.limit() > 0 {
                return Err(self.unreadable(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(())
    }

    fn zip(&mut self, mut file: &File, depth: usize) -> Result<(), Error> {
        self.outermost.get_or_insert("zip");
        let failed = |error: zip::result::ZipError| Error::Damaged {
            packing: "zip",
            cause: error.to_string(),
        };
        file.rewind().map_err(Error::Read)?;
        let mut archive = zip::ZipArchive::new(BufReader::new(file)).map_err(failed)?;
        for index in 0..archive.len() {
            let mut entry =
                archive.by_index(index).map_err(|it| Error::Unsupported(it.to_string()))?;
            let name = text::escape(entry.name_raw());
            self.entry(&mut entry, &name, depth + 1)?;
        }
        Ok(())
    }

    /// An error may come from any packing around the stream, so the outermost one is named.
    fn unreadable(&self, error: io::Error) -> Error {
        match self.outermost {
            Some(packing) => Error::Damaged { packing, cause: error.to_string() },
            None => Error::Read(error),
        }
    }

    fn unwritable(&self, cause: io::Error) -> Error {
        Error::Write { directory: self.room.to_owned(), cause }
    }

    fn save(&mut self, file: &mut dyn Read) -> Result<Reopenable, Error> {
        let saved = Reopenable::temporary(self.room).map_err(|error| self.unwritable(error))?;
        let mut sparing = Sparing { file: saved, room: self.room };
        self.copy(file, &mut sparing)?;
        Ok(sparing.file)
    }

    fn copy(&mut self, file: &mut dyn Read, to: &mut dyn Write) -> Result<(), Error> {
        let mut buffer = vec![0; BUFFER_BYTES];
        while !(self.is_cancelled)() {
            let count = file.read(&mut buffer).map_err(|error| self.unreadable(error))?;
            self.bytes += count as u64;
            match count {
                0 => return Ok(()),
                _ if self.bytes > UNPACKED_BYTES_MAX => return Err(Error::TooLarge),
                _ => to.write_all(&buffer[..count]).map_err(|error| self.unwritable(error))?,
            }
        }
        Err(Error::Cancelled)
    }
}

/// A file that does not fill its disk.
pub struct Sparing<'a> {
    pub file: Reopenable,
    pub room: &'a Path,
}

impl Write for Sparing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if free_bytes(self.room)? < FREE_BYTES_MIN {
            return Err(io::Error::other("the disk is almost full"));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
