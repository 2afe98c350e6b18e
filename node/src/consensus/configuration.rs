//! The raft configuration (voters and learners) as of the last applied entry.
//!
//! Raft adopts a snapshot's configuration as soon as it accepts the snapshot. At that moment the
//! apply thread may still be working on earlier entries. A configuration change among those must
//! not be applied to raft any more, because it would undo a later one.
//!
//! Invariant: [`Configuration::current`] is the result of all changes up to the last applied entry
//! or installed snapshot.

use std::collections::VecDeque;

use raft::eraftpb::{ConfChange, ConfChangeType, ConfState};

/// Tracks the applied configuration; see the module's documentation.
pub struct Configuration {
    current: ConfState,
    /// Accepted snapshots that are not installed yet, oldest first: index and configuration.
    installing: VecDeque<(u64, ConfState)>,
}

impl Configuration {
    /// The configuration at startup.
    pub fn new(current: ConfState) -> Self {
        Self { current, installing: VecDeque::new() }
    }

    /// The configuration as of the last applied entry.
    pub fn current(&self) -> &ConfState {
        &self.current
    }

    /// Records the configuration that raft reports after a change.
    pub fn set(&mut self, current: ConfState) {
        self.current = current;
    }

    /// Applies a change that must not be applied to raft any more.
    pub fn change(&mut self, change: &ConfChange) {
        let id = change.node_id;
        self.current.mut_voters().retain(|voter| *voter != id);
        self.current.mut_learners().retain(|learner| *learner != id);
        match change.get_change_type() {
            ConfChangeType::AddNode => self.current.mut_voters().push(id),
            ConfChangeType::AddLearnerNode => self.current.mut_learners().push(id),
            ConfChangeType::RemoveNode => {}
        }
    }

    /// Records that a snapshot was accepted and is about to be installed.
    pub fn installs(&mut self, index: u64, configuration: ConfState) {
        self.installing.push_back((index, configuration));
    }

    /// The state machine has applied everything up to `index`.
    pub fn applied(&mut self, index: u64) {
        while let Some((_, configuration)) = self.installing.pop_front_if(|(at, _)| *at <= index) {
            self.current = configuration;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(voters: &[u64], learners: &[u64]) -> ConfState {
        let mut state = ConfState::default();
        state.set_voters(voters.to_vec());
        state.set_learners(learners.to_vec());
        state
    }

    fn change(kind: ConfChangeType, id: u64) -> ConfChange {
        let mut change = ConfChange::default();
        change.set_change_type(kind);
        change.node_id = id;
        change
    }

    #[test]
    fn changes_before_a_snapshot_are_made_one_by_one() {
        let mut configuration = Configuration::new(state(&[1, 2], &[]));
        configuration.installs(20, state(&[1, 3], &[]));
        configuration.change(&change(ConfChangeType::AddLearnerNode, 3));
        assert_eq!(configuration.current(), &state(&[1, 2], &[3]));
        configuration.change(&change(ConfChangeType::AddNode, 3));
        assert_eq!(configuration.current(), &state(&[1, 2, 3], &[]));
        configuration.applied(19);
        assert_eq!(configuration.current(), &state(&[1, 2, 3], &[]));
        configuration.applied(20);
        assert_eq!(configuration.current(), &state(&[1, 3], &[]));
    }

    #[test]
    fn a_second_snapshot_does_not_hide_the_first() {
        let mut configuration = Configuration::new(state(&[], &[]));
        configuration.installs(10, state(&[1], &[]));
        configuration.installs(20, state(&[1, 2], &[]));
        configuration.applied(10);
        assert_eq!(configuration.current(), &state(&[1], &[]));
        configuration.applied(25);
        assert_eq!(configuration.current(), &state(&[1, 2], &[]));
    }
}
