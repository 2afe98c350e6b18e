//! An opened lease: the queues of its locks and elections, and all its keys.

use super::known::{Known, RevisionTimes, leave_queues};
use super::purpose::{Kind, kind};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::messages::leases::{Claim, LeaseContents, LeaseFacts, Queue};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use operations::time::Now;
use ratatui::layout::Rect;
use std::collections::HashSet;

/// The keys are read again after this time.
const KEYS_EVERY_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug)]
enum Row {
    /// The name of a lock or election, by its index.
    Queue(usize),
    /// A client in a queue.
    Claim(usize, usize),
    KeyCount,
    Key(usize),
}

#[derive(Clone, Debug)]
pub struct Detail {
    pub lease: i64,
    pub contents: LeaseContents,
    /// When all keys were read; `None` while only those of the list are known.
    read_at: Option<Now>,
    /// Whether it has been revoked or has expired.
    has_ended: bool,
    pub list: List,
    rows: Vec<Row>,
}

impl Detail {
    pub fn new(lease: i64, contents: LeaseContents) -> Self {
        let mut detail = Self {
            lease,
            contents,
            read_at: None,
            has_ended: false,
            list: List::default(),
            rows: Vec::new(),
        };
        detail.fill();
        detail
    }

    fn fill(&mut self) {
        self.rows.clear();
        for (index, queue) in self.contents.queues.iter().enumerate() {
            self.rows.push(Row::Queue(index));
            self.rows.extend((0..queue.claims.len()).map(|claim| Row::Claim(index, claim)));
        }
        self.rows.push(Row::KeyCount);
        self.rows.extend((0..self.contents.keys.len()).map(Row::Key));
    }

    pub fn is_new(&self) -> bool {
        self.read_at.is_none() && !self.has_ended
    }

    pub fn is_due(&self, now: Now) -> bool {
        self.read_at.is_none_or(|at| now.since(at) >= KEYS_EVERY_MS)
    }

    pub fn update(&mut self, facts: &LeaseFacts, now: Now) {
        self.has_ended = facts.ttl_s < 0;
        if let Some(contents) = &facts.contents {
            self.contents.clone_from(contents);
            self.read_at = Some(now);
            self.fill();
        }
    }

    /// These leases have ended, and their keys with them.
    pub fn forget(&mut self, ended: &HashSet<i64>) {
        leave_queues(&mut self.contents, ended);
        if ended.contains(&self.lease) {
            (self.has_ended, self.contents.key_count) = (true, 0);
            self.contents.keys.clear();
            // They are not read again.
            self.contents.queues.clear();
        }
        self.fill();
    }

    pub fn act(&mut self, action: Action, page: usize) {
        self.list.act(action, self.rows.len(), page);
    }

    /// Moves the cursor down, or up if negative.
    pub fn step(&mut self, lines: i64) {
        self.list.step(lines, self.rows.len());
    }

    /// Something has changed: its keys are read again soon.
    pub fn read_again(&mut self) {
        self.read_at = None;
    }

    pub fn lay_out(&mut self, height: usize) {
        self.list.follow_cursor(self.rows.len(), height);
    }

    fn claim(&self, queue: usize, claim: usize) -> Option<&Claim> {
        self.contents.queues.get(queue)?.claims.get(claim)
    }

    /// The lease of the client under the cursor, or the opened one.
    pub fn current_lease(&self) -> i64 {
        match self.rows.get(self.list.cursor) {
            Some(Row::Claim(queue, claim)) => {
                self.claim(*queue, *claim).map_or(self.lease, |claim| claim.meta.lease)
            }
            _ => self.lease,
        }
    }

    pub fn current_key(&self) -> Option<Vec<u8>> {
        match self.rows.get(self.list.cursor)? {
            Row::Queue(queue) => Some([&self.contents.queues.get(*queue)?.name[..], b"/"].concat()),
            Row::Claim(queue, claim) => Some(self.claim(*queue, *claim)?.meta.key.clone()),
            Row::Key(index) => self.contents.keys.get(*index).cloned(),
            Row::KeyCount => None,
        }
    }

