//! Finds the records in the events of a JSON or YAML parser.
//!
//! A document is a list of entries, one entry, the output of `etcdctl get -w json`, or a flat map of
//! keys to values. An entry is ours, etcd's or Consul's; the other fields of the last two tell that
//! their parts are in base64.
//!
//! # Invariant
//! Every scalar is part of a record, is known to be metadata, or makes the file refused. Nothing
//! nests deeper than three levels.

use super::{Record, Take, at};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;

const OURS: [&str; 4] = ["key", "key_base64", "value", "value_base64"];
const ETCD: [&str; 4] = ["create_revision", "mod_revision", "version", "lease"];
/// Of `consul kv export`, and of Consul's HTTP API.
const CONSUL: [&str; 7] =
    ["flags", "namespace", "partition", "session", "lockindex", "createindex", "modifyindex"];
/// Beside `header` and `kvs`.
const RESPONSE: [&str; 2] = ["count", "more"];

pub enum Event {
    List,
    Map,
    End,
    Scalar(Vec<u8>),
    Null,
}

struct Field {
    line: usize,
    name: Vec<u8>,
    value: Option<Vec<u8>>,
}

impl Field {
    fn is_among(&self, names: &[&str]) -> bool {
        names.iter().any(|name| name.as_bytes().eq_ignore_ascii_case(&self.name))
    }

    /// As a key and a value of a flat map.
    fn give(self, take: &mut Take<'_>) -> Result<(), String> {
        let Self { line, name, value } = self;
        let value = value.ok_or_else(|| no_text(line, &name))?;
        take(line, Record { key: name, value })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// The map that is the document.
    Root,
    Header,
    Entries,
    Entry,
}

#[derive(Default)]
pub struct Layout {
    open: Vec<Place>,
    /// The name whose value comes next, with its line.
    name: Option<(usize, Vec<u8>)>,
    entry: Vec<Field>,
    /// Fields of the root whose meaning depends on the other ones.
    held: Vec<Field>,
    /// The first line of a key of a flat map.
    flat: Option<usize>,
    response: Option<Response>,
    /// Whether the last document is an answer of etcd with more keys to come. Earlier ones may be
    /// its pages.
    pub is_excerpt: bool,
}

/// What was seen of the output of etcdctl.
#[derive(Default)]
struct Response {
    has_keys: bool,
    has_values: bool,
}

impl Layout {
    pub fn step(&mut self, event: Event, line: usize, take: &mut Take<'_>) -> Result<(), String> {
        let place = self.open.last().copied();
        if let Some((line, name)) = self.name.take() {
            return self.field(line, name, event, take);
        }
        match (place, event) {
            (_, Event::End) => return self.close(line, take),
            (None, Event::List) => self.open.push(Place::Entries),
            (None, Event::Map) => self.open.push(Place::Root),
            (None, _) => return Err(at(line, "this is not a list or a map of keys and values")),
            (Some(Place::Entries), Event::Map) => self.open.push(Place::Entry),
            (Some(Place::Entries), _) => return Err(at(line, "an entry has no key and value")),
            (Some(_), Event::Scalar(name)) => self.name = Some((line, name)),
            (Some(_), _) => return Err(at(line, "the name of a field is not a string: quote it")),
        }
        Ok(())
    }

    fn field(
        &mut self,
        line: usize,
        name: Vec<u8>,
        event: Event,
        take: &mut Take<'_>,
    ) -> Result<(), String> {
        let place = self.open.last().copied();
        let value = match (place, &name[..], event) {
            (_, _, Event::Scalar(value)) => Some(value),
            (_, _, Event::Null) => None,
            (Some(Place::Root), b"header", Event::Map) => return self.respond(Place::Header),
            (Some(Place::Root), b"kvs", Event::List) => return self.respond(Place::Entries),
            _ => return Err(no_text(line, &name)),
        };
        let field = Field { line, name, value };
        let is_of_entry = [&OURS[..], &ETCD, &CONSUL].iter().any(|it| field.is_among(it));
        let shown = || text::escape(&field.name);
        let fields = match place {
            Some(Place::Entry) if is_of_entry => &mut self.entry,
            Some(Place::Root) if is_of_entry || field.is_among(&RESPONSE) => &mut self.held,
            Some(Place::Root) => {
                self.flat.get_or_insert(line);
                return field.give(take);
            }
            Some(Place::Header)
                if field.is_among(&["cluster_id", "member_id", "revision", "raft_term"]) =>
            {
                return Ok(());
            }
            Some(Place::Header) => return Err(no_text(line, b"header")),
            _ => return Err(at(line, unknown(&field))),
        };
        if fields.iter().any(|it| it.name == field.name) {
            return Err(at(
                line,
                format!("{} appears twice: begin a new entry, or remove one", shown()),
            ));
        }
        fields.push(field);
        Ok(())
    }

