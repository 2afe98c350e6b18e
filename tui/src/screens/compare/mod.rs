//! The page Compare: the keys that differ between two prefixes.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, RequestId};
use crate::values::difference;
use crate::widgets::canvas::Canvas;
use crate::widgets::layout;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use client::key_range::KeyRange;
use operations::edits::{
    Compared, Comparison, Difference, DifferentKey, EditRequest, EditSource, Extent,
};
use ratatui::layout::Rect;

#[derive(Debug, Default)]
pub struct CompareScreen {
    comparison: Comparison,
    /// The comparison that is shown.
    id: RequestId,
    compared: Compared,
    found: Vec<DifferentKey>,
    table: Table<DifferentKey>,
    /// The difference of the selected key's values, and that key with the width.
    lines: Vec<(Tone, String)>,
    lines_of: Option<(String, u16)>,
    scroll: usize,
    is_value_long: bool,
    /// Whether keys were written since the comparison began.
    pub is_outdated: bool,
}

impl CompareScreen {
    pub fn begin(&mut self, out: &mut Outbox, comparison: Comparison) {
        let id = out.next_id();
        *self = Self { comparison: comparison.clone(), id, ..Self::default() };
        out.send(Effect::Compare(id, comparison));
    }

    /// Whether a file is compared with the same keys of the cluster that may take them.
    fn can_put_back(&self, shared: &Shared) -> bool {
        let Comparison { here, there, cluster, .. } = &self.comparison;
        here == there
            && shared
                .session
                .file
                .as_ref()
                .is_some_and(|it| it.takes_keys && it.cluster == *cluster)
    }

    fn put_back(&self, shared: &Shared, out: &mut Outbox) {
        let Some(cluster) = self.comparison.cluster.clone().filter(|_| self.can_put_back(shared))
        else {
            return out
                .notify(Tone::Text, "to put keys back, open a backup with --cluster NAME --write");
        };
        let chosen =
            self.table.chosen().into_iter().filter(|it| it.difference != Difference::OnlyThere);
        let range =
            |name| KeyRange::of_permission(&[self.comparison.here.clone(), name].concat(), &[]);
        let ranges: Vec<_> =
            chosen.filter_map(|it| text::unescape(&it.name).ok()).map(range).collect();
        if ranges.is_empty() {
            return out.notify(Tone::Text, "choose keys that are only here, or different");
        }
        let title =
            format!("put back {} from a snapshot into {cluster}", text::keys(ranges.len() as u64));
        let source = EditSource::PutBack {
            ranges,
            revision: 0,
            into: Some(cluster),
            extent: Extent::Changed,
        };
        out.run(Command::Edit(EditRequest { title, source }));
    }
}

impl Screen for CompareScreen {
    fn title(&self) -> &'static str {
        "Compare"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the differences of two prefixes"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let of_file =
            [Action::PutBack, Action::MarkAll].into_iter().filter(|_| self.can_put_back(shared));
        of_file.chain([Action::Filter, Action::Refresh, Action::Back]).collect()
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.table, view::parts(shared.size).list))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let page = layout::inner_rows(view::parts(shared.size).values);
        match action {
            Action::PutBack => self.put_back(shared, out),
            Action::PageUp => self.scroll = self.scroll.saturating_sub(page),
            Action::PageDown => {
                self.scroll = (self.scroll + page).min(self.lines.len().saturating_sub(page))
            }
            Action::Refresh => self.begin(out, self.comparison.clone()),
            Action::Back => {
                out.send(Effect::StopComparing);
                out.run(Command::Return);
            }
            _ => {}
        }
    }

    fn pages_scroll_pane(&self) -> bool {
        self.is_value_long
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if self.is_outdated && is_shown {
            self.begin(out, self.comparison.clone());
        }
        let Some(key) = self.table.current() else { return };
        let wanted = Some((key.name.clone(), shared.size.0));
        if self.lines_of == wanted {
            return;
        }
        let excerpts = [&key.here, &key.there].map(|text| text::unescape(text).unwrap_or_default());
        let [here, there] = key.values.as_deref().unwrap_or(&excerpts);
        let here = Some(here).filter(|_| key.difference != Difference::OnlyThere);
        let there = Some(there).filter(|_| key.difference != Difference::OnlyHere);
        self.lines = difference::lines(there, here, usize::from(shared.size.0).saturating_sub(4));
        self.lines_of = wanted;
        let hidden =
            self.lines.len().saturating_sub(layout::inner_rows(view::parts(shared.size).values));
        self.scroll = difference::beginning(&self.lines).min(hidden);
        self.is_value_long = hidden > 0;
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Compared(id, mut compared) => {
                if id == self.id {
                    let found = std::mem::take(&mut compared.found);
                    self.compared = compared;
                    if !found.is_empty() {
                        self.found.extend(found);
                        self.table.set(self.found.clone(), shared.now);
                    }
                }
                None
            }
            other => Some(other),
        }
    }
}
