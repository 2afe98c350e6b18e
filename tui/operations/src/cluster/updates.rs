//! Takes poll results and the supervisor's updates into the cluster, and writes the event
//! feed.

use super::{Cluster, EndpointState, Unlisted, normal_url};
use crate::cluster::PollResult;
use crate::cluster::rounds::Leadership;
use crate::cluster::samples::Sample;
use crate::level::Level;
use crate::time::Now;
use client::members::{Alarm, Member, MemberStatus};
use client::{Failure, FailureKind};
use health::State;
use protocol::view::Measurement;
use protocol::{ClusterEvent, ClusterView, NodeState, NodeView, Role};
use text::order::Order as _;

/// After an event younger than this, the members are polled at once.
const RECENT_MS: u64 = 3_000;

/// What was last written into the event feed.
#[derive(Clone, Debug, Default)]
pub struct Announced {
    /// Id and term.
    leader: Option<(u64, u64)>,
    pub health: Option<State>,
}

/// Measurements of the current round, which become samples when it ends.
#[derive(Clone, Debug, Default)]
pub struct PendingSamples {
    linearizable_read: Option<Result<u64, Failure>>,
    serializable_read: Option<Result<u64, Failure>>,
    /// The highest revision of the last rounds, and when it was received.
    revision: Option<(i64, Now)>,
}

impl Cluster {
    /// Fills the charts with what the supervisor measured before this session, oldest first.
    pub fn begin_charts(&mut self, earlier: &[Measurement], now: Now) {
        let revisions: Vec<Option<i64>> = earlier.iter().map(|it| it.revision).collect();
        self.revision_times.observe_earlier(&revisions, now.unix_ms);
        let writes = earlier.windows(2).map(|pair| match (pair[0].revision, pair[1].revision) {
            (Some(old), Some(new)) if new >= old => Sample::Value((new - old) as f64),
            _ => Sample::Gap,
        });
        self.writes.prepend(writes);
        self.history.prepend(earlier.len(), now.unix_ms);
        let read = |it: &Measurement| it.read_us.map_or(Sample::Gap, |us| Sample::Value(us as f64));
        self.reads.prepend(earlier.iter().map(read));
        self.local_reads.prepend(earlier.iter().map(|_| Sample::Gap));
    }
}

/// What an update asks of the polling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Polling {
    /// Poll these endpoints from now on.
    Endpoints(Vec<String>),
    /// Do not wait for the next round.
    Now,
    /// The cluster that was observed is gone: see [`Cluster::begin_anew`]. `is_other` if the new one has
    /// another id.
    Anew { why: String, is_other: bool },
}

impl Cluster {
    /// Takes one poll result.
    pub fn on_poll(&mut self, now: Now, result: PollResult) -> Vec<Polling> {
        self.now = now;
        match result {
            PollResult::Status { endpoint, rtt_us, outcome } => {
                self.on_status(&endpoint, rtt_us, outcome);
                return self.replaced().into_iter().collect();
            }
            PollResult::LinearizableRead { endpoint, answered } => {
                let state = self.endpoints.iter_mut().find(|it| it.url == endpoint);
                if let Some(state) = state {
                    state.failed_reads = if answered { 0 } else { state.failed_reads + 1 };
                    (state.overdue[1], state.was_read) = (false, true);
                }
                self.announce_health();
            }
            PollResult::Members { from, members } => return self.on_members(from, members),
            PollResult::NoMembers(failure) => {
                if self.members.is_empty() && !failure.kind.is_temporary() {
                    self.unlisted = Some(Unlisted::Refused(failure));
                }
            }
            PollResult::Alarms(alarms) => self.on_alarms(alarms),
            PollResult::NoAlarms(failure) => self.alarms_asked = Some(Err(failure)),
            PollResult::Overdue { endpoint, is_read } => {
                if let Some(state) = self.endpoints.iter_mut().find(|it| it.url == endpoint) {
                    state.overdue[usize::from(is_read)] = true;
                }
            }
            PollResult::Restored { before, now } => {
                let why = format!(
                    "the cluster was restored or recreated: it was at revision {before}, and is at {now}"
                );
                return vec![Polling::Anew { why, is_other: false }];
            }
            PollResult::ReadLatency { linearizable, outcome } => {
                let proves_quorum = match &outcome {
                    Ok(_) => true,
                    Err(failure) => failure.kind.proves_quorum(),
                };
                if linearizable {
                    if proves_quorum {
                        self.read_in = Some(self.rounds);
                    }
                    self.pending.linearizable_read = Some(outcome);
                } else {
                    self.pending.serializable_read = Some(outcome);
                }
            }
            PollResult::Certificates(found) => self.certificates = found,
            PollResult::HasV2Keys => self.has_v2_keys = true,
            PollResult::RoundEnded => self.on_round_ended(),
        }
        Vec::new()
    }

