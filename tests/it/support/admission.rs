//! Decides when the next test starts. Most tests wait for timeouts, so many more than one for each
//! processor can run. But an overloaded cluster loses its leader, so the measured load decides.
//!
//! # Invariant
//! Tests start in the order in which they ask. Only tests of one [`Group`] overlap. On a machine
//! that is busy with other work, two tests run at a time, or one timed test.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::FairMutex;

/// Ports and file descriptors suffice for this many tests.
pub const TESTS_MAX: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// The product inspects this machine, which takes time for each member of every other test.
    Inspecting,
    Ordinary,
    Timed,
    /// The repetition of a timed test for which the machine was too busy.
    Alone,
}

/// The tests of each group that run.
static RUNNING: [AtomicUsize; 4] = [const { AtomicUsize::new(0) }; 4];

/// A test runs until this is dropped.
pub struct Admitted(&'static AtomicUsize);

impl Drop for Admitted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// Waits until a test may start.
pub fn wait(group: Group) -> Admitted {
    static QUEUE: FairMutex<()> = FairMutex::new(());
    let _first = QUEUE.lock();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // Above `least` tests, this share of the processors must have been idle for a whole `period`.
    let (least, most, idle_min, period) = match group {
        Group::Inspecting => (2, 6, 0.25, Duration::from_millis(1000)),
        Group::Ordinary => (2, 4 * cores, 0.1, Duration::from_millis(150)),
        Group::Timed => (1, 2 * cores, 0.4, Duration::from_millis(1500)),
        Group::Alone => (1, 1, 1.0, Duration::MAX),
    };
    let own = &RUNNING[group as usize];
    let (mut began, mut before) = (Instant::now(), processor_times());
    loop {
        let mut limit = least;
        if began.elapsed() >= period {
            let now = processor_times();
            if now.0 - before.0 >= idle_min * (now.1 - before.1) {
                limit = most;
            }
            (began, before) = (Instant::now(), now);
        }
        let all: usize = RUNNING.iter().map(|count| count.load(SeqCst)).sum();
        if all == own.load(SeqCst) && all < limit {
            own.fetch_add(1, SeqCst);
            return Admitted(own);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// The idle and the total time of all processors. Waiting for the disk is not idle.
fn processor_times() -> (f64, f64) {
    let stat = std::fs::read_to_string("/proc/stat").unwrap();
    let times: Vec<f64> =
        stat.split_whitespace().skip(1).take(8).map(|it| it.parse().unwrap()).collect();
    // Work of a low priority gives way, unless the tests have one too.
    let gives_way = rustix::process::getpriority_process(None).is_ok_and(|nice| nice <= 0);
    (times[3] + if gives_way { times[1] } else { 0.0 }, times.iter().sum())
}
