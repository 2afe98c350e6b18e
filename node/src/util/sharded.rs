//! A read-write lock whose readers on different client threads take different locks.
//!
//! Each shard has a pointer to the value. A writer locks all shards and takes their pointers, so it
//! has the only one. crossbeam's `ShardedLock` has eight shards, and a busy writer can starve its readers.
//!
//! Invariant: a shard that no writer has locked has a pointer. Writers lock the shards in one order.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use smallvec::SmallVec;

use super::per_thread::PerThread;

type Shard<T> = Option<Arc<T>>;
type Locked<'a, T> = SmallVec<[RwLockWriteGuard<'a, Shard<T>>; 4]>;

const HAS_POINTER: &str = "a writer puts the pointers back";

/// The lock, with its value.
pub struct Sharded<T>(PerThread<RwLock<Shard<T>>>);

/// The right to change the value.
pub struct WriteGuard<'a, T> {
    /// Only the first has a pointer.
    shards: Locked<'a, T>,
}

impl<T> Sharded<T> {
    pub fn new(value: T) -> Self {
        let value = Arc::new(value);
        Self(PerThread::new(|| RwLock::new(Some(value.clone()))))
    }

    /// Waits until there is no writer. A thread that reads already must not call it.
    pub fn read(&self) -> MappedRwLockReadGuard<'_, T> {
        RwLockReadGuard::map(self.0.own().read(), |shard| shard.as_deref().expect(HAS_POINTER))
    }

    /// Waits until there is no reader and no writer.
    pub fn write(&self) -> WriteGuard<'_, T> {
        WriteGuard::new(self.0.all().map(RwLock::write).collect())
    }

    /// `None` if there is a reader or a writer.
    pub fn try_write(&self) -> Option<WriteGuard<'_, T>> {
        self.0.all().map(RwLock::try_write).collect::<Option<_>>().map(WriteGuard::new)
    }

    pub fn into_inner(self) -> T {
        let value = self.write().shards[0].take();
        drop(self);
        value.and_then(Arc::into_inner).expect(HAS_POINTER)
    }
}

impl<'a, T> WriteGuard<'a, T> {
    fn new(mut shards: Locked<'a, T>) -> Self {
        shards[1..].iter_mut().for_each(|shard| **shard = None);
        Self { shards }
    }
}

impl<T> Deref for WriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.shards[0].as_deref().expect(HAS_POINTER)
    }
}

impl<T> DerefMut for WriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.shards[0].as_mut().and_then(Arc::get_mut).expect("a writer has the only pointer")
    }
}

impl<T> Drop for WriteGuard<'_, T> {
    fn drop(&mut self) {
        if let [first, others @ ..] = &mut self.shards[..] {
            others.iter_mut().for_each(|shard| shard.clone_from(first));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::per_thread;

    #[test]
    fn readers_of_all_shards_see_whole_writes_and_exclude_writers() {
        let (pair, threads) = (Sharded::new((0, 0)), per_thread::count());
        std::thread::scope(|scope| {
            for number in 0..threads {
                let pair = &pair;
                scope.spawn(move || {
                    per_thread::set_number(number);
                    for _ in 0..1000 {
                        let mut writing = pair.write();
                        writing.0 += 1;
                        writing.1 += 1;
                        drop(writing);
                        let reading = pair.read();
                        assert!(reading.0 == reading.1 && pair.try_write().is_none());
                    }
                });
            }
        });
        assert!(pair.try_write().is_some());
        assert_eq!(pair.into_inner(), (1000 * threads, 1000 * threads));
    }
}
