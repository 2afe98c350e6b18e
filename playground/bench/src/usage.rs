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
    /// The time that the host of a virtual machine took from the average processor.
    pub stolen: Duration,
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
        Self {
            process,
            thread: next(),
            waiting: next(),
            stolen: stolen_so_far().unwrap_or_default(),
        }
    }

    /// The time since an earlier moment.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            process: self.process.saturating_sub(earlier.process),
            thread: self.thread.saturating_sub(earlier.thread),
            waiting: self.waiting.saturating_sub(earlier.waiting),
            stolen: self.stolen.saturating_sub(earlier.stolen),
        }
    }
}

/// The time that the host of a virtual machine has taken from the average processor.
pub fn stolen_so_far() -> Option<Duration> {
    stolen(&fs::read_to_string("/proc/stat").ok()?)
}

/// The first line has the sums of all processors, and each processor has a line after it.
fn stolen(stat: &str) -> Option<Duration> {
    let mut lines = stat.lines().filter(|line| line.starts_with("cpu"));
    let ticks = lines.next()?.split_whitespace().nth(8)?.parse().ok()?;
    TICK.checked_mul(ticks)?.checked_div(u32::try_from(lines.count()).ok()?)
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
    /// Bytes that the whole machine has sent to its disks.
    pub machine_written: Option<u64>,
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
        let machine = fs::read_to_string("/proc/vmstat").unwrap_or_default();
        Some(Self {
            cpu: files("stat").map(|stat| of_stat(&stat?)).sum::<Option<_>>()?,
            written: files("io").map(|io| field(&io?, "write_bytes:")).sum(),
            machine_written: field(&machine, "pgpgout").map(|kib| kib << 10),
            memory: memory.map(|kib| kib << 10),
        })
    }

    /// The usage since an earlier moment, and the memory now.
    pub fn since(self, earlier: Self) -> Self {
        let since = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        let machine_written = since(self.machine_written, earlier.machine_written);
        // For a process Linux counts each changed folio, also if it writes only one block of it.
        let most = machine_written.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
        let written = since(self.written, earlier.written).map(|bytes| bytes.min(most));
        Self { cpu: self.cpu.saturating_sub(earlier.cpu), written, machine_written, ..self }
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
    fn stolen_time_is_that_of_the_average_processor() {
        let stat = "cpu  1 2 3 4 5 6 7 300 9 0\ncpu0 1\ncpu1 1\nintr 5\n";
        assert_eq!(stolen(stat), Some(Duration::from_millis(1500)));
        assert_eq!([stolen("cpu  1 2 3 4 5 6 7 300"), stolen("cpu 1\ncpu0 1")], [None; 2]);
    }

    #[test]
    fn members_have_written_no_more_than_the_machine() {
        let usage = |written, machine_written| MembersUsage {
            cpu: Duration::ZERO,
            written: Some(written),
            machine_written,
            memory: None,
        };
        let written = |machine| usage(33, machine).since(usage(1, Some(10))).written;
        assert_eq!([Some(14), Some(99), Some(10), None].map(written), [4, 32, 32, 32].map(Some));
    }

    #[test]
    fn the_usage_of_a_missing_process_is_unknown() {
        assert!(MembersUsage::now(&[std::process::id(), u32::MAX]).is_none());
        assert!(MembersUsage::now(&[]).is_none());
        assert!(MembersUsage::now(&[std::process::id()]).unwrap().memory.unwrap() > 1 << 20);
        assert_eq!(field("cancelled_write_bytes: 1\nwrite_bytes: 2\n", "write_bytes:"), Some(2));
    }
}
