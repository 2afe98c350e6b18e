//! Whether a member without a leader expects the next one at any moment.
//!
//! A member that learns of its leader's end or handover gives up that leader at once, where a silent
//! leader is given up after an election timeout. Invariant: in both cases the member stops expecting
//! a leader about one election timeout after it last had a working one.

/// The time since the leader was given up, in ticks.
#[derive(Debug, Default)]
pub struct Vacancy {
    had_leader: bool,
    ticks_left: usize,
}

impl Vacancy {
    /// Notes the leader after any input but a tick.
    pub fn follow(&mut self, has_leader: bool, election_ticks: usize) {
        if has_leader != self.had_leader {
            self.ticks_left = if has_leader { 0 } else { election_ticks };
        }
        self.had_leader = has_leader;
    }

    /// Notes the leader after a tick. A leader that a tick takes away has had its timeout.
    pub fn tick(&mut self, has_leader: bool) {
        self.ticks_left = if has_leader { 0 } else { self.ticks_left.saturating_sub(1) };
        self.had_leader = has_leader;
    }

    /// Whether there is no leader, and the election still has time.
    pub fn expects_leader(&self) -> bool {
        self.ticks_left > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_leader() -> Vacancy {
        let mut vacancy = Vacancy::default();
        vacancy.follow(false, 3);
        assert!(!vacancy.expects_leader(), "a member that starts has lost no leader");
        vacancy.follow(true, 3);
        vacancy
    }

    #[test]
    fn a_leader_that_ends_leaves_one_election_timeout_for_the_next() {
        let mut vacancy = with_leader();
        for _ in 0..3 {
            vacancy.follow(false, 3);
            assert!(vacancy.expects_leader());
            vacancy.tick(false);
        }
        vacancy.follow(false, 3);
        assert!(!vacancy.expects_leader());
    }

    #[test]
    fn a_leader_that_timed_out_leaves_none() {
        let mut vacancy = with_leader();
        vacancy.tick(false);
        vacancy.follow(false, 3);
        assert!(!vacancy.expects_leader());
    }

    #[test]
    fn the_next_leader_ends_the_wait() {
        let mut vacancy = with_leader();
        vacancy.follow(false, 3);
        vacancy.follow(true, 3);
        assert!(!vacancy.expects_leader());
    }
}
