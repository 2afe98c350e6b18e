//! The page Compare: the keys that differ between two prefixes.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Table, Tabular};
use operations::edits::{Compared, Comparison, DifferentKey};
use ratatui::layout::Rect;

#[derive(Debug, Default)]
pub struct CompareScreen {
    comparison: Comparison,
    /// The comparison that is shown.
    id: RequestId,
    compared: Compared,
    found: Vec<DifferentKey>,
    table: Table<DifferentKey>,
}

impl CompareScreen {
    pub fn begin(&mut self, out: &mut Outbox, comparison: Comparison) {
        let id = out.next_id();
        *self = Self { comparison: comparison.clone(), id, ..Self::default() };
        out.send(Effect::Compare(id, comparison));
    }
}

impl Screen for CompareScreen {
    fn title(&self) -> &'static str {
        "Compare"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the differences of two prefixes"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![Action::Filter, Action::Refresh, Action::Back]
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.table, view::parts(shared.size).list))
    }

    fn act(&mut self, _shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Refresh => self.begin(out, self.comparison.clone()),
            Action::Back => {
                out.send(Effect::StopComparing);
                out.run(Command::Return);
            }
            _ => {}
        }
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Compared(id, mut compared) => {
                if id == self.id {
                    let found = std::mem::take(&mut compared.found);
                    self.compared = compared;
                    if !found.is_empty() {
                        self.found.extend(found);
                        self.table.set(self.found.clone(), shared.now);
                    }
                }
                None
            }
            other => Some(other),
        }
    }
}
