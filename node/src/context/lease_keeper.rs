//! Decides when this member's lessor is active, and when it may answer a renewal.
//!
//! # Invariants
//! * The lessor is active for one term, from the first applied entry of that term on. So every
//!   revocation of an earlier leader is applied before the first renewal.
//! * A renewal is answered only if no member can have applied a revocation before it began: a
//!   majority has confirmed this leader, and everything committed is applied here.
//!
//! A round of ReadIndex for each renewal would be slow, so one confirmation serves all renewals
//! for [`CONFIRMATION_LIFE`]. Another leader may be elected in that time. In return, no member
//! applies a revocation for that long after it has learned of a new leader. This needs clocks that
//! run at about the same rate, but no agreement on the time.
//!
//! Pure: time and leadership are arguments. The server and the simulation both run it.

use std::time::Duration;

use prost::Message as _;
use proto::command::{Command, command::Kind};
use raft::eraftpb::Entry;

use crate::consensus::entry::is_change;
use crate::consensus::inputs::Leadership;
use crate::state::apply::{LeaseEvent, State};
use crate::state::lease::{LeaseError, Lessor};
use crate::util::planted::{Bug, is_planted};

/// How long a confirmation of leadership serves renewals, from the moment it was requested. All
/// members must agree on it, so it is no flag.
pub const CONFIRMATION_LIFE: Duration = Duration::from_millis(250);

/// The lessor and its rules; see the module's documentation.
pub struct LeaseKeeper {
    lessor: Lessor,
    /// What a new leader adds to every lease.
    extension: Duration,
    /// The feature gate `FastLeaseKeepAlive`.
    shares_confirmations: bool,
    leadership: Leadership,
    /// When this member learned of `leadership`.
    since: Duration,
    /// The last confirmation of `leadership` serves renewals until this time.
    confirmed_until: Duration,
    /// Whether a renewal is getting the next confirmation while the last one still serves.
    is_refreshing: bool,
}

/// A renewal in progress.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    id: i64,
    term: u64,
    began: Duration,
    /// The commit index when it began.
    commit: u64,
    /// Whether a ReadIndex request that was sent after `began` is answered and applied.
    is_confirmed: bool,
}

/// The answer to a renewal, or what the caller does before it asks again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalStep {
    /// The lease is renewed, with this TTL.
    Renewed(i64),
    NotFound,
    NotLeader,
    /// Wait as for a linearizable read, then call [`LeaseKeeper::confirmed`].
    Confirm,
    /// Wait until this index is applied.
    AwaitApplied(u64),
    /// Clear the lease's checkpoint through the log of this term, then call
    /// [`LeaseKeeper::checkpoint_cleared`]. A new leader would restore the shorter TTL otherwise.
    ClearCheckpoint {
        term: u64,
        generation: u64,
    },
}

impl LeaseKeeper {
    /// A keeper of an inactive lessor. A new leader extends leases by `election_timeout`.
    pub fn new(lessor: Lessor, election_timeout: Duration, shares_confirmations: bool) -> Self {
        Self {
            lessor,
            // The previous leader may still answer renewals for that long.
            extension: election_timeout.max(CONFIRMATION_LIFE),
            shares_confirmations,
            leadership: Leadership::default(),
            since: Duration::ZERO,
            confirmed_until: Duration::ZERO,
            is_refreshing: false,
        }
    }

    /// Takes note of raft's current leadership. Call it before every other method.
    pub fn follow(&mut self, leadership: Leadership, now: Duration) {
        if leadership != self.leadership {
            self.lessor.demote();
            (self.leadership, self.since) = (leadership, now);
            self.confirmed_until = Duration::ZERO;
        }
    }

    /// How long the apply thread waits before it applies `entries`.
    pub fn apply_delay(&self, entries: &[Entry], now: Duration) -> Duration {
        let left = (self.since + CONFIRMATION_LIFE).saturating_sub(now);
        if !left.is_zero() && entries.iter().any(is_revocation) { left } else { Duration::ZERO }
    }

