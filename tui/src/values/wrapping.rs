//! Compression and base64 around a value, also several layers of them.

use super::readable;
use base64::Engine;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use ruzstd::decoding::StreamingDecoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use std::borrow::Cow;
use std::io::{Read, Write};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrapping {
    Base64(Option<Spelling>),
    Gzip,
    Zstd,
}

/// How a base64 text is written, if it can be written in the same way again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spelling {
    /// Index in [`ENGINES`].
    engine: usize,
    /// Whether a line break follows.
    ends_line: bool,
}

const ENGINES: [&GeneralPurpose; 4] = [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD];

/// What is unpacked of a value. A few bytes can unpack to gigabytes.
pub const UNPACKED_MOST: usize = 8 * 1024 * 1024;
const LAYERS_MOST: usize = 4;
/// Shorter words may be base64 by chance.
const BASE64_LEAST: usize = 16;

const GZIP: &[u8] = b"\x1f\x8b\x08";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

impl Wrapping {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Base64(_) => "base64",
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
        }
    }

    /// Whether other content can be packed in the same way.
    pub fn is_exact(self) -> bool {
        self != Self::Base64(None)
    }

    fn pack(self, inner: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Base64(spelling) => {
                let Spelling { engine, ends_line } = spelling?;
                let end = if ends_line { "\n" } else { "" };
                Some((ENGINES[engine].encode(inner) + end).into_bytes())
            }
            Self::Gzip => {
                let mut packer = GzEncoder::new(Vec::new(), Compression::default());
                packer.write_all(inner).ok()?;
                packer.finish().ok()
            }
            Self::Zstd => Some(compress_to_vec(inner, CompressionLevel::Fastest)),
        }
    }
}

/// Takes off all layers: which ones, what is inside, and whether that was cut.
pub fn unwrap(stored: &[u8]) -> (Vec<Wrapping>, Cow<'_, [u8]>, bool) {
    let (mut wrappings, mut bytes, mut is_cut) = (Vec::new(), Cow::Borrowed(stored), false);
    while wrappings.len() < LAYERS_MOST && !is_cut {
        let Some((wrapping, inner)) = unwrap_one(&bytes) else { break };
        wrappings.push(wrapping);
        is_cut = inner.len() > UNPACKED_MOST;
        bytes = Cow::Owned(inner);
    }
    if is_cut {
        let kept = &bytes[..UNPACKED_MOST];
        // Not inside a character.
        let end = match std::str::from_utf8(kept) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => kept.len(),
        };
        bytes = Cow::Owned(kept[..end].to_vec());
    }
    (wrappings, bytes, is_cut)
}

/// Packs content in these layers again. `None` if it could not be read afterwards.
pub fn wrap(wrappings: &[Wrapping], content: Vec<u8>) -> Option<Vec<u8>> {
    wrappings.iter().rev().try_fold(content, |inner, wrapping| {
        let packed = wrapping.pack(&inner)?;
        let is_compressed = matches!(wrapping, Wrapping::Gzip | Wrapping::Zstd);
        let reads_back = || unwrap_one(&packed).is_some_and(|(_, again)| again == inner);
        (!is_compressed || reads_back()).then_some(packed)
    })
}

fn unwrap_one(bytes: &[u8]) -> Option<(Wrapping, Vec<u8>)> {
    if bytes.starts_with(GZIP) {
        return Some((Wrapping::Gzip, unpack(MultiGzDecoder::new(bytes))?));
    }
    if bytes.starts_with(ZSTD) {
        return Some((Wrapping::Zstd, unpack(StreamingDecoder::new(bytes).ok()?)?));
    }
    let (spelling, inner) = from_base64(bytes)?;
    let is_likely =
        [GZIP, ZSTD, b"k8s\0", super::cbor::MAGIC].iter().any(|magic| inner.starts_with(magic));
    (is_likely || readable(&inner).is_some()).then_some((Wrapping::Base64(spelling), inner))
}

/// One byte more than the limit, if there is that much.
fn unpack(packed: impl Read) -> Option<Vec<u8>> {
    let mut inner = Vec::new();
    packed.take(UNPACKED_MOST as u64 + 1).read_to_end(&mut inner).ok()?;
    Some(inner)
}

fn from_base64(bytes: &[u8]) -> Option<(Option<Spelling>, Vec<u8>)> {
    let text = bytes.trim_ascii();
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_=\r\n".contains(byte);
    if text.len() < BASE64_LEAST || !text.iter().all(is_letter) {
        return None;
    }
    let joined: Vec<u8> = text.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
    let decoded = ENGINES.iter().enumerate();
    let (engine, inner) =
        decoded.filter_map(|(at, engine)| Some((at, engine.decode(&joined).ok()?))).next()?;
    let ends_line = bytes.ends_with(b"\n");
    let is_exact = bytes.len() == joined.len() + usize::from(ends_line);
    Some((is_exact.then_some(Spelling { engine, ends_line }), inner))
}
