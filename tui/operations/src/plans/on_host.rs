//! What the steps that work on a member's host have in common.

use std::time::Duration;

use client::FailureKind;
use hosts::{Outcome, Site, Task};

use super::step::{Context, Event, Next, Situation};
use crate::cluster::member_row::MemberRow;
use crate::maintenance::{Answer, Maintenance};
use crate::time::Now;

/// How long a task is tried again while the route is down.
pub const ROUTE_PATIENCE_MS: u64 = 120_000;
/// How long a slow host is waited for: its inspections time out, or its owner still works on a start.
const SLOW_HOST_MS: u64 = 10 * 60_000;
/// How long a member may be without a process after its start. A kubelet looks every 20 s.
const APPEARS_WITHIN_MS: u64 = 60_000;
/// The same where the start itself makes the process.
const STAYS_FOR_MS: u64 = 12_000;

/// The name of a plan's directory on the hosts.
pub fn work_directory(now: Now) -> String {
    format!("etcd-tui-{}", now.unix_ms / 1_000)
}

/// Why this program leaves a member to the user; `None` if it does not. A route that is down for a
/// moment does not change that.
pub fn by_hand(
    seen: &Situation<'_>,
    name: &str,
    refusal: impl Fn(&Site) -> Option<String>,
) -> Option<String> {
    let Some(mut site) = seen.cluster.site(name).cloned() else {
        return Some("its host is not known".to_owned());
    };
    if site.runs.is_some() {
        site.seen = Some(Ok(()));
    }
    refusal(&site)
}

pub fn commands(seen: &Situation<'_>, name: &str, task: &Task) -> Vec<String> {
    seen.cluster.site(name).map(|site| hosts::commands(site, task)).unwrap_or_default()
}

/// The outcome of a task, or else what is to happen next.
pub fn ask(
    context: &Context<'_>,
    event: Event,
    name: &str,
    task: Task,
    doing: &str,
) -> Result<Outcome, Next> {
    match event {
        Event::Answered(Ok(Answer::Host(outcome))) => Ok(outcome),
        Event::Answered(Err(failure)) => {
            let is_passing = matches!(failure.kind, FailureKind::Route | FailureKind::Busy)
                && context.running_ms < ROUTE_PATIENCE_MS
                || failure.kind == FailureKind::Timeout && context.running_ms < SLOW_HOST_MS;
            Err(if is_passing { Next::Wait(failure.text) } else { Next::Failed(failure.text) })
        }
        Event::Polled if context.awaiting => Err(Next::Wait(doing.to_owned())),
        _ => Err(Next::Ask(Maintenance::Host(name.to_owned(), task), doing.to_owned())),
    }
}

/// The row of a member, if it has answered after this moment.
pub fn answered_since(seen: &Situation<'_>, id: u64, since: Now) -> Option<MemberRow> {
    let is_fresh = |row: &MemberRow| match &row.failure {
        Some(failure) => failure.kind.is_about_rights(),
        None => {
            row.status.as_ref().is_some_and(|it| it.member_id == id)
                && row.answered.is_some_and(|at| at.mono_ms > since.mono_ms)
        }
    };
    seen.cluster.rows().into_iter().find(|row| row.id == Some(id) && row.healthy() && is_fresh(row))
}

/// Says so if a member that was started at this moment has no process.
pub fn has_ended(seen: &Situation<'_>, name: &str, since: Now) -> Option<Next> {
    let site = seen.cluster.site(name).filter(|site| site.process.is_none())?;
    if let Some(pod) = &site.pod {
        let why = pod.failure_to_start(Duration::from_millis(seen.now.since(since)))?;
        return Some(Next::Failed(why));
    }
    let limit = match site.known().ok()?.kind() {
        _ if site.is_slow || site.launch.owner.is_starting => SLOW_HOST_MS,
        hosts::ControlKind::StaticPod => APPEARS_WITHIN_MS,
        _ if site.is_local() => STAYS_FOR_MS / 4,
        _ => STAYS_FOR_MS,
    };
    (seen.now.since(since) > limit).then(|| {
        let cause = site.cause.as_deref().unwrap_or("see its log");
        let repair =
            if seen.cluster.sites.len() > 1 { "`replace` it" } else { "use `recover --snapshot`" };
        Next::Failed(format!(
            "{name} does not keep running: {cause}; {repair} if its data is damaged"
        ))
    })
}
