//! The simulated network, with the production [`admission`] of peers.
//!
//! Raft messages may be lost, delayed, duplicated, and replayed much later. Other frames and
//! snapshots may be lost or delayed, but arrive at most once, as on the real streams.

use proto::peer::frame;
use raft::eraftpb::{Message, MessageType};

use super::checker::Checked;
use super::cluster::{Event, NetworkFaults, Packet, SimulatedCluster, TICK};
use crate::consensus::inputs::Input;
use crate::consensus::message;
use crate::consensus::transport::admission::{self, Refusal};
use crate::consensus::wal::Identity;

/// A member that a peer reports as removed stops after this time.
const REMOVED_DELAY: u64 = 5 * TICK;

/// The identity of a simulated member.
pub fn identity(member_id: u64) -> Identity {
    Identity { cluster_id: 1, member_id, directory_id: [member_id as u8; 16] }
}

impl SimulatedCluster {
    pub fn send(&mut self, from: u64, messages: Vec<Message>) -> Checked {
        for mut message in messages {
            let to = message.to;
            if message.get_msg_type() == MessageType::MsgSnapshot {
                let meta = message.take_snapshot().take_metadata();
                self.send_snapshot(from, message::to_wire(message), meta)?;
                continue;
            }
            self.crash_voter(from, &message);
            let packet = Packet::Raft(message::to_wire(message));
            if !self.transmit(from, to, packet.clone()) {
                self.input(from, Input::Unreachable(to));
                continue;
            }
            let NetworkFaults { duplicated, .. } = self.network_faults;
            if self.random.chance(duplicated) {
                self.transmit(from, to, packet.clone());
            }
            if !self.healed && self.random.chance(20) {
                self.past.push((from, to, packet));
            }
        }
        Ok(())
    }

    /// With rapid faults, members crash right after they have voted and restart before there is a
    /// leader. That is when a lost vote does the most harm.
    fn crash_voter(&mut self, node: u64, message: &Message) {
        let votes =
            message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject;
        if votes && self.settings.rapid_faults && !self.healed && self.random.chance(300) {
            let incarnation = self.member(node).incarnation;
            self.after(1, Event::Kill { node, incarnation });
            self.after(2, Event::Start(node));
        }
    }

    pub fn send_frame(&mut self, from: u64, to: u64, frame: frame::Kind) -> bool {
        self.transmit(from, to, Packet::Frame(frame))
    }

    /// Sends a packet. Returns false if the sender notices that it cannot arrive.
    pub fn transmit(&mut self, from: u64, to: u64, packet: Packet) -> bool {
        let run = self.running(from);
        let is_introduced = run.introduced.contains(&to) && !run.links.is_removed(to);
        if run.links.get(to).is_none() && !is_introduced {
            return false;
        }
        if self.blocked.contains(&(from, to)) {
            return self.random.chance(500);
        }
        let NetworkFaults { loss, delayed, .. } = self.network_faults;
        if self.random.chance(loss) {
            return true;
        }
        let delay = if self.random.chance(delayed) {
            self.random.between(3, 60)
        } else {
            self.random.between(0, 3)
        };
        self.after(delay, Event::Deliver { from, to, packet });
        true
    }

    pub fn deliver(&mut self, from: u64, to: u64, packet: Packet) -> Checked {
        let is_heard = self.accepts_sender(from, to);
        match packet {
            Packet::Snapshot(transfer) => {
                return self.receive_snapshot(from, to, &transfer, is_heard);
            }
            _ if !is_heard => {}
            Packet::Frame(frame) => self.input(to, Input::Frame { from, frame }),
            Packet::Raft(wire) => {
                if let Ok(message) = message::check(wire, from, to) {
                    self.input(to, Input::Message(message));
                }
            }
        }
        Ok(())
    }

    /// Connects to all other members from time to time. This is how a member learns that it was
    /// removed.
    pub fn reconnect_sometimes(&mut self, node: u64) {
        if !self.random.chance(20) {
            return;
        }
        let others: Vec<u64> = self.running(node).links.iter().map(|other| other.id).collect();
        for other in others {
            if other != node && !self.blocked.contains(&(node, other)) {
                self.accepts_sender(node, other);
            }
        }
    }

    /// Whether the receiver accepts messages of the sender. A removed sender is informed of its
    /// removal.
    pub fn accepts_sender(&mut self, from: u64, to: u64) -> bool {
        let process = |id: u64| self.nodes.get(&id).and_then(|member| member.run.as_ref());
        let Some(receiver) = process(to) else { return false };
        let is_introduced = receiver.introduced.contains(&from);
        let hello = match process(from) {
            Some(sender) => identity(from).link_hello(to, &sender.links),
            None => identity(from).hello(to),
        };
        match admission::admit(&identity(to), &receiver.links, &hello, is_introduced) {
            Ok(()) => {
                self.running(to).introduced.insert(from);
                true
            }
            Err(refusal) => {
                if refusal == Refusal::Removed && !self.member(from).removed {
                    self.after(REMOVED_DELAY, Event::Leave(from));
                }
                false
            }
        }
    }
}
