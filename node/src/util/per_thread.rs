//! One value for each thread that may serve clients, so that these threads write to no common memory.
//!
//! Invariant: a thread always gets the same value. All other threads share that of the first.

use std::cell::Cell;
use std::sync::LazyLock;

/// Each write of the state locks a shard for every thread.
const THREADS_MAX: usize = 32;

thread_local! {
    static NUMBER: Cell<usize> = const { Cell::new(0) };
}

/// How many threads may serve clients: one for each processor that this process may use.
pub fn count() -> usize {
    static COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    (*COUNT).min(THREADS_MAX)
}

/// Makes the calling thread the client thread with this number.
pub fn set_number(number: usize) {
    NUMBER.set(number);
}

/// The values; see the module's documentation.
#[derive(Debug)]
pub struct PerThread<T>(Box<[Padded<T>]>);

/// Processors fetch cache lines in pairs.
#[derive(Debug)]
#[repr(align(128))]
struct Padded<T>(T);

impl<T> PerThread<T> {
    /// Calls `make` for each thread.
    pub fn new(mut make: impl FnMut() -> T) -> Self {
        Self((0..count()).map(|_| Padded(make())).collect())
    }

    /// The value of the calling thread.
    pub fn own(&self) -> &T {
        &self.0.get(NUMBER.get()).unwrap_or(&self.0[0]).0
    }

    /// The values of all threads, always in the same order.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|padded| &padded.0)
    }
}

impl<T: Default> Default for PerThread<T> {
    fn default() -> Self {
        Self::new(T::default)
    }
}
