//! The apply thread of a simulated member: the production [`Round`] on the production store.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use prost::Message as _;
use proto::command::{Command, member_change};
use raft::eraftpb::Entry;

use super::PlantedBug;
use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::node::{Node, PendingChange, Work};
use super::random::{hash, mix};
use crate::consensus::entry::{decode_change, entry_origin, is_change};
use crate::consensus::inputs::Input;
use crate::context::round::{Decoded, Round, decode};
use crate::state::apply::{self, Reply, State, meta_rows};
use crate::state::mvcc::{Record, RecordKind, Revision};
use crate::storage::record_codec;
use crate::storage::snapshots;
use crate::storage::store::{Batch, Compaction, Store, StoreError};

/// A removed member stops after this time.
const REMOVED_GRACE: u64 = 10 * TICK;
/// The whole states of the members are compared after this many entries.
const COMPARE_ENTRIES: u64 = 32;

impl SimulatedCluster {
    pub fn work(&mut self, node: u64, work: Work) {
        self.running(node).work.push_back(work);
        self.begin_work(node);
    }

    pub fn begin_work(&mut self, node: u64) {
        let (now, incarnation) = (self.now, self.member(node).incarnation);
        let slow = self.member(node).slow_apply_until > now;
        let run = self.running(node);
        let installs = run.installing.is_some();
        if run.applier_busy || run.at_change.is_some() || (run.work.is_empty() && !installs) {
            return;
        }
        run.applier_busy = true;
        let (low, high) = if slow { (5, 100) } else { (0, if installs { 3 * TICK } else { 2 }) };
        let took = self.random.between(low, high);
        self.after(took, Event::Apply { node, incarnation });
    }

    pub fn apply(&mut self, node: u64) -> Checked {
        self.running(node).applier_busy = false;
        self.finish_install(node)?;
        let batch = self.random.between(1, 30);
        let mut applied = None;
        for _ in 0..batch {
            if self.running(node).has_failed {
                break;
            }
            match self.running(node).work.pop_front() {
                Some(Work::Entry(entry)) if self.waits_before(node, &entry) => break,
                Some(Work::Entry(entry)) if is_change(&entry) => {
                    // Raft must know the applied index before it gets a configuration change.
                    applied.take().into_iter().for_each(|index| self.report_applied(node, index));
                    self.apply_change(node, &entry)?;
                    break;
                }
                Some(Work::Entry(entry)) => {
                    let entries = self.gather(node, entry);
                    let mut rest = decode(&entries);
                    while !rest.is_empty() && !self.running(node).has_failed {
                        self.round(node, &mut rest)?;
                    }
                    applied = entries.last().map(|last| last.index);
                }
                Some(Work::Install(meta)) => {
                    self.begin_install(node, meta);
                    break;
                }
                Some(Work::Snapshot) => self.begin_snapshot(node)?,
                None => break,
            }
        }
        if self.running(node).has_failed {
            return Ok(());
        }
        applied.into_iter().for_each(|index| self.report_applied(node, index));
        self.promote_lessor(node);
        self.finish_reads(node)?;
        self.begin_work(node);
        Ok(())
    }

    pub fn report_applied(&mut self, node: u64, index: u64) {
        // With that bug, entries are applied before they are on disk.
        if !self.settings.has_bug(PlantedBug::AckBeforePersist) {
            self.machine(node).applied = index;
        }
        self.input(node, Input::Applied(index));
    }

    /// Puts `entry` back if the apply thread has to sleep before it.
    fn waits_before(&mut self, node: u64, entry: &Entry) -> bool {
        let delay = self.apply_delay(node, entry);
        if delay > 0 {
            let incarnation = self.member(node).incarnation;
            let run = self.running(node);
            run.work.push_front(Work::Entry(entry.clone()));
            run.applier_busy = true;
            self.after(delay, Event::Apply { node, incarnation });
        }
        delay > 0
    }

    fn advance(&mut self, node: u64, entry: &Entry) -> Checked {
        let may_skip = self.settings.has_bug(PlantedBug::SkipAfterSnapshot);
        let position = &mut self.running(node).state.applied;
        if entry.index != position.index + 1 && !may_skip {
            return Err(format!(
                "member {node} applies entry {} after {}",
                entry.index, position.index
            ));
        }
        (position.index, position.term) = (entry.index, entry.term);
        Ok(())
    }

