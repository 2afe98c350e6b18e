//! The faults that only members in pods have, and the steps that differ for them. Pure.
//!
//! Invariant: no step deletes a claim that may have the only copy of the data.

use std::slice::from_ref;

use hosts::{ExitKind, Hazard, PodPhase, PodState, Runs};
use protocol::NodeAction;
use text::listed;

use super::fault::word_for;
use super::state::{self, State};
use super::{Cause, Fault};
use crate::inventory::Inventory;
use crate::maintenance::Witness;
use crate::request::PlanRequest;

/// A start script may wait for its peers for more than a minute, and the first readiness probe for another.
const STARTS_WITHIN_SECONDS: i64 = 180;

fn is_overdue(inventory: &Inventory, pod: &PodState) -> bool {
    let now = (inventory.unix_ms / 1000) as i64;
    !pod.is_ready && pod.started_at.is_some_and(|start| now - start > STARTS_WITHIN_SECONDS)
}

/// kubectl with the flags that lead to a member's pod.
fn kubectl(member: &Witness) -> String {
    match member.site.as_ref().and_then(|site| site.runs.as_ref()) {
        Some(Runs::Pod { kubectl, .. }) => {
            format!("kubectl {}", Vec::from_iter(kubectl.iter().map(text::shell::quote)).join(" "))
        }
        _ => "kubectl".to_owned(),
    }
}

/// Why a member does not serve, from its pod and its log. A diagnosis starts no utility pod.
pub fn state(inventory: &Inventory, member: &Witness, pod: &PodState) -> State {
    let is_stuck =
        pod.is_stuck_in_script() || pod.runs_without_etcd > 0 && is_overdue(inventory, pod);
    // Without a quorum, a sound member does not respond either, and a probe may end it.
    let keeps_failing = inventory.has_quorum()
        && member.status.is_none()
        && (is_overdue(inventory, pod) || !pod.is_ready && pod.restarts > 2);
    let trouble = || format!("its pod {}", pod.trouble().unwrap_or_default());
    match (&pod.phase, pod.exit.as_ref().map(|exit| exit.kind)) {
        (PodPhase::Stopped | PodPhase::Crashing, _) if member.member.name.is_empty() => {
            State::NeverStarted
        }
        (PodPhase::Stopped, _) if pod.is_emptied => State::WithoutData,
        _ if pod.has_bootstrapped_over(member.member.id) => State::Bootstrapped,
        (_, Some(ExitKind::LostData)) => State::WithoutData,
        (_, Some(ExitKind::DamagedData)) => State::Damaged(trouble()),
        (PodPhase::Stopped, _) => State::Stopped,
        (_, None)
            if is_stuck
                && !member.responds()
                && member.status.is_none()
                && !pod.is_out_of_memory() =>
        {
            State::StuckInScript(pod.trouble().unwrap_or_default())
        }
        (PodPhase::Running, None) if !pod.is_out_of_memory() && !keeps_failing => State::Unknown,
        (PodPhase::Temporary, _) if !pod.is_out_of_memory() => State::Unknown,
        _ => State::PodFails(pod.trouble().unwrap_or_else(|| "has run out of memory".to_owned())),
    }
}

/// Without a quorum, the pods that have bootstrapped again are stopped before anything else.
pub fn bootstrapped(inventory: &Inventory) -> Option<Fault> {
    let states =
        state::all(inventory).into_iter().filter(|(_, state)| *state == State::Bootstrapped);
    let names: Vec<String> = states.map(|(member, _)| member.name.clone()).collect();
    if names.is_empty() {
        return None;
    }
    let why = format!(
        "there is no quorum: the data of {} is gone, and a second cluster is being bootstrapped there",
        listed(&names)
    );
    Some(Cause::DataLost.repaired_by(
        &names,
        why,
        PlanRequest::Act(NodeAction::Wipe, names.clone()),
    ))
}

/// How a member gets a new volume. With a quorum, the others have all its data.
fn new_volume(inventory: &Inventory, member: &Witness, pod: &PodState, flags: &str) -> String {
    let claims: String = pod.claims.iter().map(|claim| format!(" pvc/{claim}")).collect();
    let command =
        format!("`{} delete{claims} pod/{} --wait=false{flags}`", kubectl(member), pod.name);
    if inventory.has_quorum() {
        format!("run {command}, which discards that volume, and `check` again")
    } else {
        "give up its data with `recover --from MEMBER`, and `check` again".to_owned()
    }
}

