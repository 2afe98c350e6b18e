//! Routes proposals and ReadIndex requests to the leader, and turns raft's output into effects.
//!
//! Wraps [`RaftCore`] and is pure as well: inputs are method calls, outputs are [`Effect`]s. The
//! thread in [`super::raft_loop`] carries the effects out on real queues, the simulation on
//! simulated ones. So the simulation tests the same code that runs in production.
//!
//! # Invariants
//! * A proposal of term T is appended only by the leader of T, in term T. A refusal names T, even
//!   if the term has changed since: it means "not in the log of T", and the proposer may already
//!   have sent the same proposal again in a later term.
//! * A proposal is refused only if it is certainly not in the log.

use std::time::Duration;

use proto::peer::{self, frame};
use raft::eraftpb::{ConfChange, ConfState, Entry, Message, MessageType, SnapshotMetadata};

use super::batching::Batching;
use super::catch_up::{CatchUp, Hold, LogLimits};
use super::core::{Actions, FollowerProgress, Persist, RaftCore, RaftError, RaftStatus};
use super::entry::{conf_change, entry_origin};
use super::guard::LostEntries;
use super::inputs::Leadership;
use super::proposals::{Proposal, Proposals};
use super::read_index::Waiter;
use super::vacancy::Vacancy;

/// Largest number of commands in one proposal to raft.
const PROPOSE_MAX: usize = 512;

/// Work for the caller, to be carried out in order.
pub enum Effect {
    /// Raft messages to other members. They may be lost.
    Send(Vec<Message>),
    /// Forward a proposal to the leader. If it certainly does not arrive, call
    /// [`Router::not_forwarded`].
    Forward { to: u64, proposal: peer::Proposal },
    /// Send another frame to a member. It may be lost.
    Frame { to: u64, frame: frame::Kind },
    /// Write a record to the write-ahead log; call [`Router::persisted`] when it is durable.
    Persist(Persist),
    /// Replace the applied state with a snapshot, before any later entry.
    Install(SnapshotMetadata),
    /// Apply committed entries in order; call [`Router::applied`] when that is done.
    Apply(Vec<Entry>),
    /// Make a snapshot of the applied state; call [`Router::snapshot_built`] when it is complete.
    BuildSnapshot,
    /// Read about `bytes` of entries from the log on disk; pass them to [`Router::fetched`].
    Fetch { from: u64, bytes: u64 },
    /// Shorten the log on disk, but keep what the followers need. Comes with every tick.
    Trim(Vec<Hold>),
    /// The answer to [`Router::read`]: an index, or `None` for a refusal.
    Answer { id: u64, index: Option<u64> },
    /// This member has lost entries it acknowledged, and must stop.
    LostEntries(LostEntries),
}

impl Effect {
    /// Whether the transport carries it out.
    pub fn is_message(&self) -> bool {
        matches!(self, Effect::Send(_) | Effect::Forward { .. } | Effect::Frame { .. })
    }
}

/// A proposal that may only be appended in its term.
struct Forwarded {
    origin: u64,
    term: u64,
    proposal: Proposal,
}

/// The consensus state of one member, without threads; see the module's documentation.
pub struct Router {
    member: u64,
    core: RaftCore,
    pending: Proposals,
    /// Proposals to append together with our own: those of other members, and those bound to a
    /// term.
    forwarded: Vec<Forwarded>,
    batching: Batching,
    proposal_ticks: u64,
    catch_up: CatchUp,
    applied: u64,
    fast_failover: bool,
    vacancy: Vacancy,
    effects: Vec<Effect>,
}

impl Router {
    /// Resumes with everything up to `applied` applied. Proposals are dropped after
    /// `proposal_ticks`.
    pub fn new(
        member: u64,
        mut core: RaftCore,
        applied: u64,
        proposal_ticks: u64,
        limits: LogLimits,
    ) -> Self {
        core.set_window(limits.window_bytes);
        Self {
            member,
            core,
            pending: Proposals::default(),
            forwarded: Vec::new(),
            batching: Batching::default(),
            proposal_ticks,
            catch_up: CatchUp::new(limits),
            applied,
            fast_failover: true,
            vacancy: Vacancy::default(),
            effects: Vec::new(),
        }
    }

