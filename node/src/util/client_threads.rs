//! The threads that serve clients. Connections begin on the first; while a thread is busy, its
//! connections move to others ([`spread`]). A thread is started when it is first needed.
//!
//! Invariant: a connection is one task, and moves between two polls. It takes the lock of this module
//! once in [`WINDOW`], and never for a call. Its timers stay with the runtime that it has left, and
//! would panic after the end of that. So no runtime ends before all have stopped running tasks.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::poll_times::PollTimes;
use super::runtime::Runtime;
use super::{per_thread, spread, turns};

/// Loads are measured over this time.
const WINDOW: Duration = Duration::from_millis(100);
/// A thread that has measured nothing for so long is idle.
const STALE: Duration = Duration::from_millis(300);
/// The share that is expected of a new connection: a TLS handshake in one window.
const SHARE_OF_NEW: f32 = 0.01;

/// Like [`spread::target`].
type Rule = fn(&[f32], usize, f32) -> Option<usize>;

/// The threads. They end when this is dropped.
pub struct ClientThreads {
    /// The runtime of the first thread.
    pub first: Handle,
    threads: Arc<Mutex<Threads>>,
}

/// Starts the tasks of connections.
#[derive(Clone)]
pub struct Spawner(Weak<Mutex<Threads>>);

struct Threads {
    rule: Rule,
    polls: Arc<PollTimes>,
    runtimes: Vec<Option<Runtime>>,
    /// Each thread holds a sender while it runs tasks. Nothing is sent.
    running: (Sender<()>, Receiver<()>),
    loads: Vec<f32>,
    /// When each load was measured, and the CPU time of its thread then.
    measured: Vec<(Instant, Duration)>,
}

impl ClientThreads {
    /// Starts the first thread. `polls` gets the durations of the polls on all of them.
    pub fn start(polls: Arc<PollTimes>) -> io::Result<Self> {
        Self::with_rule(per_thread::count(), spread::target, polls)
    }

    fn with_rule(count: usize, rule: Rule, polls: Arc<PollTimes>) -> io::Result<Self> {
        let mut threads = Threads {
            rule,
            polls,
            runtimes: (0..count).map(|_| None).collect(),
            running: crossbeam_channel::bounded(0),
            loads: vec![0.0; count],
            measured: vec![(Instant::now(), Duration::ZERO); count],
        };
        Ok(Self { first: threads.runtime(0)?, threads: Arc::new(Mutex::new(threads)) })
    }

    pub fn spawner(&self) -> Spawner {
        Spawner(Arc::downgrade(&self.threads))
    }
}

impl Threads {
    fn runtime(&mut self, number: usize) -> io::Result<Handle> {
        if let Some(runtime) = &self.runtimes[number] {
            return Ok(runtime.handle.clone());
        }
        let (polls, (running, all_running)) = (self.polls.clone(), self.running.clone());
        let around = move |run: Box<dyn FnOnce() + '_>| {
            per_thread::set_number(number);
            turns::measure(polls);
            run();
            drop(running);
            let _ = all_running.recv();
        };
        let runtime = Runtime::start("clients", Box::new(around))?;
        self.measured[number].0 = Instant::now();
        Ok(self.runtimes[number].insert(runtime).handle.clone())
    }

    /// Measures the load of the calling thread, unless that was done just now.
    fn measure(&mut self, own: usize, now: Instant) {
        let (then, before) = self.measured[own];
        let length = now.saturating_duration_since(then);
        if length < WINDOW {
            return;
        }
        let cpu_time = turns::cpu_time().unwrap_or_default();
        self.measured[own] = (now, cpu_time);
        self.loads[own] = cpu_time.saturating_sub(before).div_duration_f32(length);
        for (load, (then, _)) in self.loads.iter_mut().zip(&self.measured) {
            if now.saturating_duration_since(*then) > STALE {
                *load = 0.0;
            }
        }
    }

    /// The thread to which a connection of the calling thread moves, if any.
    fn target(&mut self, from: usize, share: f32, now: Instant) -> Option<(usize, Handle)> {
        self.measure(from, now);
        let to = (self.rule)(&self.loads, from, share)?;
        // Without a further thread the connection is still served.
        let runtime = self.runtime(to).ok()?;
        self.loads[from] -= share;
        self.loads[to] += share;
        Some((to, runtime))
    }
}

