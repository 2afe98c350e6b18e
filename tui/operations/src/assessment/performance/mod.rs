//! Whether requests suffer or the cluster is unstable, and why. Pure.
//!
//! Each module beside this one finds suspects in the measurements. A suspect is a cause if it is at a member whose
//! requests suffer, and is large enough to explain their time. Any other suspect is a note.
//!
//! Invariant: nothing is a cause only because it is the largest of several small things.

mod clients;
mod instability;
mod links;
mod resources;
mod scene;
#[cfg(test)]
mod tests;
mod wording;

use super::{Cause, Choice, Fault, Finding, Remedy, Severity};
use crate::inventory::{Check, Inventory, MemberPerformance};
use scene::Scene;

/// The verdict on speed and stability.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Speed {
    /// How long requests take, or else what is unstable.
    pub summary: String,
    /// Empty if all is well.
    pub faults: Vec<Fault>,
    pub notes: Vec<String>,
    /// What could not be measured. It is given after a long look.
    pub gaps: Option<String>,
}

struct Suspect {
    fault: Fault,
    /// The longest mean delay of requests that it can explain, in microseconds.
    explains_us: u64,
    /// Whether it can delay requests at other members than its own, although those do not lead.
    reaches_all: bool,
    /// Its headline, if it is a fault even while our own requests are quick.
    urgency: Option<String>,
}

impl Suspect {
    /// It explains any delay at its members.
    fn new(cause: Cause, members: &[String], why: String, step: &str) -> Self {
        Self {
            fault: cause.by_hand(members, why, step, None),
            explains_us: u64::MAX,
            reaches_all: false,
            urgency: None,
        }
    }

    fn explaining(self, explains_us: u64) -> Self {
        Self { explains_us, ..self }
    }

    fn is_cause(&self, scene: &Scene<'_>) -> bool {
        let explains = |(name, delay_us): &(&str, u64)| {
            (self.reaches_all || self.fault.members.iter().any(|own| own == name))
                && self.explains_us >= *delay_us
        };
        self.urgency.is_some() || scene.sufferers.iter().any(explains)
    }

    fn shares_member_with(&self, other: &Self) -> bool {
        self.fault.members.iter().any(|name| other.fault.members.contains(name))
    }

    /// A member that does not run, or runs too little, also has slow syncs and a busy network.
    fn is_symptom_of(&self, other: &Self) -> bool {
        match (self.fault.cause, other.fault.cause) {
            (Cause::HeavyClient, _) => false,
            (_, Cause::HeavyClient) => false,
            (Cause::Elections, _) => true,
            _ => self.shares_member_with(other),
        }
    }
}

/// `None` if nothing was measured, or if another fault keeps the whole cluster from serving.
pub fn judge(inventory: &Inventory, diagnosed: &[Fault]) -> Option<Speed> {
    let scene = Scene::of(inventory, inventory.performance.known()?);
    let is_open = |fault: &Fault| fault.cause == Cause::Unknown || scene.outdates(fault);
    if !inventory.has_quorum() && !diagnosed.iter().any(is_open) {
        return None;
    }
    let (mut causes, mut notes): (Vec<Suspect>, Vec<String>) = Default::default();
    for suspect in suspects(&scene) {
        if !suspect.is_cause(&scene) {
            // etcd measures a sync in wall-clock time.
            let is_prolonged = |cause: &Suspect| {
                (suspect.fault.cause, cause.fault.cause) == (Cause::SlowDisk, Cause::CpuShortage)
                    && suspect.shares_member_with(cause)
            };
            if !causes.iter().any(is_prolonged) {
                notes.push(suspect.fault.why);
            }
        } else if !causes.iter().any(|cause| suspect.is_symptom_of(cause)) {
            causes.push(suspect);
        } else if suspect.fault.cause == Cause::Elections {
            notes.push(suspect.fault.why);
        }
    }
    let left = scene.members.iter().filter(|member| !is_explained(&scene, &causes, &member.name));
    let contended =
        Vec::from_iter(left.filter_map(|member| resources::cpu_contended(&scene, member)));
    causes.extend(contended);
    if causes.is_empty() {
        causes.extend(links::by_elimination(&scene));
    }
    // What holds up the leader holds up all.
    causes.sort_by_key(|cause| !scene.is_leader_alone(&cause.fault.members));
    let summary = match causes.iter().find_map(|cause| cause.urgency.clone()) {
        Some(urgency) if scene.sufferers.is_empty() => urgency,
        _ => wording::times(&scene),
    };
    let unexplained = unexplained(&scene, &causes, diagnosed);
    let mut faults = merged(causes);
    if let Some(first) = faults.first_mut() {
        first.why += &wording::ruled_out(&scene, first.cause);
        offer_other_leader(&scene, first);
    }
    faults.iter_mut().for_each(|fault| keep_repair(&scene, fault, diagnosed));
    faults.extend(unexplained);
    Some(Speed { summary, faults, notes, gaps: wording::gaps(&scene) })
}

