//! The change feed: one watch that reports changes with the values before and after them, and
//! begins again by itself where it ended.
//!
//! It asks the member for its progress once a second. The answer comes after all earlier changes,
//! so it shows that the connection works and that the feed is not behind, and the watch of a quiet
//! prefix can continue from there after a compaction. For each change, the member has to look up
//! the old value. This is more work than sending the change, so old values are not requested while
//! there are many changes.

use crate::effects::reads::{list, with_rights};
use crate::messages::change_feed::{Excerpt, FeedUpdate, ValueChange};
use crate::messages::effect::ListQuery;
use crate::messages::msg::{Msg, Reply};
use client::key_range::KeyRange;
use client::keys::meta;
use client::pool::Rank;
use client::watch::{self, Watch};
use client::{Failure, Pool, Wire};
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::sync::Arc;
use std::time::Duration;
use text::order::Order as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

const GATHER_FOR: Duration = Duration::from_millis(100);
const CREATED_WITHIN: Duration = Duration::from_secs(3);
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// A message has at most this many changes, or bytes of values.
const CHANGES_MOST: usize = 2_000;
const BYTES_MOST: usize = 2 * 1024 * 1024;
/// The part of a value that is reported.
const EXCERPT_BYTES: usize = 32 * 1024;
/// A feed begins with the changes of this many revisions before it.
const EARLIER_REVISIONS: i64 = 200;
/// Above this many changes a second, old values are not requested.
const OLD_VALUES_BELOW: u64 = 2_000;
/// Seconds with fewer changes after which they are requested again.
const CALM_SECONDS: u32 = 10;
const CALM_SECONDS_MOST: u32 = 640;
/// Seconds without an answer to a progress request until the feed counts as behind.
const BEHIND_AFTER: u32 = 3;
/// Seconds after which old values are given up although no change has come. Polling finds a member
/// that is frozen before that.
const SILENT_AFTER: u32 = 10;

/// One watched range.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Part {
    range: KeyRange,
    /// The first revision that was not received.
    next: i64,
    /// Changes before this revision were received before the watch began again.
    known_below: i64,
    /// The revision of the cluster when the watch began.
    began: i64,
    /// The last revision, and how many of its changes were received.
    last: (i64, usize),
    /// Changes to leave out, because they were received before the watch began again.
    repeated: usize,
}

/// What is watched, and how far the changes were received.
#[derive(Debug, Default)]
struct Position {
    parts: Vec<Part>,
    /// The last progress. The next one confirms it: before 3.5.8, a member could answer a progress
    /// request before it had sent all changes.
    progress: i64,
    old_values: OldValues,
    /// Changes to report.
    changes: Vec<ValueChange>,
    bytes: usize,
}

/// Why a watch ended.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Lost(String),
    /// These revisions were compacted.
    Compacted {
        from: i64,
        to: i64,
    },
    /// It begins again at once, possibly with or without old values.
    Switched,
    /// The session has ended.
    Closed,
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        Self::Lost(failure.text)
    }
}

/// Whether old values are requested: not while there are many changes.
#[derive(Debug)]
struct OldValues {
    on: bool,
    changes: u64,
    /// Seconds in a row that call for the other state.
    seconds: u32,
    /// How many it takes to request them again.
    calm: u32,
}

impl Default for OldValues {
    fn default() -> Self {
        Self { on: true, changes: 0, seconds: 0, calm: CALM_SECONDS }
    }
}

impl OldValues {
    /// A second has passed. Returns whether the state has changed.
    fn second(&mut self) -> bool {
        let changes = std::mem::take(&mut self.changes);
        let (other, patience) = match self.on {
            true => (changes > OLD_VALUES_BELOW, 2),
            false => (changes < OLD_VALUES_BELOW / 2, self.calm),
        };
        self.seconds = if other { self.seconds + 1 } else { 0 };
        let switched = self.seconds >= patience;
        if switched {
            self.on = !self.on;
            self.seconds = 0;
        }
        switched
    }

    /// The member is too slow with them. Each time, they are left out for longer.
    fn give_up(&mut self) {
        self.on = false;
        self.seconds = 0;
        self.calm = (self.calm * 2).min(CALM_SECONDS_MOST);
    }
}

impl Position {
    /// Continues on these ranges. A range that was not watched before starts with the earliest of
    /// the others.
    fn set_ranges(&mut self, ranges: Vec<KeyRange>, start: i64) {
        let earliest = self.parts.iter().map(|part| part.next).min().unwrap_or(start);
        let before = std::mem::take(&mut self.parts);
        let part = |range: KeyRange| {
            let known = before.iter().find(|part| part.range == range);
            let (next, last) = known.map_or((earliest, (0, 0)), |part| (part.next, part.last));
            let repeated = if last.0 == next { last.1 } else { 0 };
            Part { range, next, known_below: next, began: 0, last, repeated }
        };
        self.parts = ranges.into_iter().map(part).collect();
        self.progress = 0;
    }

