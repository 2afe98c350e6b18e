//! The interface of consensus for the rest of the member: propose, read, wait.
//!
//! A proposal's reply comes from *this* member's state machine when it applies the entry, whichever
//! member leads. So after the reply, the client finds its write at the member it asked. The reads
//! of many clients share one ReadIndex request to the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::core::FollowerProgress;
use super::inputs::{Input, Leadership, Progress};
use super::proposals::Proposal;
use super::read_gate::{ReadAnswer, ReadGate};
use crate::state::apply::{ApplyError, Reply};
use crate::util::mailbox::Sender;
use crate::util::turns;

/// The result of an applied proposal.
#[derive(Debug)]
pub struct Outcome {
    pub reply: Result<Reply, ApplyError>,
    /// The store's revision after the proposal was applied.
    pub revision: i64,
}

/// Why a proposal or read failed. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    #[error("etcdserver: request timed out")]
    Timeout,
    /// Like [`ConsensusError::Timeout`], but there is no leader or there was none a moment ago.
    #[error("etcdserver: request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailure,
    #[error("etcdserver: server stopped")]
    Stopped,
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    #[error("etcdserver: no leader")]
    NoLeader,
    #[error("etcdserver: leader changed")]
    LeaderChanged,
}

/// New requests are refused while more than this many committed entries wait to be applied.
const APPLY_LAG_MAX: u64 = 5000;
/// The same limit for requests with priority.
const APPLY_LAG_MAX_PRIORITY: u64 = 10_000;
/// Proposals of this member that may be in progress at one time; further ones are refused.
const PROPOSALS_MAX: usize = 20_000;

/// Gets the index that a read has to wait for; `None` if it is applied.
type WaitingRead = oneshot::Sender<Option<u64>>;

type Slots = Mutex<HashMap<u64, oneshot::Sender<Outcome>>>;

/// Proposes and reads through consensus; see the module's documentation. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Shared>,
}

struct Shared {
    inbox: Sender<Input>,
    /// Notified after a proposal was added to `inbox` without waking the raft thread.
    proposed: Arc<Notify>,
    slots: Arc<Slots>,
    next_id: AtomicU64,
    timeout: Duration,
    leadership: watch::Receiver<Leadership>,
    applied: watch::Receiver<u64>,
    progress: Arc<Progress>,
    reads: mpsc::UnboundedSender<WaitingRead>,
}

/// Delivers the results of applied proposals; used by the apply thread.
#[derive(Clone)]
pub struct Replies(Arc<Slots>);

impl Replies {
    /// Completes proposal `id`, if its request still waits.
    pub fn send(&self, id: u64, outcome: Outcome) {
        if let Some(waiting) = self.0.lock().remove(&id) {
            let _ = waiting.send(outcome);
        }
    }

    /// Whether no request waits for a result.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}

/// Lets raft handle its queued inputs, on the calling thread if no other thread runs it.
pub type RunRaft = Arc<dyn Fn() + Send + Sync>;

/// What [`Handle::new`] needs.
pub struct HandleParts {
    pub inbox: Sender<Input>,
    pub run_raft: RunRaft,
    pub timeout: Duration,
    pub leadership: watch::Receiver<Leadership>,
    pub applied: watch::Receiver<u64>,
    pub progress: Arc<Progress>,
    /// Answers to [`Input::Read`].
    pub answers: mpsc::UnboundedReceiver<(u64, Option<u64>)>,
    /// The runtime that combines requests: that of the first thread of clients, where most are.
    pub clients: tokio::runtime::Handle,
}

/// Removes the slot of a request that is dropped.
struct SlotGuard<'a>(&'a Slots, u64);

impl Drop for SlotGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

impl Handle {
    /// A handle, and the object through which the apply thread sends results to it.
    pub fn new(parts: HandleParts, first_id: u64) -> (Self, Replies) {
        let slots = Arc::new(Slots::default());
        let (reads, waiting) = mpsc::unbounded_channel();
        let reader = ReadTask {
            gate: ReadGate::new(first_id),
            inbox: parts.inbox.clone(),
            run_raft: parts.run_raft.clone(),
            waiting,
            answers: parts.answers,
            leadership: parts.leadership.clone(),
            applied: parts.applied.clone(),
            progress: parts.progress.clone(),
        };
        let proposed = Arc::new(Notify::new());
        let proposer = pass_proposals(proposed.clone(), parts.run_raft);
        parts.clients.spawn(async {
            turns::spawn("read index", reader.run());
            turns::spawn("proposals", proposer);
        });
        let shared = Shared {
            inbox: parts.inbox,
            proposed,
            slots: slots.clone(),
            next_id: AtomicU64::new(first_id),
            timeout: parts.timeout,
            leadership: parts.leadership,
            applied: parts.applied,
            progress: parts.progress,
            reads,
        };
        (Self { inner: Arc::new(shared) }, Replies(slots))
    }

