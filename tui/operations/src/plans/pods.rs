//! The steps that plans have only for members in pods.
//!
//! Invariant: a pod that a plan has stopped is given back to its StatefulSet only in a cluster that has a
//! quorum, so the chart's start script never meets one without.

use hosts::{Hazard, Outcome, PodPhase, PodState, PodTask, Task};
use protocol::NodeAction;

use super::on_host::{self, answered_since, has_ended};
use super::recover::Shared;
use super::rules::{Intent, PodChange};
use super::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::time::Now;

/// The first readiness probe of Bitnami's chart comes after a minute.
pub const READY_WITHIN_MS: u64 = 5 * 60_000;
/// A disruption budget follows the pods with a delay.
const BUDGET_SETTLES_WITHIN_MS: u64 = 20_000;

fn harmless(sentence: &str) -> Check {
    Check::Ready(Consequence::new(Severity::Harmless, sentence))
}

fn harmless_in(recovery: Option<&Shared>, seen: &Situation<'_>, sentence: &str) -> Check {
    match recovery {
        Some(recovery) => recovery.check(seen, Severity::Harmless, sentence),
        None => harmless(sentence),
    }
}

pub fn pod<'a>(seen: &Situation<'a>, name: &str) -> Option<&'a PodState> {
    seen.cluster.site(name)?.pod.as_ref()
}

/// What to do while the pod of a member that serves is not ready. A Service leads only to ready pods.
pub fn await_ready(seen: &Situation<'_>, name: &str, since: Now) -> Option<Next> {
    let pod = pod(seen, name)?;
    let trouble = pod.trouble()?;
    // An alarm fails a probe of `/health` on all pods. A pod that is ready shows that the probe is another.
    let mut pods = seen.cluster.sites.iter().filter_map(|site| site.pod.as_ref());
    if !seen.cluster.alarms.is_empty() && !pods.any(|pod| pod.is_ready) {
        return None;
    }
    Some(if seen.now.since(since) < READY_WITHIN_MS {
        Next::Wait("waiting for its pod to be ready".to_owned())
    } else {
        Next::Failed(format!(
            "{name} serves, but its pod {trouble}: `kubectl describe pod {}` shows which probe fails",
            pod.name
        ))
    })
}

/// What to do when a disruption budget has refused an eviction.
pub fn over_budget(context: &Context<'_>, name: &str) -> Next {
    let pods = context.seen.cluster.sites.iter().filter_map(|site| site.pod.as_ref());
    let unready: Vec<&str> =
        pods.filter(|pod| !pod.is_ready).map(|pod| pod.name.as_str()).collect();
    let (patience, state) = match &unready[..] {
        [] => (BUDGET_SETTLES_WITHIN_MS, "although all pods are ready".to_owned()),
        names => {
            (READY_WITHIN_MS / 2, format!("while these pods are not ready: {}", names.join(", ")))
        }
    };
    let why = format!("the disruption budget does not allow the eviction of {name} {state}");
    if context.running_ms < patience {
        Next::Wait(why)
    } else {
        Next::Failed(format!("{why}; `restart {name}` deletes the pod regardless of the budget"))
    }
}

/// Tries the permissions, and starts a utility pod for the volume of each of these members.
#[derive(Debug)]
pub struct StartUtilities {
    pub names: Vec<String>,
    /// The recovery that it is part of, which needs the data on the volumes.
    pub recovery: Option<Shared>,
}

impl StartUtilities {
    /// A recovery leaves out the others.
    fn reachable(&self, seen: &Situation<'_>) -> Vec<String> {
        let is_reachable = |name: &&String| {
            seen.cluster.site(name).is_some_and(|site| site.rebuild_refusal().is_none())
        };
        self.names.iter().filter(is_reachable).cloned().collect()
    }
}

