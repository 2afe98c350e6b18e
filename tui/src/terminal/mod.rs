//! The terminal: raw mode, alternate screen, and their restoration.
//!
//! The invariant: however the program ends (quit, error, panic, SIGTERM), the terminal is restored.
//! The guard's drop does that, and a panic hook for panics that abort, which run no drops. The
//! terminal is also restored while the process is suspended ([`Terminal::suspend`]).
//!
//! Between two sessions the terminal stays as it is ([`Terminal::hand_over`]), so that keys which are
//! typed meanwhile are for the next session. Who writes to the terminal then calls [`release`] first.

pub mod clipboard;
pub mod decoder;
pub mod external_editor;
pub mod keyboard;
pub mod password;
pub mod stderr;
mod steady;

use crate::terminal::steady::{Steady, remove_covered};
use crossterm::event::{
    DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste, EnableMouseCapture,
};
use crossterm::terminal::{
    BeginSynchronizedUpdate, Clear, ClearType, DisableLineWrap, EnableLineWrap,
    EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
    enable_raw_mode,
};
use crossterm::{cursor, execute, queue};
use ratatui::Frame;
use ratatui::Terminal as Screen;
use ratatui::backend::CrosstermBackend;
use rustix::process::{Signal, getpgrp, kill_process_group};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, Stdout, Write, stdout};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix;

/// How long the stop signal takes to arrive. Without a shell that could continue the process, the
/// system ignores the signal, and the UI continues after this time.
const STOP_WITHIN: Duration = Duration::from_millis(200);

/// Whether a session that has ended left the terminal to the next one.
static IS_HANDED_OVER: AtomicBool = AtomicBool::new(false);

pub struct Terminal {
    screen: Screen<Backend>,
    /// Whether the terminal reports the mouse.
    has_mouse: bool,
}

type Backend = Steady<CrosstermBackend<Stdout>>;

fn screen() -> io::Result<Screen<Backend>> {
    Screen::new(Steady::new(CrosstermBackend::new(stdout())))
}

impl Terminal {
    /// Switches the terminal to raw mode and the alternate screen.
    pub fn open() -> io::Result<Self> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore();
                before(panic);
            }));
        });
        let entered = match IS_HANDED_OVER.swap(false, Ordering::Relaxed) {
            true => set_signal_keys(false).and_then(|()| take_over()),
            false => enter(),
        };
        match (screen(), entered) {
            (Ok(screen), Ok(())) => Ok(Self { screen, has_mouse: true }),
            (Err(error), _) | (_, Err(error)) => {
                restore();
                Err(error)
            }
        }
    }

    /// Leaves the terminal to the next session. Ctrl-C sends a signal until that begins, because no
    /// session reads it as a key.
    pub fn hand_over(self) {
        if set_signal_keys(true).is_ok() {
            IS_HANDED_OVER.store(true, Ordering::Relaxed);
        }
    }

    /// Restores the terminal and stops the process group, as Ctrl-Z does. Returns when the process
    /// continues.
    pub async fn suspend(&mut self) -> io::Result<()> {
        let mut continued = unix::signal(unix::SignalKind::from_raw(Signal::CONT.as_raw()))?;
        restore();
        kill_process_group(getpgrp(), Signal::TSTP)?;
        // The signal may arrive a moment after the call has returned.
        let _ = tokio::time::timeout(STOP_WITHIN, continued.recv()).await;
        self.enter_again()
    }

    /// Leaves the terminal to another program until `work` is done.
    pub async fn lend<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        restore();
        // A program that is killed leaves the terminal as it was using it.
        let modes = tcgetattr(stdout());
        let done = work.await;
        if let Ok(modes) = modes {
            let _ = tcsetattr(stdout(), OptionalActions::Flush, &modes);
        }
        self.enter_again()?;
        Ok(done)
    }

    fn enter_again(&mut self) -> io::Result<()> {
        enter()?;
        self.capture_mouse(self.has_mouse)?;
        // The alternate screen is blank now, so everything has to be drawn again.
        self.screen = screen()?;
        Ok(())
    }

    /// Has the terminal report the mouse, or use it itself.
    pub fn capture_mouse(&mut self, capture: bool) -> io::Result<()> {
        self.has_mouse = capture;
        match capture {
            true => execute!(stdout(), EnableMouseCapture),
            false => execute!(stdout(), DisableMouseCapture),
        }
    }

    /// Draws a frame, as a synchronized update if the terminal supports that.
    pub fn draw(&mut self, render: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        queue!(stdout(), BeginSynchronizedUpdate)?;
        let drawn = self.screen.draw(|frame| {
            render(frame);
            remove_covered(frame.buffer_mut());
        });
        let drawn = drawn.map(|_| ());
        execute!(stdout(), EndSynchronizedUpdate)?;
        drawn
    }

    pub fn size(&self) -> io::Result<(u16, u16)> {
        let size = self.screen.size()?;
        Ok((size.width, size.height))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if IS_HANDED_OVER.load(Ordering::Relaxed) {
            return;
        }
        restore();
    }
}

/// Restores the terminal if a session has left it to the next one. Returns whether it did.
pub fn release() -> bool {
    let is_handed_over = IS_HANDED_OVER.swap(false, Ordering::Relaxed);
    if is_handed_over {
        restore();
    }
    is_handed_over
}

/// The width of the terminal, if it has one.
pub fn columns() -> Option<usize> {
    Some(crossterm::terminal::window_size().ok()?.columns.into()).filter(|columns| *columns > 0)
}

/// Whether ctrl-c and ctrl-z send signals, also in raw mode.
fn set_signal_keys(enabled: bool) -> io::Result<()> {
    let mut modes = tcgetattr(stdout())?;
    modes.local_modes.set(LocalModes::ISIG, enabled);
    Ok(tcsetattr(stdout(), OptionalActions::Now, &modes)?)
}

/// Switches to raw mode and the alternate screen.
fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    execute!(stdout(), EnterAlternateScreen)?;
    take_over()
}

/// Clears the alternate screen, and sets the modes in which the UI uses the terminal.
fn take_over() -> io::Result<()> {
    // Without line wrap, a character that the terminal draws too wide stays in its row.
    execute!(
        stdout(),
        Clear(ClearType::All),
        DisableLineWrap,
        EnableMouseCapture,
        EnableBracketedPaste,
        cursor::Hide
    )
}

/// Restores the terminal. Errors are ignored, because the terminal may have been closed.
fn restore() {
    let _ = execute!(
        stdout(),
        EndSynchronizedUpdate,
        DisableBracketedPaste,
        DisableMouseCapture,
        EnableLineWrap,
        LeaveAlternateScreen,
        cursor::Show
    );
    let _ = disable_raw_mode();
    let _ = stdout().flush();
}
