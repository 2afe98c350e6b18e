//! The points in time of a backup store, with a cursor and a zoom.
//!
//! Invariant: the rows are the newest first, and a row's id is its place among them.

use protocol::time_axis::{Point, PointKind};
use text::order::Order as _;

use super::view::{Line, Scale};
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::keymap::action::Action;
use crate::widgets::table::Table;
use crate::widgets::theme::Tone;

#[derive(Debug, Default)]
pub struct Axis {
    pub table: Table<Line>,
    /// How often the shown time span is halved.
    pub zoom: u32,
}

impl Axis {
    fn select(&mut self, shared: &Shared, id: Option<usize>) {
        id.map(|id| self.table.select(&id, shared.now));
    }

    /// Puts the cursor on this timeline and revision.
    pub fn load(&mut self, shared: &Shared, points: &[Point], shown: (u64, i64)) {
        let lines = points.iter().rev().enumerate().map(|(id, it)| Line::new(id, it, shared));
        self.table.set(lines.collect(), shared.now);
        let is_shown = |it: &&Line| {
            (it.point.timeline, it.point.revision) <= shown
                && !matches!(it.point.kind, PointKind::Gap { .. })
        };
        self.select(shared, self.table.rows().iter().find(is_shown).map(|it| it.id));
    }

    /// Moves to the nearest point in another column of the axis.
    fn step(&mut self, shared: &Shared, back: bool) {
        let (Some(current), rows) = (self.table.current(), self.table.rows()) else { return };
        let scale = Scale::of(self, shared.size);
        let is_elsewhere =
            |it: &&Line| scale.column(it.point.unix_ms) != scale.column(current.point.unix_ms);
        let next = if back {
            rows[current.id..].iter().find(is_elsewhere)
        } else {
            rows[..current.id].iter().rfind(is_elsewhere)
        };
        self.select(shared, next.map(|it| it.id));
    }

    /// Moves to the largest deletion, and from one to the next smaller.
    fn next_deletion(&mut self, shared: &Shared, out: &mut Outbox) {
        let size = |it: &Line| {
            if let PointKind::BeforeDeletion { keys, .. } = it.point.kind {
                Some((keys, it.id))
            } else {
                None
            }
        };
        let mut all: Vec<_> = self.table.rows().iter().filter_map(size).collect();
        all.order_by_key(|it| std::cmp::Reverse(it.0));
        let current = self.table.current().and_then(size);
        match all.iter().skip_while(|it| Some(**it) != current).nth(1).or(all.first()) {
            Some((_, id)) => self.select(shared, Some(*id)),
            None => out.notify(Tone::Text, "this backup has no unusual deletion"),
        }
    }

    pub fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::ZoomIn => self.zoom += u32::from(Scale::of(self, shared.size).can_zoom_in()),
            Action::ZoomOut => self.zoom = self.zoom.saturating_sub(1),
            Action::Earlier | Action::Later => self.step(shared, action == Action::Earlier),
            Action::NextDeletion => self.next_deletion(shared, out),
            _ => {}
        }
    }
}
