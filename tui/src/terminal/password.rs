//! Asks for a password on the terminal, before the UI opens.
//!
//! While the user types, the terminal is in raw mode: nothing is shown, and ctrl-c is a key, because the
//! process may handle its signal already.

use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use rustix::termios::{QueueSelector, tcflush};
use std::io::{self, IsTerminal, Read, Write};

const ENTER: [u8; 2] = [b'\r', b'\n'];
/// Ctrl-C, ctrl-D and Esc.
const CANCEL: [u8; 3] = [0x03, 0x04, 0x1b];
const BACKSPACE: [u8; 2] = [0x08, 0x7f];
/// Ctrl-U.
const CLEAR: u8 = 0x15;

/// Asks for a password; `None` if the user cancels.
///
/// # Errors
/// If there is no terminal.
pub fn ask_password(question: &str) -> io::Result<Option<String>> {
    if !io::stdin().is_terminal() {
        return Err(io::Error::other("standard input is not a terminal"));
    }
    // Keys that were typed for the next session are no part of the password.
    if super::release() {
        let _ = tcflush(io::stdin(), QueueSelector::IFlush);
    }
    let mut output = io::stderr();
    write!(output, "{question}")?;
    output.flush()?;
    enable_raw_mode()?;
    let typed = read(&mut io::stdin().lock());
    disable_raw_mode()?;
    writeln!(output)?;
    typed
}

fn read(input: &mut impl Read) -> io::Result<Option<String>> {
    let mut typed = Vec::new();
    // Byte by byte: what was typed ahead belongs to the session.
    let mut next = [0];
    while input.read(&mut next)? == 1 {
        match next[0] {
            byte if ENTER.contains(&byte) => {
                return Ok(Some(String::from_utf8_lossy(&typed).into_owned()));
            }
            byte if CANCEL.contains(&byte) => return Ok(None),
            byte if BACKSPACE.contains(&byte) => {
                // A character may have several bytes; only its first one is no continuation.
                while typed.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
            }
            CLEAR => typed.clear(),
            byte => typed.push(byte),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_edited_and_can_be_cancelled() {
        let typed = |text: &str| read(&mut text.as_bytes()).expect("readable");
        assert_eq!(typed("pä\u{7f}a\u{8}w\rrest"), Some("pw".to_owned()));
        assert_eq!(typed("wrong\u{15}right\n"), Some("right".to_owned()));
        assert_eq!(typed("\r"), Some(String::new()));
        for cancelled in ["ab\u{3}", "ab\u{4}\r", "\u{1b}", "no end"] {
            assert_eq!(typed(cancelled), None, "{cancelled:?}");
        }
    }
}