    /// Whether another cluster has taken the place of this one: none of its members answers, and the
    /// other one does at an address that the user gave.
    fn replaced(&self) -> Option<Polling> {
        let is_ours = |url: &str| {
            self.given.iter().any(|given| normal_url(given) == url)
                || self.nodes().iter().any(|node| node.client_url == url)
                || self.is_recovering()
        };
        let mut failures = self
            .endpoints
            .iter()
            .filter(|it| is_ours(&it.url))
            .filter_map(|it| it.failure.as_ref());
        let other = failures.find(|failure| failure.kind == FailureKind::OtherCluster)?;
        // With authentication and without a quorum, the old cluster has shown its id but no status.
        let was_seen =
            self.is_recovering() || self.endpoints.iter().any(|endpoint| endpoint.status.is_some());
        let why = format!("the cluster was restored or replaced: {}", other.text);
        (was_seen && self.unreachable().is_some()).then_some(Polling::Anew { why, is_other: true })
    }

    /// Forgets all that was observed of the members, and says why.
    pub fn begin_anew(&mut self, why: &str) -> Vec<Polling> {
        if self.is_recovering() {
            // The new cluster may answer at any of them.
            self.given = self.endpoints.iter().map(|endpoint| endpoint.url.clone()).collect();
        }
        let Self { given, now, view, sites, saved_plans, supervisor_gone, events, .. } =
            std::mem::take(self);
        *self = Self {
            given,
            now,
            view,
            sites,
            saved_plans,
            supervisor_gone,
            events,
            ..Self::default()
        };
        self.note(now, Level::Warn, why);
        self.sync_endpoints()
    }

    fn on_status(&mut self, url: &str, rtt_us: u64, outcome: Result<MemberStatus, Failure>) {
        let now = self.now;
        let outcome = match outcome {
            // The supervisor may have a user that is allowed to ask.
            Err(failure) if failure.kind.is_about_rights() => {
                self.reported_status(url).ok_or(failure)
            }
            outcome => outcome,
        };
        let Some(endpoint) = self.endpoints.iter_mut().find(|it| it.url == url) else {
            return;
        };
        let answered_before = endpoint.answers();
        let known_before = endpoint.status.is_some();
        endpoint.take(rtt_us, outcome, now);
        let answers = endpoint.answers();
        if known_before && answers != answered_before {
            self.announce_reachability(url, answers);
        }
        self.announce_leader();
        self.announce_health();
    }

    /// Reports that a member stopped answering or answers again. If its process has ended, the
    /// supervisor has reported that with the reason.
    fn announce_reachability(&mut self, endpoint: &str, answers: bool) {
        let rows = self.rows();
        let Some(row) = rows.iter().find(|row| row.endpoint.as_deref() == Some(endpoint)) else {
            return;
        };
        let name = row.name.clone();
        if answers {
            self.note(self.now, Level::Good, format!("{name} responds again"));
        } else if let Some(failure) = row.failure.as_ref().filter(|_| row.has_no_route()) {
            self.note(self.now, Level::Warn, format!("{name} cannot be seen: {failure}"));
        } else if row.node.as_ref().is_none_or(|node| node.state.is_live()) {
            let why = row.failure.as_ref().map_or("no response", |failure| failure.text.as_str());
            let text = format!("{name} stopped responding: {why}");
            self.note(self.now, Level::Bad, text);
        }
    }

    fn announce_leader(&mut self) {
        let Some((id, term)) = self.leader() else { return };
        let before = self.announced.leader;
        if before == Some((id, term)) {
            return;
        }
        // The first leader is not news. Names are known once there is a member list.
        if let Some((old, _)) = before
            && !self.members.is_empty()
        {
            let name = self.member_name(id);
            let text = match old == id {
                true => format!("{name} was elected again, term {term}"),
                false => format!("leader {} → {name}, term {term}", self.member_name(old)),
            };
            self.note(self.now, Level::Good, text);
        }
        self.announced.leader = Some((id, term));
    }