    /// Tracks an applied grant or revocation.
    pub fn track(&mut self, event: LeaseEvent, now: Duration) {
        match event {
            LeaseEvent::Granted(id, ttl) => self.lessor.granted(id, ttl, now),
            LeaseEvent::Revoked(id) => self.lessor.revoked(id),
        }
    }

    /// Activates the lessor if `state` has reached the term that this member leads. The apply
    /// thread calls it between two entries, so no grant is missed or tracked twice.
    pub fn promote_if_due(&mut self, state: &State, now: Duration) {
        let Leadership { term, is_leader, .. } = self.leadership;
        let is_early = is_planted(Bug::LessorPromotedEarly);
        if !is_leader || self.lessor.leading() || (state.applied.term != term && !is_early) {
            return;
        }
        self.lessor.promote(now, self.extension, state.leases.export());
        for (id, left) in state.leases.checkpoints() {
            self.lessor.resume(id, left, now + self.extension);
        }
        if is_early {
            self.confirmed_until = now + CONFIRMATION_LIFE;
        }
    }

    /// Begins the renewal of lease `id`. `commit` is raft's commit index, read after the request
    /// arrived.
    pub fn begin(&self, id: i64, commit: u64, now: Duration) -> Renewal {
        Renewal { id, term: self.leadership.term, began: now, commit, is_confirmed: false }
    }

    /// Renews the lease if that is safe now. `applied` is the index up to which all events were
    /// passed to [`LeaseKeeper::track`].
    pub fn renew(&mut self, renewal: &Renewal, applied: u64, now: Duration) -> RenewalStep {
        let &Renewal { id, term, is_confirmed, .. } = renewal;
        if !self.leads(term) {
            return RenewalStep::NotLeader;
        }
        let is_recent = self.shares_confirmations && renewal.began < self.confirmed_until;
        if !is_confirmed && !is_recent && !is_planted(Bug::RenewalUnconfirmed) {
            return RenewalStep::Confirm;
        }
        // One renewal fetches the next confirmation early, so that the others need not wait.
        let is_ageing = is_recent && self.confirmed_until < now + CONFIRMATION_LIFE / 2;
        if is_ageing && !is_confirmed && !std::mem::replace(&mut self.is_refreshing, true) {
            return RenewalStep::Confirm;
        }
        if applied < renewal.commit && !is_planted(Bug::LessorPromotedEarly) {
            return RenewalStep::AwaitApplied(renewal.commit);
        }
        if let Some(generation) = self.lessor.checkpoint_generation(id) {
            return RenewalStep::ClearCheckpoint { term, generation };
        }
        match self.lessor.renew(id, now) {
            Ok(ttl) => RenewalStep::Renewed(ttl),
            // A new leader may have granted it: only revocations wait for the old one.
            Err(_) if !is_confirmed => RenewalStep::Confirm,
            Err(LeaseError::NotFound) => RenewalStep::NotFound,
            Err(_) => RenewalStep::NotLeader,
        }
    }

    /// Records the end of [`RenewalStep::Confirm`].
    pub fn confirmed(&mut self, renewal: &mut Renewal) {
        renewal.is_confirmed = true;
        // In a later term, the read index may have come from another leader.
        if self.leads(renewal.term) {
            self.is_refreshing = false;
            self.confirmed_until = self.confirmed_until.max(renewal.began + CONFIRMATION_LIFE);
        }
    }

    /// Records the end of [`RenewalStep::ClearCheckpoint`].
    pub fn checkpoint_cleared(&mut self, renewal: &Renewal, generation: u64) {
        self.lessor.checkpoint_cleared(renewal.id, generation);
    }

    /// The lessor and the term to propose its revocations and checkpoints in, while it is active.
    pub fn active(&mut self) -> Option<(&mut Lessor, u64)> {
        self.lessor.leading().then_some((&mut self.lessor, self.leadership.term))
    }

    fn leads(&self, term: u64) -> bool {
        self.leadership.is_leader && self.leadership.term == term
    }
}

fn is_revocation(entry: &Entry) -> bool {
    !is_change(entry)
        && Command::decode(entry.data.clone())
            .is_ok_and(|command| matches!(command.kind, Some(Kind::LeaseRevoke(_))))
}

#[cfg(test)]
mod tests {
    use proto::command::LeaseRevoke;

