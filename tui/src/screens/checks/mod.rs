//! The page Checks: the whole assessment, as `check` prints it.
//!
//! Invariant: nothing is cut; what does not fit is scrolled to.

#[cfg(test)]
pub mod tests;

use operations::assessment::Severity;

use super::Screen;
use crate::cluster::assessed::Assessed;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox, next_step};
use crate::keymap::action::Action;
use crate::widgets::canvas::{Canvas, Piece, paragraphs};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;

#[derive(Debug, Default)]
pub struct ChecksScreen {
    /// Its cursor is the first line that is shown.
    scroll: List,
}

pub fn severity_style(severity: Severity) -> (Tone, &'static str) {
    match severity {
        Severity::Ok => (Tone::Good, "✓"),
        Severity::Unknown => (Tone::Warn, "?"),
        Severity::Warning => (Tone::Warn, "▲"),
        Severity::Critical => (Tone::Bad, "✗"),
    }
}

fn lines(shared: &Shared) -> Vec<Piece> {
    let width = usize::from(shared.size.0).saturating_sub(4);
    let Some(Assessed { assessment, .. }) = &shared.assessed else {
        return paragraphs(
            &[(Tone::Dim, "checking … (after any plan or drill that runs)".to_owned())],
            width,
        );
    };
    let status = assessment.status();
    let mut advice = vec![(
        severity_style(status).0,
        format!("{} {}: {}", status.label(), shared.session.title, assessment.headline()),
    )];
    if let Some((first, later)) = assessment.faults.split_first() {
        advice.push((Tone::Text, format!("cause: {}", first.why)));
        advice.push((Tone::Accent, format!("next: {}", next_step::text(first))));
        advice.extend(later.iter().map(|fault| (Tone::Text, format!("later: {}", fault.why))));
    }
    advice.extend(assessment.notes.iter().map(|note| (Tone::Text, format!("note: {note}"))));
    let mut lines = paragraphs(&advice, width);
    lines.push((Tone::Text, String::new()));
    for finding in &assessment.findings {
        let (tone, glyph) =
            if finding.is_remark { (Tone::Dim, "·") } else { severity_style(finding.severity) };
        let mut head = format!("{glyph} {}", finding.check.name());
        for part in text::wrap(&finding.text, width.saturating_sub(16)) {
            lines.push((tone, format!("{:<16}{part}", std::mem::take(&mut head))));
        }
    }
    lines
}

fn rows(shared: &Shared) -> usize {
    layout::inner_rows(layout::frame(shared.size).body)
}

fn hidden_lines(shared: &Shared) -> usize {
    lines(shared).len().saturating_sub(rows(shared))
}

impl Screen for ChecksScreen {
    fn title(&self) -> &'static str {
        "Checks"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "all checks"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        shared.session.file.as_ref().map(|_| "a snapshot file has no members to check".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        let mut title = vec![(Tone::Title, "Checks".to_owned())];
        if let Some(assessed) = &shared.assessed {
            title.push((
                Tone::Dim,
                format!(" of {}", text::clock(assessed.at.unix_ms, shared.session.utc_offset_s)),
            ));
            title.extend(
                assessed.is_outdated.then(|| (Tone::Warn, " · checking again …".to_owned())),
            );
        }
        let hidden = hidden_lines(shared);
        title.extend((self.scroll.cursor < hidden).then(|| (Tone::Dim, " ↓ more".to_owned())));
        let inner = canvas.frame(layout::frame(shared.size).body, &title, true);
        canvas.lines(inner, &lines(shared)[self.scroll.cursor.min(hidden)..]);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        shared
            .fault()
            .map(|_| Action::NextStep)
            .into_iter()
            .chain([Action::CheckAgain, Action::Back, Action::Down])
            .collect()
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Back => out.run(Command::Return),
            Action::Refresh => out.run(Command::Act(Action::CheckAgain)),
            _ => {
                self.scroll.act(action, hidden_lines(shared) + 1, rows(shared));
            }
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll.step(lines.into(), hidden_lines(shared) + 1);
    }

    fn opened(&mut self, _shared: &Shared, _out: &mut Outbox) {
        self.scroll.cursor = 0;
    }
}
