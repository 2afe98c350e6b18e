//! The faults of single members, and the order of changes that etcd accepts. Pure.
//!
//! Invariant: a member is added only when no other voter is down and no other learner exists.

use std::slice::from_ref;

use client::members::MemberStatus;
use hosts::{Runs, Site, Task};
use protocol::NodeAction;
use text::listed;

use super::fault::word_for;
use super::state::{self, State};
use super::{Cause, Choice, Fault, histories, pods, unfinished};
use crate::inventory::{Depth, Inventory};
use crate::maintenance::Witness;
use crate::request::{Growth, PlanRequest};

pub const NEEDS_HOSTS: &str = "to see why, run `check` with --ssh HOST or --kube CONTEXT";
/// A start script may wait for its peers, and etcd reads its whole database before it serves.
const STARTS_WITHIN_S: u32 = 120;
const REPAIR_NETWORK: &str = "repair the network or the firewall between these hosts";
const PREPARE_HOST: &str = "install and configure etcd on a new host, with its certificates";

/// The members that only need a start.
pub fn stopped(inventory: &Inventory) -> Vec<Fault> {
    let (mut faults, mut starts) = (Vec::new(), Vec::new());
    for (member, state) in state::all(inventory) {
        let Some(site) = member.host().filter(|_| !inventory.evidence.is_corrupt(member.member.id))
        else {
            continue;
        };
        if state == State::Stopped
            && let Some(fault) = pods::unsafe_start(inventory, member)
        {
            return vec![fault];
        }
        let (cause, action) = match (&state, &site.runs) {
            (State::Paused, _) => (Cause::Paused, NodeAction::Resume),
            // The kubelet may be waiting minutes for its next attempt.
            (State::Stopped, Some(Runs::StaticPod { .. })) => (Cause::Stopped, NodeAction::Restart),
            (State::Stopped, _) => (Cause::Stopped, NodeAction::Start),
            _ => continue,
        };
        let (names, why) = (from_ref(&member.name), state.describe(member));
        match site.refusal(action) {
            Some(refusal) => faults.push(cause.by_hand(names, why, &refusal, None)),
            None if action == NodeAction::Start => starts.push(member.name.clone()),
            None => {
                faults.push(cause.repaired_by(names, why, PlanRequest::Act(action, names.to_vec())))
            }
        }
    }
    if !starts.is_empty() {
        let why =
            format!("{} {} stopped", listed(&starts), if starts.len() == 1 { "is" } else { "are" });
        faults.insert(
            0,
            Cause::Stopped.repaired_by(
                &starts,
                why,
                PlanRequest::Act(NodeAction::Start, starts.clone()),
            ),
        );
    }
    faults
}

/// It comes first, because no plan can verify such a member.
pub fn refusing_tokens(inventory: &Inventory) -> Option<Fault> {
    let member = inventory.evidence.named(inventory.refusing_tokens.first()?)?;
    // A restart must wait for the voters that are down.
    if !inventory.evidence.voters().all(Witness::serves) {
        return None;
    }
    let (names, why) = (
        from_ref(&member.name),
        format!("{} refuses the logins that the others accept", member.name),
    );
    if !member.status.as_ref().is_some_and(MemberStatus::needs_restart_for_tokens) {
        return Some(Cause::RefusesTokens.by_hand(
            names,
            why,
            "give it the auth-token setting of the others, and restart it",
            None,
        ));
    }
    let why = format!("{why}, as this version of etcd does between its join and its next start");
    Some(Cause::RefusesTokens.repaired_by(
        names,
        why,
        PlanRequest::Act(NodeAction::Restart, names.to_vec()),
    ))
}

/// Two voters that serve through their leader, but could not vote for each other. Both must report it, because etcd
/// may go on counting a peer as inactive after one failed message.
pub fn broken_link(inventory: &Inventory) -> Option<Fault> {
    let lacks = |own: &Witness, other: &Witness| {
        let polled = inventory.polls.member(own.member.id);
        let metrics = polled.and_then(|polled| inventory.metrics.get(&polled.name)?.known());
        metrics.is_some_and(|metrics| {
            !metrics.connected_peers.is_empty()
                && !metrics.connected_peers.contains(&other.member.id)
        })
    };
    let serving = Vec::from_iter(inventory.evidence.voters().filter(|voter| voter.serves()));
    for (index, one) in serving.iter().enumerate() {
        if let Some(other) =
            serving[index + 1..].iter().find(|other| lacks(one, other) && lacks(other, one))
        {
            let names = [one.name.clone(), other.name.clone()];
            let why = format!("{} report no connection to each other", listed(&names));
            let step = if inventory.is_local() {
                "remove the faults of their link with `heal`"
            } else {
                REPAIR_NETWORK
            };
            return Some(Cause::Network.by_hand(&names, why, step, None));
        }
    }
    None
}

