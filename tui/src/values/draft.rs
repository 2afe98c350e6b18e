//! A value as text that can be edited, and the way back.
//!
//! The invariant: an unchanged text gives the stored value again. JSON without line breaks is edited
//! indented, and stored without them; compressed text is compressed again. What cannot be written
//! back in the same way is edited as the bytes that it is, after a warning.

use super::wrapping::{self, Wrapping};
use super::{Content, Format, json, kubernetes};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    pub text: String,
    /// For the name of a file: `json`.
    pub extension: &'static str,
    /// Why changing the text can damage the value.
    pub warning: Option<String>,
    /// Whether bytes that are not text are written as `\xNN`.
    pub is_escaped: bool,
    is_json: bool,
    /// If the JSON is stored without spaces and line breaks: what follows it.
    compact_end: Option<String>,
    wrappings: Vec<Wrapping>,
}

impl Draft {
    pub fn new(stored: &[u8]) -> Self {
        let content = Content::read(stored);
        if let Some(warning) = warning(&content, stored) {
            let text = text::escape_lines(stored);
            let warning = Some(warning);
            return Self { text, extension: "txt", warning, is_escaped: true, ..Self::default() };
        }
        let text = String::from_utf8_lossy(&content.bytes).into_owned();
        let is_plain = text.bytes().all(|byte| matches!(byte, b'\n' | b'\t' | b' '..=b'~'));
        let escaped = if is_plain { String::new() } else { text::escape_lines(text.as_bytes()) };
        let is_json = content.format == Format::Json;
        // Invisible characters must be visible, or they are lost unnoticed.
        let is_escaped = !is_plain && escaped != text.replace('\\', "\\\\");
        // A line break at the end of the document stays.
        let (body, end) = text.split_at(text.trim_ascii_end().len());
        let is_compact =
            is_json && !is_escaped && json::compact(body.as_bytes()) == body.as_bytes();
        let end = end.to_owned();
        Self {
            text: match (is_escaped, is_compact) {
                (true, _) => escaped,
                (false, true) => json::indent(body.as_bytes()) + &end,
                (false, false) => text,
            },
            extension: match content.format {
                Format::Json => "json",
                Format::Yaml => "yaml",
                Format::Toml => "toml",
                _ => "txt",
            },
            warning: None,
            is_escaped,
            is_json,
            compact_end: is_compact.then_some(end),
            wrappings: content.wrappings,
        }
    }

    /// For a new value.
    pub fn empty() -> Self {
        Self { is_escaped: true, extension: "txt", ..Self::default() }
    }

    /// How the text is packed when it is stored: `gzip`.
    pub fn packing(&self) -> Option<String> {
        let names: Vec<&str> = self.wrappings.iter().map(|wrapping| wrapping.as_str()).collect();
        (!names.is_empty()).then(|| names.join(" → "))
    }

    /// Why the text is not the JSON that it was.
    pub fn mistake(&self, edited: &str) -> Option<String> {
        let edited = edited.trim();
        let parsed = serde_json::from_str::<serde::de::IgnoredAny>(edited);
        let error = parsed.err().filter(|_| self.is_json && !self.is_escaped)?;
        Some(format!("this is not valid JSON: {error}"))
    }

    /// The value to store for an edited text.
    pub fn pack(&self, edited: &str) -> Result<Vec<u8>, String> {
        let bytes = match self.is_escaped {
            true => text::unescape(edited)?,
            false => edited.as_bytes().to_vec(),
        };
        let bytes = match &self.compact_end {
            Some(end) if self.mistake(edited).is_none() => {
                [json::compact(&bytes), end.as_bytes().to_vec()].concat()
            }
            _ => bytes,
        };
        wrapping::wrap(&self.wrappings, bytes)
            .ok_or_else(|| "this text cannot be encoded as the old one was".to_owned())
    }
}

