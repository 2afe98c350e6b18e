//! The plan for members that run at other addresses than the member list has, while there is a quorum.
//!
//! Invariant: only a member that is proven not to be at its listed address gets another one.

use super::former::UpdateContext;
use super::margin;
use super::steps::{Asked, UpdatePeerUrls};
use crate::level::Level;
use crate::maintenance::{Answer, Evidence, Maintenance};
use crate::plans::step::{Plan, Situation, Step};

#[derive(Debug)]
pub struct Readdress(Evidence);

impl Readdress {
    pub fn new(seen: &Situation<'_>) -> Self {
        Self(seen.cluster.witnesses())
    }
}

impl Plan for Readdress {
    fn title(&self, seen: &Situation<'_>) -> String {
        format!("Update the addresses of {}", seen.title)
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        vec![margin(seen)]
    }

    fn survey(&self) -> Option<Maintenance> {
        Some(Maintenance::Inspect(self.0.clone()))
    }

    fn surveyed(&mut self, _seen: &Situation<'_>, answer: Answer) {
        if let Answer::Evidence(evidence) = answer {
            self.0 = evidence;
        }
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let mut moves = Vec::new();
        for moved in self.0.listed().filter(|member| member.has_moved) {
            let urls =
                moved.host().map(hosts::Site::configured_member).unwrap_or_default().peer_urls;
            moves.push(UpdatePeerUrls { member: moved.member.clone(), urls, asked: Asked::Open });
        }
        // etcd refuses a URL that another member still has.
        moves.sort_by_key(|step| self.0.at(&step.urls).is_some());
        let mut steps: Vec<_> =
            moves.into_iter().map(|step| Box::new(step) as Box<dyn Step>).collect();
        steps.push(Box::new(UpdateContext { accepts_size: false }));
        steps
    }
}
