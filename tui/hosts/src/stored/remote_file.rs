//! A file on a host, of which only the blocks that are read are fetched. A database has gigabytes, and its
//! members are on three or four pages.
//!
//! Invariant: reading blocks the thread, so it happens only inside `spawn_blocking`.

use std::collections::HashMap;
use std::io::{self, Read, Seek, SeekFrom};

use text::shell::quote;
use tokio::runtime::Handle;

use crate::Error;
use crate::shell::Shell;

const BLOCK_BYTES: u64 = 256 << 10;
/// A damaged page may claim to be as large as the file.
const BLOCKS_MAX: usize = 32;

pub struct RemoteFile {
    shell: Shell,
    quoted_path: String,
    size: u64,
    position: u64,
    blocks: HashMap<u64, Vec<u8>>,
}

impl RemoteFile {
    pub async fn open(shell: &Shell, path: &str) -> Result<Self, Error> {
        let quoted_path = quote(path);
        let size = shell.run(&format!("stat -Lc %s {quoted_path}")).await?;
        let size = String::from_utf8_lossy(&size).trim().parse().map_err(super::failed)?;
        Ok(Self { shell: shell.clone(), quoted_path, size, position: 0, blocks: HashMap::new() })
    }

    pub async fn whole(self, bytes_max: u64) -> Result<Vec<u8>, Error> {
        const PART_BYTES: u64 = 16 << 20;
        if self.size > bytes_max {
            return Err(super::failed(io::Error::from(io::ErrorKind::FileTooLarge)));
        }
        let mut content = Vec::new();
        for part in 0..self.size.div_ceil(PART_BYTES) {
            content.extend(
                self.shell
                    .run(&format!("dd if={} bs={PART_BYTES} skip={part} count=1", self.quoted_path))
                    .await?,
            );
        }
        Ok(content)
    }

    fn block(&mut self, number: u64) -> io::Result<&[u8]> {
        if !self.blocks.contains_key(&number) {
            if self.blocks.len() == BLOCKS_MAX {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            let script =
                format!("dd if={} bs={BLOCK_BYTES} skip={number} count=1", self.quoted_path);
            // As a task, it is cancelled when the program ends, and does not hold up the runtime's end.
            let (shell, runtime) = (self.shell.clone(), Handle::current());
            let fetched =
                runtime.block_on(runtime.spawn(async move { shell.run(&script).await }))?;
            self.blocks.insert(number, fetched.map_err(io::Error::other)?);
        }
        Ok(&self.blocks[&number])
    }
}

impl Read for RemoteFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let offset = (self.position % BLOCK_BYTES) as usize;
        let mut rest = self.block(self.position / BLOCK_BYTES)?.get(offset..).unwrap_or_default();
        let count = rest.read(buffer)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for RemoteFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(offset) => self.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
