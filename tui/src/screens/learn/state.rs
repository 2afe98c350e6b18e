//! Where the reader of the course is, and what the timeline below the text shows.

use super::condition::Observation;
use super::course::{Page, Step};
use super::live_requests::LiveRequests;
use protocol::timeline::{FaultSpan, LeaderSpan, Timeline};
use protocol::{NodeState, NodeView};
use std::collections::VecDeque;

/// Faults and leaders kept for the timeline.
const SPANS_KEPT: usize = 64;

/// How far the current step has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Waits for the reader's answer.
    #[default]
    Question,
    /// Waits for the action and its effect.
    Action,
    Explanation,
}

/// The screen has no pages in a session that was not opened for the course.
#[derive(Clone, Debug, Default)]
pub struct LearnScreen {
    pub pages: Vec<Page>,
    /// The ids of completed pages.
    pub done: Vec<String>,
    pub page: usize,
    pub step: usize,
    pub stage: Stage,
    /// The answer under the cursor.
    pub cursor: usize,
    /// The answer that was given.
    pub chosen: Option<usize>,
    /// Whether the page has not yet had its healthy cluster of three. Until then a fault from an
    /// earlier page would count as the effect of this one.
    pub unprepared: bool,
    /// Whether a step has deleted the data, and no node has run since.
    pub owes_restore: bool,
    /// Whether the course has carried out the step's actions.
    pub acted: bool,
    /// The cluster when the stage [`Stage::Action`] began.
    pub before: Observation,
    /// The same moment on the clock of the live requests.
    pub began_ms: u64,
    /// For each condition, whether it holds now.
    pub holding: Vec<bool>,
    /// Since when all conditions hold.
    pub held_since: Option<u64>,
    /// The explanation, with the measured numbers.
    pub explanation: String,
    /// Lines scrolled by the reader; `None` while the newest part is shown.
    pub scroll: Option<usize>,
    pub requests: LiveRequests,
    pub faults: VecDeque<FaultSpan>,
    pub leaders: VecDeque<LeaderSpan>,
}

impl LearnScreen {
    /// The course, at the first page that is not completed.
    pub fn new(pages: Vec<Page>, done: Vec<String>) -> Self {
        let first = pages.iter().position(|page| !done.contains(&page.id)).unwrap_or(0);
        let mut screen = Self { pages, done, page: first, ..Self::default() };
        screen.enter_step(0);
        screen
    }

    pub fn current_page(&self) -> Option<&Page> {
        self.pages.get(self.page)
    }

    pub fn current_step(&self) -> Option<&Step> {
        self.current_page()?.steps.get(self.step)
    }

    /// Begins a step of the current page.
    pub fn enter_step(&mut self, step: usize) {
        self.step = step;
        self.cursor = 0;
        self.chosen = None;
        self.unprepared = step == 0;
        self.acted = false;
        self.held_since = None;
        self.holding.clear();
        self.explanation.clear();
        self.scroll = None;
        let asks = self.current_step().is_some_and(|step| step.question.is_some());
        self.stage = if asks { Stage::Question } else { Stage::Action };
    }

    /// Records which nodes are down and which member leads, for the timeline.
    pub fn record(&mut self, nodes: &[NodeView], leader: Option<(String, u64)>) {
        let now = self.requests.now_ms();
        for node in nodes {
            let mut open = self.faults.iter_mut().filter(|fault| fault.to_ms.is_none());
            let open = open.find(|fault| fault.label == node.name);
            let down = node.state == NodeState::Paused || !node.state.is_live();
            match (down, open) {
                (true, None) => {
                    let label = node.name.clone();
                    keep(&mut self.faults, FaultSpan { from_ms: now, to_ms: None, label });
                }
                (false, Some(fault)) => fault.to_ms = Some(now),
                _ => {}
            }
        }
        for fault in self.faults.iter_mut().filter(|fault| fault.to_ms.is_none()) {
            let removed = nodes.iter().all(|node| node.name != fault.label);
            fault.to_ms = removed.then_some(now);
        }
        let (node, term) = match leader {
            Some((name, term)) => (Some(name), term),
            None => (None, 0),
        };
        if self.leaders.back().is_none_or(|last| (&last.node, last.term) != (&node, term)) {
            keep(&mut self.leaders, LeaderSpan { from_ms: now, node, term });
        }
    }

    /// The live requests with faults and leaders.
    pub fn timeline(&self) -> Timeline {
        let faults = self
            .faults
            .iter()
            .map(|fault| FaultSpan { label: format!("{} down", fault.label), ..fault.clone() });
        Timeline {
            faults: faults.collect(),
            leaders: self.leaders.iter().cloned().collect(),
            ..self.requests.timeline()
        }
    }
}

fn keep<T>(list: &mut VecDeque<T>, item: T) {
    if list.len() == SPANS_KEPT {
        list.pop_front();
    }
    list.push_back(item);
}
