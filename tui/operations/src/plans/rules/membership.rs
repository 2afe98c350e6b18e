//! The rules for changing members: ours, and etcd's own from `mayAddMember` and `mayRemoveMember`.
//!
//! Invariant: after each change, a quorum of the new configuration is proven to serve.

use etcd_facts::{Behaviour, Version};
use health::quorum;
use hosts::Task;

use super::{Judgement, Objection, Rule, absences, names, reached};
use crate::cluster::risk::{Risk, RiskKind};
use crate::cluster::saved_plan::Replacement;
use crate::maintenance::{Contact, Evidence, Witness};

fn too_few(evidence: &Evidence, rule: Rule, what: String, fix: &str) -> Objection {
    let text = format!("{what}{}: {fix}", absences(evidence.voters()));
    Objection { rule, text, is_transient: evidence.is_unsettled() }
}

fn has_quorum(evidence: &Evidence) -> Result<(), Objection> {
    if !evidence.has_quorum() {
        let what = "members cannot be changed without a quorum".to_owned();
        return Err(too_few(evidence, Rule::Evidence, what, "bring more voters back first"));
    }
    match evidence.quorum() {
        Some(_) => Ok(()),
        None => Err(Rule::Evidence
            .awaits("no member has confirmed the member list: check this client's access")),
    }
}

/// The leader takes no write while it waits for a member that does not follow it.
pub fn make_leader(evidence: &Evidence, id: u64) -> Judgement {
    let Some(target) = evidence.member(id).filter(|target| target.is_voter()) else {
        return Err(Rule::Evidence.refuses(format!("member {id:x} is not a voter: choose another")));
    };
    if evidence.is_corrupt(id) {
        let text = format!("{} has the alarm CORRUPT: choose another member", target.name);
        return Err(Rule::Evidence.refuses(text));
    }
    // One that is only not reached from here may serve, and etcd gives up after an election timeout.
    if target.is_down() || target.contact == Contact::Leaderless {
        return Err(Rule::Evidence.awaits(format!("{}: choose another member", target.absence())));
    }
    Ok(Vec::new())
}

pub fn remove(evidence: &Evidence, id: u64) -> Judgement {
    let Some(target) = evidence.member(id) else {
        return has_quorum(evidence).map(|()| Vec::new());
    };
    let (name, others) = (&target.name, || evidence.voters().filter(|it| it.member.id != id));
    let (total, serving) = (others().count(), others().filter(|it| it.serves()).count());
    if total == 0 {
        return Err(Rule::Evidence.refuses(format!(
            "{name} is the only voter, with the only copy of the data: add a member first"
        )));
    }
    has_quorum(evidence)?;
    if target.is_voter() && serving < quorum(total) {
        let what = format!(
            "removing {name} needs {} other serving voters, and there are {serving}",
            quorum(total)
        );
        return Err(too_few(evidence, Rule::Evidence, what, "bring them back first"));
    }
    if let Some(doubt) = evidence.doubt.as_ref().filter(|_| !target.serves()) {
        let text = format!(
            "this may not be the cluster that was here before ({doubt}), so {name} may have the last copy of the old data"
        );
        return Ok(vec![Risk { kind: RiskKind::GivesUpDataOf(vec![name.clone()]), text }]);
    }
    let text = format!("{name} is healthy, and once it is removed it cannot rejoin with its data");
    Ok(Vec::from_iter(
        (target.contact >= Contact::Learner)
            .then_some(Risk { kind: RiskKind::RemovesServing(id), text }),
    ))
}

/// A member loses its data only when it has left a cluster that serves without it.
pub fn vacate(evidence: &Evidence, name: &str) -> Judgement {
    let (witness, _) = reached(evidence, name)?;
    has_quorum(evidence)?;
    match (witness.is_listed, witness.serves()) {
        (true, _) => {
            Err(Rule::Evidence.awaits(format!("{name} is still a member: remove it first")))
        }
        (_, true) => Err(Rule::Evidence.awaits(format!(
            "{name} serves a second cluster, which may have newer writes: save them, and stop it"
        ))),
        _ => Ok(Vec::new()),
    }
}

pub fn reaches_peers(evidence: &Evidence, witness: &Witness) -> Result<(), Objection> {
    let name = &witness.name;
    if let Some(peer) =
        evidence.voters().find(|it| it.serves() && witness.cut_from.contains(&it.name))
    {
        let peer = &peer.name;
        return Err(Rule::Preflight.awaits(format!("the host of {name} cannot connect to the peer port of {peer}, so a new member could not join: fix the network first")));
    }
    Ok(())
}

pub fn move_aside(evidence: &Evidence, replacement: &Replacement) -> Judgement {
    if replacement.is_vacated(evidence) {
        return Ok(Vec::new());
    }
    let Replacement { name, old, cluster, work, .. } = replacement.clone();
    let (witness, site) = reached(evidence, &name)?;
    reaches_peers(evidence, witness)?;
    let listed: Vec<u64> = evidence.listed().map(|it| it.member.id).collect();
    match hosts::refusal(site, &Task::MoveAside { work, cluster, member: old.id }, &listed) {
        Some(why) => Err(Rule::Evidence.refuses(why)),
        None if replacement.has_successor(evidence) && witness.contact != Contact::Serves => {
            has_quorum(evidence).map(|()| Vec::new())
        }
        None => vacate(evidence, &name),
    }
}

