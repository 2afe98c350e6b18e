//! The event loop: waits for input, replies and signals, updates the model, executes effects, and
//! draws.
//!
//! A frame is drawn only when something has changed, at most 60 times a second, and messages that
//! arrive together are drawn together. An idle session does nothing but poll the members once a
//! second.

use super::colors::Colors;
use super::{Model, draw, draw_opening};
use crate::effects::{Executor, ExecutorOptions};
use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::{Msg, RequestId};
use crate::messages::supervisor::{SupervisorCommand, SupervisorLink, SupervisorUpdate};
use crate::screens::Screen as _;
use crate::terminal::decoder::Input;
use crate::terminal::keyboard::{self, Keyboard};
use crate::terminal::{Terminal, clipboard, external_editor, stderr};
use crate::widgets::hit::Hits;
use crate::widgets::theme::{Theme, Tone};
use crate::{Answer, Picture, Reached, TuiError};
use client::Credentials;
use futures::future::OptionFuture;
use operations::time::Now;
use ratatui::Frame;
use ratatui::backend::TestBackend;
use std::io::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

const FRAME: Duration = Duration::from_millis(16);
/// Messages that the client may queue. Then it waits.
const MESSAGES: usize = 1_024;
/// Messages taken before the keyboard is read again.
const BATCH: usize = 256;
/// How long [`snapshot`] waits for the cluster.
const SETTLE_WITHIN: Duration = Duration::from_secs(6);
const SETTLE_LEAST: Duration = Duration::from_millis(400);
/// How long the first frame waits for the terminal's background. A later answer changes the colours.
const BACKGROUND_WITHIN: Duration = Duration::from_millis(40);
/// How long an answer is awaited before another program gets the terminal, and would read it.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// Lines that a notch of the mouse wheel scrolls.
const WHEEL_LINES: i32 = 3;

/// The model with everything that executes its effects, except a terminal.
pub struct Runtime {
    pub model: Model,
    client: Executor,
    messages: mpsc::Receiver<Msg>,
    commands: Option<mpsc::Sender<SupervisorCommand>>,
    updates: Option<mpsc::Receiver<SupervisorUpdate>>,
    /// The lines for standard error.
    notes: Option<mpsc::UnboundedReceiver<String>>,
    reconnecting: Option<Answer<Reached>>,
    /// The new connection, until the model can change to it.
    reached: Option<Reached>,
    started: Instant,
    /// Whether the process is to be suspended before the next frame.
    suspend: bool,
    /// A text for the user's editor, with its request and the name of its file.
    text: Option<(RequestId, String, String)>,
    /// Whether the terminal is to report the mouse, if that changes.
    capture_mouse: Option<bool>,
    /// The theme to draw with from now on, if that changes.
    theme: Option<&'static str>,
}

impl Runtime {
    pub fn new(
        model: Model,
        supervisor: Option<SupervisorLink>,
        credentials: Credentials,
        options: ExecutorOptions,
    ) -> Self {
        let (sender, messages) = mpsc::channel(MESSAGES);
        let (commands, updates) = match supervisor {
            Some(link) => (Some(link.commands), Some(link.updates)),
            None => (None, None),
        };
        let client = Executor::start(sender, credentials, options);
        Self {
            model,
            client,
            messages,
            commands,
            updates,
            notes: None,
            reconnecting: None,
            reached: None,
            started: Instant::now(),
            suspend: false,
            text: None,
            capture_mouse: None,
            theme: None,
        }
    }

    fn now(&self) -> Now {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { mono_ms: self.started.elapsed().as_millis() as u64, unix_ms: unix.as_millis() as u64 }
    }

    fn start(&mut self) {
        let now = self.now();
        let effects = self.model.start(now);
        self.execute(effects);
    }

    /// Takes a message. `Some` ends the session.
    fn take(&mut self, msg: Msg) -> Option<Outcome> {
        let now = self.now();
        let effects = self.model.update(msg, now);
        let outcome = self.execute(effects);
        if outcome.is_none()
            && let Some(reached) = self.reached.take_if(|_| self.model.can_change_connection())
        {
            return self.change_connection(reached);
        }
        outcome
    }