pub fn moved(inventory: &Inventory) -> Vec<Fault> {
    let moved = state::all(inventory)
        .into_iter()
        .filter(|(member, state)| member.has_moved && !state.is_lost());
    let fault = |(member, _): (&Witness, State)| {
        let why = State::Moved.describe(member);
        Cause::AddressChanged.repaired_by(from_ref(&member.name), why, PlanRequest::recover())
    };
    moved.map(fault).collect()
}

/// The fault of a member that has its data, and that no command brings back.
pub fn obstacle(inventory: &Inventory, member: &Witness, state: &State) -> Fault {
    let (names, why) = (from_ref(&member.name), state.describe(member));
    let age_s = inventory.condition(&member.name).and_then(|condition| condition.running_for_s);
    let has_just_started = age_s.is_some_and(|seconds| seconds < STARTS_WITHIN_S);
    let look_further = if inventory.depth < Depth::Full {
        "run `check`, which measures its disk, its processors and its links"
    } else {
        "read its log with `logs`"
    };
    let step = match (state, member.site.as_ref().map(Site::known)) {
        (State::DoesNotStart(_), _) => {
            let step = "correct what that line names, on its host; `logs` shows more. If its data is at fault, `replace` it, or `recover` if there is no quorum";
            return Cause::DoesNotStart.by_hand(names, why, step, Some(PlanRequest::Act(NodeAction::Start, names.to_vec())));
        }
        (State::PodFails(_), _) if let Some(pod) = member.pod() => return pods::failure(inventory, member, pod, why),
        (State::StuckInScript(_), _) => return pods::stuck_in_script(inventory, member, why),
        (State::CutOff, _) => {
            return Cause::Network.by_hand(names, why, REPAIR_NETWORK, None);
        }
        (State::LinkFault, _) => return Cause::Network.by_hand(names, why, "remove them with `heal`", None),
        _ if member.status.is_none() && has_just_started => {
            "the cause is unknown: it may still be starting, so check again in a minute, and then read its log with `logs`".to_owned()
        }
        _ if inventory.is_local() => format!("the cause is unknown: it may have an injected fault. {}", text::capitalized(look_further)),
        (_, None) => return Cause::Unknown.by_hand(names, why, NEEDS_HOSTS, None).or(Choice::ChangeConnection),
        (_, Some(Err(obstacle))) => format!(
            "the cause is unknown, because its host cannot be examined ({obstacle}). If etcd is gone there, install it again, and use `replace --on HOST`"
        ),
        (_, Some(Ok(_))) => format!("the cause is unknown: {look_further}"),
    };
    Cause::Unknown.by_hand(names, why, &step, None)
}

/// `wrong` are the voters whose data differs.
fn learner(member: &Witness, wrong: &[String]) -> Fault {
    let (flaw, repair) = if wrong.is_empty() {
        (
            "does not vote".to_owned(),
            PlanRequest::Grow(Growth { on: Vec::new(), promote: Some(word_for(member)) }),
        )
    } else {
        (format!("may have got the data of {},", listed(wrong)), removal(member))
    };
    let why =
        format!("{} is a learner, which {flaw} and keeps other members from joining", member.name);
    Cause::Learner.repaired_by(from_ref(&member.name), why, repair)
}

pub fn removal(member: &Witness) -> PlanRequest {
    PlanRequest::remove(word_for(member))
}

/// The fault of a member that needs new data on its own host.
fn replacement(inventory: &Inventory, member: &Witness, cause: Cause, why: String) -> Fault {
    let (names, in_place) =
        (from_ref(&member.name), PlanRequest::replace(word_for(member), Vec::new()));
    let Some(site) = member.host() else { return cause.repaired_by(names, why, in_place) };
    if let Some(refusal) = site.rebuild_refusal() {
        let step = pods::replacement_without_volume(member)
            .unwrap_or_else(|| format!("replace it by hand ({refusal})"));
        return cause.by_hand(names, why, &step, None);
    }
    let ids: Vec<u64> = inventory.evidence.listed().map(|other| other.member.id).collect();
    let verification = Task::Verify { cluster: inventory.evidence.cluster_id().unwrap_or(0) };
    if hosts::refusal(site, &verification, &ids).is_none() {
        return cause.repaired_by(names, why, in_place);
    }
    // Only this plan asks about the data of another cluster.
    cause.repaired_by(names, why, PlanRequest::replace(word_for(member), vec![site.host()]))
}

/// With `must_leave`, it has to make way for the repair of another member.
fn loss(inventory: &Inventory, member: &Witness, state: &State, must_leave: bool) -> Fault {
    let (names, mut why) = (from_ref(&member.name), state.describe(member));
    let cause = match state {
        State::HostDown(_) => Cause::HostDown,
        State::NeverStarted => Cause::FailedJoin,
        State::Damaged(_) => Cause::DataDamaged,
        _ => Cause::DataLost,
    };
    if must_leave {
        why += "; it has to leave first, because etcd accepts no new member beside it";
    }
    match state {
        State::HostDown(_)
            if let Some(fault) = pods::silent_node(inventory, member, why.clone()) =>
        {
            fault
        }
        State::HostDown(_) if must_leave || member.member.learner => cause.by_hand(
            names,
            why,
            "bring that host back, or make sure that it is gone for good",
            Some(removal(member)),
        ),
        State::HostDown(_) => {
            let step = format!(
                "bring that host back. If it has a new address, name it with --ssh or `context add --same-cluster`. If it is gone, {PREPARE_HOST}"
            );
            let repair = PlanRequest::replace_elsewhere(word_for(member));
            cause.by_hand(names, why, &step, Some(repair)).or(Choice::ChangeConnection)
        }
        _ if must_leave || member.host().is_none() => {
            cause.repaired_by(names, why, removal(member))
        }
        _ => replacement(inventory, member, cause, why),
    }
}

