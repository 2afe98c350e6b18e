//! CBOR that begins with the tag "self-described", as an API server stores custom resources.
//!
//! Kubernetes writes texts as byte strings, and tags those that JSON has in base64.

use super::yaml::Node;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ciborium::Value;

pub const MAGIC: &[u8] = b"\xd9\xd9\xf7";
const TAG_BASE64: u64 = 22;
const DEPTH_MAX: usize = 100;

/// The tree of a value, or `None` if it is damaged or no CBOR.
pub fn tree(bytes: &[u8]) -> Option<Node> {
    let mut rest = bytes.strip_prefix(MAGIC)?;
    let value = ciborium::de::from_reader_with_recursion_limit(&mut rest, DEPTH_MAX).ok()?;
    node(value).filter(|_| rest.is_empty())
}

fn node(value: Value) -> Option<Node> {
    Some(match value {
        Value::Null => Node::Null,
        Value::Bool(value) => Node::Bool(value),
        Value::Integer(value) => match i64::try_from(value) {
            Ok(value) => Node::Int(value),
            Err(_) => Node::Unsigned(value.try_into().ok()?),
        },
        Value::Float(value) => Node::Float(value),
        Value::Text(text) => Node::Text(text),
        Value::Bytes(bytes) => {
            Node::Text(String::from_utf8(bytes).unwrap_or_else(|it| STANDARD.encode(it.as_bytes())))
        }
        Value::Tag(tag, inner) => match *inner {
            Value::Bytes(bytes) if tag == TAG_BASE64 => Node::Text(STANDARD.encode(bytes)),
            inner => node(inner)?,
        },
        Value::Array(items) => Node::List(items.into_iter().map(node).collect::<Option<_>>()?),
        Value::Map(fields) => {
            let field = |(name, value)| match node(name)? {
                Node::Text(name) => Some((name, node(value)?)),
                Node::Int(name) => Some((name.to_string(), node(value)?)),
                _ => None,
            };
            Node::Map(fields.into_iter().map(field).collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Content, Needle};
    use super::*;

    #[test]
    fn a_custom_resource_is_shown_and_searched_as_yaml() {
        let stored = b"\xd9\xd9\xf7\xa4\x44kind\x46Widget\x4aapiVersion\x44x/v1\
            \x48metadata\xa2\x44name\x41a\x4dmanagedFields\x80\
            \x44spec\xa2\x41b\xd6\x42hi\x41n\x9f\x20\xf9\x3e\x00\xf5\xf6\xff";
        let content = Content::read(stored);
        assert_eq!(content.name(), "Kubernetes Widget");
        let yaml = "apiVersion: x/v1\nkind: Widget\nmetadata:\n  name: a\nspec:\n  b: aGk=\n  \
                    \"n\":\n  - -1\n  - 1.5\n  - true\n  - null\n";
        assert_eq!(String::from_utf8_lossy(&content.bytes), yaml);
        assert!(Needle::new("kind: Widget").finds(stored));
        assert!((0..stored.len()).all(|end| tree(&stored[..end]).is_none()));
    }

    #[test]
    fn other_values_are_named_and_wrong_lengths_and_depths_are_survived() {
        assert_eq!(Content::read(b"\xd9\xd9\xf7\xa1\x01\x61a").name(), "CBOR");
        for start in [0x5b, 0x7b, 0x9b, 0xbb] {
            assert_eq!(tree(&[MAGIC, &[start, 0, 0], &[0xff; 6]].concat()), None);
        }
        for nested in [0x81, 0xc7] {
            assert_eq!(tree(&[MAGIC, &[nested; 100_000]].concat()), None);
        }
    }
}
