//! Takes the lines that the program would write to standard error while a session has the terminal.
//!
//! Invariant: a line is either taken by a session, or left to its writer.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

static SESSION: Mutex<Option<UnboundedSender<String>>> = Mutex::new(None);

fn session() -> MutexGuard<'static, Option<UnboundedSender<String>>> {
    SESSION.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Until the receiver is dropped.
pub(crate) fn take_lines() -> UnboundedReceiver<String> {
    let (sender, lines) = unbounded_channel();
    *session() = Some(sender);
    lines
}

pub fn is_diverted() -> bool {
    session().as_ref().is_some_and(|session| !session.is_closed())
}

/// Returns whether a session has taken the line.
pub fn divert(line: &str) -> bool {
    session().as_ref().is_some_and(|session| session.send(line.to_owned()).is_ok())
}
