//! Raft as a pure state machine: events go in, [`Actions`] come out.
//!
//! Wraps the raft crate's `RawNode` with asynchronous Ready handling: the leader sends entries to
//! followers while it writes them to its own disk (raft thesis, section 10.2.1). Invariants:
//!
//! * A leader's messages may leave at once. Messages of followers and candidates leave only after
//!   the state they acknowledge is on disk ([`Persist::after`]).
//! * Entries are passed on for applying only when they are committed *and* on this member's disk
//!   (raft 0.7 does not count our own entries before [`RaftCore::persisted`]).
//! * A configuration change takes effect only when its commit is on disk ([`ChangeBarrier`]).
//! * `applied` never exceeds the persisted index.
//! * Messages that would make the raft crate panic are filtered out before they reach it
//!   ([`guard`]).
//!
//! No clock, disk or network is used here, and commands are opaque bytes.

use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, HardState, Message, MessageType, Snapshot,
    SnapshotMetadata,
};
use raft::{GetEntriesContext, ProgressState, RawNode, SnapshotStatus, StateRole};

use super::change_barrier::ChangeBarrier;
use super::configuration::Configuration;
use super::entry::{decode_change, entry_context, is_change};
use super::flow::{HeldAck, Windows};
use super::guard::{self, LostEntries};
use super::log_view::LogView;
use super::proposals::Proposal;
use super::read_index::{ReadRounds, Waiter};
use crate::util::planted::{Bug, is_planted};

/// The work that raft requests after a batch of events.
#[derive(Default)]
pub struct Actions {
    /// Messages to send to other members now.
    pub send: Vec<Message>,
    /// Record to write to the write-ahead log, in order.
    pub persist: Option<Persist>,
    /// Snapshot to install before applying `committed`.
    pub install: Option<SnapshotMetadata>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Reads that may run once this index is applied.
    pub reads: Vec<(Waiter, u64)>,
    /// Reads that cannot be confirmed because this member is not the leader, or no longer.
    pub refused_reads: Vec<Waiter>,
}

/// A record for the write-ahead log.
pub struct Persist {
    /// Passed to [`RaftCore::persisted`] once the record is on disk.
    pub number: u64,
    /// Entries to append, replacing any conflicting tail.
    pub entries: Vec<Entry>,
    /// The new hard state, written in the same record.
    pub hard_state: Option<HardState>,
    /// If set, the log restarts after this snapshot.
    pub snapshot: Option<SnapshotMetadata>,
    /// Whether `after` has to wait for an fdatasync.
    pub must_sync: bool,
    /// Messages that acknowledge the contents of this record; sent after it is durable.
    pub after: Vec<Message>,
}

/// Raft's state as reported to the rest of the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    pub leader: u64,
    pub is_leader: bool,
    pub term: u64,
    pub commit: u64,
    pub last_index: u64,
}

/// Replication progress of a member, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    pub member: u64,
    pub matched: u64,
    pub recently_active: bool,
}

/// The raft state machine of one member; see the module's documentation.
pub struct RaftCore {
    node: RawNode<LogView>,
    reads: ReadRounds,
    last_hard_state: HardState,
    outstanding: u64,
    applied: u64,
    was_leader: bool,
    configuration: Configuration,
    barrier: ChangeBarrier,
    windows: Windows,
    held_ack: HeldAck,
    /// Number of the record with the current term and vote, until it is on disk.
    term_record: Option<u64>,
    /// The term whose leader's process has ended.
    leader_ended: Option<u64>,
    lost: Option<LostEntries>,
}

