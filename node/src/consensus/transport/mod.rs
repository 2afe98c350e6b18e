//! Messages between members: one connection to each peer, which only sends.
//!
//! A connection begins with [`PREFACE`] and a [`peer::Hello`] that names the cluster, both members
//! and the sender's data directory. The peer verifies it before it reads anything else
//! ([`admission`]), and then receives frames ([`framing`]). It writes only answers to pings.
//!
//! Hello and answer state the highest version of the protocol that each side speaks, and both use
//! the lower one. From version 3 on the sender then names its peer URLs, so that a member with an
//! old member list can answer its leader.
//!
//! Sending never blocks ([`outbox`]). Raft tolerates lost messages and is notified of them
//! ([`Input::Unreachable`]). Everything else that members ask each other is gRPC on connections of
//! its own, on the same port: snapshots ([`snapshot`]) and requests ([`Transport::client`]) never
//! delay heartbeats.
//!
//! The transport has its own thread and runtime, so that a flood of client requests does not delay
//! heartbeats either.

pub mod accept;
pub mod admission;
mod attempts;
pub mod chunks;
pub mod dial;
mod framing;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod outbox;
mod peer_exit;
pub mod receive;
pub mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use proto::peer::frame;
use proto::peer::peer_client::PeerClient;
use raft::eraftpb::{Message, MessageType};
use text::order::Order as _;
use tokio::sync::{Notify, mpsc, watch};
use tonic::transport::Channel;

use self::admission::PROTOCOL;
use self::outbox::Outbox;
use self::peer_exit::PeerExit;
use super::guard::LostEntries;
use super::inputs::{Input, StopReason};
use super::message;
use super::raft_loop::SharedRaft;
use super::wal::Identity;
use crate::metrics::PeerCounts;
use crate::net::Dialer;
use crate::state::membership::Members;
use crate::storage::snapshots::Snapshots;
use crate::util::mailbox::Sender;

/// The members try to replace a leader whose process has ended one after the other, this part of
/// the time limit for an answer apart. An election takes less on most networks.
const TURNS: u32 = 20;

/// The most peers that a member accepts although its member list lacks them.
const UNLISTED_MAX: usize = 64;

/// The first bytes of a connection that carries frames. HTTP and TLS begin differently.
const PREFACE: &[u8] = b"ETUI-RAFT";

/// The sending side of the link to one peer.
struct PeerLink {
    /// Those of the member list; none if that lacks the peer.
    urls: Vec<String>,
    state: Arc<LinkState>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for PeerLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A connection on which the peer has accepted this member.
struct Connection {
    since: Instant,
    /// The peer's URLs, of which one has worked.
    urls: Vec<String>,
    /// The agreed version of the protocol.
    protocol: u32,
    /// For requests to the peer; connects when it is used.
    channel: Channel,
}

/// State of the connection to a peer, shared with the task that keeps it open.
pub struct LinkState {
    pub counts: Arc<PeerCounts>,
    outbox: Outbox,
    connection: watch::Sender<Option<Connection>>,
    /// Starts an attempt to connect at once, because it is likely to succeed.
    retry_now: Notify,
    peer_exit: Mutex<PeerExit>,
    /// The last failure that was logged, so that repeated attempts do not log it again. `None`
    /// while the peer is connected.
    logged_failure: Mutex<Option<String>>,
}

impl LinkState {
    fn new() -> Self {
        let counts = Arc::<PeerCounts>::default();
        Self {
            outbox: Outbox::new(counts.clone()),
            counts,
            connection: watch::Sender::default(),
            retry_now: Notify::new(),
            peer_exit: Mutex::default(),
            logged_failure: Mutex::new(Some(String::new())),
        }
    }
}

/// Numbers of MsgAppend messages.
#[derive(Default)]
struct Appends {
    sent: AtomicU64,
    received: AtomicU64,
}

/// Numbers of MsgAppend messages; see [`Transport::append_counts`].
pub struct AppendCounts {
    pub sent: u64,
    pub received: u64,
}

impl Appends {
    fn count_sent(&self, message: &Message) {
        Self::count(&self.sent, message);
    }

    fn count_received(&self, message: &Message) {
        Self::count(&self.received, message);
    }