    /// Proposes an encoded command and waits until this member has applied it.
    pub async fn propose(&self, data: Bytes) -> Result<Outcome, ConsensusError> {
        self.check_load(APPLY_LAG_MAX)?;
        self.submit(data, false, None).await
    }

    /// Proposes a command that helps to end an overload. It is accepted up to a higher limit.
    pub async fn propose_first(&self, data: Bytes) -> Result<Outcome, ConsensusError> {
        self.check_load(APPLY_LAG_MAX_PRIORITY)?;
        self.submit(data, false, None).await
    }

    /// Proposes a membership change.
    pub async fn change_members(&self, data: Bytes) -> Result<Outcome, ConsensusError> {
        self.submit(data, true, None).await
    }

    /// Proposes a command that only the leader of `term` may propose, such as the expiry of leases.
    /// In any other term it is dropped.
    pub async fn propose_in_term(&self, data: Bytes, term: u64) -> Result<Outcome, ConsensusError> {
        self.submit(data, false, Some(term)).await
    }

    fn check_load(&self, lag_max: u64) -> Result<(), ConsensusError> {
        let shared = &self.inner;
        let commit = shared.progress.commit.load(Ordering::Relaxed);
        let lag = commit.saturating_sub(*shared.applied.borrow());
        if lag > lag_max || shared.slots.lock().len() >= PROPOSALS_MAX {
            return Err(ConsensusError::TooManyRequests);
        }
        Ok(())
    }

    async fn submit(
        &self,
        data: Bytes,
        member_change: bool,
        term: Option<u64>,
    ) -> Result<Outcome, ConsensusError> {
        let shared = &self.inner;
        let id = shared.next_id.fetch_add(1, Ordering::Relaxed);
        let (reply, outcome) = oneshot::channel();
        shared.slots.lock().insert(id, reply);
        let _guard = SlotGuard(&shared.slots, id);
        let proposal = Proposal { id, data, member_change };
        let queued = match term {
            // The expiry of leases must not depend on the clients' thread.
            Some(term) => shared.inbox.send(Input::ProposeInTerm { term, proposal }),
            None => shared.inbox.add([Input::Propose(proposal)]),
        };
        queued.map_err(|_| ConsensusError::Stopped)?;
        shared.proposed.notify_one();
        match tokio::time::timeout(shared.timeout, outcome).await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(_)) => Err(ConsensusError::Stopped),
            Err(_) => Err(self.timed_out()),
        }
    }

    fn timed_out(&self) -> ConsensusError {
        ConsensusError::Timeout
    }

    /// Waits until a read of this member's state is linearizable: leadership was confirmed after
    /// the call began, and everything committed before that is applied here.
    pub async fn linearize(&self) -> Result<(), ConsensusError> {
        let shared = &self.inner;
        let (reply, index) = oneshot::channel();
        shared.reads.send(reply).map_err(|_| ConsensusError::Stopped)?;
        let wait = async {
            match index.await.map_err(|_| ConsensusError::Stopped)? {
                Some(index) => self.wait_applied(index).await,
                None => Ok(()),
            }
        };
        match tokio::time::timeout(shared.timeout, wait).await {
            Ok(done) => done,
            Err(_) => Err(self.timed_out()),
        }
    }

    /// Waits until this member has applied `index`.
    pub async fn wait_applied(&self, index: u64) -> Result<(), ConsensusError> {
        if *self.inner.applied.borrow() >= index {
            return Ok(());
        }
        let mut applied = self.inner.applied.clone();
        applied.wait_for(|at| *at >= index).await.map_err(|_| ConsensusError::Stopped)?;
        Ok(())
    }

    /// The current leader and term.
    pub fn leadership(&self) -> Leadership {
        *self.inner.leadership.borrow()
    }

    /// Reports every change of leader or term.
    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// The applied index.
    pub fn applied(&self) -> u64 {
        *self.inner.applied.borrow()
    }

    /// Reports every change of the applied index.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.inner.applied.clone()
    }

    /// Counters of the raft loop.
    pub fn progress(&self) -> &Progress {
        &self.inner.progress
    }

    /// The time limit for requests that go through consensus.
    pub fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    /// Replication progress of all members; empty unless this member is the leader.
    pub async fn inspect(&self) -> Vec<FollowerProgress> {
        let (reply, progress) = oneshot::channel();
        if self.inner.inbox.send(Input::Inspect(reply)).is_err() {
            return Vec::new();
        }
        progress.await.unwrap_or_default()
    }

    /// Transfers leadership to `target` and waits until it is the leader.
    pub async fn transfer(&self, target: u64) -> Result<(), ConsensusError> {
        let mut leadership = self.inner.leadership.clone();
        let _ = self.inner.inbox.send(Input::Transfer(target));
        let moved = leadership.wait_for(|now| now.leader == target);
        match tokio::time::timeout(self.inner.timeout, moved).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ConsensusError::Stopped),
            Err(_) => Err(ConsensusError::TimeoutLeaderFailure),
        }
    }
}

