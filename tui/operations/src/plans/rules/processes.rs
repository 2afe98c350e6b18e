//! The rules for stopping and starting members.
//!
//! Invariant: without consent, a voter is stopped only if a quorum of the others is proven to serve, or
//! if the quorum is proven to be gone already.

use hosts::{Runs, Task};
use protocol::NodeAction;

use super::{Judgement, Objection, Rule, absences, names, reached};
use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::{Contact, Evidence, Witness};

pub fn act(evidence: &Evidence, targets: &[String], action: NodeAction) -> Judgement {
    use NodeAction::{Kill, Pause, Restart, Resume, Start, Stop, Wipe};
    let mut risks = Vec::new();
    for name in targets {
        let ((witness, site), task) = (reached(evidence, name)?, Task::Act(action));
        if let Some(why) = hosts::refusal(site, &task, &[]).filter(|_| !hosts::is_done(site, &task))
        {
            return Err(Rule::Evidence.refuses(why));
        }
        if matches!(action, Start | Restart | Resume) && witness.is_down() {
            revives_no_rival(evidence, witness)?;
            let keeps_data = matches!(site.runs, Some(Runs::Pod { .. } | Runs::Container { .. }));
            if site.process.is_none() && !site.has_known_data_dir() && !keeps_data {
                let text = format!(
                    "the data directory of {name} is not known, so this assumes that it has its data: without it, {name} may bootstrap a second cluster"
                );
                risks.push(Risk { kind: RiskKind::HasData(name.clone()), text });
            }
        }
    }
    risks.extend(super::pods::act(evidence, targets, action));
    let is_target = |it: &Witness| targets.contains(&it.name);
    match action {
        Kill | Stop | Pause | Restart => risks.extend(outage(evidence, is_target)),
        Wipe if evidence.has_quorum() => risks.extend(outage(evidence, is_target)),
        Wipe if evidence.voters().any(is_target) => {
            let absent = names(evidence.voters().filter(|it| !is_target(it) && !it.responds()));
            let text =
                "the cluster may have no quorum, and then the other members cannot restore the data that is moved aside"
                    .to_owned();
            risks.push(Risk { kind: RiskKind::Outage { targets: targets.to_vec(), absent }, text });
        }
        Wipe | Start | Resume => {}
    }
    Ok(risks)
}

/// A start must not give a quorum to one cluster while the hosts have a second one.
fn revives_no_rival(evidence: &Evidence, target: &Witness) -> Result<(), Objection> {
    let Some(own) = target.cluster() else { return Ok(()) };
    let is_serving =
        evidence.voters().any(|it| it.serves() && it.cluster().is_none_or(|id| id == own));
    let counts = |it: &&Witness| it.is_listed || it.serves();
    match evidence.witnesses.iter().filter(counts).find(|it| it.cluster().is_some_and(|id| id != own)) {
        Some(rival) if !is_serving => Err(Rule::Evidence.refuses(format!(
            "{} and {} have the data of two different clusters: make sure that the wrong one is stopped, and move its data away",
            target.name, rival.name
        ))),
        _ => Ok(()),
    }
}

pub fn outage_without(evidence: &Evidence, id: u64) -> Vec<Risk> {
    Vec::from_iter(outage(evidence, |it| it.member.id == id))
}

fn outage(evidence: &Evidence, is_target: impl Fn(&Witness) -> bool) -> Option<Risk> {
    let others = || evidence.voters().filter(|it| !is_target(it));
    let left = others().filter(|it| it.serves()).count();
    let costs_a_voter = evidence.voters().any(|it| is_target(it) && !it.is_down());
    let Some(quorum) = evidence.quorum() else { return unknown_outage(evidence, is_target) };
    if quorum.is_met_by(left) || !costs_a_voter || !evidence.may_have_quorum() {
        return None;
    }
    let targets = names(evidence.voters().filter(|it| is_target(it)));
    let is_certain = !quorum.is_met_by(others().filter(|it| !it.is_down()).count());
    let text = format!(
        "without {}, only {left} of {} voters serve{}: writes {}",
        targets.join(" and "),
        evidence.voters().count(),
        absences(others()),
        if is_certain { "stop" } else { "may stop" }
    );
    let absent = names(others().filter(|it| !it.serves()));
    Some(Risk { kind: RiskKind::Outage { targets, absent }, text })
}

/// Without a confirmed member list, a quorum may depend on any member that is not proven to be outside one.
fn unknown_outage(evidence: &Evidence, is_target: impl Fn(&Witness) -> bool) -> Option<Risk> {
    let may_serve = |member: &&Witness| !member.is_down() && member.contact != Contact::Leaderless;
    let targets = names(evidence.listed().filter(|member| is_target(member)).filter(may_serve));
    if targets.is_empty() {
        return None;
    }
    let absent = names(evidence.voters().filter(|voter| !is_target(voter) && !voter.serves()));
    let text = format!(
        "neither a member nor its data has confirmed the member list: without {}, writes may stop",
        targets.join(" and ")
    );
    Some(Risk { kind: RiskKind::Outage { targets, absent }, text })
}
