//! Copies long values in pieces.
//!
//! For long copies glibc uses `rep movsb`, whose speed depends on the addresses of source and
//! target. It took a quarter of the time of a large range response on a Xeon, and a third of the
//! time of a large watch event on an EPYC.

/// Below glibc's lowest threshold for that instruction.
const PIECE_BYTES: usize = 2 << 10;

/// The same as `out.extend_from_slice(bytes)`.
#[inline]
pub fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() <= PIECE_BYTES {
        return out.extend_from_slice(bytes);
    }
    out.reserve(bytes.len());
    bytes.chunks(PIECE_BYTES).for_each(|piece| out.extend_from_slice(piece));
}
