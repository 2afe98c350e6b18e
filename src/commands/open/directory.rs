//! The private directory in which a snapshot file is restored to be shown.
//!
//! # Invariant
//! It is deleted before the process ends, also while a thread is still filling it. That of a killed
//! process is not locked any more, and is deleted by a later command.

use std::fs::File;
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use playground::dirs::{ClusterDirs, create_dir};
use playground::{Home, PlaygroundError, owner_session};

use crate::snapshot_file::free_bytes;

/// How long the previous file of this process may take to be closed.
const CLOSE_LIMIT: Duration = Duration::from_secs(30);
const CLOSE_INTERVAL: Duration = Duration::from_millis(50);
/// How long the end of the process waits for cancelled work.
const EXIT_LIMIT: Duration = Duration::from_secs(1);

struct Process {
    directory: Option<ClusterDirs>,
    is_ending: bool,
}

static PROCESS: Mutex<Process> = Mutex::new(Process { directory: None, is_ending: false });
static DELETED: Condvar = Condvar::new();

/// A locked directory, deleted when dropped.
pub struct Directory {
    pub dirs: ClusterDirs,
    _lock: File,
}

impl Directory {
    /// Creates the directory of this process.
    pub fn create(home: &Home) -> Result<Self, PlaygroundError> {
        delete_abandoned(home);
        // Held until the new directory is locked: without a lock it looks abandoned.
        let _creating = home.lock_ports()?;
        let dirs = home.opened(std::process::id());
        let started = Instant::now();
        let lock = loop {
            let mut process = PROCESS.lock().unwrap_or_else(PoisonError::into_inner);
            if process.is_ending || started.elapsed() > CLOSE_LIMIT {
                let text = "this process shows a file already".to_owned();
                return Err(PlaygroundError::Refused(text));
            }
            create_dir(dirs.path())?;
            if let Some(lock) = dirs.try_lock()? {
                process.directory = Some(dirs.clone());
                break lock;
            }
            // The previous file is being closed.
            drop(process);
            thread::sleep(CLOSE_INTERVAL);
        };
        let directory = Self { dirs, _lock: lock };
        owner_session::create_token(&directory.dirs)?;
        Ok(directory)
    }

    /// Refuses a file that the disk has no room for: it is stored as a snapshot and as a database.
    pub fn check_room(&self, size: u64) -> anyhow::Result<()> {
        let path = self.dirs.path();
        let (free, needed) = (free_bytes(path)?, size.saturating_mul(3));
        if free < needed {
            let show = |bytes: u64| text::size(i64::try_from(bytes).unwrap_or(i64::MAX));
            bail!(
                "{} has {} free, and this needs up to {}; set ETCD_TUI_HOME to a directory on a \
                 larger disk",
                path.display(),
                show(free),
                show(needed)
            );
        }
        Ok(())
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let mut process = PROCESS.lock().unwrap_or_else(PoisonError::into_inner);
        delete(&self.dirs);
        process.directory = None;
        DELETED.notify_all();
    }
}

/// For the end of the process. Cancelled work deletes its directory, unless it is in a long step.
pub fn delete_copies() {
    let mut process = PROCESS.lock().unwrap_or_else(PoisonError::into_inner);
    process.is_ending = true;
    let waited = DELETED.wait_timeout_while(process, EXIT_LIMIT, |it| it.directory.is_some());
    let (mut process, _) = waited.unwrap_or_else(PoisonError::into_inner);
    if let Some(dirs) = process.directory.take() {
        // A file that is created meanwhile keeps its directory from being deleted.
        for _ in 0..3 {
            delete(&dirs);
        }
    }
}

/// Deletes the directories of processes that were killed.
pub fn delete_abandoned(home: &Home) {
    let unlocked = |pid: &u32| !home.opened(*pid).is_locked();
    let pids: Vec<u32> = home.opened_pids().into_iter().filter(unlocked).collect();
    if pids.is_empty() {
        return;
    }
    let Ok(_no_one_creates) = home.lock_ports() else { return };
    for dirs in pids.into_iter().map(|pid| home.opened(pid)) {
        if let Ok(Some(_abandoned)) = dirs.try_lock() {
            delete(&dirs);
        }
    }
}

/// Deletes the directory with its socket. What cannot be deleted now is left to a later command.
fn delete(dirs: &ClusterDirs) {
    if let Ok(socket) = dirs.socket() {
        let _ = std::fs::remove_file(socket);
    }
    let _ = std::fs::remove_dir_all(dirs.path());
}
