//! The rules for putting a new cluster in the place of one that has lost its quorum.
//!
//! Invariant: the loss is proven by the members' own hosts. For each member that could bring the old
//! cluster back unseen, the user accepts the assumption that it stays off.

use super::{Judgement, Objection, Rule, names};
use crate::cluster::risk::{Risk, RiskKind};
use crate::cluster::saved_plan::Recovery;
use crate::maintenance::{Contact, Evidence, Witness};

impl Recovery {
    /// A member's commit index at the comparison. With two histories, it lies beyond the newest log.
    pub fn compared_commit(&self, name: &str) -> u64 {
        let mut marks = self.log_ends.iter().flatten();
        marks.find(|(own, _)| own == name).map_or(0, |(_, mark)| mark.commit)
    }

    /// Whether the source has the data of the new cluster.
    pub fn is_founded(&self, evidence: &Evidence) -> bool {
        let source = self.source.as_ref().and_then(|name| evidence.named(name));
        self.has_begun && source.and_then(Witness::cluster).is_some_and(|id| id != self.cluster)
    }

    fn witnesses<'a>(&self, evidence: &'a Evidence) -> impl Iterator<Item = &'a Witness> {
        evidence.witnesses.iter().filter(|it| self.members.iter().any(|(name, _)| *name == it.name))
    }

    /// The members that are not known to have left the old cluster.
    fn old<'a>(&self, evidence: &'a Evidence) -> Vec<&'a Witness> {
        self.witnesses(evidence)
            .filter(|it| it.cluster().is_none_or(|id| id == self.cluster))
            .collect()
    }

    pub fn new_hosts(&self) -> &[hosts::NewHost] {
        self.restoration.as_ref().map_or(&[], |restoration| &restoration.new_hosts)
    }

    pub fn is_new_host(&self, name: &str) -> bool {
        self.new_hosts().iter().any(|new| new.site == name)
    }

    /// Whether the site with this name is to be in the new cluster.
    pub fn keeps(&self, name: &str) -> bool {
        self.new_hosts().is_empty() || self.is_new_host(name)
    }

    /// Whether it is a restore whose old cluster may still take writes. The user has given those up.
    pub fn expects_writes(&self) -> bool {
        self.restoration.is_some() && !self.is_frozen
    }

    /// The members without those that are only in the new cluster.
    fn old_members(&self) -> impl Iterator<Item = &(String, hosts::Member)> {
        self.members.iter().filter(|(name, member)| member.id != 0 || !self.is_new_host(name))
    }

    /// Says so if the backup has no member and no address in common with the cluster that it replaces.
    pub fn foreign_origin(&self) -> Option<String> {
        let origin = &self.restoration.as_ref()?.origin;
        let is_known = |other: &hosts::Member| {
            self.old_members()
                .any(|(_, own)| own.id == other.id || own.peer_urls == other.peer_urls)
        };
        if origin.is_empty() || self.old_members().next().is_none() || origin.iter().any(is_known) {
            return None;
        }
        let members = Vec::from_iter(origin.iter().map(|member| {
            text::printable(&format!("{} at {}", member.name, member.peer_urls.join(",")))
        }));
        Some(format!(
            "the backup is of another cluster, unless all members have moved since: it was taken of {}",
            text::listed(&members)
        ))
    }

    pub fn votes(&self, name: &str) -> bool {
        self.members.iter().any(|(own, member)| own == name && !member.is_learner)
    }

    /// Whether the members for which this holds are a quorum of the old cluster; `None` if its member
    /// list is not confirmed.
    fn majority(&self, counts: impl Fn(&str) -> bool) -> Option<bool> {
        let voters = self.old_members().filter(|(name, member)| !member.is_learner && counts(name));
        Some(self.quorum?.is_met_by(voters.count()))
    }

    pub fn may_be_majority(&self, counts: impl Fn(&str) -> bool) -> bool {
        self.majority(counts).unwrap_or(true)
    }

    /// Whether a member has never started, and cannot be part of a quorum that is not seen.
    pub fn is_idle_place(&self, name: &str) -> bool {
        let is_absent =
            |name: &str| self.absent.as_ref().is_none_or(|all| all.iter().any(|own| own == name));
        self.has_never_started(name) && !self.may_be_majority(is_absent)
    }

    pub fn has_never_started(&self, name: &str) -> bool {
        self.members.iter().any(|(own, member)| own == name && member.name.is_empty())
    }
}

/// Tells by its name whether a member is one of these witnesses, and counts.
fn among(witnesses: &[&Witness], counts: impl Fn(&Witness) -> bool) -> impl Fn(&str) -> bool {
    move |name| witnesses.iter().any(|witness| witness.name == name && counts(witness))
}

