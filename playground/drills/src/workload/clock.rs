//! A clock that counts only the time in which the machine ran this program and the processes it
//! watches.
//!
//! Time is lost while a thread of theirs waits for a processor or for the disk, which only Linux shows, and
//! while this program is suspended. A process that sleeps, hangs or was paused loses no time.
//!
//! # Invariant
//! Every wait ends: on a machine that is too slow, after four times its length and [`PATIENCE`].

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use history::record::Nanos;
use os::usage::Thread;
use parking_lot::Mutex;

use super::LostTime;

/// Interval between two measurements.
const TICK: Duration = Duration::from_millis(100);
/// Threads wait this long in a tick on an idle machine too.
const USUAL: Duration = Duration::from_millis(20);
/// Added to the longest time that a wait may take on the wall clock.
const PATIENCE: Duration = Duration::from_secs(20);

/// Clones refer to the same clock. The default measures nothing, and is the wall clock.
#[derive(Clone, Debug, Default)]
pub struct Clock(Option<Arc<Mutex<Measured>>>);

#[derive(Debug)]
struct Measured {
    origin: Instant,
    /// The last measurement.
    at: Instant,
    lost: LostTime,
    /// The part of it in which a whole process did not run.
    stood: LostTime,
    processes: BTreeSet<u32>,
}

impl Measured {
    fn new(origin: Instant) -> Self {
        let processes = BTreeSet::from([std::process::id()]);
        Self {
            origin,
            at: origin,
            lost: LostTime::default(),
            stood: LostTime::default(),
            processes,
        }
    }

    fn nanos(&self, at: Instant) -> Nanos {
        at.saturating_duration_since(self.origin).as_nanos() as Nanos
    }

    /// Notes that a thread and a whole process have just waited this long, and the time by which the
    /// measurement is late.
    fn lose(&mut self, thread: Duration, process: Duration) {
        let now = Instant::now();
        let (end, late) = (self.nanos(now), now.saturating_duration_since(self.at + TICK));
        for (spans, waited) in [(&mut self.lost, thread), (&mut self.stood, process)] {
            let waited = waited.max(late);
            if waited > USUAL {
                spans.add(end.saturating_sub(waited.as_nanos() as Nanos)..end);
            }
        }
    }
}

impl Clock {
    /// Starts to measure, until the last clone is dropped.
    pub fn start() -> Self {
        let measured = Arc::new(Mutex::new(Measured::new(Instant::now())));
        let weak = Arc::downgrade(&measured);
        let thread = std::thread::Builder::new().name("clock".into()).spawn(move || measure(&weak));
        Self(thread.is_ok().then_some(measured))
    }

    /// Also counts the waits of this process and of its parent, while they exist.
    pub fn watch(&self, pid: u32) {
        let Some(measured) = &self.0 else { return };
        if measured.lock().processes.insert(pid) {
            measured.lock().processes.extend(os::process_tree::parent(pid));
        }
    }

    fn read<T: Default>(&self, look: impl FnOnce(&Measured) -> T) -> T {
        self.0.as_ref().map_or_else(T::default, |measured| {
            let mut measured = measured.lock();
            // After a suspension, the caller may run before the thread that measures.
            measured.lose(Duration::ZERO, Duration::ZERO);
            look(&measured)
        })
    }

    /// All lost time, in nanoseconds after `origin`.
    pub fn lost_time(&self, origin: Instant) -> LostTime {
        self.read(|it| it.lost.since(it.nanos(origin)))
    }

    /// The long times in which a process did not run at all. In the rest of the lost time, the timers
    /// of nodes went on.
    pub fn standstills(&self, origin: Instant) -> LostTime {
        self.read(|it| it.stood.standstills().since(it.nanos(origin)))
    }

    /// How much time was lost since then.
    pub fn lost(&self, since: Instant) -> Duration {
        Duration::from_nanos(self.read(|it| it.lost.within(it.nanos(since), Nanos::MAX)))
    }

    /// How much time has counted since then.
    pub fn elapsed(&self, since: Instant) -> Duration {
        since.elapsed().saturating_sub(self.lost(since))
    }

    /// Whether a time limit has ended, or the machine is too slow to wait for that.
    pub fn is_over(&self, since: Instant, limit: Duration) -> bool {
        left(limit, self.elapsed(since), since.elapsed()).is_zero()
    }

    /// Waits until this much time has counted; false if the machine was too slow for that.
    pub async fn sleep(&self, length: Duration) -> bool {
        let began = Instant::now();
        loop {
            // Lost time is noted afterwards, so a second reading may show less than the first.
            let counted = self.elapsed(began);
            match left(length, counted, began.elapsed()) {
                Duration::ZERO => return counted >= length,
                left => tokio::time::sleep(left).await,
            }
        }
    }

