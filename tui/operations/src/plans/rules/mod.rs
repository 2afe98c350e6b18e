//! The rules that decide whether a cluster may be disrupted; `docs/safety.md` states them for users.
//!
//! An [`Intent`] is a disruption that a step declares. [`judge`] decides one by [`Evidence`]: it is
//! refused with an [`Objection`], or allowed with the [`Risk`]s that the user must accept. The preflight
//! judges later intents by the evidence that the earlier ones would leave ([`Intent::project`]).
//!
//! Invariant: consent never lifts an objection.

pub mod copies;
mod intent;
mod membership;
pub mod new_hosts;
pub mod pods;
mod processes;
pub mod recovery;
pub mod versions;

pub use intent::{Intent, PodChange, has_other_data};
use protocol::NodeAction;
use serde::Serialize;

use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::{Evidence, Witness};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    Evidence,
    Consent,
    Preflight,
    Lock,
    Resume,
    Verification,
}

/// Why a disruption is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Objection {
    pub rule: Rule,
    pub text: String,
    /// Whether a short wait may end it.
    pub is_transient: bool,
}

impl Rule {
    pub fn refuses(self, text: impl Into<String>) -> Objection {
        Objection { rule: self, text: text.into(), is_transient: false }
    }

    pub fn awaits(self, text: impl Into<String>) -> Objection {
        Objection { is_transient: true, ..self.refuses(text) }
    }

    /// Whether the simulation has planted a bug in this rule. Always false outside of its tests.
    pub(super) fn is_sabotaged(self) -> bool {
        #[cfg(test)]
        return PLANTED.get() == Some(self);
        #[cfg(not(test))]
        false
    }
}

#[cfg(test)]
thread_local! {
    pub static PLANTED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

pub type Judgement = Result<Vec<Risk>, Objection>;

/// An intent that has taken effect already is always allowed, so that a plan can resume.
pub fn judge(intent: &Intent, evidence: &Evidence) -> Judgement {
    match intent {
        Intent::Act(names, action) => processes::act(evidence, names, *action),
        Intent::Upgrade { name, .. } => {
            processes::act(evidence, std::slice::from_ref(name), NodeAction::Restart)
        }
        Intent::Pod(name, PodChange::Hold) => pods::hold(evidence, name),
        Intent::Pod(name, PodChange::Release) => Ok(pods::release(evidence, name)),
        Intent::ClearHost(new) => new_hosts::clear(evidence, new),
        Intent::Relocate(id, urls)
            if evidence.member(*id).is_some_and(|member| is_at(member, urls)) =>
        {
            Ok(Vec::new())
        }
        Intent::RestartByHand(id) => {
            Ok([processes::outage_without(evidence, *id), pods::upgrade(evidence, *id)].concat())
        }
        Intent::Relocate(id, _) => Ok(processes::outage_without(evidence, *id)),
        // The only member of a cluster cannot be defragmented in any other way.
        Intent::Defragment(_) if evidence.voters().count() == 1 => Ok(Vec::new()),
        Intent::Defragment(id) => Ok(processes::outage_without(evidence, *id)),
        Intent::Compact(revision) => {
            let revision = text::number((*revision).max(0) as u64);
            let text = format!(
                "all versions of keys before revision {revision} are removed, and watches that are behind it are cancelled"
            );
            Ok(vec![Risk { kind: RiskKind::Compaction, text }])
        }
        Intent::MoveLeader | Intent::Prepare(_) => Ok(Vec::new()),
        Intent::Remove(id) => membership::remove(evidence, *id),
        Intent::Forget(name) => membership::vacate(evidence, name),
        Intent::MoveAside(replacement) => membership::move_aside(evidence, replacement),
        Intent::Add { peer_urls, follows_healthy } => {
            membership::add(evidence, peer_urls, *follows_healthy)
        }
        Intent::MakeLeader(id) => membership::make_leader(evidence, *id),
        Intent::Join(name) => membership::join(evidence, name),
        Intent::Promote(urls) => membership::promote(evidence, urls),
        Intent::Dissolve(recovery) => recovery::dissolve(evidence, recovery),
        Intent::Found(recovery) => recovery::found(evidence, recovery),
    }
}

/// Whether a member has moved to these peer URLs already.
fn is_at(member: &Witness, urls: &[String]) -> bool {
    member.has_moved && member.host().is_some_and(|site| site.configured_member().peer_urls == urls)
}

fn names<'a>(witnesses: impl IntoIterator<Item = &'a Witness>) -> Vec<String> {
    witnesses.into_iter().map(|it| it.name.clone()).collect()
}

/// Why voters do not count, in parentheses; empty if all do.
fn absences<'a>(voters: impl Iterator<Item = &'a Witness>) -> String {
    let all: Vec<String> = voters.filter(|it| !it.serves()).map(Witness::absence).collect();
    if all.is_empty() { String::new() } else { format!(" ({})", all.join(", ")) }
}

/// A member with its site, whose host must respond.
fn reached<'a>(
    evidence: &'a Evidence,
    name: &str,
) -> Result<(&'a Witness, &'a hosts::Site), Objection> {
    let found = evidence.named(name).and_then(|it| Some((it, it.site.as_ref()?)));
    let (witness, site) =
        found.ok_or_else(|| Rule::Evidence.refuses(format!("the host of {name} is not known")))?;
    site.known()
        .map_err(|why| Rule::Evidence.awaits(format!("the state of {name} is unknown: {why}")))?;
    Ok((witness, site))
}
