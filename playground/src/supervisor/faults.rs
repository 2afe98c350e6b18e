//! Injects and removes faults of nodes, and keeps track of them.
//!
//! The means are in [`crate::faults`]; [`crate::engine`] decides which faults are supported. A fault
//! ends with the process; only a flipped bit stays with the data.

use std::{cmp::Reverse, collections::BTreeMap, mem::discriminant, path::PathBuf, time::Duration};

use protocol::{NodeFault, NodeState, Refusal, Reply};

use super::requests::{AwaitedState, refuse};
use super::{Answered, Deadline, Supervisor};
use crate::faults::duty_cycle::DutyCycle;
use crate::faults::{fault_file, file_size_limit, wal_files};
use crate::nodes::{Order, Signal};
use crate::spec::Engine;
use crate::{PlaygroundError, engine, logs};
use protocol::selector::{Eligible, Selector};

/// How long a node may take to confirm a fault. It checks the file twenty times a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The faults of all nodes.
#[derive(Debug, Default)]
pub(super) struct Faults {
    nodes: BTreeMap<String, ProcessFaults>,
    /// Makes every request unique.
    number: u64,
}

/// The faults of one process.
#[derive(Debug, Default)]
struct ProcessFaults {
    faults: Vec<NodeFault>,
    duty: Option<DutyCycle>,
}

/// A fault that a node has to confirm before the request is answered.
struct PendingFault {
    node: String,
    path: PathBuf,
    text: String,
}

impl Faults {
    fn of(&self, node: &str) -> Vec<NodeFault> {
        self.nodes.get(node).map(|it| it.faults.clone()).unwrap_or_default()
    }

    fn has(&self, node: &str, fault: NodeFault) -> bool {
        self.nodes.get(node).is_some_and(|it| it.faults.contains(&fault))
    }

