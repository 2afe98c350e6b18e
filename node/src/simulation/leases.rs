//! Clients that hold leases, and the production [`LeaseKeeper`] of each simulated member.
//!
//! A holder renews its lease, sometimes falls silent until about its expiry, and sometimes revokes
//! it. [`LeaseChecker`](super::lease_checker::LeaseChecker) verifies the answers.

use std::time::Duration;

use prost::Message as _;
use proto::command::{Command, LeaseRevoke, command::Kind};
use proto::etcdserverpb::LeaseGrantRequest;
use raft::eraftpb::Entry;

use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::lease_checker::RenewalRequest;
use crate::consensus::inputs::Input;
use crate::consensus::proposals::Proposal;
use crate::context::lease_keeper::{LeaseKeeper, Renewal, RenewalStep};
use crate::state::apply::LeaseEvent;
use crate::state::lease::Lessor;
use crate::util::planted::Bug;

/// A second of lease time: an election timeout, as with the default flags.
pub const SECOND: u64 = 10 * TICK;
/// The holders' leases have ids from here on, each used once.
const FIRST_LEASE: i64 = 100;

/// A client that holds a lease.
#[derive(Clone, Copy, Default)]
pub struct Holder {
    lease: i64,
    ttl: u64,
    silent_until: u64,
}

/// A renewal that a member works on.
#[derive(Clone, Copy)]
pub struct Renewing {
    request: RenewalRequest,
    renewal: Renewal,
}

fn clock(time: u64) -> Duration {
    Duration::from_millis(time * 1000 / SECOND)
}

/// The keeper of a member that starts.
pub fn new_keeper() -> LeaseKeeper {
    LeaseKeeper::new(Lessor::new(2), clock(SECOND), true)
}

impl SimulatedCluster {
    fn keeper(&mut self, node: u64) -> &mut LeaseKeeper {
        let now = clock(self.now);
        let run = self.running(node);
        run.leases.follow(run.router.leadership(), now);
        &mut run.leases
    }

    /// One step of a random holder, at `node`.
    pub fn hold_lease(&mut self, node: u64) {
        let at = self.random.between(0, self.holders.len() as u64) as usize;
        let Holder { lease, ttl, silent_until } = self.holders[at];
        match self.random.between(0, 100) {
            _ if self.now < silent_until => {}
            draw if draw < 8 || lease == 0 => {
                let id = FIRST_LEASE + self.lease_checker.grants();
                let ttl = self.random.pick(&[1, 1, 10]);
                self.holders[at] = Holder { lease: id, ttl, silent_until: 0 };
                self.lease_checker.granting(id, self.now + ttl * SECOND);
                self.propose(
                    node,
                    Kind::LeaseGrant(LeaseGrantRequest { id, ttl: ttl as i64 }),
                    None,
                );
            }
            8..20 if ttl == 1 => {
                self.holders[at].silent_until = self.now + self.random.between(SECOND, 2 * SECOND);
            }
            8..20 => {
                self.lease_checker.revoking(lease);
                self.propose(node, Kind::LeaseRevoke(LeaseRevoke { ids: vec![lease] }), None);
            }
            _ => {
                let request = self.lease_checker.request(lease, self.now);
                self.after(0, Event::Renew { node, request });
            }
        }
    }

    /// A renewal arrives at a member, which forwards it unless it leads.
    pub fn renew(&mut self, node: u64, request: RenewalRequest) -> Checked {
        if !self.member(node).runs() {
            return Ok(());
        }
        let status = self.running(node).router.status();
        if !status.is_leader {
            if status.leader != 0 && !self.healed && !self.blocked.contains(&(node, status.leader))
            {
                let delay = self.random.between(1, 4);
                self.after(delay, Event::Renew { node: status.leader, request });
            }
            return Ok(());
        }
        if self.settings.has_bug(super::PlantedBug::InProduction(Bug::LessorPromotedEarly)) {
            self.promote_lessor(node);
        }
        let now = clock(self.now);
        let renewal = self.keeper(node).begin(request.lease, status.commit, now);
        self.continue_renewal(node, Renewing { request, renewal })
    }

    fn continue_renewal(&mut self, node: u64, renewing: Renewing) -> Checked {
        let (now, applied) = (clock(self.now), self.running(node).state.applied.index);
        match self.keeper(node).renew(&renewing.renewal, applied, now) {
            RenewalStep::Renewed(ttl) => {
                return self.lease_checker.renewed(node, renewing.request, ttl as u64 * SECOND);
            }
            RenewalStep::NotFound | RenewalStep::NotLeader => {}
            RenewalStep::Confirm => self.linearize(node, Some(renewing)),
            RenewalStep::AwaitApplied(_) => self.running(node).renewals.push(renewing),
            RenewalStep::ClearCheckpoint { .. } => return Err("checkpoints are off".to_owned()),
        }
        Ok(())
    }

    /// Continues the renewals whose read index is applied, and those that wait for entries.
    pub fn continue_renewals(&mut self, node: u64, mut confirmed: Vec<Renewing>) -> Checked {
        for renewing in &mut confirmed {
            self.keeper(node).confirmed(&mut renewing.renewal);
        }
        confirmed.append(&mut self.running(node).renewals);
        confirmed.into_iter().try_for_each(|renewing| self.continue_renewal(node, renewing))
    }

    /// How long the apply thread waits before `entry`.
    pub fn apply_delay(&mut self, node: u64, entry: &Entry) -> u64 {
        let now = clock(self.now);
        let delay = self.keeper(node).apply_delay(std::slice::from_ref(entry), now);
        (delay.as_millis() as u64 * SECOND).div_ceil(1000)
    }

    /// A member has applied grants and revocations.
    pub fn track_leases(&mut self, node: u64, events: &[LeaseEvent]) -> Checked {
        let now = clock(self.now);
        for event in events {
            self.keeper(node).track(*event, now);
            if let LeaseEvent::Revoked(id) = *event {
                self.lease_checker.ended(id, self.now)?;
            }
        }
        Ok(())
    }

    /// What the apply thread does after a batch of entries.
    pub fn promote_lessor(&mut self, node: u64) {
        let now = clock(self.now);
        self.keeper(node);
        let run = self.running(node);
        if run.installing.is_none() {
            run.leases.promote_if_due(&run.state, now);
        }
    }

    /// The leader proposes the revocation of expired leases.
    pub fn expire_leases(&mut self, node: u64) {
        let now = clock(self.now);
        let Some((lessor, term)) = self.keeper(node).active() else { return };
        let ids = lessor.tick(now);
        if ids.is_empty() {
            return;
        }
        let kind = Some(Kind::LeaseRevoke(LeaseRevoke { ids }));
        let data = Command { kind, ..Command::default() }.encode_to_vec().into();
        let run = self.running(node);
        run.next_id += 1;
        let proposal = Proposal { id: run.next_id, data, member_change: false };
        self.input(node, Input::ProposeInTerm { term, proposal });
        self.disturb_expiry(node);
    }
}