    fn announce_health(&mut self) {
        if self.members.is_empty() && self.reported_health().is_none() {
            return;
        }
        let health = self.health();
        if health.state == State::Unknown || self.announced.health == Some(health.state) {
            return;
        }
        self.announced.health = Some(health.state);
        let level = match health.state {
            State::Healthy => Level::Good,
            State::WritesRefused | State::NoQuorum | State::Split => Level::Bad,
            _ => Level::Warn,
        };
        self.note(self.now, level, format!("{}: {}", health.state.label(), health.reason));
    }

    fn on_members(&mut self, from: u64, mut members: Vec<Member>) -> Vec<Polling> {
        if members.iter().all(|member| member.id == 0) {
            self.unlisted = self.members.is_empty().then_some(Unlisted::Proxy);
            return Vec::new();
        }
        self.unlisted = None;
        if !self.is_current_list(from) {
            return Vec::new();
        }
        for url in members.iter_mut().flat_map(|member| &mut member.client_urls) {
            *url = normal_url(url);
        }
        members.order_by(|a, b| a.name.cmp(&b.name));
        let before = std::mem::replace(&mut self.members, members);
        if !before.is_empty() {
            for text in membership_changes(&before, &self.members) {
                self.note(self.now, Level::Text, text);
            }
        }
        self.members_from = from;
        self.sync_endpoints()
    }

    fn on_alarms(&mut self, alarms: Vec<Alarm>) {
        self.alarms_asked = Some(Ok(()));
        let before = std::mem::replace(&mut self.alarms, alarms);
        let after = self.alarms.clone();
        for alarm in after.iter().filter(|alarm| !before.contains(alarm)) {
            let name = self.member_name(alarm.member);
            self.note(self.now, Level::Bad, format!("{name} raised the alarm {}", alarm.kind));
        }
        for alarm in before.iter().filter(|alarm| !after.contains(alarm)) {
            let name = self.member_name(alarm.member);
            let text = format!("the alarm {} of {name} was disarmed", alarm.kind);
            self.note(self.now, Level::Good, text);
        }
    }

    /// The revisions per second since the last round. A round may end long after its responses, so their
    /// times count.
    fn write_rate(&mut self) -> Sample {
        /// A plan asks for rounds at once, and a few writes in a few milliseconds are no rate.
        const INTERVAL_MIN_MS: u64 = 300;
        /// For so long, a lower revision is that of a member which catches up, and not that of a restore.
        const CATCH_UP_MS: u64 = 30_000;
        let answers = self.endpoints.iter().filter(|endpoint| endpoint.answers());
        let readings = answers
            .filter_map(|endpoint| Some((endpoint.status.as_ref()?.revision, endpoint.answered?)));
        let newest = readings.max_by_key(|(revision, at)| (*revision, at.mono_ms));
        let rate = match self.pending.revision.zip(newest) {
            Some(((old, then), (new, now))) if new < old && now.since(then) < CATCH_UP_MS => {
                return Sample::Gap;
            }
            Some(((old, _), (new, _))) if new == old => Sample::Value(0.0),
            Some(((old, then), (new, now))) if new > old => Sample::Value(
                (new - old) as f64 * 1_000.0 / now.since(then).max(INTERVAL_MIN_MS) as f64,
            ),
            _ => Sample::Gap,
        };
        self.pending.revision = newest;
        rate
    }

    /// Adds one sample to every chart.
    fn on_round_ended(&mut self) {
        let now = self.now;
        self.rounds += 1;
        let revision = self.revision();
        let writes = self.write_rate();
        if let Some(revision) = revision {
            self.revision_times.observe(revision, now.unix_ms);
        }
        // All members store the same, and differ in their free pages.
        if let Some(in_use) = self.answers().filter_map(|status| status.db_in_use).max() {
            self.growth.observe(now, in_use);
        }
        self.writes.push(writes);
        let leadership = match self.leader() {
            Some((id, term)) => Leadership::Held { name: self.member_name(id), term },
            None if self.answers().next().is_some() => Leadership::Vacant,
            None => Leadership::Unknown,
        };
        self.history.end(now.unix_ms, leadership);
        let sample = |measured: Option<Result<u64, Failure>>| match measured {
            Some(Ok(micros)) => Sample::Value(micros as f64),
            Some(Err(_)) => Sample::Failed,
            None => Sample::Gap,
        };
        let read = self.pending.linearizable_read.take();
        self.reads.push(sample(read));
        let read = self.pending.serializable_read.take();
        self.local_reads.push(sample(read));
        // The feed begins with what was found, so that it is not an empty box.
        if self.rounds == 1
            && let Some((leader, term)) = self.leader()
        {
            let name = self.member_name(leader);
            self.note(now, Level::Text, format!("connected: the leader is {name}, term {term}"));
        }
        self.announce_health();
    }

