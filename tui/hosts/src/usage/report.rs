//! Reads the output of `usage.sh`. Pure.
//!
//! Invariant: a counter that is missing from either sample gives no value, and never a zero.

use std::collections::HashMap;

use super::sockets::{self, Socket};
use super::{Descriptors, Looks, MemoryUse, Throttling, Usage};

/// `usage.sh` cuts the sockets of clients off after this many lines.
const CLIENT_LINES_MAX: usize = 8000;
/// cgroup v1 writes the largest number of pages for no limit.
const NO_LIMIT_FROM: u64 = 1 << 62;

/// A line that begins with `@`, and those below it.
struct Section<'a> {
    name: &'a str,
    argument: &'a str,
    lines: Vec<&'a str>,
}

#[derive(Default)]
struct Sample<'a> {
    clock_ms: u64,
    major_faults: Option<u64>,
    /// Summed over its threads.
    waiting_ns: Option<u64>,
    open_files: u64,
    files_max: Option<u64>,
    /// The numbers of each cgroup, by their file and name.
    cgroups: Vec<HashMap<&'a str, u64>>,
    /// `None` without `ss`, which prints at least a heading.
    peers: Option<Vec<Socket>>,
    clients: Option<Vec<Socket>>,
    has_all_clients: bool,
}

fn sections(output: &str) -> Vec<Section<'_>> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for line in output.lines().filter(|line| !line.is_empty()) {
        if let Some(heading) = line.strip_prefix('@') {
            let (name, argument) = heading.split_once(' ').unwrap_or((heading, ""));
            sections.push(Section { name, argument, lines: Vec::new() });
        } else if let Some(section) = sections.last_mut() {
            section.lines.push(line);
        }
    }
    sections
}

fn number(text: &str, index: usize) -> Option<u64> {
    text.split_whitespace().nth(index)?.parse().ok()
}

fn of_process<'a>(section: &Section<'a>) -> Sample<'a> {
    let clock_ms = number(section.argument, 0).unwrap_or(0).saturating_mul(10);
    let mut sample = Sample { clock_ms, ..Sample::default() };
    for (file, content) in section.lines.iter().filter_map(|line| line.split_once(':')) {
        match file {
            "stat" => {
                let fields = content.rsplit_once(") ").unwrap_or_default().1;
                sample.major_faults = number(fields, 9).filter(|_| !fields.starts_with('Z'));
            }
            "schedstat" if let Some(waiting) = number(content, 1) => {
                sample.waiting_ns = Some(waiting.saturating_add(sample.waiting_ns.unwrap_or(0)));
            }
            "limits" => sample.files_max = number(content, 3),
            "descriptors" => sample.open_files = number(content, 0).unwrap_or(0),
            _ => {}
        }
    }
    sample
}

/// Such as `cpu.stat:nr_periods 7`, `memory.max:4096` and `memory.pressure:some avg10=0.00 … total=9`.
fn of_cgroup<'a>(section: &Section<'a>) -> HashMap<&'a str, u64> {
    let entry = |line: &&'a str| {
        let (name, value) = line.split_once(' ').or_else(|| line.split_once(':'))?;
        Some((name, value.rsplit('=').next()?.parse().ok()?))
    };
    section.lines.iter().filter_map(entry).collect()
}

/// The numbers of fsync and fdatasync, from the kernel's `unistd.h`.
fn sync_calls(machine: &str) -> &'static [&'static str] {
    match machine {
        "x86_64" => &["74", "75"],
        "aarch64" | "riscv64" | "loongarch64" => &["82", "83"],
        _ => &[],
    }
}

fn looks(section: &Section<'_>) -> Looks {
    let mut looks = Looks::default();
    for line in &section.lines {
        looks.all += 1;
        if line.starts_with('T') {
            looks.stopped += 1;
        } else if line.split(' ').any(|call| sync_calls(section.argument).contains(&call)) {
            looks.syncing += 1;
        }
    }
    looks
}

fn available_percent(section: &Section<'_>) -> Option<u64> {
    let kib = |name| number(section.lines.iter().find_map(|line| line.strip_prefix(name))?, 0);
    kib("MemAvailable:")?.saturating_mul(100).checked_div(kib("MemTotal:")?)
}

type Cgroup<'a> = HashMap<&'a str, u64>;

/// Of the first of these counters that the cgroup has.
fn growth(before: &Cgroup<'_>, after: &Cgroup<'_>, names: &[&str]) -> Option<u64> {
    names.iter().find_map(|name| after.get(name)?.checked_sub(*before.get(name)?))
}

fn throttling(before: &Cgroup<'_>, after: &Cgroup<'_>) -> Option<Throttling> {
    Some(Throttling {
        periods: growth(before, after, &["cpu.stat:nr_periods"])?,
        throttled: growth(before, after, &["cpu.stat:nr_throttled"])?,
    })
}

