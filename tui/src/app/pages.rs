//! Shows a screen with something chosen on it, for a command of another screen.

use super::model::Model;
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::screens::keys::KeysScreen;
use crate::widgets::theme::Tone;

impl Model {
    pub(super) fn show_keys(&mut self, choose: impl FnOnce(&mut KeysScreen, &Shared, &mut Outbox)) {
        choose(&mut self.screens.keys, &self.shared, &mut self.out);
        self.show("Keys");
    }

    pub(super) fn show_changes(&mut self, prefix: Vec<u8>) {
        self.screens.changes.show_prefix(&self.shared, &mut self.out, prefix);
        self.show("Changes");
    }

    pub(super) fn show_deleted(&mut self, prefix: Vec<u8>, since: i64) {
        self.screens.deleted.show(&self.shared, &mut self.out, prefix, since);
        self.show("Deleted");
    }

    pub(super) fn show_access(&mut self, question: &str) {
        self.screens.access.ask_about(question);
        self.show("Access");
    }

    pub(super) fn explain_member(&mut self, name: String) {
        self.screens.metrics.explain(name);
        // The explanation is left like a page, for the screen that was shown before.
        let (mut before, from) = (self.opened_from.clone(), self.current);
        self.show("Metrics");
        before.extend((self.current != from).then_some(from));
        self.opened_from = before;
    }

    pub(super) fn show_logs(&mut self, node: Option<String>) {
        self.screens.logs.show_node(node);
        self.show("Logs");
    }

    pub(super) fn show_drill(&mut self, id: &str) {
        match self.screens.drills.show_drill(&self.shared, id) {
            Ok(()) => self.show("Drills"),
            Err(problem) => self.out.notify(Tone::Text, problem),
        }
    }

    pub(super) fn show_space(&mut self, prefix: Vec<u8>) {
        self.screens.space.choose(prefix);
        self.show("Space");
    }
}
