//! Why writes take as long as they do.
//!
//! A write is acknowledged when the leader and enough followers for a majority have it on their disks. So
//! it waits for the leader's disk, for the fastest of the followers, for the network between them, and
//! until the leader's database is free. The longest of these is named.

use crate::widgets::theme::Tone;
use health::quorum;
use health::rules::{Level, Metric};
use text::order::Order as _;

/// Writes that take longer are worth an advice, even below all limits.
const SLOW_S: f64 = 0.05;

/// What is known about a voter. Times are in seconds.
#[derive(Clone, Debug, Default)]
pub struct Voter {
    pub name: String,
    pub leads: bool,
    /// How long its writes have been watched.
    pub watched_s: u64,
    pub write: Option<f64>,
    pub disk_sync: Option<f64>,
    /// Half of the syncs take less.
    pub typical_sync: Option<f64>,
    pub backend_commit: Option<f64>,
    /// To each other member, the shortest first.
    pub round_trips: Vec<f64>,
}

/// Something that writes wait for.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    pub metric: Metric,
    seconds: f64,
    /// The member that is waited for; none for the network.
    pub member: Option<String>,
}

/// How long writes take, and why.
#[derive(Clone, Debug, PartialEq)]
pub struct Verdict {
    pub tone: Tone,
    pub text: String,
    pub wait: Option<Wait>,
}

impl Verdict {
    /// Without a reason.
    pub fn unknown(text: &str) -> Self {
        Self { tone: Tone::Text, text: text.to_owned(), wait: None }
    }
}

/// Says how long writes take, and what they wait for longest.
///
/// `network` is how long a majority takes to confirm the leader, as linearizable reads show it: etcd
/// itself measures round trips only every 30 seconds.
pub fn verdict(voters: &[Voter], network: Option<f64>) -> Verdict {
    let took = voters.iter().filter_map(|voter| voter.write).max_by(f64::total_cmp);
    if took.is_none() && voters.iter().all(|voter| voter.disk_sync.is_none()) {
        return Verdict::unknown(&match voters.iter().map(|voter| voter.watched_s).max() {
            None | Some(0) => "It is not known how long writes take.".to_owned(),
            Some(seconds) => {
                format!("No write was seen in {} of metrics.", text::duration(seconds))
            }
        });
    }
    let Some(wait) = longest_wait(voters, took, network) else {
        return Verdict::unknown(
            "No member says that it leads, so it is not known what writes wait for.",
        );
    };
    let of_wait = wait.metric.rule().level(wait.seconds);
    let of_writes = took.map_or(Level::Fine, |seconds| Metric::Write.rule().level(seconds));
    let level = of_wait.max(of_writes);
    let is_slow = level > Level::Fine || took.is_some_and(|seconds| seconds >= SLOW_S);
    let begin = match took {
        Some(seconds) => format!("Writes take {} (p99). They wait", latency(seconds)),
        None => "Writes wait".to_owned(),
    };
    let advice = if is_slow { wait.advice() } else { "" };
    let text = format!("{begin} longest for {}.{advice}", wait.reason());
    Verdict { tone: super::style(level).0, text, wait: Some(wait) }
}

fn longest_wait(voters: &[Voter], took: Option<f64>, network: Option<f64>) -> Option<Wait> {
    let leader = voters.iter().find(|voter| voter.leads)?;
    let mut followers: Vec<&Voter> =
        voters.iter().filter(|voter| !voter.leads && voter.disk_sync.is_some()).collect();
    followers.order_by(|a, b| a.disk_sync.unwrap_or(0.0).total_cmp(&b.disk_sync.unwrap_or(0.0)));
    // The slowest follower that a majority needs, if the others are faster.
    let needed = quorum(voters.len()).checked_sub(2);
    let follower = needed.and_then(|at| followers.get(at));

    let of = |voter: &Voter, metric, seconds: Option<f64>| {
        seconds.map(|seconds| Wait { metric, seconds, member: Some(voter.name.clone()) })
    };
    // A member responds to its own clients only when its own disk has the write.
    let slowest = voters.iter().find(|voter| voter.write.is_some() && voter.write == took);
    let own_disk = slowest.and_then(|voter| of(voter, Metric::DiskSync, voter.disk_sync));
    let disks = of(leader, Metric::DiskSync, leader.disk_sync)
        .into_iter()
        .chain(own_disk)
        .chain(follower.and_then(|voter| of(voter, Metric::DiskSync, voter.disk_sync)));
    let disk = disks.max_by(|a, b| a.seconds.total_cmp(&b.seconds));
    // Only some writes meet a commit, so it can take longer than they do.
    let commit = leader.backend_commit.filter(|it| took.is_none_or(|took| *it <= took));
    // A confirmation waits for a sync of the leader's disk as well, and under load for the one before.
    let sync = leader.typical_sync.unwrap_or(0.0);
    let network = network.filter(|seconds| *seconds > 3.0 * sync).map(|seconds| seconds - sync);
    let trip = needed.and_then(|at| {
        leader.round_trips.get(at).copied().into_iter().chain(network).max_by(f64::total_cmp)
    });
    let trip = trip.map(|seconds| Wait { metric: Metric::RoundTrip, seconds, member: None });
    let waits = disk.into_iter().chain(of(leader, Metric::BackendCommit, commit)).chain(trip);
    waits.max_by(|a, b| a.seconds.total_cmp(&b.seconds))
}