impl Step for StartUtilities {
    fn id(&self) -> StepId {
        StepId::StartUtilities
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match &self.names[..] {
            [name] => format!("start a utility pod for the volume of {name}"),
            _ => "start a utility pod for each volume".to_owned(),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        // Even with a quorum, a stopped member is started only if its data is seen.
        let check = harmless_in(
            self.recovery.as_ref().filter(|recovery| !recovery.is_undoing()),
            seen,
            "tries each permission first; utility pods are removed when the plan ends",
        );
        for name in self.names.iter().filter(|_| matches!(check, Check::Ready(_))) {
            if let Some(why) = seen.cluster.site(name).and_then(hosts::Site::rebuild_refusal)
                && self.reachable(seen).is_empty()
            {
                return Check::Blocked(format!("{name}: {why}"));
            }
            if let Some(PodState { phase: PodPhase::Absent, hazards, .. }) = pod(seen, name)
                && let [waiting @ Hazard::WaitsFor(_)] = &hazards[..]
                && !seen.cluster.is_recovering()
            {
                return Check::Blocked(format!(
                    "{}, and would then start with its old data: set podManagementPolicy to Parallel first",
                    waiting.describe(name)
                ));
            }
            if let Some(pod) = pod(seen, name).filter(|_| self.recovery.is_some())
                && let Some(claim) = pod.deleted_claim()
            {
                return Check::Blocked(format!(
                    "the claim {claim} is being deleted, so no utility pod can mount it, and its data goes with the pod: save that with `snapshot save` if {name} responds, run `kubectl delete pod {}`, and begin again",
                    pod.name
                ));
            }
        }
        check
    }

    fn is_check(&self) -> bool {
        true
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let doing = "waiting for Kubernetes".to_owned();
        match event {
            Event::Polled if context.awaiting => Next::Wait(doing),
            Event::Started | Event::Polled => {
                let start = |name| Maintenance::Host(name, Task::Pod(PodTask::StartUtility));
                Next::Ask(
                    Maintenance::All(self.reachable(context.seen).into_iter().map(start).collect()),
                    doing,
                )
            }
            Event::Answered(Ok(Answer::All(answers))) => {
                match answers.into_iter().find_map(Result::err) {
                    // A pod may just be created again.
                    Some(failure)
                        if failure.kind.is_temporary()
                            && context.running_ms < on_host::ROUTE_PATIENCE_MS =>
                    {
                        Next::Wait(failure.text)
                    }
                    Some(failure) => Next::Failed(failure.text),
                    None => Next::Done("Kubernetes allows each request of this plan".to_owned()),
                }
            }
            Event::Answered(Ok(_)) => Next::Failed("the response cannot be read".to_owned()),
            Event::Answered(Err(failure)) => Next::Failed(failure.text),
        }
    }
}

/// Pods that bootstrap again while the one with the data is down get their old ids, and look like its cluster.
#[derive(Debug)]
pub struct CompareRevision(pub String);

impl Step for CompareRevision {
    fn id(&self) -> StepId {
        StepId::Compare
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("compare the revision of {} with the cluster's", self.0)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match seen.cluster.row(&self.0) {
            Some(row) if row.serves(true) => Check::Done("it follows the leader".to_owned()),
            _ => harmless("the plan stops here if its volume has newer data than the cluster"),
        }
    }

