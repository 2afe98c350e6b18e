//! The record of a running drill: `drills/<cluster>.json` in the state directory.
//!
//! It is written before a drill changes anything and removed after its rollback. The program that runs
//! the drill holds a lock on it, which the kernel releases when the program ends. So a locked record is
//! a running drill. An unlocked one is a drill that was killed: no other drill starts on this cluster,
//! and `drill rollback` restores it.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use playground::{Home, PlaygroundError, dirs, ownership};
use serde::{Deserialize, Serialize};

/// What the rollback needs to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRecord {
    pub cluster: String,
    pub drill: String,
    /// Number of nodes before the drill.
    pub nodes: usize,
    /// Whether the cluster was created for the drill and is to be deleted.
    pub temporary: bool,
    /// Whether the cluster is that of a context.
    #[serde(default)]
    pub is_remote: bool,
}

/// The lock of a running drill. The record stays unless [`RunLock::clear`] is called.
#[derive(Debug)]
pub struct RunLock {
    path: PathBuf,
    _lock: File,
}

fn path(home: &Home, cluster: &str) -> PathBuf {
    directory(home).join(format!("{cluster}.json"))
}

fn directory(home: &Home) -> PathBuf {
    home.path().join("drills")
}

/// Writes and locks the record.
///
/// # Errors
/// If another drill is running on the cluster, or was killed there.
pub fn set(home: &Home, mark: &RunRecord) -> Result<RunLock, PlaygroundError> {
    check(home, &mark.cluster)?;
    dirs::create_dir(&directory(home))?;
    let path = path(home, &mark.cluster);
    let text = serde_json::to_string(mark).unwrap_or_default();
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(PlaygroundError::file("write", &path))?;
    file.try_lock().map_err(|_| {
        PlaygroundError::Refused(format!("another drill is starting on cluster {}", mark.cluster))
    })?;
    let written = file.set_len(0).and_then(|()| file.write_all(text.as_bytes()));
    written.and_then(|()| file.sync_all()).map_err(PlaygroundError::file("write", &path))?;
    Ok(RunLock { path, _lock: file })
}

/// Whether a drill may begin on the cluster.
///
/// # Errors
/// If a drill runs there, or one was cut off there.
pub fn check(home: &Home, cluster: &str) -> Result<(), PlaygroundError> {
    let path = path(home, cluster);
    let Some(found) = read(&path) else { return Ok(()) };
    Err(PlaygroundError::Refused(match is_held(&path) {
        true => format!("drill {} is running on cluster {cluster}", found.drill),
        false => format!(
            "drill {} was killed on cluster {cluster}: run {} first",
            found.drill,
            advice::drill_rollback()
        ),
    }))
}

impl RunLock {
    /// Removes the record after a successful rollback.
    pub fn clear(self) {
        // If this fails, the next drill reports it.
        let _ = fs::remove_file(&self.path);
    }
}

fn read(path: &Path) -> Option<RunRecord> {
    serde_json::from_str(&ownership::read_to_string(path).ok()?).ok()
}

fn is_held(path: &Path) -> bool {
    let file = OpenOptions::new().read(true).write(true).open(path);
    file.is_ok_and(|file| matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)))
}

/// The drills that were killed, and those that are running.
pub fn found(home: &Home) -> (Vec<RunRecord>, Vec<RunRecord>) {
    let entries = fs::read_dir(directory(home)).into_iter().flatten().flatten();
    let marks = entries.filter_map(|entry| {
        let path = entry.path();
        Some((is_held(&path), read(&path)?))
    });
    let (running, cut_off): (Vec<_>, Vec<_>) = marks.partition(|(held, _)| *held);
    let marks = |list: Vec<(bool, RunRecord)>| list.into_iter().map(|(_, mark)| mark).collect();
    (marks(cut_off), marks(running))
}

/// Removes the record of a drill that was killed.
pub fn forget(home: &Home, cluster: &str) {
    // If this fails, it is found again.
    let _ = fs::remove_file(path(home, cluster));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_drill_runs_at_a_time_and_an_interrupted_one_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        assert_eq!(found(&home), (Vec::new(), Vec::new()));
        let mark = RunRecord {
            cluster: "a".into(),
            drill: "x".into(),
            nodes: 3,
            temporary: false,
            is_remote: false,
        };
        let held = set(&home, &mark).unwrap();
        assert_eq!(found(&home), (Vec::new(), vec![mark.clone()]));
        assert!(set(&home, &mark).unwrap_err().to_string().contains("is running on cluster a"));
        // The program dies without a rollback.
        drop(held);
        // A process that another test is starting holds the file until its exec.
        let cut_off = (vec![mark.clone()], Vec::new());
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
        while found(&home) != cut_off && std::time::Instant::now() < deadline {
            std::thread::yield_now();
        }
        assert_eq!(found(&home), cut_off);
        assert!(set(&home, &mark).unwrap_err().to_string().contains("drill rollback"));
        forget(&home, "a");
        set(&home, &mark).unwrap().clear();
        assert_eq!(found(&home), (Vec::new(), Vec::new()));
    }
}
