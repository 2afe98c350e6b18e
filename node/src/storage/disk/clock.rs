//! The clock of work on a disk: real time, or in tests the virtual time of a simulated disk.
//!
//! # Invariant
//! As for file operations, the path alone decides. Work on a simulated disk never sleeps.

use std::path::Path;
use std::time::{Duration, Instant};

#[derive(Clone, Debug)]
pub(crate) enum Clock {
    Real,
    #[cfg(test)]
    Virtual(std::sync::Arc<parking_lot::Mutex<Instant>>),
}

impl Clock {
    /// The clock of the disk that has this path.
    pub(crate) fn of(_path: &Path) -> Self {
        #[cfg(test)]
        if let Some(disk) = super::simulated::disk_of(_path) {
            return disk.lock().clock.clone();
        }
        Self::Real
    }

    pub(crate) fn now(&self) -> Instant {
        match self {
            Self::Real => Instant::now(),
            #[cfg(test)]
            Self::Virtual(now) => *now.lock(),
        }
    }

    pub(crate) fn sleep(&self, time: Duration) {
        match self {
            Self::Real => std::thread::sleep(time),
            #[cfg(test)]
            Self::Virtual(now) => *now.lock() += time,
        }
    }
}
