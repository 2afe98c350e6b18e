//! The screen Changes: what changes in the cluster now, and which prefixes are written most.

mod detail;
mod history;
mod rates;
mod summary;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::change_feed::{FeedUpdate, ValueChange};
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
use client::key_range::{KeyRange, parent};
use detail::Detail;
use history::{ChangeHistory, RowKind};
use operations::time::Now;
use rates::{RateRow, WriteRates};

/// The feed goes on for this long when another screen is shown.
const FOLLOWED_HIDDEN_MS: u64 = 60_000;
/// When the screen is opened again, at most this many revisions are caught up on.
const CAUGHT_UP_MOST: i64 = 5_000;

/// The state of the watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Feed {
    /// It has not been opened, or has ended because another screen was shown for long.
    #[default]
    Off,
    Connecting,
    Live,
    Behind,
    Lost(String),
}

#[derive(Debug, Default)]
pub struct ChangesScreen {
    /// What the keys begin with.
    prefix: Vec<u8>,
    /// The ranges that are watched: more than one, or a part of the prefix, if the user may not
    /// read all of it.
    ranges: Vec<KeyRange>,
    feed: Feed,
    generation: u64,
    /// All changes up to this revision were received.
    revision: i64,
    old_values: bool,
    history: ChangeHistory,
    list: List,
    rates: WriteRates,
    heaviest: Vec<RateRow>,
    /// All changes together, of the same moment.
    total: RateRow,
    detail: Option<Detail>,
    /// Whether the open prompt asks for a prefix, and not for a filter.
    prompt_is_prefix: bool,
    shown_at: Now,
}

impl ChangesScreen {
    /// Shows the changes of the keys with a prefix.
    pub fn show_prefix(&mut self, shared: &Shared, out: &mut Outbox, prefix: Vec<u8>) {
        if self.prefix != prefix || self.feed == Feed::Off {
            *self = Self { prefix, ..Self::default() };
            self.follow(shared, out);
        }
    }

    /// Begins to watch, where the last watch ended.
    fn follow(&mut self, shared: &Shared, out: &mut Outbox) {
        let mut revision = if self.revision == 0 { 0 } else { self.revision + 1 };
        let now = shared.cluster.revision().unwrap_or(0);
        if revision > 0 && now - revision > CAUGHT_UP_MOST {
            self.gap(revision, now, "another screen was shown");
            revision = 0;
        }
        self.history.forget_after(self.revision);
        self.generation = out.next_id();
        self.feed = Feed::Connecting;
        self.rates = WriteRates::default();
        let (generation, prefix) = (self.generation, self.prefix.clone());
        out.send(Effect::FollowChanges { generation, prefix, revision });
    }

    fn gap(&mut self, from: i64, to: i64, why: &str) {
        let [from, to] = [from, to].map(|it| text::number(it.max(0) as u64));
        let text = format!("changes of the revisions {from} to {to} are missing: {why}");
        self.history.add(RowKind::Gap(text), None);
    }

    fn on_update(&mut self, shared: &Shared, update: FeedUpdate) {
        match update {
            FeedUpdate::Began { ranges, old_values } => {
                self.feed = Feed::Live;
                self.ranges = ranges;
                self.old_values = old_values;
            }
            FeedUpdate::Changes { revision, changes } => {
                self.revision = self.revision.max(revision);
                for change in changes {
                    self.add(shared, change);
                }
            }
            FeedUpdate::Compacted { from, to } => {
                self.gap(from, to, "they were compacted before they could be read");
            }
            FeedUpdate::Behind(true) => self.feed = Feed::Behind,
            FeedUpdate::Behind(false) => self.feed = Feed::Live,
            FeedUpdate::Lost(why) => self.feed = Feed::Lost(why),
        }
    }

    fn add(&mut self, shared: &Shared, change: ValueChange) {
        if change.live {
            let bytes = change.new.as_ref().map_or(0, |value| value.size);
            self.rates.add(&change.meta.key, bytes);
        }
        let at = change.live.then_some(shared.now.unix_ms);
        self.history.add(RowKind::Change(change), at);
    }

    /// Moves the cursor. The list stands still unless the cursor is on its newest row.
    fn navigate(&mut self, action: Action, page: usize) {
        let was_first = self.list.cursor == 0;
        if !self.list.act(action, self.history.len(), page) {
            return;
        }
        if self.list.cursor > 0 {
            self.history.pause();
        } else if was_first || action == Action::First {
            self.history.resume();
        }
    }

    fn toggle_pause(&mut self) {
        if self.history.is_paused() {
            self.history.resume();
            self.list.cursor = 0;
        } else {
            self.history.pause();
        }
    }

    fn current(&self) -> Option<&ValueChange> {
        match &self.history.newest().nth(self.list.cursor)?.kind {
            RowKind::Change(change) => Some(change),
            RowKind::Gap(_) => None,
        }
    }

    /// Shows the whole change under the cursor.
    fn open(&mut self) {
        let Some(row) = self.history.newest().nth(self.list.cursor) else { return };
        if let RowKind::Change(change) = &row.kind {
            self.detail = Some(Detail::new(change, row.unix_ms));
            self.history.pause();
        }
    }

