//! Whether the program still sends calls on a connection that passes nothing.
//!
//! The proxy does not see such calls, but their bytes pile up in its socket.
//!
//! Invariant: this alone never fails a drill, since a retry elsewhere may hide the timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use playground::{spec::ClusterSpec, tcp_table};

use super::habits::Habit;
use super::{Objection, Program, Wait};

/// A client that takes three members in turn has met each after so many calls.
pub const ROUND: usize = 4;

fn unread(ports: &[u16]) -> BTreeMap<(u16, u16), u32> {
    let open =
        tcp_table::all().into_iter().filter(|it| it.is_established() && ports.contains(&it.port));
    open.map(|it| ((it.port, it.peer_port), it.unread)).collect()
}

impl Program {
    /// Waits for a round of its regular calls in which no bytes pile up.
    pub(super) async fn leaves_silent_connections(&self, limit: Duration) -> Result<(), Objection> {
        let habits: Vec<_> = self.habits().into_iter().filter(|it| it.is_steady).collect();
        let Some(gap) = habits.iter().map(|it| it.gap).max().filter(|_| self.hangs()) else {
            return Ok(());
        };
        let shell = self.instances.lock().shell.clone();
        let urls = ClusterSpec::load(&shell.home.cluster(&shell.cluster).spec())?.endpoints();
        let ports: Vec<u16> =
            urls.iter().filter_map(|url| url.rsplit(':').next()?.parse().ok()).collect();
        let (mut wait, mut before) = (Wait::new(), unread(&ports));
        let (mut since, mut quiet) = (self.traffic.lock().calls.len(), Wait::observing());
        let round = gap * ROUND as u32;
        while self.goes_on(&mut wait, limit + round).await? {
            let (now, calls) = (unread(&ports), &self.traffic.lock().calls);
            // A socket that works is empty most of the time.
            if now.iter().any(|(it, now)| before.get(it).is_some_and(|old| (1..*now).contains(old)))
            {
                (since, quiet) = (calls.len(), Wait::observing());
            }
            before = now;
            let has_round = |it: &Habit| {
                calls[since..].iter().filter(|call| it.includes(call)).count() >= ROUND
            };
            // Calls that have waited for an election end together, and are no round.
            if self.counted(&quiet) >= round && habits.iter().all(has_round) {
                return Ok(());
            }
        }
        let what = format!(
            "after {} s the program still sends calls on a silent connection, which keepalive pings would close",
            wait.began.elapsed().as_secs()
        );
        Err(Objection::undecided(what, "counts the requests that failed"))
    }
}