pub fn silent_node(inventory: &Inventory, member: &Witness, why: String) -> Option<Fault> {
    let pod = member.site.as_ref()?.pod.as_ref()?;
    let step = format!(
        "bring that node back. If you are sure that it is off, `{} delete pod/{} --force` lets the pod start on another node. If its volume is gone with the node, {}",
        kubectl(member),
        pod.name,
        new_volume(inventory, member, pod, " --force")
    );
    Some(Cause::HostDown.by_hand(from_ref(&member.name), why, &step, None))
}

/// The policy of a StatefulSet cannot be edited, but the StatefulSet can be made anew around its pods.
fn parallel_start(member: &Witness, pod: &PodState, other: &str) -> String {
    let (kubectl, set) = (kubectl(member), pod.name.rsplit_once('-').unwrap_or_default().0);
    format!(
        "the StatefulSet creates it only when {other} is ready, which may need a quorum. Set podManagementPolicy to Parallel in its chart. \
         This does that at once, and keeps all pods and claims: `{kubectl} get statefulset {set} -o json | sed s/OrderedReady/Parallel/g | {kubectl} replace --force --cascade=orphan -f -`"
    )
}

/// For [`State::PodFails`].
pub fn failure(inventory: &Inventory, member: &Witness, pod: &PodState, why: String) -> Fault {
    let (names, describe) =
        (from_ref(&member.name), format!("`{} describe pod/{}`", kubectl(member), pod.name));
    let restart = Some(PlanRequest::Act(NodeAction::Restart, names.to_vec()));
    let (cause, step, then) = match (&pod.phase, pod.exit.as_ref().map(|exit| exit.kind)) {
        (PodPhase::Unscheduled(_), _) => (
            Cause::PodNotRunning,
            format!("give it a node that fits; {describe} shows more. If its volume is gone for good, {}", new_volume(inventory, member, pod, "")),
            None,
        ),
        (PodPhase::Absent, _) if let [Hazard::WaitsFor(other)] = &pod.hazards[..] => (Cause::PodNotRunning, parallel_start(member, pod, other), None),
        (PodPhase::Absent, _) => (
            Cause::PodNotRunning,
            format!("check again in a moment. If it stays away, `{} describe statefulset` says why. If the StatefulSet was scaled down on purpose, remove the member with `shrink --remove {}`", kubectl(member), member.name),
            None,
        ),
        (PodPhase::Creating | PodPhase::Terminating | PodPhase::Stopping, _) => {
            (Cause::PodNotRunning, format!("check again in a minute; if it stays so, {describe} says why"), None)
        }
        (PodPhase::Blocked(_), _) => (Cause::DoesNotStart, format!("correct that in its chart; {describe} shows more"), restart),
        _ if pod.is_out_of_memory() => (Cause::DoesNotStart, "raise its memory limit in its chart".to_owned(), restart),
        (_, Some(ExitKind::NoSpace)) => (Cause::DiskFull, format!("enlarge the claim {}", listed(&pod.claims)), restart),
        (_, Some(ExitKind::Fatal)) => (
            Cause::DoesNotStart,
            "correct what that line names, in its chart; `logs` shows more. If its data is at fault, `replace` it, or `recover` if there is no quorum".to_owned(),
            restart,
        ),
        _ => (
            Cause::DoesNotStart,
            format!("read `logs`, and the events of {describe}. If a probe ends it, allow that more time in its chart. If its start script cannot rejoin, `replace` it, or `recover` if there is no quorum"),
            restart,
        ),
    };
    cause.by_hand(names, why, &step, then)
}

/// For [`State::StuckInScript`]. Both repairs examine the volume first, and start etcd without the script.
pub fn stuck_in_script(inventory: &Inventory, member: &Witness, why: String) -> Fault {
    let check = "make sure that its chart and its Secrets have not changed, and read what the script says with `logs`";
    let (step, repair) = match replacement_without_volume(member) {
        Some(by_hand) if inventory.has_quorum() => (format!("{check}. Then {by_hand}"), None),
        None if inventory.evidence.voters().any(Witness::responds) => (
            format!(
                "{check}. If neither explains it, its data may be damaged or gone. The repair keeps that data, and shows etcd's own errors"
            ),
            Some(if inventory.has_quorum() {
                PlanRequest::replace(word_for(member), Vec::new())
            } else {
                PlanRequest::recover()
            }),
        ),
        _ => (format!("{check}. `recover --dry-run` examines the data on the volumes"), None),
    };
    Cause::DoesNotStart.by_hand(from_ref(&member.name), why, &step, repair)
}

