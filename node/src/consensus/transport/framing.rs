//! The format of messages on a connection between members.
//!
//! ```text
//! length u32 │ checksum u32 │ payload: an encoded message
//! ```
//!
//! The numbers are little-endian. The checksum (CRC-32C) covers length and payload: TCP's checksum
//! has only 16 bits, and damaged entries would be written to the log.
//!
//! Memory is reserved for bytes that arrive, whatever length a header announces.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use etcd_log::crc32c;
use prost::Message;
use proto::peer::{Frame, frame};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::state::mvcc::put_field;
use crate::util::pieces::{Pieces, is_long};

const HEADER_BYTES: usize = 8;
/// Usual size of the receive buffer. Entries of the log refer to it as long as they are in memory.
const BUFFER_BYTES: usize = 32 << 10;
/// The most memory that is reserved ahead of the bytes of a large frame.
const AHEAD_BYTES_MAX: usize = 1 << 20;

// The first byte of each field on the way to the data of a command: its number and its wire type.
const RAFT: u8 = 1 << 3 | 2;
const RAFT_ENTRY: u8 = 7 << 3 | 2;
const ENTRY_DATA: u8 = 4 << 3 | 2;
const PROPOSAL: u8 = 2 << 3 | 2;
const PROPOSAL_DATA: u8 = 3 << 3 | 2;