    /// Without fast failover, a leader is replaced only after the election timeout, and the proposals
    /// that were sent to it are lost, as in etcd.
    pub fn with_fast_failover(mut self, fast: bool) -> Self {
        self.fast_failover = fast;
        if !fast {
            self.pending.keep_to_first_term();
        }
        self
    }

    /// A command or membership change that a client sent to this member.
    pub fn propose(&mut self, proposal: Proposal) {
        self.pending.add(proposal, self.proposal_ticks);
    }

    /// A command that is valid only while this member leads `term`.
    pub fn propose_in_term(&mut self, term: u64, proposal: Proposal) {
        if self.core.leads(term) {
            self.forwarded.push(Forwarded { origin: self.member, term, proposal });
        }
    }

    /// Requests a read index. The answer is an [`Effect::Answer`]; there is none if a message is
    /// lost.
    pub fn read(&mut self, id: u64) {
        let status = self.core.status();
        if status.is_leader {
            self.core.read(Waiter::Local(id));
        } else if status.leader != 0 {
            let frame = frame::Kind::ReadAsk(peer::ReadIndexAsk { id, term: status.term });
            self.effects.push(Effect::Frame { to: status.leader, frame });
        } else {
            self.effects.push(Effect::Answer { id, index: None });
        }
    }

    /// A validated raft message.
    pub fn step(&mut self, message: Message) {
        self.catch_up.heard(message.from);
        self.core.step(message);
    }

    /// A frame of another member that is not a raft message.
    pub fn frame(&mut self, from: u64, frame: frame::Kind) {
        match frame {
            frame::Kind::Proposal(wire) => {
                let (id, term) = (wire.id, wire.term);
                if self.core.leads(term) {
                    let proposal =
                        Proposal { id, data: wire.data, member_change: wire.member_change };
                    self.forwarded.push(Forwarded { origin: from, term, proposal });
                } else {
                    self.refuse(from, id, term);
                }
            }
            frame::Kind::ProposalRefused(wire) => self.pending.not_appended(wire.id, wire.term),
            frame::Kind::ReadAsk(ask) => {
                let waiter = Waiter::Peer { member: from, id: ask.id };
                if let Some(index) = self.core.read_index_confirmed_by(from, ask.term) {
                    self.answer(waiter, Some(index));
                } else if self.core.is_leader() {
                    self.core.read(waiter);
                } else {
                    self.answer(waiter, None);
                }
            }
            frame::Kind::ReadAnswer(answer) => {
                let index = (!answer.refused).then_some(answer.index);
                self.effects.push(Effect::Answer { id: answer.id, index });
            }
            // Raft messages are validated and go to `step`; the transport answers pings.
            frame::Kind::Raft(_) | frame::Kind::Ping(_) => {}
        }
    }

    /// The proposal of an [`Effect::Forward`] was certainly not sent.
    pub fn not_forwarded(&mut self, id: u64, term: u64) {
        self.pending.not_appended(id, term);
    }

    /// The record with this number and all earlier ones are on disk.
    pub fn persisted(&mut self, number: u64) {
        self.batching.is_syncing = false;
        self.core.persisted(number);
    }

    /// The state machine has applied everything up to `index`.
    pub fn applied(&mut self, index: u64) {
        self.applied = index;
        self.core.applied(index);
    }

    /// Applies a committed configuration change that the state machine accepted.
    pub fn apply_change(&mut self, change: &ConfChange) -> Result<ConfState, RaftError> {
        self.core.apply_change(change)
    }

    /// The answer to [`Effect::Fetch`]; empty if the entries could not be read.
    pub fn fetched(&mut self, entries: Vec<Entry>) {
        self.catch_up.fetched(&mut self.core, entries);
    }

    /// The log on disk has no entries up to `index` any more.
    pub fn log_released(&mut self, index: u64) {
        self.core.log().forget_through(index.min(self.applied));
    }

    /// Requests a snapshot, unless one is being made.
    pub fn want_snapshot(&mut self) {
        self.catch_up.want_snapshot();
    }

    /// A new snapshot is complete, and has its marker in the log.
    pub fn snapshot_built(&mut self, meta: SnapshotMetadata) {
        self.catch_up.snapshot_built(&mut self.core, meta);
    }

