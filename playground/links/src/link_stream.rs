//! Decides when the bytes of a connection are forwarded. Pure: without clock and sockets.
//!
//! A [`LinkStream`] is one direction of one connection. Data leaves it in the order in which it
//! arrived, complete and without duplicates; a fault only delays it. A [`Bucket`] limits the rate of
//! all streams of a directed link together.
//!
//! A stream that cannot forward data does not read more ([`LinkStream::wants_more`]). So a frozen link
//! blocks the sender, as an unplugged cable would, and memory stays bounded.
//!
//! If a link is cut in one direction only, the *heads* of HTTP exchanges still pass. etcd sends
//! messages in the response bodies of long-running requests from the other side. If the head of such
//! a request from A to B did not pass, a cut from A to B would also stop the messages from B to A.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use protocol::LinkFault;

/// Bytes that are buffered at most.
const AHEAD: usize = 64 << 10;
/// The same for a link with a delay: enough for 40 MB/s and 100 ms.
const AHEAD_DELAYED: usize = 4 << 20;
/// Connections of a link that was frozen for longer are reset when it is healed. Otherwise both ends
/// would wait for long timeouts.
pub const STALE: Duration = Duration::from_secs(5);
/// A link with a rate limit may send the amount of this time at once.
const BURST: Duration = Duration::from_millis(50);
const NANOSECONDS: u128 = 1_000_000_000;

/// The fault of a directed link.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct LinkSetting {
    /// The fault.
    pub fault: LinkFault,
    /// When it was set. The phases of a flap are counted from here.
    pub since: Duration,
    /// Raised when the connections of this link must be reset.
    pub resets: u64,
}

/// Whether a link forwards data at a moment.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Gate {
    Open,
    Delayed {
        ms: u64,
        jitter_ms: u64,
    },
    Limited(u64),
    /// Until this time, or until the fault is changed.
    Closed(Option<Duration>),
}

/// Whether a new connection is accepted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Admission {
    /// Accepted.
    Go,
    /// Refused.
    Refuse,
    /// Left without an answer until this time, or until a fault is changed.
    Wait(Option<Duration>),
}

/// Decides about a new connection, which needs both directions.
pub fn admit(one: &LinkSetting, other: &LinkSetting, now: Duration) -> Admission {
    if [one, other].iter().any(|it| it.fault == LinkFault::Reset) {
        return Admission::Refuse;
    }
    match (one.gate(now), other.gate(now)) {
        (Gate::Closed(one), Gate::Closed(other)) => Admission::Wait(earlier(one, other)),
        _ => Admission::Go,
    }
}

fn earlier(one: Option<Duration>, other: Option<Duration>) -> Option<Duration> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}

impl LinkSetting {
    /// The setting after a change to `fault`. Setting the same fault again changes nothing.
    pub fn with(self, fault: LinkFault, now: Duration) -> Self {
        if fault == self.fault {
            return self;
        }
        let stale = self.fault == LinkFault::Freeze && now.saturating_sub(self.since) > STALE;
        let resets = self.resets + u64::from(stale || fault == LinkFault::Reset);
        Self { fault, since: now, resets }
    }

    /// Whether no data is forwarded now.
    pub fn is_closed(&self, now: Duration) -> bool {
        matches!(self.gate(now), Gate::Closed(_))
    }

    fn gate(&self, now: Duration) -> Gate {
        match self.fault {
            LinkFault::Ok => Gate::Open,
            LinkFault::Freeze | LinkFault::Reset => Gate::Closed(None),
            LinkFault::Delay { ms, jitter_ms } => Gate::Delayed { ms, jitter_ms },
            LinkFault::Rate { bytes_per_second } => Gate::Limited(bytes_per_second),
            LinkFault::Flap { up_ms, down_ms } => {
                let up = Duration::from_millis(up_ms).as_nanos();
                let cycle = (up + Duration::from_millis(down_ms).as_nanos()).max(1);
                let phase = now.saturating_sub(self.since).as_nanos() % cycle;
                if phase < up {
                    return Gate::Open;
                }
                // A phase is at most two hours, so this fits.
                let rest = u64::try_from(cycle - phase).unwrap_or(u64::MAX);
                Gate::Closed(Some(now + Duration::from_nanos(rest)))
            }
        }
    }
}

/// The rate limit of a directed link, as a token bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bucket {
    /// Tokens in bytes times nanoseconds.
    credit: u128,
    at: Duration,
}

impl Bucket {
    /// Takes up to `want` bytes; the error is the time of the next attempt.
    fn take(&mut self, now: Duration, rate: u64, want: usize) -> Result<usize, Duration> {
        let rate = u128::from(rate.max(1));
        let cap = (rate * BURST.as_nanos()).max(NANOSECONDS);
        let passed = now.saturating_sub(self.at).as_nanos();
        self.credit = (self.credit + passed * rate).min(cap);
        self.at = self.at.max(now);
        // At least half a burst, so that data is not sent byte by byte.
        let worthwhile = (cap / NANOSECONDS / 2).max(1).min(want as u128);
        let have = self.credit / NANOSECONDS;
        if have >= worthwhile {
            let granted = have.min(want as u128);
            self.credit -= granted * NANOSECONDS;
            // At most `want`, which is a usize.
            return Ok(granted as usize);
        }
        let missing = (worthwhile * NANOSECONDS - self.credit).div_ceil(rate);
        Err(self.at + Duration::from_nanos(u64::try_from(missing).unwrap_or(u64::MAX)))
    }
}

