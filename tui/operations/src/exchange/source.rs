//! The text of a file that is imported, byte by byte, with the number of the line.
//!
//! # Invariant
//! Once the file cannot be read, the text ends and [`Source::check`] fails. So a parser that takes
//! the end for that of the file cannot make an import partial.

use super::ENTRY_BYTES_MAX;
use std::io::Read;
use text::encoding::Decoder;

pub struct Source<'a> {
    decoder: Decoder<&'a mut dyn Read>,
    part: String,
    /// The next byte in `part`.
    at: usize,
    /// The line of the next byte.
    pub line: usize,
    /// Where the text after the last record begins, and how long it is.
    entry_line: usize,
    entry_bytes: usize,
    /// Whether a line has ended without a carriage return.
    is_unix: bool,
    failure: Option<String>,
}

impl<'a> Source<'a> {
    pub fn new(file: &'a mut dyn Read) -> Self {
        Self {
            decoder: Decoder::new(file),
            part: String::new(),
            at: 0,
            line: 1,
            entry_line: 1,
            entry_bytes: 0,
            is_unix: false,
            failure: None,
        }
    }

    /// Fails if the text has ended before the file.
    pub fn check(&self) -> Result<(), String> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Notes that a record is complete.
    pub fn end_entry(&mut self) {
        (self.entry_line, self.entry_bytes) = (self.line, 0);
    }

    fn fill(&mut self) -> Option<()> {
        while self.at == self.part.len() {
            self.check().ok()?;
            self.entry_bytes += self.part.len();
            let next = match self.entry_bytes > ENTRY_BYTES_MAX {
                false => self.decoder.next_part().map_err(|error| error.to_string()),
                true => Err(format!(
                    "line {}: the entry is larger than {} MiB; check that its quotes are closed",
                    self.entry_line,
                    ENTRY_BYTES_MAX >> 20
                )),
            };
            (self.part, self.at) = (String::new(), 0);
            self.part = next.map_err(|failure| self.failure = Some(failure)).ok()??;
        }
        Some(())
    }

    /// The next byte as it is in the text.
    pub fn byte(&mut self) -> Option<u8> {
        if self.at == self.part.len() {
            self.fill()?;
        }
        let byte = self.part.as_bytes()[self.at];
        self.at += 1;
        self.line += usize::from(byte == b'\n');
        Some(byte)
    }

    /// The next character, for a parser that reads no single bytes.
    pub fn character(&mut self) -> Option<char> {
        self.fill()?;
        let c = self.part.get(self.at..)?.chars().next()?;
        self.at += c.len_utf8();
        self.line += usize::from(c == '\n');
        Some(c)
    }

    /// What [`Self::take`] returns next.
    pub fn peek(&mut self) -> Option<u8> {
        self.fill()?;
        let byte = self.part.as_bytes()[self.at];
        Some(if byte == b'\r' && !self.is_unix { b'\n' } else { byte })
    }

    /// The next byte. In a file that was saved with other line breaks, each is one `\n`.
    pub fn take(&mut self) -> Option<u8> {
        let byte = self.byte()?;
        self.is_unix |= byte == b'\n';
        if byte != b'\r' || self.is_unix {
            return Some(byte);
        }
        self.line += 1;
        if self.fill().is_some() && self.part.as_bytes()[self.at] == b'\n' {
            self.at += 1;
        }
        Some(b'\n')
    }

    pub fn take_if(&mut self, wanted: impl Fn(u8) -> bool) -> Option<u8> {
        self.peek().filter(|byte| wanted(*byte)).and_then(|_| self.take())
    }

    pub fn take_while(&mut self, wanted: impl Fn(u8) -> bool) -> Vec<u8> {
        std::iter::from_fn(|| self.take_if(&wanted)).collect()
    }

    /// The bytes up to a single quote, which is taken as well.
    pub fn single_quoted(&mut self) -> Result<Vec<u8>, &'static str> {
        let text = self.take_while(|byte| byte != b'\'');
        self.take().map(|_| text).ok_or(OPEN_QUOTE)
    }
}

pub const OPEN_QUOTE: &str = "a quote is not closed";
