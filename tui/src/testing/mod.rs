//! Scenes for tests: a model that is brought to a state by the messages that cause it in reality.

mod golden;

use crate::app::{Model, Overlay};
use crate::cluster::shared::SessionInfo;
use crate::keymap::key::{Code, Key};
use crate::messages::effect::Effect;
use crate::messages::msg::{Child, FinishedRequest, Msg, Reply, RequestId};
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::screens::learn::{LearnScreen, course};
use client::keys::KeyMeta;
use client::members::{Member, MemberStatus};
use client::{Failure, FailureKind};
use operations::cluster::PollResult;
use operations::edits::{EditRequest, EditSource, KeyEdit};
use operations::time::Now;
use protocol::timeline::Cell;
use protocol::{
    ClusterEvent, ClusterView, DrillOutcome, LinkFault, NodeAction, NodeState, NodeView, Request,
    Verdict,
};

/// 2026-01-02 03:04:05 UTC.
pub const START: Now = Now { mono_ms: 1_000, unix_ms: 1_767_323_045_000 };

/// A model, its clock, and the effects of the last message.
pub struct Scene {
    pub model: Model,
    pub now: Now,
    pub effects: Vec<Effect>,
    /// The clock of the live requests.
    pub requests_ms: u64,
}

pub fn id(node: usize) -> u64 {
    0x1000 + node as u64
}

pub fn url(node: usize) -> String {
    format!("http://127.0.0.1:{}", 23_780 + node * 10)
}

pub fn timeout() -> Failure {
    Failure::new(FailureKind::Timeout, "no response within 0.9 s")
}

pub fn refused() -> Failure {
    Failure::new(FailureKind::Refused, "connection refused")
}

pub fn status(node: usize, leader: usize, term: u64) -> MemberStatus {
    MemberStatus {
        cluster_id: 7,
        member_id: id(node),
        revision: 1_200,
        term,
        version: "3.6.0".into(),
        leader: if leader == 0 { 0 } else { id(leader) },
        commit_index: 1_234,
        applied_index: Some(1_234 - node as u64),
        db_size: 26_345_472,
        db_in_use: Some(1_048_576),
        quota: None,
        learner: false,
        errors: Vec::new(),
    }
}