fn memory(before: &Cgroup<'_>, after: &Cgroup<'_>) -> Option<MemoryUse> {
    let limits = ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|name| after.get(name));
    let limit = limits.into_iter().flatten().min().filter(|bytes| **bytes < NO_LIMIT_FROM)?;
    let kills = ["memory.events:oom_kill", "memory.oom_control:oom_kill"];
    let grown = |names: &[&str]| growth(before, after, names).unwrap_or(0);
    Some(MemoryUse {
        limit: *limit,
        hits: grown(&["memory.events:max", "memory.failcnt"]) + grown(&["memory.events:high"]),
        kills: grown(&kills),
        kills_ever: kills.iter().find_map(|name| after.get(name).copied()).unwrap_or(0),
        stalled_ms: growth(before, after, &["memory.pressure:some"]).map(|micros| micros / 1_000),
    })
}

/// `None` if the script has not run to its end.
pub fn parse(output: &str) -> Option<Usage> {
    let mut usage = Usage::default();
    let mut samples: Vec<Sample<'_>> = Vec::new();
    for section in sections(output) {
        let listed = (!section.lines.is_empty()).then(|| sockets::parse(&section.lines));
        match (section.name, samples.last_mut()) {
            ("sample", _) => samples.push(of_process(&section)),
            ("cgroup", Some(sample)) => sample.cgroups.push(of_cgroup(&section)),
            ("peers", Some(sample)) => sample.peers = listed,
            ("clients", Some(sample)) => {
                sample.clients = listed;
                sample.has_all_clients = section.lines.len() < CLIENT_LINES_MAX;
            }
            ("looks", _) => usage.looks = looks(&section),
            ("host", _) => usage.available_memory_percent = available_percent(&section),
            _ => {}
        }
    }
    let [before, after] = &samples[..] else { return None };
    let cgroups = || before.cgroups.iter().zip(&after.cgroups);
    let grown = |before: Option<u64>, after: Option<u64>| after?.checked_sub(before?);
    let traffic = |before: &Option<Vec<Socket>>, after: &Option<Vec<Socket>>, is_whole| {
        Some(sockets::traffic(before.as_ref()?, after.as_ref()?, is_whole))
    };
    Some(Usage {
        period_ms: after.clock_ms.saturating_sub(before.clock_ms).max(1),
        has_exited: after.major_faults.is_none(),
        throttling: cgroups()
            .filter_map(|(before, after)| throttling(before, after))
            .max_by_key(|group| group.throttled),
        waiting_ms: grown(before.waiting_ns, after.waiting_ns).map(|nanos| nanos / 1_000_000),
        major_faults: grown(before.major_faults, after.major_faults),
        memory: cgroups()
            .filter_map(|(before, after)| memory(before, after))
            .max_by_key(|group| (group.kills, group.hits, std::cmp::Reverse(group.limit))),
        descriptors: after
            .files_max
            .filter(|_| after.open_files > 0)
            .map(|limit| Descriptors { open: after.open_files, limit }),
        peers: traffic(&before.peers, &after.peers, true),
        clients: traffic(&before.clients, &after.clients, before.has_all_clients)
            .map(sockets::busiest),
        ..usage
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(clock: u64, grown: u64) -> String {
        format!(
            "@sample {clock}\nstat:7 (etcd) a) S 1 7 7 0 -1 0 9 0 {grown} 0\n\
             limits:Max open files  1024  4096  files\nschedstat:1 {grown}000000 1\ndescriptors:30\n\
             @cgroup\ncpu.stat:nr_periods 0\ncpu.stat:nr_throttled 0\nmemory.max:max\n\
             @cgroup\ncpu.stat:nr_periods {grown}\ncpu.stat:nr_throttled {grown}\nmemory.max:4096\n\
             memory.events:max {grown}\nmemory.events:oom_kill 2\n\
             memory.pressure:some avg10=1.00 avg60=0.00 avg300=0.00 total={grown}000\n@peers\n@clients\n"
        )
    }

    #[test]
    fn the_limit_of_an_ancestor_counts_and_a_host_without_ss_has_no_traffic() {
        let looks = "@looks x86_64\nS 202 75\nT 202 75\nS 202 running\n";
        let usage = parse(&format!("{}{looks}{}", sample(100, 10), sample(300, 30))).unwrap();
        assert_eq!(usage.throttling, Some(Throttling { periods: 20, throttled: 20 }));
        assert_eq!(
            usage.memory,
            Some(MemoryUse {
                limit: 4096,
                hits: 20,
                kills: 0,
                kills_ever: 2,
                stalled_ms: Some(20)
            })
        );
        assert_eq!(usage.looks, Looks { all: 3, stopped: 1, syncing: 1 });
        assert_eq!((usage.period_ms, usage.waiting_ms), (2000, Some(20)));
        assert_eq!((usage.major_faults, usage.has_exited), (Some(20), false));
        assert_eq!(usage.descriptors, Some(Descriptors { open: 30, limit: 1024 }));
        assert_eq!((usage.peers, usage.clients), (None, None));
        assert_eq!(parse(&sample(100, 10)), None);
    }
}
