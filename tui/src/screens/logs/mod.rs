//! The screen Logs: the log lines of the members.

mod state;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
pub use state::LogsScreen;
use std::path::PathBuf;
pub use view::readable;

/// The end of the log, as a number of lines to scroll.
const END: i64 = i32::MAX as i64;

fn height(shared: &Shared) -> usize {
    layout::inner_rows(layout::frame(shared.size).body).max(1)
}

fn log_files(shared: &Shared) -> Vec<(String, PathBuf)> {
    let nodes = shared.cluster.nodes().iter();
    nodes.map(|node| (node.name.clone(), PathBuf::from(&node.log_path))).collect()
}

impl LogsScreen {
    /// Shows the log of one node, or of all.
    pub fn show_node(&mut self, node: Option<String>) {
        self.node = node;
    }

    /// Goes through all nodes together and each of them.
    fn step_node(&mut self, shared: &Shared, step: i64) {
        let names: Vec<&String> = shared.cluster.nodes().iter().map(|node| &node.name).collect();
        let choices = names.len() as i64 + 1;
        let current = self.node.as_ref().and_then(|node| names.iter().position(|it| *it == node));
        let next = (current.map_or(0, |index| index as i64 + 1) + step).rem_euclid(choices);
        self.node = (next > 0).then(|| names[next as usize - 1].clone());
        self.back = 0;
        self.paused = false;
    }

    /// Clears the filter, then the choice of a node, then the scroll position.
    fn go_back(&mut self, shared: &Shared) {
        if !self.filter.is_empty() {
            self.filter.clear();
        } else if self.node.is_some() {
            self.node = None;
        } else {
            self.scroll(END, height(shared));
        }
    }
}

impl Screen for LogsScreen {
    fn title(&self) -> &'static str {
        "Logs"
    }

    fn number(&self) -> Option<u8> {
        Some(7)
    }

    fn about(&self) -> &'static str {
        "the logs of the members"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let why = "the logs are on the members' hosts: connect with --ssh or --kube";
        (!shared.session.has_processes()).then(|| why.to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![
            Action::Filter,
            Action::NextNode,
            Action::Follow,
            Action::Wrap,
            Action::Raw,
            Action::ClearLogs,
        ]
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let page = height(shared);
        match action {
            Action::Up => self.scroll(-1, page),
            Action::Down => self.scroll(1, page),
            Action::PageUp => self.scroll(-(page as i64), page),
            Action::PageDown => self.scroll(page as i64, page),
            Action::First => self.scroll(-END, page),
            Action::Last => self.scroll(END, page),
            Action::Follow => {
                self.paused = !self.paused;
                if !self.paused {
                    self.back = 0;
                }
            }
            Action::NextNode | Action::NextPane => self.step_node(shared, 1),
            Action::PreviousNode | Action::PreviousPane => self.step_node(shared, -1),
            Action::Wrap => self.wrap ^= true,
            Action::Raw => self.raw ^= true,
            Action::ClearLogs => self.clear(),
            Action::Filter => out.prompt("filter lines (!text excludes): ", &self.filter),
            Action::Back => self.go_back(shared),
            _ => {}
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll(i64::from(lines), height(shared));
    }

    fn opened(&mut self, _shared: &Shared, _out: &mut Outbox) {
        self.followed.get_or_insert_default();
    }

    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Log { node, lines } => {
                self.add(&node, lines);
                None
            }
            other => Some(other),
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, _is_shown: bool) {
        let Some(followed) = &mut self.followed else { return };
        let files = log_files(shared);
        if *followed != files {
            followed.clone_from(&files);
            out.send(Effect::TailLogs(files));
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        if !shared.session.has_processes() {
            return Vec::new();
        }
        let all = Entry::new("logs all", "the logs of all nodes, merged", Command::ShowLogs(None));
        let of_node = |name: String| {
            let command = Command::ShowLogs(Some(name.clone()));
            Entry::new(format!("logs {name}"), "the log of this node", command)
        };
        let nodes = shared.cluster.node_names().into_iter().map(of_node);
        [all].into_iter().chain(nodes).collect()
    }

    fn prompt_changed(&mut self, text: &str) {
        self.filter = text.to_owned();
        self.back = 0;
    }

    fn prompt_entered(
        &mut self,
        _shared: &Shared,
        _out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        self.filter = text.to_owned();
        Ok(())
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        !self.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;
    use protocol::NodeState;

    #[test]
    fn log_files_are_followed_once_the_logs_are_shown_and_kept_in_step() {
        let mut scene = Scene::local(2);
        scene.press(&["7"]);
        let followed = |scene: &Scene| {
            scene.effects.iter().find_map(|effect| match effect {
                Effect::TailLogs(files) => Some(files.len()),
                _ => None,
            })
        };
        assert_eq!(followed(&scene), Some(2));
        scene.press(&["1", "7"]);
        assert_eq!(followed(&scene), None, "they are followed already");
        scene.nodes(&[NodeState::Running; 3]);
        assert_eq!(followed(&scene), Some(3));
    }
}