/// The more direct its evidence, the earlier a suspect comes.
fn suspects(scene: &Scene<'_>) -> Vec<Suspect> {
    let of_each = |find: fn(&Scene<'_>, &MemberPerformance) -> Option<Suspect>| {
        Vec::from_iter(scene.members.iter().filter_map(|member| find(scene, member)))
    };
    let mut all = of_each(instability::restarts);
    all.extend(of_each(resources::defragmentation));
    all.extend(of_each(resources::descriptors));
    all.extend(of_each(resources::memory));
    all.extend(of_each(resources::cpu_withheld));
    all.extend(of_each(resources::disk));
    all.extend(of_each(instability::disk_stalls));
    all.extend(of_each(resources::scan));
    all.extend(links::flaws(scene));
    all.extend(of_each(clients::heavy));
    all.extend(instability::elections(scene));
    all
}

/// A member that comes and goes may stay as it was last seen. So the repair that a quicker look advises for that
/// moment follows the step.
fn keep_repair(scene: &Scene<'_>, fault: &mut Fault, diagnosed: &[Fault]) {
    let moment = diagnosed.iter().find(|old| scene.outdates(old) && old.members == fault.members);
    if let (Some(Remedy::Run(repair)), Remedy::Manual(_, then)) =
        (moment.map(|old| &old.remedy), &mut fault.remedy)
    {
        *then = Some(repair.clone());
    }
}

/// One fault for each cause and step.
fn merged(causes: Vec<Suspect>) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for Suspect { fault, .. } in causes {
        match faults.iter_mut().find(|known| known.remedy == fault.remedy) {
            Some(known) => {
                known.why = format!("{}; {}", known.why, fault.why);
                let new = Vec::from_iter(
                    fault.members.into_iter().filter(|name| !known.members.contains(name)),
                );
                known.members.extend(new);
            }
            None => faults.push(fault),
        }
    }
    faults
}

/// Whether a cause is at this member, at the leader, or at so many followers that a majority needs one of them.
fn is_explained(scene: &Scene<'_>, causes: &[Suspect], name: &String) -> bool {
    let is_culprit = |name: &String| causes.iter().any(|cause| cause.fault.members.contains(name));
    let sound = scene.members.iter().filter(|member| !is_culprit(&member.name)).count();
    let quorum = health::quorum(scene.inventory.evidence.voters().count());
    is_culprit(name)
        || causes.iter().any(|cause| cause.reaches_all)
        || scene
            .members
            .iter()
            .any(|member| is_culprit(&member.name) && scene.has_led(&member.name))
        || !causes.is_empty() && sound < quorum
}

fn unexplained(scene: &Scene<'_>, causes: &[Suspect], diagnosed: &[Fault]) -> Option<Fault> {
    let has_fault = |name: &String| {
        diagnosed.iter().any(|fault| fault.cause == Cause::Unknown && fault.members.contains(name))
    };
    let mut names = Vec::from_iter(scene.sufferers.iter().map(|(name, _)| (*name).to_owned()));
    names.retain(|name| !is_explained(scene, causes, name) && !has_fault(name));
    if names.is_empty() {
        return None;
    }
    let step =
        "look for a pattern with `check --since 1h`, and measure for longer with `check --for 60s`";
    Some(Cause::Slow.by_hand(&names, wording::unexplained(scene, &names), step, None))
}

