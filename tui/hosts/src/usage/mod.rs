//! What the process of a member has used and waited for in a period: processors, memory, descriptors and connections.
//!
//! Invariant: what the host does not show is `None`.

mod report;
mod sockets;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use text::shell::quote;

use crate::shell::Shell;
use crate::{Error, Site};
pub use sockets::Traffic;

/// How often the threads are looked at. The pause is no multiple of the scheduler's period of 100 ms.
const LOOKS_MAX: u32 = 60;
const PAUSE_MIN: Duration = Duration::from_millis(130);
/// What an overloaded host may need beyond the period.
const LATE_BY: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub period_ms: u64,
    /// Whether the process was gone at the end.
    pub has_exited: bool,
    pub looks: Looks,
    /// Of the cgroup that was stopped most often.
    pub throttling: Option<Throttling>,
    /// How long its threads could have run, but had no processor.
    pub waiting_ms: Option<u64>,
    /// Pages that had to be read from disk.
    pub major_faults: Option<u64>,
    /// Of the cgroup whose limit was hit most often.
    pub memory: Option<MemoryUse>,
    pub available_memory_percent: Option<u64>,
    pub descriptors: Option<Descriptors>,
    pub peers: Option<Vec<Traffic>>,
    /// Only the busiest.
    pub clients: Option<Vec<Traffic>>,
}

/// How often the process was looked at, and how often it was stopped by a signal or in a sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Looks {
    pub all: u64,
    pub stopped: u64,
    pub syncing: u64,
}

/// The scheduler's periods in which a cgroup wanted to run, and those in which its CPU limit stopped it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttling {
    pub periods: u64,
    pub throttled: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryUse {
    /// In bytes.
    pub limit: u64,
    pub hits: u64,
    /// Processes that the kernel has killed, in the period and since the cgroup was made.
    pub kills: u64,
    pub kills_ever: u64,
    /// How long a thread has waited for memory. Only cgroup v2 counts that.
    pub stalled_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptors {
    pub open: u64,
    pub limit: u64,
}

/// A filter for `ss`. No socket has port 0.
fn on_ports(sides: &[&str], urls: &[String]) -> String {
    let mut terms = vec!["sport = :0".to_owned()];
    for port in urls.iter().filter_map(|url| url.trim_end_matches('/').rsplit(':').next()) {
        if port.parse::<u16>().is_ok() {
            terms.extend(sides.iter().map(|side| format!("{side} = :{port}")));
        }
    }
    terms.join(" or ")
}

/// `peer_urls` are those of the other members.
pub async fn read(site: &Site, period: Duration, peer_urls: &[String]) -> Result<Usage, Error> {
    let pid = site.pid().ok_or_else(|| Error::Refused(format!("{} has no process", site.name)))?;
    let own_urls = site.launch.urls("listen-peer-urls");
    let client_urls =
        [site.launch.urls("listen-client-urls"), site.member.client_urls.clone()].concat();
    let script = format!(
        "{}\nusage {pid} {} {:.3} {} {}",
        include_str!("usage.sh"),
        period.as_millis() / 10,
        PAUSE_MIN.max(period * 103 / 100 / LOOKS_MAX).as_secs_f64(),
        quote(&on_ports(&["sport", "dport"], &[&own_urls, peer_urls].concat())),
        quote(&on_ports(&["sport"], &client_urls)),
    );
    let late = || Error::Failed("its host has not responded in time".to_owned());
    let output = tokio::time::timeout(period + LATE_BY, Shell::of(site)?.run(&script)).await;
    report::parse(&String::from_utf8_lossy(&output.map_err(|_| late())??))
        .ok_or_else(|| Error::Failed("its host's report is incomplete".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Launch, Member, Process, Runs};

    #[tokio::test]
    async fn a_stopped_process_is_seen_as_stopped() {
        let mut child = tokio::process::Command::new("sh")
            .args(["-c", "kill -STOP $$"])
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let process = Process { pid: child.id(), ..Process::default() };
        let runs = Runs::Commands { start: None, stop: None };
        let site = Site::new(Member::default(), runs, Launch::default(), Some(process));
        let period = Duration::from_millis(100);
        let mut usage = read(&site, period, &[]).await.unwrap();
        for _ in 0..100 {
            if usage.looks.stopped == 0 {
                usage = read(&site, period, &[]).await.unwrap();
            }
        }
        assert!(usage.looks.stopped > 0 && !usage.has_exited, "{usage:?}");
        assert!(usage.descriptors.unwrap().open >= 3 && usage.major_faults.is_some(), "{usage:?}");
        child.kill().await.unwrap();
        assert!(read(&site, period, &[]).await.unwrap().has_exited);
    }
}
