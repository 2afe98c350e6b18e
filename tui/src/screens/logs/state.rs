//! The log lines of all nodes, merged by time, and which of them are shown.

use std::collections::VecDeque;
use std::path::PathBuf;

use super::past::PastPane;

/// Lines kept in memory: about an hour of a busy cluster. The files have all of them.
const LINES_KEPT: usize = 20_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLine {
    pub node: String,
    /// The timestamp as written. Timestamps of one format compare as text.
    pub at: String,
    pub text: String,
}

#[derive(Clone, Debug, Default)]
pub struct LogsScreen {
    lines: VecDeque<NodeLine>,
    /// The node whose lines are shown; `None` for all nodes.
    pub node: Option<String>,
    pub filter: String,
    /// How many newer lines are below the screen.
    pub back: usize,
    /// Whether the screen keeps its place when lines arrive.
    pub paused: bool,
    /// Whether lines are shown exactly as written.
    pub raw: bool,
    /// Whether long lines are wrapped instead of cut.
    pub wrap: bool,
    /// The files that are followed; `None` until the screen is opened.
    pub followed: Option<Vec<(String, PathBuf)>>,
    pub past: PastPane,
}

impl LogsScreen {
    /// Inserts lines of one node among those of the others, by time.
    pub fn add(&mut self, node: &str, lines: Vec<String>) {
        let mut last = self
            .lines
            .iter()
            .rev()
            .find(|line| line.node == node)
            .map(|line| line.at.clone())
            .unwrap_or_default();
        let mut shown = 0;
        for text in lines {
            // A line without a timestamp, as in a stack trace, belongs to the one before it.
            let at = timestamp(&text).map_or_else(|| last.clone(), str::to_owned);
            last.clone_from(&at);
            let line = NodeLine { node: node.to_owned(), at, text };
            shown += usize::from(self.matches(&line));
            let mut index = self.lines.len();
            while index > 0 && self.lines[index - 1].at > line.at {
                index -= 1;
            }
            self.lines.insert(index, line);
            if self.lines.len() > LINES_KEPT {
                self.lines.pop_front();
            }
        }
        if self.paused && self.past.chosen.is_none() {
            self.back += shown;
        }
    }

    /// Whether a line is shown: it is of the chosen node and passes the filter.
    fn matches(&self, line: &NodeLine) -> bool {
        let of_node = self.node.as_ref().is_none_or(|node| *node == line.node);
        of_node && text::passes(&line.text, &self.filter)
    }

    /// The lines that are shown, newest first: those of the chosen episode, or else the last ones.
    pub fn newest(&self) -> impl Iterator<Item = &NodeLine> {
        let chosen = self.past.chosen.as_ref().map(|chosen| &chosen.lines);
        let last = chosen.is_none().then_some(&self.lines);
        let lines = chosen.into_iter().flatten().chain(last.into_iter().flatten());
        lines.rev().filter(|line| self.matches(line))
    }

    pub fn clear(&mut self) {
        self.lines.clear();
        self.back = 0;
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Scrolls towards the end, or back if `down` is negative.
    pub fn scroll(&mut self, down: i64, height: usize) {
        let most = self.newest().count().saturating_sub(height);
        let back = (self.back as i64 - down).clamp(0, most as i64);
        self.back = back as usize;
        self.paused = self.back > 0;
    }
}

/// The timestamp of a JSON line (`"ts":"…"`) or of a console line (`2026-…`).
fn timestamp(line: &str) -> Option<&str> {
    for field in ["\"ts\":\"", "\"timestamp\":\""] {
        if let Some(at) = line.find(field) {
            let rest = &line[at + field.len()..];
            return rest.find('"').map(|end| &rest[..end]);
        }
    }
    let stamp = line.split([' ', '\t']).next()?;
    (stamp.len() >= 19 && stamp.as_bytes()[4] == b'-' && stamp.as_bytes()[7] == b'-')
        .then_some(stamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at: &str, text: &str) -> String {
        format!("{{\"level\":\"info\",\"ts\":\"2026-01-01T00:00:{at}Z\",\"msg\":\"{text}\"}}")
    }

    fn messages(logs: &LogsScreen) -> Vec<String> {
        let mut all: Vec<String> = logs
            .newest()
            .map(|l| l.text.split("\"msg\":\"").nth(1).unwrap_or("?").to_owned())
            .collect();
        all.reverse();
        all.into_iter().map(|m| m.trim_end_matches("\"}").to_owned()).collect()
    }

    #[test]
    fn nodes_are_merged_by_time() {
        let mut logs = LogsScreen::default();
        logs.add("n1", vec![line("01", "a"), line("04", "d")]);
        logs.add("n2", vec![line("02", "b"), line("03", "c"), line("05", "e")]);
        assert_eq!(messages(&logs), ["a", "b", "c", "d", "e"]);
        logs.node = Some("n2".into());
        assert_eq!(messages(&logs), ["b", "c", "e"]);
        logs.filter = "!c\"".into();
        assert_eq!(messages(&logs), ["b", "e"]);
    }

    #[test]
    fn a_line_without_time_stays_behind_its_own() {
        let mut logs = LogsScreen::default();
        logs.add("n1", vec![line("09", "late")]);
        logs.add("n2", vec![line("01", "panic"), "goroutine 1 [running]".into()]);
        assert_eq!(logs.newest().nth(1).map(|l| l.text.as_str()), Some("goroutine 1 [running]"));
    }

    #[test]
    fn reading_back_holds_its_place_as_lines_arrive() {
        let mut logs = LogsScreen::default();
        logs.add("n1", (10..40).map(|i| line(&i.to_string(), "x")).collect());
        logs.scroll(-5, 10);
        assert_eq!((logs.back, logs.paused), (5, true));
        logs.add("n1", vec![line("50", "y"), line("51", "z")]);
        assert_eq!(logs.back, 7);
        logs.scroll(100, 10);
        assert_eq!((logs.back, logs.paused), (0, false));
    }
}