/// Why the value cannot be edited as text without a risk.
fn warning(content: &Content<'_>, stored: &[u8]) -> Option<String> {
    let binary =
        "This value is binary. An application may not be able to read what is changed here.";
    Some(match &content.format {
        Format::Kubernetes(kind) => match kubernetes::object(stored) {
            Some(object) => format!(
                "This is a Kubernetes {kind} in {}. `{}` changes it safely. After a wrong byte \
                 here, the API server cannot read the object any more.",
                if stored.starts_with(super::cbor::MAGIC) { "CBOR" } else { "protobuf" },
object.kubectl_edit(),
            ),
            None => binary.to_owned(),
        },
        Format::Encrypted(_) => {
            "An API server has encrypted this value, and cannot read what is changed here.".to_owned()
        }
        Format::Protobuf | Format::Cbor | Format::Binary => binary.to_owned(),
        _ if content.is_cut => {
            let most = text::size(wrapping::UNPACKED_MOST as i64);
            format!("Decompressed, this value has more than {most}. Only its compressed bytes can be edited.")
        }
        _ if !content.wrappings.iter().all(|wrapping| wrapping.is_exact()) => {
            "This base64 text has line breaks, and would be stored without them. Only its letters can \
             be edited."
                .to_owned()
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::tests::{any_value, gzip};
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::*;

    #[test]
    fn json_is_indented_for_editing_and_stored_as_before() {
        let draft = Draft::new(br#"{"a":[1,"x \u00e9"]}"#);
        assert_eq!(draft.text, "{\n  \"a\": [\n    1,\n    \"x \\u00e9\"\n  ]\n}");
        assert_eq!(draft.pack("{\n  \"a\": 2\n}\n").as_deref(), Ok(&br#"{"a":2}"#[..]));
        assert!(draft.mistake("{\"a\": }").is_some_and(|text| text.contains("line 1")));
        assert_eq!(draft.pack("{\"a\": }").as_deref(), Ok(&b"{\"a\": }"[..]), "if one insists");
        let ended = Draft::new(b"{\"a\":1}\n");
        assert_eq!(ended.pack("{\"a\": 2}\n").as_deref(), Ok(&b"{\"a\":2}\n"[..]));
        let spaced = Draft::new(b"{\"a\": 1}\n");
        assert_eq!(spaced.text, "{\"a\": 1}\n");
        assert_eq!(spaced.pack("{\"a\": 2}\n").as_deref(), Ok(&b"{\"a\": 2}\n"[..]));
    }

    #[test]
    fn packed_text_is_packed_again() {
        let stored = STANDARD.encode(gzip(b"a: 1\nb: 2\n"));
        let draft = Draft::new(stored.as_bytes());
        assert_eq!((draft.text.as_str(), draft.extension), ("a: 1\nb: 2\n", "yaml"));
        assert_eq!(draft.packing().as_deref(), Some("base64 → gzip"));
        let packed = draft.pack("a: 3\nb: 4\n").expect("packed");
        assert_eq!(&*Content::read(&packed).bytes, b"a: 3\nb: 4\n");
        assert_eq!(Content::read(&packed).wrappings.len(), 2);
    }

    #[test]
    fn bytes_are_edited_after_a_warning_only() {
        let warned = |stored: &[u8]| Draft::new(stored).warning.is_some();
        assert!(warned(b"\xff\0") && warned(&gzip(b"\xff\0")) && warned(b"k8s:enc:kms:v1:\x01"));
        assert!(!warned(b"text") && !warned(b"") && !warned(&gzip(b"text")));
        let wrapped = "aGVsbG8sIHRoaXMg\naXMgdGV4dA==";
        assert_eq!(Draft::new(wrapped.as_bytes()).text, wrapped);
    }

    proptest! {
        #[test]
        fn an_unchanged_text_gives_the_same_content(value in any_value()) {
            let draft = Draft::new(&value);
            let packed = draft.pack(&draft.text).expect("packed");
            if draft.packing().is_none() {
                prop_assert_eq!(packed, value);
            } else {
                prop_assert_eq!(Content::read(&packed), Content::read(&value));
            }
        }
    }
}
