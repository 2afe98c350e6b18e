//! Quotes bytes for a shell, so that a command can be pasted.

/// One word for bash, zsh and ksh. A zero byte cannot be part of any word.
pub fn quote(bytes: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/_-.:,+@".contains(byte);
    let text = String::from_utf8_lossy(bytes);
    if !bytes.is_empty() && bytes.iter().all(is_plain) {
        return text.into_owned();
    }
    if super::readable(bytes) == text && !text.contains('\t') {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut out = "$'".to_owned();
    for byte in bytes {
        match byte {
            b'\n' => out.push_str("\\n"),
            b'\'' | b'\\' => out.extend(['\\', char::from(*byte)]),
            b' '..=b'~' => out.push(char::from(*byte)),
            _ => out.push_str(&format!("\\{byte:03o}")),
        }
    }
    out.push('\'');
    out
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
    fn bash_reads_the_bytes_that_were_quoted() {
        let mut cases: Vec<Vec<u8>> = (1..=255u8).map(|byte| vec![byte]).collect();
        cases.extend((1..=255u8).map(|byte| vec![byte, b'7', byte]));
        cases.extend(
            ["", "it's $HOME \"x\" `a` \\n !", "ключ 鍵\u{200b}", "~", "-x"].map(Into::into),
        );
        let words: Vec<String> = cases.iter().map(|case| quote(case)).collect();
        let script = format!("printf '%s\\0' {}", words.join(" "));
        let output = Command::new("bash").args(["-c", &script]).output().expect("bash");
        let read: Vec<&[u8]> = output.stdout.split(|byte| *byte == 0).collect();
        assert_eq!(read.len(), cases.len() + 1);
        for (case, read) in cases.iter().zip(read) {
            assert_eq!(case, read, "{}", quote(case));
        }
    }
}
