//! The cluster as last observed: member list, last answer of each endpoint, and the supervisor's
//! view of a local cluster.
//!
//! Only facts are stored. Rows of the member table, roles and health are derived from them on
//! demand, so that they cannot contradict each other. [`updates`] is the only writer.

mod growth;
mod hosts_view;
pub mod member_row;
mod poll_result;
pub mod quorum;
pub mod remembered;
mod revision_times;
pub mod risk;
pub mod rounds;
pub mod samples;
pub mod saved_plan;
mod saved_steps;
pub mod split;
mod updates;

use crate::certificates::Certificate;
use crate::cluster::samples::Samples;
use crate::level::Level;
use crate::time::Now;
use client::members::{Alarm, Member, MemberStatus};
use client::{Failure, FailureKind};
use growth::Growth;
use health::{Facts, Health, Seen, State, Voter};
use hosts::Site;
use member_row::{MemberRow, Reach};
use protocol::{ClusterView, LinkView, NodeView};
use quorum::Voters;
use revision_times::RevisionTimes;
use std::collections::VecDeque;
use std::time::Duration;

pub use crate::maintenance::member_list::{as_listed, on_host};
pub use poll_result::PollResult;
use saved_plan::SavedPlan;
use text::order::Order as _;
pub use updates::Polling;

/// Consecutive timeouts after which a member counts as down: a single answer may be late.
const TIMEOUTS_TO_BE_DOWN: u32 = 2;
/// Consecutive linearizable reads that a member may fail to answer: one is lost in an election.
const FAILED_READS_TO_BE_CUT_OFF: u32 = 2;
/// How long a member may report no leader. Members learn of a new leader at different times, and
/// are polled once a second.
const LEADERLESS_TO_BE_CUT_OFF_MS: u64 = 1_500;
/// Older events are in the logs.
const EVENTS_KEPT: usize = 1_000;

/// An endpoint that is polled, and its last answer.
#[derive(Clone, Debug, Default)]
pub struct EndpointState {
    pub url: String,
    pub status: Option<MemberStatus>,
    /// When the status was received.
    pub answered: Option<Now>,
    pub rtt_us: u64,
    pub failure: Option<Failure>,
    /// Consecutive timeouts.
    pub timeouts: u32,
    /// Consecutive linearizable reads without an answer.
    pub failed_reads: u32,
    /// Whether the answer to Status is overdue, and whether that to a read is.
    pub overdue: [bool; 2],
    /// Whether it has been asked for a linearizable read, with any outcome.
    pub was_read: bool,
    /// Since when it has reported no leader.
    pub leaderless: Option<Now>,
}

impl EndpointState {
    /// Whether its last answer is still valid.
    pub fn answers(&self) -> bool {
        self.status.is_some()
            && match &self.failure {
                None => true,
                Some(failure) => {
                    failure.kind == FailureKind::Timeout && self.timeouts < TIMEOUTS_TO_BE_DOWN
                }
            }
    }

    /// Whether it has reported no leader for longer than an election explains.
    fn has_no_leader(&self) -> bool {
        let alone = self.leaderless.zip(self.answered);
        alone.is_some_and(|(since, now)| now.since(since) >= LEADERLESS_TO_BE_CUT_OFF_MS)
    }

    /// Whether it answers, but is partitioned from the other members. For a local node the
    /// supervisor decides, which polls more often; `ps` shows the same.
    fn is_cut_off(&self, node: Option<&NodeView>) -> bool {
        let unreachable =
            node.map_or(self.failed_reads >= FAILED_READS_TO_BE_CUT_OFF, |node| node.cut_off);
        self.has_no_leader() || unreachable
    }

    fn is_fresher_than(&self, other: &Self) -> bool {
        let freshness = |it: &Self| (it.answers(), it.answered.map(|answered| answered.mono_ms));
        freshness(self) > freshness(other)
    }
}

/// Why the members are not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unlisted {
    /// etcd's gRPC proxy lists itself in their place.
    Proxy,
    Refused(Failure),
}

