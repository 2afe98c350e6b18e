//! Decodes the bytes that a terminal sends into key presses, mouse events and pasted text.
//!
//! The invariant: only key presses become keys. A terminal also sends answers to queries (colours,
//! attributes, cursor position) and focus reports, as control strings (OSC, DCS, APC, PM, SOS) and
//! control sequences (CSI). None of their bytes is a key, even if they arrive in several reads.
//! Terminal libraries read an unknown string as the keys `]`, `1`, `0` …
//!
//! Pure: time is an argument. It is needed because the Esc key sends the byte with which every
//! sequence begins; only the pause after it distinguishes them.

use crate::keymap::key::{Code, Key};

/// After this time without further bytes, ESC is a key press.
const ESCAPE_MS: u64 = 50;
/// After this time an incomplete sequence is dropped, so that keys work again.
const GIVE_UP_MS: u64 = 1_000;
/// For this time the rest of a dropped sequence is still recognised.
const LATE_MS: u64 = 10_000;
/// This many bytes at once were not typed by a person.
const BURST: usize = 4;
/// The longest control sequence that terminals send.
const SEQUENCE_BYTES: usize = 64;
/// The rest of a longer paste is dropped.
const PASTE_BYTES: usize = 4 * 1024 * 1024;
const PASTE_END: &[u8] = b"\x1b[201~";

/// An input of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Key(Key),
    /// A press of the left button, at column and row from 0.
    Click(u16, u16),
    /// The wheel: one notch down or up.
    Wheel {
        column: u16,
        row: u16,
        down: bool,
    },
    Paste(String),
}

/// What the terminal has answered to queries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// Red, green and blue of its background (OSC 11).
    pub background: Option<[u8; 3]>,
    /// Whether it has sent its attributes (DA1).
    pub has_attributes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Ground,
    /// The beginning of a character in UTF-8.
    Character(Vec<u8>),
    Escape,
    /// After `ESC O`.
    SingleShift,
    /// After `ESC [`: the bytes since.
    Sequence(Vec<u8>),
    /// In a control string: everything up to its terminator is dropped.
    ControlString,
    /// An ESC in it: the first half of the terminator.
    Terminator,
    /// This many bytes of an old mouse report are left.
    OldMouse(u8),
    /// A function key of the Linux console, after `ESC [ [`.
    Console,
    Paste(Vec<u8>),
}

#[derive(Debug, Default)]
pub struct Decoder {
    state: State,
    /// When the last bytes arrived.
    last_ms: u64,
    /// An incomplete sequence that was dropped, and may continue.
    given_up: Option<State>,
    /// The beginning of the last control string.
    string: Vec<u8>,
    pub answers: Answers,
}

impl Decoder {
    /// Decodes the bytes of one read.
    pub fn read(&mut self, bytes: &[u8], now_ms: u64) -> Vec<Input> {
        let mut found = self.idle(now_ms);
        if let Some(state) = self.given_up.take()
            && now_ms.saturating_sub(self.last_ms) < LATE_MS
            && continues(&state, bytes)
        {
            self.state = state;
        }
        self.last_ms = now_ms;
        for byte in bytes {
            self.byte(*byte, &mut found);
        }
        found
    }

    /// When [`Decoder::idle`] must be called if no bytes arrive.
    pub fn deadline_ms(&self) -> Option<u64> {
        match self.state {
            State::Ground => None,
            State::Escape => Some(self.last_ms + ESCAPE_MS),
            _ => Some(self.last_ms + GIVE_UP_MS),
        }
    }

    /// Decodes what is complete because no bytes arrived until now.
    pub fn idle(&mut self, now_ms: u64) -> Vec<Input> {
        if self.deadline_ms().is_none_or(|deadline| now_ms < deadline) {
            return Vec::new();
        }
        let state = std::mem::take(&mut self.state);
        match state {
            State::Paste(text) => return vec![paste(&text)],
            State::Escape => {
                self.given_up = Some(state);
                return vec![Input::Key(Key::plain(Code::Esc))];
            }
            State::Character(_) => {}
            _ => self.given_up = Some(state),
        }
        Vec::new()
    }

    /// Notes the answer that this byte completes.
    fn note_answer(&mut self, byte: u8) {
        match (&self.state, byte) {
            (State::ControlString, 0x07) | (State::Terminator, b'\\') => {
                self.answers.background = background(&self.string).or(self.answers.background);
            }
            (State::Escape | State::Terminator, _) => self.string = vec![byte],
            (State::ControlString, 0x20..) if self.string.len() < SEQUENCE_BYTES => {
                self.string.push(byte);
            }
            (State::Sequence(bytes), b'c') => {
                self.answers.has_attributes |= bytes.starts_with(b"?")
            }
            _ => {}
        }
    }