    /// All changes up to this revision were received.
    fn complete(&self) -> i64 {
        self.parts.iter().map(|part| part.next - 1).min().unwrap_or(0)
    }

    /// No watch starts after the cluster's `revision`: it would get no progress until the next write.
    fn requests(&self, revision: i64) -> Vec<WatchCreateRequest> {
        let request = |(index, part): (usize, &Part)| WatchCreateRequest {
            prev_kv: self.old_values.on,
            fragment: true,
            watch_id: index as i64 + 1,
            ..watch::create(&part.range, (part.next - i64::from(part.next > revision)).max(1))
        };
        self.parts.iter().enumerate().map(request).collect()
    }

    /// Takes a message of the stream. Returns whether it is the answer to a progress request.
    fn absorb(&mut self, answer: WatchResponse) -> Result<bool, End> {
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        let part = usize::try_from(answer.watch_id - 1).ok();
        let part = part.and_then(|index| self.parts.get_mut(index));
        if answer.canceled {
            return Err(match part {
                Some(part) if (1..=part.next).contains(&answer.compact_revision) => End::Switched,
                Some(part) if answer.compact_revision > 0 => {
                    let from = std::mem::replace(&mut part.next, answer.compact_revision);
                    End::Compacted { from, to: answer.compact_revision - 1 }
                }
                _ => End::Lost(answer.cancel_reason),
            });
        }
        let Some(part) = part else {
            for part in &mut self.parts {
                part.next = part.next.max(self.progress + 1);
            }
            self.progress = revision;
            return Ok(true);
        };
        if answer.created {
            part.began = revision;
        }
        for event in answer.events {
            let Some(change) = value_change(event, part.began) else { continue };
            let at = change.meta.mod_revision;
            if at < part.known_below {
                continue;
            }
            if part.repeated > 0 && at == part.last.0 {
                part.repeated -= 1;
                continue;
            }
            part.last = (at, if part.last.0 == at { part.last.1 + 1 } else { 1 });
            // The rest of a revision may follow in the next fragment.
            part.next = part.next.max(if answer.fragment { at } else { at + 1 });
            let sizes = [&change.old, &change.new];
            self.bytes += sizes.into_iter().flatten().map(|it| it.bytes.len()).sum::<usize>();
            self.changes.push(change);
            self.old_values.changes += 1;
        }
        Ok(false)
    }

    fn is_full(&self) -> bool {
        self.changes.len() >= CHANGES_MOST || self.bytes >= BYTES_MOST
    }

    fn take(&mut self) -> FeedUpdate {
        self.bytes = 0;
        let mut changes = std::mem::take(&mut self.changes);
        if self.parts.len() > 1 {
            changes.order_by_key(|change| change.meta.mod_revision);
        }
        FeedUpdate::Changes { revision: self.complete(), changes }
    }
}

fn value_change(event: Event, began: i64) -> Option<ValueChange> {
    let deleted = event.r#type() == EventType::Delete;
    let kv = event.kv?;
    let excerpt = |kv: &KeyValue| Excerpt {
        bytes: kv.value[..kv.value.len().min(EXCERPT_BYTES)].to_vec(),
        size: kv.value.len(),
    };
    Some(ValueChange {
        deleted,
        old: event.prev_kv.as_ref().map(excerpt),
        new: (!deleted).then(|| excerpt(&kv)),
        old_lease: event.prev_kv.as_ref().map_or(0, |kv| kv.lease),
        live: kv.mod_revision > began,
        meta: meta(&kv),
    })
}

/// Sends updates of one feed.
struct Reporter {
    messages: mpsc::Sender<Msg>,
    generation: u64,
}

impl Reporter {
    async fn send(&self, update: FeedUpdate) -> Result<(), End> {
        let message = Msg::ChangeFeed { generation: self.generation, update };
        self.messages.send(message).await.map_err(|_| End::Closed)
    }
}

