//! The screen Keys: a tree of all keys, the value under the cursor, search and editing.

mod bulk;
mod completion;
mod editor;
#[cfg(test)]
mod editor_tests;
mod editor_view;
mod listing;
pub mod marks;
#[cfg(test)]
pub mod name_tests;
mod navigation;
mod palette;
mod past;
#[cfg(test)]
pub mod past_tests;
mod search;
#[cfg(test)]
pub mod tests;
mod totals;
pub mod tree;
mod value_files;
mod value_pane;
mod value_view;
mod view;
mod writing;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::effect::Effect;
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use client::Failure;
use completion::Completion;
use editor::Editor;
use marks::Marks;
use past::Steps;
use totals::Totals;
use tree::{Live, RowKind, Tree};
use value_files::Saving;
use value_pane::ValuePane;

/// How long a changed key stays marked.
const CHANGED_MS: u64 = 1_500;

#[derive(Debug, Default)]
pub struct KeysScreen {
    pub tree: Tree,
    pub totals: Totals,
    pub pane: ValuePane,
    /// Whether keys scroll the value and not the tree.
    pub focus_value: bool,
    /// Whether it has the whole screen, and what is searched for in it then.
    is_value_alone: bool,
    sought_in_value: String,
    /// Whether the tree has been loaded: that begins when the screen is opened.
    started: bool,
    pub marks: Marks,
    pub editor: Option<Editor>,
    /// The path that is being completed in a prompt.
    completion: Option<Completion>,
    /// What the open prompt asks for.
    prompt: PromptFor,
    /// The file that is being saved.
    saving: Option<Saving>,
    steps: Steps,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PromptFor {
    #[default]
    Search,
    SearchInValue,
    Prefix,
    /// To which the value is saved.
    File,
    /// Whose keys are shown.
    Revision,
    /// Where keys are copied.
    Copy,
    /// What keys are renamed to.
    Rename,
    /// The file to which keys are exported.
    Export,
    /// The file whose keys are written.
    Import,
    /// What a directory is compared with.
    Compare,
}

impl KeysScreen {
    fn start(&mut self, shared: &Shared, out: &mut Outbox) {
        if !self.started {
            self.started = true;
            self.tree.unfolding = Some(self.tree.root.clone());
            self.tree.reset(shared, out);
        }
    }

    fn on_reply(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Msg> {
        if let Some(editor) = self.editor.as_mut().filter(|editor| editor.saving == Some(id)) {
            let next = editor.on_saved(out, outcome);
            self.after_edit(shared, out, next);
            return None;
        }
        if self.saving.as_ref().is_some_and(|saving| saving.request == id) {
            self.on_file(out, outcome);
            return None;
        }
        let outcome = self.on_changes_read(shared, out, id, outcome)?;
        if let Some(completion) = self.completion.take_if(|it| it.id == id) {
            if let Ok(Reply::Listing { children, next, .. }) = outcome {
                self.on_names(shared, out, completion, children, next);
            }
            return None;
        }
        let outcome = self.totals.on_reply(shared.now, id, outcome)?;
        let outcome = self.pane.on_reply(shared, out, id, outcome)?;
        let outcome = self.tree.on_reply(shared, out, id, outcome)?;
        Some(Msg::Reply(id, outcome))
    }
}

impl Screen for KeysScreen {
    fn title(&self) -> &'static str {
        "Keys"
    }

    fn number(&self) -> Option<u8> {
        Some(2)
    }

    fn about(&self) -> &'static str {
        "the keys"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
        if let Some(editor) = &self.editor {
            editor_view::draw(editor, shared.size, canvas);
        }
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        if let Some(editor) = &self.editor {
            return match editor.creating {
                true => vec![Action::Save, Action::NextField, Action::EditOutside, Action::Cancel],
                false => vec![Action::Save, Action::EditOutside, Action::Cancel],
            };
        }
        if self.is_value_alone {
            return vec![
                Action::Back,
                Action::Filter,
                Action::Edit,
                Action::Format,
                Action::CopyValue,
                Action::History,
                Action::SaveValue,
            ];
        }
        if shared.session.store().is_some() && self.tree.past.is_none() {
            return vec![
                Action::TimeAxis,
                Action::PutBack,
                Action::Open,
                Action::Earlier,
                Action::Filter,
                Action::Compare,
                Action::Export,
            ];
        }
        if shared.session.file.as_ref().is_some_and(|file| file.takes_keys)
            && self.tree.past.is_none()
        {
            return vec![
                Action::PutBack,
                Action::Open,
                Action::Filter,
                Action::Compare,
                Action::Export,
                Action::Back,
            ];
        }
        if self.tree.past.is_some() {
            return vec![
                Action::Back,
                Action::Earlier,
                Action::Later,
                Action::PutBack,
                Action::Open,
            ];
        }
        let mut hints = Vec::new();
        if shared.session.file.is_none() {
            hints.extend([Action::Edit, Action::New, Action::Delete]);
        }
        hints.extend([Action::Open, Action::Filter, Action::History]);
        hints.extend([Action::Changes, Action::Past, Action::Format, Action::Jump, Action::Flat]);
        hints.extend([Action::EditOutside, Action::CopyValue, Action::SaveValue, Action::Parent]);
        hints.push(Action::DiskUsage);
        hints
    }

