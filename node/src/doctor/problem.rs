//! What can be wrong with a data directory.
//!
//! Invariant: each problem is one sentence with the cause, and with the fix if one is needed.

use std::io;
use std::path::{Path, PathBuf};

use etcd_log::Damage;

use crate::backup::{self, examination::Flaw, tail::Gap};
use crate::bootstrap;
use crate::consensus::wal::WalError;
use crate::storage::data_dir::DataDirError;

const REPLACE: &str = "replace the member; if no other is left, restore a snapshot";
/// For an etcd whose database may still be of use.
const SALVAGE: &str = "replace the member; if no other is left, salvage its data";

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// The member starts, and has lost nothing.
    Note,
    /// The directory was not examined to the end.
    Unknown,
    /// The data is whole, but the member starts only after a fix.
    Blocks,
    /// A cluster should not be recovered from this directory.
    Damage,
}

#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error("this is not a data directory: name the member's --data-dir, which holds member/wal")]
    NoMember,
    #[error("cannot read {}: {source}{}", path.display(), remedy(source))]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("cannot examine a copy of the directory: {0}")]
    NoCopy(Box<dyn std::error::Error + Send + Sync>),
    #[error("a running member uses this directory: stop it first")]
    InUse,
    #[error(
        "there is no log in {}: name the member's --wal-dir if it has one, or {REPLACE}",
        .0.display()
    )]
    NoLog(PathBuf),
    #[error("the log ends with an incomplete write, which the member drops when it starts")]
    TornTail,
    #[error("{0}: {SALVAGE}")]
    EtcdLog(Damage),
    #[error(
        "{damage}, in a part that etcd checks but no longer needs: move the segments before {first_good} \
         out of the directory"
    )]
    OldSegment { damage: Damage, first_good: String },
    #[error("{0}: {REPLACE}")]
    Log(WalError),
    #[error(transparent)]
    LaterFormat(WalError),
    #[error(
        "the log begins at entry {0}, and no intact snapshot in member/snap leads up to it: {SALVAGE}"
    )]
    NoSnapshot(u64),
    #[error("{0}: {SALVAGE}")]
    Database(backup::Error),
    #[error("the database is missing, and etcd does not rebuild it: {SALVAGE}")]
    NoDatabase,
    #[error(
        "the database is missing, so etcd starts without the keys that were restored: {REPLACE}"
    )]
    RestoredKeysLost,
    #[error(
        "the database ends with entry {applied}, before the snapshot at entry {snapshot} from which \
         etcd starts: {SALVAGE}"
    )]
    DatabaseBehind { applied: u64, snapshot: u64 },
    #[error("{0}: {SALVAGE}")]
    Flaw(Flaw),
    #[error(
        "the last segment of the log, {0}, is empty, so etcd starts without the entries that it may have had: {SALVAGE}"
    )]
    EmptySegment(String),
    #[error("{0}: {SALVAGE}")]
    Tail(Gap),
    #[error("the applied state is missing or unusable; the member rebuilds it when it starts")]
    Rebuilt,
    #[error(
        "the snapshot at entry {0} is missing or damaged; the member makes a new one when it starts"
    )]
    Snapshot(u64),
    #[error("the member has no data yet; it bootstraps or joins its cluster when it starts")]
    Empty,
    #[error(transparent)]
    Mode(DataDirError),
    #[error(transparent)]
    Start(bootstrap::Error),
    #[error("the cluster has removed this member: add it again, with an empty data directory")]
    Removed,
    #[error(
        "the cluster has raised the alarm CORRUPT for this member, as etcd also does for an intact follower of a corrupt leader: keep its data until `check` has compared the members"
    )]
    CorruptAlarm,
    #[error("the alarm NOSPACE is raised: the cluster refuses writes until its space is freed")]
    SpaceAlarm,
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; run this as the user who owns the directory",
        _ => "",
    }
}