/// Follows the changes under a prefix until the session ends: from a revision on or, if that is 0,
/// from shortly before now.
pub async fn run(
    pool: Arc<Pool>,
    messages: mpsc::Sender<Msg>,
    generation: u64,
    prefix: Vec<u8>,
    revision: i64,
) {
    let sender = Reporter { messages, generation };
    let mut position = Position::default();
    let mut start = revision;
    // Changes before the start of the feed are not missing.
    let mut first = revision == 0;
    loop {
        let end = match connect(&pool, &sender, &mut position, &prefix, &mut start).await {
            Ok(watch) => follow(&pool, &sender, &mut position, watch).await,
            Err(end) => end,
        };
        first &= position.progress == 0;
        // What was received is reported before the reason for the end.
        let rest = if position.changes.is_empty() { None } else { Some(position.take()) };
        let (update, pause) = match end {
            End::Closed => return,
            End::Switched => (None, false),
            End::Compacted { .. } if first => (None, false),
            End::Compacted { from, to } => (Some(FeedUpdate::Compacted { from, to }), false),
            End::Lost(why) => (Some(FeedUpdate::Lost(why)), true),
        };
        for update in rest.into_iter().chain(update) {
            if sender.send(update).await.is_err() {
                return;
            }
        }
        if pause {
            sleep(AGAIN_AFTER).await;
        }
    }
}

/// The member to watch: a follower if there is one, because the leader has more to do.
fn choose(pool: &Pool) -> Option<(String, Wire)> {
    let mut best = pool.best();
    let follower = best.iter().position(|(url, _)| pool.rank(url) == Rank::Follower);
    (!best.is_empty()).then(|| best.swap_remove(follower.unwrap_or(0)))
}

/// The ranges under the prefix that the user may read, and the revision of the cluster.
async fn permitted(
    pool: &Pool,
    sender: &Reporter,
    prefix: &[u8],
) -> Result<(Vec<KeyRange>, i64), End> {
    // A small read shows whether the user may read all of it.
    let query = ListQuery {
        prefix: prefix.to_vec(),
        from: prefix.to_vec(),
        flat: true,
        want: 1,
        revision: 0,
        serializable: false,
    };
    let answer = with_rights(pool, &sender.messages, || list(pool, &query)).await?;
    let revision = if let Reply::Listing { revision, .. } = answer { revision } else { 0 };
    let ranges = watch::readable_parts(pool, prefix);
    if ranges.is_empty() {
        return Err(End::Lost("this user may read none of these keys".to_owned()));
    }
    Ok((ranges, revision))
}

async fn connect(
    pool: &Pool,
    sender: &Reporter,
    position: &mut Position,
    prefix: &[u8],
    start: &mut i64,
) -> Result<(String, Watch), End> {
    let (ranges, revision) = permitted(pool, sender, prefix).await?;
    if *start == 0 {
        *start = (revision - EARLIER_REVISIONS).max(1);
    }
    position.set_ranges(ranges.clone(), *start);
    let (url, channel) = choose(pool).ok_or_else(client::pool::no_endpoint)?;
    let watch = Watch::open(channel, position.requests(revision), CREATED_WITHIN).await?;
    sender.send(FeedUpdate::Began { ranges, old_values: position.old_values.on }).await?;
    Ok((url, watch))
}

