//! The first step of a recovery, which loses nothing: it starts the members that are only stopped.
//!
//! Invariant: once the old cluster has been stopped, only members of the new one are started.

use client::FailureKind;
use hosts::{ExitKind, Runs, Site, Task};
use protocol::NodeAction;

use super::{Shared, has_new_data};
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Maintenance, Witness};
use crate::plans::on_host;
use crate::plans::pods::READY_WITHIN_MS;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// How long an election may take after members were started, and if none was.
const ELECTED_WITHIN_MS: [u64; 2] = [25_000, 4_000];

#[derive(Debug)]
pub struct StartStopped {
    shared: Shared,
    tried: Vec<String>,
    notes: Vec<String>,
    /// When the last start has ended, on the clock of the step.
    since_ms: u64,
    /// When the time for an election ends that began with the start of the last pod.
    pod_awaited_until_ms: u64,
}

/// What brings a member back that has its data.
fn revival(site: &Site) -> Option<(String, NodeAction)> {
    let action = match &site.process {
        Some(process) if process.is_paused => NodeAction::Resume,
        None if site.data.is_some_and(|ids| ids.member == site.member.id) => match site.runs {
            // The kubelet may be waiting minutes for its next attempt.
            Some(Runs::StaticPod { .. }) => NodeAction::Restart,
            // Without a quorum, its start script would delete its data.
            _ if site.pod.as_ref().is_some_and(hosts::PodState::restores_snapshot) => return None,
            // A new pod would fail like the last one.
            _ if site.pod.as_ref().and_then(|pod| pod.exit.as_ref()).is_some_and(|exit| {
                matches!(exit.kind, ExitKind::DamagedData | ExitKind::LostData)
            }) =>
            {
                return None;
            }
            _ => NodeAction::Start,
        },
        _ => return None,
    };
    (site.is_listed && site.refusal(action).is_none()).then(|| (site.name.clone(), action))
}

impl StartStopped {
    pub fn new(shared: Shared) -> Self {
        Self { shared, tried: Vec::new(), notes: Vec::new(), since_ms: 0, pod_awaited_until_ms: 0 }
    }

    fn revivals(&self, seen: &Situation<'_>) -> Vec<(String, NodeAction)> {
        let recovery = self.shared.get();
        // The steps that rebuild a member start it, unless it votes already.
        let is_wanted = |site: &&Site| {
            !recovery.has_begun
                || has_new_data(seen, &recovery, &site.name) && !site.member.is_learner
        };
        seen.cluster.sites.iter().filter(is_wanted).filter_map(revival).collect()
    }
}

