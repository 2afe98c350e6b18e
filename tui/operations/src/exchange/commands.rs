//! Keys and values as `etcdctl put` commands, one on each line.
//!
//! No argument of a program can have a zero byte or more than 128 KiB. Such a value is piped.

use super::Record;
use std::io::BufRead;
use text::shell::quote;

/// Larger values are piped.
const ARGUMENT_MOST: usize = 100_000;

pub fn put(key: &[u8], value: &[u8]) -> Result<String, String> {
    if key.contains(&0) {
        return Err("a key has a zero byte, which no command can name: use .json".to_owned());
    }
    let is_argument = !value.contains(&0) && value.len() <= ARGUMENT_MOST;
    if is_argument && std::str::from_utf8(value).is_ok() {
        return Ok(format!("etcdctl put -- {} {}", quote(key), quote(value)));
    }
    let mut format = String::with_capacity(value.len() * 2);
    for byte in value {
        match byte {
            b'%' => format += "%%",
            // It would begin an option.
            b'-' if format.is_empty() => format += "\\055",
            b'\'' | b'\\' => format += &format!("\\{byte:03o}"),
            b' '..=b'~' => format.push(char::from(*byte)),
            _ => format += &format!("\\{byte:03o}"),
        }
    }
    Ok(format!("printf '{format}' | etcdctl put -- {}", quote(key)))
}

pub fn read(
    file: impl BufRead,
    mut take: impl FnMut(Record) -> Result<(), String>,
) -> Result<(), String> {
    let mut command = Vec::new();
    let mut first = 1;
    for (index, line) in file.split(b'\n').enumerate() {
        command.extend(line.map_err(|error| error.to_string())?);
        let at_line = |problem: &str| format!("line {first}: {problem}");
        match words(&command) {
            Ok(words) if words.is_empty() => {}
            Ok(words) => take(record(words).map_err(|problem| at_line(&problem))?)?,
            // A quoted text goes on in the next line.
            Err(Problem::Open) => {
                command.push(b'\n');
                continue;
            }
            Err(Problem::Other(problem)) => return Err(at_line(problem)),
        }
        command.clear();
        first = index + 2;
    }
    match command.is_empty() {
        true => Ok(()),
        false => Err(format!("line {first}: a quote has no end")),
    }
}

/// The record of `etcdctl put KEY VALUE`, or of `printf VALUE | etcdctl put KEY`.
fn record(mut words: Vec<Vec<u8>>) -> Result<Record, String> {
    let problem = || "only `etcdctl put KEY VALUE` can be read".to_owned();
    let mut piped = None;
    if words.len() > 3 && words[0] == b"printf" && words[2] == b"|" {
        piped = Some(unprintf(&words[1])?);
        words.drain(..3);
    }
    let put = words.iter().position(|word| word == b"put").ok_or_else(problem)?;
    let flags = words[1..put.max(1)].iter().all(|word| word.starts_with(b"--"));
    if words[0] != b"etcdctl" || !flags {
        return Err(problem());
    }
    let mut arguments = words.split_off(put + 1);
    if arguments.first().is_some_and(|word| word == b"--") {
        arguments.remove(0);
    }
    match (<[Vec<u8>; 2]>::try_from(arguments), piped) {
        (Ok([key, value]), None) => Ok(Record { key, value }),
        (Err(arguments), Some(value)) if arguments.len() == 1 => {
            Ok(Record { key: arguments.into_iter().next().unwrap_or_default(), value })
        }
        _ => Err(problem()),
    }
}

/// What `printf` writes for a format without arguments.
fn unprintf(format: &[u8]) -> Result<Vec<u8>, String> {
    let mut out = Vec::with_capacity(format.len());
    let mut rest = format;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match (byte, after.first()) {
            (b'%', Some(b'%')) => {
                out.push(b'%');
                rest = &after[1..];
            }
            (b'%', _) => return Err("the format of printf has arguments".to_owned()),
            (b'\\', _) => rest = escape(after, &mut out).map_err(str::to_owned)?,
            _ => out.push(*byte),
        }
    }
    Ok(out)
}

/// Reads an escape after its backslash, and returns the rest.
fn escape<'a>(text: &'a [u8], out: &mut Vec<u8>) -> Result<&'a [u8], &'static str> {
    let octal = text.iter().take(3).take_while(|byte| (b'0'..=b'7').contains(byte)).count();
    if octal > 0 {
        let digits =
            text[..octal].iter().fold(0u32, |sum, digit| sum * 8 + u32::from(digit - b'0'));
        out.push(digits as u8);
        return Ok(&text[octal..]);
    }
    let known = [(b'n', b'\n'), (b't', b'\t'), (b'r', b'\r'), (b'\\', b'\\'), (b'\'', b'\'')];
    let found = text.first().and_then(|byte| known.iter().find(|(name, _)| name == byte));
    let (_, byte) = found.ok_or("an escape is unknown")?;
    out.push(*byte);
    Ok(&text[1..])
}

enum Problem {
    /// A quote has no end yet.
    Open,
    Other(&'static str),
}

/// Divides a command into words, as a shell does. Whatever a shell would replace is refused.
fn words(command: &[u8]) -> Result<Vec<Vec<u8>>, Problem> {
    let mut words = Vec::new();
    let mut word: Option<Vec<u8>> = None;
    let mut rest = command;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' => words.extend(word.take()),
            b'#' if word.is_none() => return Ok(words),
            b'|' => {
                words.extend(word.take());
                words.push(b"|".to_vec());
            }
            b'\'' => {
                let end = after.iter().position(|byte| *byte == b'\'').ok_or(Problem::Open)?;
                word.get_or_insert_default().extend(&after[..end]);
                rest = &after[end + 1..];
            }
            b'$' if after.starts_with(b"'") => {
                rest = escaped(&after[1..], b'\'', word.get_or_insert_default())?;
            }
            b'"' => rest = escaped(after, b'"', word.get_or_insert_default())?,
            b'\\' => {
                let (byte, after) = after.split_first().ok_or(Problem::Open)?;
                // A line that goes on in the next one.
                if *byte != b'\n' {
                    word.get_or_insert_default().push(*byte);
                }
                rest = after;
            }
            b'$' | b'`' | b';' | b'&' | b'<' | b'>' | b'(' | b')' | b'*' | b'?' => {
                return Err(Problem::Other("only plain and quoted text can be read"));
            }
            _ => word.get_or_insert_default().push(*byte),
        }
    }
    words.extend(word);
    Ok(words)
}

/// Reads quoted text with escapes, and returns what follows the quote.
fn escaped<'a>(text: &'a [u8], quote: u8, out: &mut Vec<u8>) -> Result<&'a [u8], Problem> {
    let mut rest = text;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match byte {
            _ if *byte == quote => return Ok(rest),
            b'$' | b'`' if quote == b'"' => {
                return Err(Problem::Other("only plain and quoted text can be read"));
            }
            b'\\' if quote == b'\'' => rest = escape(after, out).map_err(Problem::Other)?,
            // In double quotes, a backslash protects only these.
            b'\\' => match after.split_first() {
                Some((b'"' | b'\\' | b'$' | b'`', after)) => {
                    out.push(rest[0]);
                    rest = after;
                }
                _ => out.push(b'\\'),
            },
            _ => out.push(*byte),
        }
    }
    Err(Problem::Open)
}