/// The steps for a member whose data is on no persistent volume, which no utility pod can mount.
pub fn replacement_without_volume(member: &Witness) -> Option<String> {
    let pod = member.pod().filter(|pod| pod.has_volatile_data)?;
    let removal = if member.is_listed {
        format!("`etcdctl member remove {:x}`, ", member.member.id)
    } else {
        String::new()
    };
    Some(format!(
        "save the data with `snapshot save`, because the pods have no persistent volumes. In the chart, set updateStrategy to OnDelete, so that no other pod is deleted, and initial-cluster-state to existing. \
         Then run {removal}`etcdctl member add {} --peer-urls={}` and `{} delete pod/{}`",
        text::shell::quote(&member.name),
        text::shell::quote(&member.member.peer_urls.join(",")),
        kubectl(member),
        pod.name
    ))
}

/// The fault of a stopped pod whose start script would delete its data.
pub fn unsafe_start(inventory: &Inventory, member: &Witness) -> Option<Fault> {
    if inventory.has_quorum() || !member.pod()?.restores_snapshot() {
        return None;
    }
    let why = format!(
        "there is no quorum, and a start is not safe: {}",
        Hazard::RestoresSnapshot.describe(&member.name)
    );
    Some(Cause::QuorumLost.repaired_by(from_ref(&member.name), why, PlanRequest::recover()))
}

/// Serving members that get no clients of the Service. An alarm fails the usual probes, and is a fault of its own.
pub fn not_ready(inventory: &Inventory) -> Option<Fault> {
    let serving = || inventory.evidence.voters().filter(|voter| voter.serves());
    let unready = Vec::from_iter(
        serving().filter(|voter| voter.pod().is_some_and(|pod| is_overdue(inventory, pod))),
    );
    let first = unready.first().filter(|_| inventory.alarms().is_empty())?;
    let pod = first.pod()?;
    let names = Vec::from_iter(unready.iter().map(|member| member.name.clone()));
    let why = format!(
        "etcd serves in {}, but Kubernetes does not count that as ready, and sends no clients there",
        listed(&names)
    );
    let mut step = format!(
        "see with `{} describe pod/{}` whether its probe fails; if it does not, `restart` the member",
        kubectl(first),
        pod.name
    );
    if let Some(source) = &pod.root_password {
        step += &format!(". A probe that logs in needs the password of root in {source}");
    }
    Some(Cause::PodNotRunning.by_hand(&names, why, &step, None))
}

/// The faults of pods whose members serve.
pub fn of_serving(inventory: &Inventory) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (member, _) in
        state::all(inventory).into_iter().filter(|(_, state)| *state == State::Serves)
    {
        let (name, names, Some(pod)) = (&member.name, from_ref(&member.name), member.pod()) else {
            continue;
        };
        if let Some(claim) = pod.deleted_claim() {
            let why = format!(
                "the claim {claim} is being deleted, so {name} loses its data as soon as its pod ends"
            );
            faults.push(if inventory.evidence.voters().count() > 2 {
                Cause::ClaimDeleted.repaired_by(
                    names,
                    why,
                    PlanRequest::replace(word_for(member), Vec::new()),
                )
            } else {
                Cause::ClaimDeleted.by_hand(
                    names,
                    why,
                    "save its data with `snapshot save`, and delete the pod",
                    Some(PlanRequest::restore(None)),
                )
            });
        } else if pod.phase == PodPhase::Temporary {
            let why = format!(
                "a repair has left {name} in an ephemeral container, which gets no clients and is not restarted"
            );
            faults.push(Cause::UnfinishedPlan.repaired_by(
                names,
                why,
                PlanRequest::Act(NodeAction::Restart, names.to_vec()),
            ));
        }
    }
    faults
}

/// A pod of the StatefulSet that runs no member, as after a hook has removed that.
pub fn without_member(inventory: &Inventory) -> Option<&Witness> {
    let has_pod = |member: &&Witness| {
        member
            .pod()
            .is_some_and(|pod| !matches!(pod.phase, PodPhase::Absent | PodPhase::Terminating))
    };
    inventory.evidence.witnesses.iter().filter(|member| !member.is_listed).find(has_pod)
}
