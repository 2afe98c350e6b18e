//! Plans that change the members of a remote cluster: add, replace, remove, promote, and move one to
//! other peer URLs.
//!
//! A new member joins as a learner, which does not vote, and is promoted when it has the data. A dead
//! one is removed before: etcd refuses new members while a voter is not connected.

mod hand_over;
mod nodes;
mod rebuild;
pub mod start_command;
mod steps;
mod test_read;

use super::on_host::work_directory;
use super::step::{Plan, Step};
use crate::cluster::as_listed;
use crate::cluster::saved_plan::{Choices, Replacement};
use crate::level::Level;
use crate::plans::{Argument, MemberPlan, PlanError, Situation};
use client::members::Member;
pub(super) use hand_over::HandOver;
pub(super) use nodes::ChangeNodes;
use rebuild::{Join, MoveAside, Verify};
use text::order::Order as _;

use steps::{AddLearner, Asked, Promote, Remove, StartProcess, UpdatePeerUrls};
use test_read::TestRead;

/// A plan for one member.
#[derive(Debug)]
pub struct ChangeMembers {
    kind: MemberPlan,
    /// The member that exists, as it was when the plan was opened.
    old: Option<Member>,
    new: Newcomer,
    /// Set if this program can replace it on its host.
    on_host: Option<Replacement>,
}

/// The member to add.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Newcomer {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The member that it replaces, which may have had the same URLs.
    pub replaces: Option<Member>,
}

impl Newcomer {
    /// The member that takes the place of this one, on the same machine.
    pub fn instead_of(old: Member) -> Self {
        Self { name: old.name.clone(), peer_urls: old.peer_urls.clone(), replaces: Some(old) }
    }

    /// The new member, if it is in the member list.
    pub fn find<'a>(&self, seen: &'a Situation<'_>) -> Option<&'a Member> {
        let old = self.replaces.as_ref().map(|old| old.id);
        let mut members = seen.cluster.members.iter().filter(|member| Some(member.id) != old);
        members.find(|member| member.peer_urls == self.peer_urls)
    }
}

