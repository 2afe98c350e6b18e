//! Whether the program learns of the changes in the ranges that it watches.
//!
//! The drill puts a key again with its own value, so the program need not understand anything new. In
//! an empty range it only assumes a change, and the revisions show whether a watch would deliver it.
//!
//! Invariant: a value is made up only before a restore, which a program cannot notice unless it has
//! seen a later revision.

use std::time::Duration;

use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, kv_client::KvClient};
use protocol::call::{Call, Key, KeySpan};
use protocol::call_fault::CallFault;
use text::order::Order as _;

use super::changes::{Change, Watched};
use super::{Objection, PATIENCE, Program, Wait, listed, now_us};
use crate::report::program::Bug;

/// The end of the key in an empty range, and the value that is made up for it.
const PROBE: (&str, &str) = ("etcd-tui-drill", "{}");
/// It is put to get a new revision.
const SCRATCH_KEY: &str = "etcd-tui-drill/revision";
/// While it waits for a watch to work again, the drill makes a change this often.
const TOUCH_EVERY: Duration = Duration::from_millis(700);

impl Program {
    /// The ranges that it watches now, or has watched twice in the last seconds.
    pub(super) async fn lasting_ranges(&self) -> Result<Vec<Watched>, Objection> {
        let (mut ranges, mut closed) = (Vec::new(), Vec::new());
        for watch in self.traffic.lock().watches.values().filter(|it| it.has_puts()) {
            let range =
                || Watched { client: watch.created.client.clone(), span: watch.span.clone() };
            match &watch.ended {
                None => ranges.push(range()),
                Some(end) if end.unix_us + 3_000_000 > now_us() => closed.push(range()),
                Some(_) => {}
            }
        }
        closed.order();
        ranges.extend(closed.windows(2).filter(|two| two[0] == two[1]).map(|two| two[0].clone()));
        ranges.order();
        ranges.dedup();
        let mut lasting = Vec::new();
        for range in ranges {
            // The watch of one leased key waits for the end of a lock, and then has done its job.
            if !range.span.end.is_empty()
                || self.read(&range.span).await?.iter().all(|kv| kv.lease == 0)
            {
                lasting.push(range);
            }
        }
        Ok(lasting)
    }

    pub(super) fn tellings(&self, change: &Change) -> usize {
        let outage = self.outage.lock().clone();
        change.tellings(&self.traffic.lock(), now_us(), |it| outage.spares(it))
    }

    fn is_told(&self, change: &Change) -> bool {
        self.tellings(change) > 0
    }

    /// Finds the ranges that it watches, and goes on watching after an event.
    pub(super) async fn need_watches(&self, limit: Duration) -> Result<String, Objection> {
        let (mut wait, mut ranges) = (Wait::new(), self.lasting_ranges().await?);
        while ranges.is_empty() {
            if !self.goes_on(&mut wait, limit).await? {
                let has_any = self.traffic.lock().open_watches().next().is_some();
                return Err(self.unseen(if has_any {
                    "only watches that wait for a deletion"
                } else {
                    "no watch"
                }));
            }
            ranges = self.lasting_ranges().await?;
        }
        self.notes.lock().watched = ranges;
        let changes = self.change_all().await?;
        let (mut wait, mut stable, mut watched) = (Wait::new(), Wait::observing(), Vec::new());
        while (watched.len() < changes.len() || self.counted(&stable) < TOUCH_EVERY / 3)
            && self.goes_on(&mut wait, self.scaled(PATIENCE / 2)).await?
        {
            let open = self.lasting_ranges().await?;
            let working = changes.iter().filter(|it| self.is_told(it) && open.contains(&it.of));
            watched = working.map(|it| it.of.clone()).collect();
            if watched.len() < changes.len() {
                stable = Wait::observing();
            }
        }
        self.notes.lock().watched.clone_from(&watched);
        match watched.is_empty() {
            true => Err(self.unseen("no watch that outlasts its first event")),
            false => Ok(format!("it watches {}", listed(watched.iter().map(|it| &it.span)))),
        }
    }

    fn watched(&self) -> Result<Vec<Watched>, Objection> {
        let watched = self.notes.lock().watched.clone();
        (!watched.is_empty()).then_some(watched).ok_or_else(|| self.unseen("no watch"))
    }

