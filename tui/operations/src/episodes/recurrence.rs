//! Episodes of one kind at the same members, and whether they come at regular times. Pure.
//!
//! Invariant: a period is given only if at least three quarters of the intervals are close to it.

use std::collections::BTreeMap;

use serde::Serialize;
use text::order::Order as _;

use super::episode::{Episode, Kind};

/// The longest pause is at least so many times as long as a burst.
const PAUSE_PER_BURST: u64 = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Recurrence {
    pub kind: Kind,
    pub members: Vec<String>,
    pub episodes: usize,
    pub every_s: Option<u64>,
    pub text: String,
}

/// The episodes that are alike, in their order.
pub fn alike(episodes: &[Episode]) -> Vec<Vec<&Episode>> {
    let mut groups: BTreeMap<(Kind, &[String]), Vec<&Episode>> = BTreeMap::new();
    for episode in episodes {
        groups.entry((episode.kind, &episode.members)).or_default().push(episode);
    }
    groups.into_values().collect()
}

pub fn of(episodes: &[Episode]) -> Vec<Recurrence> {
    alike(episodes).iter().filter_map(|group| recurrence(group)).collect()
}

fn recurrence(group: &[&Episode]) -> Option<Recurrence> {
    let [first, _, ..] = group else { return None };
    let every_s = period_ms(group).map(|ms| (ms + 500) / 1_000);
    // A stop and a later start are two episodes, and no pattern.
    if first.kind.is_deliberate() && every_s.is_none() {
        return None;
    }
    let names = text::listed(&first.members);
    let subject = match first.kind {
        Kind::Disk => format!("Stalls of the disk at {names}"),
        Kind::OpenFiles => format!("A lack of file descriptors at {names}"),
        Kind::NoSpace => "The alarm NOSPACE".to_owned(),
        Kind::Exit => format!("Exits of {names}"),
        Kind::Defragmentation => format!("Defragmentations of {names}"),
        Kind::LargeReads => format!("Large reads at {names}"),
        Kind::Restart => format!("Stops or starts of {names}"),
        Kind::Transfer => format!("Transfers of the leadership to {names}"),
        Kind::Unexplained => format!("Unexplained trouble at {names}"),
    };
    let rhythm = match every_s {
        Some(seconds) => format!(", about every {}", text::duration(seconds)),
        None if group.len() > 2 => ", at irregular times".to_owned(),
        None => String::new(),
    };
    Some(Recurrence {
        kind: first.kind,
        members: first.members.clone(),
        episodes: group.len(),
        every_s,
        text: format!("{subject} recurred: {} episodes{rhythm}", text::number(group.len() as u64)),
    })
}

/// That of the episodes, or else of their bursts: one run of a job may cause several.
fn period_ms(group: &[&Episode]) -> Option<u64> {
    let times = Vec::from_iter(group.iter().map(|episode| episode.begins_unix_ms));
    let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max()?;
    let mut bursts = times.clone();
    bursts.dedup_by(|later, first| *later - *first < longest / PAUSE_PER_BURST);
    regular_interval(&times).or_else(|| regular_interval(&bursts))
}

fn regular_interval(times: &[u64]) -> Option<u64> {
    let mut intervals = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    intervals.order();
    let median = *intervals.get(intervals.len() / 2)?;
    let regular = intervals.iter().filter(|it| it.abs_diff(median) <= median / 10).count();
    (regular >= 2 && 4 * regular >= 3 * intervals.len()).then_some(median)
}
