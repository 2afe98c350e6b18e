//! One episode: what the members have logged in it, as a kind and a sentence. Pure.
//!
//! Invariant: the sentence lists what was logged, with direct evidence first. A member whose requests were
//! slow is never given as a cause.

use serde::Serialize;

use super::member_log::MemberLog;
use super::tally::{Election, Tally, Times};

/// An election this close to a transfer is its result. Some lines have no fraction of a second.
const TRANSFER_WITHIN_MS: u64 = 5_000;
/// Shorter work explains no election: etcd's election timeout is 1 s by default.
const DEPOSES_FROM_MS: u64 = 500;
/// A split vote takes a few campaigns too.
const CAMPAIGNS_PER_ELECTION: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Episode {
    pub begins_unix_ms: u64,
    pub ends_unix_ms: u64,
    pub kind: Kind,
    /// Those that have logged the evidence of its kind. If it is unexplained, all that have logged something.
    pub members: Vec<String>,
    /// Without transfers of the leadership.
    pub elections: usize,
    pub longest_request_ms: Option<u64>,
    pub text: String,
    pub evidence: Vec<Evidence>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Evidence {
    pub member: String,
    #[serde(flatten)]
    pub tally: Tally,
}

/// The gravest thing for which there is direct evidence, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Disk,
    OpenFiles,
    NoSpace,
    /// A fatal message, or a start without a shutdown before it.
    Exit,
    Defragmentation,
    LargeReads,
    Restart,
    Transfer,
    Unexplained,
}

impl Kind {
    /// Whether an operator, rather than a fault, usually causes this kind of episode.
    pub fn is_deliberate(self) -> bool {
        matches!(self, Self::Defragmentation | Self::Restart | Self::Transfer)
    }
}

/// The tallies of an episode.
pub(super) struct Group<'a> {
    pub logs: &'a [MemberLog],
    pub members: Vec<(&'a MemberLog, Tally)>,
    /// By term.
    pub elections: Vec<Election>,
}

