//! What must be settled before a recovery chooses among the survivors by itself: whether stopped members
//! have data that it cannot see, and whether those that respond have the same data.
//!
//! Invariant: where the choice would be a guess, the user makes it with `--from` or `--snapshot`.

use crate::cluster::saved_plan::Recovery;
use crate::maintenance::{Answer, Evidence, Maintenance, Witness};
use crate::plans::space::hashes::{MemberHash, Sameness, sameness};
use crate::plans::step::{Context, Event, Next};

/// Fails if members serve that this plan would not stop.
pub fn rule_out_rivals(evidence: &Evidence, recovery: &Recovery) -> Result<(), Next> {
    let is_stopped = |name: &String| {
        recovery.is_new_host(name)
            || evidence.listed().any(|member| member.name == *name && member.runs())
    };
    let names = Vec::from_iter(
        evidence.rivals.iter().map(|rival| rival.name.clone()).filter(|name| !is_stopped(name)),
    );
    if names.is_empty() {
        return Ok(());
    }
    Err(Next::Failed(format!(
        "a cluster with {} serves, and would go on beside the new one: `check` shows its data, and what to do",
        text::listed(&names)
    )))
}

/// Fails if starting the members with unseen data could bring the quorum back. The flags of a plain
/// process are known only if this machine has seen it run.
pub fn rule_out_unseen_data(evidence: &Evidence, recovery: &Recovery) -> Result<(), Next> {
    let unseen: Vec<&str> = evidence
        .voters()
        .filter(|voter| voter.has_unseen_data())
        .map(|voter| voter.name.as_str())
        .collect();
    let could_serve =
        |name: &str| unseen.contains(&name) || evidence.named(name).is_some_and(Witness::runs);
    let is_chosen = recovery.wanted.is_some() || recovery.snapshot.is_some();
    if unseen.is_empty() || is_chosen || !recovery.may_be_majority(could_serve) {
        return Ok(());
    }
    Err(Next::Failed(format!(
        "the data directory of {0} is not known, and may have newer writes: start {0} by hand, which may bring the quorum back, or give that data up with --from MEMBER",
        unseen.join(" and ")
    )))
}

/// Compares the hashes of the voters that respond, which needs no quorum. Returns what the user should
/// know before one of them is copied.
pub fn compare_hashes(
    context: &Context<'_>,
    event: Event,
    evidence: &Evidence,
    recovery: &Recovery,
) -> Result<Option<String>, Next> {
    let with_data = evidence.voters().filter(|voter| voter.cluster().is_some());
    if recovery.snapshot.is_some() || with_data.count() < 2 {
        return Ok(None);
    }
    let asked: Vec<(&String, &String, i64)> = evidence
        .voters()
        .filter(|voter| !evidence.is_corrupt(voter.member.id))
        .filter_map(|voter| {
            Some((&voter.name, voter.endpoint.as_ref()?, voter.status.as_ref()?.revision))
        })
        .collect();
    if asked.len() < 2 {
        return Ok(Some(
            "The survivors' hashes are untested: fewer than two of them respond".to_owned(),
        ));
    }
    let revision = asked.iter().map(|(.., revision)| *revision).min().unwrap_or(0);
    let doing = "comparing the survivors' hashes".to_owned();
    let answers = match event {
        Event::Answered(Ok(Answer::All(answers))) => answers,
        Event::Answered(Ok(Answer::Sides(sides))) => {
            let names = Vec::from_iter(asked.iter().map(|(name, ..)| name.as_str())).join(" and ");
            return Err(Next::Failed(format!(
                "the data of {names} differs ({}): compare their keys with `etcdctl get --consistency=s`, and choose the right one with --from MEMBER",
                health::sides::describe(&sides)
            )));
        }
        Event::Polled if context.awaiting => return Err(Next::Wait(doing)),
        _ => {
            let requests = asked.iter().map(|(_, endpoint, _)| Maintenance::HashKv {
                endpoint: (*endpoint).clone(),
                revision,
            });
            return Err(Next::Ask(Maintenance::All(requests.collect()), doing));
        }
    };
    let names: Vec<String> = asked.iter().map(|(name, ..)| (*name).clone()).collect();
    let hashes: Vec<_> = names
        .iter()
        .zip(answers)
        .map(|(name, answer)| MemberHash::of(name.clone(), answer))
        .collect();
    let differs = format!("the data of {} differs", names.join(" and "));
    match sameness(&hashes, revision) {
        (Sameness::Same, text) => Ok(Some(text)),
        (Sameness::Unknown, text) => {
            Ok(Some(format!("The survivors' hashes are untested: {text}")))
        }
        (Sameness::Different, _) if recovery.wanted.is_some() => {
            Ok(Some(text::capitalized(&differs)))
        }
        (Sameness::Different, _) => {
            let mut replicas = evidence.replicas();
            for replica in &mut replicas {
                replica.hash = hashes
                    .iter()
                    .find(|own| own.name == replica.name)
                    .and_then(|own| Some(own.hash.as_ref().ok()?.0));
            }
            Err(Next::Ask(Maintenance::CompareKeys(replicas), doing))
        }
    }
}
