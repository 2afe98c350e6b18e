//! The bytes of a simulated file: those that a reader sees, and those that are durable.
//!
//! # Invariant
//! Every byte that a reader sees is either durable or in one of the dirty ranges.

use std::collections::BTreeSet;
use std::ops::Range;

use super::Choose;

/// A disk writes a sector completely or not at all.
const SECTOR_BYTES: usize = 512;

#[derive(Default)]
pub(super) struct Contents {
    visible: Vec<u8>,
    durable: Vec<u8>,
    dirty: Vec<Range<usize>>,
}

impl Contents {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.visible
    }

    pub(super) fn set_len(&mut self, length: usize) {
        if length > self.visible.len() {
            self.dirty.push(self.visible.len()..length);
        }
        resize(&mut self.visible, length);
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let range = offset..offset + bytes.len();
        self.set_len(range.end.max(self.visible.len()));
        self.visible[range.clone()].copy_from_slice(bytes);
        self.dirty.push(range);
    }

    pub(super) fn sync(&mut self) {
        let length = self.visible.len();
        resize(&mut self.durable, length);
        for range in self.dirty.drain(..) {
            let range = range.start.min(length)..range.end.min(length);
            self.durable[range.clone()].copy_from_slice(&self.visible[range]);
        }
    }

    /// The length is the old or the new one, and so is each sector.
    pub(super) fn lose_power(&mut self, choose: Choose) {
        if self.visible.len() != self.durable.len() && choose(2) == 1 {
            resize(&mut self.durable, self.visible.len());
        }
        let length = self.visible.len().min(self.durable.len());
        let sectors = self.dirty.drain(..).flat_map(|range| {
            range.start / SECTOR_BYTES..range.end.min(length).div_ceil(SECTOR_BYTES)
        });
        for sector in sectors.collect::<BTreeSet<_>>() {
            let range = sector * SECTOR_BYTES..length.min((sector + 1) * SECTOR_BYTES);
            let (old, new) = (&mut self.durable[range.clone()], &self.visible[range]);
            if old != new && choose(2) == 1 {
                old.copy_from_slice(new);
            }
        }
        self.visible.clone_from(&self.durable);
    }

    pub(super) fn flip_byte(&mut self, offset: usize) {
        self.visible[offset] ^= 0xff;
        if let Some(byte) = self.durable.get_mut(offset) {
            *byte ^= 0xff;
        }
    }

    pub(super) fn lose_end(&mut self, length: usize) {
        self.visible.truncate(length);
        self.durable.truncate(length);
    }
}

/// Without optimisation, `Vec::resize` writes byte by byte.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    match length.checked_sub(bytes.len()) {
        Some(missing) => bytes.extend_from_slice(&vec![0; missing]),
        None => bytes.truncate(length),
    }
}
