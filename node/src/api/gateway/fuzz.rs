//! The fuzzer's entry to the JSON gateway: paths, and the conversion of bodies to messages.

use std::convert::Infallible;

use bytes::Bytes;
use http_body::Frame;
use http_body_util::StreamBody;
use prost_reflect::MessageDescriptor;

use super::input::Messages;
use super::{paths, schema};

const MESSAGE_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static RUNTIME: tokio::runtime::Runtime =
        tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
}

/// Converts a request. The first line is its path, and the rest is its body.
pub fn gateway_request(input: &[u8]) -> bool {
    let (path, body) =
        input.split_at(input.iter().position(|it| *it == b'\n').unwrap_or(input.len()));
    let path = String::from_utf8_lossy(path);
    let path = paths::canonical(&path).unwrap_or(path.into_owned());
    let method = paths::below(&path).and_then(paths::method);
    let Some(method) = method.and_then(|it| schema::schema().method(it)) else { return false };
    let converted = convert(body, usize::MAX, method.input());
    assert_eq!(
        convert(body, 23, method.input()),
        converted,
        "it does not matter how the bytes arrive"
    );
    for encoded in converted.iter().flatten() {
        let json = schema::to_json(method.input(), encoded.clone()).expect("a valid message");
        assert_eq!(schema::from_json(method.input(), &json).expect("our own JSON"), encoded);
    }
    converted.iter().all(Option::is_some)
}

/// The messages of a body; `None` for one that is refused.
fn convert(body: &[u8], at_once: usize, message: MessageDescriptor) -> Vec<Option<Bytes>> {
    let frame = |part| Ok::<_, Infallible>(Frame::data(Bytes::copy_from_slice(part)));
    let body = StreamBody::new(tokio_stream::iter(body.chunks(at_once).map(frame)));
    let (mut messages, mut converted) =
        (Messages::new(body, message, MESSAGE_BYTES_MAX), Vec::new());
    RUNTIME.with(|runtime| {
        while let Some(message) = runtime.block_on(messages.next()) {
            converted.push(message.ok());
        }
    });
    converted
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("gateway", gateway_request);
}
