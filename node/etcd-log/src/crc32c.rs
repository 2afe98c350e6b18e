//! CRC-32C, the checksum of etcd's log, and of the files and messages of a member.
//!
//! # Invariant
//! The result depends only on the bytes, not on the parts in which they are given.

use crc_fast::{CrcAlgorithm, Digest};

/// The checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The checksum of the bytes that have `checksum`, followed by `bytes`.
pub fn crc32c_append(checksum: u32, bytes: &[u8]) -> u32 {
    // A checksum is the inverted state.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, (!checksum).into());
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The definition, one bit at a time.
    fn append_byte(checksum: u32, byte: u8) -> u32 {
        let shift = |state: u32, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78);
        !(0..8).fold(!checksum ^ u32::from(byte), shift)
    }

    /// The library chooses its instructions by length and alignment.
    #[test]
    fn short_and_long_inputs_at_any_alignment_give_the_checksum_of_the_definition() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let bytes: Vec<u8> = (0..70_000u32).map(|at| (at.wrapping_mul(at) >> 7) as u8).collect();
        let mut sums = vec![0];
        bytes.iter().for_each(|byte| sums.push(append_byte(sums[sums.len() - 1], *byte)));
        for end in (0..2500).chain((2500..bytes.len()).step_by(997)) {
            assert_eq!(crc32c(&bytes[..end]), sums[end], "..{end}");
            for start in 0..=end.min(64) {
                let found = crc32c_append(sums[start], &bytes[start..end]);
                assert_eq!(found, sums[end], "{start}..{end}");
            }
        }
    }
}