    pub fn draw(
        &self,
        known: Option<&Known>,
        revisions: &RevisionTimes,
        shared: &Shared,
        canvas: &mut Canvas<'_>,
        area: Rect,
    ) {
        let mut title = vec![(Tone::Title, format!("Lease {}", text::lease_id(self.lease)))];
        match known.filter(|_| !self.has_ended) {
            Some(known) => title.push((Tone::Text, format!("  {}", time_left(known, shared.now)))),
            None => title.push((Tone::Warn, "  has expired or was revoked".to_owned())),
        }
        let inner = canvas.frame(area, &title, true);
        self.list.draw(canvas, inner, self.rows.len(), Hit::Row, |canvas, line, index| {
            let pieces = self.pieces(self.rows[index], revisions, shared.now);
            canvas.line(line.x + 1, line.y, line.width.saturating_sub(2), &pieces);
        });
    }

    fn pieces(&self, row: Row, revisions: &RevisionTimes, now: Now) -> Vec<Piece> {
        match row {
            Row::Queue(queue) => self.contents.queues.get(queue).map(heading).unwrap_or_default(),
            Row::Claim(queue, index) => {
                let lock = self.contents.queues.get(queue).is_some_and(|it| kind(it) == Kind::Lock);
                let Some(claim) = self.claim(queue, index) else {
                    return Vec::new();
                };
                claim_pieces(claim, index, lock, claim.meta.lease == self.lease, revisions, now)
            }
            Row::KeyCount if self.contents.is_denied => {
                vec![(Tone::Warn, "This user may not read its keys.".to_owned())]
            }
            Row::KeyCount => {
                let (count, shown) = (self.contents.key_count, self.contents.keys.len());
                let mut pieces = vec![(Tone::Title, text::count(count, "key"))];
                if shown < count {
                    pieces.push((Tone::Dim, format!(", the first {}", text::number(shown as u64))));
                }
                pieces
            }
            Row::Key(index) => {
                let key = self.contents.keys.get(index).map(|key| text::escape(key));
                vec![(Tone::Text, format!("  {}", key.unwrap_or_default()))]
            }
        }
    }
}

fn heading(queue: &Queue) -> Vec<Piece> {
    let (what, clients) = match kind(queue) {
        Kind::Lock => ("Lock", "client"),
        _ => ("Election", "candidate"),
    };
    let more = if queue.more { " or more" } else { "" };
    vec![
        (Tone::Title, format!("{what} {}", text::escape(&queue.name))),
        (Tone::Dim, format!("  {}{more}", text::count(queue.claims.len(), clients))),
    ]
}

fn claim_pieces(
    claim: &Claim,
    place: usize,
    is_lock: bool,
    is_own: bool,
    revisions: &RevisionTimes,
    now: Now,
) -> Vec<Piece> {
    let (tone, state) = match (place, is_lock) {
        (0, true) => (Tone::Good, "  holds it   ".to_owned()),
        (0, false) => (Tone::Good, "  leads      ".to_owned()),
        (_, true) => (Tone::Text, format!("  waits {place:<5}")),
        (_, false) => (Tone::Text, format!("  candidate {place:<2}")),
    };
    let mut pieces =
        vec![(tone, state), (Tone::Text, format!(" lease {}", text::lease_id(claim.meta.lease)))];
    if is_own {
        pieces.push((Tone::Accent, " (this one)".to_owned()));
    }
    match revisions.age(claim.meta.create_revision, now) {
        Some(age) => pieces.push((Tone::Dim, format!("  joined {age} ago"))),
        None => {
            pieces.push((Tone::Dim, format!("  joined at revision {}", claim.meta.create_revision)))
        }
    }
    if !claim.value.is_empty() {
        pieces.push((Tone::Text, format!("  {}", text::readable(&claim.value))));
    }
    pieces
}

/// `3s of 10s left, not renewed for 6s`
fn time_left(known: &Known, now: Now) -> String {
    let seconds = |seconds: i64| text::duration(seconds.max(0) as u64);
    let Some(left) = known.left_s(now) else { return "the time left is not known".to_owned() };
    let unrenewed = known.unrenewed_s().map(|it| format!(", not renewed for {}", seconds(it)));
    format!(
        "{} of {} left{}",
        seconds(left),
        seconds(known.granted_s),
        unrenewed.unwrap_or_default()
    )
}
