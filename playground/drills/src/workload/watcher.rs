//! Watches the keys of the load at one member, and reopens broken watches without a gap.

use client::Failure;
use std::sync::Arc;
use std::time::{Duration, Instant};

use history::record::{Event, Watch, WatchEvent, WatchMessage};
use proto::mvccpb::event::EventType;

use super::calls::{self, pair};
use super::generate::Generator;
use super::timeline::{RequestKind, RequestResult, Sample};
use super::{Clock, Recorder, Target};

/// How long to wait for the last events.
const CATCH_UP: Duration = Duration::from_secs(20);

/// The watcher of one member.
pub struct Watcher {
    pub client: u32,
    pub target: Target,
    pub prefix: String,
    /// The next revision to receive.
    pub from: i64,
    pub recorder: Arc<Recorder>,
    /// The index of the member.
    pub member: usize,
}

impl Watcher {
    /// Watches until the task is aborted.
    pub async fn run(mut self) {
        loop {
            if let Err(failure) = self.watch().await {
                tracing::debug!(member = self.target.name, %failure, "a watch broke off");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Runs one watch until it ends.
    async fn watch(&mut self) -> Result<(), Failure> {
        let range = Generator::everything(&self.prefix);
        let stream = calls::watch(self.target.channel.clone(), &range, self.from, true).await?;
        let slot = {
            let mut watches = self.recorder.watches.lock();
            watches.push(Watch {
                client: self.client,
                member: self.target.name.clone(),
                range,
                start_revision: self.from,
                no_put: false,
                no_delete: false,
                previous: true,
                created: None,
                messages: Vec::new(),
                complete_to: 0,
            });
            watches.len() - 1
        };
        self.listen(stream, slot).await
    }

    async fn listen(
        &mut self,
        mut stream: client::watch::Watch,
        slot: usize,
    ) -> Result<(), Failure> {
        loop {
            let response = stream.next().await?;
            let received = self.recorder.now();
            let revision = response.header.map_or(0, |header| header.revision);
            if let Some(failure) = client::watch::cancelled(&response) {
                return Err(failure);
            }
            let mut watches = self.recorder.watches.lock();
            let watch = &mut watches[slot];
            if response.created {
                watch.created = Some(revision);
                continue;
            }
            let events: Vec<WatchEvent> =
                response.events.into_iter().filter_map(watch_event).collect();
            let last = events.iter().map(|told| told.event.revision()).max();
            let fragment = response.fragment;
            watch.messages.push(WatchMessage { received, revision, fragment, events });
            drop(watches);
            let Some(last) = last else { continue };
            if !fragment {
                self.from = self.from.max(last + 1);
            }
            let sample = Sample { made: received, took: 0, result: RequestResult::Ok };
            self.recorder.timeline.lock().add(RequestKind::Watch(self.member), sample);
        }
    }
}

/// Converts an event for the history.
pub fn watch_event(event: proto::mvccpb::Event) -> Option<WatchEvent> {
    let is_put = event.r#type() == EventType::Put;
    let kv = event.kv?;
    let previous = event.prev_kv.map(pair);
    let event = match is_put {
        true => Event::Put(pair(kv)),
        false => {
            let pair = pair(kv);
            Event::Delete { key: pair.key, revision: pair.mod_revision }
        }
    };
    Some(WatchEvent { event, previous })
}

/// Waits until the watch of each member has received everything up to `end`, and records that.
///
/// # Errors
/// If the machine was too slow to tell whether a watch is late or has missed events.
pub async fn catch_up(
    recorder: &Recorder,
    targets: &[Target],
    end: i64,
    clock: &Clock,
) -> Result<(), Failure> {
    let began = Instant::now();
    let last = |watch: &Watch| {
        let events = watch.messages.iter().flat_map(|message| &message.events);
        events.map(|told| told.event.revision()).max().unwrap_or(0)
    };
    loop {
        let behind = {
            let watches = recorder.watches.lock();
            targets.iter().any(|target| {
                let mut of_member = watches.iter().filter(|watch| watch.member == target.name);
                !of_member.any(|watch| last(watch) >= end)
            })
        };
        if !behind || clock.elapsed(began) >= CATCH_UP {
            break;
        }
        if clock.is_over(began, CATCH_UP) && clock.elapsed(began) < CATCH_UP {
            return Err(Failure::local("the watches did not catch up"));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // A watch that is still behind has missed events.
    let mut watches = recorder.watches.lock();
    for target in targets {
        let newest = watches.iter_mut().rfind(|watch| watch.member == target.name);
        if let Some(watch) = newest {
            watch.complete_to = end;
        }
    }
    Ok(())
}