    /// `first`, and a random number of the commands that are queued after it.
    fn gather(&mut self, node: u64, first: Entry) -> Vec<Entry> {
        let (mut last, mut entries) = (first.index, vec![first]);
        while !last.is_multiple_of(COMPARE_ENTRIES)
            && let Some(Work::Entry(next)) = self.running(node).work.front()
        {
            let next = next.clone();
            let fits = next.index == last + 1 && !is_change(&next);
            if !fits || self.apply_delay(node, &next) > 0 || self.random.chance(100) {
                break;
            }
            self.running(node).work.pop_front();
            last = next.index;
            entries.push(next);
        }
        entries
    }

    fn round(&mut self, node: u64, entries: &mut VecDeque<Decoded<'_>>) -> Checked {
        self.advance(node, entries[0].0)?;
        let (run, mut effects, mut answered) = (self.running(node), Vec::new(), Vec::new());
        let mut round = Round::run(&mut run.state, node, entries, |state, command, is_answered| {
            let done = apply::apply(state, command, is_answered);
            let effect = effect_hash(state, &(done.reply.as_ref().err(), &done.changes));
            effects.push((state.applied.index, effect));
            answered.extend(is_answered.then_some(state.applied.index));
            done
        });
        let (batch, last) = (round.take_batch(&run.state), run.state.applied.index);
        run.watch.notify(&round.changes, round.compacted);
        effects.into_iter().try_for_each(|(index, it)| self.checker.applied(node, index, it))?;
        self.enqueue(node, batch)?;
        self.track_leases(node, &round.leases)?;
        if self.running(node).has_failed {
            return Ok(());
        }
        if last.is_multiple_of(COMPARE_ENTRIES) {
            self.compare_state(node)?;
        }
        let outcomes: Vec<_> = round.take_outcomes(&self.running(node).store).collect();
        for ((id, outcome), index) in outcomes.into_iter().zip(answered) {
            match outcome.reply {
                Ok(Reply::Unreadable(error)) => self.explain(node, &error, true)?,
                reply if self.watches.replies.get(&index) == Some(&reply) => {}
                reply => {
                    return Err(format!(
                        "member {node} answers entry {index} differently: {reply:?}"
                    ));
                }
            }
            self.reply(node, (node, id), index)?;
        }
        Ok(())
    }

    /// Passes `batch` to the store, with the position of the state.
    fn enqueue(&mut self, node: u64, batch: Batch) -> Checked {
        let is_ahead = self.settings.has_bug(PlantedBug::AppliedIndexAheadOfState);
        let run = self.running(node);
        let mark = snapshots::mark(&run.state);
        if is_ahead {
            let early = run.store.enqueue(Batch { mark: mark.clone(), ..Batch::default() });
            let _ = early.and_then(|()| run.store.flush());
        }
        let enqueued = run.store.enqueue(Batch { mark, ..batch });
        enqueued.or_else(|error| self.fail(node, &error, false))
    }

    fn apply_change(&mut self, node: u64, entry: &Entry) -> Checked {
        self.advance(node, entry)?;
        let (conf_change, change) = decode_change(entry).ok_or("a change cannot be decoded")?;
        let outcome = apply::change_members(&mut self.running(node).state, &change);
        let effect = effect_hash(&self.running(node).state, &outcome.as_ref().err());
        self.checker.applied(node, entry.index, effect)?;
        let (conf_change, change) = outcome.is_ok().then_some((conf_change, change)).unzip();
        let (done, conf_state) = crossbeam_channel::bounded(1);
        let (origin, meta_rows) = (entry_origin(entry), outcome.unwrap_or_default());
        self.running(node).at_change =
            Some(PendingChange { origin, change, meta_rows, conf_state });
        self.input(node, Input::Change { change: conf_change, done });
        Ok(())
    }

    pub fn reply(&mut self, node: u64, origin: (u64, u64), index: u64) -> Checked {
        let now = self.now;
        if origin.0 != node {
            return Ok(());
        }
        self.running(node).remembered.remove(&origin.1);
        match self.running(node).clients.remove(&origin.1) {
            Some(deadline) if now <= deadline => self.checker.acknowledged(origin, index),
            _ => Ok(()),
        }
    }

