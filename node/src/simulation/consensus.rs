//! The raft thread of a simulated member: as in production, plus bugs that can be planted in it.

use proto::peer::frame;
use raft::Storage;
use raft::eraftpb::Entry;

use super::PlantedBug;
use super::checker::Checked;
use super::cluster::SimulatedCluster;
use super::node::Work;
use super::random::mix;
use crate::consensus::inputs::{Input, LogJob};
use crate::consensus::raft_loop::handle_input;
use crate::consensus::router::Effect;

impl SimulatedCluster {
    /// Processes the inputs of one batch.
    pub fn run_raft(&mut self, node: u64) -> Checked {
        let (seed, rapid_faults) = (self.settings.seed, self.settings.rapid_faults);
        let spread = if rapid_faults { 3 } else { 10 };
        let run = self.running(node);
        run.wakes = false;
        while let Some(input) = self.running(node).inbox.pop_front() {
            self.handle(node, input)?;
        }
        let incarnation = self.member(node).incarnation;
        // With simulated time as milliseconds, `batching` sees both quick and late commits.
        let now = std::time::Duration::from_millis(self.now);
        let run = self.running(node);
        if std::mem::take(&mut run.tick_due) {
            run.ticks += 1;
            let draw = mix(seed ^ (node << 40) ^ (incarnation << 20) ^ (run.ticks / 20));
            run.router.core().pin_election_timeout(10 + (draw % spread) as usize);
            run.router.tick();
        }
        run.router.poll(now);
        let effects = run.router.take_effects();
        for effect in effects {
            self.perform(node, effect)?;
        }
        self.resend_if_faulty(node);
        let run = self.nodes.get_mut(&node).and_then(|member| member.run.as_mut());
        if let Some(run) = run {
            let status = run.router.status();
            if status.is_leader {
                self.checker.leads(node, status.term, run.router.core().log())?;
            }
        }
        Ok(())
    }

    pub fn handle(&mut self, node: u64, input: Input) -> Checked {
        let unconfirmed = self.settings.has_bug(PlantedBug::ReadUnconfirmed);
        let run = self.running(node);
        match input {
            Input::Read(id) if unconfirmed && run.router.status().is_leader => {
                let commit = run.router.status().commit;
                return self.answered(node, id, Some(commit));
            }
            Input::Change { .. } => {
                handle_input(&mut run.router, input);
                return self.changed(node);
            }
            Input::Propose(proposal) => {
                run.remembered.insert(proposal.id, proposal.clone());
                run.router.propose(proposal);
            }
            input => handle_input(&mut run.router, input),
        }
        Ok(())
    }

    pub fn perform(&mut self, node: u64, effect: Effect) -> Checked {
        match effect {
            Effect::Send(messages) => return self.send(node, messages),
            Effect::Forward { to, proposal } => {
                let (id, term) = (proposal.id, proposal.term);
                if !self.send_frame(node, to, frame::Kind::Proposal(proposal)) {
                    self.running(node).router.not_forwarded(id, term);
                }
            }
            Effect::Frame { to, mut frame } => {
                if let frame::Kind::ProposalRefused(refused) = &mut frame
                    && self.settings.has_bug(PlantedBug::RefusedInLaterTerm)
                {
                    refused.term = self.running(node).router.status().term;
                }
                self.send_frame(node, to, frame);
            }
            Effect::Persist(mut persist) => {
                let log = self.running(node).router.core().log();
                let before = match persist.entries.first() {
                    Some(first) => log.term(first.index - 1).map_err(|error| error.to_string())?,
                    None => 0,
                };
                self.running(node).log.unchecked.push_back((before, persist.entries.clone()));
                if self.settings.has_bug(PlantedBug::AckBeforePersist) {
                    self.send(node, std::mem::take(&mut persist.after))?;
                    self.input(node, Input::Persisted(persist.number));
                }
                if let Some(hard_state) = &mut persist.hard_state
                    && self.settings.has_bug(PlantedBug::VoteNotWritten)
                {
                    hard_state.vote = 0;
                }
                self.log_job(node, LogJob::Persist(persist));
            }
            Effect::Install(meta) => self.work(node, Work::Install(meta)),
            Effect::Apply(entries) => {
                for entry in entries {
                    self.committed(node, entry)?;
                }
            }
            Effect::BuildSnapshot => self.work(node, Work::Snapshot),
            Effect::Fetch { from, bytes } => self.log_job(node, LogJob::Fetch { from, bytes }),
            Effect::Trim(holds) => self.log_job(node, LogJob::Trim(holds)),
            // A member whose log was replaced by an older one never runs again.
            Effect::LostEntries(lost) => {
                return Err(format!("member {node} lost entries: {lost:?}"));
            }
            Effect::Answer { id, index } => return self.answered(node, id, index),
        }
        Ok(())
    }

    /// Planted bug: a member that learns of a new term sends its pending proposals again at once.
    pub fn resend_if_faulty(&mut self, node: u64) {
        if !self.settings.has_bug(PlantedBug::ResendAtOnce) {
            return;
        }
        let run = self.running(node);
        let status = run.router.status();
        if status.leader != 0 && status.term != run.seen_term {
            run.seen_term = status.term;
            let open: Vec<_> = run.remembered.values().cloned().collect();
            for proposal in open {
                run.router.propose(proposal);
            }
        }
    }

    /// A member has learned that `entry` is committed.
    pub fn observe_commit(&mut self, node: u64, entry: &Entry) -> Checked {
        if entry.index > self.checker.last_committed() {
            self.watches.committed(entry);
        }
        let term =
            self.member(node).run.as_ref().map_or(entry.term, |run| run.router.status().term);
        self.checker.committed(node, term, entry)
    }

    pub fn committed(&mut self, node: u64, entry: Entry) -> Checked {
        self.observe_commit(node, &entry)?;
        let early = self.settings.has_bug(PlantedBug::AckBeforePersist);
        let (index, term) = (entry.index, entry.term);
        let run = self.running(node);
        if !early && (index > run.keeper.wal.durable_index() || run.log.has(index, term)) {
            return Err(format!("member {node} applies entry {index} that it could still lose"));
        }
        if std::mem::take(&mut run.skip_next) {
            return Ok(());
        }
        self.work(node, Work::Entry(entry));
        Ok(())
    }
}
