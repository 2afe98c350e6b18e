//! The faults of the cluster as a whole: it cannot be asked, or it has no quorum. Pure.
//!
//! Invariant: a recovery is advised only if the hosts show that no start brings the quorum back.

use client::FailureKind;
use text::listed;

use super::state::{self, State};
use super::{Cause, Choice, Fault, Remedy, members};
use crate::inventory::Inventory;
use crate::maintenance::{Contact, Witness};
use crate::request::PlanRequest;

/// etcd closes the connection of a revoked certificate without a word.
pub fn may_be_revoked(inventory: &Inventory) -> bool {
    let checks_revocation = |member: &Witness| {
        let has_exited =
            inventory.condition(&member.name).is_some_and(|condition| condition.exit.is_some());
        member.runs_etcd()
            && !has_exited
            && member.host().is_some_and(|site| site.launch.get("client-crl-file").is_some())
    };
    inventory.polls.unreachable.as_ref().is_some_and(|failure| failure.kind == FailureKind::Broken)
        && inventory.evidence.listed().any(checks_revocation)
}

pub fn no_access(inventory: &Inventory) -> Option<Fault> {
    let failure = inventory.polls.unreachable.as_ref()?;
    let has_hosts = inventory.evidence.listed().any(|member| member.host().is_some());
    let is_rejected =
        inventory.evidence.listed().any(|member| matches!(member.contact, Contact::Rejected(_)));
    let why = format!("the members refuse this client: {failure}");
    match failure.kind {
        FailureKind::Route if !has_hosts => {
            Some(Fault::without_route(failure.text.clone(), inventory.backup_store.clone()))
        }
        FailureKind::Login
            if let Some(source) =
                inventory.sites().find_map(|site| site.pod.as_ref()?.root_password.as_ref()) =>
        {
            let step = format!(
                "log in with --user, as a user with the role root. A chart that is installed again generates a new password, while its volumes keep the old one: then put the old one into {source}. If it is lost, `stop all` and `restore` a backup, which gives root the new one"
            );
            Some(Cause::NoAccess.by_hand(&[], why, &step, None).or(Choice::ChangeConnection))
        }
        kind if kind.is_about_rights() && (inventory.has_quorum() || !has_hosts) => Some(
            Cause::NoAccess
                .by_hand(&[], why, "log in with --user, as a user with the role root", None)
                .or(Choice::ChangeConnection),
        ),
        FailureKind::Tls if is_rejected || !has_hosts => Some(
            Cause::NoAccess
                .by_hand(&[], why, "check the files of --cacert, --cert and --key", None)
                .or(Choice::ChangeConnection),
        ),
        _ if may_be_revoked(inventory) => {
            let step = "see whether the members' client-crl-file revokes this certificate, and give another with --cert and --key";
            Some(Cause::NoAccess.by_hand(&[], why, step, None).or(Choice::ChangeConnection))
        }
        _ => None,
    }
}

/// For a cluster without a quorum, in which no member is only stopped.
pub fn lost(inventory: &Inventory) -> Fault {
    let mut fault = as_far_as_seen(inventory);
    let voters = || inventory.evidence.voters();
    let has_moved =
        voters().any(|voter| voter.host().is_some_and(hosts::Site::is_configured_elsewhere));
    let unasked = Vec::from_iter(
        voters().filter(|voter| voter.host().is_none()).map(|voter| voter.name.clone()),
    );
    if has_moved
        && !unasked.is_empty()
        && matches!(fault.cause, Cause::QuorumLost | Cause::AllDataLost)
    {
        let first = format!(
            "one host has a new address, so {} may have moved too: name all hosts with --ssh, or with `context add --same-cluster`, and check again",
            listed(&unasked)
        );
        fault.choices.push(Choice::ChangeConnection);
        fault.remedy = match fault.remedy {
            Remedy::Run(repair) => Remedy::Manual(
                format!("{first}. Go on only if that finds no further member"),
                Some(repair),
            ),
            Remedy::Manual(step, then) => {
                Remedy::Manual(format!("{first}. If that finds no further member, {step}"), then)
            }
        };
    }
    fault
}