/// Why received bytes are no frame.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("a message of {0} bytes is longer than allowed here")]
    TooLong(usize),
    #[error("a message does not match its checksum")]
    Damaged,
    #[error("a message cannot be decoded: {0}")]
    Malformed(#[from] prost::DecodeError),
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Appends `message` as a frame.
pub fn encode(message: &impl Message, out: &mut Vec<u8>) {
    let start = out.len();
    let length = message.encoded_len();
    out.reserve(HEADER_BYTES + length);
    // Messages are far below 4 GiB: the log refuses records of more than 1 GiB.
    out.extend_from_slice(&(length as u32).to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    // A vector always has room.
    let _ = message.encode(out);
    let (header, payload) = out[start..].split_at_mut(HEADER_BYTES);
    let checksum = checksum(&header[..4], [&*payload]);
    header[4..].copy_from_slice(&checksum.to_le_bytes());
}

/// The same without a copy of long commands. Protobuf's fields may come in any order, so those with
/// commands are written here, after the others.
pub fn encode_sharing(frame: Frame, out: &mut Pieces) {
    let mut payload = Pieces::default();
    match frame.kind {
        Some(frame::Kind::Raft(mut raft)) if raft.entries.iter().any(|it| is_long(&it.data)) => {
            put_field(RAFT, raft.encoded_len() as u64, &[], payload.end());
            let entries = std::mem::take(&mut raft.entries);
            let _ = raft.encode(payload.end());
            for entry in entries {
                put_with_data([RAFT_ENTRY, ENTRY_DATA], entry, |it| &mut it.data, &mut payload);
            }
        }
        Some(frame::Kind::Proposal(proposal)) if is_long(&proposal.data) => {
            put_with_data([PROPOSAL, PROPOSAL_DATA], proposal, |it| &mut it.data, &mut payload);
        }
        kind => return encode(&Frame { kind }, out.end()),
    }
    let length = (payload.size() as u32).to_le_bytes();
    out.end().extend([length, checksum(&length, payload.slices()).to_le_bytes()].as_flattened());
    payload.for_each(|piece| out.append(&piece, || piece.clone()));
}

/// Appends `message` as the field `first`, with its field `data` at the end.
fn put_with_data<M: Message>(
    [first, first_of_data]: [u8; 2],
    mut message: M,
    data: fn(&mut M) -> &mut Bytes,
    out: &mut Pieces,
) {
    put_field(first, message.encoded_len() as u64, &[], out.end());
    let data = std::mem::take(data(&mut message));
    let _ = message.encode(out.end());
    if !data.is_empty() {
        put_field(first_of_data, data.len() as u64, &[], out.end());
        out.append(&data, || data.clone());
    }
}

fn checksum<'a>(length: &[u8], payload: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    payload.into_iter().fold(crc32c::crc32c(length), crc32c::crc32c_append)
}

/// Finds the frames in received bytes.
pub struct Decoder {
    buffer: BytesMut,
    payload_max: usize,
}

impl Decoder {
    /// Accepts messages of up to `payload_max` bytes.
    pub fn new(payload_max: usize) -> Self {
        Self { buffer: BytesMut::new(), payload_max }
    }

    /// Changes the longest accepted message.
    pub fn set_limit(&mut self, payload_max: usize) {
        self.payload_max = payload_max;
    }

    /// The buffer to append received bytes to. It has room.
    pub fn room(&mut self) -> &mut BytesMut {
        let missing = self.length().map_or(0, |length| HEADER_BYTES + length);
        let missing = missing.saturating_sub(self.buffer.len()).min(AHEAD_BYTES_MAX);
        let usual = BUFFER_BYTES.min(HEADER_BYTES + self.payload_max);
        if self.buffer.capacity() - self.buffer.len() < missing.max(usual / 8) {
            self.buffer.reserve(missing.max(usual));
        }
        &mut self.buffer
    }

    /// The next message, if all its bytes are there. After an error the rest is unusable.
    pub fn decode<M: Message + Default>(&mut self) -> Result<Option<M>, FrameError> {
        let Some(length) = self.length() else { return Ok(None) };
        if length > self.payload_max {
            return Err(FrameError::TooLong(length));
        }
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(HEADER_BYTES + length).freeze();
        let header = frame.split_to(HEADER_BYTES);
        if (&header[4..]).get_u32_le() != checksum(&header[..4], [&frame[..]]) {
            return Err(FrameError::Damaged);
        }
        Ok(Some(M::decode(frame)?))
    }

    /// Payload length of the frame at the beginning of the buffer.
    fn length(&self) -> Option<usize> {
        self.buffer.get(..HEADER_BYTES).map(|mut header| header.get_u32_le() as usize)
    }
}

/// Reads the next message. Nothing is lost if the future is dropped before it has one.
pub async fn receive<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut Decoder,
) -> io::Result<M> {
    loop {
        if let Some(message) = decoder.decode()? {
            return Ok(message);
        }
        if stream.read_buf(decoder.room()).await? == 0 {
            let why = "the connection was closed";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::peer::{Entry, Proposal, RaftMessage};

    use super::*;

    fn proposals(data: Vec<Vec<u8>>) -> Vec<Proposal> {
        let proposal = |(id, data): (usize, Vec<u8>)| Proposal {
            id: id as u64,
            data: data.into(),
            ..Proposal::default()
        };
        data.into_iter().enumerate().map(proposal).collect()
    }

    fn encoded(messages: &[Proposal]) -> Vec<u8> {
        let mut bytes = Vec::new();
        messages.iter().for_each(|message| encode(message, &mut bytes));
        bytes
    }

    /// The messages found when the bytes arrive in `parts`, and the error that ended them.
    fn decoded<'a>(
        parts: impl IntoIterator<Item = &'a [u8]>,
        payload_max: usize,
    ) -> (Vec<Proposal>, Option<FrameError>) {
        let mut decoder = Decoder::new(payload_max);
        let mut found = Vec::new();
        for part in parts {
            decoder.room().extend_from_slice(part);
            loop {
                match decoder.decode() {
                    Ok(Some(message)) => found.push(message),
                    Ok(None) => break,
                    Err(error) => return (found, Some(error)),
                }
            }
        }
        (found, None)
    }

    fn contents() -> impl Strategy<Value = Vec<Vec<u8>>> {
        prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..8)
    }

    proptest! {
        #[test]
        fn messages_are_found_however_their_bytes_are_split(
            data in contents(),
            cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
        ) {
            let messages = proposals(data);
            let bytes = encoded(&messages);
            let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len())).collect();
            cuts.extend([0, bytes.len()]);
            cuts.sort_unstable();
            let parts = cuts.windows(2).map(|pair| &bytes[pair[0]..pair[1]]);
            prop_assert_eq!(decoded(parts, 1 << 20), (messages, None));
        }

        #[test]
        fn a_damaged_message_is_never_returned(
            data in contents(),
            at in any::<prop::sample::Index>(),
            change in 1u8..,
        ) {
            let messages = proposals(data);
            let mut bytes = encoded(&messages);
            let at = at.index(bytes.len());
            bytes[at] ^= change;
            let (found, _) = decoded([&bytes[..]], 1 << 20);
            // Those before the damage are found, and nothing else.
            prop_assert!(found.len() < messages.len());
            prop_assert_eq!(&found[..], &messages[..found.len()]);
        }

        #[test]
        fn arbitrary_bytes_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            prop_assert!(decoded([&bytes[..]], 100).0.is_empty());
        }
    }

    #[test]
    fn frames_that_share_long_commands_are_decoded_unchanged() {
        let data = [70_000, 0, 3, 5000].map(|size| Bytes::from(vec![size as u8; size]));
        let entry = |data: &Bytes| {
            let (data, context) = (data.clone(), Bytes::from_static(b"context"));
            Entry { r#type: 1, term: 2, index: 300, data, context }
        };
        let append = |data: &[Bytes]| {
            let entries = data.iter().map(entry).collect();
            frame::Kind::Raft(RaftMessage { to: 1, entries, commit: 9, ..RaftMessage::default() })
        };
        let proposal = |data: &Bytes| {
            let data = data.clone();
            frame::Kind::Proposal(Proposal { id: 1, term: 2, data, member_change: true })
        };
        let kinds = data.iter().map(proposal).chain([&data[..], &data[1..3], &[]].map(append));
        let frames: Vec<Frame> = kinds.map(|kind| Frame { kind: Some(kind) }).collect();
        let mut out = Pieces::default();
        frames.iter().for_each(|frame| encode_sharing(frame.clone(), &mut out));
        let uses = |data: Bytes| out.slices().filter(|it| it.as_ptr() == data.as_ptr()).count();
        assert_eq!(data.map(uses), [2, 0, 0, 2]);
        let mut decoder = Decoder::new(1 << 20);
        decoder.room().extend_from_slice(&out.to_vec());
        let decoded = std::iter::from_fn(|| decoder.decode::<Frame>().unwrap());
        assert!(decoded.eq(frames));
        assert!(decoder.room().is_empty());
    }

    #[test]
    fn a_message_over_the_limit_is_refused_at_its_header() {
        let messages = proposals(vec![vec![7; 100]]);
        let bytes = encoded(&messages);
        let length = bytes.len() - HEADER_BYTES;
        assert_eq!(decoded([&bytes[..]], length), (messages, None));
        let refused = (Vec::new(), Some(FrameError::TooLong(length)));
        assert_eq!(decoded([&bytes[..HEADER_BYTES]], length - 1), refused);
    }

    #[test]
    fn an_announced_length_reserves_no_memory_for_all_of_it() {
        let mut decoder = Decoder::new(1 << 30);
        decoder.room().extend_from_slice(&(1u32 << 30).to_le_bytes());
        decoder.room().extend_from_slice(&[0; 100]);
        assert_eq!(decoder.decode::<Proposal>(), Ok(None));
        assert!(decoder.room().capacity() < 2 * AHEAD_BYTES_MAX);
    }
}
