//! Keys and values as a script of `etcdctl put` commands.
//!
//! No argument of a program can have a zero byte or more than 128 KiB. Such a value is piped, like
//! every value that is not one line of visible text.
//!
//! # Invariants
//! - Any POSIX shell runs an exported script, and stores exactly the exported bytes.
//! - An import stores what a shell and etcdctl would store, or refuses the script.

use super::source::Source;
use super::words::{self, Words};
use super::{Record, Take, at};
use std::cell::RefCell;
use text::shell::{printf, quote};

/// The script ends at the first command that fails.
pub const HEAD: &str = "#!/bin/sh\nset -e\n";
/// Larger values are piped.
const ARGUMENT_BYTES_MAX: usize = 100_000;
/// For one `printf`, which is a program of its own in some shells.
const PRINTED_BYTES_MAX: usize = ARGUMENT_BYTES_MAX / 4;

/// Flags that change neither key nor value: those with a value of their own, and those without.
const FLAGS: &str = "endpoints cacert cert key user password auth-jwt-token dial-timeout \
    command-timeout keepalive-time keepalive-timeout discovery-srv discovery-srv-name \
    max-request-bytes max-recv-bytes write-out w d";
const SWITCHES: &str = "debug hex insecure-discovery insecure-skip-tls-verify insecure-transport \
    prev-kv ignore-lease";
const ONLY_PUT: &str = "only `etcdctl put KEY VALUE` can be read";

pub fn put(key: &[u8], value: &[u8]) -> Result<String, String> {
    if key.contains(&0) || key.len() > ARGUMENT_BYTES_MAX {
        return Err("a key has a zero byte or is too long for a command: use .json".to_owned());
    }
    let put = format!("etcdctl put -- {}", quote(key));
    if value.len() <= ARGUMENT_BYTES_MAX && text::readable(value).as_bytes() == value {
        return Ok(format!("{put} {}", quote(value)));
    }
    let parts: Vec<String> = value.chunks(PRINTED_BYTES_MAX).map(printf).collect();
    Ok(match &parts[..] {
        [only] => format!("{only} | {put}"),
        parts => format!("{{\n{}\n}} | {put}", parts.join("\n")),
    })
}

pub fn read(source: &RefCell<Source<'_>>, take: &mut Take<'_>) -> Result<(), String> {
    // What the commands after a `{` have printed, and its line.
    let mut group: Option<(usize, Vec<u8>)> = None;
    while words::begin(&mut source.borrow_mut()) {
        let line = source.borrow().line;
        let words = words::command(&mut source.borrow_mut()).map_err(|cause| at(line, cause))?;
        if let Some(record) = run(words, line, &mut group).map_err(|cause| at(line, cause))? {
            take(line, record)?;
        }
    }
    group.map_or(Ok(()), |(line, _)| Err(at(line, "a { is not closed")))
}

/// The record that a command stores, if any.
fn run(
    words: Words,
    line: usize,
    group: &mut Option<(usize, Vec<u8>)>,
) -> Result<Option<Record>, String> {
    let commands: Vec<Vec<&[u8]>> = words
        .split(Option::is_none)
        .map(|it| it.iter().flatten().map(Vec::as_slice).collect())
        .collect();
    let commands: Vec<&[&[u8]]> = commands.iter().map(Vec::as_slice).collect();
    match (&commands[..], group.take()) {
        ([[b"{"]], None) => *group = Some((line, Vec::new())),
        ([[b"}"], put], Some((_, value))) => return record(put, Some(value)).map(Some),
        ([print], Some((line, mut value))) => {
            value.extend(printed(print)?);
            *group = Some((line, value));
        }
        ([[] | [b"set", [b'-', ..], ..]], None) => {}
        ([all], None) if all.iter().all(|it| *it == b"export" || is_setting(it)) => {}
        ([put], None) => return record(put, None).map(Some),
        ([print, put], None) => return record(put, Some(printed(print)?)).map(Some),
        _ => return Err(ONLY_PUT.to_owned()),
    }
    Ok(None)
}

fn printed(command: &[&[u8]]) -> Result<Vec<u8>, &'static str> {
    // Shells disagree about backslashes and options.
    let is_plain = |text: &[u8]| !text.contains(&b'\\') && !text.starts_with(b"-");
    match command {
        [b"printf", format] => words::printf(format),
        [b"printf", b"%s", text] => Ok(text.to_vec()),
        [b"echo", b"-n", text] if is_plain(text) => Ok(text.to_vec()),
        [b"echo", text] if is_plain(text) => Ok([text, &b"\n"[..]].concat()),
        _ => Err("only one text of printf or echo can be piped"),
    }
}

fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// Whether a word sets a variable of etcdctl that changes neither key nor value.
fn is_setting(word: &[u8]) -> bool {
    let word = String::from_utf8_lossy(word);
    let variable = word.strip_prefix("ETCDCTL_").and_then(|rest| rest.split_once('='));
    variable.is_some_and(|(name, value)| {
        let name = name.to_lowercase().replace('_', "-");
        name == "api" && value == "3" || is_among(&name, FLAGS) || is_among(&name, SWITCHES)
    })
}

/// The record of `etcdctl put KEY VALUE`, or of `etcdctl put KEY` with a piped value.
fn record(command: &[&[u8]], piped: Option<Vec<u8>>) -> Result<Record, String> {
    let mut words = command.iter().copied().skip_while(|word| is_setting(word));
    if !words.next().is_some_and(|word| word == b"etcdctl" || word.ends_with(b"/etcdctl")) {
        return Err(ONLY_PUT.to_owned());
    }
    let mut arguments = Vec::new();
    while let Some(word) = words.next() {
        match word {
            b"--" => arguments.extend(words.by_ref()),
            [b'-', _, ..] => {
                let word = text::escape(word);
                let (flag, value) =
                    word.split_once('=').map_or((&*word, None), |(a, b)| (a, Some(b)));
                let name = flag.strip_prefix("--").or(Some(&flag[1..]).filter(|it| it.len() == 1));
                match name.unwrap_or_default() {
                    name if is_among(name, FLAGS) && value.is_none() => drop(words.next()),
                    name if is_among(name, FLAGS) || is_among(name, SWITCHES) => {}
                    _ => {
                        return Err(format!(
                            "an import cannot follow the flag {flag}: remove it, or write -- before \
                             the key if it is data"
                        ));
                    }
                }
            }
            _ => arguments.push(word),
        }
    }
    match (&arguments[..], piped) {
        ([b"put", key, value], None) => Ok(Record { key: key.to_vec(), value: value.to_vec() }),
        ([b"put", key], Some(value)) => Ok(Record { key: key.to_vec(), value }),
        ([b"put", _, _, _, ..], _) => {
            Err("put has more than a key and a value: quote the value".to_owned())
        }
        _ => Err(ONLY_PUT.to_owned()),
    }
}
