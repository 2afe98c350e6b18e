//! The page Space: what takes the space of the database, sorted and entered as in `ncdu`.
//!
//! One measurement of all keys serves every directory. Only where it has dropped the names of small
//! entries is a prefix measured again, and that result is kept beside it.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry as PaletteEntry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use client::Failure;
use operations::space::{CHILDREN_MAX, Entry, EntryKind, Progress, Space};
use operations::time::Now;
use ratatui::layout::Rect;
use view::SpaceLine;

/// An older measurement is made anew when the page is opened.
const VALID_FOR_MS: u64 = 5 * 60 * 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Listing {
    #[default]
    Prefixes,
    Resources,
    Largest,
    Hottest,
}

#[derive(Debug)]
struct Measured {
    space: Space,
    at: Now,
    /// Bytes that the cluster had in use then.
    in_use: i64,
}

#[derive(Debug, Default)]
pub struct SpaceScreen {
    /// Of all keys first, and then of ever longer prefixes.
    measured: Vec<Measured>,
    measuring: Option<(RequestId, Progress)>,
    failure: Option<Failure>,
    listing: Listing,
    /// The directory that is shown, or that is to be when it is measured.
    directory: Vec<u8>,
    table: Table<SpaceLine>,
}

fn in_use(shared: &Shared) -> i64 {
    shared.cluster.answers().map(|status| status.in_use_at_most()).max().unwrap_or(0)
}

impl SpaceScreen {
    /// Shows this prefix when the page is opened next.
    pub fn choose(&mut self, prefix: Vec<u8>) {
        (self.directory, self.listing) = (prefix, Listing::Prefixes);
    }

    fn measure(&mut self, out: &mut Outbox, prefix: Vec<u8>) {
        let id = out.next_id();
        (self.measuring, self.failure) = (Some((id, Progress::default())), None);
        out.send(Effect::MeasureSpace(id, prefix));
    }

    fn measure_all(&mut self, shared: &Shared, out: &mut Outbox) {
        self.measured.clear();
        self.fill(shared);
        self.measure(out, Vec::new());
    }

    fn stop(&mut self, out: &mut Outbox) {
        if self.measuring.take().is_some() {
            out.send(Effect::StopMeasuring);
        }
    }

    /// The measurement that the rows are of.
    fn shown(&self) -> Option<&Measured> {
        if self.listing == Listing::Prefixes { self.measured.last() } else { self.measured.first() }
    }

    fn current_directory(&self) -> Option<&Entry> {
        self.measured.last()?.space.root.path_to(&self.directory).pop()
    }

    /// The lists that have something to show.
    fn listings(&self) -> Vec<Listing> {
        let has_resources = self.measured.first().is_some_and(|it| !it.space.resources.is_empty());
        let all = [Listing::Prefixes, Listing::Resources, Listing::Largest, Listing::Hottest];
        all.into_iter().filter(|it| has_resources || *it != Listing::Resources).collect()
    }

    /// Shows a directory, and has it measured if its entries are not known.
    fn go_to(&mut self, shared: &Shared, out: &mut Outbox, prefix: Vec<u8>) {
        self.stop(out);
        self.measured.retain(|it| prefix.starts_with(&it.space.root.name));
        self.choose(prefix);
        let is_root = self.measured.last().is_some_and(|it| it.space.root.name == self.directory);
        let is_known = |it: &Entry| it.name == self.directory && !it.children.is_empty();
        if !is_root && !self.current_directory().is_some_and(is_known) {
            self.measure(out, self.directory.clone());
        }
        self.fill(shared);
    }

    /// Makes the rows anew, with the cursor on the first one.
    fn fill(&mut self, shared: &Shared) {
        let lines = match (self.shown(), self.current_directory(), &self.measuring) {
            (Some(measured), Some(directory), None) => {
                view::lines(&measured.space, self.listing, directory)
            }
            _ => Vec::new(),
        };
        self.table.replace(lines, shared.now);
    }

    fn open(&mut self, shared: &Shared, out: &mut Outbox) {
        let Some(entry) = self.table.current().map(|line| line.entry.clone()) else { return };
        match entry.kind {
            EntryKind::Prefix => self.go_to(shared, out, entry.name),
            EntryKind::Key if entry.usage.keys == 0 || entry.is_cut() => self.history(out),
            EntryKind::Key => out.run(Command::ShowKeys(entry.name)),
            EntryKind::Rest => {
                let listed = self.current_directory().map_or(0, |it| it.children.len());
                match listed >= CHILDREN_MAX {
                    true => out.run(Command::ShowKeys(entry.name)),
                    false => self.measure(out, entry.name),
                }
                self.fill(shared);
            }
        }
    }

    fn history(&self, out: &mut Outbox) {
        let Some(SpaceLine { entry, .. }) = self.table.current() else { return };
        match entry.kind {
            _ if entry.is_cut() => {
                out.notify(Tone::Text, "only the beginning of this very long key was kept");
            }
            EntryKind::Key => out.run(Command::ShowHistory(entry.name.clone())),
            _ => out.run(Command::ShowDeleted { prefix: entry.name.clone(), since: 0 }),
        }
    }

