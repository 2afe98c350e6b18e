//! Kubernetes objects as an API server stores them, as the YAML that `kubectl get -o yaml` prints.
//!
//! A stored object begins with `k8s\0`. A message follows that has its API version, its kind, and the
//! object in protobuf. The fields of the types are in `assets/kubernetes/types.txt`, which a program
//! beside it writes. A custom resource is JSON, or [CBOR](super::cbor).

use super::protobuf::{self, Field, next_field};
use super::yaml::Node;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use std::collections::HashMap;
use std::sync::OnceLock;

pub const MAGIC: &[u8] = b"k8s\0";
/// Values that an API server has encrypted begin with this.
const ENCRYPTED: &[u8] = b"k8s:enc:";

/// A stored object.
#[derive(Clone, Debug)]
pub struct Object {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    fields: Fields,
    /// Fields that its type did not have when the table was made. They are not in the YAML.
    pub unknown_fields: usize,
}

impl Object {
    /// The command that edits the object through the API server.
    pub fn kubectl_edit(&self) -> String {
        let namespace = match self.namespace.as_str() {
            "" => String::new(),
            namespace => format!("-n {namespace} "),
        };
        format!("kubectl edit {namespace}{}/{}", self.kind.to_lowercase(), self.name)
    }

    /// The YAML of all fields.
    pub fn to_yaml(&self) -> String {
        Node::Map(self.fields.clone()).to_yaml()
    }

    /// The YAML that `kubectl get -o yaml` prints: without the fields that say which program manages
    /// which field, and which are often most of the object.
    pub fn text(&self) -> String {
        let mut fields = self.fields.clone();
        let metadata = fields.iter_mut().find(|(name, _)| name == "metadata");
        if let Some((_, Node::Map(metadata))) = metadata {
            metadata.retain(|(name, _)| name != "managedFields");
        }
        let mut text = Node::Map(fields).to_yaml();
        if self.unknown_fields > 0 {
            let count = self.unknown_fields;
            text.push_str(&format!("# {count} fields of a newer Kubernetes are not shown\n"));
        }
        text
    }
}

/// What a field contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Type {
    Text,
    Bool,
    Int,
    Unsigned,
    Bytes,
    Time,
    MicroTime,
    Quantity,
    IntOrString,
    /// JSON in a message with one field.
    Json,
    /// A list of texts in a message of its own.
    Texts,
    /// Index of the message in the table.
    Message(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    One,
    Optional,
    List,
    Map,
}

#[derive(Debug)]
struct FieldType {
    /// Empty if the fields of the message belong to the message around it.
    name: &'static str,
    number: u32,
    /// Whether it is left out if it is empty.
    omit_empty: bool,
    omit_zero: bool,
    shape: Shape,
    content: Type,
}

#[derive(Debug, Default)]
struct Types {
    /// `core/v1.Pod` → index.
    names: HashMap<&'static str, usize>,
    messages: Vec<Vec<FieldType>>,
}

fn types() -> &'static Types {
    static TYPES: OnceLock<Types> = OnceLock::new();
    TYPES.get_or_init(|| Types::parse(include_str!("../../assets/kubernetes/types.txt")))
}

impl Types {
    /// Reads the table: a line for each message, with its name and its fields.
    fn parse(text: &'static str) -> Self {
        let lines = text.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
        let names = lines.clone().enumerate().map(|(index, (name, _))| (name, index)).collect();
        let mut types = Self { names, messages: Vec::new() };
        for (name, fields) in lines {
            let package = name.rsplit_once('.').map_or("", |(package, _)| package);
            let fields = fields.split(' ').filter_map(|field| types.field(package, field));
            let fields = fields.collect();
            types.messages.push(fields);
        }
        types
    }

