//! Finds a text in values, also in compressed ones and in Kubernetes objects.

use super::{kubernetes, wrapping};
use crate::widgets::canvas::Piece;
use std::sync::OnceLock;
use unicode_width::UnicodeWidthStr;

/// A text to search for. The case matters only if it has an upper case letter; `!text` finds values
/// that do not contain `text`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needle {
    text: Vec<u8>,
    any_case: bool,
    inverse: bool,
    /// Whether it can be in the YAML of a Kubernetes object and not in the stored bytes: in names,
    /// numbers, times and base64, or over several of them.
    needs_yaml: OnceLock<bool>,
}

/// A shorter text can be in the lengths and numbers of a stored object by chance.
const CERTAIN: usize = 4;

impl Needle {
    /// The terms of a filter before `v:`, and the text to search for in values: all after it.
    pub fn split(filter: &str) -> (&str, Option<Self>) {
        let begins_term = |at: &usize| {
            let before = &filter[..*at];
            let is_quoted = before.matches('"').count() % 2 == 1;
            !is_quoted && before.chars().next_back().is_none_or(char::is_whitespace)
        };
        match filter.match_indices("v:").map(|(at, _)| at).find(begins_term) {
            Some(at) => (&filter[..at], Some(Self::new(filter[at + 2..].trim()))),
            None => (filter, None),
        }
    }

    pub fn new(text: &str) -> Self {
        let (inverse, text) = match text.strip_prefix('!') {
            Some(unwanted) => (!unwanted.is_empty(), unwanted),
            None => (false, text),
        };
        let any_case = !text.chars().any(char::is_uppercase);
        let text = text.as_bytes().to_vec();
        Self { text, any_case, inverse, needs_yaml: OnceLock::new() }
    }

    /// Whether the search finds this value.
    pub fn finds(&self, stored: &[u8]) -> bool {
        self.is_in_value(stored) != self.inverse
    }

    fn is_in_value(&self, stored: &[u8]) -> bool {
        let (_, bytes, _) = wrapping::unwrap(stored);
        // Texts are stored as they are, so most objects need not be decoded.
        if self.is_in(&bytes) && (self.text.len() >= CERTAIN || !bytes.starts_with(b"k8s\0")) {
            return true;
        }
        let in_object = || kubernetes::object(&bytes).map(|object| object.to_yaml());
        *self.needs_yaml.get_or_init(|| self.can_be_in_yaml_only())
            && in_object().is_some_and(|yaml| self.is_in(yaml.as_bytes()))
            || self.is_in_compact_json(&bytes)
    }

    fn can_be_in_yaml_only(&self) -> bool {
        let text = String::from_utf8_lossy(&self.text).to_lowercase();
        text.len() < CERTAIN
            || text.contains([' ', ':', '"', '\'', '='])
            || text.chars().all(|c| c.is_ascii_digit() || "tz.-".contains(c))
            || ["true", "false", "null"].contains(&text.as_str())
            || kubernetes::is_in_names(&text)
    }

    /// JSON is shown with a space behind each colon, and usually stored without.
    fn is_in_compact_json(&self, bytes: &[u8]) -> bool {
        let at = self.text.windows(3).position(|part| part == b"\": ");
        let Some(at) = at.filter(|_| bytes.starts_with(b"{") || bytes.starts_with(b"[")) else {
            return false;
        };
        let mut text = self.text.clone();
        text.remove(at + 2);
        Self { text, ..self.clone() }.is_in(bytes)
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        self.position(bytes).is_some()
    }

    fn position(&self, bytes: &[u8]) -> Option<usize> {
        let Some(first) = self.text.first() else { return Some(0) };
        let (lower, upper) = match self.any_case {
            true => (first.to_ascii_lowercase(), first.to_ascii_uppercase()),
            false => (*first, *first),
        };
        let last = (bytes.len() + 1).saturating_sub(self.text.len());
        let is_here = |at: usize| {
            let part = &bytes[at..at + self.text.len()];
            if self.any_case { part.eq_ignore_ascii_case(&self.text) } else { part == self.text }
        };
        let mut starts =
            bytes[..last].iter().enumerate().filter(|(_, b)| **b == lower || **b == upper);
        starts.find(|(at, _)| is_here(*at)).map(|(at, _)| at)
    }

    /// The column of a row where the text begins, and its width. The text of an inverse search is
    /// nowhere.
    pub fn columns(&self, row: &[Piece]) -> Option<(u16, u16)> {
        let row: String = row.iter().map(|(_, text)| text.as_str()).collect();
        let start = self.position(row.as_bytes()).filter(|_| !self.inverse)?;
        let found = row.get(start..start + self.text.len())?;
        Some((row[..start].width() as u16, found.width() as u16))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::{Content, Format};
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    #[test]
    fn texts_are_found_in_every_wrapping() {
        let json = br#"{"image":"registry/Web:1.25","replicas":3}"#;
        let packed = crate::values::tests::gzip(json);
        for stored in [json.to_vec(), packed.clone(), STANDARD.encode(&packed).into_bytes()] {
            for (text, found) in [
                ("web:1.25", true),
                ("Web", true),
                ("WEB", false),
                ("\"image\": \"registry", true),
                ("!web", false),
                ("!nginx", true),
                ("replicas\":3}x", false),
            ] {
                assert_eq!(Needle::new(text).finds(&stored), found, "{text}");
            }
        }
        assert!(!Needle::new("x").finds(b"") && Needle::new("").finds(b""));
    }

    #[test]
    fn names_of_fields_are_found_in_kubernetes_objects() {
        let lease = b"k8s\0\x0a\x1f\x0a\x16coordination.k8s.io/v1\x12\x05Lease\x12\x09\x12\x07\x0a\x03abc\x10\x0a";
        for (text, found) in [
            ("leaseDurationSeconds: 10", true),
            ("holderidentity", true),
            ("abc", true),
            ("\n\x03", false),
        ] {
            assert_eq!(Needle::new(text).finds(lease), found, "{text}");
        }
        assert_eq!(Content::read(lease).format, Format::Kubernetes("Lease".to_owned()));
    }
}
