//! The fuzzer's entry to the frames that a member receives from another one.

use etcd_log::crc32c;
use prost::Message as _;
use proto::command::Command;
use proto::peer::{Frame, Hello, frame};

use super::framing::{Decoder, FrameError};
use crate::consensus::{entry, message};
use crate::util::fuzz::parts;

const FRAME_BYTES_MAX: usize = 1 << 30;

/// Receives a hello and frames. A part `F` is the payload of a frame. Other parts arrive as they are.
pub fn frames(input: &[u8]) -> bool {
    let mut bytes = Vec::new();
    for (tag, part) in parts(input) {
        if tag == b'F' {
            let length = (part.len() as u32).to_le_bytes();
            bytes.extend(length);
            bytes.extend(crc32c::crc32c_append(crc32c::crc32c(&length), part).to_le_bytes());
        }
        bytes.extend_from_slice(part);
    }
    let received = receive(&bytes, usize::MAX);
    assert_eq!(receive(&bytes, 37), received, "it does not matter how the bytes arrive");
    let Ok((Some(hello), frames)) = received else { return false };
    frames.into_iter().filter_map(|frame| frame.kind).all(|kind| is_valid(&hello, kind))
}

fn receive(bytes: &[u8], at_once: usize) -> Result<(Option<Hello>, Vec<Frame>), FrameError> {
    let (mut decoder, mut hello, mut frames) = (Decoder::new(FRAME_BYTES_MAX), None, Vec::new());
    for arrived in bytes.chunks(at_once) {
        decoder.room().extend_from_slice(arrived);
        if hello.is_none() {
            hello = decoder.decode()?;
        }
        while hello.is_some()
            && let Some(frame) = decoder.decode()?
        {
            frames.push(frame);
        }
    }
    Ok((hello, frames))
}

fn is_valid(hello: &Hello, kind: frame::Kind) -> bool {
    match kind {
        frame::Kind::Raft(wire) => {
            let Ok(checked) = message::check(wire.clone(), hello.from, hello.to) else {
                return false;
            };
            assert_eq!(message::to_wire(checked.clone()), wire);
            checked.entries.iter().all(|it| {
                entry::entry_origin(it);
                match entry::is_change(it) {
                    true => entry::decode_change(it).is_some(),
                    false => Command::decode(it.data.clone()).is_ok(),
                }
            })
        }
        frame::Kind::Proposal(it) if it.member_change => entry::conf_change(&it.data).is_some(),
        frame::Kind::Proposal(it) => Command::decode(it.data).is_ok(),
        _ => true,
    }
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("frames", frames);
}