    use super::RenewalStep::*;
    use super::*;

    const LEASE: i64 = 7;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn leading(term: u64) -> Leadership {
        Leadership { leader: 1, term, is_leader: true, expects_leader: false }
    }

    fn state(term: u64) -> State {
        let mut state = State::default();
        state.applied.term = term;
        state.leases.grant(LEASE, 5).unwrap();
        state
    }

    /// The leader of term 2, confirmed by a request of time 0.
    fn confirmed_leader(shares: bool) -> LeaseKeeper {
        let mut keeper = LeaseKeeper::new(Lessor::new(10), ms(1000), shares);
        keeper.follow(leading(2), ms(0));
        keeper.promote_if_due(&state(2), ms(0));
        let mut renewal = keeper.begin(LEASE, 0, ms(0));
        assert_eq!(keeper.renew(&renewal, 0, ms(0)), Confirm);
        keeper.confirmed(&mut renewal);
        assert_eq!(keeper.renew(&renewal, 0, ms(1)), Renewed(5));
        keeper
    }

    fn first_step(keeper: &mut LeaseKeeper, id: i64, commit: u64, now: Duration) -> RenewalStep {
        let renewal = keeper.begin(id, commit, now);
        keeper.renew(&renewal, 0, now)
    }

    #[test]
    fn a_confirmation_serves_known_leases_for_a_short_time_in_its_term() {
        let mut keeper = confirmed_leader(true);
        assert_eq!(first_step(&mut keeper, LEASE, 0, ms(99)), Renewed(5));
        assert_eq!(first_step(&mut keeper, LEASE, 3, ms(99)), AwaitApplied(3));
        assert_eq!(first_step(&mut keeper, LEASE + 1, 0, ms(99)), Confirm);
        let ageing = [200, 201, 249].map(|now| first_step(&mut keeper, LEASE, 0, ms(now)));
        assert_eq!(ageing, [Confirm, Renewed(5), Renewed(5)]);
        assert_eq!(first_step(&mut keeper, LEASE, 0, ms(250)), Confirm);
        let mut old = keeper.begin(LEASE, 0, ms(10));
        keeper.follow(leading(4), ms(20));
        keeper.promote_if_due(&state(4), ms(20));
        keeper.confirmed(&mut old);
        assert_eq!(keeper.renew(&old, 0, ms(30)), NotLeader);
        assert_eq!(first_step(&mut keeper, LEASE, 0, ms(30)), Confirm);
        assert_eq!(first_step(&mut confirmed_leader(false), LEASE, 0, ms(2)), Confirm);
    }

    #[test]
    fn the_lessor_is_active_from_the_first_entry_of_the_own_term_to_the_end_of_that_term() {
        let mut keeper = confirmed_leader(true);
        keeper.follow(leading(4), ms(10));
        keeper.promote_if_due(&state(3), ms(10));
        assert!(keeper.active().is_none());
        keeper.promote_if_due(&state(4), ms(20));
        assert_eq!(keeper.active().map(|(_, term)| term), Some(4));
        keeper.follow(
            Leadership { leader: 2, term: 5, is_leader: false, expects_leader: false },
            ms(30),
        );
        keeper.promote_if_due(&state(5), ms(30));
        assert!(keeper.active().is_none());
    }

    #[test]
    fn only_revocations_wait_for_the_confirmation_of_the_previous_leader_to_end() {
        let entry = |kind| {
            let command = Command { kind: Some(kind), ..Command::default() };
            Entry { data: command.encode_to_vec().into(), ..Entry::default() }
        };
        let entries = [
            entry(Kind::Put(Default::default())),
            entry(Kind::LeaseRevoke(LeaseRevoke::default())),
        ];
        let mut keeper = confirmed_leader(true);
        keeper.follow(
            Leadership { leader: 2, term: 3, is_leader: false, expects_leader: false },
            ms(500),
        );
        assert_eq!(keeper.apply_delay(&entries, ms(530)), ms(220));
        assert_eq!(keeper.apply_delay(&entries[..1], ms(530)), ms(0));
        assert_eq!(keeper.apply_delay(&entries, ms(750)), ms(0));
    }
}