    /// Takes the supervisor's view of the cluster.
    pub fn on_view(&mut self, now: Now, mut view: ClusterView) -> Vec<Polling> {
        self.now = now;
        for node in view.nodes.iter_mut().filter(|node| !node.client_url.is_empty()) {
            node.client_url = normal_url(&node.client_url);
        }
        let states = |view: &ClusterView| -> Vec<NodeState> {
            view.nodes.iter().map(|node| node.state).collect()
        };
        let changed = states(&view) != states(&self.view);
        if let (Some(operation), None) = (&self.view.operation, &view.operation) {
            // The supervisor's own event says whether it has succeeded.
            let text = format!("{}: ended", operation.title);
            self.note(self.now, Level::Text, text);
        }
        self.view = view;
        self.supervisor_gone = false;
        self.announce_health();
        let mut effects = self.sync_endpoints();
        if changed {
            effects.push(Polling::Now);
        }
        effects
    }

    /// Takes an event of the supervisor, which may be older than this session.
    pub fn on_event(&mut self, now: Now, event: ClusterEvent) -> Vec<Polling> {
        self.now = now;
        let ClusterEvent { node, text, unix_ms, kind, .. } = event;
        self.backups += usize::from(kind == protocol::EventKind::Backup);
        let level = if kind == protocol::EventKind::Failure { Level::Bad } else { Level::Text };
        let text = node.map_or(text.clone(), |node| format!("{node} {text}"));
        let age_ms = self.now.unix_ms.saturating_sub(unix_ms);
        let at = Now { mono_ms: self.now.mono_ms.saturating_sub(age_ms), unix_ms };
        // A step that is tried again and again would push all else out of view.
        if self.events.back().is_none_or(|last| last.text != text) {
            self.note(at, level, text);
        }
        if age_ms < RECENT_MS { vec![Polling::Now] } else { Vec::new() }
    }

    /// The supervisor has ended, and its nodes with it.
    pub fn on_supervisor_gone(&mut self, now: Now, text: String) -> Vec<Polling> {
        self.now = now;
        self.supervisor_gone = true;
        self.view.operation = None;
        self.view.links.clear();
        self.view.client_links.clear();
        for node in self.view.nodes.iter_mut().filter(|node| node.state.is_live()) {
            node.state = NodeState::Exited;
            node.why = Some("its supervisor exited".to_owned());
            node.pid = None;
            node.revision = None;
        }

        self.note(self.now, Level::Bad, text);
        self.announce_health();
        vec![Polling::Now]
    }

    /// Determines which endpoints to poll: those that the user gave, those of the supervisor's
    /// nodes, and the client URLs of further members.
    pub fn sync_endpoints(&mut self) -> Vec<Polling> {
        let mut wanted: Vec<String> = Vec::new();
        let given = self.given.iter().map(|url| normal_url(url));
        let is_wanted = |node: &&NodeView| node.host.is_none() || self.members.is_empty();
        let nodes = self.view.nodes.iter().filter(is_wanted).map(|node| node.client_url.clone());
        for url in given.chain(nodes).chain(self.url_of_new_cluster()).filter(|url| !url.is_empty())
        {
            if !wanted.contains(&url) {
                wanted.push(url);
            }
        }
        // The launcher has its own URLs for local nodes.
        let is_local = self.sites.iter().any(|site| site.is_local())
            && self.view.nodes.iter().any(|it| it.host.is_some());
        for member in self.members.iter().filter(|_| !is_local) {
            // One endpoint of each member is enough.
            let polled = self.endpoints.iter().any(|endpoint| {
                wanted.contains(&endpoint.url)
                    && endpoint.status.as_ref().is_some_and(|s| s.member_id == member.id)
            });
            // A URL that others advertise too, like that of a service, leads to any of them.
            let is_own = |url: &&String| {
                !self.members.iter().any(|it| it.id != member.id && it.client_urls.contains(url))
            };
            let has_own = member.client_urls.iter().any(|url| is_own(&url));
            let urls = || member.client_urls.iter().filter(|url| !has_own || is_own(url));
            let known = urls().any(|url| wanted.contains(url));
            // A local node may advertise a port with TLS, and is reached at its plain one.
            let mut local = self.view.nodes.iter().filter(|node| node.host.is_none());
            if polled || known || local.any(|node| node.member_id == Some(member.id)) {
                continue;
            }
            // Its next URL is tried if one has never answered.
            for url in urls() {
                wanted.push(url.clone());
                let state = self.endpoints.iter().find(|endpoint| endpoint.url == *url);
                if state.is_none_or(|it| it.status.is_some() || it.failure.is_none()) {
                    break;
                }
            }
        }
        if wanted.iter().eq(self.endpoints.iter().map(|endpoint| &endpoint.url)) {
            return Vec::new();
        }
        let mut old = std::mem::take(&mut self.endpoints);
        for url in &wanted {
            let state = match old.iter().position(|endpoint| endpoint.url == *url) {
                Some(at) => old.swap_remove(at),
                None => EndpointState { url: url.clone(), ..EndpointState::default() },
            };
            self.endpoints.push(state);
        }
        vec![Polling::Endpoints(wanted)]
    }
}

