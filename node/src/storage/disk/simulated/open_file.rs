//! An open file of a simulated disk.
//!
//! # Invariant
//! It reaches its contents whatever happens to its names, until the disk loses power.

use std::io::{self, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use nix::errno::Errno;
use parking_lot::{Mutex, MutexGuard};

use super::file_system::FileSystem;
use super::journal::InodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage::disk) enum Access {
    Read,
    ReadWrite,
    CreateNew,
}

#[derive(Debug)]
pub(in crate::storage::disk) struct SimulatedFile {
    disk: Arc<Mutex<FileSystem>>,
    inode: InodeId,
    access: Access,
    /// Those of the disk when the file was opened.
    power_losses: u64,
    position: Mutex<u64>,
}

impl SimulatedFile {
    /// `None` if `path` is on the real file system.
    pub fn open(path: &Path, access: Access) -> Option<io::Result<Self>> {
        super::disk_of(path).map(|disk| {
            let mut locked = disk.lock();
            if access == Access::CreateNew {
                locked.create_file(path)?;
            }
            let (inode, power_losses) = (locked.open(path)?, locked.power_losses);
            Ok(Self { disk: disk.clone(), inode, access, power_losses, position: Mutex::new(0) })
        })
    }

    pub fn size(&self) -> io::Result<u64> {
        Ok(self.disk()?.contents(self.inode)?.bytes().len() as u64)
    }

    pub fn set_len(&self, length: u64) -> io::Result<()> {
        let mut disk = self.begin_write()?;
        if length > disk.length_max(self.inode) {
            return Err(Errno::ENOSPC.into());
        }
        disk.contents(self.inode)?.set_len(length as usize);
        Ok(())
    }

    pub fn allocate(&self, length: u64) -> io::Result<()> {
        self.set_len(length.max(self.size()?))
    }

    pub fn sync(&self) -> io::Result<()> {
        let mut disk = self.disk()?;
        disk.begin_change()?;
        disk.contents(self.inode)?.sync();
        Ok(())
    }

    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = self.read_at(buffer, offset)?;
        if read == buffer.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    pub fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let written = self.write_at(bytes, offset)?;
        if written == bytes.len() { Ok(()) } else { Err(Errno::ENOSPC.into()) }
    }

    pub fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut position = self.position.lock();
        self.read_at(buffer, *position).inspect(|read| *position += *read as u64)
    }

    pub fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut position = self.position.lock();
        self.write_at(bytes, *position).inspect(|written| *position += *written as u64)
    }

    pub fn seek(&self, to: SeekFrom) -> io::Result<u64> {
        let mut position = self.position.lock();
        let target = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.size()?.checked_add_signed(distance),
        };
        *position = target.ok_or(Errno::EINVAL)?;
        Ok(*position)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut disk = self.disk()?;
        let rest = disk.contents(self.inode)?.bytes().get(offset as usize..).unwrap_or_default();
        let length = buffer.len().min(rest.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }

    /// Writes what fits, and fails if nothing does.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let mut disk = self.begin_write()?;
        let room = disk.length_max(self.inode).saturating_sub(offset);
        let length = room.min(bytes.len() as u64) as usize;
        if length == 0 {
            return Err(Errno::ENOSPC.into());
        }
        disk.contents(self.inode)?.write(&bytes[..length], offset as usize);
        Ok(length)
    }

    fn begin_write(&self) -> io::Result<MutexGuard<'_, FileSystem>> {
        if self.access == Access::Read {
            return Err(Errno::EBADF.into());
        }
        let mut disk = self.disk()?;
        disk.begin_change()?;
        Ok(disk)
    }

    fn disk(&self) -> io::Result<MutexGuard<'_, FileSystem>> {
        let disk = self.disk.lock();
        if disk.power_losses == self.power_losses { Ok(disk) } else { Err(Errno::EIO.into()) }
    }
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        if let Ok(mut disk) = self.disk() {
            disk.close(self.inode);
        }
    }
}
