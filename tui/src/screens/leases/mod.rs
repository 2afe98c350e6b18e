//! The screen Leases: all leases with the time they have left, and the locks, elections and
//! services that they are for.
//!
//! A member is asked about a lease when its row is visible, and about some others each second, so
//! that locks are found among them. There is one request at a time.

mod detail;
mod known;
mod purpose;
mod revoke;
mod row;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::leases::{LeaseFacts, LeaseQuery, LeaseRequest};
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use client::{Failure, FailureKind};
use detail::Detail;
use known::{Known, RevisionTimes};
use operations::time::Now;
use purpose::Kind;
use ratatui::layout::Rect;
use row::LeaseRow;
use std::collections::{HashMap, HashSet};
use text::order::Order as _;

/// The list of leases is read again after this time; that of many leases later.
const LIST_EVERY_MS: u64 = 3_000;
const LIST_MANY_EVERY_MS: u64 = 15_000;
const MANY: usize = 5_000;
/// The keys of visible leases are read again after this time.
const KEYS_EVERY_MS: u64 = 5_000;
/// Until then, the cursor stays on the first row unless the user moves it.
const SETTLED_AFTER_MS: u64 = 3_000;
/// The least time between two requests about visible leases.
const ASK_EVERY_MS: u64 = 300;
/// Leases that are not visible: how many are asked about each second, and in all unless there is a
/// filter.
const OTHERS_A_SECOND: usize = 100;
const OTHERS_MOST: usize = 5_000;
/// Keys that are read of a lease in the list, and of one that is opened.
const KEYS_LISTED: usize = 20;
const KEYS_OPENED: usize = 5_000;

#[derive(Debug, Default)]
pub struct LeasesScreen {
    /// All leases, in the order of the member's answer.
    leases: Vec<i64>,
    /// Whether the user may not list leases, and these are of the keys that the user may read.
    of_readable_keys: bool,
    known: HashMap<i64, Known>,
    /// Locks first.
    table: Table<LeaseRow>,
    /// When the leases were listed first, and where the cursor was put then.
    first_listed: Option<Now>,
    placed: Option<i64>,
    listing: Option<RequestId>,
    listed_at: Option<Now>,
    failure: Option<Failure>,
    asking: Option<RequestId>,
    asked_at: Option<Now>,
    /// The request to revoke leases, and which.
    revoking: Option<(RequestId, HashSet<i64>)>,
    detail: Option<Detail>,
    revisions: RevisionTimes,
    is_shown: bool,
}

impl LeasesScreen {
    fn read_list(&mut self, out: &mut Outbox) {
        if self.listing.is_none() {
            let id = out.next_id();
            self.listing = Some(id);
            out.send(Effect::Leases(id, LeaseRequest::List));
        }
    }

    /// Asks about the visible leases and, once a second, about some of the others.
    fn ask(&mut self, shared: &Shared, out: &mut Outbox, others: bool) {
        let now = shared.now;
        let is_early = !others && self.asked_at.is_some_and(|at| now.since(at) < ASK_EVERY_MS);
        if self.asking.is_some() || is_early {
            return;
        }
        let mut queries: Vec<LeaseQuery> = Vec::new();
        if let Some(detail) = &self.detail {
            let due = detail.is_due(now);
            queries
                .push(LeaseQuery { lease: detail.lease, keys: if due { KEYS_OPENED } else { 0 } });
        } else {
            let visible = self.table.visible(view::area(shared)).map(|row| row.lease);
            queries.extend(visible.filter_map(|lease| {
                let known = self.known.get(&lease);
                let is_fresh = known.is_some_and(|it| now.since(it.read_at) < KEYS_EVERY_MS);
                let keys = if is_fresh { 0 } else { KEYS_LISTED };
                (others || known.is_none()).then_some(LeaseQuery { lease, keys })
            }));
        }
        if others && (self.known.len() < OTHERS_MOST || !self.table.filter().is_empty()) {
            let asked: HashSet<i64> = queries.iter().map(|query| query.lease).collect();
            let unknown = |lease: &&i64| !self.known.contains_key(lease) && !asked.contains(lease);
            let rest = self.leases.iter().filter(unknown).take(OTHERS_A_SECOND);
            queries.extend(rest.map(|lease| LeaseQuery { lease: *lease, keys: KEYS_LISTED }));
        }
        if !queries.is_empty() {
            let id = out.next_id();
            (self.asking, self.asked_at) = (Some(id), Some(now));
            out.send(Effect::Leases(id, LeaseRequest::Examine(queries)));
        }
    }

    fn on_list(&mut self, now: Now, leases: Vec<i64>, of_readable_keys: bool) {
        let present: HashSet<i64> = leases.iter().copied().collect();
        self.forget(&self.known.keys().copied().filter(|it| !present.contains(it)).collect(), now);
        self.leases = leases;
        self.of_readable_keys = of_readable_keys;
        self.failure = None;
        self.fill(now);
    }

