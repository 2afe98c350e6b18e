//! Files of keys and values: JSON, YAML, `etcdctl put` commands, or `.env`.
//!
//! Text is written as text, everything else in base64 or as escapes. Leases are not written: another
//! cluster does not have them.
//!
//! # Invariants
//! - What was exported is imported as the same bytes.
//! - An import gives all records of a file, or fails with a line and a cause.

mod commands;
mod env;
mod json;
mod layout;
mod source;
#[cfg(test)]
mod tests;
mod words;
mod yaml;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use layout::Layout;
use serde::Serialize;
use source::Source;
use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Display;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;

/// Twice the largest database that etcd recommends.
const FILE_BYTES_MAX: u64 = 16 << 30;
/// The text of one key and its value.
const ENTRY_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Yaml,
    Commands,
    Env,
}

impl Format {
    /// By the end of the file's name.
    pub fn of(path: &Path) -> Result<Self, String> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        match name.rsplit_once('.').map(|(_, ending)| ending) {
            Some("json") => Ok(Self::Json),
            Some("yaml" | "yml") => Ok(Self::Yaml),
            Some("sh") => Ok(Self::Commands),
            Some(ending) if ending == "env" || name.starts_with(".env.") => Ok(Self::Env),
            _ => {
                Err("the name must end in .json, .yaml, .env, or .sh for etcdctl commands"
                    .to_owned())
            }
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// A record in JSON and YAML: each part as text, or in base64.
#[derive(Serialize)]
struct Row {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl Row {
    fn new(key: &[u8], value: &[u8]) -> Self {
        let part = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(text) => (Some(text.to_owned()), None),
            Err(_) => (None, Some(BASE64.encode(bytes))),
        };
        let ((key, key_base64), (value, value_base64)) = (part(key), part(value));
        Self { key, key_base64, value, value_base64 }
    }
}

/// Writes a file record by record.
pub struct Exporter<W> {
    out: W,
    format: Format,
    written: u64,
}

impl<W: Write> Exporter<W> {
    pub fn new(out: W, format: Format) -> Self {
        Self { out, format, written: 0 }
    }

    pub fn write(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.written += 1;
        match self.format {
            Format::Json => {
                self.out.write_all(if self.written == 1 { b"[\n" } else { b",\n" })?;
                Ok(serde_json::to_writer(&mut self.out, &Row::new(key, value))?)
            }
            Format::Yaml => self.out.write_all(yaml::item(&Row::new(key, value)).as_bytes()),
            Format::Commands => {
                let line = commands::put(key, value).map_err(io::Error::other)?;
                writeln!(self.out, "{}{line}", if self.written == 1 { commands::HEAD } else { "" })
            }
            Format::Env => {
                writeln!(self.out, "{}", env::line(key, value).map_err(io::Error::other)?)
            }
        }
    }

    pub fn finish(mut self) -> io::Result<W> {
        let end: &[u8] = match (self.format, self.written) {
            (Format::Json | Format::Yaml, 0) => b"[]\n",
            (Format::Json, _) => b"\n]\n",
            _ => b"",
        };
        self.out.write_all(end)?;
        Ok(self.out)
    }
}

/// Opens a file for [`import`].
pub fn open(path: &Path) -> Result<BufReader<File>, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    if file.metadata().is_ok_and(|it| it.len() > FILE_BYTES_MAX) {
        return Err(format!("it is larger than {} GiB: split it", FILE_BYTES_MAX >> 30));
    }
    Ok(BufReader::new(file))
}

/// Takes a record, and the line on which it begins.
type Take<'a> = dyn FnMut(usize, Record) -> Result<(), String> + 'a;

fn at(line: usize, cause: impl Display) -> String {
    format!("line {line}: {cause}")
}

/// What a file tells besides its records.
#[derive(Debug)]
pub struct Imported {
    /// Whether it is an answer of etcd that a limit has cut.
    pub is_excerpt: bool,
}

/// Reads a file, and passes on its records, no key twice. An error of `take` ends it.
///
/// A mistake may be found after records were passed on. So nothing is written before this returns.
pub fn import(
    mut file: impl BufRead,
    format: Format,
    mut take: impl FnMut(Record) -> Result<(), String>,
) -> Result<Imported, String> {
    let source = RefCell::new(Source::new(&mut file));
    // The line of each key, by its hash.
    let (mut lines, hasher) = (HashMap::new(), RandomState::new());
    let mut checked = |line: usize, record: Record| {
        source.borrow().check()?;
        source.borrow_mut().end_entry();
        if record.key.is_empty() {
            return Err(at(line, "a key is empty"));
        }
        if let Some(first) = lines.insert(hasher.hash_one(&record.key), line) {
            let key = text::escape(&record.key);
            return Err(at(
                line,
                format!("the file has {key} more than once, also in line {first}"),
            ));
        }
        take(record)
    };
    let mut layout = Layout::default();
    let read = match format {
        Format::Json => json::read(&source, &mut layout, &mut checked),
        Format::Yaml => yaml::read(&source, &mut layout, &mut checked),
        Format::Commands => commands::read(&source, &mut checked),
        Format::Env => env::read(&source, &mut checked),
    };
    source.borrow().check().and(read)?;
    Ok(Imported { is_excerpt: layout.is_excerpt })
}
