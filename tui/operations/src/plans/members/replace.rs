//! The plan that replaces a member of a remote cluster: on its host, or with a start by the user.
//!
//! Invariant: a resumed plan keeps its first goal, whoever has done the steps so far. A voter is replaced
//! by a voter, also if its successor is a learner by now.

use hosts::{Runs, Site};

use super::{
    Asked, Newcomer, Remove, cluster_id, free_place, listed, margin, name, parse_newcomer, rebuild,
    replace,
};
use crate::cluster::saved_plan::{Choices, Place, Replacement, SavedPlan, StepId};
use crate::cluster::{as_listed, on_host};
use crate::level::Level;
use crate::plans::on_host::work_directory;
use crate::plans::pods::{self, CompareRevision, Hold, Release, StartUtilities};
use crate::plans::step::{Plan, Situation, Step};
use crate::plans::{Argument, PlanError};

#[derive(Debug)]
pub struct Replace {
    goal: Replacement,
    /// Whether the old member responded when the plan was opened.
    was_healthy: bool,
}

fn responds(seen: &Situation<'_>, id: u64) -> bool {
    seen.cluster.rows().iter().any(|row| row.id == Some(id) && row.healthy())
}

/// The operator may have added the member under its old name on another host. That one is the successor then.
fn with_successor_by_hand(seen: &Situation<'_>, mut goal: Replacement) -> Replacement {
    let namesakes: Vec<_> =
        seen.cluster.members.iter().filter(|member| member.name == goal.name).collect();
    if let [new] = namesakes[..]
        && listed(seen, goal.old.id).is_none()
        && !goal.others.contains(&new.id)
        && Newcomer::of(&goal).find(seen).is_none()
    {
        goal.elsewhere = Some(Place { name: new.name.clone(), peer_urls: new.peer_urls.clone() });
        goal.is_by_hand = true;
    }
    goal
}

/// The goal of a saved plan, if it is about the member with this id and its facts still hold.
fn resumable(seen: &Situation<'_>, saved: &SavedPlan, id: u64) -> Option<Replacement> {
    let Choices::Replace(goal) = &saved.choices else { return None };
    let goal = &with_successor_by_hand(seen, goal.clone());
    let successor = Newcomer::of(goal).find(seen);
    let is_meant = goal.old.id == id
        || successor.is_some_and(|new| new.id == id)
        || listed(seen, id).is_none()
            && seen.cluster.site(&goal.name).is_some_and(|site| site.member.id == id);
    // Only a restore brings a removed id back.
    let is_restored = cluster_id(seen).is_some_and(|now| now != goal.cluster)
        || saved.ending(&StepId::Remove).is_some() && listed(seen, goal.old.id).is_some();
    // A voter that was put there by hand is the goal, unless it needs a replacement itself.
    let has_failed_again = successor.is_some_and(|new| {
        let is_corrupt = seen.cluster.answers().any(|status| status.reports_corrupt(new.id));
        // This plan has stopped that pod, after its script had joined.
        let is_held = pods::pod(seen, &goal.name)
            .is_some_and(|pod| pod.is_held() && (!pod.is_emptied || new.name.is_empty()));
        new.id == id
            && !new.learner
            && !is_held
            && (is_corrupt || !responds(seen, id) && saved.ending(&StepId::Join).is_none())
    });
    if is_meant && !is_restored && !has_failed_again { Some(goal.clone()) } else { None }
}

fn new_goal(seen: &Situation<'_>, id: u64) -> Replacement {
    let (member, site) =
        (listed(seen, id), seen.cluster.sites.iter().find(|site| site.member.id == id));
    let old = site.map(Site::configured_member).or(member.map(on_host)).unwrap_or_default();
    // The first step refuses what cannot be done. The user starts the new member only if the old
    // one was never found, or is gone with its host or its flags.
    let is_controlled = |site: &Site| {
        let lacks_flags =
            site.launch.program.is_empty() && matches!(site.runs, Some(Runs::Commands { .. }));
        site.runs.is_some() && !lacks_flags && (site.known().is_ok() || responds(seen, id))
    };
    Replacement {
        name: site.map_or_else(|| name(&as_listed(&old)), |site| site.name.clone()),
        old,
        cluster: cluster_id(seen).unwrap_or(0),
        work: work_directory(seen.now),
        // A learner that has never started is what a failed replacement leaves.
        stays_learner: member.is_some_and(|member| member.learner && !member.name.is_empty()),
        is_by_hand: !site.is_some_and(is_controlled),
        elsewhere: None,
        others: seen
            .cluster
            .members
            .iter()
            .map(|member| member.id)
            .filter(|other| *other != id)
            .collect(),
    }
}

