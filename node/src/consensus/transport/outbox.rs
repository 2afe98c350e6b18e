//! Frames on their way to one peer.
//!
//! Any thread queues frames, and [`Outbox::flush`] writes all of them with one write, on the
//! calling thread: waking another one would cost more. What the connection does not take at once,
//! and everything large, is written by the link's task ([`Outbox::write_remainder`]). So a slow
//! peer delays no other.
//!
//! Frames that wait for the link's task are not encoded yet: they share the data of the log.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use prost::Message as _;
use proto::peer::{Frame, Ping, RaftMessage, frame};
use raft::eraftpb::MessageType;
use smallvec::SmallVec;
use tokio::io::AsyncWrite;
use tokio::sync::Notify;

use super::framing::encode_sharing;
use crate::metrics::{Metrics, PeerCounts};
use crate::util::pieces::Pieces;

/// Frames that may wait for one peer. Further ones are dropped, and raft sends them again.
const FRAMES_MAX: usize = 4096;
/// Frames and buffers above this size are left to the link's task.
const LARGE: usize = 64 << 10;
/// A buffer that has grown beyond this is freed when it is written.
const BUFFER_BYTES_KEPT: usize = 1 << 20;

/// The queue of one peer; see the module's documentation.
pub struct Outbox {
    queue: Mutex<Queue>,
    /// Wakes the link's task when [`Queue::left_to_task`] is set.
    remainder: Notify,
    counts: Arc<PeerCounts>,
}

/// The state of one connection.
#[derive(Default)]
struct Queue {
    /// `None` while there is no connection.
    writer: Option<Pin<Box<dyn AsyncWrite + Send>>>,
    /// Encoded frames, and how much of them is written.
    bytes: Pieces,
    written: usize,
    /// Frames to encode after `bytes`.
    frames: VecDeque<Frame>,
    /// Whether anything queued has to be written now.
    is_urgent: bool,
    /// Whether the link's task writes; other threads then only queue.
    left_to_task: bool,
    /// Term and index of the last acknowledgement.
    acknowledged: (u64, u64),
}

impl Outbox {
    /// A queue without a connection.
    pub fn new(counts: Arc<PeerCounts>) -> Self {
        Self { queue: Mutex::default(), remainder: Notify::new(), counts }
    }

    /// Begins a connection, with an empty queue.
    pub fn open(&self, writer: impl AsyncWrite + Send + 'static) {
        *self.queue.lock() = Queue { writer: Some(Box::pin(writer)), ..Queue::default() };
    }

    /// Ends the connection. Queued frames are dropped; raft sends them again.
    pub fn close(&self) {
        let ended = std::mem::take(&mut *self.queue.lock());
        drop(ended);
    }

    /// Queues a frame. Returns false if there is no connection, or too much waits for it.
    pub fn push(&self, kind: frame::Kind) -> bool {
        let queue = &mut *self.queue.lock();
        if queue.writer.is_none() {
            return false;
        }
        if queue.frames.len() >= FRAMES_MAX {
            Metrics::count(&self.counts.sent_failures);
            return false;
        }
        queue.is_urgent |= queue.is_news(&kind);
        let frame = Frame { kind: Some(kind) };
        let encode_later =
            !queue.frames.is_empty() || queue.bytes.size() + frame.encoded_len() > LARGE;
        if encode_later {
            queue.frames.push_back(frame);
        } else {
            self.encode(queue, frame);
        }
        true
    }

    /// Sends a ping, ahead of the frames that are not encoded yet.
    pub fn ping(&self, sent_us: u64) {
        {
            let queue = &mut *self.queue.lock();
            self.encode(queue, Frame { kind: Some(frame::Kind::Ping(Ping { sent_us })) });
            queue.is_urgent = true;
        }
        self.flush();
    }

    /// Writes everything queued, without blocking.
    pub fn flush(&self) {
        let queue = &mut *self.queue.lock();
        if queue.left_to_task || !queue.is_urgent {
            return;
        }
        // The waker is not used: if the connection is full, the link's task waits for it.
        let mut context = Context::from_waker(Waker::noop());
        let is_done = queue.frames.is_empty()
            && matches!(queue.poll_write_bytes(&mut context), Poll::Ready(Ok(())));
        if is_done {
            queue.is_urgent = false;
        } else {
            queue.left_to_task = true;
            self.remainder.notify_one();
        }
    }

    /// Writes what [`Outbox::flush`] leaves, until the connection fails.
    pub async fn write_remainder(&self) -> io::Error {
        loop {
            self.remainder.notified().await;
            // One buffer at a time, so that other threads can queue frames in between.
            while self.queue.lock().left_to_task {
                if let Err(error) = poll_fn(|context| self.poll_write_next(context)).await {
                    return error;
                }
            }
        }
    }

    fn poll_write_next(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let queue = &mut *self.queue.lock();
        ready!(queue.poll_write_bytes(context))?;
        if queue.frames.is_empty() {
            queue.left_to_task = false;
            queue.is_urgent = false;
        }
        while queue.bytes.size() < LARGE
            && let Some(frame) = queue.frames.pop_front()
        {
            self.encode(queue, frame);
        }
        Poll::Ready(Ok(()))
    }

