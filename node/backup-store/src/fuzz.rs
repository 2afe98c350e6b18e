//! The entry function of the fuzz target `backup-store`.
//!
//! Invariant: each input is also tried with correct checksums around it, so that it reaches the decoders.

use crate::at::At;
use crate::format::{self, ChangesName, Index, Snapshot};

/// Returns whether a parser accepts the input.
pub fn store_file(input: &[u8]) -> bool {
    let file = |mut file: &[u8]| {
        Index::read(&mut file).is_ok_and(|it| it.blocks.iter().all(|it| it.read(&mut file).is_ok()))
    };
    let block = |block: &[u8]| format::changes(block).is_ok_and(|mut all| all.all(|it| it.is_ok()));
    let json = |mut file: &[u8]| format::decode_json::<Snapshot>(&mut file).is_ok();
    let text = String::from_utf8_lossy(input);
    let accepted = [
        file(input),
        block(input),
        json(input),
        format::encode_head(input).is_ok_and(|it| file(&it)),
        format::compress(input).is_ok_and(|it| block(&it)),
        json(format!("{text}\n{}\n", format::crc(input)).as_bytes()),
        ChangesName::parse(&text).is_some(),
        Snapshot::number_in(&text).is_some(),
        text.parse::<At>().is_ok(),
    ];
    accepted.contains(&true)
}