/// It helps at once if the leader alone is at fault, and the others suffer with it.
fn offer_other_leader(scene: &Scene<'_>, fault: &mut Fault) {
    let is_own_fault = matches!(
        fault.cause,
        Cause::SlowDisk | Cause::CpuShortage | Cause::MemoryShortage | Cause::SlowLink
    );
    if !is_own_fault || !scene.is_leader_alone(&fault.members) || scene.sufferers.len() < 2 {
        return;
    }
    let evidence = &scene.inventory.evidence;
    let is_sound = |name: &String| {
        let mut members = scene.members.iter().filter(|member| member.name == *name);
        members.any(|member| resources::cpu_contended(scene, member).is_none())
            && !fault.members.contains(name)
            && suspects(scene).iter().all(|suspect| !suspect.fault.members.contains(name))
    };
    let sound =
        Vec::from_iter(evidence.voters().filter(|voter| voter.serves() && is_sound(&voter.name)));
    let leader_url =
        evidence.named(&fault.members[0]).and_then(|leader| leader.member.client_urls.first());
    if sound.len() >= health::quorum(evidence.voters().count())
        && let (Some(url), Remedy::Manual(step, _)) = (leader_url, &mut fault.remedy)
    {
        let (name, id) = (&sound[0].name, sound[0].member.id);
        *step += &format!(
            ". Until then, make {name} the leader, which helps the clients of the other members at once. Choose that in the terminal UI, or run `etcdctl --endpoints={} move-leader {id:x}` with the rights of etcd's root, on a host that reaches that URL",
            text::shell::quote(url)
        );
        if url.starts_with("https:") {
            *step += ". It needs --cacert, --cert and --key";
        }
        fault.choices.push(Choice::MoveLeader(name.clone()));
    }
}

impl Speed {
    /// Puts its faults among the diagnosed ones, in the place of those that know only a symptom.
    pub(super) fn explain(&self, inventory: &Inventory, faults: &mut Vec<Fault>) {
        let Some(performance) = inventory.performance.known() else { return };
        let scene = Scene::of(inventory, performance);
        let causes = || self.faults.iter().filter(|fault| fault.cause != Cause::Slow);
        let is_replaced = |old: &Fault| {
            let is_culprit = |name: &String| causes().any(|cause| cause.members.contains(name));
            let is_victim = |name: &String| {
                scene.delay_us(name).is_some()
                    && causes().any(|cause| {
                        cause.cause == Cause::Elections
                            || cause.members.iter().any(|culprit| scene.has_led(culprit))
                    })
            };
            if old.cause == Cause::Unknown {
                causes().next().is_some()
                    && old.members.iter().all(|name| is_culprit(name) || is_victim(name))
            } else {
                scene.outdates(old) && old.members.iter().all(is_culprit)
            }
        };
        let can_wait = |old: &Fault| {
            matches!(old.cause, Cause::Learner | Cause::TooFewVoters | Cause::CertificateExpiring)
        };
        // If the leader suffers too, a member that fails its reads may only be a victim.
        let is_symptom = |old: &Fault| {
            let has_leader = |fault: &Fault| fault.members.iter().any(|name| scene.has_led(name));
            let serves_some = |member: &MemberPerformance| {
                performance.delay(member).is_some_and(|delay| delay.failed < delay.requests)
            };
            let mut named = performance.members.iter().filter(|it| old.members.contains(&it.name));
            old.cause == Cause::Unknown
                && named.all(serves_some)
                && self.faults.iter().any(has_leader)
        };
        let comes_later = |old: &Fault| is_replaced(old) || can_wait(old) || is_symptom(old);
        let at = faults.iter().position(comes_later).unwrap_or(faults.len());
        faults.retain(|old| !is_replaced(old));
        faults.splice(at..at, self.faults.iter().cloned());
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let summary = self.summary.clone();
        let first = match self.faults.first() {
            Some(fault) => Finding {
                text: summary,
                ..Check::Metrics.with_fault(Severity::Warning, fault.clone())
            },
            None => Check::Metrics.fine(summary),
        };
        [first]
            .into_iter()
            .chain(self.gaps.iter().map(|gaps| Check::Metrics.remark(gaps)))
            .collect()
    }
}
