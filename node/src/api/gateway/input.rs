//! Splits the body of a gateway request into JSON objects and converts each to a message.
//!
//! A body may be endless and hold any number of objects. The cost of each object therefore depends
//! on its own length only, and the next one is read after the service has taken the one before.

use crate::rpc_errors;
use bytes::{Buf, Bytes, BytesMut};
use futures::Stream;
use http_body::Body;
use http_body_util::BodyExt as _;
use prost_reflect::MessageDescriptor;
use tonic::Status;

use super::schema::from_json;
use crate::api::offload;

/// Splits a byte stream into JSON objects by counting brackets, without parsing them.
#[derive(Default)]
pub struct Objects {
    bytes: BytesMut,
    /// Number of bytes scanned so far.
    seen: usize,
    depth: usize,
    in_string: bool,
    escaped: bool,
}

impl Objects {
    /// Adds input, and returns how many bytes wait for the end of their object.
    pub fn push(&mut self, input: &[u8]) -> usize {
        self.bytes.extend_from_slice(input);
        self.bytes.len()
    }

    /// The next complete object; `None` if more input is needed.
    pub fn next_object(&mut self) -> Result<Option<BytesMut>, Status> {
        if self.depth == 0 {
            let space = self.bytes.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
            self.bytes.advance(space);
            match self.bytes.first() {
                None => return Ok(None),
                Some(b'{') => {}
                Some(other) => return Err(unexpected(*other)),
            }
        }
        while let Some(byte) = self.bytes.get(self.seen) {
            self.seen += 1;
            match byte {
                _ if self.escaped => self.escaped = false,
                b'\\' if self.in_string => self.escaped = true,
                b'"' => self.in_string = !self.in_string,
                _ if self.in_string => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
            if self.depth == 0 {
                // The rest stays in place: copying it for each object would take quadratic time.
                return Ok(Some(self.bytes.split_to(std::mem::take(&mut self.seen))));
            }
        }
        Ok(None)
    }
}

fn unexpected(byte: u8) -> Status {
    let text = match byte {
        b'[' | b'"' | b'-' | b'0'..=b'9' | b't' | b'f' | b'n' => {
            format!("proto: syntax error (line 1:1): unexpected token {}", char::from(byte))
        }
        byte => format!("invalid character {:?} looking for beginning of value", char::from(byte)),
    };
    Status::invalid_argument(text)
}

/// The messages of a request's body.
pub struct Messages<B> {
    body: B,
    /// Received but not yet passed to `objects`.
    unread: Bytes,
    message: MessageDescriptor,
    objects: Objects,
    /// Largest size of an object in bytes.
    limit: usize,
    done: bool,
}

impl<B> Messages<B>
where
    B: Body + Unpin,
    B::Error: std::fmt::Display,
{
    pub fn new(body: B, message: MessageDescriptor, limit: usize) -> Self {
        // JSON takes more bytes than the encoded message, because of base64 and field names.
        let limit = limit.saturating_mul(2);
        let (unread, objects) = (Bytes::new(), Objects::default());
        Self { body, unread, message, objects, limit, done: false }
    }

    /// The next message, encoded; `None` at the end of the body.
    pub async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        if self.done {
            return None;
        }
        let outcome = match self.object().await {
            Ok(Some(json)) => {
                let message = self.message.clone();
                Some(offload::run(json.len(), move || from_json(message, &json)).await)
            }
            Ok(None) => None,
            Err(error) => Some(Err(error)),
        };
        // Nothing after a syntax error can be parsed.
        self.done = !matches!(outcome, Some(Ok(_)));
        outcome
    }

    async fn object(&mut self) -> Result<Option<BytesMut>, Status> {
        loop {
            if let Some(object) = self.objects.next_object()? {
                return Ok(Some(object));
            }
            let have = self.objects.bytes.len();
            if have > self.limit {
                return Err(rpc_errors::message_too_large(have as u64, self.limit as u64));
            }
            if self.unread.is_empty() && !self.read().await? {
                return match have {
                    0 => Ok(None),
                    _ => Err(Status::invalid_argument("unexpected EOF")),
                };
            }
            let part = self.unread.split_to(self.unread.len().min(offload::INLINE_BYTES_MAX));
            self.objects.push(&part);
            offload::spend_budget(part.len()).await;
        }
    }

    /// Waits for the next part of the body; false at its end.
    async fn read(&mut self) -> Result<bool, Status> {
        let Some(frame) = self.body.frame().await else { return Ok(false) };
        let frame = frame.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if let Ok(mut data) = frame.into_data() {
            self.unread = data.copy_to_bytes(data.remaining());
        }
        Ok(true)
    }