    /// Goes to the nearest directory above that is known, with the cursor on the one that is left.
    fn go_up(&mut self, shared: &Shared, out: &mut Outbox) {
        let left = self.directory.clone();
        let path = self.measured.iter().flat_map(|it| it.space.root.path_to(&left));
        let above = path.map(|it| &it.name).filter(|name| **name != left).max().cloned();
        if let Some(above) = above.filter(|_| self.listing == Listing::Prefixes) {
            self.go_to(shared, out, above);
            self.table.select(&(EntryKind::Prefix, left), shared.now);
        }
    }

    fn switch(&mut self, shared: &Shared, forward: bool) {
        let listings = self.listings();
        let at = listings.iter().position(|it| *it == self.listing).unwrap_or(0);
        let step = if forward { 1 } else { listings.len() - 1 };
        self.listing = listings[(at + step) % listings.len()];
        self.fill(shared);
    }

    fn take(&mut self, shared: &Shared, out: &mut Outbox, space: Space) {
        let is_all = space.root.name.is_empty();
        self.measured.push(Measured { space, at: shared.now, in_use: in_use(shared) });
        match is_all && self.listing == Listing::Prefixes {
            true => self.begin(shared, out),
            false => self.fill(shared),
        }
    }

    /// Shows the chosen directory. At the top, one that has nearly everything is entered at once.
    fn begin(&mut self, shared: &Shared, out: &mut Outbox) {
        let mut prefix = self.directory.clone();
        // The root has the entries of `/` itself.
        if prefix.is_empty() || prefix == [client::key_range::separator()] {
            let root = self.measured.first().map(|it| &it.space.root);
            let only = root.and_then(|root| {
                root.children.first().filter(|it| it.usage.percent_of(&root.usage) > 99.9)
            });
            let only = only.filter(|it| it.kind == EntryKind::Prefix);
            prefix = only.map(|it| it.name.clone()).unwrap_or_default();
        }
        self.go_to(shared, out, prefix);
    }
}

impl Screen for SpaceScreen {
    fn title(&self) -> &'static str {
        "Space"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "what takes the space"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        if self.shown().is_none() {
            return vec![Action::Refresh, Action::Back];
        }
        let mut hints = vec![Action::Open];
        hints.extend((self.listing == Listing::Prefixes).then_some(Action::Parent));
        hints.extend([Action::NextPane, Action::Sort, Action::History, Action::Refresh]);
        hints.extend([Action::Filter, Action::Back]);
        hints
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        let area = view::list_area(self, shared);
        Some((&mut self.table, area))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Open => self.open(shared, out),
            Action::Parent => self.go_up(shared, out),
            Action::History => self.history(out),
            Action::NextPane => self.switch(shared, true),
            Action::PreviousPane => self.switch(shared, false),
            Action::Refresh => self.measure_all(shared, out),
            Action::Back => {
                self.stop(out);
                out.run(Command::Return);
            }
            _ => {}
        }
    }

    fn opened(&mut self, shared: &Shared, out: &mut Outbox) {
        let is_valid = |it: &Measured| {
            let has_changed = (in_use(shared) - it.in_use).abs() > it.in_use / 20;
            shared.now.since(it.at) < VALID_FOR_MS && !has_changed
        };
        match self.measured.first() {
            Some(measured) if is_valid(measured) => self.begin(shared, out),
            None if self.measuring.is_some() => {}
            _ => self.measure_all(shared, out),
        }
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Measuring(id, progress) => {
                self.measuring.iter_mut().filter(|it| it.0 == id).for_each(|it| it.1 = progress);
            }
            Msg::Reply(id, outcome) if self.measuring.is_some_and(|it| it.0 == id) => {
                self.measuring = None;
                match outcome {
                    Ok(Reply::Space(space)) => self.take(shared, out, *space),
                    outcome => self.failure = outcome.err(),
                }
            }
            other => return Some(other),
        }
        None
    }

    fn user_changed(&mut self, shared: &Shared, out: &mut Outbox) {
        self.stop(out);
        self.measured.clear();
        self.fill(shared);
    }

    fn entries(&self, _shared: &Shared) -> Vec<PaletteEntry> {
        let about = "measure what takes the space of the database";
        vec![PaletteEntry::new("du", about, Command::ShowSpace(Vec::new()))]
    }

    fn typed(&self, _shared: &Shared, word: &str, argument: &str) -> Option<PaletteEntry> {
        let prefix = text::unescape(argument).ok().filter(|_| word == "du")?;
        let about = "measure what takes the space under this prefix";
        Some(PaletteEntry::new(format!("du {argument}"), about, Command::ShowSpace(prefix)))
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.measuring.is_none()
    }

    fn ages(&self) -> bool {
        true
    }
}
