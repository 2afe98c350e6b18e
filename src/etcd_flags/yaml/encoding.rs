//! Turns the bytes of a configuration file into text: UTF-8, or UTF-16 after a byte order mark, as
//! in etcd.
//!
//! # Invariant
//! No byte is dropped or guessed at: a file that is not such text is refused, with its line.

use std::io::{self, Read};

const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum EncodingError {
    #[error("it is larger than 1 MiB; check that this is the right file")]
    TooLarge,
    #[error("line {0} is not UTF-8; save the file as UTF-8")]
    NotUtf8(usize),
    #[error("line {0} is not UTF-16, which the file begins with; save the file as UTF-8")]
    NotUtf16(usize),
    #[error("line {0} has a zero byte, as in UTF-16 or UTF-32; save the file as UTF-8")]
    ZeroByte(usize),
}

/// Reads the text of a file.
pub fn read_text(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = match bytes {
        _ if bytes.len() as u64 > FILE_BYTES_MAX => return Err(EncodingError::TooLarge),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => String::from_utf8(bytes.to_vec()).map_err(|error| {
            EncodingError::NotUtf8(line_after(&bytes[..error.utf8_error().valid_up_to()]))
        })?,
    };
    // The parser takes a zero for the end of the file.
    match text.trim_end_matches(['\0', '\r', '\n']).find('\0') {
        Some(at) => Err(EncodingError::ZeroByte(line_after(&text.as_bytes()[..at]))),
        None => Ok(text),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (units, rest) = bytes.as_chunks();
    let mut text = String::new();
    let invalid = |text: &str| EncodingError::NotUtf16(line_after(text.as_bytes()));
    for character in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(character.map_err(|_| invalid(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(invalid(&text)) }
}

fn line_after(start: &[u8]) -> usize {
    start.split(|byte| *byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf16_is_read_in_both_byte_orders() {
        let text = "name: Zürich 🦀\r\n";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
            assert_eq!(decode(&bytes).unwrap(), text);
            assert!(matches!(decode(&bytes[..bytes.len() - 1]), Err(EncodingError::NotUtf16(1))));
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        assert!(matches!(decode(b"a: 1\nname: Z\xfcrich\n"), Err(EncodingError::NotUtf8(2))));
        assert!(matches!(decode(b"a: 1\n\0name: b\n"), Err(EncodingError::ZeroByte(2))));
        assert!(matches!(decode(b"a\0:\0 \0b\0"), Err(EncodingError::ZeroByte(1))));
        assert!(read_text(io::repeat(b' ')).unwrap_err().to_string().contains("1 MiB"));
    }
}
