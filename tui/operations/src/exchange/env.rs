//! Keys and values as a `.env` file: `NAME=value` on each line.
//!
//! # Invariant
//! Nothing is replaced. Programs that read such files disagree about `$NAME`, so it is refused
//! outside of single quotes.

use super::source::{OPEN_QUOTE, Source};
use super::{Record, Take, at};
use std::cell::RefCell;

const VARIABLE: &str = "the value uses a variable: put it in single quotes to keep the $";

fn is_name(key: &[u8]) -> bool {
    let is_shown = text::readable(key).as_bytes() == key;
    is_shown && !key.is_empty() && !key.iter().any(|byte| b" =#'\"".contains(byte))
}

pub fn line(key: &[u8], value: &[u8]) -> Result<String, String> {
    let name = text::escape(key);
    let text = std::str::from_utf8(value).ok().filter(|text| !text.contains('\0') && is_name(key));
    let text = text.ok_or_else(|| format!("{name} cannot be written in a .env file: use .json"))?;
    let mut out = format!("{}=\"", String::from_utf8_lossy(key));
    for c in text.chars() {
        match c {
            '"' | '\\' | '$' | '`' => out.extend(['\\', c]),
            '\n' => out += "\\n",
            '\r' => out += "\\r",
            c => out.push(c),
        }
    }
    Ok(out + "\"")
}

pub fn read(source: &RefCell<Source<'_>>, take: &mut Take<'_>) -> Result<(), String> {
    loop {
        let (line, record) = {
            let source = &mut *source.borrow_mut();
            source.take_while(|byte| byte.is_ascii_whitespace());
            let line = source.line;
            match source.peek() {
                None => return Ok(()),
                Some(b'#') => {
                    source.take_while(|byte| byte != b'\n');
                    continue;
                }
                Some(_) => (line, record(source).map_err(|cause| at(line, cause))?),
            }
        };
        take(line, record)?;
    }
}

fn record(source: &mut Source<'_>) -> Result<Record, &'static str> {
    let name = source.take_while(|byte| byte != b'=' && byte != b'\n');
    let name = name.trim_ascii();
    let exported = name
        .strip_prefix(b"export")
        .filter(|rest| rest.first().is_some_and(u8::is_ascii_whitespace));
    let key = exported.unwrap_or(name).trim_ascii().to_vec();
    if source.take() != Some(b'=') || !is_name(&key) {
        return Err("this is not NAME=value");
    }
    let blanks = source.take_while(|byte| byte == b' ' || byte == b'\t');
    let quoted = match source.take_if(|byte| byte == b'\'' || byte == b'"') {
        Some(b'\'') => Some(source.single_quoted()?),
        Some(_) => Some(double_quoted(source)?),
        None => None,
    };
    let rest = [blanks, source.take_while(|byte| byte != b'\n')].concat();
    let comment = rest.windows(2).position(|pair| matches!(pair, [b' ' | b'\t', b'#']));
    let rest = rest[..comment.unwrap_or(rest.len())].trim_ascii();
    match quoted {
        Some(value) if rest.is_empty() || rest[0] == b'#' => Ok(Record { key, value }),
        Some(_) => Err("text follows the closing quote: quote the whole value"),
        None if rest.windows(2).any(|it| it[0] == b'$' && begins_variable(it[1])) => Err(VARIABLE),
        None => Ok(Record { key, value: rest.to_vec() }),
    }
}

fn begins_variable(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || b"_{(".contains(&byte)
}

fn double_quoted(source: &mut Source<'_>) -> Result<Vec<u8>, &'static str> {
    let mut value = Vec::new();
    loop {
        match source.take().ok_or(OPEN_QUOTE)? {
            b'"' => return Ok(value),
            b'$' if source.peek().is_some_and(begins_variable) => return Err(VARIABLE),
            b'\\' => value.push(match source.take_if(|byte| b"nrt\"\\$`".contains(&byte)) {
                Some(b'n') => b'\n',
                Some(b'r') => b'\r',
                Some(b't') => b'\t',
                other => other.unwrap_or(b'\\'),
            }),
            byte => value.push(byte),
        }
    }
}
