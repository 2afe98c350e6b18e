//! The state that all clients of a run share.

use client::{Failure, FailureKind};
use os::usage::stolen_so_far;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tonic::{Response, Status};

use crate::keys::Keys;
use crate::pacer::Pacer;
use crate::progress::{Progress, Stage};
use crate::recorder::Recorder;
use crate::usage::{GeneratorTime, MembersUsage};
use crate::workload::Options;

/// Pause of a client after an error, if no rate sets the pace. A closed port refuses at once, and
/// would otherwise be asked as fast as possible.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// One run.
#[derive(Debug)]
pub struct Measurement {
    pub options: Options,
    pub keys: Keys,
    /// Shared by all puts, so that none copies it.
    pub value: Bytes,
    pub pacer: Arc<Pacer>,
    pub recorder: Mutex<Recorder>,
    /// Processes of the members, if they run on this machine.
    members: Vec<u32>,
    used_before: OnceLock<Usage>,
}

/// What was used since the start of the processes, or since the start of the run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub generator: GeneratorTime,
    pub members: Option<MembersUsage>,
}

impl Measurement {
    pub fn new(options: Options, members: &[u32]) -> Arc<Self> {
        Arc::new(Self {
            keys: Keys::new(rand::random(), options.keys),
            value: vec![b'x'; options.value_size].into(),
            pacer: Pacer::new(options.duration, options.rate),
            recorder: Mutex::new(Recorder::new(options.workload.operations().len())),
            members: members.to_vec(),
            used_before: OnceLock::new(),
            options,
        })
    }

    /// Starts the clock, when all clients are ready.
    pub fn begin(&self) -> io::Result<()> {
        self.used_before.get_or_init(|| self.usage_now());
        self.pacer.begin()
    }

    fn usage_now(&self) -> Usage {
        Usage { generator: GeneratorTime::now(), members: MembersUsage::now(&self.members) }
    }

    /// What was used since the clock was started.
    pub fn used(&self) -> Usage {
        let Some(before) = self.used_before.get() else { return Usage::default() };
        let now = self.usage_now();
        let members = now.members.zip(before.members);
        Usage {
            generator: now.generator.since(before.generator),
            members: members.map(|(now, before)| now.since(before)),
        }
    }

    /// Notes the stolen time at each full second of the run. Never ends.
    pub async fn follow_stolen(&self) {
        for second in (1..).map(Duration::from_secs) {
            self.note_stolen();
            tokio::time::sleep(second.saturating_sub(self.pacer.elapsed())).await;
        }
    }

    pub fn note_stolen(&self) {
        self.recorder.lock().stolen.push(stolen_so_far());
    }

    /// Waits for an answer, at most as long as the options allow.
    pub fn within<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> impl Future<Output = Result<T, Failure>> {
        client::in_time(self.options.timeout, work)
    }

    /// [`Self::within`] for a unary call.
    pub async fn answer<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        client::within(self.options.timeout, call).await
    }

    /// Records a call that was answered now.
    pub fn answered(&self, operation: usize, start: Duration) {
        let (mut recorder, now) = (self.recorder.lock(), self.pacer.elapsed());
        recorder.answered(operation, start, now);
        recorder.end_gap(now.min(self.pacer.sending_time()));
    }

    /// Records a failed call, and pauses its client if necessary.
    pub async fn failed(&self, failure: &Failure) {
        self.recorder.lock().failed(&kind(failure), 1, self.pacer.elapsed());
        self.recorder.lock().is_full |= failure.kind == FailureKind::NoSpace;
        if !self.pacer.has_rate() {
            tokio::time::sleep(ERROR_PAUSE).await;
        }
    }

    /// `before` is the number of calls and the time of the report before this one, and is replaced.
    pub fn progress(&self, before: &mut (u64, Duration)) -> Progress {
        Progress { workload: self.options.workload, stage: self.stage(before) }
    }

    fn stage(&self, before: &mut (u64, Duration)) -> Stage {
        let (elapsed, length) = (self.pacer.elapsed(), self.options.duration);
        if !self.pacer.has_begun() {
            return Stage::Preparing;
        }
        if elapsed > length || self.pacer.is_stopped() {
            return Stage::Ending;
        }
        let recorder = self.recorder.lock();
        let calls = recorder.calls();
        let seconds = elapsed.saturating_sub(before.1).as_secs_f64();
        let rate = ((calls - before.0) as f64 / seconds.max(0.001)) as u64;
        *before = (calls, elapsed);
        let slowest = recorder.operations.iter().map(|latencies| latencies.quantile_us(0.99));
        let p99_us = slowest.fold(0.0, f64::max);
        Stage::Sending { elapsed, length, rate, p99_us, errors: recorder.error_count() }
    }
}

/// What errors are counted by.
pub fn kind(failure: &Failure) -> String {
    const LENGTH_MAX: usize = 100;
    match failure.text.as_str() {
        "" => format!("{:?}", failure.kind),
        text => text[..text.floor_char_boundary(LENGTH_MAX)].to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn an_answer_after_the_end_does_not_lengthen_a_gap() {
        let run = Measurement::new(Options::of_one_client(Workload::Failover), &[]);
        run.begin().unwrap();
        run.pacer.stop();
        let end = run.pacer.sending_time();
        while run.pacer.elapsed() <= end {}
        run.answered(0, Duration::ZERO);
        assert_eq!(run.recorder.lock().gap(end), end);
    }
}