impl Spawner {
    /// Starts the task of a connection that the first thread has accepted.
    pub fn spawn(&self, connection: BoxFuture<'static, ()>) {
        match self.target(0, SHARE_OF_NEW, Instant::now()) {
            Some(to) => self.clone().move_to(to, connection),
            None => self.clone().run(0, connection),
        }
    }

    fn target(&self, from: usize, share: f32, now: Instant) -> Option<(usize, Handle)> {
        self.0.upgrade()?.lock().target(from, share, now)
    }

    fn move_to(self, (number, runtime): (usize, Handle), connection: BoxFuture<'static, ()>) {
        let _entered = runtime.enter();
        self.run(number, connection);
    }

    /// Runs a connection on the current runtime until it ends or moves.
    fn run(self, number: usize, connection: BoxFuture<'static, ()>) {
        let mut connection = Some(connection);
        let (mut since, mut busy) = (Instant::now(), Duration::ZERO);
        let task = poll_fn(move |context| {
            let began = Instant::now();
            if connection.as_mut().is_none_or(|it| it.as_mut().poll(context).is_ready()) {
                return Poll::Ready(());
            }
            let now = Instant::now();
            busy += now - began;
            if now - since < WINDOW {
                return Poll::Pending;
            }
            let share = std::mem::take(&mut busy).div_duration_f32(now - since);
            since = now;
            self.measure_or_move(number, share, now, &mut connection)
        });
        turns::spawn("connection", task);
    }

    /// Ready if the connection has moved.
    fn measure_or_move(
        &self,
        from: usize,
        share: f32,
        now: Instant,
        connection: &mut Option<BoxFuture<'static, ()>>,
    ) -> Poll<()> {
        let Some(to) = self.target(from, share, now) else { return Poll::Pending };
        if let Some(connection) = connection.take() {
            self.clone().move_to(to, connection);
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use net::{Connection, Socket};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixStream;

    use super::*;

    /// The first thread is blocked while the connection is on the second. So the echo goes on only if the
    /// socket has moved with its task.
    #[tokio::test]
    async fn a_connection_moves_with_its_socket_and_loses_no_byte() {
        let moves_once: Rule = |_, from, share| (from == 0 && share != SHARE_OF_NEW).then_some(1);
        let threads = ClientThreads::with_rule(2, moves_once, Arc::default()).unwrap();
        let (near, far) = std::os::unix::net::UnixStream::pair().unwrap();
        let register = |socket: std::os::unix::net::UnixStream| {
            socket.set_nonblocking(true).unwrap();
            UnixStream::from_std(socket).unwrap()
        };
        let (spawner, seen) = (threads.spawner(), Arc::new(Mutex::new(HashSet::new())));
        let seeing = seen.clone();
        threads.first.spawn(async move {
            let far = Connection::plain(Socket::Unix(register(far)));
            let mut far = far.following_its_task(std::thread::current().id());
            spawner.spawn(Box::pin(async move {
                while let Ok(number) = far.read_u64().await {
                    seeing.lock().insert(std::thread::current().id());
                    far.write_u64(number).await.unwrap();
                }
            }));
        });
        let (mut near, mut number) = (register(near), 0);
        let mut echo = async || {
            number += 1;
            near.write_u64(number).await.unwrap();
            assert_eq!(near.read_u64().await.unwrap(), number);
        };
        while seen.lock().len() < 2 {
            echo().await;
        }
        let (blocks, blocked) = crossbeam_channel::bounded(0);
        threads.first.spawn(async move { (blocks.send(()), blocks.send(())) });
        blocked.recv().unwrap();
        for _ in 0..100 {
            echo().await;
        }
    }

    #[test]
    fn a_timer_of_the_first_thread_works_while_another_thread_ends_its_last_poll() {
        let threads = ClientThreads::with_rule(2, |_, _, _| Some(1), Arc::default()).unwrap();
        let (first_runs, first_has_ended) = crossbeam_channel::bounded::<()>(0);
        threads.first.spawn(async move { (first_runs, std::future::pending::<()>().await) });
        let (entered, (steps, step)) = (threads.first.enter(), crossbeam_channel::bounded(0));
        let timer = tokio::time::sleep(Duration::from_secs(1000));
        threads.spawner().spawn(Box::pin(async move {
            steps.send(()).unwrap();
            let _ = first_has_ended.recv_timeout(WINDOW);
            assert!(futures::FutureExt::now_or_never(timer).is_none());
            steps.send(()).unwrap();
        }));
        step.recv().unwrap();
        drop(entered);
        drop(threads);
        step.recv().unwrap();
    }
}