pub fn key(name: &str, revision: i64) -> KeyMeta {
    KeyMeta {
        key: name.as_bytes().to_vec(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    }
}

/// The result of a drill.
pub fn drill_ended(id: &str, verdict: Verdict, why: &str, text: &str) -> SupervisorUpdate {
    let report = DrillOutcome {
        id: id.into(),
        title: String::new(),
        verdict,
        why: why.into(),
        report: text.into(),
    };
    SupervisorUpdate::DrillEnded(Box::new(report))
}

/// The request for the state of a link.
pub fn link(from: &str, to: &str, fault: LinkFault) -> Request {
    Request::Link { from: from.into(), to: to.into(), fault }
}

/// The request for an action on nodes.
pub fn act(action: NodeAction, selector: &str) -> Request {
    Request::Act { action, selector: selector.into() }
}

/// A line of etcd that was logged so many seconds before [`START`].
pub fn log_line(seconds_ago: u64, message: &str, took: &str) -> String {
    let time = jiff::Timestamp::from_second((START.unix_ms / 1_000 - seconds_ago) as i64).unwrap();
    format!(
        r#"{{"level":"warn","ts":"{time}","caller":"wal/wal.go:1","msg":"{message}","took":"{took}"}}"#
    )
}

/// The lines of nodes: a start, a stall of the disk with a victim, and a slow request.
pub fn troubled_night() -> Vec<(&'static str, String)> {
    vec![
        ("n1", log_line(30_000, "starting an etcd server", "0s")),
        ("n1", log_line(14_005, "slow fdatasync", "2.5s")),
        ("n1", log_line(14_000, "slow fdatasync", "3s")),
        ("n2", log_line(14_002, "apply request took too long", "2.6s")),
        ("n2", log_line(4_000, "apply request took too long", "1.2s")),
    ]
}

impl Scene {
    /// Answers the last request for whole logs. Each log begins a day ago.
    pub fn answer_logs(&mut self, lines: &[(&str, String)]) -> &mut Self {
        use operations::episodes::{MemberLog, Reader, TimeZone};
        let asked = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::ReadLogs { id, files, wanted } => Some((*id, files.clone(), wanted.clone())),
            _ => None,
        });
        let (id, files, wanted) = asked.expect("no logs were asked for");
        let read = |(name, _): (String, _)| {
            let mut reader = Reader::new(wanted.period.clone(), TimeZone::UTC, 0).keeping_lines();
            reader.take_line(&log_line(86_401, "ready to serve client requests", "0s"));
            let own = lines.iter().filter(|(node, _)| *node == name);
            own.for_each(|(_, line)| reader.take_line(line));
            let (part, kept) = reader.finish();
            let mut log = MemberLog::named(&name, None);
            log.absorb(part);
            (log, kept)
        };
        self.send(Msg::LogsRead(id, files.into_iter().map(read).collect()))
    }

    /// A session that has just begun.
    pub fn new(local: bool, read_only: bool) -> Self {
        let session = SessionInfo {
            title: "default".into(),
            local,
            read_only,
            endpoints: if local { Vec::new() } else { vec![url(1)] },
            ..SessionInfo::default()
        };
        Self::begin(Model::new(session, (120, 36)))
    }

    pub fn begin(model: Model) -> Self {
        let mut scene = Self { model, now: START, effects: Vec::new(), requests_ms: 0 };
        scene.effects = scene.model.start(scene.now);
        scene
    }

    /// A local cluster of healthy nodes with the leader n1.
    pub fn local(nodes: usize) -> Self {
        let mut scene = Self::new(true, false);
        scene.nodes(&vec![NodeState::Running; nodes]);
        scene.settle(nodes);
        scene
    }

    /// A session that was opened for the course.
    pub fn new_course(read_only: bool) -> Self {
        let session = SessionInfo {
            title: "default".into(),
            local: true,
            read_only,
            course: true,
            ..SessionInfo::default()
        };
        let mut model = Model::new(session, (120, 36));
        model.screens.learn = LearnScreen::new(course::builtin(), Vec::new());
        model.current = model.index_of("Learn").expect("a screen");
        Self::begin(model)
    }

    /// The course on a local cluster of three, three seconds after its beginning.
    pub fn course() -> Self {
        let mut scene = Self::new_course(false);
        scene.nodes(&[NodeState::Running; 3]);
        scene.settle(3);
        scene.served(30, [true; 3]);
        scene
    }

    /// Tenths of a second pass, in which each kind of live request succeeds or fails.
    pub fn served(&mut self, tenths: u64, succeeds: [bool; 3]) -> &mut Self {
        for _ in 0..tenths {
            self.requests_ms += 100;
            self.now = self.now.plus_ms(100);
            let request = |(kind, ok): (usize, &bool)| FinishedRequest {
                kind,
                sent_ms: self.requests_ms - 10,
                took_ms: 10,
                result: if *ok { Cell::Ok } else { Cell::Unknown },
            };
            let finished = succeeds.iter().enumerate().map(request).collect();
            self.send(Msg::LiveRequests { now_ms: self.requests_ms, finished });
        }
        self
    }

    /// A remote cluster of healthy members with the leader n1.
    pub fn remote(nodes: usize, read_only: bool) -> Self {
        let mut scene = Self::new(false, read_only);
        scene.up(1, 1, 3);
        scene.members(nodes);
        scene.settle(nodes);
        scene
    }

    fn settle(&mut self, nodes: usize) {
        for node in 1..=nodes {
            self.up(node, 1, 3);
        }
        self.members(nodes);
        self.round();
    }

    pub fn send(&mut self, msg: Msg) -> &mut Self {
        self.effects = self.model.update(msg, self.now);
        while let Some((at, reply)) =
            self.effects.iter().enumerate().find_map(|(at, it)| Some((at, self.gate_reply(it)?)))
        {
            self.effects.remove(at);
            self.effects.extend(self.model.update(reply, self.now));
        }
        self
    }

    /// The lock of plans is always free here, and the evidence agrees with the polls.
    fn gate_reply(&self, effect: &Effect) -> Option<Msg> {
        use operations::maintenance::lock::{Coverage, KeyState};
        use operations::maintenance::{Answer, Contact, Maintenance};
        let (Effect::Maintain(id, request), cluster) = (effect, &self.model.shared.cluster) else {
            return None;
        };
        let answer = match request.clone() {
            Maintenance::Lock(_) => {
                Answer::Lock(Ok(Coverage { hosts: Vec::new(), key: KeyState::Held }))
            }
            Maintenance::Unlock | Maintenance::TestSaving => Answer::Done,
            Maintenance::Inspect(mut evidence) => {
                for it in
                    evidence.witnesses.iter_mut().filter(|it| cluster.target(it.member.id).healthy)
                {
                    it.contact = if it.member.learner { Contact::Learner } else { Contact::Serves };
                }
                (evidence.members, evidence.alarms) =
                    (Some(cluster.members.clone()), Some(Vec::new()));
                Answer::Evidence(evidence)
            }
            _ => return None,
        };
        Some(Msg::Reply(*id, Ok(Reply::Maintenance(answer))))
    }

    pub fn supervisor(&mut self, update: SupervisorUpdate) -> &mut Self {
        self.send(Msg::Supervisor(update))
    }

    /// The supervisor sends its view with a change.
    pub fn view(&mut self, change: impl FnOnce(&mut ClusterView)) -> &mut Self {
        let mut view = self.model.shared.cluster.view.clone();
        change(&mut view);
        self.supervisor(SupervisorUpdate::View(Box::new(view)))
    }

    /// The supervisor reports nodes in these states.
    pub fn nodes(&mut self, states: &[NodeState]) -> &mut Self {
        let node = |(index, state): (usize, &NodeState)| NodeView {
            name: format!("n{}", index + 1),
            state: *state,
            pid: state.is_live().then_some(4_000 + index as u32),
            uptime_seconds: Some(188),
            client_url: url(index + 1),
            why: (*state == NodeState::Exited).then(|| "killed (SIGKILL)".into()),
            ..NodeView::default()
        };
        self.view(|view| view.nodes = states.iter().enumerate().map(node).collect())
    }

    /// The supervisor reports an event of n1, this long ago.
    pub fn event(&mut self, kind: protocol::EventKind, text: &str, age_ms: u64) -> &mut Self {
        let unix_ms = self.now.unix_ms - age_ms;
        let event =
            ClusterEvent { seq: 1, unix_ms, node: Some("n1".into()), text: text.into(), kind };
        self.supervisor(SupervisorUpdate::Event(event))
    }

    pub fn up(&mut self, node: usize, leader: usize, term: u64) -> &mut Self {
        self.report(node, Ok(status(node, leader, term)))
    }

    pub fn report(&mut self, node: usize, outcome: Result<MemberStatus, Failure>) -> &mut Self {
        let endpoint = url(node);
        self.send(Msg::Poll(PollResult::Status { endpoint, rtt_us: 430, outcome }))
    }

    pub fn members(&mut self, nodes: usize) -> &mut Self {
        let members = (1..=nodes).map(|node| Member {
            id: id(node),
            name: format!("n{node}"),
            client_urls: vec![url(node)],
            ..Member::default()
        });
        self.send(Msg::Poll(PollResult::Members { from: id(1), members: members.collect() }))
    }

    /// A second passes, and a round of polling ends.
    pub fn round(&mut self) -> &mut Self {
        self.now = self.now.plus_ms(1_000);
        let read = |linearizable, micros| {
            Msg::Poll(PollResult::ReadLatency { linearizable, outcome: Ok(micros) })
        };
        self.send(read(true, 820)).send(read(false, 310)).send(Msg::Poll(PollResult::RoundEnded))
    }

    /// Presses keys, by name or as single characters. Questions are on the screen long enough.
    pub fn press(&mut self, keys: &[&str]) -> &mut Self {
        for name in keys {
            if self.asks() {
                self.send(Msg::Drawn);
                self.now = self.now.plus_ms(300);
            }
            let key = Key::parse(name).unwrap_or_else(|| panic!("no key {name}"));
            self.send(Msg::Key(key));
        }
        self
    }

    /// Types the name that an open question asks for, if there is one.
    pub fn confirm(&mut self) -> &mut Self {
        let Some(Overlay::Confirm(confirm)) = &self.model.overlay else { return self };
        let Some(name) = confirm.typed.as_ref().map(|typed| typed.name.clone()) else {
            return self;
        };
        self.write(&name).press(&["enter"])
    }

    pub fn offers_write_access(&self) -> bool {
        self.text().contains("Allow changes of default?")
            && !self.effects.iter().any(Effect::writes)
    }

    /// The same cluster as a saved context.
    pub fn context(read_only: bool) -> Self {
        let mut scene = Self::remote(3, read_only);
        scene.model.shared.session.can_reconnect = true;
        scene.model.shared.session.is_saved_context = true;
        scene.model.shared.size = (80, 24);
        scene
    }

    /// Runs a command of the palette.
    pub fn command(&mut self, line: &str) -> &mut Self {
        self.press(&[":"]).write(line).press(&["enter"])
    }

    /// The text without frames and line breaks.
    pub fn words(&self) -> String {
        Vec::from_iter(self.text().replace('│', " ").split_whitespace()).join(" ")
    }

    pub fn write(&mut self, text: &str) -> &mut Self {
        for c in text.chars() {
            self.send(Msg::Key(Key::plain(Code::Char(c))));
        }
        self
    }

    /// Whether a question is open.
    pub fn asks(&self) -> bool {
        matches!(self.model.overlay, Some(Overlay::Confirm(_)))
    }

    /// The message that is shown.
    pub fn toast(&self) -> &str {
        self.model.toast.as_ref().map_or("", |toast| &toast.text)
    }

    /// The characters of the current frame.
    pub fn text(&self) -> String {
        golden::text(self)
    }

    /// The title of the current screen.
    pub fn screen(&self) -> &'static str {
        self.model.screen().title()
    }

    /// The texts of the event feed.
    pub fn feed(&self) -> Vec<&str> {
        self.model.shared.cluster.events.iter().map(|event| event.text.as_str()).collect()
    }

    /// What was sent to the supervisor.
    pub fn commands(&self) -> Vec<SupervisorCommand> {
        let command = |effect: &Effect| match effect {
            Effect::Supervisor(command) => Some(command.clone()),
            _ => None,
        };
        self.effects.iter().filter_map(command).collect()
    }

    /// The requests among them.
    pub fn requests(&self) -> Vec<Request> {
        let requests = |command| match command {
            SupervisorCommand::Perform(requests) => requests,
            _ => Vec::new(),
        };
        self.commands().into_iter().flat_map(requests).collect()
    }

    /// The changes of keys that were sent.
    pub fn edits(&self) -> Vec<KeyEdit> {
        let edits = |effect: &Effect| match effect {
            Effect::Edit(_, EditRequest { source: EditSource::Keys(edits), .. }) => edits.clone(),
            _ => Vec::new(),
        };
        self.effects.iter().flat_map(edits).collect()
    }

    /// Answers the request that `pick` finds among the last effects.
    pub fn answer(
        &mut self,
        pick: impl Fn(&Effect) -> Option<RequestId>,
        outcome: Result<Reply, Failure>,
    ) -> &mut Self {
        let id = self.effects.iter().find_map(pick).expect("a request to answer");
        self.send(Msg::Reply(id, outcome))
    }

    /// The screen Keys with a small tree at revision 1200.
    pub fn keys(&mut self) -> &mut Self {
        self.press(&["2"]);
        let children = vec![
            Child::Directory(b"/app/".to_vec()),
            Child::Directory(b"/registry/".to_vec()),
            Child::Key(key("/version", 1_100)),
        ];
        self.answer(
            list,
            Ok(Reply::Listing {
                children: vec![Child::Directory(b"/".to_vec())],
                next: None,
                revision: 1_200,
            }),
        );
        self.answer(list, Ok(Reply::Listing { children, next: None, revision: 1_200 }))
    }
}

pub fn list(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::List(id, _) => Some(*id),
        _ => None,
    }
}

pub fn get(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Get { id, .. } => Some(*id),
        _ => None,
    }
}

pub fn history(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::History { id, .. } => Some(*id),
        _ => None,
    }
}

pub fn write(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Edit(id, _) => Some(*id),
        _ => None,
    }
}

pub fn count(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Count { id, .. } => Some(*id),
        _ => None,
    }
}