impl Problem {
    /// For `map_err`.
    pub(super) fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Unreadable { path: path.to_owned(), source }
    }

    /// A name for scripts, the weight, and whether the member starts in spite of it.
    fn class(&self) -> (&'static str, Weight, Option<bool>) {
        use Weight::{Blocks, Damage, Note, Unknown};
        let (yes, no) = (Some(true), Some(false));
        match self {
            Self::NoMember => ("no-member", Unknown, None),
            Self::Unreadable { .. } | Self::NoCopy(_) => ("unreadable", Unknown, None),
            Self::InUse => ("in-use", Unknown, None),
            Self::NoLog(_) => ("no-log", Damage, None),
            Self::TornTail => ("torn-tail", Note, yes),
            Self::LaterFormat(_) => ("later-format", Unknown, None),
            // Some versions of etcd cut the log at a damaged length, and start without the rest.
            Self::EtcdLog(etcd_log::Damage::Malformed(_) | etcd_log::Damage::Hole { .. }) => {
                ("log", Damage, None)
            }
            Self::EtcdLog(_) | Self::Log(_) => ("log", Damage, no),
            Self::Tail(_) => ("log", Damage, None),
            Self::OldSegment { .. } => ("old-segment", Blocks, no),
            Self::NoSnapshot(_) => ("no-snapshot", Damage, no),
            // etcd reads every page and decodes every record when it starts, but compares no revisions.
            Self::Database(
                backup::Error::Contradiction(_) | backup::Error::Database(bbolt::Error::Io(..)),
            ) => ("database", Damage, None),
            Self::Database(_) | Self::NoDatabase => ("database", Damage, no),
            Self::RestoredKeysLost => ("database", Damage, yes),
            Self::DatabaseBehind { .. } => ("database-behind", Damage, no),
            Self::Flaw(Flaw::DatabaseAhead { .. }) => ("database-ahead", Damage, None),
            Self::Flaw(Flaw::SnapshotAhead { .. }) | Self::EmptySegment(_) => ("log", Damage, None),
            Self::Flaw(Flaw::FreePages(_)) => ("database", Damage, None),
            Self::Flaw(Flaw::Different { .. } | Flaw::LostWrite(_) | Flaw::Zeroed(_)) => {
                ("database", Damage, yes)
            }
            Self::Rebuilt => ("rebuilt", Note, yes),
            Self::Snapshot(_) => ("snapshot", Note, yes),
            Self::Empty => ("empty", Note, yes),
            Self::Mode(_) => ("mode", Blocks, no),
            Self::Start(bootstrap::Error::LogBehindState { .. }) => ("database-ahead", Damage, no),
            // It asks the other members for a snapshot.
            Self::Start(bootstrap::Error::DataLost { .. }) => ("no-snapshot", Damage, None),
            Self::Start(_) => ("database", Damage, no),
            Self::Removed => ("removed", Damage, no),
            Self::CorruptAlarm => ("corrupt-alarm", Damage, yes),
            Self::SpaceAlarm => ("space-alarm", Note, yes),
        }
    }

    /// Its name for scripts.
    pub fn kind(&self) -> &'static str {
        self.class().0
    }

    pub fn weight(&self) -> Weight {
        self.class().1
    }

    pub(super) fn starts(&self) -> Option<bool> {
        self.class().2
    }
}

impl From<backup::Error> for Problem {
    fn from(error: backup::Error) -> Self {
        match error {
            backup::Error::Io { path, source, .. } => Self::Unreadable { path, source },
            backup::Error::EtcdLog(etcd_log::Error::Io { segment, source }) => {
                Self::Unreadable { path: segment.into(), source }
            }
            error => Self::Database(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_corrupt_alone_is_no_reason_to_give_up_data() {
        let advice = Problem::CorruptAlarm.to_string();
        assert!(!advice.contains(REPLACE) && advice.contains("`check`"), "{advice}");
    }
}
