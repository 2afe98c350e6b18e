//! Reads Linux's `/proc`. Names are relative to that directory.
//!
//! Invariant: without Linux nothing is read, also if the directory exists.

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

pub fn path(name: &str) -> Option<PathBuf> {
    if crate::is_linux() { Some(Path::new("/proc").join(name)) } else { None }
}

/// Names and arguments of processes may have bytes that are not UTF-8, which are replaced.
pub fn read(name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(path(name)?).ok()?).into_owned())
}

pub fn link(name: &str) -> Option<PathBuf> {
    fs::read_link(path(name)?).ok()
}

/// The entries of a directory whose names are numbers.
pub fn numbered<T: FromStr>(directory: &Path) -> Option<Vec<T>> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    Some(entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect())
}

/// The number in the line that begins with this word.
pub fn number(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.split_whitespace().next() == Some(label))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

/// The file `stat` of a process or a thread.
#[derive(Debug, PartialEq, Eq)]
pub struct Stat {
    pub state: char,
    pub parent: u32,
    /// User and system time.
    pub cpu_ticks: u64,
    pub start_time: u64,
}

impl Stat {
    pub fn of(directory: impl std::fmt::Display) -> Option<Self> {
        Self::parse(&read(&format!("{directory}/stat"))?)
    }

    /// Fields have the numbers of proc(5). The second, the name, may contain anything and ends at the last `)`.
    fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            state: fields.first()?.parse().ok()?,
            parent: field(4)?.try_into().ok()?,
            cpu_ticks: field(14)?.saturating_add(field(15)?),
            start_time: field(22)?,
        })
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_past_a_hostile_name() {
        let fields: String = (4..=52).map(|number| format!(" {number}")).collect();
        let stat = Stat::parse(&format!("7 (a) Z 1 2 (b)) S{fields}"));
        assert_eq!(stat, Some(Stat { state: 'S', parent: 4, cpu_ticks: 29, start_time: 22 }));
        assert!(Stat::parse(&format!("7 (a) Z{fields}")).unwrap().has_ended());
        assert_eq!(["7 (a) S 1", "nonsense"].map(Stat::parse), [None, None]);
    }

    #[test]
    fn a_label_is_a_whole_word() {
        assert_eq!(number("cancelled_write_bytes: 1\nwrite_bytes: 2\n", "write_bytes:"), Some(2));
        assert_eq!(number("VmRSS:\t  20 kB\n", "VmRSS:"), Some(20));
        assert_eq!(number("VmRSS:\t  20 kB\n", "Vm"), None);
    }
}
