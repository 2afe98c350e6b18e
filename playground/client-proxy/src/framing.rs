//! Finds the messages in the body of a request or an answer, and converts those of the JSON gateway.
//!
//! Invariant: the pieces of a [`Splitter`] are its input, complete and in order.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::Response;
use node::api::gateway::{reply, schema};
use prost_reflect::MethodDescriptor;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Code, Status, body::Body};

/// Larger messages pass unread.
const MESSAGE_MAX: usize = 4 << 20;
/// More of a message is held only while [`HELD_MAX`] has room. Otherwise it passes unread.
const SMALL_MAX: usize = 16 << 10;
/// Bytes of larger messages, on all connections together.
pub const HELD_MAX: usize = 64 << 20;
/// A flag for compression, and the length.
const GRPC_PREFIX: usize = 5;

/// How messages are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Grpc,
    Lines,
    /// The body is one message.
    Whole,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    Message(Bytes),
    /// A part of a message that is too large, compressed or incomplete.
    Unread(Bytes),
}

impl Piece {
    pub fn into_bytes(self) -> Bytes {
        let (Self::Message(bytes) | Self::Unread(bytes)) = self;
        bytes
    }
}

pub struct Splitter {
    framing: Framing,
    buffer: BytesMut,
    /// Bytes at the start of the buffer that have no line end.
    scanned: usize,
    /// Bytes of the current message that pass unread; `usize::MAX` if its length is not known.
    skipped: usize,
    has_ended: bool,
    /// What is left of [`HELD_MAX`], and the part of it that the buffer has.
    room: Arc<Semaphore>,
    place: Option<OwnedSemaphorePermit>,
}

