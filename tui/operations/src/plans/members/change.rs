//! The plans that add, remove or promote a member of a remote cluster, or change its peer URLs.
//!
//! Invariant: a saved plan is resumed only on the cluster on which it began.

use super::steps::{AddLearner, Asked, Promote, Remove, StartProcess, UpdatePeerUrls};
use super::{
    Newcomer, TestRead, cluster_id, free_place, listed, margin, name, parse_newcomer, peer_urls,
};
use crate::cluster::saved_plan::{Choices, MemberGoal, Place};
use crate::cluster::{as_listed, on_host};
use crate::level::Level;
use crate::plans::step::{Plan, Situation, Step};
use crate::plans::{Argument, MemberPlan, PlanError};

#[derive(Debug)]
pub struct ChangeMember(MemberGoal);

impl ChangeMember {
    pub fn new(seen: &Situation<'_>, change: MemberPlan) -> Self {
        let cluster = cluster_id(seen).unwrap_or(0);
        for saved in &seen.cluster.saved_plans {
            if let Choices::Member(goal) = &saved.choices
                && goal.change == change
                && goal.cluster == cluster
            {
                return Self(goal.clone());
            }
        }
        let old = match change {
            MemberPlan::Add => None,
            MemberPlan::Remove(id) | MemberPlan::Promote(id) | MemberPlan::Move(id) => {
                listed(seen, id).map(on_host)
            }
        };
        let hosts::Member { name, mut peer_urls, .. } = old.clone().unwrap_or_default();
        if let Some(site) =
            seen.cluster.sites.iter().find(|site| change == MemberPlan::Move(site.member.id))
        {
            peer_urls = site.configured_member().peer_urls;
        }
        Self(MemberGoal { change, old, place: Place { name, peer_urls }, cluster })
    }

    fn newcomer(&self) -> Newcomer {
        let Place { name, peer_urls } = self.0.place.clone();
        Newcomer { name, peer_urls, replaces: None }
    }
}

impl Plan for ChangeMember {
    fn title(&self, seen: &Situation<'_>) -> String {
        let old = self.0.old.as_ref().map_or("the member".to_owned(), |old| name(&as_listed(old)));
        let cluster = seen.title;
        match self.0.change {
            MemberPlan::Add => format!("Add a member to {cluster}"),
            MemberPlan::Remove(_) => format!("Remove {old} from {cluster}"),
            MemberPlan::Promote(_) => format!("Promote {old} of {cluster}"),
            MemberPlan::Move(_) => format!("Change the peer URLs of {old}"),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        vec![margin(seen)]
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let member = self.0.old.as_ref().map(as_listed).unwrap_or_default();
        match self.0.change {
            MemberPlan::Add => vec![
                Box::new(AddLearner::new(self.newcomer())),
                Box::new(StartProcess(self.newcomer())),
                Box::new(Promote::new(self.newcomer())),
                Box::new(TestRead(self.newcomer())),
            ],
            MemberPlan::Remove(_) => vec![Box::new(Remove(member, Asked::Open))],
            MemberPlan::Promote(_) => vec![Box::new(Promote::new(self.newcomer()))],
            MemberPlan::Move(_) => {
                let urls = self.0.place.peer_urls.clone();
                vec![Box::new(UpdatePeerUrls { member, urls, asked: Asked::Open })]
            }
        }
    }

    fn choices(&self) -> Option<Choices> {
        Some(Choices::Member(self.0.clone()))
    }

    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        match self.0.change {
            MemberPlan::Add => Some(self.newcomer().setting()),
            MemberPlan::Move(_) => Some(("peer URLs", self.0.place.peer_urls.join(","))),
            MemberPlan::Remove(_) | MemberPlan::Promote(_) => None,
        }
    }

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        match self.0.change {
            MemberPlan::Add => parse_newcomer(text),
            MemberPlan::Move(_) => peer_urls(text).map(Argument::PeerUrls),
            MemberPlan::Remove(_) | MemberPlan::Promote(_) => Err(PlanError::Unexpected),
        }
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        if let Argument::PeerUrls(urls) = argument {
            self.0.place.peer_urls = urls;
        } else {
            self.0.place = free_place(seen, argument, None)?;
        }
        Ok(())
    }
}