impl Wait {
    fn reason(&self) -> String {
        let seconds = latency(self.seconds);
        let member = self.member.as_deref().unwrap_or_default();
        match self.metric {
            Metric::DiskSync => format!("the disk of {member}: syncing its log takes {seconds}"),
            Metric::BackendCommit => {
                format!("the disk of {member}: writing its database takes {seconds}")
            }
            _ => format!("the network between the members: a response takes {seconds}"),
        }
    }

    fn advice(&self) -> &'static str {
        match self.member {
            Some(_) => " Give it a fast disk that nothing else uses.",
            None => " Check the connections between them.",
        }
    }
}

fn latency(seconds: f64) -> String {
    text::latency((seconds * 1_000_000.0) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(name: &str, disk_ms: f64) -> Voter {
        let seconds = Some(disk_ms / 1_000.0);
        Voter { name: name.into(), disk_sync: seconds, typical_sync: seconds, ..Voter::default() }
    }

    fn leader(disk_ms: f64, write_ms: f64) -> Voter {
        let round_trips = vec![0.001, 0.002];
        Voter { leads: true, write: Some(write_ms / 1_000.0), round_trips, ..voter("n1", disk_ms) }
    }

    #[test]
    fn a_slow_disk_is_named_only_if_a_majority_needs_it() {
        let text = |voters: &[Voter]| verdict(voters, None).text;
        let slow_leader = text(&[leader(96.0, 104.0), voter("n2", 2.0), voter("n3", 2.0)]);
        assert!(slow_leader.starts_with("Writes take 104 ms (p99)"), "{slow_leader}");
        assert!(slow_leader.contains("disk of n1: syncing its log takes 96 ms"), "{slow_leader}");
        let one_follower = text(&[leader(2.0, 6.0), voter("n2", 96.0), voter("n3", 3.0)]);
        assert!(one_follower.contains("disk of n3"), "{one_follower}");
        assert!(!one_follower.contains("fast disk"), "no advice is needed: {one_follower}");
        let both_followers = text(&[leader(2.0, 60.0), voter("n2", 96.0), voter("n3", 58.0)]);
        assert!(
            both_followers.contains("disk of n3: syncing its log takes 58 ms"),
            "{both_followers}"
        );
    }

    #[test]
    fn the_clients_of_a_follower_wait_for_its_disk() {
        let slow = Voter { write: Some(1.0), ..voter("n2", 900.0) };
        let text = verdict(&[leader(2.0, 6.0), slow, voter("n3", 3.0)], Some(0.09)).text;
        assert!(text.contains("disk of n2"), "{text}");
    }

    #[test]
    fn a_slow_network_is_seen_before_etcd_has_measured_it() {
        let voters = [leader(2.0, 60.0), voter("n2", 2.0), voter("n3", 2.0)];
        let Verdict { tone, text, .. } = verdict(&voters, Some(0.051));
        assert!(text.contains("network between the members: a response takes 49 ms"), "{text}");
        assert_eq!(tone, Tone::Text, "below all limits");
        let uneven = Voter { typical_sync: Some(0.004), ..leader(46.0, 250.0) };
        let text = verdict(&[uneven, voter("n2", 15.0), voter("n3", 23.0)], Some(0.12)).text;
        assert!(text.contains("a response takes 116 ms"), "some slow syncs do not hide it: {text}");
        let voters = [leader(48.0, 60.0), voter("n2", 2.0), voter("n3", 2.0)];
        let text = verdict(&voters, Some(0.06)).text;
        assert!(text.contains("disk of n1"), "a confirmation waits for the disk: {text}");
        let text = verdict(&voters, Some(0.11)).text;
        assert!(text.contains("disk of n1"), "under load it waits twice: {text}");
    }

    #[test]
    fn nothing_is_said_about_writes_that_do_not_happen() {
        let idle = Voter { leads: true, ..Voter::default() };
        let idle = Voter { watched_s: 2, ..idle };
        assert_eq!(verdict(&[idle], Some(0.2)).text, "No write was seen in 2s of metrics.");
        assert!(verdict(&[], None).text.starts_with("It is not known"));
        let of_35 = Voter { write: None, ..leader(12.0, 0.0) };
        assert!(verdict(&[of_35], None).text.starts_with("Writes wait longest for the disk of n1"));
    }
}