/// Proves that the old cluster has no quorum, as far as its members can be seen.
pub fn proves_loss(evidence: &Evidence, recovery: &Recovery) -> Result<(), Objection> {
    let old = recovery.old(evidence);
    let those =
        |is: fn(&Witness) -> bool| names(old.iter().copied().filter(|it| is(it))).join(" and ");
    if old.iter().any(|it| it.contact == Contact::Serves) && !recovery.expects_writes() {
        let serving = those(|it| it.contact == Contact::Serves);
        return Err(Rule::Evidence.refuses(format!(
            "the cluster has a quorum, as a read through {serving} proves: it needs no recovery"
        )));
    }
    // A dry run has not cleared the new hosts.
    let is_cleared = |name: &str| recovery.is_new_host(name) && !recovery.has_begun;
    let foreign =
        recovery.witnesses(evidence).find(|it| !old.contains(it) && !is_cleared(&it.name));
    if let Some(Witness { name, .. }) = foreign.filter(|_| !recovery.is_founded(evidence)) {
        if let Some(source) = recovery.source.as_ref().filter(|_| recovery.has_begun) {
            return Err(Rule::Evidence.refuses(format!(
                "{name} has the data of a newer cluster, which was not found on {source}: bring {source} back, or recover that cluster with --anew"
            )));
        }
        return Err(Rule::Evidence.refuses(format!(
            "{name} has the data of another cluster, perhaps of an earlier recovery: to keep that one, stop the other members and `replace` them; otherwise stop {name} and move its data away"
        )));
    }
    if recovery.expects_writes() {
        return Ok(());
    }
    if recovery.majority(among(&old, Witness::runs_etcd)) == Some(true) && !evidence.cannot_meet() {
        return Err(Rule::Evidence.awaits(format!(
            "a majority is running ({}), so the quorum is not proven to be lost: check this client's access, the network between the members, and their logs",
            those(Witness::runs_etcd)
        )));
    }
    let is_unproven = |it: &&&Witness| {
        matches!(it.contact, Contact::Rejected(_))
            || it.status.as_ref().is_some_and(|own| own.leader != 0 && it.runs() && !own.learner)
    };
    match old.iter().find(is_unproven) {
        Some(it)
            if recovery
                .may_be_majority(among(&old, |it| !it.is_down() && !it.runs_only_container())) =>
        {
            Err(Rule::Evidence.awaits(format!(
                "{}, so it may be part of a quorum: fix that, or stop it",
                it.absence()
            )))
        }
        _ => Ok(()),
    }
}

/// The members must be as they were at the comparison, on which the user's consent rests.
fn is_as_compared(evidence: &Evidence, recovery: &Recovery) -> Result<(), Objection> {
    let Some(absent) = recovery.absent.as_ref().filter(|_| !recovery.is_founded(evidence)) else {
        return Ok(());
    };
    let is_compared =
        |listed: &&Witness| recovery.members.iter().any(|(name, _)| *name == listed.name);
    if !recovery.has_begun
        && let Some(Witness { name, .. }) = evidence.voters().find(|voter| !is_compared(voter))
    {
        return Err(Rule::Consent.refuses(format!("{name} is a member too, and was not compared")));
    }
    for it in recovery.old(evidence) {
        let (name, was_absent) = (&it.name, absent.contains(&it.name));
        let has_committed = it.status.as_ref().zip(recovery.newest).is_some_and(|(now, then)| {
            now.commit_index > then.1.max(recovery.compared_commit(name)) && then.1 > 0
        });
        match it.host() {
            _ if has_committed && !recovery.expects_writes() => {
                return Err(Rule::Consent
                    .refuses(format!("{name} has committed writes since the comparison")));
            }
            Some(site) if was_absent && site.data.is_some() => {
                return Err(Rule::Consent
                    .refuses(format!("{name} is back with its data, which was not compared")));
            }
            None if !was_absent => {
                return Err(Rule::Evidence.awaits(format!("the host of {name} has stopped responding: if it is gone for good, begin again with --anew")));
            }
            _ => {}
        }
    }
    Ok(())
}

fn assumptions(evidence: &Evidence, recovery: &Recovery) -> Vec<Risk> {
    let old = recovery.old(evidence);
    let others: Vec<&Witness> =
        old.into_iter().filter(|it| recovery.source.as_ref() != Some(&it.name)).collect();
    let may_serve = recovery.may_be_majority(among(&others, |it| it.host().is_none()));
    let could_return = recovery.may_be_majority(among(&others, |it| it.cluster().is_some()));
    let assumption = |member: &Witness| match member.host() {
        _ if Rule::Evidence.is_sabotaged() || recovery.is_idle_place(&member.name) => None,
        None if may_serve => Some(Assumption::MayServe),
        None => Some(Assumption::Unreachable),
        Some(_) if member.has_unseen_data() => Some(Assumption::UnseenData),
        Some(site) if could_return && site.data.is_some() => Some(Assumption::OldData),
        Some(_) => None,
    };
    let risk = |member: &&Witness| {
        let own = assumption(member)?;
        let alike = others.iter().filter(|other| assumption(other) == Some(own));
        let text = own.text(&Vec::from_iter(alike.map(|other| other.name.clone())));
        Some(Risk { kind: RiskKind::StaysOff(member.name.clone()), text })
    };
    others.iter().filter_map(risk).collect()
}

