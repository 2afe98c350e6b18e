//! Keys and values as a YAML list.

use super::Row;
use yaml_rust2::parser::{Event, Parser};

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

/// Reads a list of mappings, and passes them on one after the other.
pub fn read(
    characters: impl Iterator<Item = char>,
    mut take: impl FnMut(Row) -> Result<(), String>,
) -> Result<(), String> {
    let mut parser = Parser::new(characters);
    let mut next = || parser.next_token().map(|(event, _)| event).map_err(|it| it.to_string());
    loop {
        match next()? {
            Event::StreamStart | Event::DocumentStart => {}
            Event::SequenceStart(..) => break,
            Event::StreamEnd => return Ok(()),
            _ => return Err("this is not a list of keys and values".to_owned()),
        }
    }
    loop {
        match next()? {
            Event::MappingStart(..) => {}
            Event::SequenceEnd => return Ok(()),
            _ => return Err("an entry has no key and value".to_owned()),
        }
        let mut row = Row::default();
        loop {
            let name = match next()? {
                Event::MappingEnd => break,
                Event::Scalar(name, ..) => name,
                _ => return Err("the name of a field is no text".to_owned()),
            };
            let Event::Scalar(text, ..) = next()? else {
                return Err(format!("{name} is no text: quote it"));
            };
            let field = match name.as_str() {
                "key" => &mut row.key,
                "key_base64" => &mut row.key_base64,
                "value" => &mut row.value,
                "value_base64" => &mut row.value_base64,
                _ => return Err(format!("an entry has no field {name}: key and value are known")),
            };
            *field = Some(text);
        }
        take(row)?;
    }
}
