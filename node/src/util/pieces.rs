//! Bytes on their way to a file or a connection: short parts are copied together, and long ones
//! share the memory in which they are.
//!
//! # Invariant
//! The pieces are the appended bytes, complete and in order. None is empty.

use std::collections::VecDeque;

use bytes::Bytes;

use super::simulated;
use crate::state::copy;

/// For fewer bytes, a copy costs less than a piece of their own.
const SHARED_BYTES_MIN: usize = 4 << 10;

/// Whether [`Pieces::append`] shares these bytes.
pub fn is_long(bytes: &[u8]) -> bool {
    bytes.len() >= simulated::size(SHARED_BYTES_MIN, 16)
}

/// Bytes that wait to be written. As an iterator it gives them away.
#[derive(Debug, Default)]
pub struct Pieces {
    complete: VecDeque<Bytes>,
    /// The size of `complete`.
    complete_bytes: usize,
    /// The last piece.
    open: Vec<u8>,
}

impl Pieces {
    /// The last piece, to append a few bytes to.
    pub fn end(&mut self) -> &mut Vec<u8> {
        &mut self.open
    }

    /// Appends `bytes`: a copy, or if they are long the same bytes from `shared`.
    pub fn append(&mut self, bytes: &[u8], shared: impl FnOnce() -> Bytes) {
        if is_long(bytes) { self.share(shared()) } else { copy::append(&mut self.open, bytes) }
    }

    /// Appends `bytes` as a piece of their own.
    pub fn share(&mut self, bytes: Bytes) {
        // Copied, so that the piece does not keep the whole reserved buffer.
        self.push(Bytes::copy_from_slice(&self.open));
        self.open.clear();
        self.push(bytes);
    }

    /// Ends the last piece.
    pub fn cut(&mut self) {
        let last = std::mem::take(&mut self.open);
        self.push(last.into());
    }

    fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.complete_bytes += piece.len();
            self.complete.push_back(piece);
        }
    }

    /// The number of bytes.
    pub fn size(&self) -> usize {
        self.complete_bytes + self.open.len()
    }

    pub fn slices(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let open = Some(&self.open[..]).filter(|open| !open.is_empty());
        self.complete.iter().map(|piece| &piece[..]).chain(open)
    }

    /// A copy of all bytes.
    pub fn to_vec(&self) -> Vec<u8> {
        self.slices().collect::<Vec<_>>().concat()
    }

    /// Drops all bytes. Keeps the buffer for copies, unless it has grown beyond `kept_max`.
    pub fn clear_and_keep(&mut self, kept_max: usize) {
        self.complete.clear();
        self.complete_bytes = 0;
        self.open.clear();
        if self.open.capacity() > kept_max {
            self.open = Vec::new();
        }
    }
}

impl From<Vec<u8>> for Pieces {
    fn from(open: Vec<u8>) -> Self {
        Self { open, ..Self::default() }
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let Some(first) = self.complete.pop_front() else {
            // An idle stream keeps no buffer.
            let last = std::mem::take(self).open;
            return (!last.is_empty()).then(|| last.into());
        };
        self.complete_bytes -= first.len();
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn long_parts_are_shared_and_all_bytes_keep_their_order(
            sizes in prop::collection::vec(prop_oneof![0..3usize, 4094..4098usize], 0..8),
        ) {
            let part = |(byte, size): (u8, &usize)| Bytes::from(vec![byte; *size]);
            let parts: Vec<Bytes> = (0..).zip(&sizes).map(part).collect();
            let mut pieces = Pieces::default();
            pieces.share(Bytes::from_static(b"earlier"));
            pieces.end().push(7);
            pieces.clear_and_keep(100);
            parts.iter().for_each(|part| pieces.append(part, || part.clone()));
            let expected = parts.concat();
            prop_assert_eq!((pieces.size(), &pieces.to_vec()), (expected.len(), &expected));
            for part in &parts {
                let is_shared = pieces.slices().any(|piece| piece.as_ptr() == part.as_ptr());
                prop_assert_eq!(is_shared, part.len() >= SHARED_BYTES_MIN);
            }
            let mut taken = Vec::new();
            while let Some(piece) = pieces.next() {
                taken.extend_from_slice(&piece);
                prop_assert!(!piece.is_empty() && taken.len() + pieces.size() == expected.len());
            }
            prop_assert_eq!(taken, expected);
        }
    }
}
