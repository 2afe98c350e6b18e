//! Draws the page Space: the totals, the names of the lists, and one of them.

use super::{Listing, SpaceScreen};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::table::{Column, Look, Row};
use crate::widgets::theme::Tone;
use operations::space::{Entry, EntryKind, History, Space, Usage};
use ratatui::layout::Rect;

const BAR_WIDTH: f64 = 10.0;

#[derive(Debug)]
pub struct SpaceLine {
    pub entry: Entry,
    name: String,
    /// What its share is of.
    whole: Usage,
    history: History,
}

impl SpaceLine {
    fn of_history(&self, number: u64) -> Option<i64> {
        (self.history != History::Unknown).then_some(number as i64)
    }

    /// An estimate has a tilde.
    fn history_cell(&self, number: u64, text: String) -> (Tone, String) {
        let tone = if number == 0 { Tone::Dim } else { Tone::Text };
        (tone, if self.history == History::Estimated { format!("~{text}") } else { text })
    }

    /// `■` for present versions, `□` for history. Full blocks would look empty on a reversed row.
    fn bar(&self) -> String {
        let cells =
            |bytes: u64| (bytes as f64 * BAR_WIDTH / self.whole.total().max(1) as f64).round();
        let (now, all) = (cells(self.entry.usage.bytes), cells(self.entry.usage.total()));
        let parts = [("■", now), ("□", all - now), ("·", BAR_WIDTH - all)];
        let bar: String = parts.iter().map(|(cell, count)| cell.repeat(*count as usize)).collect();
        format!("{:.1} % {bar}", self.entry.usage.percent_of(&self.whole))
    }
}

impl Row for SpaceLine {
    type Id = (EntryKind, Vec<u8>);

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::size("TOTAL", |it| Some(it.entry.usage.total() as i64)),
        Column::<Self>::number("SHARE", |it| Some(it.entry.usage.percent_of(&it.whole) as i64))
            .cell(|it| (Tone::Accent, it.bar()))
            .priority(2),
        Column::<Self>::size("PRESENT", |it| Some(it.entry.usage.bytes as i64)).priority(4),
        Column::<Self>::size("HISTORY", |it| it.of_history(it.entry.usage.history_bytes))
            .cell(|it| {
                let bytes = it.entry.usage.history_bytes;
                it.history_cell(bytes, text::size(bytes as i64))
            })
            .priority(1),
        Column::<Self>::number("KEYS", |it| Some(it.entry.usage.keys as i64)).priority(1),
        Column::<Self>::number("OLD VERSIONS", |it| it.of_history(it.entry.usage.old_versions))
            .cell(|it| {
                let versions = it.entry.usage.old_versions;
                it.history_cell(versions, text::number(versions))
            })
            .priority(3),
        Column::<Self>::text("NAME", |it| it.name.as_str().into()).flexible(24).keeping_end().cell(
            |it| {
                let tone = match it.entry.kind {
                    EntryKind::Prefix => Tone::Title,
                    EntryKind::Key => Tone::Text,
                    EntryKind::Rest => Tone::Dim,
                };
                (tone, it.name.clone())
            },
        ),
    ];

    fn id(&self) -> Self::Id {
        (self.entry.kind, self.entry.name.clone())
    }
}

/// The rows of a list.
pub fn lines(space: &Space, listing: Listing, directory: &Entry) -> Vec<SpaceLine> {
    let (whole, skipped) = match listing {
        Listing::Prefixes => (directory.usage, directory.name.len()),
        _ => (space.root.usage, 0),
    };
    let line = |entry: &Entry| SpaceLine {
        name: entry.label(skipped),
        entry: entry.alone(),
        whole,
        history: space.history,
    };
    match listing {
        Listing::Prefixes => {
            let rest = directory.rest(directory.children.len());
            directory.children.iter().chain(&rest).map(line).collect()
        }
        Listing::Resources => (space.resources.iter())
            .map(|it| {
                let entry = Entry { name: it.prefix.clone(), usage: it.usage, ..Entry::default() };
                SpaceLine { name: it.name.clone(), ..line(&entry) }
            })
            .collect(),
        Listing::Largest => space.largest.iter().map(line).collect(),
        Listing::Hottest => space.hottest.iter().map(line).collect(),
    }
}

fn name(listing: Listing) -> &'static str {
    match listing {
        Listing::Prefixes => "Prefixes",
        Listing::Resources => "Kubernetes",
        Listing::Largest => "Largest keys",
        Listing::Hottest => "Hottest keys",
    }
}

/// The lines above the list: at most half of the page.
fn head(screen: &SpaceScreen, shared: &Shared) -> Vec<Vec<Piece>> {
    let body = layout::frame(shared.size).body;
    let Some(measured) = screen.shown() else { return Vec::new() };
    let mut lines = Vec::new();
    for (level, sentence) in measured.space.summary() {
        let parts = text::wrap(&sentence, usize::from(body.width).saturating_sub(2));
        lines.extend(parts.into_iter().map(|part| vec![(level.into(), format!(" {part}"))]));
    }
    lines.truncate(usize::from(body.height / 2));
    let tab = |listing: Listing| {
        let tone = if listing == screen.listing { Tone::TabOn } else { Tone::Text };
        (tone, format!(" {} ", name(listing)))
    };
    lines.push(screen.listings().into_iter().map(tab).collect());
    lines
}

pub fn list_area(screen: &SpaceScreen, shared: &Shared) -> Rect {
    let body = layout::frame(shared.size).body;
    let above = (head(screen, shared).len() as u16).min(body.height);
    Rect { y: body.y + above, height: body.height - above, ..body }
}

pub fn draw(screen: &SpaceScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    for (y, pieces) in (body.y..body.bottom()).zip(head(screen, shared)) {
        canvas.line(body.x, y, body.width, &pieces);
    }
    let history = screen.shown().map(|it| it.space.history);
    let empty = match (&screen.measuring, &screen.failure, screen.listing) {
        (Some((_, progress)), ..) => format!("{progress}   esc stops it"),
        (_, Some(failure), _) => format!("not measured: {failure}; ctrl-r tries again"),
        _ if history.is_none() => "not measured: ctrl-r measures".to_owned(),
        (.., Listing::Hottest) if history == Some(History::Unknown) => "unknown".to_owned(),
        (.., Listing::Hottest) => "no old version of any key was found".to_owned(),
        _ => "no keys were found here".to_owned(),
    };
    let title = match screen.listing {
        Listing::Prefixes if screen.directory.is_empty() => "All keys".to_owned(),
        Listing::Prefixes => text::escape(&screen.directory),
        listing => name(listing).to_owned(),
    };
    let age = |at| format!(" · measured {} ago", text::duration(shared.now.since(at) / 1_000));
    let note = screen.shown().map(|it| (Tone::Dim, age(it.at))).into_iter().collect();
    let look = Look { title: &title, note, empty: &empty, ..Look::default() };
    screen.table.draw(canvas, list_area(screen, shared), &look, shared.now);
}