/// The faults that need a change of the members, and those that stand in its way.
pub fn to_change(inventory: &Inventory) -> Vec<Fault> {
    let (open, wrong) = (unfinished::change(inventory), histories::outvoted(inventory));
    let is_in_plan =
        |member: &Witness| open.as_ref().is_some_and(|plan| plan.members.contains(&member.name));
    let mut states = state::all(inventory);
    states.retain(|(member, _)| !is_in_plan(member));
    let (mut faults, mut lost, mut diverged) = (Vec::new(), Vec::new(), Vec::new());
    for (member, state) in &states {
        match state {
            _ if state.is_lost() => lost.push((*member, state)),
            _ if wrong.contains(&member.name) => diverged.push(*member),
            State::DoesNotStart(_)
            | State::PodFails(_)
            | State::StuckInScript(_)
            | State::CutOff
            | State::LinkFault
            | State::Unknown => faults.push(obstacle(inventory, member, state)),
            State::Serves if member.member.learner => faults.push(learner(member, &wrong)),
            _ => {}
        }
    }
    // The last one is replaced, so it is one that can get new data on its own host, if there is any.
    lost.sort_by_key(|(member, state)| {
        (member.is_voter(), **state != State::NeverStarted, member.host().is_some())
    });
    for (at, (member, state)) in lost.iter().enumerate() {
        let has_others = at + 1 < lost.len() || open.is_some() || !diverged.is_empty();
        faults.push(loss(inventory, member, state, has_others && !inventory.is_local()));
    }
    faults.extend(open);
    for member in diverged {
        let why = match inventory.sides() {
            [] => format!(
                "etcd's alarm CORRUPT says that the data of {} differs from that of another member",
                member.name
            ),
            sides => format!(
                "the data of {} differs from that of the other members, which share its history: {}",
                member.name,
                health::sides::describe(sides)
            ),
        };
        faults.push(Fault {
            sides: inventory.sides().to_vec(),
            ..replacement(inventory, member, Cause::DataDiffers, why)
        });
    }
    faults
}

/// For a cluster whose members all serve.
pub fn too_few(inventory: &Inventory) -> Option<Fault> {
    if let Some(member) = pods::without_member(inventory) {
        let why = format!("the pod of {} runs no member of the cluster", member.name);
        return Some(match member.pod() {
            Some(pod) if matches!(pod.phase, hosts::PodPhase::Unscheduled(_)) => {
                pods::failure(inventory, member, pod, why)
            }
            _ => replacement(inventory, member, Cause::TooFewVoters, why),
        });
    }
    let (now, before) = (inventory.evidence.voters().count(), inventory.voters_before);
    if now == 0 || inventory.is_local() || now >= before && now != 2 {
        return None;
    }
    let why = if now < before {
        format!(
            "the cluster has {}, and had {before} (if that is intended, `context add` accepts it)",
            text::count(now, "voter")
        )
    } else {
        "the cluster has 2 voters, so the failure of either stops it".to_owned()
    };
    let mut former = inventory
        .evidence
        .witnesses
        .iter()
        .filter(|other| !other.is_listed && other.member.id != 0);
    if let Some(member) =
        former.find(|other| other.host().is_some_and(|site| site.rebuild_refusal().is_none()))
    {
        let why = format!("{why}; the host of the former member {} responds", member.name);
        let fault = replacement(inventory, member, Cause::TooFewVoters, why);
        return Some(match (inventory.evidence.forced_out(member), &fault.remedy) {
            (Some(doubt), super::Remedy::Run(repair)) => Cause::TooFewVoters.by_hand(
                &fault.members,
                format!("{}; {doubt}", fault.why),
                "compare its data with the cluster's: `open` a copy of its data directory. If the cluster lacks keys, use `put-back`, or `restore` that copy",
                Some(repair.clone()),
            ),
            _ => fault,
        });
    }
    if inventory.evidence.listed().any(|member| member.pod().is_some()) {
        return Some(Cause::TooFewVoters.by_hand(
            &[],
            why,
            "raise the number of replicas in its chart, and `check` again",
            None,
        ));
    }
    let repair = PlanRequest::Grow(Growth::default());
    let fault = Cause::TooFewVoters.by_hand(&[], why, PREPARE_HOST, Some(repair));
    Some(if now < before { fault.or(Choice::AcceptCluster) } else { fault })
}