    /// A snapshot could not be made; it is requested again when needed, after a pause.
    pub fn snapshot_failed(&mut self) {
        self.catch_up.snapshot_failed();
    }

    /// The snapshot at `index` cannot be read, and has to be replaced.
    pub fn snapshot_damaged(&mut self, index: u64) {
        self.core.log().forget_snapshot(index);
        self.catch_up.want_snapshot();
    }

    /// Reports whether a snapshot reached a member.
    pub fn snapshot_sent(&mut self, member: u64, ok: bool) {
        self.catch_up.sent(&mut self.core, member, ok);
        self.core.report_snapshot(member, ok);
    }

    /// Reports that messages to a member were lost.
    pub fn unreachable(&mut self, member: u64) {
        self.core.report_unreachable(member);
    }

    /// The process of a member has ended, as far as its connections tell.
    pub fn process_ended(&mut self, member: u64) {
        if self.fast_failover {
            self.core.process_ended(member);
        }
    }

    /// Starts an election if the leader's process has ended and no other member has started one.
    pub fn replace_leader(&mut self) {
        self.core.replace_leader();
    }

    /// The leader, as the rest of the member sees it.
    pub fn leadership(&self) -> Leadership {
        let RaftStatus { leader, term, is_leader, .. } = self.status();
        let expects_leader = self.fast_failover && self.vacancy.expects_leader();
        Leadership { leader, term, is_leader, expects_leader }
    }

    fn follow_leader(&mut self) {
        self.vacancy.follow(self.status().leader != 0, self.core.election_ticks());
    }

    /// Starts a leadership transfer to a member.
    pub fn transfer(&mut self, target: u64) {
        self.core.transfer(target);
    }

    /// One tick of the heartbeat clock.
    pub fn tick(&mut self) {
        self.follow_leader();
        self.core.tick();
        self.vacancy.tick(self.status().leader != 0);
        self.pending.tick();
        let holds = self.catch_up.tick(&mut self.core, self.applied);
        self.effects.push(Effect::Trim(holds));
    }

    /// Processes a batch of inputs and collects the resulting effects. `now` counts from any fixed
    /// moment.
    pub fn poll(&mut self, now: Duration) {
        self.follow_leader();
        if !self.batching.waits(self.core.status(), now) {
            self.send_proposals();
        }
        while let Some(actions) = self.core.poll() {
            self.handle_ready(actions);
        }
        self.effects.extend(self.core.take_lost_entries().map(Effect::LostEntries));
        self.catch_up.poll(&mut self.core, self.applied, &mut self.effects);
    }

    /// The effects to carry out now, in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Leader, term and indexes.
    pub fn status(&self) -> RaftStatus {
        self.core.status()
    }

    /// Replication progress of every member; empty unless this member is the leader.
    pub fn progress(&self) -> Vec<FollowerProgress> {
        self.core.progress()
    }

    /// The target of a leadership transfer in progress.
    pub fn transferring(&self) -> Option<u64> {
        self.core.transferring()
    }

    /// Number of proposals of this member whose outcome is unknown.
    pub fn pending_proposals(&self) -> usize {
        self.pending.len()
    }

    /// Access to raft for tests and the simulation.
    #[cfg(test)]
    pub fn core(&mut self) -> &mut RaftCore {
        &mut self.core
    }

    fn refuse(&mut self, origin: u64, id: u64, term: u64) {
        if origin == self.member {
            self.pending.not_appended(id, term);
            return;
        }
        let frame = frame::Kind::ProposalRefused(peer::ProposalRefused { id, term });
        self.effects.push(Effect::Frame { to: origin, frame });
    }

    fn answer(&mut self, waiter: Waiter, index: Option<u64>) {
        self.effects.push(match waiter {
            Waiter::Local(id) => Effect::Answer { id, index },
            Waiter::Peer { member, id } => {
                let (index, refused) = (index.unwrap_or(0), index.is_none());
                let answer = peer::ReadIndexAnswer { id, index, refused };
                Effect::Frame { to: member, frame: frame::Kind::ReadAnswer(answer) }
            }
        });
    }

