//! The steps before an upgrade: the new program must fit every member, and there must be a way back.

use hosts::{Outcome, Site, Task};

use super::Shared;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::rules::versions::upgrade_obstacle;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use etcd_facts::{Behaviour, Version};

/// Why the members cannot go to this version. `is_resumed` if this plan may have stopped one.
fn misfit(
    seen: &Situation<'_>,
    version: &str,
    has_authentication: bool,
    is_resumed: bool,
) -> Option<String> {
    let Some(new) = Version::parse(version) else {
        return Some(format!(
            "{version} is not a version: without control of the hosts, write one like 3.7.4"
        ));
    };
    // A member that a failed upgrade has left down may return to the version of all others.
    let is_rollback =
        seen.cluster.answers().all(|status| Version::parse(&status.version) == Some(new));
    let mut members = seen
        .cluster
        .rows()
        .into_iter()
        .filter(|row| seen.cluster.members.iter().any(|it| Some(it.id) == row.id));
    members.find_map(|row| match row.status.and_then(|status| Version::parse(&status.version)) {
        Some(old) => Some(format!(
            "{} runs {old}: {}",
            row.name,
            upgrade_obstacle(old, new, has_authentication)?
        )),
        None if is_resumed || is_rollback => None,
        None => Some(format!("the version of {} is not known: it does not respond", row.name)),
    })
}

#[derive(Debug)]
pub struct CheckProgram {
    shared: Shared,
    /// The members that are still to be asked, and the version that the others have found.
    left: Vec<String>,
    version: Option<String>,
    has_authentication: Option<bool>,
}

impl CheckProgram {
    pub fn new(shared: Shared) -> Self {
        Self { shared, left: Vec::new(), version: None, has_authentication: None }
    }

    fn program(&self) -> String {
        self.shared.lock().program.clone().unwrap_or_default()
    }

    fn ask_hosts(&mut self, context: &Context<'_>, mut event: Event) -> Next {
        let (seen, program) = (context.seen, self.program());
        if event == Event::Started {
            (self.left, self.version) =
                (self.shared.lock().order.iter().map(|it| it.0.clone()).collect(), None);
            let refusal = |name: &String| {
                Some((name.clone(), on_host::by_hand(seen, name, Site::upgrade_refusal)?))
            };
            match self.left.iter().find_map(refusal) {
                _ if Version::parse(&program).is_some() => {
                    return self.finish(
                        seen,
                        &program,
                        "; compare your flags with its --help yourself",
                    );
                }
                Some((name, why)) => {
                    return Next::Failed(format!(
                        "{name}: {why}; name only the version to upgrade by hand"
                    ));
                }
                None => {}
            }
        }
        while let Some(name) = self.left.first() {
            let task = Task::CheckProgram(program.clone());
            let (version, removed) =
                match on_host::ask(context, event, name, task, &format!("on the host of {name}")) {
                    Ok(Outcome::Program { version, removed }) => (version, removed),
                    Ok(_) => {
                        return Next::Failed(format!(
                            "the new program on {name} does not report its version"
                        ));
                    }
                    Err(Next::Failed(why)) => return Next::Failed(format!("{name}: {why}")),
                    Err(next) => return next,
                };
            if !removed.is_empty() {
                let flags = removed.join(", ");
                return Next::Failed(format!(
                    "{name} has {flags}, which etcd {version} has removed: change that first"
                ));
            }
            if let Some(other) =
                self.version.replace(version.clone()).filter(|other| *other != version)
            {
                return Next::Failed(format!(
                    "{program} is {version} for {name}, and {other} for others"
                ));
            }
            self.left.remove(0);
            event = Event::Started;
        }
        self.finish(
            seen,
            self.version.as_deref().unwrap_or_default(),
            " takes the flags of every member",
        )
    }

    fn finish(&self, seen: &Situation<'_>, version: &str, result: &str) -> Next {
        let is_resumed = self.shared.lock().version.is_some();
        if let Some(why) = misfit(seen, version, self.has_authentication == Some(true), is_resumed)
        {
            return Next::Failed(why);
        }
        self.shared.lock().version = Some(version.trim_start_matches('v').to_owned());
        Next::Done(format!("etcd {version}{result}"))
    }
}

impl Step for CheckProgram {
    fn id(&self) -> StepId {
        StepId::CheckProgram
    }

    fn is_check(&self) -> bool {
        true
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "check the new version".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        match self.program().as_str() {
            "" => Check::Blocked("name it first (e)".to_owned()),
            _ => Check::Ready(Consequence::new(
                Severity::Harmless,
                "the plan stops here if etcd's upgrade guide excludes it, or it lacks a flag that is in use",
            )),
        }
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        // Only the guide from 3.4 has a condition on authentication.
        let matters = context
            .seen
            .cluster
            .answers()
            .any(|status| status.lacks(Behaviour::UpgradesWithAuthentication));
        let asking = "is authentication enabled?".to_owned();
        match (event, self.has_authentication) {
            (Event::Started, _) => {
                self.has_authentication = (!matters).then_some(false);
                if matters {
                    Next::Ask(Maintenance::Authentication, asking)
                } else {
                    self.ask_hosts(context, Event::Started)
                }
            }
            (event, Some(_)) => self.ask_hosts(context, event),
            (Event::Answered(Ok(answer)), None) => {
                self.has_authentication = Some(answer != Answer::Authentication(false));
                self.ask_hosts(context, Event::Started)
            }
            (Event::Answered(Err(failure)), None) => Next::Failed(failure.text),
            (Event::Polled, None) => Next::Wait(asking),
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

pub fn is_version(program: &str) -> bool {
    Version::parse(program).is_some()
}

#[derive(Debug)]
pub struct Snapshot;

impl Snapshot {
    fn request(seen: &Situation<'_>) -> Option<Maintenance> {
        Some(Maintenance::Snapshot { endpoint: seen.cluster.leader_endpoint()? })
    }
}

impl Step for Snapshot {
    fn id(&self) -> StepId {
        StepId::Snapshot
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "save a snapshot".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match Self::request(seen) {
            Some(_) => Check::Ready(Consequence::new(
                Severity::Harmless,
                "it is saved on this machine, and read back",
            )),
            None => Check::Blocked("no leader responds".to_owned()),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        Self::request(seen).iter().map(Maintenance::etcdctl).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match (event, Self::request(context.seen)) {
            (Event::Answered(Ok(Answer::Saved(text))), _) => Next::Done(text),
            (Event::Answered(Err(failure)), _) => Next::Failed(failure.text),
            (Event::Started, Some(request)) => Next::Ask(request, "saving".to_owned()),
            _ => Next::Wait("saving".to_owned()),
        }
    }

    fn writes(&self) -> bool {
        false
    }
}