    fn writes(&self, action: Action) -> bool {
        action.writes() || matches!(action, Action::Edit | Action::EditOutside)
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let parts = self.parts(shared.size);
        let height = if self.focus_value {
            self.pane.value_rows(parts.value)
        } else {
            layout::inner_rows(parts.tree)
        };
        let page = height.saturating_sub(1).max(1) as i64;
        let end = i64::from(i32::MAX);
        if self.refuses_in_past(out, action) {
            return;
        }
        match action {
            Action::Up => self.step(shared, -1),
            Action::Down => self.step(shared, 1),
            Action::PageUp => self.step(shared, -page),
            Action::PageDown => self.step(shared, page),
            Action::First => self.step(shared, -end),
            Action::Last => self.step(shared, end),
            Action::NextPane | Action::PreviousPane => self.focus_value ^= true,
            Action::Open => self.open(shared, out),
            Action::Unfold => self.unfold(shared, out),
            Action::Close => self.close(shared, out),
            Action::Mark => self.mark(),
            Action::MarkRange => self.mark_range(),
            Action::MarkAll => self.mark_all(),
            Action::Parent => self.go_up(shared, out),
            Action::Back => self.go_back(shared, out),
            Action::Flat => {
                self.tree.flat ^= true;
                self.tree.reset(shared, out);
            }
            Action::Format => self.pane.next_form(parts.value),
            Action::Refresh => {
                self.tree.reset(shared, out);
                self.pane.read(shared, out);
                out.send(Effect::PollNow);
            }
            Action::Changes => out.run(Command::ShowChanges(self.under_cursor())),
            Action::DiskUsage => out.run(Command::ShowSpace(self.current_directory())),
            Action::WhoMay => out.run(Command::ShowAccess(self.range_under_cursor().to_string())),
            Action::Jump => self.ask_for_prefix(out),
            Action::Filter => self.ask_for_text(out),
            Action::CopyKey => self.copy_key(out),
            Action::CopyValue => self.copy_value(out),
            Action::SaveValue => self.ask_for_file(out),
            Action::New => self.create(shared, out, &self.current_directory()),
            Action::Edit => self.edit_value(shared, out, false),
            Action::EditOutside => self.edit_value(shared, out, true),
            Action::Delete => self.ask_to_delete(shared, out),
            Action::History => self.show_history(out),
            Action::TimeAxis => out.run(Command::Show("Time")),
            Action::Past => self.ask_for_revision(out),
            Action::Earlier => self.step_in_time(shared, out, true),
            Action::Later => self.step_in_time(shared, out, false),
            Action::PutBack => self.put_back(shared, out),
            Action::CopyTo => self.ask_where(shared, out, PromptFor::Copy),
            Action::Rename => self.ask_where(shared, out, PromptFor::Rename),
            Action::Export => self.ask_where(shared, out, PromptFor::Export),
            Action::Import => self.ask_where(shared, out, PromptFor::Import),
            Action::Compare => self.ask_where(shared, out, PromptFor::Compare),
            _ => {}
        }
    }

    fn click(&mut self, shared: &Shared, out: &mut Outbox, hit: Hit) {
        let Hit::Row(index) = hit else { return };
        self.focus_value = false;
        let again = self.tree.list.cursor == index;
        self.step(shared, index as i64 - self.tree.list.cursor as i64);
        let row = self.tree.current().map(|row| &row.kind);
        if again && matches!(row, Some(RowKind::Directory { .. })) {
            self.open(shared, out);
        }
    }

    fn wheel(&mut self, shared: &Shared, hit: Hit, lines: i32) {
        let focus = std::mem::replace(&mut self.focus_value, hit == Hit::Pane);
        self.step(shared, i64::from(lines));
        self.focus_value = focus;
    }

