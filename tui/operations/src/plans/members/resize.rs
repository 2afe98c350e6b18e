//! The plan that adds members on new hosts and removes others: `grow`, `shrink` and `replace --on`.
//!
//! # Invariants
//! - A member that serves leaves only after the new ones vote. Any other leaves first, because etcd
//!   accepts no new member while a voter is down.
//! - Each step finds out from the cluster whether it is done, so a resumed plan repeats them all.

use hosts::{Member, NewHost};

use super::former::{Retire, UpdateContext};
use super::new_host::{CheckHost, ClearHost, hosts_in};
use super::{
    AddLearner, HandOver, Join, Newcomer, Promote, TestRead, cluster_id, listed, margin, remove,
};
use crate::cluster::quorum::{self, Consequence, Severity};
use crate::cluster::saved_plan::{Choices, Replacement, Resizing};
use crate::cluster::{as_listed, on_host};
use crate::level::Level;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host::work_directory;
use crate::plans::rules::Intent;
use crate::plans::sequence::Sequence;
use crate::plans::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};
use crate::plans::survey::Unsurveyed;

#[derive(Debug)]
pub struct Resize {
    goal: Resizing,
    new_hosts: Result<Vec<NewHost>, Unsurveyed>,
    /// The members that leave last.
    serving: Vec<u64>,
}

fn serves(seen: &Situation<'_>, id: u64) -> bool {
    let target = seen.cluster.target(id);
    target.voter
        && target.healthy
        && !seen.cluster.answers().any(|status| status.reports_corrupt(id))
}

impl Resize {
    pub fn new(seen: &Situation<'_>, hosts: &[String], ids: &[u64]) -> Self {
        let (witnesses, cluster) =
            (seen.cluster.witnesses().witnesses, cluster_id(seen).unwrap_or(0));
        let meant = witnesses.iter().filter(|witness| ids.contains(&witness.member.id));
        let leaving: Vec<_> =
            meant.map(|witness| (witness.name.clone(), on_host(&witness.member))).collect();
        // A successor at the same address has the site of the member that it replaces.
        let is_meant = |(name, old): &(String, Member)| {
            ids.contains(&old.id) || !hosts.is_empty() && leaving.iter().any(|(own, _)| own == name)
        };
        let saved = seen.cluster.saved_plans.iter().find_map(|saved| match &saved.choices {
            Choices::Resize(goal)
                if (&goal.hosts[..], goal.cluster, goal.leaving.len())
                    == (hosts, cluster, ids.len())
                    && goal.leaving.iter().all(is_meant) =>
            {
                Some(goal.clone())
            }
            _ => None,
        });
        let goal = saved.unwrap_or_else(|| Resizing {
            hosts: hosts.to_vec(),
            is_by_choice: hosts.is_empty() && ids.iter().all(|id| serves(seen, *id)),
            leaving,
            cluster,
            work: work_directory(seen.now),
        });
        let serving =
            goal.leaving.iter().map(|(_, old)| old.id).filter(|id| serves(seen, *id)).collect();
        let new_hosts = if hosts.is_empty() { Ok(Vec::new()) } else { Err(Unsurveyed::default()) };
        Self { goal, new_hosts, serving }
    }

    /// Why a host is not a new one.
    fn taken(&self, seen: &Situation<'_>, new: &NewHost) -> Option<String> {
        let site = seen
            .cluster
            .site(&new.site)
            .filter(|site| site.is_listed && !site.member.is_learner)?;
        let (name, id, host) = (&site.name, site.member.id, &new.host);
        let is_leaving = self.goal.leaving.iter().any(|(_, old)| old.id == id);
        let is_resumed = seen.cluster.saved_plans.iter().any(|saved| self.resumes(&saved.choices));
        match (is_leaving, serves(seen, id)) {
            (true, true) => Some(format!(
                "{name} serves on {host} already: without --on, it gets new data there"
            )),
            (false, _) if !is_resumed && !self.goal.leaving.is_empty() => Some(format!(
                "{host} has the member {name}: name another host, or use `shrink --remove`"
            )),
            (false, false) if !is_resumed => Some(format!(
                "{host} has the member {name}, which does not serve: `check` says why"
            )),
            _ => None,
        }
    }

    fn addition(&self, host: &NewHost) -> Part {
        let Member { name, peer_urls, .. } = host.member.clone();
        let replaced = self.goal.leaving.iter().find(|(_, old)| old.peer_urls == peer_urls);
        let new = Newcomer { name, peer_urls, replaces: replaced.map(|(_, old)| as_listed(old)) };
        let place = Replacement {
            name: host.site.clone(),
            work: self.goal.work.clone(),
            ..Replacement::default()
        };
        let mut steps: Vec<Box<dyn Step>> = Vec::new();
        // A new member gets the leader's data, and the one that leaves may have wrong data.
        for (name, old) in
            self.goal.leaving.iter().filter(|(_, old)| self.serving.contains(&old.id))
        {
            steps.push(Box::new(HandOver { name: name.clone(), id: old.id }));
        }
        steps.push(Box::new(AddLearner::new(new.clone())));
        steps.push(Box::new(Join::new(place, new.clone())));
        steps.push(Box::new(Promote::new(new.clone())));
        steps.push(Box::new(TestRead(new.clone())));
        Part { change: Change::Add(Box::new(host.clone()), new), sequence: Sequence::new(steps) }
    }

