//! Defragmentation of one member. The member rewrites its database without free pages, and does not
//! serve clients until it has finished. A leader transfers leadership first.

use crate::cluster::member_row::MemberRow;
use crate::cluster::quorum::{Consequence, Severity, Voters};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::Situation;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Step, StepId};
use client::members::MemberStatus;
use client::{Failure, FailureKind};
use protocol::Role;

/// A member counts as caught up if it is at most this many entries behind: writes continue.
const LAG_ALLOWED: u64 = 1_000;
/// How long a member may take to hand over leadership.
const MOVE_WITHIN_MS: u64 = 15_000;
/// How long a member may be silent after its connection broke, and how long it may catch up.
const BACK_WITHIN_MS: u64 = 60_000;
/// Free pages that are not worth the interruption: less than this, or less than 5 % of the file.
const WORTH_BYTES: i64 = 1024 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Moving,
    Writing,
    /// The connection broke. Whether the database was written anew shows its size.
    Lost,
    CatchingUp,
}

#[derive(Debug)]
pub struct Defragment {
    member: u64,

    phase: Phase,
    /// Size of the database at the start.
    before: i64,
    /// When the current phase began, in milliseconds since the start.
    since_ms: u64,
}

impl Defragment {
    pub fn new(member: u64) -> Self {
        Self { member, phase: Phase::default(), before: 0, since_ms: 0 }
    }

    fn row(&self, seen: &Situation<'_>) -> Option<MemberRow> {
        seen.cluster.rows().into_iter().find(|row| row.id == Some(self.member))
    }

    fn enter(&mut self, context: &Context<'_>, phase: Phase) {
        self.phase = phase;
        self.since_ms = context.running_ms;
    }

    /// Asks the member itself, now.
    fn ask_status(&self, context: &Context<'_>, progress: &str) -> Next {
        let Some(endpoint) = self.row(context.seen).and_then(|row| row.endpoint) else {
            return Next::Failed("it is no longer a member".to_owned());
        };
        let request = Maintenance::Status { endpoint };
        Next::Ask(request, progress.to_owned())
    }

    fn start(&mut self, context: &Context<'_>) -> Next {
        let Some(row) = self.row(context.seen) else {
            return Next::Failed("it is no longer a member".to_owned());
        };
        self.before = row.status.as_ref().map_or(0, |status| status.db_size);
        self.enter(context, Phase::Moving);
        match (row.endpoint.clone(), successor(context.seen, &row)) {
            (Some(endpoint), Some(next)) if row.role == Role::Leader => {
                let request = Maintenance::MoveLeader { endpoint, target: next.id.unwrap_or(0) };
                let text = format!("moves leadership to {}", next.name);
                Next::Ask(request, text)
            }
            _ => self.write(context),
        }
    }

    fn write(&mut self, context: &Context<'_>) -> Next {
        self.enter(context, Phase::Writing);
        let Some(endpoint) = self.row(context.seen).and_then(|row| row.endpoint) else {
            return Next::Failed("it is no longer a member".to_owned());
        };
        let request = Maintenance::Defragment { endpoint };
        Next::Ask(request, "rewrites its database".to_owned())
    }

    fn on_status(&mut self, context: &Context<'_>, status: &MemberStatus) -> Next {
        let leads = status.leader == status.member_id;
        match self.phase {
            _ if status.member_id != self.member => Next::Failed(
                "another member responds at its address now: connect to the members directly"
                    .to_owned(),
            ),
            Phase::Moving if status.leader != 0 && !leads => self.write(context),
            Phase::Moving => Next::Wait("waiting for another leader".to_owned()),
            Phase::Lost if is_fragmented(status, self.before) => Next::Failed(format!(
                "the connection broke, and the database still has {}",
                text::size(status.db_size)
            )),
            Phase::Writing | Phase::Lost | Phase::CatchingUp => self.caught_up(context, status),
        }
    }

    fn caught_up(&mut self, context: &Context<'_>, status: &MemberStatus) -> Next {
        if self.phase != Phase::CatchingUp {
            self.enter(context, Phase::CatchingUp);
        }
        let commit = context.seen.cluster.answers().map(|it| it.commit_index).max();
        let lag = commit.unwrap_or(0).saturating_sub(status.progress());
        if status.leader == 0 {
            return Next::Wait("waiting until it finds the leader".to_owned());
        }
        if lag > LAG_ALLOWED {
            return Next::Wait(format!("catches up, {} entries behind", text::number(lag)));
        }
        // The next step judges the quorum by the polls, which this member has not answered.
        if !self.row(context.seen).is_some_and(|row| row.serves(true)) {
            return Next::Wait("waiting until it serves again".to_owned());
        }
        Next::Done(format!("{} → {}", text::size(self.before), text::size(status.db_size)))
    }

    fn on_failure(&mut self, context: &Context<'_>, failure: Failure) -> Next {
        match self.phase {
            // Whether leadership moved is asked at the next round.
            Phase::Moving => Next::Wait(failure.text),
            Phase::Writing if failure.kind == FailureKind::Learner => Next::LeftOut(
                "left out: this etcd defragments no learner; stop it and run `etcdutl defrag`"
                    .to_owned(),
            ),
            Phase::Writing if !failure.kind.is_temporary() => Next::Failed(failure.text),
            Phase::Writing => {
                self.enter(context, Phase::Lost);
                Next::Wait(format!("{}; waiting for the member", failure.text))
            }
            Phase::Lost | Phase::CatchingUp => {
                Next::Wait(format!("unresponsive: {}", failure.text))
            }
        }
    }

