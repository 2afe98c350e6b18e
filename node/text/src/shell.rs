//! Quotes bytes for a shell, so that a command can be pasted or saved in a script.
//!
//! # Invariant
//! Every POSIX shell reads a quoted word as exactly these bytes, and runs nothing that is in them.
//! So there is no `$'…'`: dash ends it at an escaped quote.

use super::{Piece, pieces};

/// One word for any POSIX shell. A zero byte cannot be part of any word.
///
/// What a terminal would not show comes from `printf`. Line breaks stay, because a shell removes
/// them from the output of a command.
pub fn quote(word: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let bytes = word.as_ref();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/_-.:,+@=%".contains(byte);
    // zsh replaces `=name` by a path.
    if bytes.first().is_none_or(|first| *first == b'=') || !bytes.iter().all(is_plain) {
        return quoted(bytes);
    }
    String::from_utf8_lossy(bytes).into_owned()
}

fn quoted(bytes: &[u8]) -> String {
    let is_shown = |piece: &Piece<'_>| matches!(piece, Piece::Text(_) | Piece::Hidden('\n'));
    let pieces: Vec<Piece<'_>> = pieces(bytes).collect();
    let mut out = String::new();
    for run in pieces.chunk_by(|one, next| is_shown(one) == is_shown(next)) {
        let (start, end) = if is_shown(&run[0]) { ("'", "'") } else { ("\"$(printf '", "')\"") };
        out += start;
        for piece in run {
            match piece {
                Piece::Text(text) => out += &text.replace('\'', r"'\''"),
                Piece::Hidden('\n') => out.push('\n'),
                Piece::Hidden(c) => push_octal(&mut out, c.encode_utf8(&mut [0; 4]).as_bytes()),
                Piece::Byte(byte) => push_octal(&mut out, &[*byte]),
            }
        }
        out += end;
    }
    if out.is_empty() { "''".to_owned() } else { out }
}

/// A command of one line that prints any bytes. It is at most four times as long as they are.
pub fn printf(bytes: &[u8]) -> String {
    let mut format = String::with_capacity(bytes.len() * 2);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '%' => format += "%%",
                '\n' => format += "\\n",
                // It would begin an option.
                '-' if format.is_empty() => format += "\\055",
                '\'' | '\\' => push_octal(&mut format, &[c as u8]),
                c if matches!(c, ' '..='~') || c.is_alphanumeric() => format.push(c),
                c => push_octal(&mut format, c.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        push_octal(&mut format, chunk.invalid());
    }
    format!("printf '{format}'")
}

fn push_octal(out: &mut String, bytes: &[u8]) {
    for byte in bytes {
        out.push('\\');
        out.extend([byte >> 6, byte >> 3 & 7, byte & 7].map(|digit| char::from(b'0' + digit)));
    }
}

/// A string in double quotes, as the input of `etcdctl txn` needs it.
pub fn quote_for_txn(bytes: &[u8]) -> String {
    let mut out = "\"".to_owned();
    for byte in bytes {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(*byte)]),
            b' '..=b'~' => out.push(char::from(*byte)),
            _ => out.push_str(&format!("\\x{byte:02x}")),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn every_shell_reads_the_bytes_that_were_quoted() {
        let mut cases: Vec<Vec<u8>> = (1..=255u8).map(|byte| vec![byte, b'7', byte]).collect();
        let texts = ["", "it's $HOME \"x\" `a` \\n !", "ключ 鍵\u{200b}", "~", "-x", "=ls", "a=%"];
        cases.extend(texts.map(Into::into));
        cases.extend(["x\n'; echo ran #", "\r\n\n"].map(Into::into));
        let words: Vec<String> = cases.iter().map(quote).collect();
        assert!(!words.concat().contains(|c: char| c.is_control() && c != '\n'));
        let printed: String =
            cases.iter().map(|it| printf(&[it, &[0][..]].concat()) + "\n").collect();
        let expected = [cases.join(&0), vec![0]].concat();
        for shell in ["sh", "bash"] {
            for script in [&format!("printf '%s\\0' {}", words.join(" ")), &printed] {
                let output = Command::new(shell).args(["-c", script]).output().expect("a shell");
                assert_eq!(output.stdout, expected, "{shell}");
            }
        }
    }
}