    fn respond(&mut self, place: Place) -> Result<(), String> {
        self.response.get_or_insert_default();
        self.open.push(place);
        Ok(())
    }

    fn close(&mut self, line: usize, take: &mut Take<'_>) -> Result<(), String> {
        match self.open.pop() {
            Some(Place::Entry) => {
                let fields = std::mem::take(&mut self.entry);
                let line = fields.first().map_or(line, |first| first.line);
                let record = record(fields, self.response.is_some()).map_err(|it| at(line, it))?;
                if let Some(response) = &mut self.response {
                    response.has_keys = true;
                    response.has_values |= !record.value.is_empty();
                }
                take(line, record)
            }
            Some(Place::Root) => {
                let root = std::mem::take(self);
                let is_more =
                    |it: &Field| it.name == b"more" && it.value.as_deref() == Some(b"true");
                self.is_excerpt = root.response.is_some() && root.held.iter().any(is_more);
                root.close_root(line, take)
            }
            _ => Ok(()),
        }
    }

    fn close_root(self, line: usize, take: &mut Take<'_>) -> Result<(), String> {
        let has = |names: &[&str]| self.held.iter().any(|field| field.is_among(names));
        if let Some(Response { has_keys, has_values }) = self.response {
            let other = self.held.iter().find(|field| !field.is_among(&RESPONSE));
            if let Some(line) = self.flat.or(other.map(|field| field.line)) {
                return Err(at(line, "this field is not part of the output of `etcdctl get`"));
            }
            let is_counted = |it: &Field| it.name == b"count" && it.value.as_deref() != Some(b"0");
            if !has_values && (has_keys || self.held.iter().any(is_counted)) {
                let cause =
                    "no key has a value: run `etcdctl get` without --keys-only and --count-only";
                return Err(at(line, cause));
            }
            return Ok(());
        }
        if has(&OURS[..2]) && (has(&OURS[2..]) || has(&["mod_revision"])) {
            let line = self.held[0].line;
            if let Some(line) = self.flat {
                return Err(at(line, "an entry has no such field: key and value are known"));
            }
            return take(line, record(self.held, false).map_err(|cause| at(line, cause))?);
        }
        self.held.into_iter().try_for_each(|field| field.give(take))
    }
}

fn no_text(line: usize, name: &[u8]) -> String {
    at(
        line,
        format!(
            "the value of {} is not a string: quote it, or write each nested value with its whole key",
            text::escape(name)
        ),
    )
}

fn unknown(field: &Field) -> String {
    format!("an entry has no field {}: key and value are known", text::escape(&field.name))
}

/// The record of an entry.
fn record(mut fields: Vec<Field>, in_response: bool) -> Result<Record, String> {
    let has = |name: &str| fields.iter().any(|field| field.is_among(&[name]));
    let is_etcd = in_response || has("mod_revision") && has("create_revision");
    let is_consul = !is_etcd && has("flags");
    let metadata: &[&str] = if is_etcd {
        &ETCD
    } else if is_consul {
        &CONSUL
    } else {
        &[]
    };
    fields.retain(|field| !field.is_among(metadata));
    if let Some(other) = fields.iter().find(|field| !field.is_among(&OURS)) {
        return Err(unknown(other));
    }
    fields.retain(|field| field.value.is_some());
    let mut part = |name: &str, is_encoded: bool| {
        let encoded = format!("{name}_base64");
        let found: Vec<Field> =
            fields.extract_if(.., |it| it.is_among(&[name, &encoded])).collect();
        match &found[..] {
            [] => Ok(None),
            [field] if is_encoded || field.is_among(&[&encoded]) => {
                let decoded = base64(field.value.as_deref().unwrap_or_default());
                decoded.map(Some).ok_or(format!("{} is not base64", text::escape(&field.name)))
            }
            [_] => Ok(found.into_iter().next().and_then(|field| field.value)),
            _ => Err(format!("an entry has {name} twice, or also {encoded}")),
        }
    };
    let key = part("key", is_etcd)?.ok_or("an entry has no key")?;
    // Both leave out an empty value.
    let is_foreign = is_etcd || is_consul;
    let value = part("value", is_foreign)?.or(is_foreign.then(Vec::new));
    Ok(Record { key, value: value.ok_or("an entry has no value")? })
}

/// Decodes base64, also over several lines.
pub fn base64(text: &[u8]) -> Option<Vec<u8>> {
    let text: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    STANDARD_PAD_INDIFFERENT.decode(text).ok()
}