    /// Appends proposals if this member leads, otherwise forwards them to the leader.
    fn send_proposals(&mut self) {
        let status = self.core.status();
        let (current, stale): (Vec<_>, Vec<_>) = std::mem::take(&mut self.forwarded)
            .into_iter()
            .partition(|forwarded| status.is_leader && forwarded.term == status.term);
        for forwarded in stale {
            self.refuse(forwarded.origin, forwarded.proposal.id, forwarded.term);
        }
        if status.is_leader {
            let mut all: Vec<_> = current
                .into_iter()
                .map(|forwarded| (forwarded.origin, forwarded.proposal))
                .collect();
            if self.pending.has_unsent() {
                let own = self.pending.take_unsent(status.term);
                all.extend(own.into_iter().map(|proposal| (self.member, proposal)));
            }
            self.append(all, status.term);
        } else if status.leader != 0 && self.pending.has_unsent() {
            for proposal in self.pending.take_unsent(status.term) {
                let Proposal { id, data, member_change } = proposal;
                let proposal = peer::Proposal { id, term: status.term, data, member_change };
                self.effects.push(Effect::Forward { to: status.leader, proposal });
            }
        }
    }

    fn append(&mut self, proposals: Vec<(u64, Proposal)>, term: u64) {
        let (changes, commands): (Vec<_>, Vec<_>) =
            proposals.into_iter().partition(|(_, proposal)| proposal.member_change);
        for chunk in commands.chunks(PROPOSE_MAX) {
            if !self.core.propose(chunk.iter().cloned()) {
                for (origin, proposal) in chunk {
                    self.refuse(*origin, proposal.id, term);
                }
            }
        }
        for (origin, proposal) in changes {
            let appended = conf_change(&proposal.data)
                .is_some_and(|(change, _)| self.core.propose_change(origin, proposal.id, change));
            if !appended {
                self.refuse(origin, proposal.id, term);
            }
        }
    }

