//! What one member has logged in a span of time, as counts and maxima. Pure.
//!
//! Invariant: the sum of two tallies is the tally of their lines.

use std::time::Duration;

use serde::Serialize;

/// A request or a heartbeat that is this late makes an episode by itself.
const GRAVE_MS: u64 = 1_000;
/// No cluster has more members.
const PEERS_MAX: usize = 16;

/// How often something took long, and how long at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Times {
    pub count: u64,
    pub longest_ms: u64,
}

impl Times {
    pub(super) fn once(took: Duration) -> Self {
        Self { count: 1, longest_ms: took.as_millis() as u64 }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.longest_ms = self.longest_ms.max(other.longest_ms);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    /// When the earliest of these things began, which is before it was logged.
    #[serde(skip)]
    pub(super) begins_ms: u64,
    /// When the last was logged.
    #[serde(skip)]
    pub(super) ends_ms: u64,
    pub slow_syncs: Times,
    /// `apply request took too long`.
    pub slow_requests: Times,
    /// `request stats`. A request may be in both.
    pub slow_calls: Times,
    pub late_heartbeats: Times,
    pub late_read_indexes: u32,
    pub leader_losses: u32,
    /// How often it has stood for election.
    pub campaigns: u32,
    pub failed_peer_probes: u32,
    pub writes_refused_for_space: u32,
    pub starts: u32,
    pub stops: u32,
    pub out_of_files: u32,
    #[serde(flatten)]
    pub(super) details: Option<Box<Details>>,
}

/// What few tallies have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Details {
    #[serde(skip)]
    pub elections: Vec<Election>,
    #[serde(skip)]
    pub transfers: Vec<Transfer>,
    #[serde(skip)]
    pub lost_peers: Vec<u64>,
    #[serde(skip)]
    pub unreachable_peers: Vec<u64>,
    /// Shutdowns for which no signal was logged.
    #[serde(skip)]
    pub closings: u32,
    /// When the last start and the last stop were logged; 0 without one.
    #[serde(skip)]
    pub last_start_ms: u64,
    #[serde(skip)]
    pub last_stop_ms: u64,
    /// Starts before which the log has an earlier run, and no shutdown.
    pub starts_without_shutdown: u32,
    pub fatal_message: Option<String>,
    /// Whether that message has no time, and has got the one of the line before it.
    pub is_fatal_undated: bool,
    pub no_space_alarms: u32,
    pub defragmentations_begun: u32,
    pub defragmentations: Times,
    pub defragmented_by: Option<String>,
    /// Slow reads whose time is in proportion to their size.
    pub large_reads: Times,
    pub largest_read: Option<LargeRead>,
    /// The largest of those whose client was logged.
    #[serde(skip)]
    pub largest_call: Option<LargeRead>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Election {
    pub unix_ms: u64,
    pub term: u64,
    pub leader: u64,
    pub previous: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transfer {
    pub unix_ms: u64,
    pub to: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct LargeRead {
    pub key: String,
    pub bytes: u64,
    pub client: Option<String>,
}

static NO_DETAILS: Details = Details {
    elections: Vec::new(),
    transfers: Vec::new(),
    lost_peers: Vec::new(),
    unreachable_peers: Vec::new(),
    closings: 0,
    is_fatal_undated: false,
    last_start_ms: 0,
    last_stop_ms: 0,
    starts_without_shutdown: 0,
    fatal_message: None,
    no_space_alarms: 0,
    defragmentations_begun: 0,
    defragmentations: Times { count: 0, longest_ms: 0 },
    defragmented_by: None,
    large_reads: Times { count: 0, longest_ms: 0 },
    largest_read: None,
    largest_call: None,
};

impl Tally {
    pub(super) fn at(unix_ms: u64) -> Self {
        Self { begins_ms: unix_ms, ends_ms: unix_ms, ..Self::default() }
    }

    /// Counts something that has ended with this tally's line.
    pub(super) fn lasted(&mut self, took: Duration) -> Times {
        let times = Times::once(took);
        self.begins_ms = self.ends_ms.saturating_sub(times.longest_ms);
        times
    }

    pub(super) fn details(&self) -> &Details {
        self.details.as_deref().unwrap_or(&NO_DETAILS)
    }

    pub(super) fn details_mut(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.begins_ms = self.begins_ms.min(other.begins_ms);
        self.ends_ms = self.ends_ms.max(other.ends_ms);
        self.slow_syncs.add(other.slow_syncs);
        self.slow_requests.add(other.slow_requests);
        self.slow_calls.add(other.slow_calls);
        self.late_heartbeats.add(other.late_heartbeats);
        self.late_read_indexes += other.late_read_indexes;
        self.leader_losses += other.leader_losses;
        self.campaigns += other.campaigns;
        self.failed_peer_probes += other.failed_peer_probes;
        self.writes_refused_for_space += other.writes_refused_for_space;
        self.starts += other.starts;
        self.stops += other.stops;
        self.out_of_files += other.out_of_files;
        if let Some(details) = &other.details {
            self.details_mut().add(details);
        }
    }

    /// The slow requests, none of them counted twice.
    pub(super) fn requests(&self) -> Times {
        Times {
            count: self.slow_requests.count.max(self.slow_calls.count),
            longest_ms: self.slow_requests.longest_ms.max(self.slow_calls.longest_ms),
        }
    }

    /// The warnings that show a delay, and not its cause.
    pub(super) fn delays(&self) -> Times {
        let mut delays = self.requests();
        delays.add(self.late_heartbeats);
        delays.count += u64::from(self.late_read_indexes);
        delays
    }

    /// Whether it is worth an episode, however short.
    pub(super) fn is_grave(&self) -> bool {
        let details = self.details();
        let counts = [
            self.leader_losses,
            self.campaigns,
            self.writes_refused_for_space,
            self.starts,
            self.stops,
            self.out_of_files,
            details.no_space_alarms,
            details.defragmentations_begun,
        ];
        counts.iter().any(|count| *count > 0)
            || self.slow_syncs.count + details.defragmentations.count > 0
            || self.delays().longest_ms >= GRAVE_MS
            || details.fatal_message.is_some()
            || !details.elections.is_empty()
            || !details.transfers.is_empty()
            || !details.lost_peers.is_empty()
    }
}

impl Details {
    fn add(&mut self, other: &Self) {
        self.elections.extend(&other.elections);
        self.transfers.extend(&other.transfers);
        add_peers(&mut self.lost_peers, &other.lost_peers);
        add_peers(&mut self.unreachable_peers, &other.unreachable_peers);
        self.closings += other.closings;
        self.last_start_ms = self.last_start_ms.max(other.last_start_ms);
        self.last_stop_ms = self.last_stop_ms.max(other.last_stop_ms);
        self.starts_without_shutdown += other.starts_without_shutdown;
        self.no_space_alarms += other.no_space_alarms;
        self.defragmentations_begun += other.defragmentations_begun;
        self.defragmentations.add(other.defragmentations);
        self.large_reads.add(other.large_reads);
        if self.fatal_message.is_none() {
            self.fatal_message.clone_from(&other.fatal_message);
            self.is_fatal_undated = other.is_fatal_undated;
        }
        if self.defragmented_by.is_none() {
            self.defragmented_by.clone_from(&other.defragmented_by);
        }
        keep_larger(&mut self.largest_read, &other.largest_read);
        keep_larger(&mut self.largest_call, &other.largest_call);
        if let (Some(read), Some(call)) = (&mut self.largest_read, &self.largest_call)
            && read.key == call.key
        {
            read.client.clone_from(&call.client);
        }
    }
}

fn add_peers(known: &mut Vec<u64>, others: &[u64]) {
    for peer in others {
        if !known.contains(peer) && known.len() < PEERS_MAX {
            known.push(*peer);
        }
    }
}

fn keep_larger(kept: &mut Option<LargeRead>, other: &Option<LargeRead>) {
    let bytes = |read: &Option<LargeRead>| read.as_ref().map(|read| read.bytes);
    if bytes(other) > bytes(kept) {
        kept.clone_from(other);
    }
}