impl Step for StartStopped {
    fn id(&self) -> StepId {
        StepId::StartStopped
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        let starts =
            self.revivals(seen).into_iter().map(|(name, action)| Intent::Act(vec![name], action));
        // The lock is taken even if nothing is started.
        starts.chain([Intent::Act(Vec::new(), NodeAction::Start)]).collect()
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        seen.cluster.sites.is_empty()
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "start what is only stopped".to_owned()
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        "start the stopped members".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if let Some(refusal) = seen.cluster.sites.iter().find_map(Site::recovery_refusal) {
            return Check::Blocked(format!(
                "{refusal}: use `start all`, or `stop all` and `restore FILE`"
            ));
        }
        if let Some(row) = seen.cluster.rows().iter().find(|row| row.has_no_route()) {
            return Check::Blocked(
                row.failure.as_ref().map(ToString::to_string).unwrap_or_default(),
            );
        }
        if let Some(refusal) = seen.cluster.refusal().filter(|it| it.kind == FailureKind::Login) {
            return Check::Blocked(format!(
                "{refusal}; only a cluster with a quorum checks a password"
            ));
        }
        if self.shared.get().members.is_empty() && !seen.cluster.has_quorum() {
            return Check::Blocked(
                "no member responds, and no host is known: connect with --ssh or --kube".to_owned(),
            );
        }
        if self.shared.get().is_undoing {
            return Check::Ready(Consequence::new(
                Severity::Harmless,
                "undoes the attempt that was given up",
            ));
        }
        if self.shared.get().snapshot.is_some() && !self.shared.is_needed(seen) {
            let why = "the cluster has a quorum, so the snapshot is not used; `restore` rolls the cluster back to it, and `put-back` takes keys from it";
            return Check::LeftOut(why.to_owned());
        }
        self.shared.check(seen, Severity::Harmless, "if the quorum comes back, nothing is lost")
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let revivals = self.revivals(seen).into_iter();
        match seen.cluster.sites.is_empty() {
            true => vec![
                "# On each host whose member has its data, something like:".into(),
                "systemctl start etcd".into(),
            ],
            false => revivals
                .flat_map(|(name, action)| on_host::commands(seen, &name, &Task::Act(action)))
                .collect(),
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let seen = context.seen;
        match event {
            Event::Started => *self = Self::new(self.shared.clone()),
            // Whether it can start is still unknown.
            Event::Answered(Err(failure)) if failure.kind.is_temporary() => {
                return Next::Failed(failure.text);
            }
            Event::Answered(answer) => {
                let name = self.tried.last().cloned().unwrap_or_default();
                self.notes.push(answer.map_or_else(
                    |why| format!("{name}: {why}"),
                    |_| format!("{name} was started"),
                ));
                self.since_ms = context.running_ms;
            }
            _ if context.awaiting => return Next::Wait("starting".to_owned()),
            _ => {}
        }
        if let Some((name, action)) =
            self.revivals(seen).into_iter().find(|it| !self.tried.contains(&it.0))
        {
            self.tried.push(name.clone());
            return Next::Ask(
                Maintenance::Host(name.clone(), Task::Act(action)),
                format!("starting {name}"),
            );
        }
        self.shared.0.lock().is_undoing = false;
        if self.shared.get().has_begun && self.notes.is_empty() {
            return Next::Done("the old cluster stays stopped".to_owned());
        }
        let is_by_hand = seen.cluster.sites.is_empty();
        // A new pod may have to wait for its image and its volume. The election can only follow.
        let is_pod_starting = |site: &Site| {
            site.pod.is_some() && site.process.is_none() && site.launch.owner.is_starting
        };
        if seen.cluster.sites.iter().any(is_pod_starting)
            && context.running_ms - self.since_ms < READY_WITHIN_MS
        {
            self.pod_awaited_until_ms = context.running_ms + ELECTED_WITHIN_MS[0];
        }
        let limit = ELECTED_WITHIN_MS[usize::from(self.notes.is_empty() && !is_by_hand)];
        let deadline_ms = self.pod_awaited_until_ms.max(self.since_ms + limit);
        let said =
            |result: &str| Next::Done([&self.notes[..], &[result.to_owned()]].concat().join("; "));
        match seen.cluster.has_quorum() {
            true => said("the quorum is back"),
            false if context.running_ms < deadline_ms => {
                Next::Wait("waiting for a quorum".to_owned())
            }
            false if seen.cluster.witnesses().listed().any(Witness::has_unseen_data) => {
                said("a member whose data directory is not known is not started")
            }
            false if self.notes.is_empty() && !is_by_hand => {
                said("no stopped member has usable data")
            }
            false => said("there is still no quorum"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Cluster;

    #[test]
    fn with_a_quorum_the_volumes_are_read_only_to_undo_an_attempt() {
        let mut cluster = Cluster::default();
        (cluster.view.health, cluster.view.reason) = (health::State::AtRisk, "2 of 3".to_owned());
        let seen = Situation {
            cluster: &cluster,
            now: Default::default(),
            title: "",
            write_refusal: None,
            with_certificate: false,
        };
        for is_undoing in [false, true] {
            let shared = Shared(Default::default());
            shared.0.lock().is_undoing = is_undoing;
            let step =
                crate::plans::pods::StartUtilities { names: Vec::new(), recovery: Some(shared) };
            assert_eq!(matches!(step.check(&seen), Check::Ready(_)), is_undoing);
        }
    }

    #[test]
    fn a_pod_that_is_slow_to_start_gets_time_for_an_election() {
        let (mut step, mut cluster) =
            (StartStopped::new(Shared(Default::default())), Cluster::default());
        cluster.sites.push(Site::default());
        cluster.sites[0].pod = Some(Default::default());
        for (running_ms, is_starting, waits) in [
            (60_000, true, true),
            (80_000, false, true),
            (90_000, false, false),
            (READY_WITHIN_MS, true, false),
        ] {
            cluster.sites[0].launch.owner.is_starting = is_starting;
            let seen = &Situation {
                cluster: &cluster,
                now: Default::default(),
                title: "",
                write_refusal: None,
                with_certificate: false,
            };
            let next = step.next(&Context { seen, running_ms, awaiting: false }, Event::Polled);
            assert_eq!(matches!(next, Next::Wait(_)), waits, "{running_ms}: {next:?}");
        }
    }
}
