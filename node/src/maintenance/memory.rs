//! Watches the memory limit: raises the NOSPACE alarm near it, and ends a start that cannot fit.
//!
//! A follower cannot refuse what the leader has committed. So the alarm, which stops the writes of
//! the whole cluster, is its only way to stay below a limit that is lower than the leader's.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::api::Service;
use crate::api::memory_pressure::Headroom;
use crate::util::memory_limit::{LimitKind, MemoryLimits, MemoryUse};

/// The fastest writes that a member is expected to apply, in bytes per second.
const WRITE_RATE_MAX: f64 = 500e6;
/// The same for loading the data at a start.
const LOAD_RATE_MAX: f64 = 6e9;
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Also without a limit, because one may be set at any time.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
const INTERVAL_EXHAUSTED: Duration = Duration::from_millis(50);
/// A start with less memory left than this is about to fail.
const START_ROOM_MIN: u64 = 12 << 20;

/// Measures the memory, more often the nearer the limit is.
pub async fn watch(service: Service) {
    loop {
        let interval = match service.measure_memory() {
            Headroom::Unlimited => INTERVAL_MAX,
            Headroom::Bytes(bytes) => Duration::from_secs_f64(bytes as f64 / WRITE_RATE_MAX)
                .clamp(INTERVAL_MIN, INTERVAL_MAX),
            Headroom::Exhausted(_) => {
                if !service.has_own_space_alarm() {
                    service.raise_space_alarm().await;
                }
                INTERVAL_EXHAUSTED
            }
        };
        tokio::time::sleep(interval).await;
    }
}

/// The data of a member that starts does not fit.
#[derive(Debug, thiserror::Error)]
#[error(
    "the data of this member does not fit its memory limit ({memory}); the data is intact, so \
     start it with a higher limit"
)]
pub struct StartOverLimit {
    memory: MemoryUse,
    /// Whether the next allocations will fail. A control group may have swap.
    pub is_certain: bool,
}

/// Calls `report` from a thread of its own if the memory runs out before the result is dropped.
/// A failed allocation would end the process without a word about the limit.
pub fn watch_start(report: impl FnOnce(StartOverLimit) + Send + 'static) -> impl Send {
    let (starting, started) = mpsc::channel::<()>();
    let watch = move || {
        let limits = MemoryLimits::of_process();
        let mut interval = Duration::ZERO;
        while started.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let room = |memory: &MemoryUse| memory.limit.saturating_sub(memory.used);
            let Some(memory) = limits.measure().into_iter().min_by_key(room) else { return };
            if room(&memory) < START_ROOM_MIN {
                let is_certain = memory.kind != LimitKind::ControlGroup && !limits.has_arenas;
                return report(StartOverLimit { memory, is_certain });
            }
            interval =
                Duration::from_secs_f64(room(&memory) as f64 / LOAD_RATE_MAX).min(INTERVAL_MAX);
        }
    };
    // Without the thread the member starts all the same.
    let _ =
        std::thread::Builder::new().name("start-memory".into()).stack_size(256 << 10).spawn(watch);
    starting
}