    pub(super) async fn touch(&self) -> Result<String, Objection> {
        self.watched()?;
        let changes = self.change_all().await?;
        let name = |it: &Change| match it.is_assumed {
            true => format!("the revision for the empty {}", it.of.span),
            false => it.key.to_string(),
        };
        let said = format!("changed {}", listed(changes.iter().map(name)));
        self.notes.lock().changes.extend(changes);
        Ok(said)
    }

    async fn change_all(&self) -> Result<Vec<Change>, Objection> {
        let (watched, mut changes) = (self.notes.lock().watched.clone(), Vec::new());
        for range in watched {
            changes.push(self.change(range, false).await?);
        }
        Ok(changes)
    }

    /// Changes a key of a range, rather one that the program does not use by itself.
    async fn change(&self, of: Watched, may_invent: bool) -> Result<Change, Objection> {
        let keys = self.read(&of.span).await?;
        let (since, key) = {
            let traffic = self.traffic.lock();
            let recent = || traffic.calls.iter().rev().take(1000).flat_map(|call| &call.keys);
            let is_used =
                |key: &[u8]| recent().any(|it| it.span.end.is_empty() && it.span.key.0 == key);
            (traffic.calls.len(), keys.iter().min_by_key(|kv| (kv.lease != 0, is_used(&kv.key))))
        };
        let probe = Key([&of.span.key.0, PROBE.0.as_bytes()].concat());
        let probe = if of.span.contains(&probe) { probe } else { of.span.key.clone() };
        let request = &match key {
            Some(kv) => PutRequest {
                key: kv.key.clone(),
                ignore_value: true,
                ignore_lease: true,
                ..Default::default()
            },
            None if may_invent => PutRequest {
                key: probe.0.clone().into(),
                value: PROBE.1.into(),
                ..Default::default()
            },
            None => PutRequest { key: SCRATCH_KEY.into(), ..Default::default() },
        };
        match self.ask(|wire| async move { KvClient::new(wire).put(request.clone()).await }).await {
            Ok(answer) => {
                if key.is_none() && may_invent {
                    self.withdraw(&probe).await?;
                }
                let (is_assumed, revision) =
                    (key.is_none() && !may_invent, answer.header.unwrap_or_default().revision);
                let key = key.map_or(probe, |kv| Key(kv.key.to_vec()));
                Ok(Change { of, key, revision, since, is_assumed })
            }
            // The key was deleted just now.
            Err(_)
                if key.is_some()
                    && self.read(&KeySpan::of(Key(request.key.to_vec()))).await?.is_empty() =>
            {
                Box::pin(self.change(of, may_invent)).await
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Deletes a made-up value at once, so that a program which cannot parse it can start over.
    async fn withdraw(&self, probe: &Key) -> Result<(), Objection> {
        self.notes.lock().invented = Some(format!(
            "the drill's own value {} in {probe} may be the cause: --seed FILE with a real key there decides it",
            PROBE.1
        ));
        let request = &DeleteRangeRequest { key: probe.0.clone().into(), ..Default::default() };
        self.ask(|wire| async move { KvClient::new(wire).delete_range(request.clone()).await })
            .await?;
        Ok(())
    }

    /// Whether a restore lies ahead, for which empty ranges need an event. A program with binary values
    /// would certainly reject a made-up one, so its empty ranges are not judged.
    async fn may_invent(&self) -> Result<bool, Objection> {
        if !self.notes.lock().awaits_restore {
            return Ok(false);
        }
        let (mut filled, mut has_binary) = (Vec::new(), false);
        for range in self.watched()? {
            let keys = self.read(&range.span).await?;
            has_binary |=
                keys.iter().any(|kv| kv.value.contains(&0) || str::from_utf8(&kv.value).is_err());
            filled.extend((!keys.is_empty()).then_some(range));
        }
        if has_binary {
            self.notes.lock().watched = filled;
        }
        Ok(!has_binary)
    }

    pub(super) async fn has_changes(&self, limit: Duration) -> Result<String, Objection> {
        let (changes, mut wait) = (std::mem::take(&mut self.notes.lock().changes), Wait::new());
        if changes.is_empty() {
            return Err(Objection::Skip("no key that the program watches was changed".to_owned()));
        }
        let said =
            format!("it has missed no change in {}", listed(changes.iter().map(|it| &it.of.span)));
        for change in &changes {
            while !self.is_told(change) {
                if !self.goes_on(&mut wait, limit).await? {
                    return Err(self.change_is_missed(change));
                }
            }
        }
        for change in &changes {
            self.has_told_each(change, limit).await?;
        }
        self.remark_on_gaps();
        Ok(said)
    }

    /// One drill of the suite is enough for this: the one with a compaction.
    fn remark_on_gaps(&self) {
        let mut ranges = self.notes.lock().watched.clone();
        let traffic = self.traffic.lock();
        ranges.retain(|it| it.has_gap(traffic.before()));
        if !ranges.is_empty()
            && traffic.since_first().iter().any(|it| it.fault == Some(CallFault::CompactWatch))
        {
            let (ranges, fix) = (
                listed(ranges.iter().map(|it| &it.span)),
                "Watch from the revision of the read plus one.",
            );
            self.report.lock().remarks.push(format!(
                "It reads {ranges} and then watches from now, so a change in between is lost. {fix}"
            ));
        }
    }

    pub(super) async fn watches(&self, limit: Duration) -> Result<String, Objection> {
        let may_invent = self.may_invent().await?;
        let (mut deaf, mut changes) = (self.watched()?, Vec::<Change>::new());
        let said = "its watches work".to_owned();
        let (mut wait, mut touched) = (Wait::new(), None::<Wait>);
        loop {
            if touched.as_ref().is_none_or(|it| self.counted(it) >= TOUCH_EVERY) {
                for range in &deaf {
                    changes.push(self.change(range.clone(), may_invent).await?);
                }
                touched = Some(Wait::new());
            }
            deaf.retain(|range| !changes.iter().any(|it| it.of == *range && self.is_told(it)));
            let Some(change) = changes.iter().rfind(|it| deaf.contains(&it.of)) else {
                return self.await_survival(may_invent).await.map(|()| said);
            };
            if !self.goes_on(&mut wait, limit).await? {
                return Err(self.change_is_missed(change));
            }
        }
    }

    /// Keeps an exit because of a made-up value apart from one because of the next fault.
    async fn await_survival(&self, may_invent: bool) -> Result<(), Objection> {
        if may_invent && self.notes.lock().invented.is_some() {
            let mut wait = Wait::new();
            while self.goes_on(&mut wait, self.scaled(PATIENCE / 5)).await? {}
            self.notes.lock().has_survived_value = true;
        }
        Ok(())
    }

    pub(super) async fn has_listed(&self, limit: Duration) -> Result<String, Objection> {
        let (mut stale, mut wait) = (self.watched()?, Wait::new());
        self.notes.lock().awaits_restore = false;
        let has_listed = |range: &Watched, calls: &[Call]| {
            calls.iter().any(|it| it.error.is_none() && range.is_list(it))
        };
        stale.retain(|range| has_listed(range, self.traffic.lock().before()));
        let said = match stale.is_empty() {
            true => "it never reads what it watches, and so keeps no copy".to_owned(),
            false => format!("it has read {} again", listed(stale.iter().map(|it| &it.span))),
        };
        loop {
            stale.retain(|range| !has_listed(range, self.traffic.lock().during_last()));
            let Some(range) = stale.first() else { return Ok(said) };
            if !self.goes_on(&mut wait, limit).await? {
                let what = format!(
                    "the cluster went back to an older revision, and the program never read {} again",
                    range.span
                );
                let is_about = |call: &Call| range.is_watch(call) || range.is_list(call);
                return Err(self
                    .common_cause()
                    .unwrap_or_else(|| self.fail(Bug::RestoreUnnoticed, what, is_about)));
            }
        }
    }

    fn change_is_missed(&self, change: &Change) -> Objection {
        let hangs = self.hangs();
        let ((bug, what), reads_single_keys) = {
            let traffic = self.traffic.lock();
            let reads_single_keys = !traffic.calls.iter().any(|it| change.of.is_list(it))
                && traffic.calls[change.since..].iter().any(|it| change.of.is_read_in_part(it));
            (change.cause(&traffic.calls, traffic.since_first(), hangs), reads_single_keys)
        };
        if reads_single_keys && matches!(bug, Bug::WatchSkipsChanges | Bug::CompactionIgnored) {
            let what = format!(
                "the program missed a change in {}, and read only some keys there again",
                change.of.span
            );
            return Objection::undecided(what, "compares its state with etcd");
        }
        let cause = self.common_cause().filter(|_| bug == Bug::WatchNotResumed);
        cause.unwrap_or_else(|| {
            self.fail(bug, what, |call| change.of.is_watch(call) || change.of.is_list(call))
        })
    }
}