/// A large message keeps its place until it is sent.
struct Placed(Bytes, #[allow(dead_code, reason = "only held")] OwnedSemaphorePermit);

impl AsRef<[u8]> for Placed {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Splitter {
    pub fn new(framing: Framing, room: Arc<Semaphore>) -> Self {
        let buffer = BytesMut::new();
        Self { framing, buffer, scanned: 0, skipped: 0, has_ended: false, room, place: None }
    }

    pub fn push(&mut self, data: &[u8]) {
        self.buffer.extend_from_slice(data);
    }

    pub fn end(&mut self) {
        self.has_ended = true;
    }

    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// `None` if more input is needed.
    pub fn next(&mut self) -> Option<Piece> {
        let have = self.buffer.len();
        if have == 0 {
            return None;
        }
        if self.skipped > 0 {
            let line = self.line_length();
            let length = line.unwrap_or(have).min(self.skipped);
            self.skipped = if line.is_some() { 0 } else { self.skipped - length };
            return Some(Piece::Unread(self.take(length)));
        }
        let length = match (self.framing, self.buffer.first_chunk::<GRPC_PREFIX>()) {
            (Framing::Grpc, Some(&[_, a, b, c, d])) => {
                Some(GRPC_PREFIX + u32::from_be_bytes([a, b, c, d]) as usize)
            }
            (Framing::Grpc, None) => None,
            _ => self.line_length().or(self.has_ended.then_some(have)),
        };
        let is_compressed = self.framing == Framing::Grpc && self.buffer[0] != 0;
        match length {
            Some(length) if length <= have && !is_compressed => {
                Some(Piece::Message(self.take(length)))
            }
            _ if self.has_ended
                || (is_compressed && length.is_some())
                || !self.may_hold(length.unwrap_or(have)) =>
            {
                self.skipped = length.unwrap_or(usize::MAX);
                self.next()
            }
            _ => None,
        }
    }

    fn line_length(&mut self) -> Option<usize> {
        if self.framing != Framing::Lines {
            return None;
        }
        let end = self.buffer[self.scanned..].iter().position(|byte| *byte == b'\n');
        self.scanned = end.map_or(self.buffer.len(), |end| self.scanned + end);
        end.map(|_| self.scanned + 1)
    }

    fn may_hold(&mut self, length: usize) -> bool {
        let placed = self.place.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if length > MESSAGE_MAX || self.buffer.len() <= SMALL_MAX.max(placed) {
            return length <= MESSAGE_MAX;
        }
        let more = (self.buffer.len() - placed) as u32;
        match (self.room.clone().try_acquire_many_owned(more), &mut self.place) {
            (Ok(more), Some(place)) => place.merge(more),
            (Ok(more), place) => *place = Some(more),
            (Err(_), _) => return false,
        }
        true
    }

    fn take(&mut self, length: usize) -> Bytes {
        self.scanned = 0;
        let bytes = self.buffer.split_to(length).freeze();
        let Some(place) = self.place.take() else { return bytes };
        // The rest would keep the large buffer alive.
        self.buffer = BytesMut::from(&self.buffer[..]);
        Bytes::from_owner(Placed(bytes, place))
    }
}

/// How the messages of a call are written.
#[derive(Clone, Debug)]
pub enum Dialect {
    Grpc,
    Json(MethodDescriptor),
    /// Another request of HTTP, whose body is not read.
    Other,
}

impl Dialect {
    /// The framing of one message, or of a stream of answers.
    pub fn framing(&self, is_stream: bool) -> Framing {
        match self {
            Self::Grpc => Framing::Grpc,
            Self::Json(_) if is_stream => Framing::Lines,
            Self::Json(_) | Self::Other => Framing::Whole,
        }
    }

    /// A request as protobuf; `None` if it is invalid, which the member will say.
    pub fn request(&self, message: &Bytes) -> Option<Bytes> {
        match self {
            Self::Grpc => Some(message.slice(GRPC_PREFIX..)),
            Self::Json(method) => schema::from_json(method.input(), message).ok(),
            Self::Other => None,
        }
    }

    /// An answer as protobuf, or the error that it holds; `None` if it is neither.
    pub fn answer(&self, message: &Bytes) -> Option<Result<Bytes, Status>> {
        let Self::Json(method) = self else { return self.request(message).map(Ok) };
        let whole: Value = serde_json::from_slice(message).ok()?;
        let error = if whole["error"].is_object() { &whole["error"] } else { &whole };
        // etcd 3.4 calls it `grpc_code` in streams.
        if let Some(code) = error["code"].as_i64().or(error["grpc_code"].as_i64()) {
            let text = error["message"].as_str().or(error["error"].as_str()).unwrap_or_default();
            return Some(Err(Status::new(Code::from_i32(code as i32), text)));
        }
        let result = whole.get("result").map(Value::to_string);
        let json = result.as_ref().map_or(&message[..], String::as_bytes);
        schema::from_json(method.output(), json).ok().map(Ok)
    }

    /// An answer as the client expects it.
    pub fn encode(&self, answer: &impl prost::Message) -> Option<Bytes> {
        let answer = Bytes::from(answer.encode_to_vec());
        let encoded = match self {
            Self::Json(method) if method.is_server_streaming() => {
                reply::line(method.output(), answer)
            }
            Self::Json(method) => schema::to_json(method.output(), answer),
            Self::Grpc | Self::Other => {
                let mut framed = vec![0];
                framed.put_u32(answer.len().try_into().ok()?);
                framed.extend_from_slice(&answer);
                Ok(framed)
            }
        };
        encoded.ok().map(Bytes::from)
    }

    /// The whole answer to a call that has failed.
    pub fn refusal(&self, status: Status) -> Response<Body> {
        match self {
            Self::Grpc => status.into_http(),
            Self::Json(method) if method.is_server_streaming() => reply::stream_error(&status),
            Self::Json(_) | Self::Other => reply::error(&status),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pieces(framing: Framing, room: usize, input: &[u8], step: usize) -> Vec<Piece> {
        let mut splitter = Splitter::new(framing, Arc::new(Semaphore::new(room)));
        let mut pieces = Vec::new();
        for part in input.chunks(step) {
            splitter.push(part);
            pieces.extend(std::iter::from_fn(|| splitter.next()));
            assert!(splitter.buffer.len() <= room.clamp(SMALL_MAX, MESSAGE_MAX));
        }
        splitter.end();
        pieces.extend(std::iter::from_fn(|| splitter.next()));
        pieces
    }

    #[test]
    fn a_message_without_room_passes_unread_and_the_next_is_read() {
        let framed =
            |length: u32| [&[0][..], &length.to_be_bytes(), &vec![7; length as usize]].concat();
        let line = |length: u32| [vec![b'x'; length as usize + 4], vec![b'\n']].concat();
        for (framing, message) in
            [(Framing::Grpc, &framed as &dyn Fn(u32) -> _), (Framing::Lines, &line)]
        {
            let input = [message(100_000), message(1), message(5 << 20), message(2)].concat();
            for (room, expected) in [(50_000, vec![6, 7]), (HELD_MAX, vec![100_005, 6, 7])] {
                let read = pieces(framing, room, &input, 16_000).into_iter();
                let read = read.filter(|piece| matches!(piece, Piece::Message(_)));
                let lengths: Vec<usize> = read.map(|piece| piece.into_bytes().len()).collect();
                assert_eq!(lengths, expected, "{framing:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn any_input_comes_out_whole(input in prop::collection::vec(0u8..12, 0..200), step in 1usize..20) {
            for framing in [Framing::Grpc, Framing::Lines, Framing::Whole] {
                let output = pieces(framing, 1, &input, step).into_iter().flat_map(Piece::into_bytes);
                prop_assert_eq!(&output.collect::<Vec<_>>(), &input);
            }
        }
    }
}
