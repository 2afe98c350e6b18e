//! The steps before an upgrade: the new program must fit every member, and there must be a way back.

use hosts::{Outcome, Site, Task};

use super::Shared;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step};

fn minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches('v').split('.').map(str::parse);
    numbers.next()?.ok().zip(numbers.next()?.ok())
}

/// Why the members cannot go to this version.
fn misfit(seen: &Situation<'_>, version: &str) -> Option<String> {
    let Some(new) = minor(version) else {
        return Some(format!(
            "{version} is no version: without control of the hosts, write one like 3.7.4"
        ));
    };
    let members = seen.cluster.rows().into_iter();
    members.filter(|row| seen.cluster.members.iter().any(|it| Some(it.id) == row.id)).find_map(
        |row| {
            let (name, status) = (&row.name, row.status.as_ref());
            let Some(old) = status.and_then(|status| minor(&status.version)) else {
                return Some(format!("the version of {name} is not known: it does not answer"));
            };
            let next = (old.0, old.1 + 1);
            match new {
                _ if new < old => {
                    Some(format!("{name} runs {}.{}, and {version} is older", old.0, old.1))
                }
                _ if new > next => Some(format!(
                    "{name} runs {}.{}: upgrade to {}.{} first",
                    old.0, old.1, next.0, next.1
                )),
                _ => None,
            }
        },
    )
}

#[derive(Debug)]
pub struct CheckProgram {
    shared: Shared,
    /// The members that are still to be asked, and the version that the others have found.
    left: Vec<String>,
    version: Option<String>,
}

impl CheckProgram {
    pub fn new(shared: Shared) -> Self {
        Self { shared, left: Vec::new(), version: None }
    }

    fn program(&self) -> String {
        self.shared.lock().program.clone().unwrap_or_default()
    }

    fn finish(&self, seen: &Situation<'_>, version: &str, result: &str) -> Next {
        if let Some(why) = misfit(seen, version) {
            return Next::Failed(why);
        }
        self.shared.lock().version = Some(version.trim_start_matches('v').to_owned());
        Next::Done(format!("etcd {version}{result}"))
    }
}

impl Step for CheckProgram {
    fn title(&self, _seen: &Situation<'_>) -> String {
        "check the new version".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        match self.program().as_str() {
            "" => Check::Blocked("name it first (e)".to_owned()),
            _ => Check::Ready(Consequence::new(
                Severity::Harmless,
                "the plan ends here if it skips a minor version, or lacks a flag that is in use",
            )),
        }
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, mut event: Event) -> Next {
        let (seen, program) = (context.seen, self.program());
        if event == Event::Started {
            (self.left, self.version) =
                (self.shared.lock().order.iter().map(|it| it.0.clone()).collect(), None);
            let refusal = |name: &String| {
                Some((name.clone(), on_host::by_hand(seen, name, Site::upgrade_refusal)?))
            };
            match self.left.iter().find_map(refusal) {
                _ if minor(&program).is_some() => {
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
                    Ok(_) => return Next::Failed(format!("{name} gives no version")),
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

    fn writes(&self) -> bool {
        false
    }
}

pub fn is_version(program: &str) -> bool {
    minor(program).is_some()
}

#[derive(Debug)]
pub struct Snapshot;

impl Snapshot {
    fn request(seen: &Situation<'_>) -> Option<Maintenance> {
        Some(Maintenance::Snapshot { endpoint: seen.cluster.leader_endpoint()? })
    }
}

impl Step for Snapshot {
    fn title(&self, _seen: &Situation<'_>) -> String {
        "save a snapshot".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match Self::request(seen) {
            Some(_) => Check::Ready(Consequence::new(
                Severity::Harmless,
                "it is saved on this machine, and read back",
            )),
            None => Check::Blocked("no leader answers".to_owned()),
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
