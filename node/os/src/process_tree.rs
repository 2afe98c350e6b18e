//! The processes of this machine and their parents. Without Linux none is known.
//!
//! Invariant: a process that has ended is not listed, also while its parent has not waited for it.

use crate::procfs::{self, Stat};

/// The pids of all processes, in ascending order.
pub fn all() -> Vec<u32> {
    procfs::path("").and_then(|root| procfs::numbered(&root)).unwrap_or_default()
}

/// The parent of a process; `None` if it has ended or is unknown.
pub fn parent(pid: u32) -> Option<u32> {
    Stat::of(pid).filter(|stat| !stat.has_ended()).map(|stat| stat.parent)
}

/// The children of a process, their children, and so on. Parents come first.
pub fn descendants(root: u32) -> Vec<u32> {
    let mut others: Vec<(u32, u32)> =
        all().into_iter().filter_map(|pid| Some((pid, parent(pid)?))).collect();
    let (mut found, mut at) = (vec![root], 0);
    while let Some(&pid) = found.get(at) {
        found.extend(others.extract_if(.., |(_, parent)| *parent == pid).map(|(child, _)| child));
        at += 1;
    }
    found.split_off(1)
}
