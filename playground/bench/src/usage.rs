//! What the generator and the members use: CPU time, memory and disk, from `/proc`.

use std::fs;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;

/// The unit of times in `/proc/PID/stat`. Linux shows 100 per second on all processors that Rust
/// supports.
const TICK: Duration = Duration::from_millis(10);

/// CPU time of the generator. What is unknown counts as zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct GeneratorTime {
    /// Of the whole process.
    pub process: Duration,
    /// Of the thread that sends the calls.
    pub thread: Duration,
    /// How long this thread could have run, but other threads had the processors.
    pub waiting: Duration,
}

impl GeneratorTime {
    /// The time so far; the calling thread counts as the one that sends.
    pub fn now() -> Self {
        let process = getrusage(UsageWho::RUSAGE_SELF).map_or(Duration::ZERO, |usage| {
            duration(usage.user_time()) + duration(usage.system_time())
        });
        let text = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let mut nanos = text.split_whitespace().filter_map(|field| field.parse().ok());
        let mut next = || Duration::from_nanos(nanos.next().unwrap_or(0));
        Self { process, thread: next(), waiting: next() }
    }

    /// The time since an earlier moment.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            process: self.process.saturating_sub(earlier.process),
            thread: self.thread.saturating_sub(earlier.thread),
            waiting: self.waiting.saturating_sub(earlier.waiting),
        }
    }
}

fn duration(time: TimeVal) -> Duration {
    let micros = time.tv_sec() * 1_000_000 + time.tv_usec();
    Duration::from_micros(u64::try_from(micros).unwrap_or(0))
}

/// What the members of a cluster have used.
#[derive(Clone, Copy, Debug)]
pub struct MembersUsage {
    /// Of all together.
    pub cpu: Duration,
    /// Bytes that all together have written, if the kernel counts them.
    pub written: Option<u64>,
    /// Resident bytes of the largest.
    pub memory: Option<u64>,
}

impl MembersUsage {
    /// `None` if there is no such process, or one of them does not run on this machine.
    pub fn now(pids: &[u32]) -> Option<Self> {
        let files = |name: &'static str| {
            pids.iter().map(move |pid| fs::read_to_string(format!("/proc/{pid}/{name}")).ok())
        };
        let memory = files("status").map(|status| field(&status?, "VmRSS:")).max()?;
        Some(Self {
            cpu: files("stat").map(|stat| of_stat(&stat?)).sum::<Option<_>>()?,
            written: files("io").map(|io| field(&io?, "write_bytes:")).sum(),
            memory: memory.map(|kib| kib << 10),
        })
    }

    /// The usage since an earlier moment, and the memory now.
    pub fn since(self, earlier: Self) -> Self {
        let written = self.written.zip(earlier.written).map(|(now, then)| now.saturating_sub(then));
        Self { cpu: self.cpu.saturating_sub(earlier.cpu), written, memory: self.memory }
    }
}

/// The number in the line that begins with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// User and system time: fields 14 and 15. Field 2, the name, may contain anything and ends at the
/// last `)`.
fn of_stat(stat: &str) -> Option<Duration> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u32>().ok();
    Some(TICK * next()?.saturating_add(next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_past_a_hostile_name() {
        let stat = "7 (a) 1 (b) S 1 7 7 0 -1 4194560 1 2 3 4 150 50 8 9 20 0 1 0 99 1 2";
        assert_eq!(of_stat(stat), Some(Duration::from_secs(2)));
        assert_eq!(of_stat("7 (a) S 1"), None);
    }

    #[test]
    fn the_usage_of_a_missing_process_is_unknown() {
        assert!(MembersUsage::now(&[std::process::id(), u32::MAX]).is_none());
        assert!(MembersUsage::now(&[]).is_none());
        assert!(MembersUsage::now(&[std::process::id()]).unwrap().memory.unwrap() > 1 << 20);
        assert_eq!(field("cancelled_write_bytes: 1\nwrite_bytes: 2\n", "write_bytes:"), Some(2));
    }
}