    /// Removes leases that have ended, also from the queues in which others wait behind them.
    fn forget(&mut self, ended: &HashSet<i64>, now: Now) {
        if ended.is_empty() {
            return;
        }
        self.leases.retain(|lease| !ended.contains(lease));
        self.known.retain(|lease, _| !ended.contains(lease));
        for (lease, known) in &mut self.known {
            if known::leave_queues(&mut known.contents, ended) {
                known.find_purpose(*lease, now);
            }
        }
        self.detail.iter_mut().for_each(|detail| detail.forget(ended));
    }

    fn on_facts(&mut self, now: Now, all: Vec<LeaseFacts>) {
        self.failure = None;
        let mut ended = HashSet::new();
        for facts in all {
            let lease = facts.lease;
            if let Some(detail) = self.detail.as_mut().filter(|detail| detail.lease == lease) {
                detail.update(&facts, now);
            }
            if facts.ttl_s < 0 {
                ended.insert(lease);
            } else if let Some(known) = self.known.get_mut(&lease) {
                known.update(facts, now);
            } else if let Some(known) = Known::new(facts, now) {
                self.known.insert(lease, known);
            }
        }
        self.forget(&ended, now);
        self.fill(now);
    }

    /// Fills the list, sorted by what the leases are for. Those that were not asked about come last.
    fn fill(&mut self, now: Now) {
        fn order<'a>((lease, known): &(&i64, &'a Known)) -> (Kind, &'a str, usize, i64) {
            (known.purpose.kind, &known.purpose.name, known.purpose.place, **lease)
        }
        let mut known: Vec<(&i64, &Known)> = self.known.iter().collect();
        known.order_by(|a, b| order(a).cmp(&order(b)));
        let unknown = self.leases.iter().filter(|lease| !self.known.contains_key(lease));
        let rows =
            known.into_iter().map(|(lease, it)| LeaseRow::new(*lease, it, &self.revisions, now));
        let rows = rows.chain(unknown.map(|lease| LeaseRow::unknown(*lease))).collect();
        let was_moved = self.table.current().map(|row| row.lease) != self.placed;
        self.table.set(rows, now);
        // Locks are recognised after they were listed, and move to the top then.
        let is_new = now.since(*self.first_listed.get_or_insert(now)) < SETTLED_AFTER_MS;
        let first = self.table.rows().first().map(|row| row.lease);
        if let (true, Some(first)) = (is_new && !was_moved && self.table.filter().is_empty(), first)
        {
            self.table.select(&first, now);
            self.placed = Some(first);
        }
    }

    fn open(&mut self, out: &mut Outbox) {
        if let Some(detail) = &self.detail {
            if let Some(key) = detail.current_key() {
                out.run(Command::ShowKeys(key));
            }
            return;
        }
        let lease = self.table.current().map(|row| row.lease);
        if let Some((lease, known)) = lease.and_then(|it| Some((it, self.known.get(&it)?))) {
            self.detail = Some(Detail::new(lease, known.contents.clone()));
        }
    }

    /// Asks whether to revoke, or to resign for, the marked leases, the one under the cursor, or in an
    /// opened lease the one of the client under the cursor.
    fn ask_to_end(&self, shared: &Shared, out: &mut Outbox, action: Action) {
        if let Some(refusal) = shared.session.write_refusal() {
            return out.notify(Tone::Warn, refusal);
        }
        let leases: Vec<i64> = match &self.detail {
            Some(detail) => vec![detail.current_lease()],
            None => self.table.chosen().into_iter().map(|row| row.lease).collect(),
        };
        let opened = self.detail.as_ref();
        let contents = |lease: &i64| {
            let opened = opened.filter(|detail| detail.lease == *lease).map(|it| &it.contents);
            let contents = opened.or_else(|| self.known.get(lease).map(|known| &known.contents));
            Some((*lease, contents?))
        };
        match leases.iter().map(contents).collect::<Option<Vec<_>>>() {
            Some(leases) if action == Action::Resign => match leases[..] {
                [(lease, it)] if let Some(ask) = revoke::resign_question(lease, it) => out.run(ask),
                _ => out.notify(Tone::Text, "choose the one lease that holds a lock or leads"),
            },
            Some(leases) if !leases.is_empty() => out.run(revoke::question(&leases)),
            Some(_) => {}
            None => out.notify(Tone::Text, "the keys have not been read yet"),
        }
    }

    /// Revokes leases: their keys are deleted.
    pub fn revoke(&mut self, out: &mut Outbox, leases: Vec<i64>) {
        let id = out.next_id();
        self.revoking = Some((id, leases.iter().copied().collect()));
        out.send(Effect::Leases(id, LeaseRequest::Revoke(leases)));
    }

    fn on_revoked(
        &mut self,
        out: &mut Outbox,
        now: Now,
        leases: &HashSet<i64>,
        outcome: Result<Reply, Failure>,
    ) {
        match outcome {
            Ok(_) => {
                out.notify(Tone::Good, format!("revoked {}", text::count(leases.len(), "lease")));
                self.forget(leases, now);
                self.fill(now);
            }
            Err(failure) => out.notify(Tone::Bad, revoke::failure(&failure)),
        }
        // Answers that are under way may be older than the revocation.
        (self.listing, self.asking) = (None, None);
        self.read_list(out);
        self.read_queues_again();
    }

    /// Clients that waited may have their locks now.
    fn read_queues_again(&mut self) {
        self.known.values_mut().for_each(|known| known.read_at = Now::default());
        if let Some(detail) = &mut self.detail {
            detail.read_again();
        }
    }
}