    fn handle_ready(&mut self, actions: Actions) {
        for message in &actions.send {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.catch_up.sending(message.to, message.get_snapshot().get_metadata().index);
            }
        }
        if !actions.send.is_empty() {
            self.effects.push(Effect::Send(actions.send));
        }
        self.batching.is_syncing |= actions.persist.is_some();
        self.effects.extend(actions.persist.map(Effect::Persist));
        if let Some(meta) = actions.install {
            self.pending.skipped_entries();
            self.effects.push(Effect::Install(meta));
        }
        if !actions.committed.is_empty() {
            for entry in &actions.committed {
                let (origin, id) = entry_origin(entry);
                if origin == self.member {
                    self.pending.committed(id);
                }
                self.pending.entry_of_term(entry.term);
            }
            self.effects.push(Effect::Apply(actions.committed));
        }
        for (waiter, index) in actions.reads {
            self.answer(waiter, Some(index));
        }
        for waiter in actions.refused_reads {
            self.answer(waiter, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::Storage;

    use super::super::catch_up::Retention;
    use super::super::core::tests::{follower, leader, message};
    use super::*;

    /// Carries out writes and applies at once; returns the other effects.
    fn settle(router: &mut Router) -> Vec<Effect> {
        let mut rest = Vec::new();
        router.poll(Duration::ZERO);
        let mut effects = router.take_effects();
        while !effects.is_empty() {
            for effect in effects {
                match effect {
                    Effect::Persist(persist) => router.persisted(persist.number),
                    Effect::Apply(entries) => {
                        entries.last().into_iter().for_each(|entry| router.applied(entry.index));
                    }
                    other => rest.push(other),
                }
            }
            router.poll(Duration::ZERO);
            effects = router.take_effects();
        }
        rest
    }

    fn commit_one(router: &mut Router, id: u64) {
        let data = bytes::Bytes::from_static(b"command");
        router.propose(Proposal { id, data, member_change: false });
        settle(router);
        let mut answer = message(MessageType::MsgAppendResponse, 2, 2);
        answer.index = router.status().last_index;
        router.step(answer);
        settle(router);
    }

    #[test]
    fn the_log_keeps_the_entries_after_a_snapshot_in_progress() {
        let retention = Retention { snapshot_count: 0, catch_up: 0 };
        let mut router = Router::new(1, leader(&[1, 2, 3]), 1, 50, LogLimits::new(Some(retention)));
        (1..4).for_each(|id| commit_one(&mut router, id));
        let index = router.status().commit;
        router.step(message(MessageType::MsgHeartbeatResponse, 3, 2));
        let asked = settle(&mut router);
        assert!(asked.iter().any(|effect| matches!(effect, Effect::BuildSnapshot)));
        // Writes continue while the snapshot is made.
        (4..20).for_each(|id| commit_one(&mut router, id));
        let mut meta = router.core().log().snapshot_meta().clone();
        meta.index = index;
        meta.term = router.core().log().term(index).expect("still in the log");
        router.snapshot_built(meta);
        router.step(message(MessageType::MsgHeartbeatResponse, 3, 2));
        let sent = settle(&mut router);
        let snapshot = sent.iter().any(|effect| match effect {
            Effect::Send(messages) => {
                messages.iter().any(|one| one.get_msg_type() == MessageType::MsgSnapshot)
            }
            _ => false,
        });
        assert!(snapshot, "without those entries no snapshot would be new enough to send");
    }

    #[test]
    fn only_with_fast_failover_the_end_of_a_process_deposes_the_leader() {
        for (fast, leader_after) in [(true, 0), (false, 3)] {
            let mut router = Router::new(1, follower(true), 1, 50, LogLimits::new(None))
                .with_fast_failover(fast);
            router.poll(Duration::ZERO);
            router.process_ended(3);
            router.replace_leader();
            assert_eq!(router.status().leader, leader_after);
            router.tick();
            assert_eq!(router.leadership().expects_leader, fast);
            (0..100).for_each(|_| router.tick());
            assert_eq!((router.status().leader, router.leadership().expects_leader), (0, false));
        }
    }

    #[test]
    fn a_refusal_names_the_term_of_the_proposal() {
        let retention = Retention { snapshot_count: 10, catch_up: 10 };
        let mut router = Router::new(1, leader(&[1, 2, 3]), 1, 50, LogLimits::new(Some(retention)));
        let proposal = peer::Proposal { id: 7, term: 2, ..peer::Proposal::default() };
        router.frame(3, frame::Kind::Proposal(proposal));
        // In the same batch of inputs, another member turns out to lead a later term. Member 3 may
        // already have sent its proposal again there.
        router.step(message(MessageType::MsgHeartbeat, 2, 4));
        router.poll(Duration::ZERO);
        let refused = router.take_effects().into_iter().find_map(|effect| match effect {
            Effect::Frame { to: 3, frame: frame::Kind::ProposalRefused(refused) } => Some(refused),
            _ => None,
        });
        assert_eq!(refused, Some(peer::ProposalRefused { id: 7, term: 2 }));
    }

    #[test]
    fn proposals_wait_for_the_running_sync_or_for_the_commit_whichever_is_first() {
        let retention = Retention { snapshot_count: 10, catch_up: 10 };
        let mut router = Router::new(1, leader(&[1, 2, 3]), 1, 50, LogLimits::new(Some(retention)));
        // The number of the record that is written next, and how many entries it has.
        let record = |router: &mut Router, ids: &[u64]| {
            for &id in ids {
                router.propose(Proposal { id, data: "command".into(), member_change: false });
            }
            router.poll(Duration::ZERO);
            router.take_effects().into_iter().find_map(|effect| match effect {
                Effect::Persist(persist) => Some((persist.number, persist.entries.len())),
                _ => None,
            })
        };
        let (first, _) = record(&mut router, &[1]).expect("a single proposal does not wait");
        assert_eq!((record(&mut router, &[2]), record(&mut router, &[3])), (None, None));
        router.persisted(first);
        assert!(matches!(record(&mut router, &[]), Some((_, 2))));

        // The leader's disk hangs from here on.
        assert_eq!(record(&mut router, &[4]), None);
        for follower in [2, 3] {
            let mut answer = message(MessageType::MsgAppendResponse, follower, 2);
            answer.index = router.status().last_index;
            router.step(answer);
        }
        assert!(matches!(record(&mut router, &[]), Some((_, 1))));
    }
}
