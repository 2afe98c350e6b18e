//! Runs [`Router`] and carries out its effects.
//!
//! All inputs arrive through one queue of [`Input`]. Everything in the queue is handled as one
//! batch (no timer waits for more), and the output is distributed: messages to the transport,
//! records to the thread of the write-ahead log, committed entries to the apply thread. Raft never
//! waits for any of them, so heartbeats leave in time however slow the disk or the state machine
//! is. Only a few short commands are applied on the spot ([`ApplyInline`]).
//!
//! The raft thread handles ticks and everything under load. The first thread of clients and the other
//! threads of consensus handle their input themselves if they have nothing else to do
//! ([`SharedRaft::handle_queued`]): waking the raft thread takes longer than the work.
//!
//! Invariant: inputs are taken from the queue only while raft is locked, so they are handled in the
//! order in which they were queued.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::peer::frame;
use raft::eraftpb::Entry;
use tokio::sync::{mpsc, watch};

use super::inputs::{ApplyJob, Input, Leadership, LogJob, Progress};
use super::router::{Effect, Router};
use super::transport::Transport;
use crate::util::mailbox::{Receiver, Sender};

/// Batches that a thread handles in a row instead of the raft thread.
const BATCHES_MAX: usize = 4;

/// Applies committed entries on the thread that runs raft, to save waking the apply thread.
pub trait ApplyInline: Send + Sync {
    /// Applies all of `entries` and returns true, if all earlier ones are applied and it takes neither
    /// a wait nor long. Otherwise it applies none.
    fn try_apply(&self, entries: &[Entry]) -> bool;
}

/// Raft and the queues for its output.
pub struct RaftLoop {
    pub router: Router,
    pub transport: Arc<Transport>,
    pub log: Sender<LogJob>,
    pub applier: Sender<ApplyJob>,
    /// Set by [`SharedRaft::apply_with`].
    pub inline: Option<Weak<dyn ApplyInline>>,
    pub answers: mpsc::UnboundedSender<(u64, Option<u64>)>,
    pub leadership: watch::Sender<Leadership>,
    pub progress: Arc<Progress>,
    /// The heartbeat interval.
    pub tick: Duration,
    pub started: Instant,
}

/// Raft and its inputs; see the module's documentation.
pub struct SharedRaft {
    /// Where inputs are queued.
    pub inbox: Sender<Input>,
    inputs: Receiver<Input>,
    raft: Mutex<RaftLoop>,
}

impl SharedRaft {
    /// Raft with both ends of the queue of its inputs.
    pub fn new(inbox: Sender<Input>, inputs: Receiver<Input>, raft: RaftLoop) -> Arc<Self> {
        Arc::new(Self { inbox, inputs, raft: Mutex::new(raft) })
    }

    /// Offers committed entries to `inline` before they are queued for the apply thread.
    pub fn apply_with(&self, inline: Weak<impl ApplyInline + 'static>) {
        self.raft.lock().inline = Some(inline);
    }

    /// The raft thread. Ends with [`Input::Stop`].
    pub fn run(&self) {
        let tick = self.raft.lock().tick;
        let mut next_tick = Instant::now() + tick;
        while self.inputs.wait_until(next_tick) {
            let mut raft = self.raft.lock();
            raft.handle_inputs(&self.inputs);
            let now = Instant::now();
            if now >= next_tick {
                raft.tick(now - next_tick);
                // Missed ticks are not made up for: while this process was paused, it could not
                // receive heartbeats, so the pause must not count towards the election timeout.
                next_tick = now + tick;
            }
            raft.carry_out();
        }
    }

    /// Makes sure that the queued inputs are handled: by the calling thread if it has nothing else
    /// to do, otherwise by the raft thread.
    pub fn handle_queued(&self, caller_is_idle: bool) {
        let batches = if caller_is_idle { BATCHES_MAX } else { 0 };
        for _ in 0..batches {
            // Whichever thread has locked raft looks at the queue again after it.
            let Some(mut raft) = self.raft.try_lock() else { return };
            raft.handle_inputs(&self.inputs);
            raft.carry_out();
            drop(raft);
            if self.inputs.is_empty() {
                return;
            }
        }
        self.inbox.wake();
    }
}

impl RaftLoop {
    fn handle_inputs(&mut self, inputs: &Receiver<Input>) {
        let mut batch = Vec::new();
        inputs.take_now(&mut batch);
        for input in batch {
            if matches!(input, Input::Stop) {
                inputs.close();
                return;
            }
            handle_input(&mut self.router, input);
        }
    }

    fn tick(&mut self, late: Duration) {
        if late > self.tick && self.leadership.borrow().is_leader {
            self.progress.late_heartbeats.fetch_add(1, Ordering::Relaxed);
        }
        self.router.tick();
    }

