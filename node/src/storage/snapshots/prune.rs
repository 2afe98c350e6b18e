//! Removes old snapshots, and the record files that only they had.
//!
//! # Invariant
//! Nothing is removed unless the snapshot that replaces it can be read.

use std::sync::atomic::Ordering;

use super::{Error, Place, Snapshots};
use crate::storage::disk::{self, Job, Throttle};
use crate::storage::snapshot_file;
use crate::storage::store::Store;

/// An old snapshot with its own records is kept up to this size, as long as the log continues it.
/// The two are a copy of all data that shares no file with the store.
const SPARE_BYTES_MAX: u64 = 1 << 20;
/// More than light writes add to log and store during a throttled removal.
const FREE_BYTES_MIN: u64 = 2 << 30;

impl Snapshots {
    /// Removes what is older than `newest`, a snapshot with a durable marker in the log. `log_first`
    /// is the first index in the log. Returns false if something was in use, and is left.
    pub fn prune(
        &self,
        newest: Place,
        log_first: u64,
        throttle: &mut Throttle,
    ) -> Result<bool, Error> {
        let written = self.written.load(Ordering::SeqCst);
        let mut needed = self.open(newest)?.contents()?.files;
        let mut is_done = true;
        for place in self.places()?.into_iter().filter(|place| *place != newest) {
            let stays = place > newest || self.is_spare(place, log_first);
            if stays || !self.remove_unless_open(place)? {
                is_done &= stays;
                match self.open(place).and_then(|mut snapshot| snapshot.contents()) {
                    Ok(contents) => needed.extend(contents.files),
                    Err(error) if error.is_damage() => {}
                    Err(error) => return Err(error),
                }
            }
        }
        // The lock keeps a new snapshot from beginning while files lose their ids.
        let users = self.users.lock();
        if users.contains(&None) || self.written.load(Ordering::SeqCst) != written {
            return Ok(false);
        }
        let retired = self.files.retire_all_except(&needed)?;
        drop(users);
        throttle.resume();
        retired.remove(throttle)?;
        Ok(is_done)
    }

    /// The throttle for [`Snapshots::prune`]. It is slow only if the disk has room for the writes during it,
    /// and for a backup.
    pub fn prune_throttle(&self, store: &Store) -> Throttle {
        let needed = FREE_BYTES_MIN + 2 * store.logical_bytes();
        match disk::free_bytes(&self.dir) {
            Ok(free) if free >= needed => store.throttle(Job::REMOVAL),
            _ => Throttle::off(),
        }
    }

    /// Removes what an interrupted transfer has left with a member that has no data yet.
    pub fn remove_unnamed_files(&self) -> Result<(), Error> {
        Ok(self.files.remove_all_except(&Default::default())?)
    }

    /// Removes what a rebuild of `store` has left behind, except for the last copy of anything.
    pub fn remove_leftovers_of(&self, store: &Store) -> Result<(), Error> {
        Ok(store.remove_leftovers(&self.files.ids()?)?)
    }

    fn is_spare(&self, place: Place, log_first: u64) -> bool {
        let path = snapshot_file::path(&self.dir, place.0, place.1);
        place.0 + 1 >= log_first
            && disk::size(&path).is_ok_and(|size| size <= SPARE_BYTES_MAX)
            && self.open(place).is_ok_and(|snapshot| snapshot.holds_records())
    }

    fn remove_unless_open(&self, place: Place) -> Result<bool, Error> {
        let users = self.users.lock();
        let is_open = users.contains(&Some(place));
        if !is_open {
            snapshot_file::remove(&self.dir, &[snapshot_file::path(&self.dir, place.0, place.1)])?;
        }
        Ok(!is_open)
    }
}
