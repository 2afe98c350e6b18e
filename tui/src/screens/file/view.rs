//! Draws the page File.

use super::{FileScreen, State};
use crate::cluster::shared::Shared;
use crate::messages::snapshot::OpenStep;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

pub fn draw(screen: &FileScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let title = [(Tone::Title, "Open a snapshot file".to_owned())];
    let inner = canvas.frame(body, &title, true);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let mut y = inner.y;
    for (tone, line) in lines(screen, shared) {
        for part in text::wrap(&line, usize::from(inner.width)) {
            if y < inner.bottom() {
                canvas.put(inner.x, y, inner.width, &part, tone);
            }
            y += 1;
        }
    }
}

fn lines(screen: &FileScreen, shared: &Shared) -> Vec<Piece> {
    let name = (Tone::Title, screen.name());
    let gap = (Tone::Text, String::new());
    let kinds = "A file of `etcdctl snapshot save`, the database member/snap/db of an etcd, or its data \
                 directory. It is only read.";
    match &screen.state {
        State::Unnamed => vec![(Tone::Text, kinds.to_owned())],
        State::Opening(since, step) => {
            let seconds = text::duration(shared.now.since(*since) / 1_000);
            let meanwhile = match shared.session.has_cluster() {
                true => {
                    format!("{} stays connected: you can continue there.", shared.session.title)
                }
                false => String::new(),
            };
            vec![
                name,
                gap.clone(),
                (Tone::Accent, format!("{}  {seconds}", describe(*step))),
                gap,
                (Tone::Dim, meanwhile),
            ]
        }
        State::Ready { .. } => vec![name, gap, (Tone::Good, "✓ open: enter shows it".to_owned())],
        State::Failed(why) => vec![
            name,
            gap.clone(),
            (Tone::Bad, format!("✗ {why}")),
            gap,
            (Tone::Dim, kinds.to_owned()),
        ],
    }
}

fn describe(step: OpenStep) -> String {
    match step {
        OpenStep::Copying => "copying the file …".to_owned(),
        OpenStep::Reading { percent } => {
            format!("{} reading, {} %", text::progress_bar(percent), percent.min(100))
        }
        OpenStep::Loading => "loading the keys …".to_owned(),
    }
}