    /// Raft has answered to the configuration change that the apply thread waits at.
    pub fn changed(&mut self, node: u64) -> Checked {
        let run = self.running(node);
        let Some(PendingChange { origin, change, meta_rows, conf_state }) = run.at_change.take()
        else {
            return Err(format!(
                "member {node}: raft answered a change that the apply thread does not wait for"
            ));
        };
        match conf_state.try_recv().ok().flatten() {
            Some(mut of_raft) => {
                of_raft.voters.sort_unstable();
                of_raft.learners.sort_unstable();
                let ours = &run.state.applied;
                if (&of_raft.voters, &of_raft.learners) != (&ours.voters, &ours.learners) {
                    return Err(format!("member {node}: raft has {of_raft:?}, the state {ours:?}"));
                }
            }
            None if change.is_some() => {
                return Err(format!(
                    "member {node}: raft refused a committed configuration change"
                ));
            }
            None => {}
        }
        run.links = run.state.members.clone();
        let index = run.state.applied.index;
        self.enqueue(node, Batch { meta_rows, ..Batch::default() })?;
        self.start_new_members(node);
        match change.filter(|it| it.kind() == member_change::Kind::Remove) {
            Some(change) if change.member_id == node => {
                let pause = self.pause_removed(node);
                self.after(pause + REMOVED_GRACE, Event::Leave(node));
            }
            Some(_) => self.crash_after_removal(node),
            None => {}
        }
        self.reply(node, origin, index)?;
        self.report_applied(node, index);
        self.finish_reads(node)?;
        self.begin_work(node);
        Ok(())
    }

    /// The operator starts the members that `node` is the first to know.
    pub fn start_new_members(&mut self, node: u64) {
        let members = self.running(node).links.clone();
        for id in members.iter().map(|member| member.id) {
            if self.nodes.contains_key(&id) {
                continue;
            }
            self.nodes.insert(id, Node::new(id, members.clone()));
            let delay = self.random.between(0, 20 * TICK);
            self.after(delay, Event::Start(id));
        }
    }

    /// Compares the state in memory and in the store with that of the others at the same index.
    pub fn compare_state(&mut self, node: u64) -> Checked {
        let run = self.running(node);
        let index = run.state.applied.index;
        match digest(&run.state, &run.store) {
            Ok(digest) => self.checker.digest(node, index, digest),
            Err(error) => self.fail(node, &error, true),
        }
    }
}

/// A hash that all members must have in common for the entry that was just applied.
fn effect_hash(State { kv, .. }: &State, effect: &dyn std::fmt::Debug) -> u64 {
    hash(format!("{effect:?}").as_bytes())
        ^ mix(kv.revision().unsigned_abs())
        ^ kv.compacted().unsigned_abs()
}

/// The command of an entry, if it has one.
pub fn command_of(entry: &Entry) -> Option<Command> {
    Command::decode(entry.data.clone()).ok().filter(|_| !is_change(entry) && !entry.data.is_empty())
}

/// A hash of the whole state, with the history that compaction keeps.
fn digest(state: &State, store: &Store) -> Result<u64, StoreError> {
    let mut bytes = meta_rows::encode_rows(meta_rows::dump(state));
    for value in state.kv.current() {
        let revision = Revision::new(value.fields().mod_revision, 0);
        record_codec::encode(
            &Record { revision, kind: RecordKind::Put(value.clone()) },
            &mut bytes,
        );
    }
    let Compaction { revision, keep } = Compaction::of(&state.kv);
    store.scan(Revision::default(), i64::MAX, &mut |record| {
        if record.revision.main > revision || keep.contains(&record.revision) {
            record_codec::encode(&record.to_record(), &mut bytes);
        }
        ControlFlow::Continue(())
    })?;
    // Raft returns the members in no particular order.
    let mut position = state.applied.clone();
    position.voters.sort_unstable();
    position.learners.sort_unstable();
    let conf = format!("{:?} {:?}", position.voters, position.learners);
    Ok(hash(&bytes) ^ hash(conf.as_bytes()) ^ mix(position.term))
}