    /// The result of the work; `None` if the limit ends first.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            _ = self.sleep(limit) => None,
        }
    }
}

/// What is left of a limit, when `counted` of the time that has `passed` has counted.
fn left(limit: Duration, counted: Duration, passed: Duration) -> Duration {
    let longest = limit.saturating_mul(4).saturating_add(PATIENCE);
    limit.saturating_sub(counted).min(longest.saturating_sub(passed))
}

fn measure(measured: &Weak<Mutex<Measured>>) {
    let mut before: HashMap<Thread, ThreadTimes> = HashMap::new();
    while let Some(measured) = measured.upgrade() {
        let processes = measured.lock().processes.clone();
        let (mut now, mut thread, mut process) = (HashMap::new(), Duration::ZERO, Duration::ZERO);
        for pid in processes {
            let Some(threads) = Thread::all_of(pid) else {
                measured.lock().processes.remove(&pid);
                continue;
            };
            let (mut waited, mut has_run) = (Duration::ZERO, false);
            for task in threads {
                let Some(times) = ThreadTimes::read(&task) else { continue };
                let is_held = || task.wants_to_run();
                let since = |before: &ThreadTimes| times.waited_since(*before, is_held);
                waited = waited.max(before.get(&task).map(since).unwrap_or_default());
                has_run |= before.get(&task).is_none_or(|before| before.ran != times.ran);
                now.insert(task, times);
            }
            thread = thread.max(waited);
            if !has_run {
                process = process.max(waited);
            }
        }
        before = now;
        let mut locked = measured.lock();
        locked.lose(thread, process);
        locked.at = Instant::now();
        drop(locked);
        drop(measured);
        std::thread::sleep(TICK);
    }
}

/// How long a thread has run, and has waited for a processor.
#[derive(Clone, Copy, Debug)]
struct ThreadTimes {
    ran: Nanos,
    waited: Nanos,
}

impl ThreadTimes {
    fn read(thread: &Thread) -> Option<Self> {
        thread.ran_and_waited().map(|(ran, waited)| Self { ran, waited })
    }

    /// The kernel adds a wait for a processor when it ends, and none for the disk. So a thread
    /// that is held by either and has not run has lost the whole tick.
    fn waited_since(self, before: Self, is_held: impl FnOnce() -> bool) -> Duration {
        match self.ran == before.ran && is_held() {
            true => TICK + USUAL,
            false => Duration::from_nanos(self.waited.saturating_sub(before.waited)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock that began `age` ago and was measured for `measured` of that.
    fn suspended(age: u64, measured: u64) -> (Clock, Instant) {
        let origin = Instant::now() - Duration::from_secs(age);
        let at = origin + Duration::from_secs(measured) - TICK;
        let it = Measured { at, ..Measured::new(origin) };
        (Clock(Some(Arc::new(Mutex::new(it)))), origin)
    }

    #[test]
    fn time_in_which_the_program_was_suspended_does_not_count_against_a_limit() {
        let (clock, origin) = suspended(10, 2);
        assert_eq!(clock.elapsed(origin).as_secs_f64().round(), 2.0);
        assert!(clock.is_over(origin, Duration::from_secs(1)));
        assert!(!clock.is_over(origin, Duration::from_secs(5)));
        assert!(Clock::default().is_over(origin, Duration::from_secs(5)));
    }

    #[test]
    fn only_the_wait_of_a_whole_process_is_a_standstill() {
        let (origin, second) = (Instant::now() - Duration::from_secs(5), Duration::from_secs(1));
        for (process, standstill) in [(Duration::ZERO, 0), (second, 1)] {
            let mut it = Measured { at: origin + 60 * second, ..Measured::new(origin) };
            it.lose(second, process);
            let clock = Clock(Some(Arc::new(Mutex::new(it))));
            assert_eq!(clock.lost(origin), second);
            assert_eq!(clock.standstills(origin).within(0, Nanos::MAX), standstill * 1_000_000_000);
        }
    }

    #[test]
    fn a_wait_ends_on_a_machine_that_is_too_slow() {
        let (clock, origin) = suspended(41, 2);
        assert!(clock.is_over(origin, Duration::from_secs(5)));
    }

    #[test]
    fn a_thread_loses_time_only_while_it_wants_to_run() {
        let times = |ran, waited| ThreadTimes { ran, waited };
        assert_eq!(times(9, 70).waited_since(times(5, 30), || true).as_nanos(), 40);
        assert_eq!(times(5, 30).waited_since(times(5, 30), || false), Duration::ZERO);
        assert!(times(5, 30).waited_since(times(5, 30), || true) >= TICK);
        assert!(Thread::calling().wants_to_run());
    }
}
