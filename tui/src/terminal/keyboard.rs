//! Reads the terminal's input and passes it to the [`Decoder`].
//!
//! The terminal is opened again, because non-blocking mode belongs to the open file, which standard
//! input shares with standard output. tokio's receiver for pipes works with any file that can be
//! polled.

use crate::terminal::decoder::{Decoder, Input};
use rustix::fs::{Mode, OFlags, open};
use rustix::termios::ttyname;
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Paths of the terminal, if standard input has no name.
const PLACES: [&CStr; 2] = [c"/dev/tty", c"/dev/stdin"];

/// Asks for the background (OSC 11), and then for the attributes (DA1). Every terminal answers the second
/// question, so its answer says that no other will follow.
const QUESTIONS: &[u8] = b"\x1b]11;?\x1b\\\x1b[c";

fn receiver(place: &CStr) -> io::Result<Receiver> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    Receiver::from_file_unchecked(File::from(open(place, flags, Mode::empty())?))
}

/// What was typed behind the key that ended a session.
static TYPED_AHEAD: Mutex<Vec<Input>> = Mutex::new(Vec::new());

fn typed_ahead() -> Vec<Input> {
    std::mem::take(&mut *TYPED_AHEAD.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Keeps inputs for the next session. A click is not one of them: it means what the old screen showed.
pub fn keep(inputs: impl Iterator<Item = Input>) {
    let typed = inputs.filter(|input| matches!(input, Input::Key(_) | Input::Paste(_)));
    TYPED_AHEAD.lock().unwrap_or_else(PoisonError::into_inner).extend(typed);
}

pub struct Keyboard {
    terminal: Receiver,
    decoder: Decoder,
    started: Instant,
    /// When the terminal was asked for its background.
    asked: Option<Instant>,
}

impl Keyboard {
    pub fn open() -> io::Result<Self> {
        // The name of the terminal comes first: macOS cannot poll /dev/tty.
        let name = ttyname(io::stdin(), Vec::new()).ok();
        let mut opened = Err(io::ErrorKind::NotFound.into());
        for place in name.as_deref().into_iter().chain(PLACES) {
            opened = receiver(place);
            if opened.is_ok() {
                break;
            }
        }
        Ok(Self {
            terminal: opened?,
            decoder: Decoder::default(),
            started: Instant::now(),
            asked: None,
        })
    }

    pub fn ask_for_background(&mut self) -> io::Result<()> {
        self.asked = Some(Instant::now());
        io::stdout().write_all(QUESTIONS)?;
        io::stdout().flush()
    }

    /// Red, green and blue, as soon as the terminal has answered.
    pub fn background(&self) -> Option<[u8; 3]> {
        self.decoder.answers.background
    }

    /// Waits for the terminal's answer. `limit` counts from the question. Typed keys are kept.
    pub async fn await_answers(&mut self, limit: Duration) {
        while let Some(asked) = self.asked.filter(|_| !self.decoder.answers.has_attributes)
            && asked.elapsed() < limit
            && let Ok(Ok(inputs)) = timeout_at(asked + limit, self.read()).await
        {
            keep(inputs.into_iter());
        }
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// The next inputs, or an error if the terminal was closed. No input is lost when the future is
    /// dropped.
    pub async fn next(&mut self) -> io::Result<Vec<Input>> {
        let ahead = typed_ahead();
        if !ahead.is_empty() {
            return Ok(ahead);
        }
        self.read().await
    }

    async fn read(&mut self) -> io::Result<Vec<Input>> {
        let deadline =
            self.decoder.deadline_ms().map(|ms| self.started + Duration::from_millis(ms));
        let silence = async {
            match deadline {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        let mut buffer = [0; 4096];
        let read = tokio::select! {
            biased;
            read = self.terminal.read(&mut buffer) => Some(read?),
            () = silence => None,
        };
        let now = self.now_ms();
        match read {
            Some(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Some(count) => Ok(self.decoder.read(&buffer[..count], now)),
            None => Ok(self.decoder.idle(now)),
        }
    }
}
