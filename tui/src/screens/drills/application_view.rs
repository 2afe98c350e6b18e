//! Draws the application that uses the cluster during a drill: a line for each client, the state
//! outside the cluster, and the counts.

use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::theme::Tone;
use protocol::application::{ApplicationReport, ClientReport, ClientState};
use ratatui::layout::Rect;

/// The rows that it needs, with the frame.
pub fn height(report: &ApplicationReport, width: u16) -> u16 {
    let width = usize::from(width.saturating_sub(4)).max(1);
    let rows = lines(report, width).len() + 2;
    u16::try_from(rows).unwrap_or(u16::MAX)
}

pub fn draw(report: &ApplicationReport, canvas: &mut Canvas<'_>, area: Rect) {
    let title =
        [(Tone::Title, "Application ".to_owned()), (Tone::Accent, report.application.clone())];
    let inner = canvas.frame(area, &title, false);
    let width = inner.width.saturating_sub(2);
    let lines = lines(report, usize::from(width).max(1));
    for (row, pieces) in lines.iter().take(usize::from(inner.height)).enumerate() {
        canvas.line(inner.x + 1, inner.y + row as u16, width, pieces);
    }
}

fn lines(report: &ApplicationReport, width: usize) -> Vec<Vec<Piece>> {
    let names = report.clients.iter().map(|client| client.name.chars().count()).max().unwrap_or(0);
    let mut lines: Vec<Vec<Piece>> = Vec::new();
    // A broken promise comes first.
    if let Some(broken) = report.violations.first() {
        let rows = text::wrap(&format!("✗ {broken}"), width);
        lines.extend(rows.into_iter().map(|row| vec![(Tone::Bad, row)]));
    }
    lines.extend(report.clients.iter().map(|client| line(client, names)));
    if let Some(outside) = &report.outside {
        let rows = text::wrap(outside, width);
        lines.extend(rows.into_iter().map(|row| vec![(Tone::Text, row)]));
    }
    let rows = text::wrap(&report.counts(), width);
    lines.extend(rows.into_iter().map(|row| vec![(Tone::Dim, row)]));
    lines
}

fn line(client: &ClientReport, names: usize) -> Vec<Piece> {
    let (mark, tone, word) = match (client.state, client.active) {
        (ClientState::Paused, _) => ("▲", Tone::Warn, "paused: "),
        (ClientState::Crashed, _) => ("✗", Tone::Bad, "crashed"),
        (ClientState::Running, true) => ("●", Tone::Good, ""),
        (ClientState::Running, false) => ("◌", Tone::Dim, ""),
    };
    let text = if client.state == ClientState::Crashed { "" } else { client.text.as_str() };
    vec![
        (tone, format!("{mark} ")),
        (Tone::Title, format!("{:<names$}  ", client.name)),
        (tone, word.to_owned()),
        (Tone::Text, text.to_owned()),
    ]
}