    fn encode(&self, queue: &mut Queue, frame: Frame) {
        let before = queue.bytes.size();
        encode_sharing(frame, &mut queue.bytes);
        let added = (queue.bytes.size() - before) as u64;
        self.counts.sent_bytes.fetch_add(added, Ordering::Relaxed);
    }
}

impl Queue {
    /// Whether the peer has to know this now. A follower also answers an append that only raises
    /// the commit index. That answer repeats the last acknowledgement and changes nothing at the
    /// leader, so it waits for the next write, which is at the latest the answer to a heartbeat.
    fn is_news(&mut self, kind: &frame::Kind) -> bool {
        let frame::Kind::Raft(message) = kind else { return true };
        let RaftMessage { r#type, reject, term, index, .. } = *message;
        if r#type != MessageType::MsgAppendResponse as u32 || reject {
            return true;
        }
        let is_news = (term, index) > self.acknowledged;
        self.acknowledged = self.acknowledged.max((term, index));
        is_news
    }

    fn poll_write_bytes(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(writer) = &mut self.writer else { return Poll::Ready(Ok(())) };
        while self.written < self.bytes.size() {
            let mut slices: SmallVec<[_; 1]> = self.bytes.slices().map(IoSlice::new).collect();
            let mut rest = &mut slices[..];
            IoSlice::advance_slices(&mut rest, self.written);
            let written = match rest {
                [only] => writer.as_mut().poll_write(context, only),
                _ => writer.as_mut().poll_write_vectored(context, rest),
            };
            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.bytes.clear_and_keep(BUFFER_BYTES_KEPT);
        writer.as_mut().poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use proto::peer::{Proposal, ReadIndexAsk};
    use tokio::io::AsyncReadExt as _;

    use super::super::framing::{Decoder, receive};
    use super::*;

    fn ask(id: u64) -> frame::Kind {
        frame::Kind::ReadAsk(ReadIndexAsk { id, term: 0 })
    }

    fn acknowledgement(term: u64, index: u64, reject: bool) -> frame::Kind {
        let r#type = MessageType::MsgAppendResponse as u32;
        frame::Kind::Raft(RaftMessage { r#type, term, index, reject, ..Default::default() })
    }

    #[tokio::test]
    async fn frames_arrive_in_order_over_a_connection_that_is_often_full() {
        let outbox = Outbox::new(Arc::default());
        assert!(!outbox.push(ask(0)), "there is no connection");
        let (here, mut there) = tokio::io::duplex(1000);
        outbox.open(here);
        let mut sent = Vec::new();
        for id in 0..200u64 {
            let length = if id % 50 == 0 { 2 * LARGE } else { id as usize };
            let data = vec![id as u8; length].into();
            sent.push(frame::Kind::Proposal(Proposal { id, data, ..Proposal::default() }));
        }
        let receive_all = async {
            let mut decoder = Decoder::new(1 << 20);
            for kind in &sent {
                let frame: Frame = receive(&mut there, &mut decoder).await.unwrap();
                assert!(frame.kind.as_ref() == Some(kind));
            }
        };
        for kind in &sent {
            assert!(outbox.push(kind.clone()));
            outbox.flush();
        }
        tokio::select! {
            error = outbox.write_remainder() => panic!("{error}"),
            () = receive_all => {}
        }
        // With an empty queue the calling thread writes again.
        outbox.push(ask(1));
        outbox.flush();
        assert!(!outbox.queue.lock().left_to_task);
    }

    #[tokio::test]
    async fn the_queue_is_bounded_and_ends_with_its_connection() {
        let outbox = Outbox::new(Arc::default());
        let (here, mut there) = tokio::io::duplex(1);
        outbox.open(here);
        let data = bytes::Bytes::from(vec![0; LARGE]);
        let large = frame::Kind::Proposal(Proposal { data, ..Proposal::default() });
        let accepted = (0..2 * FRAMES_MAX).take_while(|_| outbox.push(large.clone())).count();
        assert_eq!(accepted, FRAMES_MAX);
        assert_eq!(outbox.counts.sent_failures.load(Ordering::Relaxed), 1);
        outbox.close();
        assert!(!outbox.push(ask(1)));
        assert_eq!(there.read(&mut [0; 8]).await.unwrap(), 0);
    }

    #[test]
    fn only_a_repeated_acknowledgement_can_wait() {
        let mut queue = Queue::default();
        let mut is_news =
            |term, index, reject| queue.is_news(&acknowledgement(term, index, reject));
        assert!(is_news(2, 10, false));
        assert!(!is_news(2, 10, false));
        assert!(!is_news(2, 9, false), "the leader ignores an older one");
        assert!(is_news(2, 9, true), "a rejection asks for other entries");
        assert!(is_news(2, 11, false));
        assert!(is_news(3, 5, false), "a new leader knows of nothing");
        assert!(queue.is_news(&ask(1)));
    }
}