    fn is_check(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (name, cluster) = (&self.0, context.seen.cluster);
        if cluster
            .site(name)
            .is_none_or(|site| site.data.is_none_or(|ids| ids.member != site.member.id))
        {
            return Next::Done("its data is gone".to_owned());
        }
        let leader = cluster.answers().find(|status| status.leader == status.member_id);
        match (on_host::ask(context, event, name, Task::Examine, "reading its database"), leader) {
            (Ok(Outcome::Sound { revision }), Some(leader)) if revision > leader.revision => {
                Next::Failed(format!(
                    "{name} has revision {revision}, and the cluster only {}, so the other pods have probably lost their data and bootstrapped again: to keep its data, `wipe` the others and run `recover`; to give it up, `wipe` it first",
                    leader.revision
                ))
            }
            (Ok(Outcome::Sound { .. }), Some(_)) => Next::Done("it has no newer data".to_owned()),
            (Ok(Outcome::Damaged(_)), _) => Next::Done("its database is damaged".to_owned()),
            (Ok(_) | Err(Next::Failed(_)), _) => Next::Done("they cannot be compared".to_owned()),
            (Err(next), _) => next,
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

/// Stops a pod before its member is removed. A chart's script would otherwise delete the data, and rejoin.
#[derive(Debug)]
pub struct Hold {
    pub name: String,
    pub id: u64,
}

impl Step for Hold {
    fn id(&self) -> StepId {
        StepId::HoldPod
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    /// A hook may remove the member already.
    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Pod(self.name.clone(), PodChange::Hold), Intent::Remove(self.id)]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("stop the pod of {}", self.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let members = &seen.cluster.members;
        if !members.is_empty() && members.iter().all(|member| member.id != self.id) {
            return Check::Done("the old member has left already".to_owned());
        }
        harmless("the pod keeps its name and its volume, and the StatefulSet is not changed")
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        on_host::commands(seen, &self.name, &Task::Act(NodeAction::Stop))
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match on_host::ask(context, event, &self.name, Task::Act(NodeAction::Stop), "stopping it") {
            Ok(_) => Next::Done("it is stopped".to_owned()),
            Err(next) => next,
        }
    }
}

/// Deletes a pod whose member runs in an ephemeral container, and waits for the new one.
#[derive(Debug)]
pub struct Release {
    name: String,
    /// Pods that are held are not ready, so only the last release of a plan needs to wait for that.
    is_last: bool,
    /// The recovery that it is part of, which may turn out not to be needed.
    pub recovery: Option<Shared>,
    is_asked: bool,
    deleted: Option<Now>,
}

impl Release {
    pub fn new(name: String, is_last: bool) -> Self {
        Self { name, is_last, recovery: None, is_asked: false, deleted: None }
    }

    /// What must happen before the StatefulSet would bring the pod back, and find it ready.
    fn precondition(&self, context: &Context<'_>, event: &Event) -> Option<Next> {
        let cluster = context.seen.cluster;
        let is_inherited =
            |member: u64| member != 0 && cluster.members.iter().all(|own| own.id != member);
        if let Some(alarm) = cluster.alarms.iter().find(|alarm| is_inherited(alarm.member))
            && !cluster.members.is_empty()
            && context.running_ms < BUDGET_SETTLES_WITHIN_MS
        {
            let doing = "clearing the alarm of a former member".to_owned();
            let is_due = *event == Event::Polled && !context.awaiting;
            return Some(if is_due {
                Next::Ask(Maintenance::Disarm(alarm.clone()), doing)
            } else {
                Next::Wait(doing)
            });
        }
        let hazards = &pod(context.seen, &self.name)?.hazards;
        let why = hazards
            .iter()
            .find(|hazard| matches!(hazard, Hazard::WaitsFor(_)))?
            .describe(&self.name);
        Some(if context.running_ms < READY_WITHIN_MS {
            Next::Wait(why)
        } else {
            Next::LeftOut(format!(
                "{why}; it serves from its ephemeral container until you `restart` it"
            ))
        })
    }

    fn await_return(&self, seen: &Situation<'_>, since: Now) -> Next {
        let id = seen.cluster.site(&self.name).map_or(0, |site| site.member.id);
        if !answered_since(seen, id, since).is_some_and(|row| row.serves(true) && !row.leaderless())
        {
            if seen.now.since(since) > 2 * READY_WITHIN_MS {
                return Next::Failed(format!(
                    "{} does not serve from its new pod: see its log",
                    self.name
                ));
            }
            return has_ended(seen, &self.name, since)
                .unwrap_or(Next::Wait("waiting for the new pod".to_owned()));
        }
        // Such a script starts etcd on trial and stops it again, and the next one must not find it missing.
        let is_awaited =
            self.is_last || pod(seen, &self.name).is_some_and(PodState::restores_snapshot);
        // An alarm fails the usual readiness probes.
        if !is_awaited || !seen.cluster.alarms.is_empty() {
            return Next::Done("it serves from a new pod".to_owned());
        }
        let is_released = |site: &&hosts::Site| {
            let is_running = site.pod.as_ref().is_some_and(|pod| pod.phase == PodPhase::Running);
            site.name == self.name || self.recovery.is_some() && site.is_listed && is_running
        };
        let mut released = seen.cluster.sites.iter().filter(is_released);
        released
            .find_map(|site| await_ready(seen, &site.name, since))
            .unwrap_or(Next::Done("its new pod is ready".to_owned()))
    }
}

impl Step for Release {
    fn id(&self) -> StepId {
        StepId::ReleasePod(self.name.clone())
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        pod(seen, &self.name).is_none_or(|pod| !pod.is_held())
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Pod(self.name.clone(), PodChange::Release)]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("give {} back to its StatefulSet", self.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        harmless_in(self.recovery.as_ref(), seen, "its pod is created anew, with the new data")
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        on_host::commands(seen, &self.name, &Task::Pod(PodTask::Release))
    }

    fn next(&mut self, context: &Context<'_>, mut event: Event) -> Next {
        let seen = context.seen;
        if event == Event::Started {
            (self.is_asked, self.deleted) = (false, None);
            match pod(seen, &self.name) {
                _ if !seen.cluster.site(&self.name).is_some_and(|site| site.is_listed) => {
                    return Next::LeftOut("it is not a member".to_owned());
                }
                // An earlier attempt has deleted it.
                Some(pod) if !pod.is_held() && pod.phase != PodPhase::Stopping => {
                    self.deleted = Some(seen.now)
                }
                _ => {}
            }
        }
        if let Some(since) = self.deleted {
            return self.await_return(seen, since);
        }
        if !self.is_asked {
            if let Some(next) = self.precondition(context, &event) {
                return next;
            }
            (self.is_asked, event) = (true, Event::Started);
        }
        match on_host::ask(
            context,
            event,
            &self.name,
            Task::Pod(PodTask::Release),
            "deleting its pod",
        ) {
            Ok(_) => {
                self.deleted = Some(seen.now);
                self.await_return(seen, seen.now)
            }
            Err(next) => next,
        }
    }
}

#[cfg(test)]
mod tests {
    use client::members::Alarm;

    use super::*;
    use crate::cluster::Cluster;

    #[test]
    fn readiness_is_awaited_unless_an_alarm_fails_the_probes_of_all_pods() {
        for (has_alarm, is_other_ready, waits) in
            [(false, false, true), (true, true, true), (true, false, false)]
        {
            let mut cluster = Cluster::default();
            for (name, is_ready) in [("a", false), ("b", is_other_ready)] {
                let mut pod = PodState::default();
                (pod.phase, pod.is_ready) = (PodPhase::Running, is_ready);
                let mut site = hosts::Site::default();
                (site.name, site.pod) = (name.into(), Some(pod));
                cluster.sites.push(site);
            }
            if has_alarm {
                cluster.alarms.push(Alarm { member: 1, kind: "NOSPACE".into() });
            }
            let seen = Situation {
                cluster: &cluster,
                now: Now::default(),
                title: "",
                write_refusal: None,
                with_certificate: false,
            };
            assert_eq!(await_ready(&seen, "a", seen.now).is_some(), waits);
        }
    }
}
