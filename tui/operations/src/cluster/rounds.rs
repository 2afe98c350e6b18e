//! Records each poll of the cluster: its time, the leader, and the actions of the user.
//!
//! Invariant: counted from the newest, the rounds match the samples of the charts.

use std::collections::VecDeque;

use super::samples::SAMPLES_KEPT;

/// Who led at the end of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No member answered, or the round was before this session.
    #[default]
    Unknown,
    /// Members answered, and knew no leader that runs.
    Vacant,
    Held {
        name: String,
        term: u64,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    pub unix_ms: u64,
    pub leadership: Leadership,
    /// The last thing that the user did in it.
    pub action: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Rounds {
    ended: VecDeque<Round>,
    action: Option<String>,
}

impl Rounds {
    /// Notes what the user has done in the current round.
    pub fn note_action(&mut self, action: String) {
        self.action = Some(action);
    }

    pub(super) fn end(&mut self, unix_ms: u64, leadership: Leadership) {
        if self.ended.len() == SAMPLES_KEPT {
            self.ended.pop_front();
        }
        self.ended.push_back(Round { unix_ms, leadership, action: self.action.take() });
    }

    /// Adds the seconds before the first round.
    pub(super) fn prepend(&mut self, seconds: usize, now_ms: u64) {
        let first = self.ended.front().map_or(now_ms + 1_000, |round| round.unix_ms);
        for ago in 1..=seconds.min(SAMPLES_KEPT - self.ended.len()) as u64 {
            let unix_ms = first.saturating_sub(ago * 1_000);
            self.ended.push_front(Round { unix_ms, ..Round::default() });
        }
    }

    /// The newest `n`, oldest first.
    pub fn newest(&self, n: usize) -> Vec<&Round> {
        self.ended.iter().skip(self.ended.len().saturating_sub(n)).collect()
    }
}