/// An entry of the event feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedEvent {
    pub at: Now,
    pub level: Level,
    pub text: String,
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The client URLs that the user gave.
    pub given: Vec<String>,
    /// The time of the last update.
    now: Now,
    pub endpoints: Vec<EndpointState>,
    pub members: Vec<Member>,
    /// The member whose list this is.
    pub members_from: u64,
    /// Why there is no member list, after a member was asked for it.
    pub unlisted: Option<Unlisted>,
    pub alarms: Vec<Alarm>,
    /// How the last question for the alarms has ended.
    pub alarms_asked: Option<Result<(), Failure>>,
    /// Whether a member has shown keys of the v2 API.
    pub has_v2_keys: bool,
    /// Empty until they were read, and without TLS.
    pub certificates: Vec<Certificate>,
    /// The supervisor's view; empty for a remote cluster whose hosts are not known.
    pub view: ClusterView,
    /// Where and how the members run, as far as they can be controlled.
    pub sites: Vec<Site>,
    /// The plans that have begun and not ended.
    pub saved_plans: Vec<SavedPlan>,
    /// Whether the supervisor has ended.
    pub supervisor_gone: bool,
    /// The round in which a linearizable read was last answered. Rounds are a second apart.
    pub read_in: Option<u64>,
    /// Charts: one sample for each round.
    pub writes: Samples,
    pub reads: Samples,
    pub local_reads: Samples,
    pub rounds: u64,
    pub history: rounds::Rounds,
    pub revision_times: RevisionTimes,
    pub growth: Growth,
    pub events: VecDeque<FeedEvent>,
    /// How many snapshots the supervisor has said that it saved.
    pub backups: usize,
    announced: updates::Announced,
    pending: updates::PendingSamples,
}

impl Cluster {
    /// Inserts an event into the feed, which is sorted by time.
    pub fn note(&mut self, at: Now, level: Level, text: impl Into<String>) {
        if self.events.len() == EVENTS_KEPT {
            self.events.pop_front();
        }
        let later = self.events.iter().rev().take_while(|it| it.at.unix_ms > at.unix_ms).count();
        let event = FeedEvent { at, level, text: text.into() };
        self.events.insert(self.events.len() - later, event);
    }

    /// The nodes of a local cluster.
    pub fn nodes(&self) -> &[NodeView] {
        &self.view.nodes
    }

