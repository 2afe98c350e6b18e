//! Writes a large file so that it reaches the disk in steps.
//!
//! The kernel would collect all of it and write it at once. Syncs of the log would then wait for
//! half a second behind 250 MB. Starting the writeback is not enough: the next sync of the log pays for it.
//!
//! # Invariant
//! Less than one step of the file is not synced, until the time for syncs is used up.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use super::File;

pub(super) const STEP_BYTES: usize = 2 << 20;

pub(crate) struct SteadyWriter {
    file: File,
    unsynced: usize,
    syncs_left: Duration,
}

impl SteadyWriter {
    /// It stops syncing when the syncs have taken `syncs_max` in all.
    pub(crate) fn new(file: File, syncs_max: Duration) -> Self {
        Self { file, unsynced: 0, syncs_left: syncs_max }
    }

    pub(crate) fn into_file(self) -> File {
        self.file
    }
}

impl Write for SteadyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(&bytes[..bytes.len().min(STEP_BYTES - self.unsynced)])?;
        self.unsynced += count;
        if self.unsynced == STEP_BYTES {
            self.unsynced = 0;
            if !self.syncs_left.is_zero() {
                let began = Instant::now();
                self.file.sync_data()?;
                self.syncs_left = self.syncs_left.saturating_sub(began.elapsed());
            }
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