    /// Removes the filter, then the pause, then the prefix.
    fn go_back(&mut self, shared: &Shared, out: &mut Outbox) {
        if !self.history.filter().is_empty() {
            self.history.set_filter("");
            self.list.cursor = 0;
        } else if self.history.is_paused() {
            self.toggle_pause();
        } else if !self.prefix.is_empty() {
            self.show_prefix(shared, out, Vec::new());
        }
    }

    fn act_on_detail(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let Some(detail) = &mut self.detail else { return };
        match action {
            Action::Back | Action::Close => self.detail = None,
            Action::Open => out.run(Command::ShowKeys(detail.key().to_vec())),
            _ => detail.scroll(action, view::parts(shared.size).detail_lines()),
        }
    }

    fn set_filter(&mut self, filter: &str) {
        self.history.set_filter(filter);
        self.list.cursor = 0;
    }
}

impl Screen for ChangesScreen {
    fn title(&self) -> &'static str {
        "Changes"
    }

    fn number(&self) -> Option<u8> {
        Some(3)
    }

    fn about(&self) -> &'static str {
        "what changes now, and who writes most"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "a snapshot file does not change; H on a key shows its history".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        match self.detail {
            Some(_) => vec![Action::Open, Action::Back],
            None => vec![
                Action::Open,
                Action::Hold,
                Action::Filter,
                Action::Changes,
                Action::Jump,
                Action::Back,
            ],
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        if self.detail.is_some() {
            return self.act_on_detail(shared, out, action);
        }
        match action {
            Action::Open => self.open(),
            Action::Hold => self.toggle_pause(),
            Action::Back => self.go_back(shared, out),
            Action::Filter => {
                self.prompt_is_prefix = false;
                out.prompt("show changes whose key or value has: ", self.history.filter());
            }
            Action::Jump => {
                self.prompt_is_prefix = true;
                let prefix = text::escape(&self.prefix);
                out.prompt_replacing("show changes of keys that begin with: ", &prefix);
            }
            Action::Changes => {
                if let Some(change) = self.current() {
                    let prefix = parent(&change.meta.key).to_vec();
                    self.show_prefix(shared, out, prefix);
                }
            }
            Action::Parent => {
                let prefix = parent(&self.prefix).to_vec();
                self.show_prefix(shared, out, prefix);
            }
            Action::Refresh => {
                self.revision = 0;
                let prefix = std::mem::take(&mut self.prefix);
                self.feed = Feed::Off;
                self.show_prefix(shared, out, prefix);
            }
            _ => self.navigate(action, view::parts(shared.size).list_rows()),
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        let Hit::Row(index) = hit else { return };
        if self.detail.is_some() {
            return;
        }
        if self.list.cursor == index {
            return self.open();
        }
        self.history.pause();
        self.list.cursor = index;
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        let action = if lines < 0 { Action::Up } else { Action::Down };
        for _ in 0..lines.unsigned_abs() {
            match &mut self.detail {
                Some(detail) => detail.scroll(action, view::parts(shared.size).detail_lines()),
                None => self.navigate(action, 1),
            }
        }
    }

    fn opened(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.feed == Feed::Off {
            self.follow(shared, out);
        }
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::ChangeFeed { generation, update } => {
                if generation == self.generation {
                    self.on_update(shared, update);
                }
                None
            }
            other => Some(other),
        }
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.feed == Feed::Off {
            return;
        }
        self.rates.pass_time(shared.now.mono_ms);
        self.total = self.rates.total();
        self.heaviest = self.rates.heaviest(view::parts(shared.size).rate_rows());
        if shared.now.since(self.shown_at) > FOLLOWED_HIDDEN_MS {
            self.feed = Feed::Off;
            out.send(Effect::UnfollowChanges);
        }
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, is_shown: bool) {
        if is_shown {
            self.shown_at = shared.now;
            let parts = view::parts(shared.size);
            if let Some(detail) = &mut self.detail {
                detail.lay_out(parts.detail_columns());
            }
            let rows = parts.list_rows();
            self.list.follow_cursor(self.history.len(), rows);
            self.history.summarize(self.list.offset, rows);
        }
    }

    fn typed(&self, _shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        if !matches!(word, "changes" | "watch") {
            return None;
        }
        let about = "show the changes of keys with this prefix";
        Some(match text::unescape(argument) {
            Ok(prefix) => {
                Entry::new(format!("{word} {argument}"), about, Command::ShowChanges(prefix))
            }
            Err(problem) => Entry::new(format!("{word} {argument}"), about, Command::Nothing)
                .refused(Some(problem)),
        })
    }

    fn prompt_changed(&mut self, text: &str) {
        if !self.prompt_is_prefix {
            self.set_filter(text);
        }
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        if self.prompt_is_prefix {
            self.show_prefix(shared, out, text::unescape(text)?);
        } else {
            self.set_filter(text);
        }
        Ok(())
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        !matches!(self.feed, Feed::Off | Feed::Connecting) && !self.history.is_empty()
    }
}