    /// Reads a field: `volumes:1?[<Volume>` is a name, a number, marks, a shape and a type.
    fn field(&self, package: &str, text: &'static str) -> Option<FieldType> {
        let (name, rest) = text.split_once(':')?;
        let (number, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (marks, rest) = rest.split_at(rest.find(|c| !matches!(c, '?' | '!'))?);
        let (shape, content) = match rest.as_bytes()[0] {
            b'*' => (Shape::Optional, &rest[1..]),
            b'[' => (Shape::List, &rest[1..]),
            b'{' => (Shape::Map, &rest[1..]),
            _ => (Shape::One, rest),
        };
        let content = match content {
            "s" => Type::Text,
            "b" => Type::Bool,
            "i" => Type::Int,
            "u" => Type::Unsigned,
            "y" => Type::Bytes,
            "T" => Type::Time,
            "M" => Type::MicroTime,
            "Q" => Type::Quantity,
            "I" => Type::IntOrString,
            "R" => Type::Json,
            "L" => Type::Texts,
            message => {
                let name = message.trim_matches(['<', '>']);
                let index = match name.contains('/') {
                    true => self.names.get(name),
                    false => self.names.get(&*format!("{package}.{name}")),
                };
                Type::Message(*index?)
            }
        };
        let (omit_empty, omit_zero) = (marks.contains('?'), marks.contains('!'));
        Some(FieldType {
            name,
            number: number.parse().ok()?,
            omit_empty,
            omit_zero,
            shape,
            content,
        })
    }

    /// The message of a kind. The package is named after the first part of the group.
    fn of_kind(&self, api_version: &str, kind: &str) -> Option<usize> {
        let (group, version) = api_version.split_once('/').unwrap_or(("core", api_version));
        // Other projects use the same first parts.
        if group.contains('.') && !group.ends_with(".k8s.io") {
            return None;
        }
        let package = match group.split('.').next()? {
            "internal" => "apiserverinternal",
            package => package,
        };
        self.names.get(&*format!("{package}/{version}.{kind}")).copied()
    }
}

/// Whether a text can be a part of the name of a field. `text` is in lower case.
pub fn is_in_names(text: &str) -> bool {
    types().messages.iter().flatten().any(|field| field.name.to_lowercase().contains(text))
}

/// How an API server has encrypted the value: `aescbc`, `kms`.
pub fn encryption(bytes: &[u8]) -> Option<String> {
    let name = bytes.strip_prefix(ENCRYPTED)?.split(|byte| *byte == b':').next()?;
    let is_name = name.len() < 32 && name.iter().all(u8::is_ascii_alphanumeric);
    is_name.then(|| String::from_utf8_lossy(name).into_owned())
}

/// The object in the value, or `None` if it is damaged or none.
pub fn object(bytes: &[u8]) -> Option<Object> {
    if let Some(Node::Map(fields)) = super::cbor::tree(bytes) {
        let kind = text_of(&fields, "kind").filter(|_| text_of(&fields, "apiVersion").is_some())?;
        let [namespace, name] = ["namespace", "name"].map(|name| metadata(&fields, name));
        return Some(Object { kind, namespace, name, fields, unknown_fields: 0 });
    }
    let (mut envelope, mut kind, mut raw) = (bytes.strip_prefix(MAGIC)?, &[][..], &[][..]);
    while !envelope.is_empty() {
        match next_field(&mut envelope)? {
            (1, Field::Bytes(bytes)) => kind = bytes,
            (2, Field::Bytes(bytes)) => raw = bytes,
            _ => {}
        }
    }
    let mut names = [String::new(), String::new()];
    while !kind.is_empty() {
        if let (number @ 1..=2, Field::Bytes(bytes)) = next_field(&mut kind)? {
            names[number as usize - 1] = String::from_utf8_lossy(bytes).into_owned();
        }
    }
    let [api_version, kind] = names;
    let mut reader = Reader { types: types(), unknown_fields: 0 };
    let known = reader.types.of_kind(&api_version, &kind).and_then(|it| reader.message(it, raw));
    let mut fields = known.or_else(|| reader.unknown_kind(raw))?;
    let [namespace, name] = ["namespace", "name"].map(|name| metadata(&fields, name));
    fields.push(("apiVersion".to_owned(), Node::Text(api_version)));
    fields.push(("kind".to_owned(), Node::Text(kind.clone())));
    let unknown_fields = reader.unknown_fields;
    Some(Object { kind, namespace, name, fields, unknown_fields })
}

/// A text in the metadata of an object.
fn metadata(fields: &Fields, name: &str) -> String {
    match fields.iter().find(|(known, _)| known == "metadata") {
        Some((_, Node::Map(fields))) => text_of(fields, name).unwrap_or_default(),
        _ => String::new(),
    }
}

fn text_of(fields: &Fields, name: &str) -> Option<String> {
    match fields.iter().find(|(known, _)| known == name)? {
        (_, Node::Text(text)) => Some(text.clone()),
        _ => None,
    }
}

type Fields = Vec<(String, Node)>;

struct Reader {
    types: &'static Types,
    unknown_fields: usize,
}

impl Reader {
    /// The fields of a message, as Go's JSON encoder prints them: some are printed even if they are
    /// empty.
    fn message(&mut self, index: usize, mut input: &[u8]) -> Option<Fields> {
        let types = self.types.messages.get(index)?;
        // The elements of each field. Those of a map have keys.
        let mut found: Vec<Fields> = vec![Vec::new(); types.len()];
        while !input.is_empty() {
            let (number, field) = next_field(&mut input)?;
            let Some(at) = types.iter().position(|it| it.number == number) else {
                self.unknown_fields += 1;
                continue;
            };
            let content = types[at].content;
            match (types[at].shape, content, field) {
                (Shape::Map, _, Field::Bytes(entry)) => {
                    let (key, value) = self.entry(content, entry)?;
                    found[at].retain(|(known, _)| *known != key);
                    found[at].push((key, value));
                }
                (Shape::List, Type::Bool | Type::Int | Type::Unsigned, Field::Bytes(packed)) => {
                    let mut packed = packed;
                    while !packed.is_empty() {
                        let number = Field::Number(protobuf::number(&mut packed)?);
                        found[at].push((String::new(), self.node(content, number)?));
                    }
                }
                (Shape::List, _, _) => {
                    found[at].push((String::new(), self.node(content, field)?));
                }
                _ => found[at] = vec![(String::new(), self.node(content, field)?)],
            }
        }
        let mut fields = Vec::new();
        for (field, mut elements) in types.iter().zip(found) {
            let node = match (field.shape, elements.is_empty()) {
                (Shape::One, true) => self.empty(field.content)?,
                (_, true) if field.omit_empty || field.name.is_empty() => continue,
                (_, true) => Node::Null,
                (Shape::Map, false) => Node::Map(elements),
                (Shape::List, false) => {
                    Node::List(elements.into_iter().map(|(_, node)| node).collect())
                }
                (Shape::One | Shape::Optional, false) => elements.swap_remove(0).1,
            };
            let omitted = field.shape == Shape::One
                && (field.omit_empty && is_empty(field.content, &node)
                    || field.omit_zero && node == Node::Null);
            match node {
                _ if omitted => {}
                Node::Map(inner) if field.name.is_empty() => fields.extend(inner),
                node => fields.push((field.name.to_owned(), node)),
            }
        }
        Some(fields)
    }

