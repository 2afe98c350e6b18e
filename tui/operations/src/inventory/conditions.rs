//! Reads the state of each host: its disks, its certificate files, and why its member has exited.
//!
//! Invariant: the exit of an earlier run counts only if the member exits again.

use std::time::Duration;

use client::Failure;
use futures::future::join_all;
use hosts::{Condition, Outcome, Site, Task};

use super::{ByMember, Fact};
use crate::maintenance::{Contact, Evidence, Witness};
use crate::session::ClusterSession;

/// A member that exits at each start has another process after this time.
const CRASHES_WITHIN: Duration = Duration::from_secs(2);

pub async fn read(session: &ClusterSession, evidence: &Evidence) -> ByMember<Condition> {
    let is_examinable = |member: &&Witness| {
        member.host().is_some_and(|site| site.has_shell() || site.pod.is_some())
    };
    let members: Vec<&Witness> = evidence.witnesses.iter().filter(is_examinable).collect();
    let conditions =
        join_all(Vec::from_iter(members.iter().map(|member| of_present_run(session, member))))
            .await;
    members.iter().map(|member| member.name.clone()).zip(conditions).collect()
}

async fn condition(session: &ClusterSession, member: &Witness) -> Fact<Condition> {
    let Some(control) = session.means.control.clone() else { return Fact::NotAsked };
    let task = Task::ReadCondition { with_log: member.contact < Contact::Learner };
    match control.perform(member.name.clone(), task, None).await.outcome {
        Ok(Outcome::Condition(condition)) => Fact::Known(condition),
        Ok(_) => Fact::NotAsked,
        Err(error) => Fact::Failed(Failure::local(error.to_string())),
    }
}

fn start_of(site: &Site) -> Option<&String> {
    site.process.as_ref().map(|process| &process.started)
}

async fn of_present_run(session: &ClusterSession, member: &Witness) -> Fact<Condition> {
    let first = condition(session, member).await;
    let before = member.host().and_then(start_of);
    let exit = first.known().and_then(|condition| condition.exit.as_ref());
    let (Some(exit), Some(control)) = (
        exit.filter(|exit| exit.is_of_earlier_run || before.is_some()),
        session.means.control.clone(),
    ) else {
        return first;
    };
    tokio::time::sleep(CRASHES_WITHIN).await;
    let sites = control.inspect().await;
    let now = sites.iter().find(|site| site.name == member.name).and_then(start_of);
    let mut second = condition(session, member).await;
    if let Fact::Known(condition) = &mut second {
        condition.exit.take_if(|last| {
            now == before && last.line == exit.line && (now.is_some() || last.is_of_earlier_run)
        });
    }
    second
}
