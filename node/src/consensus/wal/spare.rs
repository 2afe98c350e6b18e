//! Prepares the next segment in the background, and disposes of old ones.
//!
//! Filling 64 MiB with zeros takes a tenth of a second or more, and the writer must not wait for
//! it. A background thread prepares the first file of zeros when the log has grown a bit, so that a
//! member that hardly writes costs nothing. From then on it prepares the next file as soon as one
//! is taken, slowly until the active segment is half full. It also removes segments that a snapshot
//! has made obsolete. It keeps one of them to overwrite later, so that the file system need not
//! allocate new space.
//!
//! # Invariant
//! A retired segment is renamed, and the directory synced, *before* any of its bytes change.
//! Otherwise a crash could restore the name of a half-zeroed file. Segments are retired oldest
//! first, each durably before the next, so the remaining ones are always a sequence without gaps.
//!
//! If no file can be prepared because the disk is full, that is not an error of the log yet. A
//! warning is logged, and the preparation is repeated every second while the current segment has
//! space left.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::segment::{ZeroedFile, sync_directory};
use super::zeros::Zeros;
use super::{WalError, WalOptions};
use crate::storage::disk::{self, Clock, File, Job, Throttle};

/// Number of retired segments to keep for reuse.
const REUSABLE_MAX: usize = 1;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The interface to the background thread.
#[derive(Debug)]
pub(super) struct Spares {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// On a simulated disk, the worker has no thread.
    #[cfg(test)]
    stepped: Option<Mutex<Worker>>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<SpareState>,
    changed: Condvar,
    stop: AtomicBool,
    /// No file is needed soon.
    has_time: AtomicBool,
    /// Set once [`SpareState::failure`] is set.
    failed: AtomicBool,
}

#[derive(Debug, Default)]
struct SpareState {
    /// Whether files are to be prepared. Never reset.
    wanted: bool,
    zeros: Zeros,
    retired: VecDeque<PathBuf>,
    ready: Option<Result<ZeroedFile, WalError>>,
    failure: Option<WalError>,
}

enum Task {
    Retire(PathBuf),
    Prepare,
    Stop,
}

impl Spares {
    pub(super) fn start(dir: &Path, options: WalOptions) -> Result<Self, WalError> {
        let shared = Arc::new(Shared::default());
        let worker = Worker {
            dir: dir.to_owned(),
            options,
            shared: Arc::clone(&shared),
            reusable: Vec::new(),
            made: 0,
        };
        #[cfg(test)]
        if disk::is_simulated(dir) {
            return Ok(Self { shared, thread: None, stepped: Some(Mutex::new(worker)) });
        }
        let thread = std::thread::Builder::new()
            .name("wal-spare".into())
            .spawn(|| worker.run())
            .map_err(WalError::io("start the thread that prepares segments in", dir))?;
        Ok(Self {
            shared,
            thread: Some(thread),
            #[cfg(test)]
            stepped: None,
        })
    }

    /// Does the next task of a worker without a thread. Returns false if there is none.
    #[cfg(test)]
    pub(super) fn step(&self) -> bool {
        let Some(worker) = &self.stepped else { return false };
        let mut state = self.shared.state.lock();
        let prepares = state.wanted && !matches!(state.ready, Some(Ok(_)));
        let task = state.retired.pop_front().map(Task::Retire);
        drop(state);
        task.or(prepares.then_some(Task::Prepare)).is_some_and(|it| worker.lock().perform(it))
    }

    /// Starts the preparation of the first file.
    pub(super) fn start_preparing(&self, zeros: Zeros) {
        let mut state = self.shared.state.lock();
        if !state.wanted {
            (state.wanted, state.zeros) = (true, zeros);
        }
        self.shared.changed.notify_all();
    }

    /// Says whether files can be prepared and removed slowly.
    pub(super) fn set_has_time(&self, has_time: bool) {
        self.shared.has_time.store(has_time, Ordering::Relaxed);
    }

    /// Returns the prepared file; waits for it if necessary. `next` applies to the file after it.
    pub(super) fn take(&self, next: Zeros) -> Result<ZeroedFile, WalError> {
        self.set_has_time(false);
        self.start_preparing(next);
        #[cfg(test)]
        while self.shared.state.lock().ready.is_none() && self.step() {}
        let mut state = self.shared.state.lock();
        loop {
            if let Some(ready) = state.ready.take() {
                state.zeros = next;
                self.set_has_time(ready.is_ok());
                self.shared.changed.notify_all();
                return ready;
            }
            self.shared.changed.wait(&mut state);
        }
    }

    /// Hands over a segment that is no longer needed.
    pub(super) fn retire(&self, path: PathBuf) {
        self.shared.state.lock().retired.push_back(path);
        self.shared.changed.notify_all();
    }

    /// The error of the last attempt to prepare a file, until an attempt succeeds.
    #[cfg(test)]
    pub(super) fn preparation_error(&self) -> Option<String> {
        match &self.shared.state.lock().ready {
            Some(Err(error)) => Some(error.to_string()),
            _ => None,
        }
    }

