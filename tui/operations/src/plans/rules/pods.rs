//! The rules for pods, whose deletion can be more than a restart.
//!
//! Invariant: without consent, a pod is deleted only if it is established to come back with its data, as the
//! same member and with the same version.

use hosts::{Hazard, PodPhase, PodState};
use protocol::NodeAction;

use super::processes::outage_without;
use super::{Intent, Judgement, Objection, Rule, names, reached};
use crate::cluster::Cluster;
use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::{Evidence, Witness};

fn hazards(member: &Witness, counts: impl Fn(&Hazard) -> bool) -> Vec<Risk> {
    let risk = |hazard: &Hazard| Risk {
        kind: RiskKind::Pod(member.name.clone(), hazard.clone()),
        text: hazard.describe(&member.name),
    };
    member
        .pod()
        .iter()
        .flat_map(|pod| &pod.hazards)
        .filter(|hazard| counts(hazard))
        .map(risk)
        .collect()
}

/// A hook runs only in the pod's own container.
fn runs_hook(member: &Witness) -> bool {
    member.runs() && member.pod().is_some_and(|pod| !pod.is_held())
}

/// Whether a start script finds fewer than half of all members healthy while these are away.
fn finds_too_few(evidence: &Evidence, away: &[String]) -> bool {
    let healthy = evidence.voters().filter(|voter| voter.serves() && !away.contains(&voter.name));
    let pods =
        evidence.witnesses.iter().filter(|member| member.is_listed || member.pod().is_some());
    healthy.count() < pods.count().div_ceil(2)
}

/// The hooks that a stop of all members runs.
pub fn hooks(evidence: &Evidence) -> Vec<Risk> {
    let responding = evidence.listed().filter(|member| member.responds() && runs_hook(member));
    responding
        .flat_map(|member| hazards(member, |hazard| matches!(hazard, Hazard::Hook(_))))
        .collect()
}

/// Whether this action deletes the member's pod.
pub fn deletes(member: &Witness, action: NodeAction) -> bool {
    member.pod().is_some_and(|pod| match action {
        NodeAction::Kill | NodeAction::Restart => true,
        NodeAction::Start => !pod.is_held() && !member.runs(),
        NodeAction::Stop | NodeAction::Wipe => pod.phase == PodPhase::Temporary,
        NodeAction::Pause | NodeAction::Resume => false,
    })
}

pub fn act(evidence: &Evidence, targets: &[String], action: NodeAction) -> Vec<Risk> {
    let mut risks = Vec::new();
    for member in targets.iter().filter_map(|name| evidence.named(name)) {
        if member.pod().is_none() {
            continue;
        }
        risks.extend(hazards(member, |hazard| match hazard {
            Hazard::Hook(_) => runs_hook(member) && action != NodeAction::Start,
            // A rolling update that is stuck goes on only when the broken pod is deleted.
            Hazard::Rollout => member.serves() && action != NodeAction::Start,
            Hazard::RestoresSnapshot => {
                let starts =
                    deletes(member, action) || action == NodeAction::Start && !member.runs();
                starts && finds_too_few(evidence, targets)
            }
            _ => deletes(member, action),
        }));
        if action == NodeAction::Wipe && member.responds() {
            let text = format!(
                "{} is running: this stops it, and it cannot start again until it is replaced",
                member.name
            );
            risks.push(Risk { kind: RiskKind::WipesRunning(member.name.clone()), text });
        }
    }
    if action != NodeAction::Start {
        risks.extend(empty_majority(evidence, targets));
        risks.extend(last_ready(evidence, targets));
    }
    risks
}

