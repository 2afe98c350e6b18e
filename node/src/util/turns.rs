//! Cooperative scheduling on a thread of the clients: a *turn* is one poll of a task, which should end
//! after 100 µs.
//!
//! tokio switches tasks only between polls, so a poll that takes a second delays all clients of its
//! thread by a second. Therefore:
//! - tasks on these threads are started with [`spawn`], which measures their polls;
//! - loops whose length depends on a request check [`is_over`] or await [`pause`] in each step.
//!
//! Polls are measured only on a thread that called [`measure`]. `is_over` and `pause` work in every
//! task started with [`spawn`].

use std::cell::{Cell, OnceCell};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use nix::time::ClockId;
use tokio::task::JoinHandle;

use super::poll_times::PollTimes;

/// Target length of a turn.
const TURN: Duration = Duration::from_micros(100);
/// The first steps of a turn do not read the clock: most turns have no more steps.
const FREE_STEPS: u32 = 3;
/// Longer polls are logged.
const SLOW_POLL: Duration = Duration::from_millis(100);
/// The thread's CPU time is cached for this long, which bounds the error of the logged value.
const CPU_TIME_AGE: Duration = Duration::from_millis(25);

thread_local! {
    static TIMES: OnceCell<Arc<PollTimes>> = const { OnceCell::new() };
    static LENGTH: Cell<Duration> = const { Cell::new(TURN) };
    static STEPS: Cell<u32> = const { Cell::new(0) };
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
    static WORK: Cell<&'static str> = const { Cell::new("") };
    static CPU_TIME: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// Enables the measurement of polls on the current thread.
pub fn measure(times: Arc<PollTimes>) {
    TIMES.with(|known| _ = known.set(times));
}

/// Changes the length of the turns on the current thread.
pub fn set_length(length: Duration) {
    LENGTH.set(length);
}

/// Starts a task whose polls are measured; `task` names it in the log.
pub fn spawn<F>(task: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(task, Box::pin(future))
}

fn spawn_boxed<T: Send + 'static>(
    task: &'static str,
    mut future: BoxFuture<'static, T>,
) -> JoinHandle<T> {
    tokio::spawn(poll_fn(move |context| {
        begin();
        let Some(times) = TIMES.with(|times| times.get().cloned()) else {
            return future.as_mut().poll(context);
        };
        set_work("");
        let began = Instant::now();
        times.begin(began);
        let cpu_time = cpu_time_at(began);
        let outcome = future.as_mut().poll(context);
        let now = Instant::now();
        let took = now.duration_since(began);
        times.observe(now, took);
        if took > SLOW_POLL {
            report(task, took, cpu_time);
        }
        outcome
    }))
}

fn report(task: &str, took: Duration, before: Option<Duration>) {
    let cpu_time = cpu_time().zip(before).map(|(now, before)| now.saturating_sub(before));
    tracing::warn!(
        task,
        last_work = WORK.get(),
        took_ms = took.as_millis() as u64,
        // Less than `took_ms` if the thread waited for a lock or for a CPU.
        cpu_ms = cpu_time.unwrap_or(took).as_millis() as u64,
        "one task occupied a thread of the clients"
    );
}

/// Names the current operation for the log of slow polls.
pub fn set_work(name: &'static str) {
    WORK.set(name);
}

/// The current operation, as set by [`set_work`].
pub fn work() -> &'static str {
    WORK.get()
}

/// Starts a new turn.
pub fn begin() {
    STEPS.set(0);
    BEGAN.set(None);
}

/// Whether the turn is used up and the task should yield. Call once before each step of a loop.
pub fn is_over() -> bool {
    let steps = STEPS.get().saturating_add(1);
    STEPS.set(steps);
    if steps <= FREE_STEPS {
        return false;
    }
    let now = Instant::now();
    match BEGAN.get() {
        Some(began) => now.duration_since(began) >= LENGTH.get(),
        None => {
            BEGAN.set(Some(now));
            false
        }
    }
}

/// Yields to other tasks if the turn is used up.
pub async fn pause() {
    let mut waited = false;
    poll_fn(|context| {
        if waited || !is_over() {
            return Poll::Ready(());
        }
        waited = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

/// The thread's CPU time, at most [`CPU_TIME_AGE`] older than `now`.
fn cpu_time_at(now: Instant) -> Option<Duration> {
    if let Some((read, time)) = CPU_TIME.get()
        && now.duration_since(read) < CPU_TIME_AGE
    {
        return Some(time);
    }
    let time = cpu_time()?;
    CPU_TIME.set(Some((now, time)));
    Some(time)
}

/// The CPU time of this thread, where the kernel reports it.
pub fn cpu_time() -> Option<Duration> {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().ok().map(Duration::from)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_long_loop_that_pauses_lets_other_tasks_run() {
        let times = Arc::<PollTimes>::default();
        measure(times.clone());
        let steps = Arc::new(AtomicUsize::new(0));
        let counted = steps.clone();
        let busy = spawn("busy", async move {
            loop {
                counted.fetch_add(1, Ordering::Relaxed);
                pause().await;
            }
        });
        // Would never return if the loop did not pause.
        for _ in 0..3 {
            tokio::task::yield_now().await;
        }
        busy.abort();
        assert!(steps.load(Ordering::Relaxed) > FREE_STEPS as usize);
        assert!(times.longest(Instant::now()) >= TURN);
    }
}
