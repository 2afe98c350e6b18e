//! Examines the data directory of a stopped member, etcd's or ours: what it holds, and what is wrong.
//!
//! # Invariant
//! Nothing in the directory is opened for writing. Our own start changes its files, so it runs on
//! a copy. What could not be read is `None`, and a [`Problem`] says why.

mod builtin;
mod etcd;
mod problem;

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

pub use builtin::private_copy;
pub use etcd_log::{SegmentName, Tip, rank};
pub use problem::{Problem, Weight};
use proto::etcdserverpb::AlarmType;
use text::order::Order as _;

use crate::backup::{examination::Unconfirmed, tail};
use crate::bootstrap::foreign;
use crate::state::apply::State;
use crate::state::membership::Member;

/// The program that wrote a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Etcd,
    Builtin,
}

/// What a directory holds.
#[derive(Debug, Default)]
pub struct Report {
    pub engine: Option<Engine>,
    /// The version that the members had agreed on, as `3.5.0`.
    pub cluster_version: Option<String>,
    pub member_id: Option<u64>,
    pub cluster_id: Option<u64>,
    pub members: Option<Vec<Member>>,
    /// The end of the log, or of its part before the first damage.
    pub tip: Option<Tip>,
    pub commit: Option<u64>,
    /// The last entry that the database has.
    pub applied: Option<u64>,
    /// The revision of the database alone.
    pub database_revision: Option<i64>,
    /// The revision with the committed entries of the log.
    pub revision: Option<i64>,
    pub problems: Vec<Problem>,
    pub unconfirmed: Vec<Unconfirmed>,
}

impl Report {
    /// The weight of the worst problem.
    pub fn weight(&self) -> Option<Weight> {
        self.problems.iter().map(Problem::weight).max()
    }

    /// Whether the member starts from this directory, if that is known.
    pub fn starts(&self) -> Option<bool> {
        let starts: Vec<_> = self.problems.iter().map(Problem::starts).collect();
        match starts.contains(&Some(false)) {
            true => Some(false),
            false => (!starts.contains(&None)).then_some(true),
        }
    }

    /// Takes the members and the alarms.
    fn note(&mut self, state: &State) {
        self.members = Some(state.members.iter().cloned().collect());
        self.cluster_version = Some(state.cluster_version.clone()).filter(|it| !it.is_empty());
        if self.member_id.is_some_and(|id| state.members.is_removed(id)) {
            self.problems.push(Problem::Removed);
        }
        let corrupt = state.alarms.list(AlarmType::Corrupt);
        if corrupt.iter().any(|alarm| Some(alarm.member_id) == self.member_id) {
            self.problems.push(Problem::CorruptAlarm);
        }
        if state.alarms.any(AlarmType::Nospace) {
            self.problems.push(Problem::SpaceAlarm);
        }
    }
}

/// Gives an empty private directory with room for so many bytes.
pub type Room<'a> = &'a mut dyn FnMut(u64) -> io::Result<PathBuf>;

/// The directory with `snap` and `wal`, of a data directory or of that directory itself.
pub fn member_directory(named: &Path) -> PathBuf {
    let member = named.join("member");
    let is_member = ["snap", "wal", "state"].iter().any(|name| named.join(name).is_dir());
    if is_member && !member.is_dir() { named.to_owned() } else { member }
}

/// Examines one directory. `wal_dir` is the member's `--wal-dir`.
pub fn examine(named: &Path, wal_dir: Option<&Path>, room: Room<'_>) -> Report {
    let member = member_directory(named);
    let log = wal_dir.map_or_else(|| member.join("wal"), Path::to_owned);
    let mut report = Report::default();
    let examined =
        engine(named, &member, &log).and_then(|engine| match report.engine.insert(engine) {
            Engine::Etcd => etcd::examine(&member, &log, &mut report),
            Engine::Builtin => builtin::examine(&member, &log, room, &mut report),
        });
    report.problems.extend(examined.err());
    report.problems.order_by_key(|problem| std::cmp::Reverse(problem.weight()));
    report
}

/// The program that wrote a directory.
pub fn engine(named: &Path, member: &Path, log: &Path) -> Result<Engine, Problem> {
    std::fs::read_dir(named).map_err(Problem::unreadable(named))?;
    match std::fs::read_dir(member) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Problem::NoMember),
        listed => listed.map_err(Problem::unreadable(member))?,
    };
    if foreign::has_our_data(member, log) {
        Ok(Engine::Builtin)
    } else if member.join("snap/db").is_file() {
        Ok(Engine::Etcd)
    } else if member.join("state").is_dir() {
        Ok(Engine::Builtin)
    } else if tail::segments(log)?.is_empty() {
        Err(Problem::NoMember)
    } else {
        Ok(Engine::Etcd)
    }
}

/// Whether a process has locked this file. The shared lock that tests it ends at once.
pub fn is_locked(path: &Path) -> Result<bool, Problem> {
    if !path.is_file() {
        return Ok(false);
    }
    let file = File::open(path).map_err(Problem::unreadable(path))?;
    Ok(matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
