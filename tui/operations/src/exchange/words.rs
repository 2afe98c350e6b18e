//! Divides a script into commands and words, as a shell does.
//!
//! # Invariant
//! A word has the bytes that a shell would pass on. Whatever depends on variables, files or other
//! programs is refused. Each byte is read once.

use super::source::{OPEN_QUOTE, Source};

const REPLACED: &str = "a shell would replace a part of this: put the text in single quotes";

/// The words of a command, in which [`None`] is a pipe.
pub type Words = Vec<Option<Vec<u8>>>;

/// Skips blanks, empty lines and comments. Returns whether a command follows.
pub fn begin(source: &mut Source<'_>) -> bool {
    loop {
        source.take_while(|byte| byte.is_ascii_whitespace());
        match source.peek() {
            Some(b'#') => source.take_while(|byte| byte != b'\n'),
            other => return other.is_some(),
        };
    }
}

/// Reads up to the end of a line, `;` or `&&`.
pub fn command(source: &mut Source<'_>) -> Result<Words, &'static str> {
    let mut words = Words::new();
    let mut word: Option<Vec<u8>> = None;
    // Whether the word has a `{` outside of quotes, and a `,` or `..` after it.
    let (mut brace, mut list) = (false, false);
    while let Some(byte) = source.take() {
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' | b'|' | b';' | b'&' => {
                words.extend(word.take().map(Some));
                (brace, list) = (false, false);
                match byte {
                    b'|' => words.push(None),
                    b'&' if source.take() != Some(b'&') => {
                        return Err("& cannot be read: quote it");
                    }
                    b'\n' if words.last() == Some(&None) => {}
                    b'\n' | b';' | b'&' => break,
                    _ => {}
                }
            }
            b'#' if word.is_none() => drop(source.take_while(|byte| byte != b'\n')),
            b'\'' => word.get_or_insert_default().extend(source.single_quoted()?),
            b'"' => double_quoted(source, word.get_or_insert_default())?,
            b'$' if source.take_if(|byte| byte == b'\'').is_some() => {
                word.get_or_insert_default().extend(dollar_quoted(source)?);
            }
            b'\\' => match source.take().ok_or("the file ends after a backslash")? {
                b'\n' => {}
                byte => word.get_or_insert_default().push(byte),
            },
            b'<' | b'>' | b'(' | b')' => return Err("redirections and parentheses cannot be read"),
            b'$' | b'`' | b'*' | b'?' => return Err(REPLACED),
            b'~' if word.is_none() => return Err(REPLACED),
            b'}' if list => return Err(REPLACED),
            _ => {
                let word = word.get_or_insert_default();
                brace |= byte == b'{';
                list |= brace && (byte == b',' || byte == b'.' && word.ends_with(b"."));
                word.push(byte);
            }
        }
    }
    words.extend(word.map(Some));
    match words.iter().flatten().any(|word| word.contains(&0)) {
        true => Err("no word can have a zero byte: pipe the value from printf"),
        false => Ok(words),
    }
}

fn double_quoted(source: &mut Source<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
    loop {
        match source.take().ok_or(OPEN_QUOTE)? {
            b'"' => return Ok(()),
            b'$' if matches!(source.peek(), Some(b' ' | b'"')) => out.push(b'$'),
            // As `text::shell::quote` writes what cannot be seen.
            b'$' if b"(printf '".iter().all(|byte| source.take() == Some(*byte)) => {
                let printed = printf(&source.single_quoted()?)?;
                source.take_if(|byte| byte == b')').ok_or(REPLACED)?;
                let end = printed.iter().rposition(|byte| *byte != b'\n').map_or(0, |at| at + 1);
                out.extend(&printed[..end]);
            }
            b'$' | b'`' => return Err(REPLACED),
            // In double quotes, a backslash protects only these.
            b'\\' => match source.take_if(|byte| b"\"\\$`\n".contains(&byte)) {
                Some(b'\n') => {}
                other => out.push(other.unwrap_or(b'\\')),
            },
            byte => out.push(byte),
        }
    }
}

/// Reads bash's `$'…'`, which earlier releases exported.
fn dollar_quoted(source: &mut Source<'_>) -> Result<Vec<u8>, &'static str> {
    let mut text = Vec::new();
    loop {
        match source.take().ok_or(OPEN_QUOTE)? {
            b'\'' => return printf(&text),
            b'%' => text.extend(b"%%"),
            b'\\' => text.extend([b'\\', source.take().ok_or(OPEN_QUOTE)?]),
            byte => text.push(byte),
        }
    }
}

/// What `printf` writes for a format without arguments.
pub fn printf(format: &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut out = Vec::with_capacity(format.len());
    let mut rest = format;
    while let Some(byte) = rest.split_off_first() {
        out.push(match byte {
            b'%' if rest.split_off_first() == Some(&b'%') => b'%',
            b'%' => return Err("the format of printf has arguments: write %% for %"),
            b'\\' => escape(&mut rest).ok_or("an escape is unknown: write \\\\ for a backslash")?,
            _ => *byte,
        });
    }
    Ok(out)
}

/// Takes an escape after its backslash.
fn escape(rest: &mut &[u8]) -> Option<u8> {
    let (radix, digits_max) = match rest.first()? {
        b'0'..=b'7' => (8, 3),
        b'x' => rest.split_off_first().map(|_| (16, 2))?,
        _ => {
            let name = rest.split_off_first()?;
            let at = b"abefnrtv\\'\"".iter().position(|known| known == name)?;
            return Some(b"\x07\x08\x1b\x0c\n\r\t\x0b\\'\""[at]);
        }
    };
    let is_digit = |byte: &&u8| char::from(**byte).is_digit(radix);
    let digits = rest.split_off(..rest.iter().take(digits_max).take_while(is_digit).count())?;
    u8::from_str_radix(std::str::from_utf8(digits).ok()?, radix).ok()
}
