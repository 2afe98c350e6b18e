//! Fault injection for one member: disk errors, slow syncs and a wrong clock (`--fault-file`).
//!
//! Real disk faults need root privileges, so the launcher requests simulated ones through a file.
//! The WAL then fails or delays its writes and syncs, and the wall clock is shifted. Without the
//! flag none of this code runs.
//!
//! # Files
//! - *PATH*: the requested faults, one `name=value` per line. The launcher replaces the file
//!   atomically; a missing file requests no faults.
//! - *PATH*`.applied`: the member's answer, the same text once the faults are in effect.
//! - *PATH*`.synced`: the end of the durable part of the WAL. After killing a member the launcher
//!   removes what follows, which simulates a power failure.
//!
//! The launcher itself truncates and corrupts files, while the member is stopped.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicI32, AtomicU64, Ordering},
    time::Duration,
};

mod request;

use request::FaultRequest;

use crate::util::wall_clock;

/// Interval at which the file is read.
const INTERVAL: Duration = Duration::from_millis(50);
/// Delays are slept in steps, so that a withdrawn fault ends soon.
const STEP_MS: u64 = 50;

/// The faults in effect for the disk of the WAL.
#[derive(Debug)]
pub struct DiskFaults {
    fsync_delay_ms: AtomicU64,
    /// The error number that every write fails with; 0 for none.
    write_error: AtomicI32,
    /// Held while a request is answered. A failed write ends the process, so it waits for this.
    answering: parking_lot::Mutex<()>,
    synced: File,
}

impl DiskFaults {
    fn new(synced: &Path) -> io::Result<Self> {
        Ok(Self {
            fsync_delay_ms: AtomicU64::new(0),
            write_error: AtomicI32::new(0),
            answering: parking_lot::Mutex::default(),
            synced: File::create(synced)?,
        })
    }

    /// Called before each write to the WAL; returns the injected error.
    pub(crate) fn before_write(&self) -> io::Result<()> {
        match self.write_error.load(Ordering::Acquire) {
            0 => Ok(()),
            number => {
                drop(self.answering.lock());
                Err(io::Error::from_raw_os_error(number))
            }
        }
    }

    /// Called before each sync of the WAL; sleeps for the injected delay.
    pub(crate) fn before_sync(&self) {
        let mut slept = 0;
        while let left @ 1.. = self.fsync_delay_ms.load(Ordering::Relaxed).saturating_sub(slept) {
            let step = left.min(STEP_MS);
            std::thread::sleep(Duration::from_millis(step));
            slept += step;
        }
    }

    /// Records that the WAL is durable up to `offset` of the segment `name`.
    pub(crate) fn synced(&self, name: &str, offset: usize) -> io::Result<()> {
        // A single write of fixed length: a killed process leaves either the old or the new
        // position, never a mixture.
        self.synced.write_all_at(format!("{name:<80} {offset:>20}\n").as_bytes(), 0)
    }

    fn set(&self, request: &FaultRequest) {
        self.fsync_delay_ms.store(request.fsync_delay_ms, Ordering::Relaxed);
        self.write_error.store(request.write_error, Ordering::Release);
        wall_clock::set_offset(request.clock_offset_seconds);
    }
}

/// Starts the thread that reads the fault file. The result lives as long as the process.
pub fn start(path: &Path) -> io::Result<&'static DiskFaults> {
    let faults: &'static DiskFaults =
        Box::leak(Box::new(DiskFaults::new(&beside(path, "synced"))?));
    let (path, answer) = (path.to_owned(), beside(path, "applied"));
    std::thread::Builder::new().name("faults".to_owned()).spawn(move || {
        let mut known = String::new();
        loop {
            poll_file(&path, &answer, &mut known, faults);
            std::thread::sleep(INTERVAL);
        }
    })?;
    Ok(faults)
}

/// Reads the file once; applies and answers a changed request.
fn poll_file(path: &Path, answer: &Path, known: &mut String, faults: &DiskFaults) {
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return tracing::warn!(%error, "the fault file cannot be read"),
    };
    if text == *known {
        return;
    }
    let _answering = faults.answering.lock();
    let response = match text.parse::<FaultRequest>() {
        Ok(request) => {
            faults.set(&request);
            tracing::warn!(faults = %text.replace('\n', " "), "injected faults changed");
            text.clone()
        }
        Err(why) => format!("refused: {why}\n"),
    };
    if let Err(error) = std::fs::write(answer, response) {
        tracing::warn!(%error, "the answer to the fault file cannot be written");
    }
    *known = text;
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_in_effect_once_they_are_answered() {
        let dir = tempfile::tempdir().unwrap();
        let (path, answer) = (dir.path().join("f"), dir.path().join("f.applied"));
        let faults = DiskFaults::new(&dir.path().join("f.synced")).unwrap();
        let mut known = String::new();
        let mut ask = |text: &str| {
            std::fs::write(&path, text).unwrap();
            poll_file(&path, &answer, &mut known, &faults);
            std::fs::read_to_string(&answer).unwrap()
        };
        assert_eq!(ask("number=1\nwrite_error=enospc\n"), "number=1\nwrite_error=enospc\n");
        let error = faults.before_write().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(ask("write_error=what\n").starts_with("refused: "));
        assert!(faults.before_write().is_err(), "a refused text changes nothing");
        assert_eq!(ask("number=2\n"), "number=2\n");
        assert!(faults.before_write().is_ok());
    }

    #[test]
    fn a_write_fails_only_after_its_fault_was_answered() {
        for _ in 0..20 {
            let dir = tempfile::tempdir().unwrap();
            let (path, answer) = (dir.path().join("f"), dir.path().join("f.applied"));
            let faults = DiskFaults::new(&dir.path().join("f.synced")).unwrap();
            std::fs::write(&path, "write_error=eio\n").unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| poll_file(&path, &answer, &mut String::new(), &faults));
                while faults.before_write().is_ok() {
                    std::hint::spin_loop();
                }
                assert_eq!(std::fs::read_to_string(&answer).unwrap(), "write_error=eio\n");
            });
        }
    }

    #[test]
    fn the_position_of_the_last_sync_has_a_fixed_length() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("synced");
        let faults = DiskFaults::new(&path).unwrap();
        faults.synced("0000000000000009-0000000000000010.wal", usize::MAX).unwrap();
        faults.synced("a.wal", 7).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        let words: Vec<&str> = text.split_whitespace().collect();
        assert_eq!(words, ["a.wal", "7"]);
    }
}