    fn change_connection(&mut self, reached: Reached) -> Option<Outcome> {
        let Reached { endpoints, credentials, known_as, supervisor, remote } = reached;
        let control = remote.as_ref().map(|remote| remote.fleet.clone() as _);
        let options = ExecutorOptions { known_as, control, remote, ..self.client.options.clone() };
        let (sender, messages) = mpsc::channel(MESSAGES);
        self.messages = messages;
        self.client = Executor::start(sender, credentials, options);
        (self.commands, self.updates) =
            supervisor.map(|link| (link.commands, link.updates)).unzip();
        self.take(Msg::Reconnected(Ok(endpoints)))
    }

    /// Takes inputs until one ends the session. The rest is for the next session.
    fn take_inputs(&mut self, inputs: Vec<Input>, hits: &Hits) -> Option<Outcome> {
        let mut inputs = inputs.into_iter();
        let outcome = inputs.find_map(|input| self.take(message(input, hits)));
        keyboard::keep(inputs);
        outcome
    }

    fn execute(&mut self, effects: Vec<Effect>) -> Option<Outcome> {
        let mut outcome = None;
        for effect in effects {
            match self.client.execute(effect) {
                Some(Effect::Quit(how)) => outcome = Some(how),
                Some(Effect::Suspend) => self.suspend = true,
                Some(Effect::EditText { id, name, text }) => self.text = Some((id, name, text)),
                Some(Effect::CaptureMouse(capture)) => self.capture_mouse = Some(capture),
                Some(Effect::Copy(text)) => {
                    if let Err(error) = clipboard::copy(&text) {
                        self.model.notify(Tone::Bad, format!("not copied: {error}"));
                    }
                }
                Some(Effect::Reconnect(remembrance)) => {
                    self.reached = None;
                    self.reconnecting =
                        self.client.reconnect(&self.model.shared.cluster, remembrance);
                }
                Some(Effect::UseTheme(name)) => self.theme = Some(name),
                Some(Effect::Supervisor(command)) => self.send(command),
                _ => {}
            }
        }
        outcome
    }

    fn send(&mut self, command: SupervisorCommand) {
        let sent = self.commands.as_ref().map(|sender| sender.try_send(command));
        if !matches!(sent, Some(Ok(()))) {
            self.model.notify(Tone::Bad, "the supervisor does not accept commands");
        }
    }

    /// Waits for the next message that is not input.
    async fn next(&mut self) -> Msg {
        let update = async {
            match &mut self.updates {
                Some(updates) => updates.recv().await,
                None => std::future::pending().await,
            }
        };
        let update = tokio::select! {
            Some(msg) = self.messages.recv() => return msg,
            Some(Some(line)) = OptionFuture::from(self.notes.as_mut().map(|notes| notes.recv())) => {
                return Msg::Note(line);
            }
            Some(outcome) = OptionFuture::from(self.reconnecting.as_mut()) => {
                self.reconnecting = None;
                match outcome {
                    Ok(reached) => self.reached = Some(reached),
                    Err(why) => return Msg::Reconnected(Err(why)),
                }
                return Msg::Tick;
            }
            update = update => update,
        };
        match update {
            Some(update) => Msg::Supervisor(update),
            None => {
                self.updates = None;
                Msg::SupervisorGone
            }
        }
    }

    /// Follows the cluster while the user's editor has the terminal. `Some` ends the session.
    async fn edit_text(
        &mut self,
        signals: &mut Signals,
        name: &str,
        text: &str,
    ) -> (Result<String, String>, Option<Outcome>) {
        let editing = external_editor::edit(name, text);
        tokio::pin!(editing);
        loop {
            tokio::select! {
                text = &mut editing => return (text, None),
                msg = self.next() => {
                    self.take(msg);
                }
                // Ctrl-C is for the editor.
                _ = signals.interrupt.recv() => {}
                _ = signals.terminate.recv() => break,
                _ = signals.hangup.recv() => break,
            }
        }
        (Err("the session was closed".to_owned()), self.take(Msg::Terminate))
    }

    /// Takes further messages that have arrived already.
    fn drain(&mut self) -> Option<Outcome> {
        for _ in 0..BATCH {
            let Ok(msg) = self.messages.try_recv() else { break };
            if let Some(outcome) = self.take(msg) {
                return Some(outcome);
            }
        }
        None
    }
}