/// Pods without data refuse to bootstrap only as long as a member with data tells them that they have before.
fn empty_majority(evidence: &Evidence, targets: &[String]) -> Option<Risk> {
    let (leaving, others): (Vec<_>, Vec<_>) = evidence
        .witnesses
        .iter()
        .filter(|member| member.pod().is_some())
        .partition(|member| targets.contains(&member.name));
    let may_bootstrap = |member: &&Witness| {
        member.host().is_some_and(|site| {
            site.data.is_none()
                && site.launch.get("initial-cluster-state").is_none_or(|state| state != "existing")
        }) && member.pod().is_some_and(|pod| !pod.is_held())
    };
    let empty = names(others.iter().copied().filter(may_bootstrap));
    if !leaving.iter().any(|member| member.runs())
        || others.iter().any(|member| member.responds())
        || empty.len() < health::quorum(leaving.len() + others.len())
    {
        return None;
    }
    let text = format!(
        "{} may have the last copy of the data. If {} have lost theirs, they bootstrap an empty cluster while it is away, and clients will use that: `stop` them first, or follow `check`",
        targets.join(" and "),
        empty.join(" and ")
    );
    Some(Risk { kind: RiskKind::EmptyMajority(empty), text })
}

fn last_ready(evidence: &Evidence, targets: &[String]) -> Option<Risk> {
    let is_ready = |member: &&Witness| member.pod().is_some_and(|pod: &PodState| pod.is_ready);
    let ready = names(evidence.listed().filter(is_ready));
    let others_serve =
        evidence.listed().any(|member| member.serves() && !targets.contains(&member.name));
    if ready.is_empty() || !others_serve || !ready.iter().all(|name| targets.contains(name)) {
        return None;
    }
    let text = format!(
        "no pod besides {} is ready, so the Service is left without an endpoint",
        ready.join(" and ")
    );
    Some(Risk { kind: RiskKind::LastReady(ready), text })
}

/// The plan tells the user to change the image and to delete the pod. It has said that the start is untested.
pub fn upgrade(evidence: &Evidence, id: u64) -> Vec<Risk> {
    let is_deleted = |member: &&Witness| {
        member.host().is_some_and(|site| site.refusal(NodeAction::Restart).is_none())
    };
    let Some(member) = evidence.member(id).filter(is_deleted) else { return Vec::new() };
    hazards(member, |hazard| match hazard {
        Hazard::NewImage { .. } | Hazard::MovingTag(_) | Hazard::Rollout | Hazard::Unknown(_) => {
            false
        }
        Hazard::RestoresSnapshot => finds_too_few(evidence, std::slice::from_ref(&member.name)),
        _ => true,
    })
}

/// Its member is removed next, so a hook does no harm.
pub fn hold(evidence: &Evidence, name: &str) -> Judgement {
    let (member, _) = reached(evidence, name)?;
    if member.is_voter() && !outage_without(evidence, member.member.id).is_empty() {
        return Err(Rule::Evidence.awaits(format!(
            "a pod is stopped before its member is removed, and without {name} there would be no quorum for that: bring the other members back first"
        )));
    }
    Ok(Vec::new())
}

/// The step itself waits for the pods that must be ready before this one.
pub fn release(evidence: &Evidence, name: &str) -> Vec<Risk> {
    let Some(member) = evidence.named(name) else { return Vec::new() };
    let mut risks = hazards(member, |hazard| match hazard {
        Hazard::Hook(_) | Hazard::WaitsFor(_) => false,
        Hazard::RestoresSnapshot => finds_too_few(evidence, std::slice::from_ref(&member.name)),
        _ => true,
    });
    // Until a pod is ready, the Service has no clients that could notice an outage.
    let has_clients = evidence.listed().filter_map(Witness::pod).any(|pod| pod.is_ready);
    if has_clients && member.pod().is_some_and(PodState::is_held) && member.member.id != 0 {
        risks.extend(outage_without(evidence, member.member.id));
    }
    risks
}

/// While the pods run two clusters, the evidence is about either, so members can only be stopped.
pub fn one_cluster(cluster: &Cluster, intents: &[Intent]) -> Result<(), Objection> {
    let is_allowed = |intent: &Intent| {
        !intent.disturbs() || matches!(intent, Intent::Act(_, NodeAction::Stop | NodeAction::Wipe))
    };
    match cluster.split() {
        Some(split) if !intents.iter().all(is_allowed) => {
            Err(Rule::Evidence.awaits(format!("{split}: `check` says how to stop the wrong one")))
        }
        _ => Ok(()),
    }
}
