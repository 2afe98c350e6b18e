//! The page File: opens a snapshot file beside the cluster.
//!
//! Reading a large file takes a while, in which the session goes on. The file is shown in a session of
//! its own, which leads back to this cluster.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{ClusterCommand, Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::messages::snapshot::{OpenProgress, OpenStep};
use crate::widgets::canvas::Canvas;
use crate::widgets::theme::Tone;
use operations::time::Now;
use std::path::PathBuf;

#[derive(Debug, Default)]
pub struct FileScreen {
    file: PathBuf,
    state: State,
    /// Messages of earlier runs have another number.
    generation: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unnamed,
    Opening(Now, OpenStep),
    Ready {
        /// Whether the user has been informed.
        told: bool,
    },
    Failed(String),
}

impl FileScreen {
    /// Begins to open a file, in place of an earlier one.
    pub fn open(&mut self, shared: &Shared, out: &mut Outbox, file: PathBuf) {
        if self.absence(shared).is_some() {
            return;
        }
        self.generation += 1;
        self.file.clone_from(&file);
        self.state = State::Opening(shared.now, OpenStep::default());
        out.send(Effect::OpenSnapshot { generation: self.generation, file });
    }

    fn show(&self, out: &mut Outbox) {
        out.run(Command::Clusters(ClusterCommand::ShowFile(self.file.clone())));
    }

    fn name(&self) -> String {
        self.file.display().to_string()
    }
}

/// The file that was typed.
fn typed(text: &str) -> Result<PathBuf, String> {
    match text.trim() {
        "" => Err("write the path of a snapshot file; tab completes it".to_owned()),
        path => Ok(PathBuf::from(path)),
    }
}

impl Screen for FileScreen {
    fn title(&self) -> &'static str {
        "File"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the keys in a snapshot file"
    }

    fn needs_cluster(&self) -> bool {
        false
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "close this file first (q), then open another".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        match self.state {
            State::Opening(..) => vec![Action::Back],
            State::Ready { .. } => vec![Action::Open, Action::Edit, Action::Back],
            State::Unnamed | State::Failed(_) => vec![Action::Edit, Action::Back],
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match (action, &self.state) {
            (Action::Back, State::Opening(..)) => {
                self.generation += 1;
                self.state = State::Unnamed;
                out.send(Effect::CancelOpening);
                out.notify(Tone::Text, format!("{} is not opened", self.name()));
                out.run(Command::Return);
            }
            (Action::Back, _) => out.run(Command::Return),
            (Action::Open, State::Ready { .. }) => self.show(out),
            (Action::Open, State::Failed(_)) => self.open(shared, out, self.file.clone()),
            (Action::Edit, _) | (Action::Open, State::Unnamed) => {
                out.prompt(" snapshot file: ", &self.name());
            }
            _ => {}
        }
    }

    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Msg::OpeningFile { generation, progress } = msg else { return Some(msg) };
        if generation != self.generation {
            return None;
        }
        if let State::Opening(_, step) = &mut self.state {
            match progress {
                OpenProgress::Step(now) => *step = now,
                OpenProgress::Ready => self.state = State::Ready { told: false },
                OpenProgress::Failed(why) => self.state = State::Failed(why),
            }
        }
        None
    }

    /// Shows the file as soon as it is open, unless the user does something else.
    fn updated(&mut self, _shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if let State::Ready { told: told @ false } = &mut self.state {
            *told = true;
            match is_shown {
                true => self.show(out),
                false => {
                    let text = format!("{} is open: `:show file` shows it", self.name());
                    out.notify(Tone::Good, text);
                }
            }
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        if self.absence(shared).is_some() {
            return Vec::new();
        }
        let about = "show the keys in a snapshot file, next to this cluster";
        let mut entries =
            vec![Entry::new("open FILE", about, Command::ActOn("File", Action::Edit))];
        if matches!(self.state, State::Ready { .. } | State::Opening(..)) {
            let about = format!("show {}", self.name());
            entries.push(Entry::new("show file", about, Command::Show("File")));
        }
        entries
    }

    fn typed(&self, _shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        let file = typed(argument).ok().filter(|_| word == "open")?;
        let about = "show the keys in this snapshot file";
        Some(Entry::new(format!("open {argument}"), about, Command::OpenFile(file)))
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        self.open(shared, out, typed(text)?);
        Ok(())
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        let takes_file = matches!(word, "" | "open");
        if takes_file {
            out.send(Effect::CompleteFile(text.to_owned()));
        }
        takes_file
    }

    fn ages(&self) -> bool {
        matches!(self.state, State::Opening(..))
    }
}