    /// Adds a fault, in place of an earlier one of the same kind.
    fn add(&mut self, node: &str, fault: NodeFault) {
        let known = self.nodes.entry(node.to_owned()).or_default();
        known.faults.retain(|it| discriminant(it) != discriminant(&fault));
        known.faults.push(fault);
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

impl Supervisor {
    pub(super) async fn fault(&mut self, selector: &str, fault: NodeFault, answered: Answered) {
        let mut pending = Vec::new();
        let done = match self.apply(selector, fault, &mut pending).await {
            Ok((done, nodes)) if fault == NodeFault::PowerLoss => {
                return self.wait_for(AwaitedState::Down, nodes, done, answered);
            }
            Ok((done, _)) => done,
            // The client may have gone.
            Err(refusal) => return drop(answered.send(Err(refusal))),
        };
        tokio::spawn(async move {
            let answer = wait_in_force(&pending).await;
            let _ = answered.send(answer.map(|()| Reply::Done(done)).map_err(refuse));
        });
    }

    async fn apply(
        &mut self,
        selector: &str,
        fault: NodeFault,
        pending: &mut Vec<PendingFault>,
    ) -> Result<(Vec<String>, Vec<String>), Refusal> {
        let fault = fault.check().map_err(Refusal::from)?;
        let selector: Selector = selector.parse().map_err(Refusal::from)?;
        if let Some(name) = fault.capability()
            && let Some(reason) = engine::missing(self.spec.engine, name)
        {
            return Err(refuse(format!("{fault} is not supported: {reason}")));
        }
        let eligible = match fault {
            NodeFault::None => Eligible::Any,
            NodeFault::BitFlip => Eligible::Dead,
            _ => Eligible::Live,
        };
        let nodes = selector.resolve(&self.view(), eligible)?;
        for node in &nodes {
            self.admit_fault(node, fault)?;
        }
        if fault == NodeFault::PowerLoss {
            self.refuse_during_change(&nodes)?;
            // Recorded for all nodes before the first one has ended.
            for node in &nodes {
                self.faults.add(node, fault);
            }
            let effects = self.nodes.order(Order::Kill, &nodes, self.now()).map_err(refuse)?;
            self.execute(effects).await;
        }
        let mut done = Vec::new();
        for node in &nodes {
            let text = self.apply_to(node, fault, pending)?;
            self.events.note(Some(node.to_owned()), text.clone());
            done.push(format!("{node} {text}"));
        }
        Ok((done, nodes))
    }

    /// Whether the fault can be injected in the current state of the node.
    fn admit_fault(&self, node: &str, fault: NodeFault) -> Result<(), Refusal> {
        let live = self.nodes.is_live(node);
        let cluster = &self.spec.name;
        match fault {
            NodeFault::None => Ok(()),
            NodeFault::BitFlip if live => Err(refuse(format!(
                "{node} is running, and a bit can be flipped only while it is stopped: {} first",
                advice::stop(node, cluster)
            ))),
            NodeFault::BitFlip if wal_files::flipped(&self.dirs.bit_flip(node)).is_some() => {
                Err(refuse(format!(
                    "{node} has a flipped bit already: {} restores it",
                    advice::fault_none(node, cluster)
                )))
            }
            NodeFault::BitFlip => Ok(()),
            _ if live => Ok(()),
            _ => {
                let start = advice::start(node, cluster);
                Err(refuse(format!("{node} is not running: {start} first")))
            }
        }
    }

    fn apply_to(
        &mut self,
        node: &str,
        fault: NodeFault,
        pending: &mut Vec<PendingFault>,
    ) -> Result<String, Refusal> {
        Ok(match fault {
            NodeFault::None => return self.heal(node, pending),
            NodeFault::Slow { percent } => {
                self.slow_down(node, percent);
                format!("is slow: suspended {percent} % of the time")
            }
            NodeFault::DiskFull if self.spec.engine == Engine::Etcd => {
                self.limit_files(node, true)?;
                self.faults.add(node, fault);
                "has a full disk: its files cannot grow".to_owned()
            }
            NodeFault::DiskFull => {
                self.ask_node(node, fault, pending)?;
                "has a full disk: writes to its log fail".to_owned()
            }
            NodeFault::DiskError => {
                self.ask_node(node, fault, pending)?;
                "has I/O errors: writes to its log fail".to_owned()
            }
            NodeFault::FsyncDelay { ms } => {
                self.ask_node(node, fault, pending)?;
                format!("has a slow disk: each fsync takes {ms} ms longer")
            }
            NodeFault::ClockOffset { seconds } => {
                self.ask_node(node, fault, pending)?;
                let way = if seconds > 0 { "ahead" } else { "behind" };
                format!("has a wrong clock: {} s {way}", seconds.unsigned_abs())
            }
            NodeFault::PowerLoss => "has lost power and all unsynced data".to_owned(),
            NodeFault::BitFlip => {
                let record = self.dirs.bit_flip(node);
                let flip = wal_files::flip_bit(&self.dirs.data(node), &record);
                let flip = flip.map_err(Refusal::from)?;
                format!("has a flipped bit at offset {} of {}", flip.offset, flip.path.display())
            }
        })
    }

    /// Removes all faults.
    fn heal(&mut self, node: &str, pending: &mut Vec<PendingFault>) -> Result<String, Refusal> {
        let state = self.nodes.state(node).map(|(state, _)| state);
        let live = state.is_some_and(NodeState::is_live);
        let record = self.dirs.bit_flip(node);
        if wal_files::flipped(&record).is_some() {
            if live {
                return Err(refuse(format!(
                    "{node} is running, and its flipped bit can be restored only while it is stopped: {} first",
                    advice::stop(node, &self.spec.name)
                )));
            }
            wal_files::flip_back(&record).map_err(Refusal::from)?;
            return Ok("has no fault any more: the flipped bit is restored".to_owned());
        }
        let Some(known) = self.faults.nodes.remove(node) else {
            return Ok("has no fault".to_owned());
        };
        if known.duty.is_some() && state.is_some_and(|it| it != NodeState::Paused) {
            self.signal(node, Signal::Continue);
        }
        if live && self.spec.engine == Engine::Etcd && known.faults.contains(&NodeFault::DiskFull) {
            self.limit_files(node, false)?;
        }
        if live && self.spec.engine == Engine::Builtin {
            self.tell(node, pending)?;
        }
        Ok("has no fault any more".to_owned())
    }

    fn limit_files(&mut self, node: &str, limited: bool) -> Result<(), Refusal> {
        if limited {
            // The limit also applies to the log file: make room for its last lines.
            let path = self.dirs.log(node);
            logs::rotate(&path, 0).map_err(|it| PlaygroundError::file("rotate", path)(it))?;
            if let Some(process) = self.processes.get_mut(node) {
                process.log_start = 0;
            }
        }
        let pid = self.processes.get(node).map(|process| process.child.id());
        let pid = pid.ok_or_else(|| refuse(format!("{node} has exited")))?;
        file_size_limit::limit_files(pid, limited).map_err(|why| refuse(format!("{node}: {why}")))
    }

    fn ask_node(
        &mut self,
        node: &str,
        fault: NodeFault,
        pending: &mut Vec<PendingFault>,
    ) -> Result<(), Refusal> {
        // A write can fail in one way only.
        if matches!(fault, NodeFault::DiskFull | NodeFault::DiskError)
            && let Some(known) = self.faults.nodes.get_mut(node)
        {
            let of_writes = [NodeFault::DiskFull, NodeFault::DiskError];
            known.faults.retain(|it| !of_writes.contains(it));
        }
        self.faults.add(node, fault);
        self.tell(node, pending)
    }

    fn tell(&mut self, node: &str, pending: &mut Vec<PendingFault>) -> Result<(), Refusal> {
        let number = self.faults.next_number();
        let text = fault_file::text(number, &self.faults.of(node));
        let path = self.dirs.faults(node);
        fault_file::ask(&path, &text).map_err(Refusal::from)?;
        pending.push(PendingFault { node: node.to_owned(), path, text });
        Ok(())
    }

    fn slow_down(&mut self, node: &str, percent: u8) {
        self.faults.add(node, NodeFault::Slow { percent });
        let number = self.faults.next_number();
        if let Some(known) = self.faults.nodes.get_mut(node) {
            known.duty = Some(DutyCycle::new(percent, number));
        }
        self.take_duty(node, number);
    }

    /// The next step of the duty cycle of a slow node.
    pub(super) fn take_duty(&mut self, node: &str, number: u64) {
        let Some((state, _)) = self.nodes.state(node) else { return };
        let duty = self.faults.nodes.get_mut(node).and_then(|it| it.duty.as_mut());
        let Some(duty) = duty.filter(|duty| duty.number == number) else { return };
        let turn = duty.turn(state);
        if let Some(signal) = turn.signal {
            self.signal(node, signal);
        }
        if let Some(after) = turn.after {
            self.due.push(Reverse((self.now() + after, Deadline::Duty(node.to_owned(), number))));
        }
    }

    /// All faults of a node, including a flipped bit.
    pub(super) fn faults_of(&self, node: &str) -> Vec<NodeFault> {
        let mut faults = self.faults.of(node);
        if wal_files::flipped(&self.dirs.bit_flip(node)).is_some() {
            faults.push(NodeFault::BitFlip);
        }
        faults
    }

    /// Removes the faults of a process that has ended, and returns the reason if it was one of them.
    pub(super) fn end_of_faults(&mut self, node: &str, on_request: bool) -> Option<String> {
        let full = self.faults.has(node, NodeFault::DiskFull);
        let power = self.faults.has(node, NodeFault::PowerLoss);
        self.faults.nodes.remove(node);
        if power {
            let lost = wal_files::lose_power(&self.dirs.data(node), &self.dirs.synced(node));
            let text = match lost {
                Ok(Some(bytes)) => format!("lost power on request, with {bytes} unsynced bytes"),
                Ok(None) => "lost power on request before it had a log".to_owned(),
                Err(error) => format!(
                    "lost power on request, but its unsynced data could not be removed: {error}"
                ),
            };
            self.events.note(Some(node.to_owned()), text.clone());
            return Some(text);
        }
        (full && !on_request).then(|| {
            let start = advice::start(node, &self.spec.name);
            format!("its disk is full on request: {start} removes the fault")
        })
    }

    /// Removes the faults of a node before it is started.
    pub(super) fn begin_without_faults(&mut self, node: &str) -> Result<(), String> {
        self.faults.nodes.remove(node);
        fault_file::clear(&self.dirs.faults(node)).map_err(|error| error.to_string())
    }
}

/// Waits until every node has confirmed its fault.
async fn wait_in_force(pending: &[PendingFault]) -> Result<(), String> {
    let deadline = tokio::time::Instant::now() + ANSWER_TIMEOUT;
    for PendingFault { node, path, text } in pending {
        loop {
            match fault_file::answer(path, text) {
                Some(Ok(())) => break,
                Some(Err(why)) => return Err(format!("{node} refused the fault: {why}")),
                None if tokio::time::Instant::now() >= deadline => {
                    return Err(format!(
                        "{node} has not confirmed the fault yet: it takes effect when {node} responds"
                    ));
                }
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    }
    Ok(())
}
