//! What clients can do, and the finding of the check `quorum`. Pure.
//!
//! Invariant: where the members were asked, a voter serves only if a linearizable read through it has succeeded.

use std::time::Duration;

use client::FailureKind;
use health::{Facts, Health, Seen, State, Voter};

use super::{Cause, Fault, Finding, Severity};
use crate::inventory::{Check, Inventory};
use crate::maintenance::{Contact, Witness};

fn seen(inventory: &Inventory, voter: &Witness) -> Seen {
    let is_failing = voter.contact == Contact::Leaderless
        || voter.contact == Contact::Silent && voter.status.is_some();
    let is_gone = voter.is_down()
        || voter.runs_only_container()
        || voter.is_displaced() && voter.host().is_some()
        || voter.member.name.is_empty();
    match inventory.polls.member(voter.member.id).map(|polled| &polled.seen) {
        _ if voter.serves() => Seen::Serves,
        _ if is_gone => Seen::Lost,
        // It can take part in an election.
        _ if is_failing && !inventory.has_quorum() => Seen::Serves,
        _ if is_failing => Seen::Lost,
        Some(Seen::Serves) | None => Seen::Unseen("no response".to_owned()),
        Some(polled) => polled.clone(),
    }
}

fn of_voters(inventory: &Inventory) -> Health {
    let has_quorum = inventory.has_quorum();
    let polls_agree =
        !has_quorum && matches!(inventory.polls.health.state, State::NoQuorum | State::NoLeader);
    if !inventory.sees_members() || inventory.evidence.quorum().is_none() || polls_agree {
        return inventory.polls.health.clone();
    }
    let voter = |voter: &Witness| Voter { name: voter.name.clone(), seen: seen(inventory, voter) };
    let alarms = inventory.alarms().iter().map(|alarm| health::Alarm {
        kind: alarm.kind.clone(),
        member: inventory.member_name(alarm.member),
    });
    Facts {
        voters: inventory.evidence.voters().map(voter).collect(),
        led: has_quorum,
        read: has_quorum.then_some(Duration::ZERO),
        alarms: alarms.collect(),
    }
    .health()
}

/// etcd blames a follower that differs from the leader, also if the leader is the wrong one.
fn misplaced_alarm(inventory: &Inventory) -> Option<String> {
    let wrong = super::histories::outvoted(inventory);
    let blamed = inventory
        .evidence
        .listed()
        .find(|member| inventory.evidence.is_corrupt(member.member.id))?;
    (!wrong.is_empty() && !wrong.contains(&blamed.name)).then(|| {
        format!(
            "the data of {} differs from the others', so the cluster refuses writes; etcd's alarm CORRUPT names {} instead",
            text::listed(&wrong),
            blamed.name
        )
    })
}

/// The number of voters that may fail means nothing while they may have the wrong data.
pub fn health(inventory: &Inventory, faults: &[Fault]) -> Health {
    let own = of_voters(inventory);
    let has = |cause| faults.iter().any(|fault| fault.cause == cause);
    let (state, reason) = match own.state {
        _ if let Some(split) = &inventory.polls.split => (State::Split, split.to_string()),
        _ if has(Cause::SecondCluster) => {
            (State::Split, "two clusters exist, and clients may reach either".to_owned())
        }
        State::WritesRefused if let Some(reason) = misplaced_alarm(inventory) => {
            (State::WritesRefused, reason)
        }
        State::WritesRefused | State::NoLeader | State::NoQuorum | State::Unknown => return own,
        _ if has(Cause::DataDiffers) => (
            State::Split,
            "the data of the members differs, so what a client reads depends on its member"
                .to_owned(),
        ),
        _ if has(Cause::OtherCluster) => (
            State::Unknown,
            "a cluster serves, but it may not be the one that was here before".to_owned(),
        ),
        State::Healthy | State::Degraded
            if let Some(link) = super::members::broken_link(inventory) =>
        {
            (State::AtRisk, format!("writes work, but {}: one more loss may stop writes", link.why))
        }
        _ => return own,
    };
    Health { state, reason }
}

pub fn finding(inventory: &Inventory, health: &Health) -> Finding {
    let polls = &inventory.polls;
    let problem = |severity, text| {
        Check::Quorum.problem(
            severity,
            Cause::Unknown,
            text,
            "check again in a moment, and then read the members' logs",
        )
    };
    if let Some(failure) = polls.unreachable.as_ref().filter(|_| health.state != State::Split) {
        return match failure.kind {
            kind if kind.is_about_rights() => {
                problem(Severity::Unknown, format!("the members refuse this user: {failure}"))
            }
            _ if inventory.has_quorum() => problem(
                Severity::Unknown,
                format!("a quorum serves, but this client's connection fails: {failure}"),
            ),
            _ if super::quorum::may_be_revoked(inventory) => problem(
                Severity::Unknown,
                format!("the members close this client's connections: {failure}"),
            ),
            FailureKind::NoLeader => problem(Severity::Critical, failure.text.clone()),
            FailureKind::Address | FailureKind::Route | FailureKind::Tls => {
                problem(Severity::Unknown, format!("no member responds to this client: {failure}"))
            }
            _ if inventory
                .evidence
                .listed()
                .any(|member| member.host().is_some() && member.runs_etcd()) =>
            {
                problem(
                    Severity::Critical,
                    format!("etcd runs, but no member responds to this client: {failure}"),
                )
            }
            // Without the hosts, the fault may as well be on this client's route.
            FailureKind::LateHandshake => {
                problem(Severity::Unknown, format!("no member responds to this client: {failure}"))
            }
            _ => problem(Severity::Critical, format!("no member responds: {failure}")),
        };
    }
    let text = health.reason.clone();
    match health.state {
        State::Healthy => Check::Quorum.fine(text),
        State::Working if !polls.has_member_list => Check::Quorum.problem(
            Severity::Unknown,
            Cause::NotChecked,
            text,
            "name the members themselves, and a user who may list them",
        ),
        State::Working | State::Degraded | State::AtRisk => problem(Severity::Warning, text),
        State::Unknown if polls.is_inconclusive => problem(Severity::Unknown, text),
        State::WritesRefused
        | State::NoLeader
        | State::NoQuorum
        | State::Split
        | State::Unknown => problem(Severity::Critical, text),
    }
}