    /// The fields of a kind that is not in the table. Every kind begins with the same metadata; the
    /// other fields have only their numbers. The envelope may also hold JSON.
    fn unknown_kind(&mut self, raw: &[u8]) -> Option<Fields> {
        self.unknown_fields = 0;
        if let Ok(Node::Map(mut fields)) = serde_json::from_slice(raw).map(Node::json) {
            fields.retain(|(name, _)| name != "apiVersion" && name != "kind");
            return Some(fields);
        }
        let Node::Map(mut fields) = protobuf::fields(raw)? else { return None };
        if let Some((1, Field::Bytes(first))) = next_field(&mut &*raw) {
            let index = *self.types.names.get("meta/v1.ObjectMeta")?;
            match self.message(index, first).filter(|it| text_of(it, "name").is_some()) {
                Some(metadata) => fields[0] = ("metadata".to_owned(), Node::Map(metadata)),
                None => self.unknown_fields = 0,
            }
        }
        Some(fields)
    }

    /// An entry of a map: a message with the key and the value.
    fn entry(&mut self, content: Type, entry: &[u8]) -> Option<(String, Node)> {
        let [key, value, _] = small_message(entry)?;
        let key = match key {
            Some(Field::Bytes(key)) => String::from_utf8_lossy(key).into_owned(),
            _ => String::new(),
        };
        let value = match (value, content) {
            (Some(field), _) => self.node(content, field)?,
            (None, Type::Bytes) => Node::Text(String::new()),
            (None, _) => self.empty(content)?,
        };
        Some((key, value))
    }

