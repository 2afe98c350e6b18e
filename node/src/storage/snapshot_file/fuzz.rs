//! The fuzzer's entry to snapshot files, and to the records and meta rows in them.

use std::error::Error;
use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::block::{self, Kind, PAYLOAD_BYTES_MAX};
use super::{Format, SnapshotReader};
use crate::state::apply::{State, meta_rows};
use crate::storage::store::{RecordFiles, RunCell};
use crate::util::fuzz::parts;

/// Loads a snapshot. The parts `M`, `R` and `F` are a meta block, a block of records, and the footer
/// without its SHA-256. A first part `2` chooses format 2. Other parts are written as they are.
pub fn snapshot(input: &[u8]) -> bool {
    let format = if input.starts_with(b"2") { Format::Runs } else { Format::Records };
    let mut bytes = block::preamble(format);
    for (number, (tag, part)) in (0..).zip(parts(input).skip((format == Format::Runs).into())) {
        let (kind, mut payload) = match tag {
            b'M' => (Kind::Meta, part.to_vec()),
            b'R' => (Kind::Records, part.to_vec()),
            b'F' => (Kind::Footer, [part, &Sha256::digest(&bytes)].concat()),
            _ => {
                bytes.extend_from_slice(part);
                continue;
            }
        };
        payload.truncate(PAYLOAD_BYTES_MAX);
        bytes.extend(block::header(number, kind, &payload));
        bytes.append(&mut payload);
    }
    load(&bytes).is_ok()
}

fn load(bytes: &[u8]) -> Result<(), Box<dyn Error>> {
    let mut reader = SnapshotReader::begin(bytes, Path::new("a snapshot"))?;
    let (meta, mut state) = (reader.meta().clone(), State::default());
    if reader.format() == Format::Records {
        for record in reader {
            state.kv.restore_record(&record?);
        }
    } else {
        // Runs in files are the subject of the target `records`.
        let no_files = RecordFiles::of(Path::new("/dev/null"));
        while let Some(item) = reader.next_item()? {
            RunCell::decode(item)?.read(&no_files, None)?.records()?;
        }
    }
    state.kv.restore_marks(meta.kv_revision, meta.compacted);
    for row in meta.tables.iter().flat_map(|(_, table)| meta_rows::decode_rows(table)) {
        let row = row?;
        meta_rows::load(&mut state, row.table, &row.key, &row.value.unwrap_or_default())?;
    }
    let mut copy = State::default();
    for row in meta_rows::dump(&state) {
        let loaded =
            meta_rows::load(&mut copy, row.table, &row.key, &row.value.unwrap_or_default());
        loaded.expect("the rows of a loaded state can be loaded");
    }
    Ok(())
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("snapshot", snapshot);
}
