//! The last proof of a PASS: after the rollback the program has all that it had before the first fault.
//!
//! Invariant: it gets as long as the faults have lasted on top of its usual time, since a backoff that
//! doubles may have grown to that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::call::Call;

use super::changes::Watched;
use super::traffic::{self, Traffic, Watch};
use super::{LOOK_EVERY, Objection, PATIENCE, Program, Wait, listed, now_us};
use crate::report::program::Bug;

/// A rate is ordinary up to this many times the one before, and always up to this many calls a second.
const RATE_FACTOR_MAX: usize = 10;
const RATE_ORDINARY: usize = 30;
const SECOND_US: u64 = 1_000_000;

/// The requests of the last seconds before a moment.
fn recent(calls: &[Call], until_us: u64, seconds: u64) -> impl Iterator<Item = &Call> {
    calls
        .iter()
        .rev()
        .take_while(move |it| it.unix_us + seconds * SECOND_US > until_us)
        .filter(|it| it.is_request())
}

/// A range that was watched before and has no live watch. Another instance may have taken it over, and
/// its name may hold a new id.
fn unwatched<'a>(before: &'a [Watched], traffic: &Traffic, now_us: u64) -> Option<&'a Watched> {
    let healed = traffic.after_last().first().map_or(u64::MAX, |call| call.seq);
    let is_live = |it: &&Watch| {
        it.has_puts()
            && it.is_established(now_us)
            && it.ended.as_ref().is_none_or(|end| end.error.is_none() && it.created.seq >= healed)
    };
    let range = |it: &Watch| Watched { client: it.created.client.clone(), span: it.span.clone() };
    let live: BTreeSet<Watched> = traffic.watches.values().filter(is_live).map(range).collect();
    before.iter().filter(|old| !live.contains(old)).find(|old| {
        let is_like = |it: &&Watched| it.span.key.family() == old.span.key.family();
        live.iter().filter(is_like).count() < before.iter().filter(is_like).count()
    })
}

impl Program {
    /// Lets a fault last longer than the leases of the program, and than a few retries after their end.
    pub(super) async fn outlast(&self) -> Result<String, Objection> {
        let ttl = self.kept_keys().iter().map(|it| it.ttl).max().unwrap_or_default();
        let length = ttl.min(self.scaled(12 * PATIENCE)) + self.scaled(PATIENCE * 7 / 2);
        let wait = Wait::observing();
        // The timers of the program run on a busy machine too.
        while self.time_since(wait.began, 1) < length {
            tokio::time::sleep(5 * LOOK_EVERY).await;
            self.runs()?;
        }
        Ok(format!("{} s passed", length.as_secs()))
    }

    pub fn has_rival(&self) -> bool {
        self.notes.lock().rival.is_some()
    }

    /// Undoes what the drill has done to the program itself, and returns its time to recover.
    pub async fn release(&self) -> Result<Duration, Objection> {
        let rival = self.notes.lock().rival.take();
        if let Some(lease) = rival {
            self.revoke(lease).await?;
        }
        let starts_anew = self.instances.lock().revive()? || self.options.restart;
        self.start_load();
        self.before_fault().await?;
        self.note_heal();
        self.look().await?;
        let first_us = self.notes.lock().first_fault_us.unwrap_or_default();
        let lasted = Duration::from_micros(now_us().saturating_sub(first_us));
        let start_up = if starts_anew { self.start_up() } else { Duration::ZERO };
        Ok(self.scaled(PATIENCE) + lasted.min(self.scaled(4 * PATIENCE)) + start_up)
    }

    pub async fn has_live_watches(&self, limit: Duration) -> Result<String, Objection> {
        let (before, mut wait) = (self.notes.lock().ranges_before.clone(), Wait::new());
        if before.is_empty() {
            return Err(self.unseen("no watch"));
        }
        let range = loop {
            let range = unwatched(&before, &self.traffic.lock(), now_us());
            let Some(range) = range else {
                for range in before.iter().filter(|it| self.copies(it) > 1) {
                    self.has_copies(range, limit).await?;
                }
                return Ok("its watches work".to_owned());
            };
            if !self.goes_on(&mut wait, limit).await? {
                break range;
            }
        };
        let was_broken = self
            .traffic
            .lock()
            .since_first()
            .iter()
            .any(|it| range.is_watch(it) && it.error.is_some());
        if !was_broken && !self.notes.lock().watched.contains(range) {
            return Err(Objection::undecided(
                format!(
                    "the program closed its watch of {} itself and opened no other",
                    range.span
                ),
                "tests whether it follows a change there",
            ));
        }
        let what = format!(
            "its watch of {} was closed, and the program has no live watch there any more",
            range.span
        );
        Err(self.common_cause().unwrap_or_else(|| {
            self.fail(Bug::WatchNotResumed, what, |call| {
                range.is_watch(call) || range.is_list(call)
            })
        }))
    }

    pub async fn has_habits(&self, limit: Duration) -> Result<String, Objection> {
        if self.habits().is_empty() {
            Err(self.unseen("no regular calls"))
        } else {
            self.calls(limit).await
        }
    }

    /// Waits for two seconds with an ordinary rate of calls. The load is stopped, since it may rise by itself.
    pub async fn has_usual_rate(&self) -> Result<String, Objection> {
        self.stop_load().await;
        let fault_us = self.notes.lock().first_fault_us.unwrap_or_default();
        let usual = recent(self.traffic.lock().before(), fault_us, 2).count().div_ceil(2);
        let (mut wait, mut rate) = (Wait::observing(), 0);
        while self.goes_on(&mut wait, self.scaled(PATIENCE).max(PATIENCE / 2)).await? {
            rate = recent(&self.traffic.lock().calls, now_us(), 2).count() / 2;
            if wait.began.elapsed() >= PATIENCE / 10
                && rate <= RATE_ORDINARY.max(RATE_FACTOR_MAX * usual)
            {
                return Ok(format!("{} a second, and {usual} before", text::count(rate, "call")));
            }
        }
        let (mut kinds, mut writes) = (BTreeMap::<String, usize>::new(), 0);
        let name = |call: &Call| {
            format!("{} {}", call.method, traffic::kind(call).1).trim_end().to_owned()
        };
        for call in recent(&self.traffic.lock().calls, now_us(), 2) {
            *kinds.entry(name(call)).or_default() += 1;
            writes += traffic::plain_writes(call).len();
        }
        kinds.retain(|_, count| 4 * *count >= rate);
        let what = format!(
            "the program keeps making {rate} calls a second ({}), and made {usual} before the fault",
            listed(kinds.keys())
        );
        // New values may be the work of a load that has risen.
        Err(match 4 * writes >= rate {
            true => Objection::undecided(what, "compares this with its load"),
            false => self.fail(Bug::BusyLoop, what, |call| kinds.contains_key(&name(call))),
        })
    }
}
