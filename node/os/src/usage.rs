//! What processes and the machine have used: CPU time, memory, disk and network.
//!
//! Invariant: a figure that the system does not provide is `None`. Without Linux, that is all but the CPU
//! time of this process and its threads.

use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use nix::time::ClockId;

use crate::procfs::{self, Stat, number};

/// The unit of times in `/proc`, on all processors that Rust supports.
const TICK: Duration = Duration::from_millis(10);

/// User and system time of this process.
pub fn own_cpu_time() -> Option<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Some(Duration::from_micros(micros.try_into().ok()?))
}

/// The same of the calling thread.
pub fn thread_cpu_time() -> Option<Duration> {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().ok().map(Duration::from)
}

pub fn cpu_time(pid: u32) -> Option<Duration> {
    TICK.checked_mul(Stat::of(pid)?.cpu_ticks.try_into().ok()?)
}

/// The memory of a process, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub resident: Option<u64>,
    /// The resident part that no file backs.
    pub anonymous: Option<u64>,
    /// What `ulimit -d` counts.
    pub data: Option<u64>,
    /// What `ulimit -v` counts.
    pub mapped: Option<u64>,
}

impl Memory {
    pub fn own() -> Self {
        Self::read("self/status")
    }

    pub fn of(pid: u32) -> Self {
        Self::read(&format!("{pid}/status"))
    }

    fn read(name: &str) -> Self {
        let status = procfs::read(name).unwrap_or_default();
        let bytes = |label| number(&status, label).map(|kib| kib << 10);
        Self {
            resident: bytes("VmRSS:"),
            anonymous: bytes("RssAnon:"),
            data: bytes("VmData:"),
            mapped: bytes("VmSize:"),
        }
    }
}

/// The bytes that a process has written to disks.
pub fn written(pid: u32) -> Option<u64> {
    number(&procfs::read(&format!("{pid}/io"))?, "write_bytes:")
}

/// The same of the whole machine.
pub fn machine_written() -> Option<u64> {
    number(&procfs::read("vmstat")?, "pgpgout").map(|kib| kib << 10)
}

/// The time that the host of a virtual machine has taken from the average processor.
pub fn stolen_so_far() -> Option<Duration> {
    stolen(&procfs::read("stat")?)
}

/// The first line has the sums of all processors, and each processor has a line after it.
fn stolen(stat: &str) -> Option<Duration> {
    let mut lines = stat.lines().filter(|line| line.starts_with("cpu"));
    let ticks = lines.next()?.split_whitespace().nth(8)?.parse().ok()?;
    TICK.checked_mul(ticks)?.checked_div(u32::try_from(lines.count()).ok()?)
}

/// The bytes received and sent on all network interfaces.
pub fn network_bytes() -> Option<(u64, u64)> {
    octets(&procfs::read("self/net/netstat")?)
}

fn octets(netstat: &str) -> Option<(u64, u64)> {
    let mut lines = netstat.lines().filter_map(|line| line.strip_prefix("IpExt: "));
    let (names, values) = (lines.next()?, lines.next()?);
    let value = |name: &str| {
        let at = names.split(' ').position(|known| known == name)?;
        values.split(' ').nth(at)?.parse().ok()
    };
    Some((value("InOctets")?, value("OutOctets")?))
}

/// A thread of any process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Thread {
    directory: String,
}

impl Thread {
    /// Stands for the thread that calls its methods.
    pub fn calling() -> Self {
        Self { directory: "thread-self".to_owned() }
    }

    pub fn all_of(pid: u32) -> Option<Vec<Self>> {
        let ids: Vec<u32> = procfs::numbered(&procfs::path(&format!("{pid}/task"))?)?;
        Some(ids.iter().map(|id| Self { directory: format!("{pid}/task/{id}") }).collect())
    }

    /// How long it has run, and has waited for a processor, in nanoseconds.
    pub fn ran_and_waited(&self) -> Option<(u64, u64)> {
        let text = procfs::read(&format!("{}/schedstat", self.directory))?;
        let mut numbers = text.split_whitespace().map(|word| word.parse().ok());
        // A kernel that does not count shows zeros.
        Some((numbers.next()?.filter(|ran| *ran > 0)?, numbers.next()??))
    }

    /// Whether it runs, or waits for a processor or the disk.
    pub fn wants_to_run(&self) -> bool {
        Stat::of(&self.directory).is_some_and(|stat| matches!(stat.state, 'R' | 'D'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stolen_time_is_that_of_the_average_processor() {
        let stat = "cpu  1 2 3 4 5 6 7 300 9 0\ncpu0 1\ncpu1 1\nintr 5\n";
        assert_eq!(stolen(stat), Some(Duration::from_millis(1500)));
        assert_eq!([stolen("cpu  1 2 3 4 5 6 7 300"), stolen("cpu 1\ncpu0 1")], [None; 2]);
    }

    #[test]
    fn network_counters_are_found_by_name() {
        let netstat = "TcpExt: A B\nTcpExt: 1 2\nIpExt: X InOctets OutOctets\nIpExt: 0 5 6\n";
        assert_eq!([octets(netstat), octets("")], [Some((5, 6)), None]);
    }
}
