//! Values: finds out what the bytes are, takes off compression and base64, decodes Kubernetes objects
//! and protobuf, and formats the result as rows.
//!
//! Nothing here trusts a value: what is unpacked is limited, and any bytes can be shown. The stored
//! form stays available as text or as a hex dump.

mod cbor;
pub mod difference;
mod document;
mod draft;
mod highlight;
mod json;
mod kubernetes;
mod protobuf;
mod search;
mod wrapping;
mod yaml;

pub use document::Document;
pub use draft::Draft;
pub use search::Needle;

use serde::de::IgnoredAny;
use std::borrow::Cow;
use wrapping::Wrapping;

/// How a value is shown. Not every form applies to every value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// Unpacked and decoded.
    #[default]
    Decoded,
    /// A Kubernetes object by the numbers of its fields.
    Numbered,
    /// The text as it is stored.
    Stored,
    Hex,
}

/// What a value is, without its wrappings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Yaml,
    Toml,
    Text,
    /// With its kind.
    Kubernetes(String),
    Protobuf,
    Cbor,
    /// Encrypted by a Kubernetes API server, in this way.
    Encrypted(String),
    Binary,
}

/// A value without its wrappings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content<'a> {
    /// From the outside to the inside.
    pub wrappings: Vec<Wrapping>,
    pub format: Format,
    /// Text for a person; the bytes themselves if they are encrypted or binary.
    pub bytes: Cow<'a, [u8]>,
    /// Whether there is more than was unpacked.
    pub is_cut: bool,
}

/// Longer texts are not examined for TOML.
const TOML_MOST: usize = 256 * 1024;
/// Longer messages of unknown type are not decoded.
const PROTOBUF_MOST: usize = 2 * 1024 * 1024;

impl<'a> Content<'a> {
    pub fn read(stored: &'a [u8]) -> Self {
        let (wrappings, bytes, is_cut) = wrapping::unwrap(stored);
        if let Some(object) = kubernetes::object(&bytes) {
            let bytes = Cow::Owned(object.text().into_bytes());
            return Self { wrappings, format: Format::Kubernetes(object.kind), bytes, is_cut };
        }
        if let Some(tree) = cbor::tree(&bytes) {
            let bytes = Cow::Owned(tree.to_yaml().into_bytes());
            return Self { wrappings, format: Format::Cbor, bytes, is_cut };
        }
        let format = Format::of(&bytes);
        let bytes = match format {
            Format::Protobuf => Cow::Owned(numbered(&bytes).unwrap_or_default().into_bytes()),
            _ => bytes,
        };
        Self { wrappings, format, bytes, is_cut }
    }

    /// `base64 → gzip → JSON`.
    pub fn name(&self) -> String {
        let mut name = String::new();
        for wrapping in &self.wrappings {
            name.push_str(wrapping.as_str());
            name.push_str(" → ");
        }
        name.push_str(&self.format.name());
        name
    }
}

impl Format {
    fn of(bytes: &[u8]) -> Self {
        if let Some(provider) = kubernetes::encryption(bytes) {
            return Self::Encrypted(provider);
        }
        let Some(text) = readable(bytes) else {
            let is_message = bytes.len() <= PROTOBUF_MOST && protobuf::fields(bytes).is_some();
            return if is_message { Self::Protobuf } else { Self::Binary };
        };
        if is_json(text) {
            Self::Json
        } else if text.len() <= TOML_MOST
            && text.contains('=')
            && toml::from_str::<toml::Table>(text).is_ok()
        {
            Self::Toml
        } else if highlight::is_yaml(text) {
            Self::Yaml
        } else {
            Self::Text
        }
    }

    fn name(&self) -> Cow<'static, str> {
        match self {
            Self::Json => "JSON".into(),
            Self::Yaml => "YAML".into(),
            Self::Toml => "TOML".into(),
            Self::Text => "text".into(),
            Self::Kubernetes(kind) => format!("Kubernetes {kind}").into(),
            Self::Protobuf => "protobuf, fields by number".into(),
            Self::Encrypted(provider) => format!("encrypted by Kubernetes ({provider})").into(),
            Self::Cbor => "CBOR".into(),
            Self::Binary => "hex".into(),
        }
    }
}