    fn count(counter: &AtomicU64, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppend {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A stream that a peer has opened.
struct Incoming {
    transport: Arc<Transport>,
    member: u64,
    link: Arc<LinkState>,
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if self.link.peer_exit.lock().stream_ended() {
            self.transport.process_ended(self.member);
        }
    }
}

/// The links to all other members; see the module's documentation.
pub struct Transport {
    pub identity: Identity,
    pub inbox: Sender<Input>,
    /// The snapshots to send and to receive.
    pub snapshots: Snapshots,
    /// Opens connections to other members.
    pub dialer: Dialer,
    /// Time limit for an answer of another member. The other limits of connections derive from it.
    pub timeout: Duration,
    runtime: tokio::runtime::Handle,
    started: Instant,
    links: RwLock<HashMap<u64, PeerLink>>,
    members: RwLock<Arc<Members>>,
    /// The peer URLs that accepted peers have named as their own.
    introduced: RwLock<HashMap<u64, Vec<String>>>,
    appends: Appends,
    stop: mpsc::UnboundedSender<StopReason>,
    /// Set when raft has started.
    raft: OnceLock<Weak<SharedRaft>>,
}

impl Transport {
    /// A transport whose tasks run on `runtime`.
    pub fn new(
        identity: Identity,
        inbox: Sender<Input>,
        snapshots: Snapshots,
        dialer: Dialer,
        timeout: Duration,
        runtime: tokio::runtime::Handle,
        stop: mpsc::UnboundedSender<StopReason>,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity,
            inbox,
            snapshots,
            dialer,
            timeout,
            runtime,
            started: Instant::now(),
            links: RwLock::default(),
            members: RwLock::default(),
            introduced: RwLock::default(),
            appends: Appends::default(),
            stop,
            raft: OnceLock::new(),
        })
    }

    /// Names the raft that gets the messages. Until then they wait in its queue.
    pub fn deliver_to(&self, raft: &Arc<SharedRaft>) {
        let _ = self.raft.set(Arc::downgrade(raft));
    }

    /// Passes received messages to raft, and empties `inputs`. `is_idle`: this thread has nothing
    /// else to do.
    fn deliver(&self, inputs: &mut Vec<Input>, is_idle: bool) {
        let _ = self.inbox.add(inputs.drain(..));
        match self.raft.get().and_then(Weak::upgrade) {
            Some(raft) => raft.handle_queued(is_idle),
            None => self.inbox.wake(),
        }
    }

    /// The members as of the last applied change.
    pub fn members(&self) -> Arc<Members> {
        self.members.read().clone()
    }

    /// Opens and closes links so that there is one to every other member, and to every accepted
    /// peer that the list lacks.
    pub fn set_members(self: &Arc<Self>, members: &Members) {
        let mut links = self.links.write();
        let mut introduced = self.introduced.write();
        introduced.retain(|id, _| !members.is_removed(*id));
        // Peers learn this member's new URLs from a new connection.
        let own = self.identity.member_id;
        let has_moved = (self.members().get(own).zip(members.get(own)))
            .is_some_and(|(before, now)| before.peer_urls != now.peer_urls);
        links.retain(|id, link| match members.get(*id) {
            Some(member) => member.peer_urls == link.urls && !has_moved,
            None => introduced.contains_key(id),
        });
        for member in members.iter() {
            if member.id != own && !links.contains_key(&member.id) {
                links.insert(member.id, self.link(member.id, member.peer_urls.clone()));
            }
        }
        *self.members.write() = Arc::new(members.clone());
    }

    /// Records the peer URLs that an accepted peer has named, and opens a link if there is none.
    /// Returns false if there are too many unlisted peers.
    fn introduce(self: &Arc<Self>, member: u64, urls: Vec<String>) -> bool {
        let mut links = self.links.write();
        let members = self.members();
        if members.is_removed(member) {
            return true;
        }
        let unlisted = links.keys().filter(|id| members.get(**id).is_none()).count();
        if !links.contains_key(&member) && unlisted >= UNLISTED_MAX {
            return false;
        }
        self.introduced.write().insert(member, urls);
        links.entry(member).or_insert_with(|| self.link(member, Vec::new()));
        true
    }

    fn link(self: &Arc<Self>, member: u64, urls: Vec<String>) -> PeerLink {
        let state = Arc::new(LinkState::new());
        let running = dial::run(self.clone(), member, urls.clone(), state.clone());
        PeerLink { urls, state, task: self.runtime.spawn(running) }
    }

    /// Queues raft messages for [`Transport::flush`]. Raft is notified of those that cannot be
    /// sent.
    pub fn send(self: &Arc<Self>, messages: Vec<Message>) {
        for message in messages {
            let to = message.to;
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.runtime.spawn(snapshot::send(self.clone(), message));
                continue;
            }
            self.appends.count_sent(&message);
            let frame = frame::Kind::Raft(message::to_wire(message));
            if !self.send_frame(to, frame) {
                let _ = self.inbox.send(Input::Unreachable(to));
            }
        }
    }

    /// Queues one frame for [`Transport::flush`]; returns false if that is not possible.
    pub fn send_frame(&self, to: u64, kind: frame::Kind) -> bool {
        self.links.read().get(&to).is_some_and(|link| link.state.outbox.push(kind))
    }