/// Why a member of the old cluster has to stay off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Assumption {
    MayServe,
    Unreachable,
    UnseenData,
    OldData,
}

impl Assumption {
    /// One text for all members that it is made about.
    fn text(self, members: &[String]) -> String {
        let names = text::listed(members);
        let off = if members.len() == 1 {
            "it is off and stays off"
        } else {
            "they are off and stay off"
        };
        match self {
            Self::MayServe => format!(
                "the state of {names} is unknown, and unreachable members may be serving together: make sure that {off}"
            ),
            Self::Unreachable => format!("this program cannot reach {names}: make sure that {off}"),
            Self::UnseenData => format!(
                "the data directory of {names} is not known, so it was neither started nor compared. If the data is there, stop here and start etcd on it, which may bring the quorum back. Otherwise make sure that {off}"
            ),
            Self::OldData => format!(
                "do not start {names} yourself before this plan has ended, because the old data is still there"
            ),
        }
    }
}

pub fn dissolve(evidence: &Evidence, recovery: &Recovery) -> Judgement {
    proves_loss(evidence, recovery)?;
    is_as_compared(evidence, recovery)?;
    let mut risks = Vec::new();
    // A restore that has failed before its last stop would discard newer writes than were accepted.
    if !recovery.has_begun || recovery.expects_writes() {
        let (source, losses) =
            (recovery.source.clone().unwrap_or_default(), recovery.losses.clone());
        let text = format!(
            "{}. This will stop all members, and replace them with a new cluster that starts on {source}",
            losses.join("; ")
        );
        risks.push(Risk { kind: RiskKind::NewCluster { source, losses }, text });
        risks.extend(super::pods::hooks(evidence));
        // The supervisor of a local cluster knows all of its nodes.
        if !evidence.witnesses.iter().filter_map(Witness::host).any(hosts::Site::is_local) {
            risks.extend(unconfirmed_members(recovery));
            risks.extend(other_origin(recovery));
        }
    }
    risks.extend(assumptions(evidence, recovery));
    Ok(risks)
}

/// A restore stops only the members that it knows.
fn other_origin(recovery: &Recovery) -> Option<Risk> {
    let origin = &recovery.restoration.as_ref()?.origin;
    let is_known = |other: &hosts::Member| {
        recovery
            .members
            .iter()
            .any(|(_, own)| own.id == other.id || own.peer_urls == other.peer_urls)
    };
    let unknown: Vec<String> = origin
        .iter()
        .filter(|member| !is_known(member))
        .flat_map(|member| member.peer_urls.clone())
        .collect();
    let members = match &unknown[..] {
        [] if !origin.is_empty() || recovery.new_hosts().is_empty() => return None,
        [] => "the cluster that the backup was taken from".to_owned(),
        urls => format!("the members that the backup names at {}", urls.join(", ")),
    };
    let text = format!(
        "this does not stop {members}: if a majority of that cluster runs now or later, two clusters accept writes"
    );
    Some(Risk { kind: RiskKind::OriginMayServe, text })
}

fn unconfirmed_members(recovery: &Recovery) -> Option<Risk> {
    let members: Vec<String> = recovery.old_members().map(|(name, _)| name.clone()).collect();
    let is_unread = |name: &str| recovery.log_ends.iter().flatten().all(|(read, _)| read != name);
    let doubt = match recovery.majority(is_unread) {
        _ if members.is_empty() => return None,
        None => "neither a member nor its data has confirmed the member list",
        // A change of the members needs a majority, so one of the logs would have it.
        Some(false) => return None,
        Some(true) => "only a minority has confirmed the member list",
    };
    let text = format!(
        "{doubt}: this assumes that the cluster has no members besides {}, because any other member could keep serving beside the new cluster",
        members.join(", ")
    );
    Some(Risk { kind: RiskKind::UnconfirmedMembers(members), text })
}

pub fn found(evidence: &Evidence, recovery: &Recovery) -> Judgement {
    let risks = dissolve(evidence, recovery)?;
    match recovery.old(evidence).into_iter().find(|it| it.runs() && !recovery.is_founded(evidence))
    {
        Some(it) => Err(Rule::Evidence
            .refuses(format!("{} is running again with the data of the old cluster", it.name))),
        None => Ok(risks),
    }
}
