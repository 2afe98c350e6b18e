//! The turn of one member: it hands leadership over, is restarted, and catches up.

use client::FailureKind;
use hosts::{Outcome, PodTask, Site, Task};
use protocol::NodeAction;

use super::Shared;
use super::checks::is_version;
use crate::cluster::member_row::MemberRow;
use crate::cluster::quorum::{self, Consequence, MemberAction, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::members::HandOver;
use crate::plans::on_host::{self, answered_since, has_ended};
use crate::plans::pods;
use crate::plans::rules::Intent;
use crate::plans::sequence::Sequence;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::time::Now;

const CATCHES_UP_WITHIN_MS: u64 = 10 * 60_000;
/// Start times that differ by less are those of one process: our earlier releases compute it anew
/// for each page of metrics.
const SAME_START_WITHIN_MS: u64 = 250;

/// A member and the plan that it is in.
#[derive(Clone, Debug)]
struct Subject {
    name: String,
    id: u64,
    shared: Shared,
}

impl Subject {
    /// The hook and the start script of a chart may bring the member back with another id.
    fn present_id(&self, seen: &Situation<'_>) -> u64 {
        seen.cluster
            .site(&self.name)
            .filter(|site| site.pod.is_some())
            .map_or(self.id, |site| site.member.id)
    }

    fn row(&self, seen: &Situation<'_>) -> Option<MemberRow> {
        seen.cluster.rows().into_iter().find(|row| row.id == Some(self.present_id(seen)))
    }

    /// The task, or why the user restarts it.
    fn task(&self, seen: &Situation<'_>) -> Result<Task, String> {
        let program = self.shared.lock().program.clone();
        let refusal = |site: &Site| match &program {
            Some(program) if is_version(program) => Some("only a version is named".to_owned()),
            Some(_) => site.upgrade_refusal(),
            // The preflight refuses it, before any member is restarted.
            None if site.launch.owner.obstacle.is_some() || site.pod.is_some() => None,
            None => site.refusal(NodeAction::Restart),
        };
        match (on_host::by_hand(seen, &self.name, refusal), program) {
            (Some(why), _) => Err(why),
            (None, Some(program)) => Ok(Task::Upgrade(program)),
            (None, None) if pods::pod(seen, &self.name).is_some() => Ok(Task::Pod(PodTask::Evict)),
            (None, None) => Ok(Task::Act(NodeAction::Restart)),
        }
    }

    /// Whether it runs the new version; `None` if this is no upgrade.
    fn is_upgraded(&self, row: &MemberRow) -> Option<bool> {
        let version = self.shared.lock().version.clone()?;
        let is_it = |own: &str| {
            own == version
                || own.strip_prefix(&version).is_some_and(|it| it.starts_with(['.', '-']))
        };
        Some(row.status.as_ref().is_some_and(|status| is_it(&status.version)))
    }
}

#[derive(Debug)]
pub struct Turn {
    subject: Subject,
    sequence: Sequence,
}

impl Turn {
    pub fn new(name: String, id: u64, shared: Shared) -> Self {
        let subject = Subject { name: name.clone(), id, shared };
        let sequence = Sequence::new(vec![
            Box::new(HandOver { name, id }),
            Box::new(Restart {
                subject: subject.clone(),
                before: None,
                was_silent: false,
                has_looked: false,
            }),
            Box::new(CatchUp { subject: subject.clone(), since: None }),
        ]);
        Self { subject, sequence }
    }

    fn effect(&self, seen: &Situation<'_>) -> Consequence {
        let restart = MemberAction::Node(NodeAction::Restart);
        quorum::consequence(seen.cluster.voters(), seen.cluster.target(self.subject.id), restart)
    }
}

impl Step for Turn {
    fn id(&self) -> StepId {
        StepId::Turn(self.subject.id)
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        let row = self.subject.row(seen).filter(MemberRow::healthy);
        row.and_then(|row| self.subject.is_upgraded(&row)) != Some(false)
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.sequence.intents(seen)
    }

    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        self.subject.task(seen).is_err()
    }

    fn is_users_turn(&self, seen: &Situation<'_>) -> bool {
        self.sequence.is_users_turn(seen)
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        let verb = if self.subject.shared.lock().program.is_some() { "upgrade" } else { "restart" };
        format!("{verb} {}", self.subject.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let rolling = self.subject.shared.lock().clone();
        let Some(row) = self.subject.row(seen) else {
            if seen.cluster.members.is_empty() {
                return Check::Blocked("no member has returned the member list".to_owned());
            }
            return Check::Done("it is no longer a member".to_owned());
        };
        let has_caught_up = pods::pod(seen, &self.subject.name).is_none_or(|pod| pod.is_ready)
            && row.serves(true)
            && row.lag.is_some_and(|lag| lag < health::rules::LAG_HIGH);
        match (self.subject.is_upgraded(&row), rolling.program) {
            (Some(true), _) if has_caught_up => {
                Check::Done(format!("it runs {}", rolling.version.unwrap_or_default()))
            }
            _ => Check::Ready(self.effect(seen)),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.sequence.commands(seen)
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let rolling = self.subject.shared.lock().clone();
        if rolling.program.is_some() && rolling.version.is_none() {
            return Next::Failed("the new version must be checked first".to_owned());
        }
        self.sequence.next(context, event)
    }
}

#[derive(Debug)]
struct Restart {
    subject: Subject,
    /// For a restart by the user: when the old process has started, and whether it has been away.
    before: Option<u64>,
    was_silent: bool,
    /// Whether the old process was asked for its start. An earlier restart would go unnoticed.
    has_looked: bool,
}

impl Restart {
    fn watch_user(&mut self, context: &Context<'_>, event: Event) -> Next {
        let waiting = format!("waiting for you to restart {}", self.subject.name);
        let Some(row) = self.subject.row(context.seen) else { return Next::Done(String::new()) };
        if event == Event::Started {
            (self.before, self.was_silent, self.has_looked) = (None, false, false);
        }
        self.has_looked |= row.endpoint.is_none() || matches!(event, Event::Answered(_));
        self.was_silent |= row.failure.as_ref().is_some_and(|it| it.kind.is_about_connection());
        let has_restarted = match &event {
            Event::Answered(Ok(Answer::StartTime(Some(now)))) => {
                self.before.get_or_insert(*now).abs_diff(*now) > SAME_START_WITHIN_MS
            }
            _ => self.was_silent && row.failure.is_none(),
        };
        match (self.subject.is_upgraded(&row).unwrap_or(has_restarted), row.endpoint) {
            (true, _) => Next::Done(String::new()),
            (false, Some(endpoint))
                if event == Event::Started || event == Event::Polled && !context.awaiting =>
            {
                Next::Ask(Maintenance::StartTime { endpoint }, waiting)
            }
            (false, _) => Next::Wait(waiting),
        }
    }
}

impl Step for Restart {
    fn id(&self) -> StepId {
        StepId::Restart
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        let (name, version) =
            (self.subject.name.clone(), self.subject.shared.lock().version.clone());
        vec![match self.subject.task(seen) {
            Ok(Task::Upgrade(program)) => {
                Intent::Upgrade { name, program, version: version.unwrap_or_default() }
            }
            Ok(_) => Intent::Act(vec![name], NodeAction::Restart),
            Err(_) => Intent::RestartByHand(self.subject.id),
        }]
    }

    fn is_users_turn(&self, _seen: &Situation<'_>) -> bool {
        self.has_looked
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "restart".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self
            .subject
            .row(seen)
            .filter(MemberRow::healthy)
            .and_then(|row| self.subject.is_upgraded(&row))
        {
            Some(true) => Check::Done(String::new()),
            _ => Check::Ready(Consequence::new(Severity::Harmless, "")),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let (name, program) = (&self.subject.name, self.subject.shared.lock().program.clone());
        match self.subject.task(seen) {
            Ok(task) => on_host::commands(seen, name, &task),
            Err(_) if pods::pod(seen, name).is_some() => {
                if let Some(why) =
                    seen.cluster.site(name).and_then(|site| site.refusal(NodeAction::Restart))
                {
                    return vec![format!(
                        "# Upgrade {name} yourself, and do not simply delete its pod: {why}"
                    )];
                }
                let advice = format!(
                    "# In the chart, set updateStrategy to OnDelete and the image to etcd {}. Then:",
                    program.unwrap_or_default()
                );
                [vec![advice], on_host::commands(seen, name, &Task::Act(NodeAction::Restart))]
                    .concat()
            }
            Err(why) => {
                let install =
                    program.map(|it| format!(" install etcd {it}, and")).unwrap_or_default();
                vec![
                    format!("# {why}. On the host of {name},{install} run something like:"),
                    "systemctl restart etcd".to_owned(),
                ]
            }
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let Ok(task) = self.subject.task(context.seen) else {
            return self.watch_user(context, event);
        };
        match on_host::ask(context, event, &self.subject.name, task, "restarting") {
            Ok(Outcome::OverBudget) => pods::over_budget(context, &self.subject.name),
            Ok(_) => Next::Done(String::new()),
            Err(next) => next,
        }
    }
}

/// A linearizable read through a member is answered when it has applied all that was committed.
#[derive(Debug)]
struct CatchUp {
    subject: Subject,
    since: Option<Now>,
}

impl Step for CatchUp {
    fn id(&self) -> StepId {
        StepId::CatchUp
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "catch up".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Ready(Consequence::new(Severity::Harmless, ""))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (seen, name) = (context.seen, &self.subject.name);
        self.since.take_if(|_| event == Event::Started);
        let since = *self.since.get_or_insert(seen.now);
        if context.running_ms > CATCHES_UP_WITHIN_MS {
            return Next::Failed(format!(
                "{name} has not caught up in 10 minutes: its log says why"
            ));
        }
        let Some(row) = answered_since(seen, self.subject.present_id(seen), since) else {
            return has_ended(seen, name, since)
                .unwrap_or(Next::Wait("waiting for its response".to_owned()));
        };
        let version =
            row.status.as_ref().map(|it| text::printable(&it.version)).unwrap_or_default();
        let has_read = match &event {
            Event::Answered(Err(failure)) if failure.kind == FailureKind::Learner => {
                row.lag < Some(health::rules::LAG_HIGH)
            }
            Event::Answered(Err(failure)) => failure.kind.proves_quorum(),
            Event::Answered(Ok(answer)) => *answer == Answer::Done,
            _ => false,
        };
        match (self.subject.is_upgraded(&row), row.endpoint.clone()) {
            (Some(false), _) => Next::Failed(format!(
                "{name} still runs {version}: its service manager starts another binary, so check its settings"
            )),
            _ if has_read && row.serves(true) => {
                let is_new = self.subject.present_id(seen) != self.subject.id;
                let how = if is_new { "rejoined as a new member" } else { "caught up" };
                pods::await_ready(seen, name, since)
                    .unwrap_or(Next::Done(format!("it has {how}, and runs {version}")))
            }
            (_, Some(endpoint)) if event == Event::Polled && !context.awaiting => {
                Next::Ask(Maintenance::TestRead { endpoint }, "catching up".to_owned())
            }
            _ => Next::Wait("catching up".to_owned()),
        }
    }
}
