//! The encoded responses of a watch stream, in pieces.
//!
//! A large version is a piece of its own, which shares the memory of the key index. So it is in
//! memory once, however many clients have not read it yet.
//!
//! # Invariant
//! The pieces are the appended bytes, complete and in order. None is empty.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::state::mvcc::{KeyValue, put_field};

/// A smaller version is copied, because each piece takes a frame of HTTP/2.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// Copied bytes that end a piece, so that a long response needs no long buffer.
const COPIED_BYTES_MAX: usize = 48 << 10;
/// Room for a piece and the version that ends it.
const BUFFER_BYTES: usize = COPIED_BYTES_MAX + SHARED_BYTES_MIN;

/// Bytes that wait to be sent.
#[derive(Debug, Default)]
pub struct Pieces {
    complete: VecDeque<Bytes>,
    /// The last piece.
    open: Vec<u8>,
}

impl Pieces {
    /// Makes room for responses of about `size` bytes.
    pub fn reserve(&mut self, size: usize) {
        self.open.reserve(size.min(BUFFER_BYTES));
    }

    /// The buffer to append a few bytes to.
    pub(super) fn end(&mut self) -> &mut Vec<u8> {
        &mut self.open
    }

    /// Appends a protobuf field that begins with the byte `first`.
    pub(super) fn put_version(&mut self, first: u8, version: &KeyValue) {
        let encoded = version.encoded();
        if encoded.len() >= SHARED_BYTES_MIN {
            put_field(first, encoded.len() as u64, &[], &mut self.open);
            // Copied, so that the piece does not keep the whole reserved buffer.
            self.complete.extend([Bytes::copy_from_slice(&self.open), version.shared()]);
            return self.open.clear();
        }
        put_field(first, encoded.len() as u64, encoded, &mut self.open);
        if self.open.len() >= COPIED_BYTES_MAX {
            self.complete.push_back(std::mem::take(&mut self.open).into());
            self.open.reserve(BUFFER_BYTES);
        }
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.complete.pop_front().or_else(|| {
            // An idle stream keeps no buffer.
            let last = std::mem::take(self).open;
            (!last.is_empty()).then(|| last.into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::mvcc::Fields;

    fn version(size: usize) -> KeyValue {
        let value: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
        Fields { value: &value, ..Fields::default() }.pack()
    }

    #[test]
    fn large_versions_are_shared_and_all_bytes_keep_their_order() {
        let sizes = [10, 100_000, 100_000].into_iter().chain([9000; 30]).chain([20_000, 3]);
        let versions: Vec<KeyValue> = sizes.map(version).collect();
        for count in 0..=versions.len() {
            let (mut pieces, mut expected) = (Pieces::default(), Vec::new());
            for version in &versions[..count] {
                pieces.put_version(7, version);
                put_field(7, version.encoded().len() as u64, version.encoded(), &mut expected);
            }
            let pieces: Vec<Bytes> = pieces.collect();
            assert!(pieces.concat() == expected, "{count} versions");
            for version in versions[..count].iter().map(KeyValue::encoded) {
                let is_shared = pieces.iter().any(|piece| piece.as_ptr() == version.as_ptr());
                assert_eq!(is_shared, version.len() > 20_000);
            }
            let is_short = |piece: &Bytes| (1..=64 << 10).contains(&piece.len());
            assert!(pieces.iter().all(|it| is_short(it) || it == versions[1].encoded()));
        }
    }
}
