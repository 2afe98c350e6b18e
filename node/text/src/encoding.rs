//! Turns the bytes of a file that a user has written into text. It may be UTF-8 or UTF-16, with or
//! without a byte order mark.
//!
//! # Invariant
//! No byte is dropped or guessed at: a file that is not such text is refused, with its line.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for settings, keymaps, contexts, drills and passwords.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
const CHUNK_BYTES: u64 = 64 << 10;

#[derive(Debug, thiserror::Error)]
enum EncodingError {
    #[error("it is larger than {} MiB; check that this is the right file", .0 >> 20)]
    TooLarge(u64),
    #[error("line {0} is not UTF-8; save the file as UTF-8")]
    NotUtf8(usize),
    #[error("line {0} is not UTF-16, which the file begins with; save the file as UTF-8")]
    NotUtf16(usize),
    #[error("line {0} has a zero byte, as in UTF-32 or a binary file; save the file as UTF-8")]
    ZeroByte(usize),
}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a file of at most [`FILE_BYTES_MAX`].
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    read_text(File::open(path)?)
}

/// Reads a text of at most [`FILE_BYTES_MAX`].
pub fn read_text(file: impl Read) -> io::Result<String> {
    read_within(file, FILE_BYTES_MAX)
}

/// Reads a text of at most `bytes_max`.
pub fn read_within(file: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(EncodingError::TooLarge(bytes_max).into());
    }
    // etcd accepts zeros at the end of its configuration file.
    let mut decoder = Decoder { allows_final_zeros: true, ..Decoder::new(&bytes[..]) };
    let mut text = String::new();
    while let Some(part) = decoder.next_part()? {
        text += &part;
    }
    Ok(text)
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// With the byte order.
    Utf16(fn([u8; 2]) -> u16),
}

impl Encoding {
    fn of(head: &[u8]) -> Self {
        match head {
            [0xff, 0xfe, ..] | [1..=127, 0, _, 0, ..] => Self::Utf16(u16::from_le_bytes),
            [0xfe, 0xff, ..] | [0, 1..=127, 0, _, ..] => Self::Utf16(u16::from_be_bytes),
            _ => Self::Utf8,
        }
    }
}

/// Whether a file that begins with these bytes is in UTF-16.
pub fn is_utf16(head: &[u8]) -> bool {
    matches!(Encoding::of(head), Encoding::Utf16(_))
}

/// Decodes a file of any size, part by part.
pub struct Decoder<R> {
    file: R,
    /// Known after the first part.
    encoding: Option<Encoding>,
    /// The start of a character whose rest was not read yet.
    undecoded: Vec<u8>,
    line: usize,
    allows_final_zeros: bool,
    /// The line of the first zero.
    zero: Option<usize>,
}

impl<R: Read> Decoder<R> {
    pub fn new(file: R) -> Self {
        let undecoded = Vec::new();
        Self { file, encoding: None, undecoded, line: 1, allows_final_zeros: false, zero: None }
    }

    /// The next part of the text, without a byte order mark; `None` at the end.
    pub fn next_part(&mut self) -> io::Result<Option<String>> {
        let read = self.file.by_ref().take(CHUNK_BYTES).read_to_end(&mut self.undecoded)?;
        if self.undecoded.is_empty() {
            return Ok(None);
        }
        let is_first = self.encoding.is_none();
        let encoding = *self.encoding.get_or_insert(Encoding::of(&self.undecoded));
        let (text, used) = valid_start(&self.undecoded, encoding);
        self.undecoded.drain(..used);
        self.check_zeros(&text)?;
        self.line += line_breaks(&text);
        // No character has more than four bytes.
        if self.undecoded.len() >= if (read as u64) < CHUNK_BYTES { 1 } else { 4 } {
            return Err(match encoding {
                Encoding::Utf8 => EncodingError::NotUtf8(self.line).into(),
                Encoding::Utf16(_) => EncodingError::NotUtf16(self.line).into(),
            });
        }
        Ok(Some(if is_first { text.trim_start_matches('\u{feff}').to_owned() } else { text }))
    }

    /// Parsers take a zero for the end of the file, and a crash leaves zeros in place of lost data.
    fn check_zeros(&mut self, text: &str) -> Result<(), EncodingError> {
        let Some(at) = self.zero.map(|_| 0).or_else(|| text.find('\0')) else { return Ok(()) };
        let line = *self.zero.get_or_insert(self.line + line_breaks(&text[..at]));
        let is_final = text[at..].trim_matches(['\0', '\r', '\n']).is_empty();
        match self.allows_final_zeros && is_final {
            true => Ok(()),
            false => Err(EncodingError::ZeroByte(line)),
        }
    }
}

/// The characters up to the first invalid or incomplete one, and how many bytes they took.
fn valid_start(bytes: &[u8], encoding: Encoding) -> (String, usize) {
    match encoding {
        Encoding::Utf8 => {
            let text = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            (text.to_owned(), text.len())
        }
        Encoding::Utf16(unit) => {
            let units = bytes.as_chunks().0.iter().copied().map(unit);
            let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
            let used = text.encode_utf16().count() * 2;
            (text, used)
        }
    }
}

fn line_breaks(text: &str) -> usize {
    text.matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(bytes: &[u8]) -> String {
        read_text(bytes).unwrap_err().to_string()
    }

    #[test]
    fn every_encoding_gives_the_same_text_wherever_a_part_ends() {
        for shift in 0..4 {
            let text = format!("a:{}\r\n{}", " ".repeat(shift), "🦀".repeat(20_000));
            for mark in ["", "\u{feff}"] {
                let saved = format!("{mark}{text}");
                assert_eq!(read_text(saved.as_bytes()).unwrap(), text);
                for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                    let bytes: Vec<u8> = saved.encode_utf16().flat_map(unit).collect();
                    assert_eq!(read_text(&bytes[..]).unwrap(), text);
                    assert!(refusal(&bytes[..bytes.len() - 1]).starts_with("line 2 is not UTF-16"));
                }
            }
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        assert!(refusal(b"a: 1\nname: Z\xfcrich\n").starts_with("line 2 is not UTF-8"));
        assert!(refusal(&[&[b'\n'; 70_000][..], b"\xc3"].concat()).starts_with("line 70001 is"));
        assert!(refusal(b"a: 1\n\0name: b\n").starts_with("line 2 has a zero byte"));
        assert!(refusal(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
        assert!(read_text(io::repeat(b' ')).unwrap_err().to_string().contains("1 MiB"));
    }

    #[test]
    fn only_a_small_file_may_end_in_zeros() {
        assert!(read_text(&b"a: 1\n\0\0"[..]).is_ok());
        assert!(Decoder::new(&b"a: 1\n\0\0"[..]).next_part().is_err());
    }
}
