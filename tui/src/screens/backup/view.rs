//! Draws the page Backup.

use super::{BackupScreen, State, sources};
use crate::cluster::shared::Shared;
use crate::messages::snapshot::SaveStep;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::cluster::member_row::MemberRow;
use protocol::Role;
use ratatui::layout::Rect;

/// Members that are visible at once.
const MEMBERS_SHOWN: usize = 5;

pub fn draw(screen: &BackupScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let title = format!("Save a snapshot of {}", shared.session.title);
    let inner = canvas.frame(body, &[(Tone::Title, title)], true);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let sources = sources(shared);
    canvas.put(inner.x, inner.y, inner.width, "from", Tone::Dim);
    let rows = sources.len().clamp(1, MEMBERS_SHOWN) as u16;
    let list = Rect { x: inner.x + 6, width: inner.width.saturating_sub(6), height: rows, ..inner }
        .intersection(inner);
    if sources.is_empty() {
        let text = "no member is reachable";
        canvas.put(list.x, list.y, list.width, text, Tone::Warn);
    }
    screen.members.draw(canvas, list, sources.len(), Hit::Row, |canvas, line, index| {
        let is_chosen = index == screen.members.cursor;
        canvas.line(line.x, line.y, line.width, &source(&sources[index], is_chosen));
    });
    let mut y = inner.y + rows;
    canvas.put(inner.x, y, inner.width, "to", Tone::Dim);
    canvas.put(inner.x + 6, y, inner.width.saturating_sub(6), &screen.file, Tone::Text);
    y += 2;
    let chosen = sources.get(screen.members.cursor);
    for (tone, line) in lines(screen, shared, chosen) {
        for part in text::wrap(&line, usize::from(inner.width)) {
            if y < inner.bottom() {
                canvas.put(inner.x, y, inner.width, &part, tone);
            }
            y += 1;
        }
    }
}

fn source(row: &MemberRow, is_chosen: bool) -> Vec<Piece> {
    let (tone, role) = match row.role {
        Role::Leader => (Tone::Accent, "★ leader"),
        _ => (Tone::Text, "· follower"),
    };
    let size = row.status.as_ref().map_or(0, |status| status.db_size);
    vec![
        (Tone::Accent, if is_chosen { "▸ " } else { "  " }.to_owned()),
        (Tone::Title, format!("{:<12} ", text::fit(&row.name, 12))),
        (tone, format!("{role:<11}")),
        (Tone::Text, format!("{:>10}", text::size(size))),
    ]
}

/// What happens, or has happened.
fn lines(screen: &BackupScreen, shared: &Shared, chosen: Option<&MemberRow>) -> Vec<Piece> {
    match &screen.state {
        State::Ready => {
            let effect = match chosen.map(|row| row.role) {
                _ if shared.cluster.leader().is_none() => {
                    "There is no leader, so this member may lack recent writes."
                }
                Some(Role::Leader) => {
                    "The leader sends all its data, which can slow down writes. A follower is the \
                     better choice."
                }
                _ => "The member sends all its data. Clients are not affected.",
            };
            let file = "The file is verified before it gets its name, and never replaces another.";
            vec![(Tone::Text, effect.to_owned()), (Tone::Dim, file.to_owned())]
        }
        State::Saving(since, step) => {
            let seconds = text::duration(shared.now.since(*since) / 1_000);
            vec![(Tone::Accent, format!("{}  {seconds}", describe(*step)))]
        }
        State::Saved(saved) => vec![
            (Tone::Good, format!("✓ saved and verified: {}", saved.file.display())),
            (
                Tone::Text,
                format!(
                    "revision {}, {}, {}",
                    text::number(saved.revision.max(0) as u64),
                    text::count(usize::try_from(saved.keys).unwrap_or(usize::MAX), "key"),
                    text::size(i64::try_from(saved.bytes).unwrap_or(i64::MAX)),
                ),
            ),
            (
                Tone::Warn,
                if shared.cluster.has_v2_keys { client::v2::SNAPSHOT_WARNING } else { "" }
                    .to_owned(),
            ),
            (Tone::Text, "Press enter to see its keys, and q there to come back.".to_owned()),
        ],
        State::Failed(why) => vec![
            (Tone::Bad, format!("✗ nothing was saved: {why}")),
            (Tone::Text, "enter tries again.".to_owned()),
        ],
    }
}

fn describe(step: SaveStep) -> String {
    let size = |bytes: u64| text::size(i64::try_from(bytes).unwrap_or(i64::MAX));
    match step {
        SaveStep::Asked => "waiting for the member …".to_owned(),
        SaveStep::Receiving { bytes, total: Some(total) } => {
            let percent = (bytes * 100).checked_div(total).unwrap_or(0);
            format!("{} {} of {}", text::progress_bar(percent), size(bytes), size(total))
        }
        SaveStep::Receiving { bytes, total: None } => format!("{} received", size(bytes)),
        SaveStep::Verifying { percent } => {
            format!("{} reading it back", text::progress_bar(percent))
        }
    }
}