    /// Lets raft work on its inputs, and carries out the effects.
    fn carry_out(&mut self) {
        self.router.poll(self.started.elapsed());
        self.publish();
        let (messages, mut others): (Vec<_>, Vec<_>) =
            self.router.take_effects().into_iter().partition(Effect::is_message);
        // A write to the disk comes after the messages, so that the followers write at the same
        // time. Without one, the messages come last: clients wait for the other effects.
        if !others.iter().any(|effect| matches!(effect, Effect::Persist(_))) {
            others.drain(..).for_each(|effect| self.perform(effect));
        }
        if !messages.is_empty() {
            messages.into_iter().for_each(|effect| self.perform(effect));
            self.transport.flush();
        }
        others.into_iter().for_each(|effect| self.perform(effect));
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Send(messages) => self.transport.send(messages),
            Effect::Forward { to, proposal } => {
                let (id, term) = (proposal.id, proposal.term);
                if !self.transport.send_frame(to, frame::Kind::Proposal(proposal)) {
                    self.router.not_forwarded(id, term);
                }
            }
            Effect::Frame { to, frame } => {
                self.transport.send_frame(to, frame);
            }
            Effect::Persist(persist) => {
                let _ = self.log.send(LogJob::Persist(persist));
            }
            Effect::Install(meta) => {
                let _ = self.applier.send(ApplyJob::Install(meta));
            }
            Effect::Apply(entries) => {
                let inline = self.inline.as_ref().and_then(Weak::upgrade);
                if !inline.is_some_and(|inline| inline.try_apply(&entries)) {
                    let _ = self.applier.send(ApplyJob::Entries(entries));
                }
            }
            Effect::BuildSnapshot => {
                let _ = self.applier.send(ApplyJob::Snapshot);
            }
            Effect::Fetch { from, bytes } => {
                let _ = self.log.send(LogJob::Fetch { from, bytes });
            }
            Effect::Trim(holds) => {
                let _ = self.log.send(LogJob::Trim(holds));
            }
            Effect::LostEntries(lost) => self.transport.lost(lost),
            Effect::Answer { id, index } => {
                let _ = self.answers.send((id, index));
            }
        }
    }

    /// Publishes leader, term and counters after each batch.
    fn publish(&mut self) {
        let status = self.router.status();
        let now = self.router.leadership();
        self.leadership.send_if_modified(|seen| {
            if *seen == now {
                return false;
            }
            self.progress.leader.store(now.leader, Ordering::Relaxed);
            self.progress.term.store(now.term, Ordering::Relaxed);
            if now.leader != 0 && seen.leader != now.leader {
                self.progress.leader_changes.fetch_add(1, Ordering::Relaxed);
            }
            log_leader_change(self.transport.identity.member_id, seen.leader, now);
            *seen = now;
            true
        });
        self.progress.commit.store(status.commit, Ordering::Relaxed);
        self.progress.last_index.store(status.last_index, Ordering::Relaxed);
        self.progress
            .pending_proposals
            .store(self.router.pending_proposals() as u64, Ordering::Relaxed);
        self.progress.transferee.store(self.router.transferring().unwrap_or(0), Ordering::Relaxed);
    }
}

/// Passes an input to raft. The simulation uses it, too.
pub fn handle_input(router: &mut Router, input: Input) {
    match input {
        Input::Propose(proposal) => router.propose(proposal),
        Input::ProposeInTerm { term, proposal } => router.propose_in_term(term, proposal),
        Input::Read(id) => router.read(id),
        Input::Message(message) => router.step(message),
        Input::Frame { from, frame } => router.frame(from, frame),
        Input::Persisted(number) => router.persisted(number),
        Input::Applied(index) => router.applied(index),
        Input::Change { change, done } => {
            let conf_state = change.and_then(|change| match router.apply_change(&change) {
                Ok(conf_state) => Some(conf_state),
                Err(error) => {
                    tracing::error!(%error, "a committed configuration change was refused");
                    None
                }
            });
            let _ = done.send(conf_state);
        }
        Input::Fetched(entries) => router.fetched(entries),
        Input::LogReleased(index) => router.log_released(index),
        Input::SnapshotWanted => router.want_snapshot(),
        Input::SnapshotDamaged(index) => router.snapshot_damaged(index),
        Input::SnapshotBuilt(meta) => router.snapshot_built(meta),
        Input::SnapshotFailed => router.snapshot_failed(),
        Input::SnapshotSent { member, ok } => router.snapshot_sent(member, ok),
        Input::Unreachable(member) => router.unreachable(member),
        Input::ProcessEnded(member) => router.process_ended(member),
        Input::ReplaceLeader => router.replace_leader(),
        Input::Transfer(target) => router.transfer(target),
        Input::Inspect(reply) => {
            let _ = reply.send(router.progress());
        }
        Input::Stop => {}
    }
}

/// Logs a change of leader in etcd's words.
fn log_leader_change(own: u64, before: u64, now: Leadership) {
    let Leadership { leader, term, .. } = now;
    match (before, leader) {
        (before, leader) if before == leader => {}
        (0, leader) => {
            tracing::info!("raft.node: {own:x} elected leader {leader:x} at term {term}")
        }
        (before, 0) => tracing::info!("raft.node: {own:x} lost leader {before:x} at term {term}"),
        (before, leader) => {
            tracing::info!(
                "raft.node: {own:x} changed leader from {before:x} to {leader:x} at term {term}"
            );
        }
    }
}