    /// A field that the message does not have.
    fn empty(&mut self, content: Type) -> Option<Node> {
        Some(match content {
            Type::Text => Node::Text(String::new()),
            Type::Bool => Node::Bool(false),
            Type::Int | Type::Unsigned | Type::IntOrString => Node::Int(0),
            Type::Quantity => Node::Text("0".to_owned()),
            Type::Bytes | Type::Time | Type::MicroTime | Type::Json | Type::Texts => Node::Null,
            Type::Message(index) => Node::Map(self.message(index, &[])?),
        })
    }

    fn node(&mut self, content: Type, field: Field<'_>) -> Option<Node> {
        let bytes = match (content, field) {
            (Type::Bool, Field::Number(value)) => return Some(Node::Bool(value != 0)),
            (Type::Int, Field::Number(value)) => return Some(Node::Int(value as i64)),
            (Type::Unsigned, Field::Number(value)) => return Some(Node::Unsigned(value)),
            (_, Field::Bytes(bytes)) => bytes,
            _ => return None,
        };
        let part = match content {
            Type::Text => return Some(Node::text(bytes)),
            Type::Bytes => return Some(Node::Text(STANDARD.encode(bytes))),
            Type::Message(index) => return Some(Node::Map(self.message(index, bytes)?)),
            Type::Texts => return texts(bytes),
            Type::Bool | Type::Int | Type::Unsigned => return None,
            _ => small_message(bytes)?,
        };
        Some(match (content, part) {
            (Type::Time | Type::MicroTime, [None, None, _]) => Node::Null,
            (Type::Time, [seconds, ..]) => time(seconds, None),
            (Type::MicroTime, [seconds, nanos, _]) => {
                time(seconds, nanos.or(Some(Field::Number(0))))
            }
            (Type::Quantity, [Some(Field::Bytes(text)), ..]) => Node::text(text),
            (Type::IntOrString, [Some(Field::Number(1)), _, text]) => match text {
                Some(Field::Bytes(text)) => Node::text(text),
                _ => Node::Text(String::new()),
            },
            // Its numbers have 32 bits.
            (Type::IntOrString, [_, Some(Field::Number(value)), _]) => Node::Int(value as i64),
            (Type::Json, [Some(Field::Bytes(text)), ..]) => match serde_json::from_slice(text) {
                Ok(json) => Node::json(json),
                Err(_) => Node::text(text),
            },
            _ => self.empty(content)?,
        })
    }
}

/// Whether Go's JSON encoder takes the value for empty. It never does that with a message.
fn is_empty(content: Type, node: &Node) -> bool {
    match node {
        Node::Text(text) => text.is_empty() && matches!(content, Type::Text | Type::Bytes),
        Node::Int(0) | Node::Unsigned(0) => content != Type::IntOrString,
        Node::Bool(value) => !value,
        Node::Null => matches!(content, Type::Bytes | Type::Texts),
        _ => false,
    }
}

/// The first three fields of a message.
fn small_message(mut input: &[u8]) -> Option<[Option<Field<'_>>; 3]> {
    let mut fields = [None; 3];
    while !input.is_empty() {
        let (number, field) = next_field(&mut input)?;
        if let Some(place) = fields.get_mut(number as usize - 1) {
            *place = Some(field);
        }
    }
    Some(fields)
}

fn texts(mut input: &[u8]) -> Option<Node> {
    let mut texts = Vec::new();
    while !input.is_empty() {
        if let (1, Field::Bytes(text)) = next_field(&mut input)? {
            texts.push(Node::text(text));
        }
    }
    Some(if texts.is_empty() { Node::Null } else { Node::List(texts) })
}

/// Seconds since 1970, with microseconds if there are nanoseconds.
fn time(seconds: Option<Field<'_>>, nanos: Option<Field<'_>>) -> Node {
    let number = |field| match field {
        Some(Field::Number(value)) => value as i64,
        _ => 0,
    };
    let seconds = number(seconds);
    let Ok(time) = Timestamp::from_second(seconds) else { return Node::Int(seconds) };
    let mut text = time.to_string();
    if nanos.is_some() {
        text = format!("{}.{:06}Z", text.trim_end_matches('Z'), number(nanos) / 1_000);
    }
    Node::Text(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Objects of all kinds with the YAML that Kubernetes' own packages print. The program in
    /// `assets/kubernetes` writes them.
    const SAMPLES: &str = include_str!("../../testdata/kubernetes.txt");

    #[test]
    fn every_kind_is_printed_as_kubernetes_prints_it() {
        let samples: Vec<&str> = SAMPLES.split("=== ").skip(1).collect();
        assert!(samples.len() > 100);
        for sample in samples {
            let (stored, printed) = sample.split_once('\n').expect("an object and its YAML");
            let stored = STANDARD.decode(stored).expect("base64");
            let object = object(&stored).expect("an object");
            let name = &object.kind;
            assert_eq!(object.unknown_fields, 0, "{name}");
            let yaml = object.to_yaml();
            for (ours, theirs) in yaml.lines().zip(printed.lines()) {
                assert_eq!(ours, theirs, "{name}\n{yaml}");
            }
            assert_eq!(yaml, printed, "{name}");
            assert!(!object.text().contains("\n  managedFields:"), "{name}");
        }
    }

    #[test]
    fn objects_of_unknown_kinds_have_their_metadata_and_numbers_for_other_names() {
        let yaml = |raw: &[u8]| {
            let envelope = b"k8s\0\x0a\x0b\x0a\x04x/v1\x12\x03New\x12";
            object(&[envelope, &[raw.len() as u8][..], raw].concat()).expect("an object").to_yaml()
        };
        let named = "apiVersion: x/v1\nfield 2: 7\nkind: New\nmetadata:\n  name: web\n";
        assert_eq!(yaml(b"\x0a\x05\x0a\x03web\x10\x07"), named);
        assert_eq!(
            yaml(b"\x0a\x02\x08\x07"),
            "apiVersion: x/v1\nfield 1:\n  field 1: 7\nkind: New\n"
        );
        assert_eq!(yaml(br#"{"kind":"New","spec":1}"#), "apiVersion: x/v1\nkind: New\nspec: 1\n");
    }

    #[test]
    fn the_command_names_the_object() {
        let stored =
            STANDARD.decode(include_str!("../../testdata/pod.txt").trim()).expect("base64");
        let object = object(&stored).expect("an object");
        assert_eq!(object.kubectl_edit(), "kubectl edit -n shop pod/web-7f9c");
    }

    #[test]
    fn encrypted_values_are_recognized() {
        assert_eq!(encryption(b"k8s:enc:aescbc:v1:key1:\x00\xff"), Some("aescbc".to_owned()));
        assert_eq!(encryption(b"k8s:end"), None);
    }
}
