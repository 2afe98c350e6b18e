//! The page Journal: what was changed from this program, with the command that does the same.

mod line;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use client::Failure;
use line::Line;
use operations::edits::{EditRequest, EditSource};
use ratatui::layout::Rect;

#[derive(Debug, Default)]
pub struct JournalScreen {
    table: Table<Line>,
    reading: Option<RequestId>,
    failure: Option<Failure>,
    was_shown: bool,
}

impl JournalScreen {
    fn read(&mut self, out: &mut Outbox) {
        let id = out.next_id();
        self.reading = Some(id);
        out.send(Effect::ReadJournal(id));
    }

    /// Undoes the entry under the cursor.
    fn undo(&self, out: &mut Outbox) {
        let Some(Line { entry, .. }) = self.table.current() else { return };
        match entry.undo_refusal() {
            Some(reason) => out.notify(Tone::Warn, reason),
            None => {
                let title = format!("undo: {}", entry.text);
                let source = EditSource::Undo(Some(entry.id.clone()));
                out.run(Command::Edit(EditRequest { title, source }));
            }
        }
    }
}

impl Screen for JournalScreen {
    fn title(&self) -> &'static str {
        "Journal"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "what was changed from here"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![Action::UndoEntry, Action::CopyCommand, Action::Back]
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.table, view::parts(shared.size).0))
    }

    fn act(&mut self, _shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Back => out.run(Command::Return),
            Action::Refresh => self.read(out),
            Action::UndoEntry => self.undo(out),
            Action::CopyCommand => {
                if let Some(Line { entry, .. }) = self.table.current() {
                    out.copy("the command", entry.command.clone().into_bytes());
                }
            }
            _ => {}
        }
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, outcome) if self.reading == Some(id) => {
                self.reading = None;
                match outcome {
                    Ok(Reply::Journal(entries)) => {
                        let line = |entry| Line::new(entry, shared);
                        self.table.set(entries.into_iter().rev().map(line).collect(), shared.now);
                        self.failure = None;
                    }
                    Ok(_) => {}
                    Err(failure) => self.failure = Some(failure),
                }
                None
            }
            other => Some(other),
        }
    }

    /// Reads the journal whenever the page appears.
    fn updated(&mut self, _shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if is_shown && !self.was_shown {
            self.read(out);
        }
        self.was_shown = is_shown;
    }

    fn entries(&self, _shared: &Shared) -> Vec<Entry> {
        vec![Entry::new("journal", "show what was changed from here", Command::Show("Journal"))]
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.reading.is_none()
    }
}
