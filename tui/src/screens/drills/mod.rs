//! The screen Drills: the catalogue, the running drill, and its report.

mod application_view;
mod catalogue;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::operation::Operation;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::table::{Row, Table, Tabular};
use crate::widgets::theme::Tone;
use catalogue::DrillRow;
use protocol::ApplicationKind;
use protocol::DrillSummary;
use protocol::drill::Placement;
use ratatui::layout::Rect;

/// Lines that a page key scrolls.
const PAGE: i64 = 10;

#[derive(Debug, Default)]
pub struct DrillsScreen {
    pub pane: Pane,
    pub catalogue: Table<DrillRow>,
    /// The application that the next drill runs with, unless it has its own.
    pub application: Option<ApplicationKind>,
    /// Lines scrolled in the description, the events or the report.
    scroll: usize,
    /// The drill whose description is scrolled.
    described: Option<String>,
    /// The drill that ran after the last message.
    was_running: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pane {
    #[default]
    Catalogue,
    Run,
    Report,
}

impl DrillsScreen {
    /// The drill under the cursor.
    fn card<'a>(&self, shared: &'a Shared) -> Option<&'a DrillSummary> {
        shared.drills.card(&self.catalogue.current()?.id())
    }

    fn update_catalogue(&mut self, shared: &Shared) {
        let rows = catalogue::rows(&shared.drills);
        if rows != self.catalogue.rows() {
            self.catalogue.set(rows, shared.now);
        }
    }

    fn show(&mut self, pane: Pane) {
        self.pane = pane;
        self.scroll = 0;
    }

    /// Shows a drill: its report if it was the last to run, its run, or its description.
    pub fn show_drill(&mut self, shared: &Shared, id: &str) -> Result<(), String> {
        self.update_catalogue(shared);
        if !self.catalogue.select(&id.to_owned(), shared.now) {
            return Err(format!("unknown drill {id}"));
        }
        let runs = shared.drills.running.as_deref() == Some(id);
        let reported = shared.drills.report.as_ref().is_some_and(|report| report.id == id);
        self.show(match (runs, reported) {
            (true, _) => Pane::Run,
            (false, true) => Pane::Report,
            (false, false) => Pane::Catalogue,
        });
        Ok(())
    }

    /// Asks whether to run the drill under the cursor.
    pub fn offer(&self, shared: &Shared, out: &mut Outbox) {
        let Some(card) = self.card(shared) else { return };
        out.run(Command::Operate(Operation::Drill {
            id: card.id.clone(),
            application: self.application.filter(|_| card.application.is_none()),
            own_cluster: matches!(card.placement, Placement::OwnCluster(_)),
        }));
    }

    /// Chooses the next application; after the last one, none.
    fn next_application(&mut self) {
        let next = match self.application {
            None => 0,
            Some(kind) => {
                ApplicationKind::ALL.iter().position(|it| *it == kind).map_or(0, |at| at + 1)
            }
        };
        self.application = ApplicationKind::ALL.get(next).copied();
    }

    fn scroll(&mut self, shared: &Shared, lines: i64) {
        let most = view::scroll_most(self, shared) as i64;
        self.scroll = (self.scroll as i64).saturating_add(lines).clamp(0, most) as usize;
    }

    /// Shows the next pane that has content.
    fn next_pane(&mut self, shared: &Shared, back: bool) {
        let mut panes = vec![Pane::Catalogue];
        panes.extend(shared.drills.progress.as_ref().map(|_| Pane::Run));
        panes.extend(shared.drills.report.as_ref().map(|_| Pane::Report));
        let at = panes.iter().position(|pane| *pane == self.pane).unwrap_or(0);
        let by = if back { panes.len() - 1 } else { 1 };
        self.show(panes[(at + by) % panes.len()]);
    }
}

impl Screen for DrillsScreen {
    fn title(&self) -> &'static str {
        "Drills"
    }

    fn number(&self) -> Option<u8> {
        Some(9)
    }

    fn about(&self) -> &'static str {
        "the drills"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let present = shared.session.local && !shared.drills.catalogue.is_empty();
        let up = advice::first_up();
        (!present).then(|| format!("drills run on local clusters only ({up})"))
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let mut hints = match (&shared.drills.running, self.pane) {
            (Some(_), _) => vec![Action::StopDrill],
            (None, Pane::Catalogue) => vec![Action::Open, Action::Application, Action::Filter],
            (None, _) => vec![Action::Open],
        };
        hints.extend([Action::NextPane, Action::Back]);
        hints
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        let area = view::halves(shared.size).0;
        (self.pane == Pane::Catalogue).then_some((&mut self.catalogue, area))
    }

    fn pages_scroll_pane(&self) -> bool {
        true
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Open if self.pane == Pane::Catalogue => self.offer(shared, out),
            Action::Application => self.next_application(),
            Action::Up => self.scroll(shared, -1),
            Action::Down => self.scroll(shared, 1),
            Action::PageUp => self.scroll(shared, -PAGE),
            Action::PageDown => self.scroll(shared, PAGE),
            Action::First => self.scroll = 0,
            Action::Last => self.scroll(shared, i64::from(i32::MAX)),
            Action::Open if self.pane == Pane::Run && shared.drills.report.is_some() => {
                self.show(Pane::Report);
            }
            Action::NextPane => self.next_pane(shared, false),
            Action::PreviousPane => self.next_pane(shared, true),
            Action::Back => self.show(Pane::Catalogue),
            Action::Refresh => out.send(Effect::PollNow),
            _ => {}
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll(shared, i64::from(lines));
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, _is_shown: bool) {
        self.update_catalogue(shared);
        let current = self.catalogue.current().map(Row::id);
        if current != self.described {
            self.described = current;
            self.scroll = 0;
        }
        let running = &shared.drills.running;
        if running.is_some() && *running != self.was_running {
            self.show(Pane::Run);
        }
        if self.pane == Pane::Run && shared.drills.progress.is_none() {
            self.show(Pane::Catalogue);
        }
        self.was_running.clone_from(running);
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        let entry = |card: &DrillSummary| {
            let command = Command::OfferDrill(card.id.clone());
            Entry::new(format!("drill {}", card.id), card.hypothesis.clone(), command)
        };
        shared.drills.catalogue.iter().map(entry).collect()
    }
}

/// Symbol and colour of a verdict.
fn verdict_style(verdict: protocol::drill::Verdict) -> (&'static str, Tone) {
    use protocol::drill::Verdict;
    match verdict {
        Verdict::Pass => ("✓", Tone::Good),
        Verdict::Fail | Verdict::Unsafe => ("✗", Tone::Bad),
        Verdict::Aborted | Verdict::Skipped | Verdict::Unknown => ("▲", Tone::Warn),
    }
}