/// The fields of a protobuf message by their numbers.
fn numbered(bytes: &[u8]) -> Option<String> {
    protobuf::fields(bytes).map(|fields| fields.to_yaml())
}

/// The text, if this is UTF-8 without control characters except line breaks and tabs.
fn readable(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_control = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t');
    (!text.chars().any(is_control)).then_some(text)
}

/// Whether it is a JSON document. A plain number or text is not taken for one.
fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// A value in its decoded form, in lines of at most `columns`.
pub fn lines(stored: &[u8], columns: usize) -> Vec<String> {
    let mut document = Document::new(stored, Form::Decoded, columns);
    document.load(usize::MAX);
    let line = |pieces: &Vec<(_, String)>| pieces.iter().map(|(_, text)| text.as_str()).collect();
    document.rows().iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::*;
    use std::io::Write;
    use unicode_width::UnicodeWidthStr;

    pub fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packer.write_all(bytes).expect("written");
        packer.finish().expect("packed")
    }

    fn zstd(bytes: &[u8]) -> Vec<u8> {
        ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
    }

    fn name(stored: &[u8]) -> String {
        Content::read(stored).name()
    }

    /// The rows of a value, as text.
    fn rows(stored: &[u8], form: Form, columns: usize) -> Vec<String> {
        let mut document = Document::new(stored, form, columns);
        document.load(usize::MAX);
        let text = |row: &Vec<(_, String)>| row.iter().map(|(_, text)| text.as_str()).collect();
        document.rows().iter().map(text).collect()
    }

    #[test]
    fn formats_are_recognized() {
        for (value, format) in [
            ("{\"a\":1}", "JSON"),
            ("{broken", "text"),
            ("42", "text"),
            ("", "text"),
            ("a: 1\nb:\n- x: 2\n", "YAML"),
            ("text: |\n  any line\n  at all\nlast: 1", "YAML"),
            ("Error: this is\na sentence: with colons", "text"),
            ("-----BEGIN CERTIFICATE-----\nMIIB", "text"),
            ("[server]\nport = 80", "TOML"),
            ("PATH=/bin", "text"),
            ("configuration123", "text"),
            ("da39a3ee5e6b4b0d3255bfef95601890afd80709", "text"),
            ("aGVsbG8sIHRoaXMgaXMgdGV4dA==", "base64 → text"),
            ("k8s:enc:kms:v2:x:\u{1}", "encrypted by Kubernetes (kms)"),
        ] {
            assert_eq!(name(value.as_bytes()), format, "{value}");
        }
        assert_eq!(name(b"\0\0\0\x2a"), "hex");
        assert_eq!(name(b"\x0a\x03web\x10\x05"), "protobuf, fields by number");
    }

    #[test]
    fn wrappings_are_taken_off_and_named() {
        let json = br#"{"a":1}"#;
        let stored = STANDARD.encode(gzip(&zstd(json)));
        let content = Content::read(stored.as_bytes());
        assert_eq!(content.name(), "base64 → gzip → zstd → JSON");
        assert_eq!(&*content.bytes, json);
    }

    #[test]
    fn a_bomb_is_unpacked_up_to_the_limit() {
        let zeros = vec![b'0'; 32 * 1024 * 1024];
        for packed in [gzip(&zeros), zstd(&zeros)] {
            assert!(packed.len() < 1024 * 1024);
            let content = Content::read(&packed);
            assert!(content.is_cut);
            assert_eq!(content.bytes.len(), wrapping::UNPACKED_MOST);
        }
    }

    #[test]
    fn json_keeps_order_numbers_and_strings_as_stored() {
        let source =
            br#"{"z":1.50,"a":[1,{"s":"a,b:{}\"[]"}],"e":{},"l":[ ],"big":12345678901234567890}"#;
        let expected = [
            "{",
            "  \"z\": 1.50,",
            "  \"a\": [",
            "    1,",
            "    {",
            "      \"s\": \"a,b:{}\\\"[]\"",
            "    }",
            "  ],",
            "  \"e\": {},",
            "  \"l\": [],",
            "  \"big\": 12345678901234567890",
            "}",
        ];
        assert_eq!(rows(source, Form::Decoded, 80), expected);
        let compact = json::compact(expected.join("\n").as_bytes());
        assert_eq!(compact, json::compact(source));
    }

    #[test]
    fn json_and_text_show_the_same_characters() {
        let strings = "नमस्ते दुनिया, a\u{200b}b, \u{202e}c";
        let text = rows(strings.as_bytes(), Form::Decoded, 80);
        assert_eq!(text, ["नमस्ते दुनिया, a‹U+200B›b, ‹U+202E›c"]);
        let json = rows(format!("[\"{strings}\"]").as_bytes(), Form::Decoded, 80);
        assert_eq!(json[1].trim(), format!("\"{}\"", text[0]));
    }

    #[test]
    fn all_of_a_value_is_in_the_rows_however_narrow_they_are() {
        let long = "漢字 and a long line without an end ".repeat(400);
        for source in [format!("{long}\n\nshort"), format!("a: {long}\nb: x\n")] {
            for columns in [1, 2, 7, 30] {
                let rows = rows(source.as_bytes(), Form::Decoded, columns);
                assert_eq!(rows.concat(), source.replace('\n', ""));
                assert!(rows.iter().all(|row| row.width() <= columns.max(2)), "{columns}");
            }
        }
        let bytes: Vec<u8> = (0..=255).collect();
        for (columns, a_row) in [(30, 4), (43, 8), (75, 8), (76, 16), (200, 16)] {
            let rows = rows(&bytes, Form::Decoded, columns);
            assert_eq!(rows.len(), 256 / a_row);
            assert!(rows.iter().all(|row| row.width() <= columns), "{rows:?}");
            assert!(rows[1].starts_with(&format!("{a_row:08x}")), "{rows:?}");
        }
    }

    #[test]
    fn only_the_rows_that_are_needed_are_made() {
        let numbers: Vec<String> = (0..200_000).map(|number| number.to_string()).collect();
        let source = format!("[{}]", numbers.join(","));
        let mut document = Document::new(source.as_bytes(), Form::Decoded, 80);
        document.load(50);
        assert!((50..60).contains(&document.rows().len()));
        document.load(usize::MAX);
        assert_eq!(document.rows().len(), 200_002);
    }

    #[test]
    fn the_forms_that_apply_follow_one_another() {
        let forms = |stored: &[u8]| {
            let mut names = Vec::new();
            let mut form = Form::Decoded;
            while names.is_empty() || form != Form::Decoded {
                let document = Document::new(stored, form, 80);
                form = document.next_form();
                names.push(document.name);
            }
            names
        };
        assert_eq!(forms(b"{}"), ["JSON", "text, as stored", "hex, as stored"]);
        assert_eq!(forms(b"plain"), ["text", "hex, as stored"]);
        assert_eq!(forms(b"\xff"), ["hex"]);
        assert_eq!(forms(&gzip(b"{}")), ["gzip → JSON", "hex, as stored"]);
    }

    pub fn any_value() -> impl Strategy<Value = Vec<u8>> {
        let bytes = prop::collection::vec(any::<u8>(), 0..200);
        let parts = prop::sample::select(vec![
            &b"k8s\0"[..],
            b"\x0a\x09\x0a\x02v1\x12\x03Pod\x12",
            b"{\"",
            b"[",
            b"- a: ",
            b"\n",
            b": |\n  ",
            b"a = [",
            b"\x28\xb5\x2f\xfd",
            b"\x1f\x8b\x08",
            b"\"",
            b"\\",
            b"#",
            b"AAAAAAAAAAAAAAAA",
            b"\xe6\xbc",
        ]);
        let text = prop::collection::vec(parts, 0..12).prop_map(|parts| parts.concat());
        (text, bytes, any::<u8>()).prop_map(|(mut value, bytes, how)| {
            value.extend(bytes);
            match how % 4 {
                0 => gzip(&value),
                1 => zstd(&value),
                _ => value,
            }
        })
    }

    proptest! {
        #[test]
        fn any_bytes_can_be_shown_and_searched(
            mut value in any_value(),
            damage in prop::option::of((any::<prop::sample::Index>(), any::<u8>())),
            columns in 0..90usize,
        ) {
            if let Some((at, byte)) = damage.filter(|_| !value.is_empty()) {
                let at = at.index(value.len());
                value[at] = byte;
            }
            for form in [Form::Decoded, Form::Numbered, Form::Stored, Form::Hex] {
                rows(&value, form, columns);
            }
            Needle::new("some").finds(&value);
        }
    }
}
