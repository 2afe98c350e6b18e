//! The output of `get`, `put`, `del` and `watch`, written while the keys arrive.
//!
//! Invariant: it is etcdctl's, byte for byte, unless the [`Format`] decodes or escapes.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use client::kubernetes::{self, Metadata};
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use std::io::{self, BufWriter, Write};

#[derive(Clone, Copy, Debug, Default)]
pub struct Format {
    pub json: bool,
    pub value_only: bool,
    pub count_only: bool,
    /// Makes a value readable. In JSON, the result is the further field `decoded`.
    pub decode: Option<fn(&[u8]) -> String>,
    /// How keys and values are written in the plain format, if not as they are.
    pub escape: Option<fn(&[u8]) -> String>,
}

pub struct Printer {
    out: BufWriter<Box<dyn Write>>,
    format: Format,
    /// Whether a JSON array of keys is open.
    in_list: bool,
    /// Whether a decoded object of Kubernetes was printed.
    has_document: bool,
}

impl Printer {
    pub fn new(out: Box<dyn Write>, format: Format) -> Self {
        Self {
            out: BufWriter::with_capacity(1 << 16, out),
            format,
            in_list: false,
            has_document: false,
        }
    }

    fn json(&mut self, text: &str) -> io::Result<()> {
        if self.format.json { self.out.write_all(text.as_bytes()) } else { Ok(()) }
    }

    /// Like Go, it omits a field that is zero.
    fn number(&mut self, name: &str, value: i128) -> io::Result<()> {
        if self.format.json && value != 0 {
            write!(self.out, ",\"{name}\":{value}")
        } else {
            Ok(())
        }
    }

    fn plain(&mut self, line: impl std::fmt::Display) -> io::Result<()> {
        if self.format.json { Ok(()) } else { writeln!(self.out, "{line}") }
    }

    fn line(&mut self, bytes: &[u8]) -> io::Result<()> {
        let escaped = self.format.escape.map(|escape| escape(bytes));
        self.out.write_all(escaped.as_ref().map_or(bytes, String::as_bytes))?;
        self.out.write_all(b"\n")
    }

    fn header(&mut self, name: &str, header: Option<ResponseHeader>) -> io::Result<()> {
        let header = header.unwrap_or_default();
        self.json(&format!("{{\"{name}\":{{\"cluster_id\":{}", header.cluster_id))?;
        self.number("member_id", header.member_id.into())?;
        self.number("revision", header.revision.into())?;
        self.number("raft_term", header.raft_term.into())?;
        self.json("}")
    }

    fn key(&mut self, kv: &KeyValue) -> io::Result<()> {
        let decoded = self.format.decode.map(|decode| decode(&kv.value));
        if !self.format.json {
            let is_document = decoded.is_some()
                && (kubernetes::is_of_kubernetes(&kv.key) || Metadata::of(&kv.value).is_some());
            if self.has_document && !kv.value.is_empty() {
                self.out.write_all(b"---\n")?;
            }
            self.has_document |= is_document;
            if !self.format.value_only {
                self.line(&kv.key)?;
            }
            return self.line(decoded.as_ref().map_or(&kv.value, String::as_bytes));
        }
        write!(self.out, "{{\"key\":\"{}\"", Base64Display::new(&kv.key, &STANDARD))?;
        self.number("create_revision", kv.create_revision.into())?;
        self.number("mod_revision", kv.mod_revision.into())?;
        self.number("version", kv.version.into())?;
        if !kv.value.is_empty() {
            write!(self.out, ",\"value\":\"{}\"", Base64Display::new(&kv.value, &STANDARD))?;
        }
        self.number("lease", kv.lease.into())?;
        if let Some(text) = decoded {
            write!(self.out, ",\"decoded\":{}", serde_json::Value::from(text))?;
        }
        self.json("}")
    }

    fn previous(&mut self, kv: Option<&KeyValue>) -> io::Result<()> {
        kv.map_or(Ok(()), |kv| self.json(",\"prev_kv\":").and_then(|()| self.key(kv)))
    }

    pub(super) fn begin(&mut self, header: Option<ResponseHeader>) -> io::Result<()> {
        self.header("header", header)
    }

    pub(super) fn item(&mut self, list: &str, kv: &KeyValue) -> io::Result<()> {
        self.json(",")?;
        if !std::mem::replace(&mut self.in_list, true) {
            self.json(&format!("\"{list}\":["))?;
        }
        self.key(kv)
    }

    fn end_list(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.in_list) { self.json("]") } else { Ok(()) }
    }

    fn end(&mut self) -> io::Result<()> {
        self.end_list()?;
        self.json("}\n")?;
        self.out.flush()
    }

    pub(super) fn end_range(&mut self, more: bool, count: u64) -> io::Result<()> {
        self.end_list()?;
        self.json(if more { ",\"more\":true" } else { "" })?;
        self.number("count", count.into())?;
        if self.format.count_only {
            self.plain(count)?;
        }
        self.end()
    }

    pub fn put(
        &mut self,
        header: Option<ResponseHeader>,
        previous: Option<&KeyValue>,
    ) -> io::Result<()> {
        self.begin(header)?;
        self.plain("OK")?;
        self.previous(previous)?;
        self.end()
    }

    pub fn deleted(
        &mut self,
        header: ResponseHeader,
        count: u64,
        previous: &mut dyn Iterator<Item = io::Result<KeyValue>>,
    ) -> io::Result<()> {
        self.begin(Some(header))?;
        self.plain(count)?;
        self.number("deleted", count.into())?;
        for kv in previous {
            self.item("prev_kvs", &kv?)?;
        }
        self.end()
    }

    pub(super) fn events(&mut self, response: &WatchResponse) -> io::Result<()> {
        if response.events.is_empty() {
            self.plain(format!(
                "progress notify: {}",
                response.header.unwrap_or_default().revision
            ))?;
        }
        self.header("Header", response.header)?;
        self.json(",\"Events\":[")?;
        for (at, event) in response.events.iter().enumerate() {
            let is_put = event.r#type() == EventType::Put;
            let (before, after) = if self.format.json {
                (None, event.prev_kv.as_ref())
            } else {
                (event.prev_kv.as_ref(), None)
            };
            self.plain(if is_put { "PUT" } else { "DELETE" })?;
            self.json(if at == 0 { "{" } else { ",{" })?;
            self.json(if is_put { "\"kv\":" } else { "\"type\":1,\"kv\":" })?;
            self.previous(before)?;
            self.key(&event.kv.clone().unwrap_or_default())?;
            self.previous(after)?;
            self.json("}")?;
        }
        self.json(r#"],"CompactRevision":0,"Canceled":false,"Created":false"#)?;
        self.end()
    }
}
