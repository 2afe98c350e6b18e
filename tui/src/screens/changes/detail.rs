//! One change in full: its key, its revision, and the value before and after it line by line.

use super::view::time;
use crate::cluster::shared::{MASKED, Shared};
use crate::keymap::action::Action;
use crate::messages::change_feed::{Excerpt, ValueChange};
use crate::values::{Document, Form};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use text::diff::{self, Line};

/// Lines above the values.
pub const HEAD_LINES: usize = 4;

/// Lines of a value that are compared.
const LINES_MOST: usize = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Both,
    Old,
    New,
}

#[derive(Clone, Debug)]
pub struct Detail {
    change: ValueChange,
    unix_ms: Option<u64>,
    lines: Vec<(Side, Vec<Piece>)>,
    /// The width that the lines were written for.
    columns: usize,
    scroll: usize,
}

impl Detail {
    pub fn new(change: &ValueChange, unix_ms: Option<u64>) -> Self {
        Self { change: change.clone(), unix_ms, lines: Vec::new(), columns: 0, scroll: 0 }
    }

    pub fn key(&self) -> &[u8] {
        &self.change.meta.key
    }

    /// Writes the lines for this width.
    pub fn lay_out(&mut self, columns: usize) {
        if self.columns == columns {
            return;
        }
        self.columns = columns;
        let lines = |value: &Option<Excerpt>| match value {
            Some(it) => {
                let mut document =
                    Document::new(&it.bytes, Form::Decoded, columns.saturating_sub(2));
                document.load(LINES_MOST);
                document.rows().to_vec()
            }
            None => Vec::new(),
        };
        self.lines = compare(&lines(&self.change.old), &lines(&self.change.new));
    }

    pub fn scroll(&mut self, action: Action, height: usize) {
        let most = self.lines.len().saturating_sub(height);
        let page = height.max(1);
        self.scroll = match action {
            Action::Up => self.scroll.saturating_sub(1),
            Action::Down => self.scroll + 1,
            Action::PageUp => self.scroll.saturating_sub(page),
            Action::PageDown => self.scroll + page,
            Action::First => 0,
            Action::Last => most,
            _ => self.scroll,
        }
        .min(most);
    }

    pub fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
        let revision = text::number(self.change.meta.mod_revision.max(0) as u64);
        let title = [(Tone::Title, format!("Change at revision {revision}"))];
        let inner = canvas.frame(area, &title, true);
        canvas.hit(area, Hit::Pane);
        let room = inner.width.saturating_sub(2);
        let lines = self.lines.iter().skip(self.scroll).map(|(side, line)| {
            let (tone, sign) = match side {
                Side::Both => (Tone::Dim, "  "),
                Side::Old => (Tone::Bad, "- "),
                Side::New => (Tone::Good, "+ "),
            };
            let sign = (tone, sign.to_owned());
            let text = |(own, text): &Piece| match side {
                Side::Both => (*own, text.clone()),
                Side::Old | Side::New => (tone, text.clone()),
            };
            [sign].into_iter().chain(line.iter().map(text)).collect::<Vec<Piece>>()
        });
        let mask = shared.masks(self.key()).then(|| vec![(Tone::Dim, MASKED.to_owned())]);
        let lines = lines.take(if mask.is_some() { 0 } else { usize::MAX });
        let all = self.head(shared).into_iter().chain(mask).chain(lines);
        for (row, pieces) in all.take(usize::from(inner.height)).enumerate() {
            canvas.line(inner.x + 1, inner.y + row as u16, room, &pieces);
        }
    }

    /// Key, kind, time, version and what is known of the values.
    fn head(&self, shared: &Shared) -> [Vec<Piece>; HEAD_LINES] {
        let change = &self.change;
        let dim = |text: String| (Tone::Dim, text);
        let kind = match (change.deleted, change.meta.version) {
            (true, _) => "deleted",
            (false, 1) => "created",
            (false, _) => "put",
        };
        let when = match self.unix_ms {
            Some(_) => format!(" at {}", time(self.unix_ms, shared)),
            None => " before this screen was opened".to_owned(),
        };
        let mut facts = vec![(Tone::Text, kind.to_owned()), dim(when)];
        if !change.deleted {
            facts.push(dim(format!("  version {}", change.meta.version)));
        }
        let lease = if change.deleted { change.old_lease } else { change.meta.lease };
        if lease != 0 {
            facts.push(dim(format!("  lease {}", text::lease_id(lease))));
        }
        let size = |value: &Option<Excerpt>| match value {
            Some(value) => text::size(value.size as i64),
            None => "none".to_owned(),
        };
        let mut sizes = vec![dim(format!("value {} → {}", size(&change.old), size(&change.new)))];
        if change.old.is_none() && (change.deleted || change.meta.version > 1) {
            sizes = vec![(Tone::Warn, "the old value was not read".to_owned())];
        }
        if [&change.old, &change.new].into_iter().flatten().any(Excerpt::is_cut) {
            sizes.push((Tone::Warn, "  only the beginning is compared".to_owned()));
        }
        [vec![(Tone::Title, text::escape(&change.meta.key))], facts, sizes, Vec::new()]
    }
}

/// The lines of both values: those that both have once, the others by side.
fn compare(old: &[Vec<Piece>], new: &[Vec<Piece>]) -> Vec<(Side, Vec<Piece>)> {
    let side = |line| match line {
        Line::Same { new: at, .. } => (Side::Both, new[at].clone()),
        Line::Removed(at) => (Side::Old, old[at].clone()),
        Line::Added(at) => (Side::New, new[at].clone()),
    };
    diff::compare(old, new).into_iter().map(side).collect()
}