impl Screen for LeasesScreen {
    fn title(&self) -> &'static str {
        "Leases"
    }

    fn number(&self) -> Option<u8> {
        Some(4)
    }

    fn about(&self) -> &'static str {
        "locks, elections, services and other leases"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let mut hints = vec![Action::Open];
        if !shared.session.read_only {
            hints.extend([Action::Revoke, Action::Resign]);
        }
        hints.push(if self.detail.is_some() { Action::Back } else { Action::Filter });
        hints
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        let table: &mut dyn Tabular = &mut self.table;
        self.detail.is_none().then(|| (table, view::area(shared)))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Open => self.open(out),
            Action::Revoke | Action::Resign => self.ask_to_end(shared, out, action),
            Action::Back => self.detail = None,
            Action::Refresh => self.read_list(out),
            _ => {
                let height = layout::inner_rows(view::area(shared));
                if let Some(detail) = &mut self.detail {
                    detail.act(action, height);
                }
            }
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        if let (Hit::Row(index), Some(detail)) = (hit, &mut self.detail) {
            detail.list.cursor = index;
        }
    }

    fn wheel(&mut self, _shared: &Shared, _hit: Hit, lines: i32) {
        if let Some(detail) = &mut self.detail {
            detail.step(i64::from(lines));
        }
    }

    fn edited(&mut self, _title: &str) {
        self.read_queues_again();
    }

    fn opened(&mut self, _shared: &Shared, out: &mut Outbox) {
        self.read_list(out);
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Msg::Reply(id, outcome) = msg else {
            return Some(msg);
        };
        if self.listing == Some(id) {
            self.listing = None;
            self.listed_at = Some(shared.now);
            match outcome {
                Ok(Reply::Leases { leases, of_readable_keys }) => {
                    self.on_list(shared.now, leases, of_readable_keys);
                }
                Ok(_) => {}
                Err(failure) => self.failure = Some(failure),
            }
        } else if self.asking == Some(id) {
            self.asking = None;
            match outcome {
                Ok(Reply::LeaseFacts(facts)) => self.on_facts(shared.now, facts),
                Ok(_) => {}
                Err(failure) => self.failure = Some(failure),
            }
        } else if let Some((_, leases)) = self.revoking.take_if(|(waiting, _)| *waiting == id) {
            self.on_revoked(out, shared.now, &leases, outcome);
        } else {
            return Some(Msg::Reply(id, outcome));
        }
        None
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(revision) = shared.cluster.revision() {
            self.revisions.observe(revision, shared.now);
        }
        if !self.is_shown {
            return;
        }
        let many = self.leases.len() > MANY;
        let every = if many { LIST_MANY_EVERY_MS } else { LIST_EVERY_MS };
        if self.listed_at.is_none_or(|at| shared.now.since(at) >= every) {
            self.read_list(out);
        }
        self.ask(shared, out, true);
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        self.is_shown = is_shown;
        if !is_shown {
            return;
        }
        if let Some(detail) = &mut self.detail {
            detail.lay_out(layout::inner_rows(view::area(shared)));
        }
        let is_new = self.detail.as_ref().is_some_and(Detail::is_new);
        let is_unknown = |row: &LeaseRow| !self.known.contains_key(&row.lease);
        if is_new || self.table.visible(view::area(shared)).any(is_unknown) {
            self.ask(shared, out, false);
        }
    }

    fn entries(&self, _shared: &Shared) -> Vec<Entry> {
        let about = "show who holds a lock and who waits for it, and free it";
        vec![Entry::new("locks", about, Command::Show("Leases"))]
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        let visible_are_known =
            self.table.rows().iter().take(50).all(|it| self.known.contains_key(&it.lease));
        self.failure.is_some() || (self.listed_at.is_some() && visible_are_known)
    }

    fn ages(&self) -> bool {
        true
    }
}

/// Why there are no leases to show.
fn failure_text(failure: &Failure) -> String {
    match failure.kind {
        FailureKind::Denied => {
            "this user may not list leases: that takes the permission to read all their keys"
                .to_owned()
        }
        _ => format!("cannot read the leases: {}; trying again", failure.text),
    }
}
