//! Files of keys and values: JSON, YAML, or `etcdctl put` commands. Each keeps any bytes.
//!
//! Text is written as text, everything else in base64 or as escapes. Leases are not written: another
//! cluster does not have them.

mod commands;
mod yaml;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::{self, Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::{self, BufRead, Write};
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Yaml,
    Commands,
}

impl Format {
    /// By the end of the file's name.
    pub fn of(path: &Path) -> Result<Self, String> {
        match path.extension().and_then(|it| it.to_str()) {
            Some("json") => Ok(Self::Json),
            Some("yaml" | "yml") => Ok(Self::Yaml),
            Some("sh") => Ok(Self::Commands),
            _ => Err("the name must end in .json, .yaml, or .sh for etcdctl commands".to_owned()),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// A record in JSON and YAML: each part as text, or in base64.
#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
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

    fn record(self) -> Result<Record, String> {
        let part = |name: &str, text: Option<String>, encoded: Option<String>| match (text, encoded)
        {
            (Some(text), None) => Ok(text.into_bytes()),
            (None, Some(encoded)) => {
                let decoded = BASE64.decode(encoded.trim());
                decoded.map_err(|error| format!("{name}_base64 is not base64: {error}"))
            }
            (None, None) => Err(format!("an entry has no {name}")),
            (Some(_), Some(_)) => Err(format!("an entry has {name} and {name}_base64")),
        };
        let key = part("key", self.key, self.key_base64)?;
        Ok(Record { key, value: part("value", self.value, self.value_base64)? })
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
                writeln!(self.out, "{line}")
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

/// Reads a file, and passes on its records. An error of `take` ends it.
pub fn import(
    file: impl BufRead,
    format: Format,
    mut take: impl FnMut(Record) -> Result<(), String>,
) -> Result<(), String> {
    match format {
        Format::Json => {
            let mut json = serde_json::Deserializer::from_reader(file);
            json.deserialize_seq(Rows(|row: Row| take(row.record()?)))
                .and_then(|()| json.end())
                .map_err(|error| error.to_string())
        }
        Format::Yaml => yaml::read(characters(file), |row| take(row.record()?)),
        Format::Commands => commands::read(file, take),
    }
}

/// Reads the elements of an array one after the other.
struct Rows<F>(F);

impl<'de, F: FnMut(Row) -> Result<(), String>> Visitor<'de> for Rows<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of keys and values")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut rows: A) -> Result<(), A::Error> {
        while let Some(row) = rows.next_element()? {
            (self.0)(row).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}

/// The characters of a file. Reading ends where it is not text.
fn characters(file: impl BufRead) -> impl Iterator<Item = char> {
    let mut bytes = file.bytes().map_while(Result::ok);
    std::iter::from_fn(move || {
        let first = bytes.next()?;
        let length = match first {
            0..0x80 => 1,
            0x80..0xe0 => 2,
            0xe0..0xf0 => 3,
            _ => 4,
        };
        let mut character = vec![first];
        character.extend(bytes.by_ref().take(length - 1));
        std::str::from_utf8(&character).ok()?.chars().next()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const FORMATS: [Format; 3] = [Format::Json, Format::Yaml, Format::Commands];

    fn export(records: &[Record], format: Format) -> Vec<u8> {
        let mut exporter = Exporter::new(Vec::new(), format);
        for record in records {
            exporter.write(&record.key, &record.value).expect("written");
        }
        exporter.finish().expect("finished")
    }

    fn read(text: &[u8], format: Format) -> Result<Vec<Record>, String> {
        let mut records = Vec::new();
        import(text, format, |record| {
            records.push(record);
            Ok(())
        })?;
        Ok(records)
    }

    /// Text that provokes mistakes, or any bytes.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop::sample::select(vec![
            "a", " ", "\n", "\n\n", "'", "\"", "\\", "%", "$", "#", ": ", "- ", "|", "\t", "\r",
            "é", "😀", "\u{85}", "\u{feff}", "\0", "...", "---", "{", "~", "null",
        ]);
        prop_oneof![
            prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat().into_bytes()),
            prop::collection::vec(any::<u8>(), 0..20),
        ]
    }

    proptest! {
        #[test]
        fn what_was_exported_is_imported_exactly(
            values in prop::collection::vec((value(), value()), 0..4)
        ) {
            for format in FORMATS {
                let records: Vec<Record> = values
                    .iter()
                    .map(|(key, value)| Record { key: key.clone(), value: value.clone() })
                    // No command can name such a key.
                    .filter(|it| format != Format::Commands || !it.key.contains(&0))
                    .collect();
                let text = export(&records, format);
                let shown = String::from_utf8_lossy(&text).into_owned();
                prop_assert_eq!(read(&text, format), Ok(records), "{}", shown);
            }
        }
    }

    #[test]
    fn files_are_made_for_people() {
        let records = [
            Record { key: b"/a".to_vec(), value: b"x: 1\ny: 2\n".to_vec() },
            Record { key: b"/b".to_vec(), value: b"\xff\0".to_vec() },
        ];
        let yaml = "- key: \"/a\"\n  value: |\n    x: 1\n    y: 2\n- key: \"/b\"\n  \
                    value_base64: \"/wA=\"\n";
        assert_eq!(String::from_utf8(export(&records, Format::Yaml)).expect("text"), yaml);
        let commands =
            "etcdctl put -- /a $'x: 1\\ny: 2\\n'\nprintf '\\377\\000' | etcdctl put -- /b\n";
        assert_eq!(String::from_utf8(export(&records, Format::Commands)).expect("text"), commands);
    }

    #[test]
    fn files_written_by_hand_are_read_and_mistakes_are_named() {
        let record = |key: &str, value: &str| Record { key: key.into(), value: value.into() };
        let yaml = b"# mine\n- {key: /a, value: 007}\n-\n  value: x\n  key: /b\n";
        assert_eq!(read(yaml, Format::Yaml), Ok(vec![record("/a", "007"), record("/b", "x")]));
        let commands = b"# mine\n\netcdctl --endpoints=x put /a \"b c\"\netcdctl put /b 'x\ny'\n";
        let records = vec![record("/a", "b c"), record("/b", "x\ny")];
        assert_eq!(read(commands, Format::Commands), Ok(records));
        for (text, format, hint) in [
            ("{}", Format::Json, "an array"),
            ("[{\"key\":\"a\"}]", Format::Json, "no value"),
            ("[{\"key\":\"a\",\"valeu\":\"\"}]", Format::Json, "valeu"),
            ("a: 1", Format::Yaml, "a list"),
            ("- key: a\n  value: [1]", Format::Yaml, "text"),
            ("rm -rf /", Format::Commands, "line 1"),
            ("\netcdctl put a $HOME", Format::Commands, "line 2"),
            ("etcdctl put a 'b", Format::Commands, "quote"),
        ] {
            let error = read(text.as_bytes(), format).expect_err(text);
            assert!(error.contains(hint), "{text}: {error}");
        }
    }
}