impl EndpointState {
    fn take(&mut self, rtt_us: u64, outcome: Result<MemberStatus, Failure>, now: Now) {
        self.overdue[0] = false;
        match outcome {
            Ok(status) => {
                match status.leader {
                    0 => drop(self.leaderless.get_or_insert(now)),
                    _ => self.leaderless = None,
                }
                let led = |status: &MemberStatus| (status.leader, status.term);
                if status.leader != 0 && self.status.as_ref().map(led) != Some(led(&status)) {
                    // Those reads waited for the previous leader.
                    self.failed_reads = 0;
                }
                self.status = Some(status);
                self.answered = Some(now);
                self.rtt_us = rtt_us;
                self.failure = None;
                self.timeouts = 0;
            }
            Err(failure) => {
                let timeout = failure.kind == FailureKind::Timeout;
                self.timeouts = if timeout { self.timeouts + 1 } else { 0 };
                self.failure = Some(failure);
            }
        }
    }
}

impl Cluster {
    /// The status of the node at this URL, as the supervisor knows it.
    fn reported_status(&self, url: &str) -> Option<MemberStatus> {
        let leader = self.view.leader().and_then(|node| node.member_id).unwrap_or(0);
        let node =
            self.nodes().iter().find(|node| node.host.is_none() && node.client_url == url)?;
        status_of(node, leader)
    }

    /// Whether the member list of this member is up to date. A member that lags or was removed may
    /// hold an old list: the leader's counts and, without a leader, that of the member that has
    /// applied most.
    fn is_current_list(&self, from: u64) -> bool {
        if self.members.is_empty() {
            return true;
        }
        let answer = |id: u64| self.answers().find(move |status| status.member_id == id);
        match self.leader() {
            Some((leader, _)) if answer(leader).is_some() => leader == from,
            _ => {
                let most = self.answers().map(|status| status.progress()).max();
                answer(from).is_some_and(|status| Some(status.progress()) >= most)
            }
        }
    }
}

fn status_of(node: &NodeView, leader: u64) -> Option<MemberStatus> {
    Some(MemberStatus {
        member_id: node.member_id?,
        revision: node.revision?,
        term: node.term.unwrap_or(0),
        version: node.version.clone().unwrap_or_default(),
        leader: if node.role == Role::Unknown { 0 } else { leader },
        commit_index: node.commit_index?,
        applied_index: Some(node.applied_index?),
        db_size: node.db_size?,
        db_in_use: node.db_size_in_use,
        learner: node.role == Role::Learner,
        ..MemberStatus::default()
    })
}

/// The differences between two member lists, one sentence each.
fn membership_changes(before: &[Member], after: &[Member]) -> Vec<String> {
    let mut texts = Vec::new();
    for member in after {
        let (name, id) = (&member.name, member.id);
        match before.iter().find(|old| old.id == id) {
            None => {
                let kind = if member.learner { "learner" } else { "voter" };
                let name = if name.is_empty() { "member" } else { name };
                texts.push(format!("{name} {id:x} was added as a {kind}"));
            }
            Some(old) if old.learner && !member.learner => {
                texts.push(format!("{name} was promoted to voter"));
            }
            Some(old) if old.name.is_empty() && !name.is_empty() => {
                texts.push(format!("{name} {id:x} has joined"));
            }
            Some(_) => {}
        }
    }
    for old in before.iter().filter(|old| after.iter().all(|member| member.id != old.id)) {
        let name = if old.name.is_empty() { "member" } else { &old.name };
        texts.push(format!("{name} {:x} was removed", old.id));
    }
    texts
}