    fn opened(&mut self, shared: &Shared, out: &mut Outbox) {
        self.start(shared, out);
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, outcome) => return self.on_reply(shared, out, id, outcome),
            Msg::TextEdited { id, outcome } => {
                if let Some(editor) = self.editor.as_mut().filter(|it| it.outside == Some(id)) {
                    let next = editor.on_text(out, outcome);
                    self.after_edit(shared, out, next);
                }
            }
            Msg::Readable(ranges) => self.tree.readable = Some(ranges),
            Msg::Changes { generation, revision, changes } => {
                if generation == self.tree.generation {
                    self.tree.on_changes(shared, out, revision, &changes);
                    changes
                        .iter()
                        .filter(|it| it.deleted)
                        .for_each(|it| self.marks.forget(&it.meta.key));
                    let keys: Vec<Vec<u8>> = changes.into_iter().map(|it| it.meta.key).collect();
                    keys.iter().for_each(|key| self.totals.on_change(key));
                    self.pane.on_changes(shared, out, &keys);
                }
            }
            Msg::WatchLost { generation, compacted } => {
                match (generation == self.tree.generation, compacted) {
                    (true, true) => self.tree.reset(shared, out),
                    (true, false) => self.tree.live = Live::Lost,
                    (false, _) => {}
                }
            }
            Msg::ScanProgress { generation, progress } => {
                if let Some(scan) = &mut self.tree.scan
                    && scan.generation == generation
                {
                    scan.absorb(progress);
                    self.tree.rebuild();
                }
            }
            other => return Some(other),
        }
        None
    }

    /// Removes old marks, repeats what failed, and reads linearizably as soon as there is a leader.
    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if !self.started {
            return;
        }
        let tree = &mut self.tree;
        tree.changed.retain(|_, at| shared.now.since(*at) < CHANGED_MS);
        if shared.cluster.answers().next().is_none() && !shared.cluster.status_is_denied() {
            return;
        }
        if tree.serializable && !shared.reads_serializable() && tree.revision != 0 {
            tree.reset(shared, out);
        } else if tree.live == Live::Lost {
            tree.watch(out);
        }
        let failed = tree.listings.iter_mut();
        let failed = failed.filter_map(|(prefix, it)| it.failure.take().map(|_| prefix.clone()));
        for prefix in failed.collect::<Vec<_>>() {
            tree.load(shared, out, &prefix);
        }
        self.pane.refresh(shared, out);
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if !is_shown || !self.started {
            return;
        }
        self.follow_revision();
        self.is_value_alone &= self.focus_value && self.tree.current_key().is_some();
        if !self.is_value_alone {
            self.sought_in_value.clear();
        }
        let parts = self.parts(shared.size);
        let height = layout::inner_rows(parts.tree).max(1);
        self.tree.load_visible(shared, out, height);
        self.pane.sought = self.sought();
        let row = self.tree.current().map(|row| &row.kind);
        self.pane.follow(shared, out, row, parts.value);
        self.totals.load(shared, out, &self.tree, height);
    }

    fn user_changed(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.started {
            self.tree.reset(shared, out);
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        self.palette_entries(shared)
    }

    fn typed(&self, shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        self.palette_typed(shared, word, argument)
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        match self.prompt {
            PromptFor::Search => {
                KeySearch::parse(text)?;
                self.find(shared, out, text);
            }
            PromptFor::SearchInValue => self.search_value(out, text),
            PromptFor::Prefix => self.show_prefix(shared, out, text::unescape(text)?),
            PromptFor::File => self.save_value(out, text)?,
            PromptFor::Revision => self.revision_entered(shared, out, text)?,
            _ => self.enter_where(out, text)?,
        }
        Ok(())
    }

    fn complete(&mut self, shared: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        let takes_path = match word {
            "" => matches!(self.prompt, PromptFor::Prefix | PromptFor::Copy | PromptFor::Rename),
            _ => matches!(word, "keys" | "go" | "cd" | "put" | "new"),
        };
        if takes_path {
            self.complete_path(shared, out, text);
        }
        let files = [PromptFor::File, PromptFor::Export, PromptFor::Import];
        let takes_file = word.is_empty() && files.contains(&self.prompt);
        if takes_file {
            out.send(Effect::CompleteFile(text.to_owned()));
        }
        takes_path || takes_file
    }

    fn unfinished(&self) -> Option<String> {
        let editor = self.editor.as_ref().filter(|editor| editor.touched)?;
        Some(format!("▲ The text for {} is not saved.", editor.key.text()))
    }

    fn editing(&self) -> Option<Mode> {
        self.editor.as_ref().map(|_| Mode::Editor)
    }

    fn edit(&mut self, shared: &Shared, out: &mut Outbox, key: Key, action: Option<Action>) {
        if let Some(editor) = &mut self.editor {
            let next = editor.press(out, key, action);
            self.after_edit(shared, out, next);
        }
    }

    fn paste(&mut self, text: &str) {
        if let Some(editor) = &mut self.editor {
            editor.paste(text);
        }
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        let loading = self.tree.listings.values().any(|listing| listing.loading.is_some());
        !loading && self.pane.reading.is_none() && self.totals.reading.is_empty()
    }

    fn ages(&self) -> bool {
        self.pane.lease.is_some()
    }
}