/// The message for an input. A click means what the last frame shows at that place.
fn message(input: Input, hits: &Hits) -> Msg {
    match input {
        Input::Key(key) => Msg::Key(key),
        Input::Paste(text) => Msg::Paste(text),
        Input::Click(column, row) => Msg::Click(hits.at(column, row)),
        Input::Wheel { column, row, down } => {
            Msg::Wheel(hits.at(column, row), if down { WHEEL_LINES } else { -WHEEL_LINES })
        }
    }
}

struct Signals {
    terminate: Signal,
    hangup: Signal,
    /// Ctrl-C arrives as a key. This signal comes from another process.
    interrupt: Signal,
    resized: Signal,
}

impl Signals {
    fn listen() -> Result<Self, TuiError> {
        let listen = |kind| signal(kind).map_err(TuiError::Signal);
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
            interrupt: listen(SignalKind::interrupt())?,
            resized: listen(SignalKind::window_change())?,
        })
    }
}

/// Runs the session on the terminal until the user leaves.
pub async fn run(mut runtime: Runtime, mut colors: Colors) -> Result<Outcome, TuiError> {
    let mut signals = Signals::listen()?;
    let mut terminal = Terminal::open().map_err(TuiError::Terminal)?;
    runtime.model.shared.size = terminal.size().map_err(TuiError::Terminal)?;
    let mut keyboard = Keyboard::open().map_err(TuiError::Terminal)?;
    runtime.notes = Some(stderr::take_lines());
    runtime.start();
    if colors.takes_turn_to_ask() {
        keyboard.ask_for_background().map_err(TuiError::Terminal)?;
        keyboard.await_answers(BACKGROUND_WITHIN).await;
    }
    let outcome =
        follow(&mut runtime, &mut colors, &mut signals, &mut terminal, &mut keyboard).await;
    keyboard.await_answers(ANSWERS_WITHIN).await;
    colors.learn(keyboard.background());
    if let Ok(Outcome::Visit(place)) = &outcome {
        let opening = |frame: &mut Frame<'_>| draw_opening(place, &colors.theme, frame);
        terminal.draw(opening).map_err(TuiError::Terminal)?;
        terminal.hand_over();
    } else {
        drop(keyboard);
        drop(terminal);
        for line in runtime.model.screens.plan.state_if_left(&runtime.model.shared) {
            // The terminal may have been closed.
            let _ = writeln!(std::io::stderr(), "{}", text::printable(&line));
        }
    }
    if runtime.model.screens.plan.is_running() {
        runtime.client.unlock().await;
    }
    if let Some(request) = runtime.model.screens.plan.last_request() {
        runtime.client.clean_up(request).await;
    }
    runtime.client.keep_write_access(!runtime.model.shared.session.read_only);
    outcome
}