    /// Returns an error once after a segment could not be retired. Otherwise it costs one atomic
    /// load.
    pub(super) fn check(&self) -> Result<(), WalError> {
        if !self.shared.failed.load(Ordering::Acquire) {
            return Ok(());
        }
        self.shared.state.lock().failure.take().map_or(Ok(()), Err)
    }
}

impl Drop for Spares {
    /// Waits until the retired segments are disposed of. An unfinished preparation is abandoned.
    fn drop(&mut self) {
        {
            // Set under the lock. Otherwise the thread could miss the change between checking and
            // waiting.
            let _state = self.shared.state.lock();
            self.shared.stop.store(true, Ordering::Relaxed);
        }
        self.shared.changed.notify_all();
        #[cfg(test)]
        if let Some(worker) = self.stepped.take() {
            worker.into_inner().run();
        }
        if let Some(thread) = self.thread.take() {
            // The thread does not panic, and there would be no remedy if it did.
            let _ = thread.join();
        }
    }
}

#[derive(Debug)]
struct Worker {
    dir: PathBuf,
    options: WalOptions,
    shared: Arc<Shared>,
    /// Retired segments, renamed to temporary names that recovery removes.
    reusable: Vec<PathBuf>,
    /// Counter for temporary names.
    made: u64,
}

impl Worker {
    fn run(mut self) {
        while self.perform(self.next_task()) {}
        self.remove_leftovers();
    }

    /// Returns whether to go on.
    fn perform(&mut self, task: Task) -> bool {
        match task {
            Task::Retire(path) => {
                if let Err(error) = self.retire(&path) {
                    self.shared.state.lock().failure = Some(error);
                    self.shared.failed.store(true, Ordering::Release);
                }
            }
            Task::Prepare => self.prepare(),
            Task::Stop => return false,
        }
        true
    }

    fn next_task(&self) -> Task {
        let mut state = self.shared.state.lock();
        loop {
            if let Some(path) = state.retired.pop_front() {
                return Task::Retire(path);
            }
            if self.shared.stop.load(Ordering::Relaxed) {
                return Task::Stop;
            }
            match &state.ready {
                None if state.wanted => return Task::Prepare,
                None | Some(Ok(_)) => self.shared.changed.wait(&mut state),
                Some(Err(_)) => {
                    let waited = self.shared.changed.wait_for(&mut state, RETRY_AFTER);
                    if waited.timed_out() {
                        return Task::Prepare;
                    }
                }
            }
        }
    }

    fn prepare(&mut self) {
        let path = self.reusable.pop().unwrap_or_else(|| self.temporary_name());
        let zeros = self.shared.state.lock().zeros;
        let zeroed = ZeroedFile::prepare(
            path.clone(),
            self.options,
            zeros,
            &mut self.throttle(),
            &self.shared.stop,
        );
        let mut state = self.shared.state.lock();
        if let Err(error) = &zeroed {
            // The incomplete file may occupy the space that is missing.
            let _ = disk::remove_file(&path);
            if self.shared.stop.load(Ordering::Relaxed) {
                return;
            }
            if state.ready.is_none() {
                tracing::warn!(
                    %error,
                    "the log's next segment cannot be prepared: free some disk space before the current one is full"
                );
            }
        }
        state.ready = Some(zeroed);
        drop(state);
        self.shared.changed.notify_all();
    }

    fn retire(&mut self, path: &Path) -> Result<(), WalError> {
        let size = disk::size(path).map_err(WalError::io("look at", path))?;
        let retired = self.temporary_name();
        disk::rename(path, &retired).map_err(WalError::io("rename", path))?;
        sync_directory(&self.dir, self.options)?;
        if self.reusable.len() < REUSABLE_MAX && size == self.options.segment_bytes {
            self.reusable.push(retired);
            return Ok(());
        }
        // If this fails, the removal frees the space at once.
        let _ = File::open_rw(&retired).and_then(|file| file.empty(&mut self.throttle()));
        disk::remove_file(&retired).map_err(WalError::io("remove", &retired))
    }

    fn throttle(&self) -> Throttle {
        let shared = self.shared.clone();
        Throttle::new(Job::SEGMENT, Clock::of(&self.dir), move || {
            shared.has_time.load(Ordering::Relaxed) && !shared.stop.load(Ordering::Relaxed)
        })
    }

    fn temporary_name(&mut self) -> PathBuf {
        self.made += 1;
        self.dir.join(format!("spare-{}.tmp", self.made))
    }

    /// Optional: recovery removes these files too.
    fn remove_leftovers(&mut self) {
        let ready = self.shared.state.lock().ready.take();
        let zeroed = ready.and_then(Result::ok).map(|zeroed| zeroed.path);
        for path in self.reusable.drain(..).chain(zeroed) {
            let _ = disk::remove_file(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preparation_that_a_stop_interrupts_is_no_failure() {
        let (home, shared) = (tempfile::tempdir().unwrap(), Arc::<Shared>::default());
        shared.stop.store(true, Ordering::Relaxed);
        let (dir, options) = (home.path().to_owned(), WalOptions::default());
        Worker { dir, options, shared: shared.clone(), reusable: Vec::new(), made: 0 }.prepare();
        assert!(shared.state.lock().ready.is_none());
        assert_eq!(disk::list(home.path()).unwrap().len(), 0);
    }
}