    fn byte(&mut self, byte: u8, found: &mut Vec<Input>) {
        self.note_answer(byte);
        let state = std::mem::take(&mut self.state);
        self.state = match (state, byte) {
            (State::Paste(mut text), _) => {
                text.push(byte);
                if text.ends_with(PASTE_END) {
                    text.truncate(text.len() - PASTE_END.len());
                    found.push(paste(&text));
                    State::Ground
                } else {
                    State::Paste(text)
                }
            }
            // A new sequence ends the older one.
            (State::ControlString, 0x1b) => State::Terminator,
            (State::Escape, 0x1b) => {
                found.push(Input::Key(Key::plain(Code::Esc)));
                State::Escape
            }
            (_, 0x1b) => State::Escape,
            // CAN and SUB abort a string; BEL ends it as well as ST does.
            (State::ControlString, 0x07 | 0x18 | 0x1a) => State::Ground,
            (State::ControlString, _) => State::ControlString,
            (State::Terminator, b'\\') => State::Ground,
            (State::Escape | State::Terminator, _) => after_escape(byte, found),
            (State::SingleShift, b'M') => ground(b'\r', found),
            (State::SingleShift, _) => {
                found.extend(cursor_or_function(byte, 1).map(Input::Key));
                State::Ground
            }
            (State::Sequence(bytes), _) => sequence(bytes, byte, found),
            (State::OldMouse(left), _) if left > 1 => State::OldMouse(left - 1),
            (State::OldMouse(_), _) => State::Ground,
            (State::Console, b'A'..=b'E') => {
                found.push(Input::Key(Key::plain(Code::Function(byte - b'A' + 1))));
                State::Ground
            }
            (State::Console, _) => State::Ground,
            (State::Character(bytes), 0x80..=0xbf) => character(bytes, byte, found),
            (State::Ground | State::Character(_), _) => ground(byte, found),
        };
    }
}

/// The colour in `]11;rgb:1e1e/1e1e/2e2e`. Each part has one to four digits.
fn background(string: &[u8]) -> Option<[u8; 3]> {
    let colour = std::str::from_utf8(string).ok()?.strip_prefix("]11;")?;
    let parts = colour.strip_prefix("rgb:").or_else(|| colour.strip_prefix("rgba:"))?;
    let mut parts = parts.split('/').map(|digits| {
        let value = u16::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 4)?;
        Some((u32::from(value) * 255 / ((1 << (4 * digits.len())) - 1)) as u8)
    });
    Some([parts.next()??, parts.next()??, parts.next()??])
}

/// Whether late bytes are the rest of a dropped sequence, and not new keys.
fn continues(state: &State, bytes: &[u8]) -> bool {
    match state {
        State::Escape => match bytes {
            [b'[', _, ..] => true,
            [b']' | b'P' | b'_' | b'^' | b'X', ..] => bytes.len() >= BURST,
            _ => false,
        },
        State::Sequence(_) | State::OldMouse(_) => bytes.len() > 1,
        State::ControlString | State::Terminator => {
            bytes.len() >= BURST || bytes.ends_with(b"\x1b\\") || bytes.ends_with(b"\x07")
        }
        _ => false,
    }
}

fn ground(byte: u8, found: &mut Vec<Input>) -> State {
    match byte {
        0xc2..=0xf4 => return State::Character(vec![byte]),
        // Not the beginning of a character.
        0x80.. => {}
        _ => found.push(Input::Key(ascii(byte))),
    }
    State::Ground
}

fn character(mut bytes: Vec<u8>, byte: u8, found: &mut Vec<Input>) -> State {
    bytes.push(byte);
    match std::str::from_utf8(&bytes) {
        Ok(text) => {
            let typed = text.chars().filter(|c| !c.is_control());
            found.extend(typed.map(|c| Input::Key(Key::char(c))));
            State::Ground
        }
        Err(error) if error.error_len().is_none() => State::Character(bytes),
        Err(_) => State::Ground,
    }
}

fn ascii(byte: u8) -> Key {
    let ctrl = |c: u8| Key { ctrl: true, ..Key::char(char::from(c)) };
    match byte {
        b'\r' => Key::plain(Code::Enter),
        b'\t' => Key::plain(Code::Tab),
        0x7f => Key::plain(Code::Backspace),
        0 => ctrl(b' '),
        0x01..=0x1a => ctrl(byte - 1 + b'a'),
        0x1b..=0x1f => ctrl(byte - 0x1b + b'3'),
        _ => Key::char(char::from(byte)),
    }
}

