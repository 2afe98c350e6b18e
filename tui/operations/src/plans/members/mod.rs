//! Plans that change the members of a remote cluster: add, replace, remove, promote, and move one to
//! other peer URLs.
//!
//! A new member joins as a learner, which does not vote, and is promoted when it has the data. A dead
//! one is removed before: etcd refuses new members while a voter is not connected.

mod change;
pub(super) mod former;
mod hand_over;
mod move_leader;
pub(super) mod new_host;
mod nodes;
mod readdress;
mod rebuild;
mod replace;
mod resize;
pub mod start_command;
mod steps;
mod test_read;

use super::step::Step;
use crate::cluster::as_listed;
use crate::cluster::saved_plan::{Place, Replacement};
use crate::level::Level;
pub use crate::maintenance::member_list::name_of as name;
use crate::plans::{Argument, PlanError, Situation};
pub(super) use change::ChangeMember;
use client::members::Member;
pub(super) use hand_over::HandOver;
pub(super) use move_leader::MoveLeader;
pub(super) use nodes::ChangeNodes;
pub(super) use readdress::Readdress;
use rebuild::{Join, MoveAside, Verify};
pub(super) use replace::Replace;
pub(super) use resize::Resize;
use text::order::Order as _;

use steps::{AddLearner, Asked, Promote, Remove, StartProcess};
use test_read::TestRead;

/// The member to add.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Newcomer {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The member that it replaces, which may have had the same URLs.
    pub replaces: Option<Member>,
}

impl Newcomer {
    /// The member that takes the place of the old one.
    fn of(replacement: &Replacement) -> Self {
        let old = as_listed(&replacement.old);
        // One that has never started has no name to pass on.
        let name =
            if old.name.is_empty() { format!("member-{:x}", old.id) } else { old.name.clone() };
        let same = Place { name, peer_urls: old.peer_urls.clone() };
        let Place { name, peer_urls } = replacement.elsewhere.clone().unwrap_or(same);
        Self { name, peer_urls, replaces: Some(old) }
    }

    /// The name and the value of a plan's setting.
    fn setting(&self) -> (&'static str, String) {
        if self.peer_urls.is_empty() {
            return ("new member (NAME=http://HOST:2380)", String::new());
        }
        ("new member", format!("{}={}", self.name, self.peer_urls.join(",")))
    }

    /// The new member, if it is in the member list.
    pub fn find<'a>(&self, seen: &'a Situation<'_>) -> Option<&'a Member> {
        let old = self.replaces.as_ref().map(|old| old.id);
        let mut members = seen.cluster.members.iter().filter(|member| Some(member.id) != old);
        members.find(|member| member.peer_urls == self.peer_urls)
    }
}

/// URLs as members advertise them.
fn peer_urls(text: &str) -> Result<Vec<String>, PlanError> {
    let urls = text.split(',').map(|url| url.trim().trim_end_matches('/').to_owned());
    let mut urls: Vec<String> = urls.filter(|url| !url.is_empty()).collect();
    let is_valid = |url: &String| {
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let port = address.and_then(|address| address.rsplit_once(':'));
        port.is_some_and(|(host, port)| {
            !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
        })
    };
    match urls.iter().find(|url| !is_valid(url)) {
        Some(url) => {
            Err(PlanError::Invalid(format!("{url} is not a peer URL: write http://HOST:2380")))
        }
        None if urls.is_empty() => {
            Err(PlanError::Invalid("write a peer URL, such as http://HOST:2380".to_owned()))
        }
        None => {
            // etcd keeps them in this order.
            urls.order();
            Ok(urls)
        }
    }
}

/// Reads `NAME=URL`.
fn parse_newcomer(text: &str) -> Result<Argument, PlanError> {
    let usage =
        || PlanError::Invalid("write name and peer URL, such as d=http://HOST:2380".to_owned());
    let (name, urls) = text.split_once('=').ok_or_else(usage)?;
    let name = name.trim();
    if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c == ',') {
        return Err(usage());
    }
    Ok(Argument::Newcomer { name: name.to_owned(), peer_urls: peer_urls(urls)? })
}

/// The place that an argument names, unless a member other than `old` has that name or one of its URLs.
fn free_place(
    seen: &Situation<'_>,
    argument: Argument,
    old: Option<u64>,
) -> Result<Place, PlanError> {
    let Argument::Newcomer { name, peer_urls } = argument else {
        return Err(PlanError::Unexpected);
    };
    let is_in_the_way = |other: &&Member| {
        Some(other.id) != old
            && other.peer_urls != peer_urls
            && (other.name == name || other.peer_urls.iter().any(|url| peer_urls.contains(url)))
    };
    match seen.cluster.members.iter().find(is_in_the_way) {
        Some(other) => Err(PlanError::Taken(self::name(other))),
        None => Ok(Place { name, peer_urls }),
    }
}

fn listed<'a>(seen: &Situation<'a>, id: u64) -> Option<&'a Member> {
    seen.cluster.members.iter().find(|member| member.id == id)
}

/// `None` if no member responds.
fn cluster_id(seen: &Situation<'_>) -> Option<u64> {
    seen.cluster.answers().next().map(|status| status.cluster_id)
}

/// How many voters may fail now.
fn margin(seen: &Situation<'_>) -> (Level, String) {
    let voters = seen.cluster.voters();
    let spare = match (voters.has_quorum(), voters.spare()) {
        _ if voters.is_hidden => "how many may fail is unknown".to_owned(),
        (false, _) => "there is no quorum".to_owned(),
        (true, 0) => "one more failure stops writes".to_owned(),
        (true, spare) => format!("{spare} may fail"),
    };
    let level = if voters.spare() > 0 { Level::Good } else { Level::Warn };
    (level, format!("Now {}: {spare}.", voters.summary()))
}

/// The steps that put a new member in the place of one that is no member any more.
pub(super) fn rebuild(replacement: &Replacement, was_healthy: bool) -> Vec<Box<dyn Step>> {
    let new = || Newcomer::of(replacement);
    let mut steps: Vec<Box<dyn Step>> = if replacement.is_by_hand {
        let add = AddLearner { follows_healthy: was_healthy, ..AddLearner::new(new()) };
        vec![Box::new(add), Box::new(StartProcess(new()))]
    } else {
        vec![
            Box::new(MoveAside::new(replacement.clone(), new())),
            Box::new(AddLearner::new(new())),
            Box::new(Join::new(replacement.clone(), new())),
        ]
    };
    if !replacement.stays_learner {
        steps.push(Box::new(Promote::new(new())));
        steps.push(Box::new(TestRead(new())));
    }
    steps
}

/// The steps that take a member out of the cluster.
fn remove(name: &str, old: Member) -> [Box<dyn Step>; 2] {
    [Box::new(HandOver { name: name.to_owned(), id: old.id }), Box::new(Remove(old, Asked::Open))]
}

/// The steps that replace a member on its host.
fn replace(replacement: &Replacement) -> Vec<Box<dyn Step>> {
    let mut steps: Vec<Box<dyn Step>> = vec![Box::new(Verify(replacement.clone()))];
    steps.extend(remove(&replacement.name, as_listed(&replacement.old)));
    steps.extend(rebuild(replacement, false));
    steps
}
