//! The screen Logs: the log lines of the members, below the episodes in them.

mod axis;
mod past;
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

fn log_files(shared: &Shared) -> Vec<(String, PathBuf)> {
    let nodes = shared.cluster.nodes().iter();
    nodes.map(|node| (node.name.clone(), PathBuf::from(&node.log_path))).collect()
}

impl LogsScreen {
    /// The rows of the log.
    fn height(&self, shared: &Shared) -> usize {
        let rows = layout::inner_rows(layout::frame(shared.size).body);
        rows.saturating_sub(axis::height(&self.past, shared)).max(1)
    }

    fn follow(&mut self) {
        self.past.chosen = None;
        self.back = 0;
        self.paused = false;
    }

    /// An episode is read from its beginning, and the present from its end.
    fn rewind(&mut self, shared: &Shared) {
        match self.past.chosen {
            Some(_) => self.scroll(-END, self.height(shared)),
            None => self.follow(),
        }
    }

    /// Shows the log of one node, or of all.
    pub fn show_node(&mut self, node: Option<String>) {
        self.node = node;
        if self.past.chosen.is_some() {
            self.follow();
        }
    }

    /// Goes through all nodes together and each of them.
    fn step_node(&mut self, shared: &Shared, step: i64) {
        let names: Vec<&String> = shared.cluster.nodes().iter().map(|node| &node.name).collect();
        let choices = names.len() as i64 + 1;
        let current = self.node.as_ref().and_then(|node| names.iter().position(|it| *it == node));
        let next = (current.map_or(0, |index| index as i64 + 1) + step).rem_euclid(choices);
        self.node = (next > 0).then(|| names[next as usize - 1].clone());
        self.rewind(shared);
    }

    /// Clears the filter, then the choice of a node, then that of an episode and the scroll position.
    fn go_back(&mut self) {
        if !self.filter.is_empty() {
            self.filter.clear();
        } else if self.node.is_some() {
            self.node = None;
        } else {
            self.follow();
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
        let mut hints = vec![
            Action::Filter,
            Action::NextNode,
            Action::Follow,
            Action::Wrap,
            Action::Raw,
            Action::EpisodePeriod,
            Action::ClearLogs,
        ];
        if self.past.chosen.is_some() {
            hints.insert(0, Action::LaterEpisode);
        }
        if !self.past.past.episodes.is_empty() {
            hints.insert(0, Action::EarlierEpisode);
        }
        hints
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let page = self.height(shared);
        match action {
            Action::Up => self.scroll(-1, page),
            Action::Down => self.scroll(1, page),
            Action::PageUp => self.scroll(-(page as i64), page),
            Action::PageDown => self.scroll(page as i64, page),
            Action::First => self.scroll(-END, page),
            Action::Last => self.scroll(END, page),
            Action::EarlierEpisode | Action::LaterEpisode => {
                self.past.step(shared, out, action == Action::EarlierEpisode);
                self.rewind(shared);
            }
            Action::EpisodePeriod => self.past.next_period(shared, out),
            Action::Refresh => self.past.read(shared, out),
            Action::Follow if self.past.chosen.is_some() => self.follow(),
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
            Action::ClearLogs => {
                self.past.chosen = None;
                self.clear();
            }
            Action::Filter => out.prompt("filter lines (!text excludes): ", &self.filter),
            Action::Back => self.go_back(),
            _ => {}
        }
    }

    fn click(&mut self, shared: &Shared, out: &mut Outbox, hit: Hit) {
        if let Hit::Row(index) = hit {
            self.past.choose(shared, out, index);
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll(i64::from(lines), self.height(shared));
    }

    fn opened(&mut self, _shared: &Shared, _out: &mut Outbox) {
        self.followed.get_or_insert_default();
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Log { node, lines } => {
                self.past.follow(shared, &node, &lines);
                self.add(&node, lines);
                None
            }
            Msg::LogsRead(id, logs) => {
                if self.past.receive(id, logs) {
                    self.rewind(shared);
                }
                None
            }
            other => Some(other),
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, _is_shown: bool) {
        let Some(followed) = &mut self.followed else { return };
        let files = log_files(shared);
        if *followed != files {
            let has_other_members =
                followed.iter().map(|it| &it.0).ne(files.iter().map(|it| &it.0));
            followed.clone_from(&files);
            if has_other_members {
                self.past.read(shared, out);
            }
            out.send(Effect::TailLogs(files));
        }
    }

    fn polled(&mut self, _shared: &Shared, _out: &mut Outbox) {
        self.past.update();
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
        !self.is_empty() && !self.past.is_reading()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;
    use protocol::NodeState;

    fn shown(scene: &Scene) -> Vec<String> {
        scene.model.screens.logs.newest().map(|line| line.text.clone()).collect()
    }

    #[test]
    fn an_episode_shows_its_own_lines_until_the_log_is_followed_again() {
        let mut scene = Scene::local(2);
        let night = troubled_night();
        scene.press(&["7"]).answer_logs(&night);
        scene.press(&["e"]).answer_logs(&night);
        let fresh = log_line(0, "ready to serve client requests", "0s");
        scene.send(Msg::Log { node: "n1".into(), lines: vec![fresh.clone()] });
        assert_eq!(shown(&scene), [night[4].1.clone()]);
        scene.press(&["e"]).answer_logs(&night);
        assert_eq!(shown(&scene), [2, 3, 1].map(|at| night[at].1.clone()));
        scene.press(&["f"]);
        assert_eq!(shown(&scene), [fresh]);
    }

    #[test]
    fn followed_lines_add_episodes_and_repeat_none() {
        let mut scene = Scene::local(2);
        let night = troubled_night();
        scene.press(&["7"]).answer_logs(&night);
        let lines = vec![night[2].1.clone(), log_line(0, "slow fdatasync", "4s")];
        scene.send(Msg::Log { node: "n1".into(), lines });
        let pane = &mut scene.model.screens.logs.past;
        pane.update();
        let stalls = pane.past.episodes.iter().map(|it| it.evidence[0].tally.slow_syncs.count);
        assert_eq!(Vec::from_iter(stalls), [0, 2, 0, 1]);
    }

    #[test]
    fn the_title_says_if_a_crowded_log_joins_episodes() {
        let mut scene = Scene::local(2);
        scene.press(&["7"]).answer_logs(&troubled_night());
        assert!(!scene.text().contains("joined"));
        scene.model.screens.logs.past.past.logs[0].summed_over_s = Some(32);
        assert!(scene.text().contains("joined within 32s"), "{}", scene.text());
    }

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