impl Group<'_> {
    /// `None` if there is nothing to say, as when a member has only learned of an earlier election.
    pub fn into_episode(self) -> Option<Episode> {
        let begins_unix_ms = self.tallies().map(|tally| tally.begins_ms).min()?;
        let ends_unix_ms = self.tallies().map(|tally| tally.ends_ms).max()?;
        let (kind, members) = self.kind();
        let mut clauses = self.direct_evidence(kind);
        clauses.extend(self.instability(kind));
        let alone = self.slow_alone(begins_unix_ms).filter(|_| kind == Kind::Unexplained);
        clauses.extend(self.delays(kind, alone));
        if clauses.is_empty() {
            return None;
        }
        if kind == Kind::Unexplained {
            clauses.extend(self.compactions(begins_unix_ms, ends_unix_ms));
            let is_one_log = alone.is_some() || self.logs.len() == 1;
            let subject = if is_one_log { "its log does" } else { "the logs do" };
            clauses.push(format!("{subject} not say why"));
        }
        let longest_ms = self.requests().longest_ms;
        let elections = self.unplanned_elections().count();
        let evidence =
            |(log, tally): (&MemberLog, Tally)| Evidence { member: log.name().to_owned(), tally };
        Some(Episode {
            begins_unix_ms,
            ends_unix_ms,
            kind,
            members,
            elections,
            longest_request_ms: (longest_ms > 0).then_some(longest_ms),
            text: clauses.join("; "),
            evidence: self.members.into_iter().map(evidence).collect(),
        })
    }

    fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.members.iter().map(|(_, tally)| tally)
    }

    fn names(&self, has: impl Fn(&Tally) -> bool) -> Vec<String> {
        let members = self.members.iter().filter(|(_, tally)| has(tally));
        members.map(|(log, _)| log.name().to_owned()).collect()
    }

    fn name_of(&self, id: u64) -> String {
        let log = self.logs.iter().find(|log| log.id == Some(id));
        log.map_or_else(|| format!("member {id:x}"), |log| log.name().to_owned())
    }

    fn requests(&self) -> Times {
        let mut all = Times::default();
        self.tallies().for_each(|tally| all.add(tally.requests()));
        all
    }

    fn is_transfer(&self, election: &Election) -> bool {
        self.tallies().flat_map(|tally| &tally.details().transfers).any(|transfer| {
            transfer.to == election.leader
                && transfer.unix_ms.abs_diff(election.unix_ms) <= TRANSFER_WITHIN_MS
        })
    }

    fn unplanned_elections(&self) -> impl Iterator<Item = &Election> {
        self.elections.iter().filter(|election| !self.is_transfer(election))
    }

    /// Those who have got the leadership by a transfer.
    fn transferees(&self) -> Vec<String> {
        let mut names = Vec::new();
        for election in self.elections.iter().filter(|election| self.is_transfer(election)) {
            let name = self.name_of(election.leader);
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The members that others could not reach because they had been stopped in an earlier episode.
    fn stopped_peers(&self) -> Vec<&MemberLog> {
        let begins_ms = self.tallies().map(|tally| tally.begins_ms).min().unwrap_or(0);
        let is_missed = |log: &&MemberLog| {
            let mut peers = self.tallies().flat_map(|tally| &tally.details().unreachable_peers);
            peers.any(|peer| log.id == Some(*peer))
                && log.is_stopped_at(begins_ms)
                && self.members.iter().all(|(own, _)| own.name() != log.name())
        };
        self.logs.iter().filter(is_missed).collect()
    }

    /// With the members that it concerns.
    fn kind(&self) -> (Kind, Vec<String>) {
        // Work explains a delay if it has taken at least half of its time.
        let longest_ms = self.requests().longest_ms;
        let has_election = self.unplanned_elections().next().is_some();
        let explains = |work: Times| {
            work.count > 0
                && 2 * work.longest_ms >= longest_ms
                && (!has_election || work.longest_ms >= DEPOSES_FROM_MS)
        };
        // The time of a read includes its wait for a leader.
        let reads_much =
            |tally: &Tally| explains(tally.details().large_reads) && tally.leader_losses == 0;
        let lacks_space =
            |tally: &Tally| tally.details().no_space_alarms + tally.writes_refused_for_space > 0;
        let defragments = |tally: &Tally| {
            explains(tally.details().defragmentations) || unfinished_defragmentations(tally) > 0
        };
        let has_exited = |tally: &Tally| {
            tally.details().fatal_message.is_some() || tally.details().starts_without_shutdown > 0
        };
        let is_smooth = !has_election && longest_ms < 1_000;
        let stopped = self.stopped_peers().into_iter().map(|log| log.name().to_owned());
        let is_quiet = self.tallies().all(|tally| !tally.is_grave() && tally.delays().count == 0);
        let candidates = [
            (Kind::Disk, self.names(|tally| tally.slow_syncs.count > 0)),
            (Kind::OpenFiles, self.names(|tally| tally.out_of_files > 0)),
            (Kind::NoSpace, self.names(lacks_space)),
            (Kind::Exit, self.names(has_exited)),
            (Kind::Defragmentation, self.names(defragments)),
            (Kind::LargeReads, self.names(reads_much)),
            (Kind::Restart, self.names(|tally| tally.starts + tally.stops > 0)),
            (Kind::Restart, if is_quiet { stopped.collect() } else { Vec::new() }),
            (Kind::Transfer, if is_smooth { self.transferees() } else { Vec::new() }),
        ];
        let found = candidates.into_iter().find(|(_, members)| !members.is_empty());
        found.unwrap_or_else(|| (Kind::Unexplained, self.names(|_| true)))
    }

    /// One clause for each distinct predicate: `cp1 and cp2 started`.
    fn alike(&self, predicate: impl Fn(&Tally) -> Option<String>) -> Vec<String> {
        let mut said: Vec<(String, Vec<String>)> = Vec::new();
        for (log, tally) in &self.members {
            let Some(text) = predicate(tally) else { continue };
            match said.iter_mut().find(|(known, _)| *known == text) {
                Some((_, names)) => names.push(log.name().to_owned()),
                None => said.push((text, vec![log.name().to_owned()])),
            }
        }
        said.iter().map(|(text, names)| format!("{} {text}", text::listed(names))).collect()
    }

    fn direct_evidence(&self, kind: Kind) -> Vec<String> {
        let mut clauses = Vec::new();
        for (log, tally) in self.members.iter().filter(|(_, tally)| tally.slow_syncs.count > 0) {
            clauses.push(format!(
                "the disk of {} stalled{}",
                log.name(),
                how_long(tally.slow_syncs)
            ));
        }
        let phrase = |is_so: bool, text: &str| is_so.then(|| text.to_owned());
        clauses.extend(self.alike(|it| phrase(it.out_of_files > 0, "ran out of file descriptors")));
        if self.tallies().any(|tally| tally.details().no_space_alarms > 0) {
            clauses.push("the alarm NOSPACE was raised".to_owned());
        }
        let refused = self.tallies().map(|tally| tally.writes_refused_for_space).max();
        if let Some(count @ 1..) = refused {
            let writes = text::count_with_commas(count.into(), "write");
            clauses.push(format!("the alarm NOSPACE blocked {writes}"));
        }
        clauses.extend(self.alike(|tally| {
            let details = tally.details();
            let when = if details.is_fatal_undated { " then or later" } else { "" };
            Some(format!("exited{when} with \"{}\"", details.fatal_message.as_ref()?))
        }));
        clauses.extend(self.alike(defragmentation));
        if kind == Kind::LargeReads {
            clauses.extend(self.alike(large_reads));
        }
        clauses.extend(self.alike(restarts));
        clauses.extend(self.stopped_peers().iter().map(|log| format!("{} was down", log.name())));
        let transferees = self.transferees();
        if !transferees.is_empty() {
            clauses.push(format!("the leadership was handed to {}", text::listed(&transferees)));
        }
        clauses
    }

    /// Lost connections and elections.
    fn instability(&self, kind: Kind) -> Vec<String> {
        let was_down = |tally: &Tally| tally.starts + tally.stops > 0;
        let is_explained = |peer: &u64| {
            self.members.iter().any(|(log, tally)| log.id == Some(*peer) && was_down(tally))
        };
        let mut clauses = self.alike(|tally| {
            let peers = tally.details().lost_peers.iter().filter(|peer| !is_explained(peer));
            let peers = Vec::from_iter(peers.map(|peer| self.name_of(*peer)));
            (!peers.is_empty() && !was_down(tally))
                .then(|| format!("lost the connection to {}", text::listed(&peers)))
        });
        let stopped = self.stopped_peers();
        clauses.extend(self.alike(|tally| {
            let details = tally.details();
            let is_new = |peer: &&u64| {
                !is_explained(peer)
                    && !details.lost_peers.contains(peer)
                    && stopped.iter().all(|log| log.id != Some(**peer))
            };
            let peers = details.unreachable_peers.iter().filter(is_new);
            let peers = Vec::from_iter(peers.map(|peer| self.name_of(*peer)));
            (!peers.is_empty()).then(|| format!("could not reach {}", text::listed(&peers)))
        }));
        let usual_campaigns = CAMPAIGNS_PER_ELECTION * (self.elections.len() + 1);
        clauses.extend(self.alike(|tally| {
            let count = text::number(tally.campaigns.into());
            (tally.campaigns as usize > usual_campaigns)
                .then(|| format!("had no leader, and stood for election {count} times"))
        }));
        if let Some(first) = self.unplanned_elections().next() {
            let count = text::count(self.unplanned_elections().count(), "election");
            clauses.push(match first.previous.filter(|_| kind == Kind::Unexplained) {
                Some(previous) => format!("{count} after {} had led", self.name_of(previous)),
                None => count,
            });
        } else if self.elections.is_empty() {
            clauses.extend(
                self.alike(|it| (it.leader_losses > 0).then(|| "lost the leader".to_owned())),
            );
            let asked = self.tallies().flat_map(|tally| &tally.details().transfers).next();
            clauses.extend(asked.map(|transfer| {
                format!("a transfer of the leadership to {} began", self.name_of(transfer.to))
            }));
        }
        clauses
    }

    /// The one member that was slow, if the logs of the others show that they were not.
    fn slow_alone(&self, begins_ms: u64) -> Option<&str> {
        let [(log, tally)] = &self.members[..] else { return None };
        let has_witnesses = self.logs.len() > 1
            && self.logs.iter().all(|other| other.name() == log.name() || other.covers(begins_ms));
        (has_witnesses && tally.requests().count > 0).then(|| log.name())
    }

    fn delays(&self, kind: Kind, alone: Option<&str>) -> Vec<String> {
        let mut clauses = Vec::new();
        if kind == Kind::Unexplained {
            clauses = self.alike(|tally| {
                let late = tally.late_heartbeats;
                (late.count > 0)
                    .then(|| format!("sent heartbeats up to {} late", span(late.longest_ms)))
            });
        }
        let slow = self.names(|tally| tally.requests().count > 0);
        let requests = self.requests();
        let took = match requests.count {
            1 => format!("a request took {}", span(requests.longest_ms)),
            _ => format!("requests took up to {}", span(requests.longest_ms)),
        };
        if let Some(name) = alone {
            clauses.push(format!("only {name} was slow: {took}"));
        } else if !slow.is_empty() {
            clauses.push(format!("{took} at {}", text::listed(&slow)));
        } else {
            let waited = self.names(|tally| tally.late_read_indexes > 0);
            if !waited.is_empty() {
                clauses.push(format!("reads waited for the leader at {}", text::listed(&waited)));
            }
        }
        clauses
    }

    /// Compactions are frequent, so one that coincides with an episode need not be its cause.
    fn compactions(&self, begins_ms: u64, ends_ms: u64) -> Option<String> {
        let coincides = |log: &&MemberLog| {
            log.compactions.iter().any(|span| {
                let shared_ms =
                    ends_ms.min(*span.end()).saturating_sub(begins_ms.max(*span.start()));
                2 * shared_ms > ends_ms - begins_ms
            })
        };
        let names =
            Vec::from_iter(self.logs.iter().filter(coincides).map(|it| it.name().to_owned()));
        (!names.is_empty())
            .then(|| format!("a compaction ran meanwhile at {}", text::listed(&names)))
    }
}

fn unfinished_defragmentations(tally: &Tally) -> u64 {
    let details = tally.details();
    u64::from(details.defragmentations_begun).saturating_sub(details.defragmentations.count)
}

fn defragmentation(tally: &Tally) -> Option<String> {
    let details = tally.details();
    if details.defragmentations.count == 0 {
        return (details.defragmentations_begun > 0).then(|| "began to defragment".to_owned());
    }
    let client = details.defragmented_by.as_ref().map(|host| format!(", at the request of {host}"));
    Some(format!(
        "defragmented{}{}",
        how_long(details.defragmentations),
        client.unwrap_or_default()
    ))
}

fn large_reads(tally: &Tally) -> Option<String> {
    let details = tally.details();
    let read = details.largest_read.as_ref()?;
    let size = text::size(i64::try_from(read.bytes).unwrap_or(i64::MAX));
    let client = read.client.as_ref().map(|host| format!(" by {host}")).unwrap_or_default();
    Some(match details.large_reads.count {
        1 => format!("served a read of {size} from {}{client}", read.key),
        count => {
            format!("served {count} large reads, the largest of {size} from {}{client}", read.key)
        }
    })
}

fn restarts(tally: &Tally) -> Option<String> {
    let repeated =
        if tally.starts > 1 { format!(" {} times", tally.starts) } else { String::new() };
    let details = tally.details();
    Some(match (tally.stops, tally.starts) {
        (0, 0) => return None,
        (_, 0) => "stopped on a signal".to_owned(),
        (0, _) if details.starts_without_shutdown > 0 && details.fatal_message.is_none() => {
            format!("started again{repeated} with no shutdown in the log")
        }
        (0, _) => format!("started{repeated}"),
        _ if details.last_stop_ms > details.last_start_ms => {
            format!("started{repeated} and then stopped on a signal")
        }
        _ => format!("stopped on a signal and started{repeated}"),
    })
}

/// ` for 2.5 s`, or ` 6 times, for up to 3.0 s`.
fn how_long(times: Times) -> String {
    match times.count {
        1 => format!(" for {}", span(times.longest_ms)),
        count => format!(" {} times, for up to {}", text::number(count), span(times.longest_ms)),
    }
}

pub(super) fn span(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => text::latency(ms * 1_000),
        _ => text::duration(ms / 1_000),
    }
}
