//! Keys and values in YAML: written as a list, and read in any [layout](super::layout).

use super::layout::{Event, Layout, base64};
use super::source::Source;
use super::{Row, Take, at};
use std::cell::RefCell;
use std::collections::HashMap;
use yaml_rust2::parser::{Event as YamlEvent, Parser, Tag};

/// Of all anchors and their aliases together.
const ALIAS_BYTES_MAX: usize = 64 << 20;

/// An element of the list. Text over several lines is written as such.
pub fn item(row: &Row) -> String {
    let parts = [
        ("key", &row.key),
        ("key_base64", &row.key_base64),
        ("value", &row.value),
        ("value_base64", &row.value_base64),
    ];
    let mut out = String::new();
    for (name, text) in parts {
        let Some(text) = text else { continue };
        out += if out.is_empty() { "- " } else { "  " };
        match block(text) {
            Some(block) => out += &format!("{name}: {block}"),
            None => out += &format!("{name}: {}\n", quoted(text)),
        }
    }
    out
}

/// Text as a literal block, if all of it can be seen there.
fn block(value: &str) -> Option<String> {
    let lines = value.strip_suffix('\n').unwrap_or(value);
    let is_clear = |line: &str| line.trim_end() == line && text::readable(line.as_bytes()) == line;
    let begins = lines.starts_with(|c: char| !c.is_whitespace());
    if !value.contains('\n') || !begins || lines.ends_with('\n') || !lines.split('\n').all(is_clear)
    {
        return None;
    }
    let mut out = if lines.len() < value.len() { "|\n" } else { "|-\n" }.to_owned();
    for line in lines.split('\n') {
        out += if line.is_empty() { "" } else { "    " };
        out += line;
        out.push('\n');
    }
    Some(out)
}

fn quoted(value: &str) -> String {
    let mut out = "\"".to_owned();
    for c in value.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out += "\\n",
            ' '..='~' => out.push(c),
            c if c.is_alphanumeric() => out.push(c),
            c => out += &format!("\\U{:08x}", u32::from(c)),
        }
    }
    out + "\""
}

/// Reads all documents of a file. A scalar is taken as it is written: `007` and `no` stay.
pub fn read(
    source: &RefCell<Source<'_>>,
    layout: &mut Layout,
    take: &mut Take<'_>,
) -> Result<(), String> {
    let mut parser = Parser::new(std::iter::from_fn(|| source.borrow_mut().character()));
    let mut anchors: HashMap<usize, Vec<u8>> = HashMap::new();
    let (mut copied, mut begins_document) = (0, false);
    loop {
        let (event, mark) = parser.next_token().map_err(|error| {
            at(error.marker().line(), format!("this is not YAML: {}", error.info()))
        })?;
        let line = mark.line();
        let is_root = std::mem::replace(&mut begins_document, event == YamlEvent::DocumentStart);
        let event = match event {
            YamlEvent::StreamEnd => return Ok(()),
            YamlEvent::SequenceStart(..) => Event::List,
            YamlEvent::MappingStart(..) => Event::Map,
            YamlEvent::SequenceEnd | YamlEvent::MappingEnd => Event::End,
            // An empty document.
            YamlEvent::Scalar(text, ..) if is_root && text.is_empty() => continue,
            YamlEvent::Scalar(text, _, anchor, tag) => {
                let bytes = scalar(text, tag).map_err(|cause| at(line, cause))?;
                if anchor != 0 {
                    copied += bytes.len();
                    anchors.insert(anchor, bytes.clone());
                }
                Event::Scalar(bytes)
            }
            YamlEvent::Alias(anchor) => {
                let cause = "an alias stands for a list or a map: write the key and the value out";
                let bytes = anchors.get(&anchor).ok_or_else(|| at(line, cause))?;
                copied += bytes.len();
                Event::Scalar(bytes.clone())
            }
            _ => continue,
        };
        if copied > ALIAS_BYTES_MAX {
            let most = ALIAS_BYTES_MAX >> 20;
            return Err(at(
                line,
                format!("aliases expand to more than {most} MiB: write the values out"),
            ));
        }
        layout.step(event, line, take)?;
    }
}

fn scalar(text: String, tag: Option<Tag>) -> Result<Vec<u8>, String> {
    let Some(Tag { handle, suffix }) = tag else { return Ok(text.into_bytes()) };
    let name = format!("{handle}{suffix}").replace("tag:yaml.org,2002:", "!!");
    match name.as_str() {
        "!!binary" => base64(text.as_bytes()).ok_or("the !!binary value is not base64".to_owned()),
        "!" | "!!str" | "!!int" | "!!float" | "!!bool" | "!!null" | "!!timestamp" => {
            Ok(text.into_bytes())
        }
        _ => Err(format!("the tag {name} is unknown: quote the value if it begins with !")),
    }
}