    fn removals(&self, of_serving: bool) -> impl Iterator<Item = Box<dyn Step>> {
        let leaving = self
            .goal
            .leaving
            .iter()
            .filter(move |(_, old)| self.serving.contains(&old.id) == of_serving);
        leaving.map(|(name, old)| {
            let sequence = Sequence::new(remove(name, as_listed(old)).into());
            Box::new(Part { change: Change::Remove(name.clone(), old.id), sequence })
                as Box<dyn Step>
        })
    }
}

impl Plan for Resize {
    fn title(&self, seen: &Situation<'_>) -> String {
        let names: Vec<&str> = self.goal.leaving.iter().map(|(name, _)| name.as_str()).collect();
        match (names.join(", ").as_str(), self.goal.hosts.join(", ").as_str()) {
            ("", hosts) => format!("Grow {} on {hosts}", seen.title),
            (names, "") => format!("Remove {names} from {}", seen.title),
            (names, hosts) => format!("Replace {names} of {} on {hosts}", seen.title),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        vec![margin(seen)]
    }

    fn survey(&self) -> Option<Maintenance> {
        Some(Maintenance::All(self.goal.hosts.iter().cloned().map(Maintenance::AddHost).collect()))
    }

    fn surveyed(&mut self, seen: &Situation<'_>, answer: Answer) {
        let Answer::All(answers) = answer else { return };
        self.new_hosts = hosts_in(&answers).map_err(Unsurveyed);
        if let Some(why) = self.new_hosts.iter().flatten().find_map(|new| self.taken(seen, new)) {
            self.new_hosts = Err(Unsurveyed(why));
        }
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let hosts = match &self.new_hosts {
            Ok(hosts) => hosts,
            Err(unsurveyed) => return vec![Box::new(unsurveyed.clone())],
        };
        let Resizing { leaving, work, cluster, .. } = &self.goal;
        let mut steps: Vec<Box<dyn Step>> = Vec::new();
        for new in hosts.iter().cloned() {
            let leaving = leaving.iter().map(|(_, old)| old.id).collect();
            steps.push(Box::new(CheckHost { new, first: None, leaving, peer: None }));
        }
        steps.extend(self.removals(false));
        for new in hosts.iter().cloned() {
            steps.push(Box::new(ClearHost { new, work: work.clone() }));
        }
        for new in hosts {
            steps.push(Box::new(self.addition(new)));
        }
        steps.extend(self.removals(true));
        for (name, old) in
            leaving.iter().filter(|(name, _)| hosts.iter().all(|new| new.site != *name))
        {
            steps.push(Box::new(Retire {
                name: name.clone(),
                member: old.id,
                cluster: *cluster,
                work: work.clone(),
            }));
        }
        steps.push(Box::new(UpdateContext { accepts_size: self.goal.is_by_choice }));
        steps
    }

    fn choices(&self) -> Option<Choices> {
        Some(Choices::Resize(self.goal.clone()))
    }
}

#[derive(Debug)]
enum Change {
    Add(Box<NewHost>, Newcomer),
    Remove(String, u64),
}

/// All steps for one member.
#[derive(Debug)]
struct Part {
    change: Change,
    sequence: Sequence,
}

impl Step for Part {
    fn id(&self) -> StepId {
        match &self.change {
            Change::Add(host, _) => StepId::Add(host.site.clone()),
            Change::Remove(name, _) => StepId::Leave(name.clone()),
        }
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match &self.change {
            Change::Add(host, new) => format!("add {} on {}", new.name, host.host),
            Change::Remove(name, _) => format!("remove {name}"),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match &self.change {
            _ if seen.cluster.members.is_empty() => {
                Check::Blocked("no member has returned the member list".to_owned())
            }
            Change::Add(_, new) if new.find(seen).is_some_and(|member| serves(seen, member.id)) => {
                Check::Done("it votes".to_owned())
            }
            Change::Add(..) => Check::Ready(Consequence::new(
                Severity::Harmless,
                "it joins as a learner, and votes when it has all data",
            )),
            Change::Remove(_, id) if listed(seen, *id).is_none() => {
                Check::Done("it is no longer a member".to_owned())
            }
            Change::Remove(_, id) if serves(seen, *id) => Check::Ready(Consequence::new(
                Severity::Narrow,
                "its clients must use the other members",
            )),
            Change::Remove(_, id) => {
                Check::Ready(quorum::removal(seen.cluster.voters(), seen.cluster.target(*id)))
            }
        }
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.sequence.intents(seen)
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.sequence.commands(seen)
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        self.sequence.next(context, event)
    }
}
