//! An output that does not wait for its reader. The pages of `get` must be read before the next compaction,
//! however slow the loop behind the pipe is.
//!
//! Invariant: bytes keep their order, and what exceeds the queue waits in an unlinked temporary file.

use std::fs::File;
use std::io::{self, Seek as _, Write};
use std::sync::mpsc::{self, SyncSender, TrySendError};
use std::thread::JoinHandle;

const PART_BYTES: usize = 64 << 10;
const QUEUED_PARTS: usize = 128;
const FILE_BYTES: usize = 64 << 20;

enum Part {
    Bytes(Vec<u8>),
    File(File),
}

/// `flush` ends it.
pub struct Spool {
    printing: Option<(SyncSender<Part>, JoinHandle<io::Result<()>>)>,
    overflow: Option<File>,
    /// What may be added to the file before the free space is checked again.
    allowance: usize,
}

impl Spool {
    pub fn new(mut out: impl Write + Send + 'static) -> Self {
        let (queue, parts) = mpsc::sync_channel(QUEUED_PARTS);
        let thread = std::thread::spawn(move || {
            for part in parts {
                match part {
                    Part::Bytes(bytes) => out.write_all(&bytes)?,
                    Part::File(mut file) => {
                        file.rewind().and_then(|()| io::copy(&mut file, &mut out)).map(drop)?
                    }
                }
            }
            out.flush()
        });
        Self { printing: Some((queue, thread)), overflow: None, allowance: 0 }
    }

    /// `None` if there is no room. The disk may be that of a member.
    fn write_to_file(&mut self, bytes: &[u8]) -> Option<usize> {
        if self.overflow.is_none() {
            self.overflow = tempfile::tempfile().ok();
        }
        let file = self.overflow.as_mut()?;
        if self.allowance < bytes.len() {
            if os::disk::Space::around(file).ok()?.free < 4 * FILE_BYTES as u64 {
                return None;
            }
            self.allowance = FILE_BYTES;
        }
        self.allowance -= bytes.len();
        file.write(bytes).ok()
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(PART_BYTES)];
        let queue = match &self.printing {
            Some((queue, thread)) if !thread.is_finished() => queue.clone(),
            _ => return self.flush().and(Err(io::ErrorKind::BrokenPipe.into())),
        };
        // If the thread has ended, the next call reports why.
        if self.overflow.is_none()
            && !matches!(queue.try_send(Part::Bytes(bytes.to_vec())), Err(TrySendError::Full(_)))
        {
            return Ok(bytes.len());
        }
        if let Some(count) = self.write_to_file(bytes) {
            return Ok(count);
        }
        for part in
            self.overflow.take().map(Part::File).into_iter().chain([Part::Bytes(bytes.to_vec())])
        {
            let _ = queue.send(part);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some((queue, thread)) = self.printing.take() else { return Ok(()) };
        if let Some(file) = self.overflow.take() {
            let _ = queue.send(Part::File(file));
        }
        drop(queue);
        thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // After an error, the output still ends with a whole key.
        let _ = self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_written_before_the_reader_begins_and_arrives_in_order() {
        let (reader, writer) = io::pipe().unwrap();
        let text: String = (0..12_000).map(|line| format!("{line}{}", "x".repeat(1_000))).collect();
        let mut spool = Spool::new(writer);
        spool.write_all(text.as_bytes()).unwrap();
        let reading = std::thread::spawn(|| io::read_to_string(reader).unwrap());
        spool.flush().unwrap();
        assert!(reading.join().unwrap() == text);
    }
}