/// The event loop.
async fn follow(
    runtime: &mut Runtime,
    colors: &mut Colors,
    signals: &mut Signals,
    terminal: &mut Terminal,
    keyboard: &mut Keyboard,
) -> Result<Outcome, TuiError> {
    let mut second = interval(Duration::from_secs(1));
    second.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut hits = Hits::default();
    let mut dirty = true;
    let mut drawn = Instant::now() - FRAME;
    loop {
        if runtime.suspend || runtime.text.is_some() {
            keyboard.await_answers(ANSWERS_WITHIN).await;
        }
        if std::mem::take(&mut runtime.suspend) {
            terminal.suspend().await.map_err(TuiError::Terminal)?;
            runtime.model.shared.size = terminal.size().map_err(TuiError::Terminal)?;
        }
        if let Some((id, name, text)) = runtime.text.take() {
            let editing = runtime.edit_text(signals, &name, &text);
            let (outcome, end) = terminal.lend(editing).await.map_err(TuiError::Terminal)?;
            runtime.model.shared.size = terminal.size().map_err(TuiError::Terminal)?;
            let end = end.or_else(|| runtime.take(Msg::TextEdited { id, outcome }));
            if let Some(end) = end {
                return Ok(end);
            }
        }
        if let Some(capture) = runtime.capture_mouse.take() {
            terminal.capture_mouse(capture).map_err(TuiError::Terminal)?;
        }
        if let Some(name) = runtime.theme.take() {
            colors.choose(name);
        }
        dirty |= colors.learn(keyboard.background());
        if dirty && drawn.elapsed() >= FRAME {
            let (model, theme) = (&runtime.model, &colors.theme);
            terminal.draw(|frame| hits = draw(model, theme, frame)).map_err(TuiError::Terminal)?;
            runtime.take(Msg::Drawn);
            drawn = Instant::now();
            dirty = false;
        }
        let ages = runtime.model.ages();
        let outcome = tokio::select! {
            biased;
            inputs = keyboard.next() => match inputs {
                Ok(inputs) if inputs.is_empty() => continue,
                Ok(inputs) => runtime.take_inputs(inputs, &hits),
                // The terminal has been closed.
                Err(_) => Some(Outcome::Detached),
            },
            _ = signals.terminate.recv() => runtime.take(Msg::Terminate),
            _ = signals.hangup.recv() => runtime.take(Msg::Terminate),
            _ = signals.interrupt.recv() => runtime.take(Msg::Terminate),
            _ = signals.resized.recv() => {
                let (width, height) = terminal.size().map_err(TuiError::Terminal)?;
                runtime.take(Msg::Resize(width, height))
            }
            () = sleep_until(drawn + FRAME), if dirty => continue,
            msg = runtime.next() => runtime.take(msg).or_else(|| runtime.drain()),
            _ = second.tick(), if ages => runtime.take(Msg::Tick),
        };
        dirty = true;
        if let Some(outcome) = outcome {
            return Ok(outcome);
        }
    }
}

/// Draws one frame as text, without a terminal, when the first answers have arrived.
pub async fn snapshot(mut runtime: Runtime) -> Result<Picture, TuiError> {
    let (width, height) = runtime.model.shared.size;
    runtime.start();
    let started = Instant::now();
    let deadline = started + SETTLE_WITHIN;
    while !(is_settled(&runtime.model) && started.elapsed() > SETTLE_LEAST) {
        let msg = tokio::select! {
            () = sleep_until(deadline) => break,
            () = tokio::time::sleep(SETTLE_LEAST) => Msg::Tick,
            msg = runtime.next() => msg,
        };
        runtime.take(msg);
        runtime.drain();
    }
    let mut terminal = match ratatui::Terminal::new(TestBackend::new(width, height)) {
        Ok(terminal) => terminal,
        Err(never) => match never {},
    };
    let theme = Theme::default();
    let drawn = terminal.draw(|frame| {
        draw(&runtime.model, &theme, frame);
    });
    if let Err(never) = drawn {
        match never {}
    }
    let text = plain_text(terminal.backend().buffer());
    Ok(Picture { text, unreachable: unreachable(&runtime.model) })
}

/// Why no member could be reached, if none was.
fn unreachable(model: &Model) -> Option<String> {
    let cluster = &model.shared.cluster;
    if cluster.answers().next().is_some() || cluster.status_is_denied() {
        return None;
    }
    let failed = cluster.endpoints.iter().find_map(|it| Some((&it.url, it.failure.as_ref()?)));
    Some(match failed {
        Some((url, failure)) => format!("{url}: {}", failure.text),
        None => "no member responded".to_owned(),
    })
}

/// Whether the first answers have arrived. The second round has the rate of writes and the leader's
/// member list.
fn is_settled(model: &Model) -> bool {
    let (shared, cluster) = (&model.shared, &model.shared.cluster);
    // The header of every screen warns of certificates.
    let is_loaded =
        model.screen().is_loaded(shared) && model.screens.certificates.is_loaded(shared);
    cluster.rounds >= 2 && !cluster.is_connecting() && is_loaded
}

/// The characters of a frame, without blanks at the end of lines.
pub fn plain_text(buffer: &ratatui::buffer::Buffer) -> String {
    let mut text = String::new();
    for y in 0..buffer.area.height {
        let mut line = String::new();
        let mut x = 0;
        while x < buffer.area.width {
            let symbol = buffer[(x, y)].symbol();
            line.push_str(symbol);
            // A wide character covers the next cell.
            x += (unicode_width::UnicodeWidthStr::width(symbol) as u16).max(1);
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}
