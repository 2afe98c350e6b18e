//! The linearizable reads of a simulated member:
//! [`ReadGate`](crate::consensus::read_gate::ReadGate) with virtual time.

use super::PlantedBug;
use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use crate::consensus::inputs::Input;
use crate::consensus::read_gate::ReadAnswer;

/// A ReadIndex request is repeated after half a second, as in etcd.
const READ_RETRY: u64 = 5 * TICK;
/// Pause after a refusal.
const READ_PAUSE: u64 = 2;

impl SimulatedCluster {
    /// Sends the next ReadIndex request, if any read waits.
    pub fn ask(&mut self, node: u64) {
        let same = self.settings.has_bug(PlantedBug::SameReadIdOnRetry);
        let (now, incarnation) = (self.now, self.member(node).incarnation);
        let gate = &mut self.running(node).gate;
        let last = gate.last_id();
        if same {
            gate.set_last_id(last - 1);
        }
        let Some(id) = gate.request(|read| read.deadline > now) else {
            return gate.set_last_id(last);
        };
        self.after(READ_RETRY, Event::ReadTimeout { node, incarnation, id });
        self.input(node, Input::Read(id));
    }

    pub fn answered(&mut self, node: u64, id: u64, index: Option<u64>) -> Checked {
        let incarnation = self.member(node).incarnation;
        let run = self.running(node);
        match run.gate.answer(id, index) {
            ReadAnswer::Stale => return Ok(()),
            ReadAnswer::Refused => {
                self.after(READ_PAUSE, Event::AskAgain { node, incarnation, id });
                return Ok(());
            }
            ReadAnswer::Index(index, reads) => {
                run.ready.extend(reads.into_iter().map(|read| (index, read)));
            }
        }
        self.ask(node);
        self.finish_reads(node)
    }

    pub fn finish_reads(&mut self, node: u64) -> Checked {
        let now = self.now;
        let member = self.nodes.get_mut(&node).and_then(|member| member.run.as_mut());
        let Some(run) = member else { return Ok(()) };
        if run.installing.is_some() {
            return Ok(());
        }
        let at = run.state.applied.index;
        let (mut rest, mut confirmed) = (Vec::new(), Vec::new());
        for (index, read) in std::mem::take(&mut run.ready) {
            if index > at {
                rest.push((index, read));
            } else if let Some(renewing) = read.renewing {
                confirmed.push(renewing);
            } else if read.deadline > now {
                let value = run.state.kv.get(&read.key);
                let value = value.map(|value| value.fields().value);
                self.checker.read(node, read.floor, at, &read.key, value)?;
            }
        }
        run.ready = rest;
        self.continue_renewals(node, confirmed)
    }
}