/// A member's name, or its id if it has never started.
pub fn name(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("member {}", text::member_id(member.id)),
        name => name.to_owned(),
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

/// The replacement of a member on its host: the one that was interrupted, or a new one.
fn replacement(seen: &Situation<'_>, id: u64) -> Option<Replacement> {
    let cluster = seen.cluster;
    let site = cluster.sites.iter().find(|site| site.member.id == id);
    let saved = cluster.saved_plans.iter().find_map(|plan| match &plan.choices {
        Choices::Replace(it)
            if it.old.id == id || site.is_some_and(|site| site.name == it.name) =>
        {
            // The saved plan does not go on if another voter has taken the place without it.
            let is_ours = it.old.id == id
                || site.is_some_and(|it| it.member.is_learner)
                || plan.steps.iter().flatten().count() > JOIN_STEP;
            is_ours.then(|| it.clone())
        }
        _ => None,
    });
    saved.or_else(|| {
        // The first step refuses what cannot be done. The user starts the new member only if the old
        // one was never found, or is gone with its host or its flags.
        let is_healthy = cluster.rows().iter().any(|row| row.id == Some(id) && row.healthy());
        let lacks_flags = |site: &hosts::Site| {
            site.launch.program.is_empty()
                && matches!(site.runs, Some(hosts::Runs::Commands { .. }))
        };
        let site = site.filter(|site| {
            site.runs.is_some() && !lacks_flags(site) && (site.known().is_ok() || is_healthy)
        })?;
        let (name, old, work) = (site.name.clone(), site.member.clone(), work_directory(seen.now));
        // A learner that has never started is what a failed replacement leaves.
        let stays_learner =
            cluster.members.iter().any(|it| it.id == id && it.learner && !it.name.is_empty());
        Some(Replacement {
            name,
            old,
            stays_learner,
            cluster: cluster.answers().next()?.cluster_id,
            work,
        })
    })
}

/// The index of the step that starts the new member.
const JOIN_STEP: usize = 5;

/// The steps that put a new member in the place of one that is no member any more. They leave the host
/// to the user unless `is_controlled`.
pub(super) fn rebuild(replacement: &Replacement, is_controlled: bool) -> Vec<Box<dyn Step>> {
    let new = || Newcomer::instead_of(as_listed(&replacement.old));
    let mut steps: Vec<Box<dyn Step>> = match is_controlled {
        true => vec![
            Box::new(MoveAside::new(replacement.clone(), new())),
            Box::new(AddLearner(new(), Asked::Open)),
            Box::new(Join::new(replacement.clone(), new())),
        ],
        false => vec![Box::new(AddLearner(new(), Asked::Open)), Box::new(StartProcess(new()))],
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
    steps.extend(rebuild(replacement, true));
    steps
}

impl ChangeMembers {
    pub fn new(seen: &Situation<'_>, kind: &MemberPlan) -> Self {
        let member = |id| seen.cluster.members.iter().find(|member| member.id == id).cloned();
        let on_host =
            if let MemberPlan::Replace(id) = kind { replacement(seen, *id) } else { None };
        let old = match kind {
            _ if on_host.is_some() => on_host.as_ref().map(|it| as_listed(&it.old)),
            MemberPlan::Add => None,
            MemberPlan::Replace(id)
            | MemberPlan::Remove(id)
            | MemberPlan::Promote(id)
            | MemberPlan::Move(id) => member(*id),
        };
        let replaces = old.clone().filter(|_| matches!(kind, MemberPlan::Replace(_)));
        // By default the new one takes the place of the old one, on the same machine.
        let new = old.as_ref().map_or_else(Newcomer::default, |old| Newcomer {
            name: old.name.clone(),
            peer_urls: old.peer_urls.clone(),
            replaces,
        });
        Self { kind: kind.clone(), old, new, on_host }
    }

    fn old_name(&self) -> String {
        self.old.as_ref().map_or_else(|| "the member".to_owned(), name)
    }
}

impl Plan for ChangeMembers {
    fn title(&self, seen: &Situation<'_>) -> String {
        let (old, cluster) = (self.old_name(), &seen.title);
        match self.kind {
            MemberPlan::Add => format!("Add a member to {cluster}"),
            MemberPlan::Replace(_) => format!("Replace {old} of {cluster}"),
            MemberPlan::Remove(_) => format!("Remove {old} from {cluster}"),
            MemberPlan::Promote(_) => format!("Promote {old} of {cluster}"),
            MemberPlan::Move(_) => format!("Change the peer URLs of {old}"),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let voters = seen.cluster.voters();
        let spare = match (voters.has_quorum(), voters.spare()) {
            _ if voters.is_hidden => "how many may fail is unknown".to_owned(),
            (false, _) => "there is no quorum".to_owned(),
            (true, 0) => "one more failure stops writes".to_owned(),
            (true, spare) => format!("{spare} may fail"),
        };
        let level = if voters.spare() > 0 { Level::Good } else { Level::Warn };
        let now = format!("Now {}: {spare}.", voters.summary());
        let mut facts = vec![(level, now)];
        if matches!(self.kind, MemberPlan::Replace(_)) {
            let old = self.old_name();
            let text = format!(
                "{old} is removed for good and its data is of no use any more. The new member gets \
                 all data from the leader."
            );
            facts.push((Level::Text, text));
            let site = seen
                .cluster
                .sites
                .iter()
                .find(|it| Some(it.member.id) == self.old.as_ref().map(|old| old.id));
            let why =
                site.and_then(hosts::Site::rebuild_refusal).filter(|_| self.on_host.is_none());
            facts.extend(
                why.map(|why| (Level::Warn, format!("You start the new member yourself: {why}."))),
            );
        }
        facts
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let old = self.old.clone().unwrap_or_default();
        let new = || self.new.clone();
        if let Some(replacement) = &self.on_host {
            return replace(replacement);
        }
        match self.kind {
            MemberPlan::Add => vec![
                Box::new(AddLearner(new(), Asked::Open)),
                Box::new(StartProcess(new())),
                Box::new(Promote::new(new())),
                Box::new(TestRead(new())),
            ],
            MemberPlan::Replace(_) if old.learner && !old.name.is_empty() => vec![
                Box::new(Remove(old, Asked::Open)),
                Box::new(AddLearner(new(), Asked::Open)),
                Box::new(StartProcess(new())),
            ],
            MemberPlan::Replace(_) => vec![
                Box::new(Remove(old, Asked::Open)),
                Box::new(AddLearner(new(), Asked::Open)),
                Box::new(StartProcess(new())),
                Box::new(Promote::new(new())),
                Box::new(TestRead(new())),
            ],
            MemberPlan::Remove(_) => vec![Box::new(Remove(old, Asked::Open))],
            MemberPlan::Promote(_) => vec![Box::new(Promote::new(new()))],
            MemberPlan::Move(_) => {
                vec![Box::new(UpdatePeerUrls {
                    member: old,
                    urls: self.new.peer_urls.clone(),
                    asked: Asked::Open,
                })]
            }
        }
    }

    fn choices(&self) -> Option<Choices> {
        self.on_host.clone().map(Choices::Replace)
    }

    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        let urls = self.new.peer_urls.join(",");
        match self.kind {
            MemberPlan::Add | MemberPlan::Replace(_) if urls.is_empty() => {
                Some(("new member (NAME=http://HOST:2380)", String::new()))
            }
            MemberPlan::Add | MemberPlan::Replace(_) => {
                Some(("new member", format!("{}={urls}", self.new.name)))
            }
            MemberPlan::Move(_) => Some(("peer URLs", urls)),
            MemberPlan::Remove(_) | MemberPlan::Promote(_) => None,
        }
    }

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        if matches!(self.kind, MemberPlan::Move(_)) {
            return peer_urls(text).map(Argument::PeerUrls);
        }
        let usage =
            || PlanError::Invalid("write name and peer URL, such as d=http://HOST:2380".to_owned());
        let (name, urls) = text.split_once('=').ok_or_else(usage)?;
        let name = name.trim();
        if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c == ',') {
            return Err(usage());
        }
        Ok(Argument::Newcomer { name: name.to_owned(), peer_urls: peer_urls(urls)? })
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        let (name, urls) = match argument {
            Argument::Newcomer { name, peer_urls } => (name, peer_urls),
            Argument::PeerUrls(urls) => {
                self.new.peer_urls = urls;
                return Ok(());
            }
            _ => return Err(PlanError::Unexpected),
        };
        let old = self.new.replaces.as_ref().map(|old| old.id);
        let mut others = seen.cluster.members.iter().filter(|member| Some(member.id) != old);
        if let Some(other) = others.find(|other| {
            other.peer_urls != urls
                && (other.name == name || other.peer_urls.iter().any(|url| urls.contains(url)))
        }) {
            return Err(PlanError::Taken(self::name(other)));
        }
        // Another name or address is another machine, or needs other flags.
        self.on_host.take_if(|it| (&name, &urls) != (&it.old.name, &it.old.peer_urls));
        (self.new.name, self.new.peer_urls) = (name, urls);
        Ok(())
    }
}
