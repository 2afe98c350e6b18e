//! What the generator and the members use: CPU time, memory and disk.

use std::time::Duration;

use os::usage::{self, Memory, Thread};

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
        let (_, waited) = Thread::calling().ran_and_waited().unwrap_or_default();
        Self {
            process: usage::own_cpu_time().unwrap_or_default(),
            thread: usage::thread_cpu_time().unwrap_or_default(),
            waiting: Duration::from_nanos(waited),
            stolen: usage::stolen_so_far().unwrap_or_default(),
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
        let pids = || pids.iter().copied();
        Some(Self {
            cpu: pids().map(usage::cpu_time).sum::<Option<_>>()?,
            written: pids().map(usage::written).sum(),
            machine_written: usage::machine_written(),
            memory: pids().map(|pid| Memory::of(pid).resident).max()?,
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

#[cfg(test)]
mod tests {
    use super::*;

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
    }
}