/// Runs raft for new proposals. This task gets its turn after the connections that are ready now,
/// so all their proposals form one batch. If it is held up, raft finds them at its next tick.
async fn pass_proposals(proposed: Arc<Notify>, run_raft: RunRaft) {
    loop {
        proposed.notified().await;
        run_raft();
    }
}

/// The task around [`ReadGate`]: sends ReadIndex requests and delivers the answers.
struct ReadTask {
    gate: ReadGate<WaitingRead>,
    inbox: Sender<Input>,
    run_raft: RunRaft,
    waiting: mpsc::UnboundedReceiver<WaitingRead>,
    answers: mpsc::UnboundedReceiver<(u64, Option<u64>)>,
    leadership: watch::Receiver<Leadership>,
    applied: watch::Receiver<u64>,
    progress: Arc<Progress>,
}

/// A ReadIndex request may be lost; it is repeated after this time, as in etcd.
const READ_RETRY: Duration = Duration::from_millis(500);
/// Pause after a refusal, when there is no leader to answer.
const READ_PAUSE: Duration = Duration::from_millis(20);

impl ReadTask {
    /// Ends with the raft loop; reads that still wait get an error then.
    async fn run(mut self) {
        let mut reads = Vec::new();
        while self.waiting.recv_many(&mut reads, usize::MAX).await > 0 {
            reads.drain(..).for_each(|read| self.gate.add(read));
            while let Some(id) = self.gate.request(|read| !read.is_closed()) {
                if self.inbox.add([Input::Read(id)]).is_err() {
                    return;
                }
                (self.run_raft)();
                self.wait_for_answer().await;
            }
        }
    }

    /// Returns when the round has its index, or when the request has to be repeated.
    async fn wait_for_answer(&mut self) {
        let Self { gate, answers, leadership, applied, progress, .. } = self;
        leadership.borrow_and_update();
        let answer = async {
            while let Some((id, index)) = answers.recv().await {
                match gate.answer(id, index) {
                    ReadAnswer::Stale => {}
                    answer => return answer,
                }
            }
            // The raft loop has ended; the reads run into their time limit.
            std::future::pending().await
        };
        let answer = tokio::select! {
            biased;
            answer = tokio::time::timeout(READ_RETRY, answer) => answer,
            // The previous leader may be dead, so the request is repeated at once.
            Ok(()) = leadership.changed() => return,
        };
        match answer {
            Ok(ReadAnswer::Index(index, reads)) => {
                // Once for all, because the threads of clients would share the lock of `applied`.
                let index = Some(index).filter(|index| *index > *applied.borrow());
                for read in reads {
                    let _ = read.send(index);
                }
            }
            Ok(_) => {
                let _ = tokio::time::timeout(READ_PAUSE, leadership.changed()).await;
            }
            Err(_) => {
                progress.slow_reads.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_index_request_is_repeated_as_soon_as_the_leader_changes() {
        let (inbox, asked) = crate::util::mailbox::mailbox();
        let asked = || {
            let mut questions = Vec::new();
            asked.take_now(&mut questions);
            questions
        };
        let (reads, waiting) = mpsc::unbounded_channel();
        let (answer, answers) = mpsc::unbounded_channel();
        let lost = Leadership { leader: 2, term: 5, is_leader: false, expects_leader: false };
        let (leadership, watching) = watch::channel(lost);
        let reader = ReadTask {
            gate: ReadGate::new(0),
            inbox,
            run_raft: Arc::new(|| ()),
            waiting,
            answers,
            leadership: watching,
            applied: watch::channel(9).1,
            progress: Arc::default(),
        };
        tokio::spawn(reader.run());
        let (reply, index) = oneshot::channel();
        reads.send(reply).unwrap();
        tokio::task::yield_now().await;
        assert!(matches!(asked()[..], [Input::Read(1)]));
        leadership.send_replace(Leadership {
            leader: 3,
            term: 6,
            is_leader: false,
            expects_leader: false,
        });
        tokio::task::yield_now().await;
        // The retry interval cannot have passed yet.
        assert!(matches!(asked()[..], [Input::Read(2)]));
        answer.send((2, Some(9))).unwrap();
        assert_eq!(index.await, Ok(None), "it is applied");
        // A read that begins now may need a later index than earlier reads.
        let (reply, index) = oneshot::channel();
        reads.send(reply).unwrap();
        tokio::task::yield_now().await;
        assert!(matches!(asked()[..], [Input::Read(3)]));
        answer.send((1, Some(7))).unwrap();
        answer.send((3, None)).unwrap();
        while asked().is_empty() {
            tokio::task::yield_now().await;
        }
        // The third request is answered after it was repeated.
        answer.send((3, Some(11))).unwrap();
        assert_eq!(index.await, Ok(Some(11)));
    }
}