/// Reports changes until the watch ends.
async fn follow(
    pool: &Pool,
    sender: &Reporter,
    position: &mut Position,
    (url, mut watch): (String, Watch),
) -> End {
    let (mut unanswered, mut behind, mut is_sending) = (0, false, false);
    let mut due: Option<Instant> = None;
    let mut second = interval(Duration::from_secs(1));
    second.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let flush = async move {
            match due {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        let mut update = None;
        tokio::select! {
            answer = watch.next() => match answer {
                Ok(answer) => match position.absorb(answer) {
                    Ok(true) => {
                        (unanswered, is_sending) = (0, false);
                        update = std::mem::take(&mut behind).then_some(FeedUpdate::Behind(false));
                    }
                    Ok(false) => is_sending |= unanswered > 0 && !position.changes.is_empty(),
                    Err(end) => return end,
                },
                Err(failure) => return failure.into(),
            },
            () = flush => {}
            _ = second.tick() => {
                if pool.is_cut_off(&url) {
                    return End::Lost(format!("{url} does not respond"));
                }
                if position.old_values.second() {
                    return End::Switched;
                }
                let patience = if is_sending { BEHIND_AFTER } else { SILENT_AFTER };
                if unanswered >= patience && position.old_values.on {
                    position.old_values.give_up();
                    return End::Switched;
                }
                if unanswered == BEHIND_AFTER && !behind {
                    behind = true;
                    update = Some(FeedUpdate::Behind(true));
                }
                watch.ask_progress();
                unanswered += 1;
            }
        }
        if !position.changes.is_empty() {
            let at = *due.get_or_insert_with(|| Instant::now() + GATHER_FOR);
            if at <= Instant::now() || position.is_full() {
                due = None;
                if let Err(end) = sender.send(position.take()).await {
                    return end;
                }
            }
        }
        if let Some(update) = update
            && let Err(end) = sender.send(update).await
        {
            return end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::ResponseHeader;

    fn range(start: &str, end: &str) -> KeyRange {
        KeyRange { start: start.into(), end: end.into() }
    }

    fn answer(watch_id: i64, revision: i64, changed: &[i64]) -> WatchResponse {
        let event = |at: &i64| Event {
            kv: Some(KeyValue { mod_revision: *at, ..KeyValue::default() }),
            ..Event::default()
        };
        WatchResponse {
            header: Some(ResponseHeader { revision, ..ResponseHeader::default() }),
            watch_id,
            events: changed.iter().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    fn starts(position: &Position) -> Vec<i64> {
        position.parts.iter().map(|part| part.next).collect()
    }

    #[test]
    fn each_range_continues_where_it_ended() {
        let mut position = Position::default();
        position.set_ranges(vec![range("a", "b"), range("c", "d")], 5);
        let created = WatchResponse { created: true, ..answer(1, 9, &[]) };
        assert_eq!(position.absorb(created), Ok(false));
        assert_eq!(position.absorb(answer(1, 20, &[8, 12])), Ok(false));
        assert_eq!(starts(&position), [13, 5]);
        let FeedUpdate::Changes { revision, changes } = position.take() else { panic!("changes") };
        assert_eq!(revision, 4, "the second range may have more");
        let live: Vec<bool> = changes.iter().map(|change| change.live).collect();
        assert_eq!(live, [false, true], "the time of the first is unknown");
        // A new permission: what is new starts with the earliest of the others.
        position.set_ranges(vec![range("a", "b"), range("x", "y")], 5);
        assert_eq!(starts(&position), [13, 5]);
    }

    #[test]
    fn after_half_a_revision_the_other_half_follows() {
        let mut position = Position::default();
        position.set_ranges(vec![range("a", "b")], 5);
        let half = WatchResponse { fragment: true, ..answer(1, 9, &[8, 9, 9]) };
        assert_eq!(position.absorb(half), Ok(false));
        assert_eq!(starts(&position), [9]);
        position.set_ranges(vec![range("a", "b")], 5);
        assert_eq!(position.absorb(answer(1, 9, &[9, 9, 9, 10])), Ok(false));
        assert_eq!(starts(&position), [11]);
        let revisions: Vec<i64> = position.changes.iter().map(|it| it.meta.mod_revision).collect();
        assert_eq!(revisions, [8, 9, 9, 9, 10], "each once");
    }

    #[test]
    fn a_watch_that_begins_again_on_a_quiet_cluster_starts_at_its_revision_and_repeats_nothing() {
        let mut position = Position::default();
        position.set_ranges(vec![range("a", "b")], 10);
        let start = |revision| position.requests(revision)[0].start_revision;
        assert_eq!([start(9), start(10), start(50)], [9, 10, 10]);
        assert_eq!(position.absorb(answer(1, 10, &[9, 10])), Ok(false));
        assert_eq!(position.changes.len(), 1);
        let compacted =
            WatchResponse { canceled: true, compact_revision: 11, ..answer(1, 11, &[]) };
        assert_eq!(position.absorb(compacted), Err(End::Switched), "nothing is missing");
    }

    #[test]
    fn a_progress_counts_when_the_next_one_has_come() {
        let mut position = Position::default();
        position.set_ranges(vec![range("a", "b")], 5);
        assert_eq!(position.absorb(answer(-1, 100, &[])), Ok(true));
        assert_eq!(starts(&position), [5]);
        assert_eq!(position.absorb(answer(-1, 120, &[])), Ok(true));
        assert_eq!(starts(&position), [101]);
    }

    #[test]
    fn a_compaction_names_what_was_missed() {
        let mut position = Position::default();
        position.set_ranges(vec![range("a", "b")], 5);
        let compacted =
            WatchResponse { canceled: true, compact_revision: 50, ..answer(1, 90, &[]) };
        assert_eq!(position.absorb(compacted), Err(End::Compacted { from: 5, to: 49 }));
        assert_eq!(starts(&position), [50]);
    }

    #[test]
    fn old_values_are_left_out_while_there_are_many_changes() {
        let mut old = OldValues::default();
        let mut second = |changes| {
            old.changes = changes;
            (old.second(), old.on)
        };
        assert_eq!([second(9_000), second(10), second(9_000)], [(false, true); 3], "a peak");
        assert_eq!(second(9_000), (true, false));
        assert_eq!([second(1_500), second(900)], [(false, false); 2]);
        let calm: Vec<(bool, bool)> = (0..9).map(|_| second(0)).collect();
        assert_eq!(calm.last(), Some(&(true, true)));
        old.give_up();
        assert!(!old.on);
        assert_eq!((0..20).filter(|_| old.second()).count(), 1, "after a longer time");
    }
}
