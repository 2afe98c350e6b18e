//! Tells a data directory of ours from one of etcd. Both use `member/wal` and `member/snap`.
//!
//! Invariant: only data counts. A start on the other program's directory leaves empty parts behind:
//! etcd a database without keys, and earlier releases of ours the directory `state`.

use std::path::Path;

use super::Error;
use crate::consensus::wal;

/// Whether the directory `member`, or the log in `wal`, holds data of a member of ours.
pub fn has_our_data(member: &Path, wal: &Path) -> bool {
    !is_empty(&member.join("state")) || wal::is_ours(wal)
}

/// Whether a directory is missing, or known to be empty.
pub(crate) fn is_empty(directory: &Path) -> bool {
    match std::fs::read_dir(directory) {
        Ok(mut entries) => entries.next().is_none(),
        Err(_) => !directory.exists(),
    }
}

/// Refuses a data directory of etcd, and changes nothing in it.
pub(crate) fn refuse_etcds(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), Error> {
    let member = data_dir.join("member");
    let wal = wal_dir.map_or_else(|| member.join("wal"), Path::to_owned);
    match member.join("snap/db").is_file() && !has_our_data(&member, &wal) {
        true => Err(Error::OfEtcd(data_dir.to_owned())),
        false => Ok(()),
    }
}