    /// Sends everything that is queued, with one write for each peer.
    pub fn flush(&self) {
        self.links.read().values().for_each(|link| link.state.outbox.flush());
    }

    /// Stops this member, which has lost entries it acknowledged. Otherwise its votes and
    /// acknowledgements would count as if it still had them.
    pub fn lost(&self, lost: LostEntries) {
        let LostEntries { acknowledged, last } = lost;
        let _ = self.stop.send(StopReason(format!(
            "the log ends at {last}, but this member acknowledged entries up to {acknowledged}: its \
             data directory is an old copy, or its disk lost synced writes; remove the member \
             from the cluster and add it again with an empty directory"
        )));
    }

    /// How long there has been a connection to `member`, if there is one.
    pub fn connected_for(&self, member: u64) -> Option<Duration> {
        if member == self.identity.member_id {
            return Some(Duration::MAX);
        }
        let links = self.links.read();
        let connection = links.get(&member)?.state.connection.borrow();
        connection.as_ref().map(|connection| connection.since.elapsed())
    }

    /// A client on the connection to `member`. Waits for a connection as long as for an answer.
    pub async fn client(&self, member: u64) -> Option<PeerClient<Channel>> {
        let mut connection = self.links.read().get(&member)?.state.connection.subscribe();
        let connected = connection.wait_for(Option::is_some);
        let connection = tokio::time::timeout(self.timeout, connected).await.ok()?.ok()?;
        connection.as_ref().map(|connection| dial::client(connection.channel.clone()))
    }

    /// The message counters of every other member.
    pub fn counts(&self) -> Vec<(u64, Arc<PeerCounts>)> {
        let links = self.links.read();
        let mut counts: Vec<_> =
            links.iter().map(|(id, link)| (*id, link.state.counts.clone())).collect();
        counts.order_by_key(|(id, _)| *id);
        counts
    }

    /// Numbers of messages with log entries, sent and received.
    pub fn append_counts(&self) -> AppendCounts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        AppendCounts { sent: read(&self.appends.sent), received: read(&self.appends.received) }
    }

    fn counts_of(&self, member: u64) -> Option<Arc<PeerCounts>> {
        self.links.read().get(&member).map(|link| link.state.counts.clone())
    }

    /// `member` has opened a connection to this one, so the network between them works.
    fn peer_connected(&self, member: u64) {
        if let Some(link) = self.links.read().get(&member) {
            link.state.retry_now.notify_one();
        }
    }

    /// An attempt to connect to `member` was refused at once.
    fn refused(&self, member: u64, link: &LinkState) {
        if link.peer_exit.lock().refused() {
            self.process_ended(member);
        }
    }

    /// Counts a stream that `member` has opened, until the result is dropped.
    fn incoming(self: &Arc<Self>, member: u64) -> Option<Incoming> {
        let link = self.links.read().get(&member)?.state.clone();
        link.peer_exit.lock().stream_opened();
        Some(Incoming { transport: self.clone(), member, link })
    }

    /// The process of `member` has ended. If it was the leader, one of the others replaces it: they
    /// try in the order of their ids, so that their votes are not split.
    fn process_ended(&self, member: u64) {
        let _ = self.inbox.send(Input::ProcessEnded(member));
        let own = self.identity.member_id;
        let members = self.members();
        let earlier = members.iter().filter(|it| !it.is_learner && it.id != member && it.id < own);
        let turn = self.timeout / TURNS;
        // The others need a moment to see the end, too.
        let wait = turn / 4 + turn * u32::try_from(earlier.count()).unwrap_or(u32::MAX / TURNS);
        let inbox = self.inbox.clone();
        self.runtime.spawn(async move {
            tokio::time::sleep(wait).await;
            let _ = inbox.send(Input::ReplaceLeader);
        });
    }

    /// Microseconds since the start, on the monotonic clock.
    fn now_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Peer URLs of a member: those of its connection, or else those of the member list.
    pub fn urls(&self, member: u64) -> Vec<String> {
        let links = self.links.read();
        let Some(link) = links.get(&member) else { return Vec::new() };
        let connection = link.state.connection.borrow();
        connection.as_ref().map_or(&link.urls, |connection| &connection.urls).clone()
    }

    /// The version of the protocol that is agreed with `member`; 2 while there is no connection.
    pub fn protocol_of(&self, member: u64) -> u32 {
        let agreed =
            |link: &PeerLink| link.state.connection.borrow().as_ref().map(|it| it.protocol);
        self.links.read().get(&member).and_then(agreed).unwrap_or(PROTOCOL)
    }
}