    /// The names of the nodes, `n2` before `n10`.
    pub fn node_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.nodes().iter().map(|node| node.name.clone()).collect();
        names.order_by_key(|name| text::natural(name));
        names
    }

    /// The names of the clients that the proxies have seen.
    pub fn client_names(&self) -> &[String] {
        self.view.clients.as_deref().unwrap_or_default()
    }

    /// The directed links between nodes, and those between clients and nodes.
    pub fn links(&self) -> impl Iterator<Item = &LinkView> {
        self.view.links.iter().chain(&self.view.client_links)
    }

    /// The directed link between two nodes, or between a client and a node.
    pub fn link(&self, from: &str, to: &str) -> Option<&LinkView> {
        self.links().find(|link| link.from == from && link.to == to)
    }

    /// The valid answers to Status.
    pub fn answers(&self) -> impl Iterator<Item = &MemberStatus> {
        self.endpoints.iter().filter(|e| e.answers()).filter_map(|e| e.status.as_ref())
    }

    /// Whether every member refuses Status to this user, as etcd 3.6 does to all but root. Keys may
    /// be readable nevertheless.
    pub fn status_is_denied(&self) -> bool {
        let mut failures = self.endpoints.iter().filter_map(|e| e.failure.as_ref());
        self.answers().next().is_none()
            && failures.any(|failure| failure.kind == FailureKind::Denied)
    }

    /// The leader and its term, as reported by the member with the highest term.
    pub fn leader(&self) -> Option<(u64, u64)> {
        let newest = self.answers().map(|s| s.term).max()?;
        self.answers()
            .filter(|s| s.term == newest && s.leader != 0)
            .map(|s| (s.leader, s.term))
            .next()
            // Followers report a dead leader until the election timeout.
            .filter(|(id, _)| self.can_be_leader(*id))
    }

    fn can_be_leader(&self, id: u64) -> bool {
        let Some(row) = self.rows_without_roles().into_iter().find(|row| row.id == Some(id)) else {
            return true;
        };
        let ended = row.node.as_ref().is_some_and(|node| !node.state.is_live());
        !ended && (row.reach != member_row::Reach::Silent || row.node.is_none())
    }

    pub fn revision(&self) -> Option<i64> {
        self.answers().map(|s| s.revision).max()
    }

    pub fn term(&self) -> Option<u64> {
        self.answers().map(|s| s.term).max()
    }

    pub fn voters(&self) -> Voters {
        let rows = self.rows_without_roles();
        let voters = || rows.iter().filter(|row| row.voter);
        let led = self.leader().is_some();
        let (total, healthy) = (voters().count(), voters().filter(|row| row.serves(led)).count());
        let is_hidden = healthy < health::quorum(total) && self.health().state == State::Working;
        Voters { total, healthy, is_hidden }
    }

    /// What clients can do. For a local cluster this is the supervisor's verdict, the same as in
    /// `ps`.
    pub fn health(&self) -> Health {
        match self.split() {
            Some(split) => Health { state: State::Split, reason: split.to_string() },
            None => self.own_health(),
        }
    }

    /// That of the cluster to which the session belongs.
    fn own_health(&self) -> Health {
        if let Some(reported) = self.reported_health() {
            return reported;
        }
        if self.is_connecting() {
            return Health { state: State::Unknown, reason: "querying the members".to_owned() };
        }
        let mut health = self.facts().health();
        if health.state == State::Unknown
            && self.members.is_empty()
            && let Some(refusal) = self.refusal()
        {
            health.reason.clone_from(&refusal.text);
        }
        match (&self.unlisted, self.answers().next()) {
            (Some(_), Some(status)) if status.leader == 0 && health.state == State::Unknown => {
                let reason =
                    "the member that responds has no leader; the others are not known".into();
                Health { state: State::NoLeader, reason }
            }
            (Some(Unlisted::Proxy), _) if health.state == State::Working => Health {
                reason: "a quorum responds through a gRPC proxy, which hides the members".into(),
                ..health
            },
            (Some(_), Some(status)) if status.learner && health.state == State::Unknown => Health {
                reason: "only a learner responds, which refuses most calls: connect to a voter"
                    .into(),
                ..health
            },
            _ => health,
        }
    }

    fn reported_health(&self) -> Option<Health> {
        let known = !self.supervisor_gone && !self.view.reason.is_empty();
        known.then(|| Health { state: self.view.health, reason: self.view.reason.clone() })
    }

    /// The state in one or two words.
    pub fn health_label(&self) -> &'static str {
        match self.health().state {
            State::Unknown if self.reported_health().is_none() && self.is_connecting() => {
                "connecting"
            }
            state => state.label(),
        }
    }

    /// Whether the first polls are still running: until then every count is too low.
    pub fn is_connecting(&self) -> bool {
        let listed = self.was_listed() || self.answers().next().is_none();
        let complete = listed && self.all_polled() && !self.is_starting();
        self.announced.health.is_none() && !complete
    }

    fn was_listed(&self) -> bool {
        !self.members.is_empty() || self.unlisted.is_some()
    }

    /// Whether every question that can be asked has had an answer or has failed.
    pub fn is_surveyed(&self) -> bool {
        let is_led = |status: &MemberStatus| status.leader != 0 && !status.learner;
        let was_asked = |it: &EndpointState| {
            it.failure.is_some()
                || it.status.as_ref().is_some_and(|status| it.was_read || !is_led(status))
        };
        self.endpoints.iter().all(was_asked)
            && (self.was_listed() || self.answers().next().is_none())
            && (self.alarms_asked.is_some() || !self.answers().any(is_led))
    }

    /// Why no member answers, if every endpoint has failed.
    pub fn unreachable(&self) -> Option<&Failure> {
        let is_silent = |it: &EndpointState| !it.answers() && it.failure.is_some();
        let first = self.endpoints.first().filter(|_| self.endpoints.iter().all(is_silent))?;
        self.refusal().or(first.failure.as_ref())
    }

    /// Whether the polls give a reason to look closer.
    pub fn is_suspect(&self) -> bool {
        let mut pods = self.sites.iter().filter_map(|site| site.pod.as_ref());
        self.health().state != State::Healthy
            || self.endpoints.iter().any(|endpoint| {
                endpoint.answers() && (endpoint.leaderless.is_some() || endpoint.failed_reads > 0)
            })
            || self.members.iter().any(|member| member.learner)
            || pods.any(|pod| !pod.is_ready || pod.deleted_claim().is_some())
            || self.sites.iter().any(|site| site.is_listed && site.is_configured_elsewhere())
    }

    /// Whether only learners answer. They serve no linearizable reads.
    pub fn has_only_learners(&self) -> bool {
        self.answers().next().is_some() && self.answers().all(|status| status.learner)
    }

    /// The failure of a member that refuses this user, or cannot take a login.
    pub fn refusal(&self) -> Option<&Failure> {
        let mut failures = self.endpoints.iter().filter_map(|e| e.failure.as_ref());
        failures
            .find(|failure| failure.kind.is_about_rights() || failure.kind == FailureKind::NoLeader)
    }

    fn facts(&self) -> Facts {
        let facts = self.facts_if(self.leader().is_some());
        // The winner of an election may report it before its voters do.
        let is_voting = || self.answers().any(|it| it.leader == 0 && !it.learner);
        if facts.health().state == State::NoQuorum && is_voting() {
            self.facts_if(false)
        } else {
            facts
        }
    }

    fn facts_if(&self, led: bool) -> Facts {
        let rows = self.rows_without_roles();
        let voter = |row: &MemberRow| Voter { name: row.name.clone(), seen: row.seen(led) };
        let alarm = |alarm: &Alarm| health::Alarm {
            kind: alarm.kind.clone(),
            member: self.member_name(alarm.member),
        };
        let listed = !self.members.is_empty() || !self.nodes().is_empty();
        let mut voters: Vec<Voter> =
            rows.iter().filter(|row| listed && row.voter).map(voter).collect();
        self.weigh_silence(&rows, &mut voters);
        Facts {
            voters,
            led,
            read: self.read_in.map(|round| Duration::from_secs(self.rounds - round)),
            alarms: self.alarms.iter().map(alarm).collect(),
        }
    }

    /// A member that is silent here may serve others. It counts against the quorum only if one that
    /// answers has no leader or cannot read.
    fn weigh_silence(&self, rows: &[MemberRow], voters: &mut [Voter]) {
        let is_failing =
            rows.iter().any(|row| row.voter && row.healthy() && (row.cut_off || row.leaderless()));
        let lost = voters.iter().filter(|voter| voter.seen == Seen::Lost).count();
        let has_quorum = voters.len() - lost >= health::quorum(voters.len());
        let is_leaderless = is_failing && self.leader().is_none();
        for (voter, row) in voters.iter_mut().zip(rows.iter().filter(|row| row.voter)) {
            let Some(failure) = row.failure.as_ref().filter(|_| row.node.is_none()) else {
                continue;
            };
            if is_leaderless
                && row.status.is_some()
                && row.reach == Reach::Silent
                && !row.has_no_route()
            {
                voter.seen = Seen::Lost;
            } else if voter.seen == Seen::Lost && !has_quorum && !is_failing {
                voter.seen = Seen::Unseen(failure.text.clone());
            }
        }
    }

    /// Whether no member has answered yet while processes run.
    fn is_starting(&self) -> bool {
        self.endpoints.iter().all(|endpoint| endpoint.status.is_none())
            && self.nodes().iter().any(|node| node.host.is_none() && node.state.is_live())
    }

    /// Whether every voter with a known endpoint has been polled once.
    fn all_polled(&self) -> bool {
        let mut rows = self.rows_without_roles().into_iter().peekable();
        let polled =
            |row: MemberRow| row.reach != member_row::Reach::NotPolled || row.endpoint.is_none();
        rows.peek().is_some() && rows.all(polled)
    }

    /// The endpoint of the leader, if it answers.
    pub fn leader_endpoint(&self) -> Option<String> {
        let (leader, _) = self.leader()?;
        self.endpoints
            .iter()
            .find(|e| e.answers() && e.status.as_ref().is_some_and(|s| s.member_id == leader))
            .map(|e| e.url.clone())
    }

    /// The member's name, or its id if it has none.
    pub fn member_name(&self, id: u64) -> String {
        self.rows_without_roles()
            .into_iter()
            .find(|row| row.id == Some(id))
            .map_or_else(|| format!("member {id:x}"), |row| row.name)
    }

    /// Whether a read has just proved a quorum, or enough voters serve under a leader.
    pub fn has_quorum(&self) -> bool {
        !matches!(self.own_health().state, State::NoLeader | State::NoQuorum | State::Unknown)
    }

    /// Whether what is seen calls for a recovery, if it lasts.
    pub fn has_lost_quorum(&self) -> bool {
        let is_led = |status: &MemberStatus| status.leader != 0;
        match self.health().state {
            State::NoQuorum => true,
            // An etcd that starts without a quorum does not answer.
            State::Unknown if self.answers().next().is_none() => {
                let is_silent = |it: &EndpointState| {
                    it.failure.as_ref().is_some_and(|it| {
                        it.kind.is_about_connection()
                            || matches!(it.kind, FailureKind::Timeout | FailureKind::NoLeader)
                    })
                };
                self.endpoints.iter().all(is_silent)
                    && self.sites.iter().any(|site| site.known().is_ok())
            }
            State::NoLeader | State::Unknown => {
                !self.answers().any(is_led)
                    && self.endpoints.iter().any(|it| it.answers() && it.has_no_leader())
            }
            _ => false,
        }
    }

    /// The member with this id, as the subject of an action.
    pub fn target(&self, id: u64) -> quorum::Target {
        let leader = self.leader().map(|(leader, _)| leader);
        let row = self.rows().into_iter().find(|row| row.id == Some(id));
        quorum::Target {
            voter: row.as_ref().is_some_and(|row| row.voter),
            healthy: row.is_some_and(|row| row.serves(leader.is_some())),
            leader: leader == Some(id),
        }
    }

    pub fn site(&self, name: &str) -> Option<&Site> {
        self.sites.iter().find(|site| site.name == name)
    }

    /// The row of the member table with this name.
    pub fn row(&self, name: &str) -> Option<MemberRow> {
        self.rows().into_iter().find(|row| row.name == name)
    }
}

/// A client URL in the form that is compared: with a scheme, without a trailing slash.
fn normal_url(url: &str) -> String {
    let url = url.trim().trim_end_matches('/');
    if url.contains("://") { url.to_owned() } else { format!("http://{url}") }
}