    /// The messages as a stream. As in etcd it ends at the first one that cannot be parsed; the
    /// messages before it are processed.
    pub fn into_stream(self) -> impl Stream<Item = Bytes> {
        futures::stream::unfold(self, |mut messages| async move {
            let message = messages.next().await?.ok()?;
            Some((message, messages))
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use http_body_util::Full;
    use proptest::prelude::*;

    use super::*;

    /// Splits a text that arrives `step` bytes at a time; returns the objects and the final result.
    fn objects(text: &[u8], step: usize) -> (Vec<BytesMut>, Result<usize, Status>) {
        let mut objects = Objects::default();
        let mut found = Vec::new();
        for piece in text.chunks(step) {
            objects.bytes.extend_from_slice(piece);
            loop {
                match objects.next_object() {
                    Ok(Some(object)) => found.push(object),
                    Ok(None) => break,
                    Err(error) => return (found, Err(error)),
                }
            }
        }
        (found, Ok(objects.bytes.len()))
    }

    #[test]
    fn objects_are_split_at_their_closing_brace() {
        let text = br#" {"a":"}\"{"} {}{"b":[{"c":"\\"}]}
            {"d""#;
        for step in [1, 2, 3, 100] {
            let (found, rest) = objects(text, step);
            let found: Vec<_> =
                found.iter().map(|text| std::str::from_utf8(text).unwrap()).collect();
            assert_eq!(found, [r#"{"a":"}\"{"}"#, "{}", r#"{"b":[{"c":"\\"}]}"#]);
            assert_eq!(rest.unwrap(), 4);
        }
    }

    #[test]
    fn input_other_than_objects_is_an_error() {
        for text in ["[]", "null", "x", "\"x\"", "5", "}", ",", "\u{e9}", "{}]"] {
            let (_, end) = objects(text.as_bytes(), 1);
            assert_eq!(end.expect_err(text).code(), tonic::Code::InvalidArgument, "{text}");
        }
    }

    proptest! {
        /// The same objects are found however the input is divided into reads.
        #[test]
        fn objects_do_not_depend_on_how_the_input_is_split(text in "[ {}\\[\\]\"\\\\a:,]{0,40}", step in 1..8usize) {
            let whole = objects(text.as_bytes(), 100);
            let cut = objects(text.as_bytes(), step);
            prop_assert_eq!(whole.0, cut.0);
            prop_assert_eq!(whole.1.map_err(|e| e.code()), cut.1.map_err(|e| e.code()));
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn object_size_is_limited_and_body_size_is_not() {
        let message = super::super::schema::schema().method("etcdserverpb.KV/Range").unwrap();
        let objects = |text: String| {
            let body = Full::new(Bytes::from(text)).map_err(|never| match never {});
            Messages::<_>::new(
                body.map_err(|never: std::convert::Infallible| never),
                message.input(),
                32,
            )
        };
        let mut many = objects(r#"{"key":"YQ=="} "#.repeat(50));
        for _ in 0..50 {
            assert!(matches!(many.next().await, Some(Ok(_))));
        }
        assert!(many.next().await.is_none());
        let mut cut = objects(r#"{"key":"YQ=="}{"#.into());
        assert!(matches!(cut.next().await, Some(Ok(_))));
        assert_eq!(cut.next().await.unwrap().unwrap_err().message(), "unexpected EOF");
        assert!(cut.next().await.is_none());
        let mut large = objects(format!(r#"{{"key":"{}"#, "A".repeat(100)));
        let error = large.next().await.unwrap().unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        assert!(error.message().starts_with("grpc: received message larger than max"));
    }

    /// One request with two million empty objects used to copy the rest of the body for each, and
    /// to block the only client thread until it was done.
    #[tokio::test(flavor = "current_thread")]
    async fn many_objects_are_read_in_linear_time_while_others_run() {
        let message = super::super::schema::schema().method("etcdserverpb.Watch/Watch").unwrap();
        const COUNT: usize = 300_000;
        let body = Full::new(Bytes::from("{}".repeat(COUNT)));
        let mut messages = Box::pin(Messages::new(body, message.input(), 1 << 20).into_stream());
        let reading = tokio::spawn(async move {
            let mut count = 0;
            while messages.next().await.is_some() {
                count += 1;
            }
            count
        });
        let mut turns = 0;
        while !reading.is_finished() {
            turns += 1;
            tokio::task::yield_now().await;
        }
        assert_eq!(reading.await.unwrap(), COUNT);
        assert!(turns > COUNT / 128, "{turns} turns for others");
    }
}
