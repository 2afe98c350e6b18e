//! Metrics of this process. Values that the kernel does not provide are omitted.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use os::usage::{self, Memory};

use crate::util::prometheus::page::Page;

/// The value for "no limit" in Go's Prometheus client.
const UNLIMITED: f64 = u64::MAX as f64;

fn soft_limit(resource: Resource) -> Option<f64> {
    let (soft, _) = getrlimit(resource).ok()?;
    Some(if soft == RLIM_INFINITY { UNLIMITED } else { soft as f64 })
}

/// Writes all metrics; the process was started `uptime` ago.
pub fn write(page: &mut Page, uptime: Duration) {
    let gauge = |page: &mut Page, name: &str, help: &str, value: Option<f64>| {
        if let Some(value) = value {
            page.gauge(name, help, value);
        }
    };
    let files = os::descriptors::open().map(|files| files.len() as f64);
    let files_max = soft_limit(Resource::RLIMIT_NOFILE);
    gauge(page, "os_fd_limit", "The file descriptor limit.", files_max);
    gauge(page, "os_fd_used", "The number of used file descriptors.", files);
    let help = "Maximum number of open file descriptors.";
    gauge(page, "process_max_fds", help, files_max);
    gauge(page, "process_open_fds", "Number of open file descriptors.", files);
    if let Some(time) = usage::own_cpu_time() {
        let help = "Total user and system CPU time spent in seconds.";
        page.counter("process_cpu_seconds_total", help, time.as_secs_f64());
    }
    if let Some((received, sent)) = usage::network_bytes() {
        let help = "Number of bytes received by the process over the network.";
        page.counter("process_network_receive_bytes_total", help, received as f64);
        let help = "Number of bytes sent by the process over the network.";
        page.counter("process_network_transmit_bytes_total", help, sent as f64);
    }
    let memory = Memory::own();
    let help = "Resident memory size in bytes.";
    gauge(page, "process_resident_memory_bytes", help, memory.resident.map(|bytes| bytes as f64));
    let help = "Virtual memory size in bytes.";
    gauge(page, "process_virtual_memory_bytes", help, memory.mapped.map(|bytes| bytes as f64));
    let help = "Maximum amount of virtual memory available in bytes.";
    gauge(page, "process_virtual_memory_max_bytes", help, soft_limit(Resource::RLIMIT_AS));
    // Monitoring takes any change of it for a restart.
    static STARTED: OnceLock<Option<f64>> = OnceLock::new();
    let started = STARTED.get_or_init(|| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        Some(now.saturating_sub(uptime).as_secs_f64())
    });
    let help = "Start time of the process since unix epoch in seconds.";
    gauge(page, "process_start_time_seconds", help, *started);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_time_does_not_change() {
        let started = |seconds| {
            let mut page = Page::default();
            write(&mut page, Duration::from_secs(seconds));
            let text = page.into_text();
            text.lines().find(|it| it.starts_with("process_start_time")).unwrap().to_owned()
        };
        assert_eq!(started(1), started(2));
    }
}
