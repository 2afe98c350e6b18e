//! A value as rows of coloured text, formatted as far as they are needed.
//!
//! Long lines continue in the next row, so that everything can be read. Invisible characters are
//! marked ([`text::readable`]). Only the rows above the end of the pane are made, so that a large
//! value opens as fast as a small one.

use super::json::{self, Sink};
use super::{Content, Form, Format, highlight, numbered, readable};
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use std::borrow::Cow;
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

/// Texts are formatted in parts of this size.
const CHUNK: usize = 4 * 1024;

/// Rows that are filled from left to right.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    columns: usize,
    rows: Vec<Vec<Piece>>,
    /// Columns used in the last row.
    used: usize,
}

impl Rows {
    fn new(columns: usize) -> Self {
        Self { columns: columns.max(1), rows: vec![Vec::new()], used: 0 }
    }

    fn make_room(&mut self, width: usize) {
        if self.used > 0 && self.used.saturating_add(width) > self.columns {
            self.rows.push(Vec::new());
            self.used = 0;
        }
    }

    fn add(&mut self, tone: Tone, part: &str, width: usize) {
        self.used += width;
        let Some(row) = self.rows.last_mut() else { return };
        match row.last_mut() {
            Some((last, text)) if *last == tone => text.push_str(part),
            _ => row.push((tone, part.to_owned())),
        }
    }
}

impl Sink for Rows {
    /// Adds text to the last row, and to new ones where it is full.
    fn push(&mut self, tone: Tone, content: &str) {
        if content.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            let mut rest = content;
            while !rest.is_empty() {
                self.make_room(1);
                let (part, after) = rest.split_at(rest.len().min(self.columns - self.used));
                self.add(tone, part, part.len());
                rest = after;
            }
            return;
        }
        for cluster in text::readable(content.as_bytes()).graphemes(true) {
            let width = cluster.width();
            self.make_room(width);
            self.add(tone, cluster, width);
        }
    }

    fn end_line(&mut self, depth: usize) {
        self.rows.push(Vec::new());
        self.used = 0;
        // Deep levels must leave room for text.
        let indent = (depth * 2).min(self.columns / 2);
        if indent > 0 {
            self.add(Tone::Text, &" ".repeat(indent), indent);
        }
    }
}

/// The first part of a text, which ends between two characters.
pub fn chunk(bytes: &[u8]) -> &str {
    let part = &bytes[..bytes.len().min(CHUNK)];
    match std::str::from_utf8(part) {
        Ok(text) => text,
        Err(error) => std::str::from_utf8(&part[..error.valid_up_to()]).unwrap_or_default(),
    }
}

/// How the source becomes rows, and how far it has.
#[derive(Clone, Copy, Debug)]
enum Reader {
    Json(json::Reader),
    Yaml(usize, highlight::Yaml),
    Toml(usize),
    Text(usize),
    Hex(usize),
}

#[derive(Clone, Debug)]
pub struct Document {
    /// What it is, for a title.
    pub name: String,
    pub form: Form,
    /// The forms that show the value in different ways.
    forms: Vec<Form>,
    /// Whether the value has more than this.
    pub is_cut: bool,
    source: Vec<u8>,
    reader: Reader,
    rows: Rows,
    is_complete: bool,
}

impl Default for Document {
    fn default() -> Self {
        Self::new(&[], Form::Decoded, 1)
    }
}

impl Document {
    /// Shows a value in rows of at most `columns`. A form that does not apply is as good as
    /// [`Form::Decoded`].
    pub fn new(stored: &[u8], form: Form, columns: usize) -> Self {
        let content = Content::read(stored);
        let forms = forms(&content, stored);
        let form = if forms.contains(&form) { form } else { Form::Decoded };
        let (name, source, reader) = match form {
            Form::Decoded => {
                let reader = match content.format {
                    Format::Json => Reader::Json(json::Reader::default()),
                    Format::Yaml | Format::Kubernetes(_) | Format::Protobuf | Format::Cbor => {
                        Reader::Yaml(0, highlight::Yaml::default())
                    }
                    Format::Toml => Reader::Toml(0),
                    Format::Text => Reader::Text(0),
                    Format::Encrypted(_) | Format::Binary => Reader::Hex(0),
                };
                (content.name(), content.bytes, reader)
            }
            Form::Numbered => {
                let fields = numbered(stored.get(4..).unwrap_or_default()).unwrap_or_default();
                let reader = Reader::Yaml(0, highlight::Yaml::default());
                ("protobuf, fields by number".to_owned(), Cow::Owned(fields.into_bytes()), reader)
            }
            Form::Stored => ("text, as stored".to_owned(), Cow::Borrowed(stored), Reader::Text(0)),
            Form::Hex => ("hex, as stored".to_owned(), Cow::Borrowed(stored), Reader::Hex(0)),
        };
        Self {
            name,
            form,
            forms,
            is_cut: content.is_cut && form == Form::Decoded,
            source: source.into_owned(),
            reader,
            rows: Rows::new(columns),
            is_complete: false,
        }
    }

    /// The form after this one.
    pub fn next_form(&self) -> Form {
        let at = self.forms.iter().position(|form| *form == self.form).unwrap_or_default();
        self.forms[(at + 1) % self.forms.len()]
    }