fn after_escape(byte: u8, found: &mut Vec<Input>) -> State {
    match byte {
        b'[' => State::Sequence(Vec::new()),
        b'O' => State::SingleShift,
        b']' | b'P' | b'_' | b'^' | b'X' => State::ControlString,
        // The terminator of a string whose beginning was dropped.
        b'\\' => State::Ground,
        0x80.. => ground(byte, found),
        _ => {
            found.push(Input::Key(Key { alt: true, ..ascii(byte) }));
            State::Ground
        }
    }
}

fn sequence(mut bytes: Vec<u8>, byte: u8, found: &mut Vec<Input>) -> State {
    match (byte, bytes.as_slice()) {
        (b'[', []) => State::Console,
        (b'M', []) => State::OldMouse(3),
        (b'~', b"200") => State::Paste(Vec::new()),
        (0x40..=0x7e, _) => {
            found.extend(report(&bytes, byte));
            State::Ground
        }
        (0x20..=0x3f, _) if bytes.len() < SEQUENCE_BYTES => {
            bytes.push(byte);
            State::Sequence(bytes)
        }
        _ => State::Ground,
    }
}

/// The input of a complete control sequence; `None` for answers of the terminal.
fn report(parameters: &[u8], last: u8) -> Option<Input> {
    let text = std::str::from_utf8(parameters).ok()?;
    if let Some(mouse) = text.strip_prefix('<') {
        return pointer(mouse, last);
    }
    let mut numbers = Vec::new();
    for part in text.split(';') {
        // Sub-parameters (`97:65`) are not needed.
        let part = part.split(':').next().unwrap_or_default();
        numbers.push(if part.is_empty() { 1 } else { part.parse::<u32>().ok()? });
    }
    let (first, modifiers) = (numbers[0], numbers.get(1).copied().unwrap_or(1));
    let code = match (last, first) {
        (b'Z', _) => Code::BackTab,
        (b'u', code) => {
            let key = match char::from_u32(code)? {
                '\u{1b}' => Key::plain(Code::Esc),
                c if c.is_ascii() => ascii(c as u8),
                c => Key::char(c),
            };
            return Some(Input::Key(with(key, modifiers)));
        }
        (b'~', 1 | 7) => Code::Home,
        (b'~', 3) => Code::Delete,
        (b'~', 4 | 8) => Code::End,
        (b'~', 5) => Code::PageUp,
        (b'~', 6) => Code::PageDown,
        (b'~', 11..=15) => Code::Function(first as u8 - 10),
        (b'~', 17..=21) => Code::Function(first as u8 - 11),
        (b'~', 23 | 24) => Code::Function(first as u8 - 12),
        // `R` is F3 with modifiers or a cursor position report. F3 with modifiers has no binding.
        (b'~' | b'R', _) => return None,
        _ if first != 1 || numbers.len() > 2 => return None,
        _ => return cursor_or_function(last, modifiers).map(Input::Key),
    };
    Some(Input::Key(with(Key::plain(code), modifiers)))
}

fn cursor_or_function(last: u8, modifiers: u32) -> Option<Key> {
    let code = match last {
        b'A' => Code::Up,
        b'B' => Code::Down,
        b'C' => Code::Right,
        b'D' => Code::Left,
        b'H' => Code::Home,
        b'F' => Code::End,
        b'P'..=b'S' => Code::Function(last - b'P' + 1),
        _ => return None,
    };
    Some(with(Key::plain(code), modifiers))
}

/// Modifiers are sent as a set of bits, plus one.
fn with(key: Key, modifiers: u32) -> Key {
    let bits = modifiers.saturating_sub(1);
    Key { alt: key.alt || bits & 2 != 0, ctrl: key.ctrl || bits & 4 != 0, ..key }
}

/// `button;column;row`, counted from 1, and `M` for a press.
fn pointer(text: &str, last: u8) -> Option<Input> {
    let mut numbers = text.split(';').map(|part| part.parse::<u16>().ok());
    let (button, column, row) = (numbers.next()??, numbers.next()??, numbers.next()??);
    let (column, row) = (column.saturating_sub(1), row.saturating_sub(1));
    // Shift, Alt and Ctrl are bits 4, 8 and 16; a moved pointer is 32.
    match (button & !0b1_1100, last) {
        (0, b'M') => Some(Input::Click(column, row)),
        (64, b'M') => Some(Input::Wheel { column, row, down: false }),
        (65, b'M') => Some(Input::Wheel { column, row, down: true }),
        _ => None,
    }
}

fn paste(bytes: &[u8]) -> Input {
    let kept = &bytes[..bytes.len().min(PASTE_BYTES)];
    Input::Paste(String::from_utf8_lossy(kept).into_owned())
}

#[cfg(test)]
mod tests;
