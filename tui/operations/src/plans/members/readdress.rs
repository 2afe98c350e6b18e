//! The plan for members that run at other addresses than the member list has, while there is a quorum.
//!
//! Invariant: only a member that is proven not to be at its listed address gets another one.

use client::members::Member;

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
            moves.push((moved.member.clone(), urls));
        }
        let mut steps = Vec::<Box<dyn Step>>::new();
        for (member, urls) in in_order(moves) {
            steps.push(Box::new(UpdatePeerUrls { member, urls, asked: Asked::Open }));
        }
        steps.push(Box::new(UpdateContext { accepts_size: false }));
        steps
    }
}

/// A member and its new peer URLs.
type Move = (Member, Vec<String>);

/// etcd refuses a URL that another member still has. Where members have exchanged their addresses, one
/// of them first gets a closed port. That is no worse than the wrong address that it has.
fn in_order(mut waiting: Vec<Move>) -> Vec<Move> {
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let holder = |(member, urls): &Move| {
            waiting.iter().position(|(other, _)| {
                other.id != member.id && other.peer_urls.iter().any(|url| urls.contains(url))
            })
        };
        if let Some(free) = waiting.iter().position(|next| holder(next).is_none()) {
            ordered.push(waiting.remove(free));
        } else if let Some(in_the_way) = holder(&waiting[0]) {
            let (member, urls) = &mut waiting[in_the_way];
            let closed = urls
                .first()
                .and_then(|url| url.rsplit_once(':'))
                .map(|(host, _)| format!("{host}:1"));
            ordered.push((member.clone(), Vec::from_iter(closed)));
            member.peer_urls.clear();
        }
    }
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_member_gets_an_address_that_another_still_has() {
        let url = |host: u64| vec![format!("http://h{host}:2380")];
        for (hosts, steps) in
            [(&[1, 2, 3][..], 3), (&[1, 0], 3), (&[1, 2, 0], 4), (&[1, 0, 3, 2], 6)]
        {
            let member = |id| Member { id, peer_urls: url(id), ..Member::default() };
            let moves =
                in_order((0..).zip(hosts).map(|(id, host)| (member(id), url(*host))).collect());
            assert_eq!(moves.len(), steps);
            let mut listed: Vec<_> = (0..hosts.len() as u64).map(url).collect();
            for (member, urls) in moves {
                assert!(!listed.contains(&urls), "{hosts:?}");
                listed[member.id as usize] = urls;
            }
            assert_eq!(listed, Vec::from_iter(hosts.iter().copied().map(url)));
        }
    }
}