    /// The rows that have been made.
    pub fn rows(&self) -> &[Vec<Piece>] {
        &self.rows.rows
    }

    /// What is shown, not formatted: the text, or the bytes of a hex dump.
    pub fn bytes(&self) -> &[u8] {
        &self.source
    }

    /// What is copied: the text, or the digits of a hex dump.
    pub fn copied(&self) -> Vec<u8> {
        match self.reader {
            Reader::Hex(_) => self
                .source
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
                .into_bytes(),
            _ => self.source.clone(),
        }
    }

    /// The usual end of the name of a file with this content.
    pub fn extension(&self) -> &'static str {
        match self.reader {
            Reader::Json(_) => "json",
            Reader::Yaml(..) => "yaml",
            Reader::Toml(_) => "toml",
            Reader::Text(_) => "txt",
            Reader::Hex(_) => "bin",
        }
    }

    /// Makes at least this many rows, if there are as many.
    pub fn load(&mut self, rows: usize) {
        // The last row may still grow.
        while !self.is_complete && self.rows.rows.len() <= rows {
            self.is_complete = !self.step();
            if self.is_complete && self.rows.rows.len() > 1 && self.rows.used == 0 {
                self.rows.rows.pop();
            }
        }
    }

    /// The first row from `at` on in which a sought text begins, making rows until there is one. The text may
    /// continue in the next row.
    pub fn find(&mut self, mut at: usize, test: impl Fn(&[Piece]) -> bool) -> Option<usize> {
        loop {
            self.load(at + 2);
            let row = self.rows.rows.get(at)?;
            let is_wrapped = |next: &Vec<Piece>| !test(next) && test(&[&row[..], next].concat());
            if test(row) || self.rows.rows.get(at + 1).is_some_and(is_wrapped) {
                return Some(at);
            }
            at += 1;
        }
    }

    /// Formats the next part. Returns `false` at the end.
    fn step(&mut self) -> bool {
        let rows = &mut self.rows;
        let (at, parts) = match &mut self.reader {
            Reader::Json(reader) => return reader.step(&self.source, rows),
            Reader::Hex(at) => return hex(&self.source, at, rows),
            Reader::Yaml(at, state) => match short_line(&self.source, *at) {
                Some(line) => (at, state.line(line)),
                None => (at, Vec::new()),
            },
            Reader::Toml(at) => match short_line(&self.source, *at) {
                Some(line) => (at, highlight::toml(line)),
                None => (at, Vec::new()),
            },
            Reader::Text(at) => (at, Vec::new()),
        };
        let rest = &self.source[*at..];
        let length: usize = match parts.as_slice() {
            [] => {
                let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
                let part = chunk(line);
                rows.push(Tone::Text, part);
                part.len()
            }
            parts => parts
                .iter()
                .map(|(tone, part)| {
                    rows.push(*tone, part);
                    part.len()
                })
                .sum(),
        };
        *at += length;
        if rest.get(length) == Some(&b'\n') {
            *at += 1;
            rows.end_line(0);
            return true;
        }
        length > 0
    }
}

/// The line at this place, unless it is long.
fn short_line(source: &[u8], at: usize) -> Option<&str> {
    let line = source.get(at..)?.split(|byte| *byte == b'\n').next()?;
    std::str::from_utf8(line).ok().filter(|line| !line.is_empty() && line.len() <= CHUNK)
}

/// `00000010  68 65 6c 6c 6f                 hello`, with 16 bytes in a row, or fewer in a narrow
/// pane.
fn hex(source: &[u8], at: &mut usize, rows: &mut Rows) -> bool {
    let a_row = match rows.columns {
        ..43 => 4,
        43..76 => 8,
        _ => 16,
    };
    let rest = &source[*at..];
    let bytes = &rest[..rest.len().min(a_row)];
    if bytes.is_empty() {
        return false;
    }
    let mut dump = String::new();
    for column in 0..a_row {
        if column == 8 {
            dump.push(' ');
        }
        match bytes.get(column) {
            Some(byte) => dump.push_str(&format!(" {byte:02x}")),
            None => dump.push_str("   "),
        }
    }
    let readable = bytes.iter().map(|byte| match byte {
        b' '..=b'~' => char::from(*byte),
        _ => '·',
    });
    rows.push(Tone::Dim, &format!("{at:08x} "));
    rows.push(Tone::Text, &dump);
    rows.push(Tone::Field, &format!("  {}", readable.collect::<String>()));
    rows.end_line(0);
    *at += bytes.len();
    true
}

/// The forms that show a value in different ways.
fn forms(content: &Content<'_>, stored: &[u8]) -> Vec<Form> {
    let mut forms = vec![Form::Decoded];
    let is_plain = content.wrappings.is_empty();
    if matches!(content.format, Format::Kubernetes(_))
        && stored.starts_with(super::kubernetes::MAGIC)
    {
        forms.push(Form::Numbered);
    }
    if !(content.format == Format::Text && is_plain) && readable(stored).is_some() {
        forms.push(Form::Stored);
    }
    if !(content.format == Format::Binary && is_plain) {
        forms.push(Form::Hex);
    }
    forms
}