fn as_far_as_seen(inventory: &Inventory) -> Fault {
    let evidence = &inventory.evidence;
    let mut voters = state::all(inventory);
    voters.retain(|(member, _)| member.is_voter());
    let those = |is_meant: &dyn Fn(&Witness, &State) -> bool| -> Vec<String> {
        voters
            .iter()
            .filter(|(member, state)| is_meant(member, state))
            .map(|(member, _)| member.name.clone())
            .collect()
    };
    let why = without_quorum(&voters);
    if voters.iter().all(|(member, _)| member.host().is_none()) {
        return without_hosts(inventory, why);
    }
    let (lost, quorum) = (those(&|_, state| state.is_lost()), health::quorum(voters.len()));
    let down = those(&|_, state| matches!(state, State::HostDown(_)));
    if lost.len() == voters.len() {
        let displaced = those(&|_, state| *state == State::Displaced);
        return without_data(inventory, why, &lost, &down, &displaced);
    }
    // A recovery needs these to start, too.
    if let Some((member, state)) =
        voters.iter().find(|(_, state)| matches!(state, State::DoesNotStart(_)))
    {
        return members::obstacle(inventory, member, state);
    }
    let repair = PlanRequest::recover();
    if let Some((member, refusal)) =
        voters.iter().find_map(|(member, _)| Some((member, member.host()?.rebuild_refusal()?)))
        && voters
            .iter()
            .all(|(member, _)| member.host().is_none_or(|site| site.rebuild_refusal().is_some()))
    {
        let step = format!(
            "bring more voters back, because `recover` cannot rebuild {} ({refusal})",
            member.name
        );
        return Cause::QuorumLost.by_hand(&lost, why, &step, None);
    }
    if voters.len() - lost.len() < quorum {
        let mut why = why;
        if voters.len() - lost.len() + down.len() >= quorum {
            why += ". If enough hosts can come back, wait for them: that loses no write";
        }
        return Cause::QuorumLost.repaired_by(&lost, why, repair);
    }
    let moved = those(&|member, _| member.has_moved);
    if evidence.cannot_meet() && !moved.is_empty() {
        return Cause::AddressChanged.repaired_by(&moved, why, repair);
    }
    let telling = voters.iter().filter(|(_, state)| !state.is_lost());
    match telling.min_by_key(|(member, state)| {
        (
            !matches!(
                state,
                State::CutOff | State::LinkFault | State::PodFails(_) | State::StuckInScript(_)
            ),
            member.host().is_some(),
        )
    }) {
        Some((member, state)) => Fault { why, ..members::obstacle(inventory, member, state) },
        None => without_hosts(inventory, why),
    }
}

/// Voters that cannot be seen from here may be a quorum, and serve other clients.
fn without_quorum(voters: &[(&Witness, State)]) -> String {
    let unseen = voters.iter().filter(|(member, state)| {
        matches!(state, State::Unknown | State::HostDown(_))
            && member.contact != Contact::Leaderless
            && member.status.is_none()
    });
    let verdict = if unseen.count() >= health::quorum(voters.len()) {
        "no quorum can be seen from here"
    } else {
        "there is no quorum"
    };
    let states = Vec::from_iter(voters.iter().map(|(member, state)| state.describe(member)));
    format!("{verdict}: {}", states.join("; "))
}

/// For a cluster of which no voter has its data.
fn without_data(
    inventory: &Inventory,
    why: String,
    lost: &[String],
    down: &[String],
    displaced: &[String],
) -> Fault {
    if !displaced.is_empty() {
        let step = "if you have restored that data or put it back, start etcd on all hosts of its cluster with their service manager. Otherwise stop etcd there, and move that data away";
        return Cause::OtherData.by_hand(displaced, why, step, None);
    }
    let mut step = "find your latest backup; without one, `snapshot export --salvage` saves what is readable of a damaged data directory".to_owned();
    if let Some(store) = &inventory.backup_store {
        step = format!("make sure that {} has your latest backup", store.display());
    }
    if !down.is_empty() {
        step = format!("bring the host of {} back if you can. Otherwise {step}", listed(down));
    }
    Cause::AllDataLost.by_hand(
        lost,
        why,
        &step,
        Some(PlanRequest::restore(inventory.backup_store.clone())),
    )
}

fn without_hosts(inventory: &Inventory, mut why: String) -> Fault {
    if inventory.evidence.listed().next().is_none() {
        why = match inventory.polls.unreachable.as_ref() {
            Some(failure) if failure.kind == FailureKind::NoLeader => failure.text.clone(),
            Some(failure) => format!("no member responds: {failure}"),
            None => inventory.polls.health.reason.clone(),
        };
    }
    let sites: Vec<_> = inventory.sites().collect();
    if !sites.is_empty()
        && sites.iter().filter(|site| site.is_listed).all(|site| site.is_unreachable)
    {
        return Fault::without_route(why, inventory.backup_store.clone());
    }
    let step = match sites.iter().find_map(|site| site.known().err()) {
        Some(obstacle) => {
            format!("the cause is unknown, because the hosts cannot be examined ({obstacle})")
        }
        None if inventory.evidence.listed().any(Witness::responds) => format!(
            "{}. Without such access, start the other members yourself. If they are gone for good, `recover` prints the commands for a new cluster",
            members::NEEDS_HOSTS
        ),
        None => members::NEEDS_HOSTS.to_owned(),
    };
    Cause::Unknown.by_hand(&[], why, &step, None).or(Choice::ChangeConnection)
}