/// The raft crate returned an error; the member must stop.
#[derive(Debug, thiserror::Error)]
#[error("raft: {0}")]
pub struct RaftError(#[from] raft::Error);

impl RaftCore {
    /// Resumes from `log`, which is applied up to `config.applied`.
    pub fn new(
        config: &raft::Config,
        log: LogView,
        logger: &slog::Logger,
    ) -> Result<Self, RaftError> {
        let node = RawNode::new(config, log, logger)?;
        let last_hard_state = node.raft.hard_state();
        let configuration = Configuration::new(node.raft.prs().conf().to_conf_state());
        let barrier = ChangeBarrier::new(last_hard_state.commit, node.raft.raft_log.last_index());
        Ok(Self {
            node,
            reads: ReadRounds::default(),
            last_hard_state,
            outstanding: 0,
            applied: config.applied,
            was_leader: false,
            configuration,
            barrier,
            windows: Windows::new(config.max_inflight_msgs),
            held_ack: HeldAck::default(),
            term_record: None,
            leader_ended: None,
            lost: None,
        })
    }

    /// One tick of the heartbeat clock.
    pub fn tick(&mut self) {
        if guard::must_not_campaign(&self.node) {
            self.node.raft.election_elapsed = 0;
        }
        self.node.tick();
        self.reads.tick();
        self.windows.tick(&mut self.node.raft);
    }

    /// Sets the bytes that may be in flight to a follower, and that may wait to be applied.
    pub fn set_window(&mut self, bytes: usize) {
        self.windows.bytes_max = bytes;
    }

    /// Starts an election at once, if this member can.
    pub fn campaign(&mut self) {
        if !guard::must_not_campaign(&self.node) {
            let _ = self.node.campaign();
        }
    }

    /// The shortest election timeout.
    pub fn election_ticks(&self) -> usize {
        self.node.raft.election_timeout()
    }

    /// Shortens the wait for the first election, as if `ticks` had passed without a leader.
    pub fn advance_election(&mut self, ticks: usize) {
        self.node.raft.election_elapsed += ticks;
    }

    /// Replaces the election timeout, which raft draws from the thread's random numbers.
    #[cfg(test)]
    pub fn pin_election_timeout(&mut self, ticks: usize) {
        self.node.raft.set_randomized_election_timeout(ticks);
    }

    /// Passes a message of another member to raft, without the parts on which the raft crate would
    /// panic. The caller has validated it with [`super::message::check`].
    pub fn step(&mut self, message: Message) {
        self.lost = self.lost.or(guard::lost_entries(&self.node, &message));
        let Some(message) = guard::sanitize(&self.node, message) else { return };
        let has_whole_log = message.get_msg_type() == MessageType::MsgAppendResponse
            && !message.reject
            && (message.term, message.index) == (self.node.raft.term, self.status().last_index);
        if has_whole_log && self.heir() == Some(message.from) {
            // Raft would commit the removal here.
            self.node.raft.send_timeout_now(message.from);
        } else {
            let _ = self.node.step(message);
        }
    }

    /// Returns once that this member lost entries it had acknowledged. The member must stop then:
    /// the entries may have been committed because of its acknowledgement.
    pub fn take_lost_entries(&mut self) -> Option<LostEntries> {
        self.lost.take()
    }

    /// Appends proposals of any member to the log. Returns false if nothing was appended and
    /// nothing will be: there is no leader, a leadership transfer is in progress, or too much is
    /// uncommitted.
    pub fn propose(&mut self, proposals: impl IntoIterator<Item = (u64, Proposal)>) -> bool {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        let entries: Vec<Entry> = proposals
            .into_iter()
            .map(|(origin, proposal)| {
                let context = entry_context(origin, proposal.id);
                Entry { data: proposal.data, context, ..Entry::default() }
            })
            .collect();
        if entries.is_empty() {
            return true;
        }
        message.set_entries(entries.into());
        self.heir().is_none() && self.node.raft.step(message).is_ok()
    }

    /// Appends a configuration change. Returns false if that is not possible now: an earlier change
    /// is not applied yet, this member cannot propose, or it hands over its leadership first.
    pub fn propose_change(&mut self, origin: u64, id: u64, change: ConfChange) -> bool {
        // Raft would silently replace the change with an empty entry.
        if self.node.raft.has_pending_conf() {
            return false;
        }
        if let Some(heir) = self.only_voter_after(&change) {
            self.transfer(heir);
            return false;
        }
        let context = entry_context(origin, id).to_vec();
        self.node.propose_conf_change(context, change).is_ok()
    }

    /// The other of two voters, if `change` removes this one. That voter has to commit the removal
    /// itself: if it missed the commit, it would wait for the vote of a member that has stopped.
    fn only_voter_after(&self, change: &ConfChange) -> Option<u64> {
        let own = self.node.raft.id;
        let leaves = change.get_change_type() == ConfChangeType::RemoveNode
            && change.node_id == own
            && !is_planted(Bug::RemovedLeaderReads);
        match *self.configuration.current().get_voters() {
            [one, other] | [other, one] if leaves && one == own => Some(other),
            _ => None,
        }
    }

    /// That voter, if such a change was in the log when this member became the leader. This member
    /// then commits and appends nothing, and hands over as soon as the other has its log.
    fn heir(&self) -> Option<u64> {
        let raft = &self.node.raft;
        let is_of_two = self.configuration.current().get_voters().len() == 2;
        if !is_of_two || !self.is_leader() || raft.commit_to_current_term() {
            return None;
        }
        let log = &raft.raft_log;
        let uncommitted =
            log.entries(log.committed + 1, None, GetEntriesContext::empty(false)).ok()?;
        let mut changes = uncommitted.iter().filter(|it| is_change(it)).filter_map(decode_change);
        changes.find_map(|(change, _)| self.only_voter_after(&change))
    }

    /// Applies a committed configuration change that the state machine accepted.
    ///
    /// If raft has accepted a snapshot in the meantime, its configuration includes the change
    /// already ([`Configuration`]).
    pub fn apply_change(&mut self, change: &ConfChange) -> Result<ConfState, RaftError> {
        if guard::is_installing(&self.node) {
            self.configuration.change(change);
        } else {
            self.configuration.set(self.node.apply_conf_change(change)?);
        }
        Ok(self.configuration.current().clone())
    }

    /// Requests the index of a linearizable read; the answer is in [`Actions::reads`] or
    /// [`Actions::refused_reads`].
    pub fn read(&mut self, waiter: Waiter) {
        self.reads.add(waiter);
    }

    /// The read index for a request that `follower` sent in `term`, if it needs no round of
    /// heartbeats.
    ///
    /// A round proves that a majority was still in this term after the read began (raft thesis,
    /// section 6.4). The request proves that for its sender, and the leader knows it of itself. Of
    /// three voters, these two are a majority.
    pub fn read_index_confirmed_by(&self, follower: u64, term: u64) -> Option<u64> {
        let raft = &self.node.raft;
        let is_majority = || raft.prs().has_quorum(&[raft.id, follower].into_iter().collect());
        (self.leads(term) && self.serves_reads() && is_majority())
            .then_some(raft.raft_log.committed)
    }

    /// Before its first commit in its term, a leader does not know the commit index. During a
    /// leadership transfer reads are held back as well, a rule learned from TiKV.
    fn serves_reads(&self) -> bool {
        let raft = &self.node.raft;
        self.leads_reads() && raft.commit_to_current_term() && raft.lead_transferee.is_none()
    }

    /// A removed leader refuses reads. If one voter is left, the raft crate takes it for this
    /// member and confirms them without asking anybody.
    fn leads_reads(&self) -> bool {
        self.is_leader()
            && (!guard::leads_after_removal(&self.node) || is_planted(Bug::RemovedLeaderReads))
    }

    /// The record with this number and all earlier ones are on disk.
    pub fn persisted(&mut self, number: u64) {
        self.outstanding = self.outstanding.saturating_sub(1);
        self.term_record.take_if(|record| *record <= number);
        if self.barrier.persisted(number) {
            // Followers learn the commit index before the change closes a connection.
            self.node.ping();
        }
        if guard::leads_after_removal(&self.node) {
            return;
        }
        self.node.on_persist_ready(number);
        self.advance_applied();
    }

    /// The state machine has applied everything up to `index`.
    pub fn applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
        self.configuration.applied(index);
        self.advance_applied();
    }

    fn advance_applied(&mut self) {
        let log = &self.node.raft.raft_log;
        let index = self.applied.min(log.persisted).min(log.committed);
        if index > log.applied {
            self.node.advance_apply_to(index);
        }
    }

    /// Starts a leadership transfer to `target`.
    pub fn transfer(&mut self, target: u64) {
        self.node.transfer_leader(target);
    }

    /// The process of `member` has ended, as far as its connections tell. If it was the leader, this
    /// member has none now, and grants pre-votes without waiting for the election timeout.
    ///
    /// Safety does not depend on the report. Without pre-vote it is ignored: a member that is only
    /// cut off from the leader would raise the term and disturb it.
    pub fn process_ended(&mut self, member: u64) {
        let raft = &mut self.node.raft;
        if raft.pre_vote && raft.state == StateRole::Follower && raft.leader_id == member {
            raft.leader_id = raft::INVALID_ID;
            self.leader_ended = Some(raft.term);
        }
    }

    /// Starts an election if the leader's process has ended ([`RaftCore::process_ended`]) and no
    /// other member has started one since.
    pub fn replace_leader(&mut self) {
        let raft = &self.node.raft;
        let vacant = raft.state == StateRole::Follower && raft.leader_id == raft::INVALID_ID;
        if self.leader_ended.take() == Some(raft.term) && vacant && raft.promotable() {
            self.campaign();
        }
    }

    /// Reports whether a snapshot reached `member`.
    pub fn report_snapshot(&mut self, member: u64, ok: bool) {
        let status = if ok { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(member, status);
    }

    /// Reports that messages to `member` were lost.
    pub fn report_unreachable(&mut self, member: u64) {
        self.windows.unreachable(member);
        self.node.report_unreachable(member);
    }

    /// For each follower, the index after which it needs entries, as far as the leader knows.
    pub fn needed_by_followers(&self) -> Vec<(u64, u64)> {
        let raft = &self.node.raft;
        let followers = raft.prs().iter().filter(|(id, _)| self.is_leader() && **id != raft.id);
        let needed =
            |it: &raft::Progress| if it.matched > 0 { it.matched } else { it.next_idx - 1 };
        followers.map(|(id, progress)| (*id, needed(progress))).collect()
    }

    /// Lets raft try again where it has waited for entries from the disk, or for a snapshot.
    pub fn probe_lagging(&mut self) {
        let raft = &self.node.raft;
        let waits = |it: &raft::Progress| {
            it.state == ProgressState::Probe && it.next_idx <= raft.store().base()
        };
        let waiting = raft.prs().iter().filter(|(id, it)| **id != raft.id && waits(it));
        let waiting: Vec<u64> = waiting.filter(|_| self.is_leader()).map(|(id, _)| *id).collect();
        waiting.into_iter().for_each(|id| self.node.raft.send_append(id));
    }

    /// The log.
    pub fn log(&mut self) -> &mut LogView {
        self.node.mut_store()
    }

    /// Whether this member is the leader of `term`, and may propose in it.
    pub fn leads(&self, term: u64) -> bool {
        self.is_leader() && self.node.raft.term == term
    }

    /// Whether this member considers itself the leader.
    pub fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The target of a leadership transfer in progress.
    pub fn transferring(&self) -> Option<u64> {
        self.node.raft.lead_transferee
    }

    /// Leader, term and indexes.
    pub fn status(&self) -> RaftStatus {
        let raft = &self.node.raft;
        RaftStatus {
            leader: raft.leader_id,
            is_leader: raft.state == StateRole::Leader,
            term: raft.term,
            commit: raft.raft_log.committed,
            last_index: raft.raft_log.last_index(),
        }
    }

    /// Replication progress of every member; empty unless this member is the leader.
    pub fn progress(&self) -> Vec<FollowerProgress> {
        if !self.is_leader() {
            return Vec::new();
        }
        self.node
            .raft
            .prs()
            .iter()
            .map(|(member, progress)| FollowerProgress {
                member: *member,
                matched: progress.matched,
                recently_active: progress.recent_active,
            })
            .collect()
    }

    /// The next actions, if any. Call until it returns `None`.
    pub fn poll(&mut self) -> Option<Actions> {
        let mut actions = Actions::default();
        self.run_reads(&mut actions);
        self.windows.send(&mut self.node.raft);
        if !self.held_ack.is_empty() && self.outstanding == 0 && !self.applying_lags() {
            actions.send.extend(self.held_ack.release());
        }
        if !self.node.has_ready() {
            actions.committed = self.barrier.pass(Vec::new());
            let idle = actions.refused_reads.is_empty() && actions.committed.is_empty();
            let idle = idle && actions.send.is_empty();
            return (!idle).then_some(actions);
        }
        let mut ready = self.node.ready();
        for state in ready.take_read_states() {
            let waiters = self.reads.confirmed(&state.request_ctx);
            actions.reads.extend(waiters.into_iter().map(|waiter| (waiter, state.index)));
        }
        let mut persist = Persist {
            number: ready.number(),
            entries: ready.take_entries(),
            hard_state: None,
            snapshot: None,
            must_sync: ready.must_sync(),
            after: ready.take_persisted_messages(),
        };
        if ready.snapshot() != &Snapshot::default() {
            let meta = ready.snapshot().get_metadata().clone();
            self.node.mut_store().install(&meta);
            actions.install = Some(meta.clone());
            self.configuration.installs(meta.index, meta.get_conf_state().clone());
            self.barrier.skip_held();
            persist.snapshot = Some(meta);
        }
        if let Some(hard_state) = ready.hs() {
            let last = &self.last_hard_state;
            if (hard_state.term, hard_state.vote) != (last.term, last.vote) {
                self.term_record = Some(persist.number);
            }
            self.last_hard_state = hard_state.clone();
            self.node.mut_store().set_hard_state(hard_state);
        }
        self.node.mut_store().append(&persist.entries);
        let commit = self.last_hard_state.commit;
        persist.must_sync |= self.barrier.must_save(persist.number, &persist.entries, commit);
        actions.send.append(&mut ready.take_messages());
        self.windows.shape(&self.node.raft, &mut actions.send);
        let lags = self.applying_lags();
        self.held_ack.filter(&mut persist.after, lags);
        self.barrier.hide_commit(&mut actions.send);
        if self.term_record.is_some() {
            // A single voter leads before its vote is on disk. If that vote were lost in a crash,
            // the same term could begin again with different entries. So learners must not receive
            // entries before the vote is durable.
            persist.after.append(&mut actions.send);
        }
        actions.committed = self.barrier.pass(ready.take_committed_entries());
        self.node.advance_append_async(ready);
        self.write_or_complete(persist, &mut actions);
        Some(actions)
    }

    fn applying_lags(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.store.bytes_between(self.applied, log.committed) > self.windows.bytes_max
    }

    /// Passes a record on to the write-ahead log, or completes it at once if nothing has to be
    /// written.
    fn write_or_complete(&mut self, mut persist: Persist, actions: &mut Actions) {
        if !persist.must_sync {
            // A heartbeat response acknowledges nothing that a crash could lose.
            let now =
                |message: &mut Message| message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            actions.send.extend(persist.after.extract_if(.., now));
        }
        let writes = !persist.entries.is_empty() || persist.must_sync || persist.snapshot.is_some();
        if writes {
            // A new commit index alone is not worth a write; it is saved with the next record.
            persist.hard_state = Some(self.last_hard_state.clone());
        }
        if writes || self.outstanding > 0 {
            self.outstanding += 1;
            actions.persist = Some(persist);
        } else {
            actions.send.append(&mut persist.after);
            if !guard::leads_after_removal(&self.node) {
                self.node.on_persist_ready(persist.number);
                self.advance_applied();
            }
        }
    }

    fn run_reads(&mut self, actions: &mut Actions) {
        if !self.leads_reads() {
            if self.was_leader || !self.reads.is_idle() {
                actions.refused_reads = self.reads.refuse_all();
            }
            self.was_leader = false;
            return;
        }
        if !self.was_leader {
            // Rounds of an earlier term of this leader are void.
            actions.refused_reads = self.reads.refuse_all();
            self.was_leader = true;
        }
        if !self.serves_reads() {
            return;
        }
        let (term, id) = (self.node.raft.term, self.node.raft.id);
        if let Some(context) = self.reads.begin(term, id) {
            self.node.read_index(context);
        }
    }
}

#[cfg(test)]
pub mod tests;