/// The next action for a stream.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StreamAction {
    /// Forward this data.
    Send(Bytes),
    /// Everything is forwarded: close the connection.
    End,
    /// Try again then, or when something has changed.
    Wait(Option<Duration>),
}

#[derive(Debug)]
enum Content {
    /// The head of an HTTP exchange, which passes a one-way cut.
    Head(Bytes),
    Body(Bytes),
    End,
}

#[derive(Debug)]
struct Piece {
    content: Content,
    arrived: Duration,
    /// A random number that decides the jitter.
    lot: u16,
}

/// One direction of one connection.
#[derive(Debug, Default)]
pub struct LinkStream {
    queue: VecDeque<Piece>,
    bytes: usize,
    ended: bool,
}

impl LinkStream {
    /// Adds data that was read. `lot` is a random number.
    pub fn push(&mut self, now: Duration, data: Bytes, is_head: bool, lot: u16) {
        self.bytes += data.len();
        let content = if is_head { Content::Head(data) } else { Content::Body(data) };
        self.queue.push_back(Piece { content, arrived: now, lot });
    }

    /// The sender has closed its side.
    pub fn end(&mut self, now: Duration, lot: u16) {
        self.ended = true;
        self.queue.push_back(Piece { content: Content::End, arrived: now, lot });
    }

    /// Whether nothing is buffered.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether to read more data. `expects_head` says that the next data is the head of an HTTP
    /// exchange, `back_closed` that the other direction is cut, too.
    pub fn wants_more(
        &self,
        now: Duration,
        link: &LinkSetting,
        back_closed: bool,
        expects_head: bool,
    ) -> bool {
        if self.ended {
            return false;
        }
        match link.gate(now) {
            Gate::Open | Gate::Limited(_) => self.bytes < AHEAD,
            Gate::Delayed { .. } => self.bytes < AHEAD_DELAYED,
            Gate::Closed(_) => expects_head && !back_closed && self.queue.is_empty(),
        }
    }

    /// The next action at this moment.
    pub fn next(
        &mut self,
        now: Duration,
        link: &LinkSetting,
        back_closed: bool,
        bucket: &mut Bucket,
    ) -> StreamAction {
        let Some(first) = self.queue.front() else {
            // There may be data to read when the link opens again.
            let Gate::Closed(until) = link.gate(now) else { return StreamAction::Wait(None) };
            return StreamAction::Wait(until);
        };
        match link.gate(now) {
            Gate::Open => self.pop(usize::MAX),
            Gate::Delayed { ms, jitter_ms } => {
                let due = first.arrived + delay(ms, jitter_ms, first.lot);
                if due <= now { self.pop(usize::MAX) } else { StreamAction::Wait(Some(due)) }
            }
            Gate::Limited(rate) => {
                let want = match &first.content {
                    Content::End => return self.pop(0),
                    Content::Head(data) | Content::Body(data) => data.len(),
                };
                match bucket.take(now, rate, want) {
                    Ok(granted) => self.pop(granted),
                    Err(again) => StreamAction::Wait(Some(again)),
                }
            }
            Gate::Closed(until) => {
                if matches!(first.content, Content::Head(_)) && !back_closed {
                    self.pop(usize::MAX)
                } else {
                    StreamAction::Wait(until)
                }
            }
        }
    }

    /// Removes up to `most` bytes of the first piece.
    fn pop(&mut self, most: usize) -> StreamAction {
        let Some(first) = self.queue.front_mut() else { return StreamAction::Wait(None) };
        let data = match &mut first.content {
            Content::End => {
                self.queue.clear();
                return StreamAction::End;
            }
            Content::Head(data) | Content::Body(data) => {
                let most = most.min(data.len());
                data.split_to(most)
            }
        };
        self.bytes -= data.len();
        let empty = match &first.content {
            Content::Head(rest) | Content::Body(rest) => rest.is_empty(),
            Content::End => false,
        };
        if empty {
            self.queue.pop_front();
        }
        StreamAction::Send(data)
    }
}

/// A delay between `ms - jitter_ms` and `ms + jitter_ms`.
fn delay(ms: u64, jitter_ms: u64, lot: u16) -> Duration {
    let jitter = Duration::from_millis(jitter_ms.min(ms));
    let spread = jitter * 2 * u32::from(lot) / u32::from(u16::MAX);
    Duration::from_millis(ms) - jitter + spread
}

#[cfg(test)]
#[path = "link_stream_tests.rs"]
mod tests;
