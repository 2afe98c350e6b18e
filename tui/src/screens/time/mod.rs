//! The page Time: the writes, deletions and gaps of a backup store, and the choice of the time that is shown.
//!
//! Invariant: a session shows one restored state. Another time ends it, and the program starts the next.

pub mod axis;
#[cfg(test)]
pub mod tests;
pub mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{ClusterCommand, Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::AfterRestore;
use crate::widgets::canvas::Canvas;
use crate::widgets::layout;
use crate::widgets::table::Tabular;
use crate::widgets::theme::Tone;
use axis::Axis;
use operations::edits::{Comparison, EditRequest};
use protocol::time_axis::{PointKind, Removed};
use ratatui::layout::Rect;
use view::Line;

#[derive(Debug, Default)]
pub struct TimeScreen {
    axis: Axis,
    has_begun: bool,
}

impl TimeScreen {
    fn put_back(&self, shared: &Shared, out: &mut Outbox) {
        if let Some(Line { point, .. }) = self.axis.table.current()
            && let PointKind::BeforeDeletion { removed: Removed::Namespace(name), .. } = &point.kind
        {
            match shared.session.destination() {
                Ok(_) => out.run(Command::restore_namespace(
                    name,
                    format!("{}@{}", point.revision, point.timeline),
                )),
                Err(refusal) => out.notify(Tone::Warn, refusal),
            }
        } else {
            // The list of differences lets the user choose the keys.
            self.show(shared, out, AfterRestore::Compare);
        }
    }

    fn show(&self, shared: &Shared, out: &mut Outbox, next: AfterRestore) {
        let compare = next == AfterRestore::Compare;
        let (Some(Line { point, .. }), Some(store)) =
            (self.axis.table.current(), shared.session.store())
        else {
            return;
        };
        let is_shown = (point.timeline, point.revision) == (store.timeline, store.revision);
        match comparison(shared) {
            _ if matches!(point.kind, PointKind::Gap { .. }) => out.notify(
                Tone::Warn,
                "this time is not covered: choose a row before or after the gap",
            ),
            None if compare => out.notify(
                Tone::Warn,
                "there is no cluster to compare with: open the backup with --cluster",
            ),
            Some(comparison) if compare && is_shown => out.run(comparison),
            _ if is_shown => out.run(Command::Show("Keys")),
            _ => out.run(Command::Clusters(ClusterCommand::ShowTime {
                at: format!("{}@{}", point.revision, point.timeline),
                next,
            })),
        }
    }
}

fn comparison(shared: &Shared) -> Option<Command> {
    let cluster = shared.session.file.as_ref()?.cluster.clone()?;
    Some(Command::Compare(Comparison { cluster: Some(cluster), ..Comparison::default() }))
}

impl Screen for TimeScreen {
    fn title(&self) -> &'static str {
        "Time"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the time axis of a backup"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        shared
            .session
            .store()
            .is_none()
            .then(|| "only a backup store has a time axis: `:open` one".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(&self.axis, shared, canvas, layout::frame(shared.size).body);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![
            Action::Open,
            Action::NextDeletion,
            Action::Compare,
            Action::PutBack,
            Action::ZoomIn,
            Action::ZoomOut,
            Action::GoToTime,
            Action::Earlier,
            Action::Later,
            Action::Back,
        ]
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.axis.table, view::parts(layout::frame(shared.size).body).1))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Open => self.show(shared, out, AfterRestore::Keys),
            Action::Compare => self.show(shared, out, AfterRestore::Compare),
            Action::PutBack => self.put_back(shared, out),
            Action::GoToTime => out.prompt("time (03:12, 10 min ago) or revision: ", ""),
            Action::Back => out.run(Command::Show("Keys")),
            _ => self.axis.act(shared, out, action),
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, _is_shown: bool) {
        let Some(store) = shared.session.store() else { return };
        if self.axis.table.rows().is_empty() {
            self.axis.load(shared, &store.points, (store.timeline, store.revision));
        }
        if shared.cluster.revision().is_none() || std::mem::replace(&mut self.has_begun, true) {
            return;
        }
        match &store.next {
            AfterRestore::Keys => {}
            AfterRestore::Compare => {
                comparison(shared).into_iter().for_each(|command| out.run(command))
            }
            AfterRestore::PutBack(name) => out.run(Command::Edit(EditRequest::deleted_namespace(
                name,
                shared.session.destination().unwrap_or_default(),
            ))),
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        Vec::from_iter(shared.session.store().map(|_| {
            Entry::new("time", "show the time axis of this backup", Command::Show("Time"))
        }))
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let at = text.replace(',', "");
        shared.session.store().and_then(|it| it.syntax_error?(&at)).map_or(Ok(()), Err)?;
        out.run(Command::Clusters(ClusterCommand::ShowTime { at, next: AfterRestore::Keys }));
        Ok(())
    }
}