    fn on_polled(&mut self, context: &Context<'_>) -> Next {
        let waiting_ms = context.running_ms - self.since_ms;
        match self.phase {
            _ if context.awaiting => Next::Wait(match self.phase {
                Phase::Moving => "hands over leadership".to_owned(),
                Phase::Writing => "rewrites its database".to_owned(),
                Phase::Lost | Phase::CatchingUp => "querying the member".to_owned(),
            }),
            Phase::Moving if waiting_ms > MOVE_WITHIN_MS => {
                Next::Failed("it is still the leader: leadership could not be moved".to_owned())
            }
            Phase::Lost if waiting_ms > BACK_WITHIN_MS => {
                Next::Failed("the member does not respond any more: start it again".to_owned())
            }
            Phase::CatchingUp if waiting_ms > BACK_WITHIN_MS => Next::Failed(
                "it was defragmented, and does not catch up with the leader".to_owned(),
            ),
            Phase::Moving => self.ask_status(context, "waiting for another leader"),
            _ => self.ask_status(context, "waiting for the member"),
        }
    }
}

/// Whether the database has its free pages still. If it does not report them, whether it has not shrunk.
fn is_fragmented(status: &MemberStatus, before: i64) -> bool {
    status
        .db_in_use
        .map_or(status.db_size >= before, |in_use| status.db_size - in_use > worth(status))
}

fn worth(status: &MemberStatus) -> i64 {
    WORTH_BYTES.max(status.db_size / 20)
}

/// The voter to lead while the leader is defragmented: the one that is behind least.
fn successor(seen: &Situation<'_>, leader: &MemberRow) -> Option<MemberRow> {
    let rows = seen.cluster.rows().into_iter();
    let fit = rows.filter(|row| row.voter && row.id != leader.id && row.serves(true));
    fit.min_by_key(|row| row.lag)
}

impl Step for Defragment {
    fn id(&self) -> StepId {
        StepId::Defragment(self.member)
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Defragment(self.member), Intent::MoveLeader]
    }

    fn title(&self, seen: &Situation<'_>) -> String {
        format!("defragment {}", seen.cluster.member_name(self.member))
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let Some(row) = self.row(seen) else {
            return Check::Done("it is no longer a member".to_owned());
        };
        // Never left out for its number of free pages: a quiet etcd reports them late.
        if !row.healthy() {
            return Check::Blocked("it does not respond from here".to_owned());
        }
        Check::Ready(effect(seen, &row))
    }

    fn is_optional(&self) -> bool {
        true
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let Some(row) = self.row(seen) else { return Vec::new() };
        let Some(endpoint) = row.endpoint.clone() else { return Vec::new() };
        let mut commands = Vec::new();
        if let (Role::Leader, Some(next)) = (row.role, successor(seen, &row)) {
            let target = next.id.unwrap_or(0);
            commands.push(Maintenance::MoveLeader { endpoint: endpoint.clone(), target }.etcdctl());
        }
        commands.push(Maintenance::Defragment { endpoint }.etcdctl());
        commands
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            Event::Started => self.start(context),
            Event::Answered(Ok(Answer::Status(status))) => self.on_status(context, &status),
            Event::Answered(Ok(_)) => {
                if self.phase == Phase::Writing {
                    self.enter(context, Phase::CatchingUp);
                }
                self.ask_status(context, "querying the member")
            }
            Event::Answered(Err(failure)) => self.on_failure(context, failure),
            Event::Polled => self.on_polled(context),
        }
    }
}

/// What clients notice while the member writes its database anew.
fn effect(seen: &Situation<'_>, row: &MemberRow) -> Consequence {
    let voters = seen.cluster.voters();
    let after = Voters { healthy: voters.healthy.saturating_sub(1), ..voters };
    if !row.voter {
        let text = "a learner: clients notice nothing; left out if its etcd refuses";
        return Consequence::new(Severity::Harmless, text);
    }
    if seen.cluster.members.is_empty() {
        let text = "does not respond meanwhile; whether others serve is not known from here";
        return Consequence::new(Severity::Narrow, text);
    }
    if voters.total == 1 {
        let text = "the only member: all clients wait meanwhile";
        return Consequence::new(Severity::Outage, text);
    }
    if voters.is_hidden {
        return Consequence::new(
            Severity::Outage,
            format!("{}: clients may have to wait", voters.summary()),
        );
    }
    if !after.has_quorum() {
        let text = format!(
            "only {} of {} voters serve: reads and writes wait meanwhile",
            voters.healthy, voters.total
        );
        return Consequence::new(Severity::Outage, text);
    }
    let text = match row.role {
        Role::Leader => "moves leadership first, then does not respond; the others serve",
        _ => "does not respond meanwhile; the others serve",
    };
    Consequence::new(Severity::Harmless, text)
}
