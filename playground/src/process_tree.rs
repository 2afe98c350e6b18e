//! The processes of this machine and their parents, from `/proc`.
//!
//! Invariant: a process that has ended is not listed, also while its parent has not waited for it.

use std::fs;

/// The pids of all processes, in ascending order.
pub fn all() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// The parent of a process; `None` if it has ended.
pub fn parent(pid: u32) -> Option<u32> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name before the state may contain anything.
    let mut fields =
        str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?.split_whitespace();
    fields.next().filter(|state| !matches!(*state, "Z" | "X"))?;
    fields.next()?.parse().ok()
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