/// The value of a flag on the first voter whose flags are known, or `default`; `None` without hosts.
fn flag(evidence: &Evidence, names: &[&str], default: &str) -> Option<String> {
    let site = evidence.voters().filter_map(Witness::host).find(|it| it.has_known_data_dir())?;
    Some(names.iter().find_map(|name| site.launch.get(name)).unwrap_or_else(|| default.to_owned()))
}

/// A learner that never starts keeps every other member from joining.
fn dead_address(evidence: &Evidence, urls: &[String], follows_healthy: bool) -> Option<Risk> {
    let former = evidence.witnesses.iter().find(|witness| witness.member.peer_urls == urls)?;
    let is_dead = former.site.as_ref().map_or(former.is_unreachable, |site| site.is_unreachable);
    if !is_dead || follows_healthy {
        return None;
    }
    let cause = former.site.as_ref().and_then(|site| site.known().err());
    let cause = cause.map(|why| format!(" ({why})")).unwrap_or_default();
    let is_member = evidence.members.iter().flatten().any(|member| member.id == former.member.id);
    let elsewhere = if is_member {
        format!("`replace {} --on HOST`", text::shell::quote(&former.name))
    } else {
        "`grow --on HOST`".to_owned()
    };
    let text = format!(
        "the host of {} does not respond{cause}. If it is gone for good, stop here, and name another host with {elsewhere}. Otherwise a learner is added at {}, and no other member can join until that one has started",
        former.name,
        urls.join(",")
    );
    Some(Risk { kind: RiskKind::DeadAddress(urls.to_vec()), text })
}

pub fn add(evidence: &Evidence, urls: &[String], follows_healthy: bool) -> Judgement {
    if evidence.at(urls).is_some() {
        return Ok(Vec::new());
    }
    has_quorum(evidence)?;
    let learners = names(evidence.listed().filter(|it| it.member.learner));
    let limit = flag(evidence, &["max-learners", "experimental-max-learners"], "1")
        .and_then(|it| it.parse().ok());
    // An unknown limit is left to etcd, unless a removal comes first.
    let follows_removal = evidence.is_outdated();
    if limit.or(follows_removal.then_some(1)).is_some_and(|limit: usize| learners.len() >= limit) {
        let learners = learners.join(" and ");
        return Err(Rule::Preflight.refuses(format!("etcd accepts no further learner besides {learners}: promote, replace or remove that first")));
    }
    let total = evidence.voters().count();
    let versions: Vec<Version> = evidence.voters().filter_map(Witness::version).collect();
    let is_lenient = !versions.is_empty()
        && versions.iter().all(|version| version.has(Behaviour::AddsBesideAbsentVoter));
    let needed = if is_lenient { quorum(total + 1).min(total) } else { total };
    let is_strict =
        flag(evidence, &["strict-reconfig-check"], "true").is_none_or(|it| it != "false");
    if is_strict && evidence.voters().filter(|it| it.serves()).count() < needed {
        let what =
            format!("this etcd accepts a new member only while {needed} of {total} voters serve");
        return Err(too_few(
            evidence,
            Rule::Preflight,
            what,
            "bring them back or remove them first",
        ));
    }
    Ok(Vec::from_iter(dead_address(evidence, urls, follows_healthy)))
}

/// The cluster version rises when the last older member leaves, and never falls.
pub fn join(evidence: &Evidence, name: &str) -> Judgement {
    let (witness, _) = reached(evidence, name)?;
    has_quorum(evidence)?;
    let others: Option<Vec<Version>> =
        evidence.listed().filter(|it| it.name != name).map(Witness::version).collect();
    match witness.version().zip(others.and_then(|all| all.into_iter().min())) {
        Some((own, oldest)) if own.series() < oldest.series() && witness.member.id == 0 => {
            Err(Rule::Preflight.refuses(format!(
                "{name} runs etcd {own}, and could not join members of {oldest}: upgrade it first"
            )))
        }
        _ => Ok(Vec::new()),
    }
}

/// etcd also promotes a learner that has caught up and then died, which can cost the quorum.
pub fn promote(evidence: &Evidence, urls: &[String]) -> Judgement {
    let Some(learner) = evidence.at(urls).filter(|it| it.member.learner) else {
        return Ok(Vec::new());
    };
    has_quorum(evidence)?;
    let is_led = learner.status.as_ref().is_none_or(|it| it.leader != 0 || learner.member.id == 0);
    let is_needed =
        evidence.voters().filter(|it| it.serves()).count() < quorum(evidence.voters().count() + 1);
    let (name, absence) = (&learner.name, learner.absence());
    match learner.contact {
        Contact::Learner if is_led => Ok(Vec::new()),
        _ if !is_needed && !learner.is_down() => Ok(Vec::new()),
        Contact::Closed | Contact::Silent | Contact::Rejected(_) if learner.site.is_none() => {
            let text = format!(
                "{absence} from here, and the quorum will need it: writes stop unless it runs"
            );
            Ok(vec![Risk {
                kind: RiskKind::Outage { targets: vec![name.clone()], absent: Vec::new() },
                text,
            }])
        }
        _ => Err(Rule::Evidence.awaits(format!(
            "{name} is not proven to follow the leader, so it is not promoted: see its log"
        ))),
    }
}
