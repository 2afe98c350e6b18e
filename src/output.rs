//! Terminal output: text to standard output, errors to standard error.
//!
//! Everything passes [`visible`], because names, errors and log lines come from servers and files and
//! may contain control characters that the terminal would execute. A terminal that one session of the
//! UI has left to the next one is restored first.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};

/// Escapes control characters and those that change the direction of text as `\xNN`, like the
/// terminal UI. Line breaks and tabs stay.
pub fn visible(text: &str) -> Cow<'_, str> {
    let is_control = |c: char| {
        let changes_direction = matches!(c, '\u{200e}' | '\u{200f}' | '\u{61c}')
            || ('\u{202a}'..='\u{202e}').contains(&c)
            || ('\u{2066}'..='\u{2069}').contains(&c);
        (c.is_control() && c != '\n' && c != '\t') || changes_direction
    };
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_control(c) {
            let mut bytes = [0; 4];
            let escapes = c.encode_utf8(&mut bytes).bytes().map(|byte| format!("\\x{byte:02x}"));
            shown.extend(escapes);
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

/// Masks private keys of age, and passwords in URLs. Users give them in place of a file or an address.
pub fn without_secrets(text: &str) -> String {
    let mask = |word: &str| {
        if let Some(start) = word.to_ascii_uppercase().find("AGE-SECRET-KEY-") {
            let rest = word[start..]
                .trim_start_matches(|next: char| next.is_ascii_alphanumeric() || next == '-');
            return format!("{}AGE-SECRET-KEY-…{rest}", &word[..start]);
        }
        if let Some((scheme, rest)) = word.split_once("://")
            && let Some((login, host)) = rest.rsplit_once('@')
            && let Some((user, _)) = login.split_once(':')
        {
            return format!("{scheme}://{user}:…@{host}");
        }
        word.to_owned()
    };
    text.split_inclusive(char::is_whitespace).map(mask).collect()
}

/// Prints a line to standard error. While the terminal UI runs, it becomes one of its events.
pub fn print_error(line: &str) {
    let line = without_secrets(&visible(line));
    if tui::stderr::divert(&line) {
        return;
    }
    tui::release_terminal();
    // One write, so that the lines of several processes do not mix.
    let line = line + "\n";
    eprint!("{line}");
}

/// Prints a text. If the output is closed, as by `etcd-tui ps | head -1`, the program ends with
/// success.
pub fn print(text: &str) -> io::Result<()> {
    tui::release_terminal();
    let mut stdout = io::stdout().lock();
    match stdout.write_all(visible(text).as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        result => result,
    }
}

/// Prints lines.
pub fn print_lines(lines: &[String]) -> io::Result<()> {
    print(&lines.iter().map(|line| format!("{line}\n")).collect::<String>())
}

/// The columns of a terminal. Other outputs have no limit.
pub fn width(output: &impl IsTerminal) -> usize {
    output.is_terminal().then(tui::terminal_columns).flatten().unwrap_or(usize::MAX)
}

/// A line on standard error that is replaced while work goes on, and removed at its end. Nothing is
/// printed if standard error is no terminal.
#[derive(Debug, Default)]
pub struct Meter {
    is_shown: bool,
}

impl Meter {
    pub fn print(&mut self, line: &str) {
        if io::stderr().is_terminal() && !tui::stderr::is_diverted() {
            tui::release_terminal();
            // Only the last row of a line that wraps could be replaced.
            eprint!("\r\x1b[K{}", text::fit(&visible(line), width(&io::stderr()) - 1));
            self.is_shown = true;
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.is_shown {
            eprint!("\r\x1b[K");
        }
    }
}

/// An error with its causes. A cause that the text contains already is not repeated.
pub fn sentence(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !text.contains(&cause) {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    without_secrets(&text)
}

/// Prints the document of `--json`.
pub fn print_json(document: &impl serde::Serialize) -> anyhow::Result<()> {
    Ok(print(&(serde_json::to_string_pretty(document)? + "\n"))?)
}

/// Prints the document for `--json`, or else the text.
pub fn print_either(as_json: bool, document: &serde_json::Value, text: &str) -> anyhow::Result<()> {
    if as_json { print_json(document) } else { Ok(print(text)?) }
}

/// Prints the result of a command after which there may be no cluster to describe.
pub fn print_messages(as_json: bool, messages: &[String]) -> anyhow::Result<()> {
    match as_json {
        true => print_json(&serde_json::json!({ "messages": messages })),
        false => Ok(print_lines(messages)?),
    }
}

/// Prompts for `name`, and returns whether it was typed. It does not block other tasks.
pub async fn confirms(risk: &str, name: &str) -> bool {
    let (sentences, columns) = (format!("{risk}."), width(&io::stderr()));
    let lines = Vec::from_iter(sentences.lines().flat_map(|line| text::wrap(line, columns)));
    let prompt = format!("{}\nType {name} to continue: ", lines.join("\n"));
    let (sender, typed) = tokio::sync::oneshot::channel();
    // After Ctrl-C, the runtime would wait for a blocking task of its own.
    std::thread::spawn(move || sender.send(ask(&prompt)));
    typed.await.ok().flatten().as_deref() == Some(name)
}

/// Whether a question can be asked.
pub fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal() && !tui::stderr::is_diverted()
}

/// Asks on the terminal, and returns the line that was typed; `None` without a terminal.
pub fn ask(question: &str) -> Option<String> {
    if !can_ask() {
        return None;
    }
    tui::release_terminal();
    // What was typed ahead answers nothing.
    let _ = nix::sys::termios::tcflush(io::stdin(), nix::sys::termios::FlushArg::TCIFLUSH);
    eprint!("{}", visible(question));
    let mut line = String::new();
    io::stdin().read_line(&mut line).ok()?;
    Some(line.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(visible("a\u{1b}[2Jb\r"), "a\\x1b[2Jb\\x0d");
        // CSI as one character, and a character that reverses the text.
        assert_eq!(visible("\u{9b}2J \u{202e}x"), "\\xc2\\x9b2J \\xe2\\x80\\xaex");
        let harmless = "ä\tनमस्ते \\ {\"a\":1}\n";
        assert!(matches!(visible(harmless), Cow::Borrowed(same) if same == harmless));
    }

    #[test]
    fn a_cause_is_not_repeated() {
        let cause = || io::Error::other("the disk is gone");
        let named = anyhow::Error::new(cause()).context("cannot open x: the disk is gone; buy one");
        assert_eq!(sentence(&named), "cannot open x: the disk is gone; buy one");
        let unnamed = anyhow::Error::new(cause()).context("cannot open x");
        assert_eq!(sentence(&unnamed), "cannot open x: the disk is gone");
    }
}
