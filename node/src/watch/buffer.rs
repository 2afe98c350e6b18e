//! Where the encoded responses of a watch stream are cut into pieces.
//!
//! A large version is a piece of its own, which shares the memory of the key index. So it is in
//! memory once, however many clients have not read it yet.
//!
//! # Invariant
//! A piece that is copied has at most [`BUFFER_BYTES`], apart from the fields around a version.

use crate::state::mvcc::{KeyValue, put_field};
use crate::util::pieces::Pieces;

/// A smaller version is copied, because each piece takes a frame of HTTP/2.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// Copied bytes that end a piece, so that a long response needs no long buffer.
const COPIED_BYTES_MAX: usize = 48 << 10;
/// Room for a piece and the version that ends it.
const BUFFER_BYTES: usize = COPIED_BYTES_MAX + SHARED_BYTES_MIN;

/// Makes room for responses of about `size` bytes.
pub fn reserve(size: usize, out: &mut Pieces) {
    out.end().reserve(size.min(BUFFER_BYTES));
}

/// Appends a protobuf field that begins with the byte `first`.
pub(super) fn put_version(first: u8, version: &KeyValue, out: &mut Pieces) {
    let encoded = version.encoded();
    if encoded.len() >= SHARED_BYTES_MIN {
        put_field(first, encoded.len() as u64, &[], out.end());
        return out.share(version.shared());
    }
    put_field(first, encoded.len() as u64, encoded, out.end());
    if out.end().len() >= COPIED_BYTES_MAX {
        out.cut();
        out.end().reserve(BUFFER_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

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
                put_version(7, version, &mut pieces);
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