fn in_pod(goal: &Replacement) -> Vec<Box<dyn Step>> {
    let name = || goal.name.clone();
    let mut steps: Vec<Box<dyn Step>> =
        vec![Box::new(StartUtilities { names: vec![name()], recovery: None })];
    for step in replace(goal) {
        if step.id() == StepId::HandOver {
            steps.push(Box::new(CompareRevision(name())));
        } else if step.id() == StepId::Remove {
            steps.push(Box::new(Hold { name: name(), id: goal.old.id }));
        }
        steps.push(step);
    }
    steps.push(Box::new(Release::new(name(), true)));
    steps
}

impl Replace {
    pub fn new(seen: &Situation<'_>, id: u64) -> Self {
        let saved = seen.cluster.saved_plans.iter().find_map(|saved| resumable(seen, saved, id));
        let mut goal = saved.unwrap_or_else(|| new_goal(seen, id));
        if let Some(site) = seen.cluster.site(&goal.name)
            && goal.elsewhere.is_none()
        {
            // Its host may have returned or died since the plan began.
            if site.rebuild_refusal().is_none() {
                goal.is_by_hand = false;
            } else if site.is_unreachable && !responds(seen, goal.old.id) {
                goal.is_by_hand = true;
            }
        }
        Self { was_healthy: responds(seen, goal.old.id), goal }
    }

    fn old_name(&self) -> String {
        name(&as_listed(&self.goal.old))
    }
}

impl Plan for Replace {
    fn title(&self, seen: &Situation<'_>) -> String {
        format!("Replace {} of {}", self.old_name(), seen.title)
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let effect = format!(
            "{} is removed for good, and its data is not used again. The new member gets all data from the leader.",
            self.old_name()
        );
        let mut facts = vec![margin(seen), (Level::Text, effect)];
        if self.goal.is_by_hand
            && let Some(why) = seen.cluster.site(&self.goal.name).and_then(Site::rebuild_refusal)
        {
            facts.push((Level::Warn, format!("You start the new member yourself: {why}.")));
        }
        facts
    }

    fn result(&self, seen: &Situation<'_>) -> Vec<String> {
        let mut lines = vec![margin(seen).1];
        if self.goal.stays_learner
            && let Some(new) = Newcomer::of(&self.goal).find(seen).filter(|new| new.learner)
        {
            lines.push(format!(
                "{} was a learner and stays one: `grow --promote {}` makes it a voter.",
                self.old_name(),
                text::shell::quote(&new.name)
            ));
        }
        lines
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        if pods::pod(seen, &self.goal.name).is_some() && self.goal.elsewhere.is_none() {
            return in_pod(&Replacement { is_by_hand: false, ..self.goal.clone() });
        }
        if !self.goal.is_by_hand {
            return replace(&self.goal);
        }
        let mut steps: Vec<Box<dyn Step>> =
            vec![Box::new(Remove(as_listed(&self.goal.old), Asked::Open))];
        steps.extend(rebuild(&self.goal, self.was_healthy && self.goal.elsewhere.is_none()));
        steps
    }

    fn choices(&self) -> Option<Choices> {
        Some(Choices::Replace(self.goal.clone()))
    }

    fn resumes(&self, saved: &Choices) -> bool {
        matches!(saved, Choices::Replace(goal) if goal.work == self.goal.work && goal.old == self.goal.old)
    }

    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        Some(Newcomer::of(&self.goal).setting())
    }

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        parse_newcomer(text)
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        let (place, goal) = (free_place(seen, argument, Some(self.goal.old.id))?, &mut self.goal);
        if place.name == goal.old.name && place.peer_urls == goal.old.peer_urls {
            goal.elsewhere = None;
        } else {
            // Another name or address is another machine, or needs other flags.
            (goal.elsewhere, goal.is_by_hand) = (Some(place), true);
        }
        Ok(())
    }
}
