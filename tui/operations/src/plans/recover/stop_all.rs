//! The step of a recovery that stops the old cluster.
//!
//! Invariant: the logs are read again after the last stop, when they cannot grow any more.

use hosts::{Member, Task};
use protocol::NodeAction;

use super::logs::Logs;
use super::{NOT_COMPARED, Shared, has_new_data, is_controlled, is_founded};
use crate::cluster::quorum::Severity;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// Stops the members whose hosts answer, and makes sure that no other one runs.
#[derive(Debug)]
pub struct StopAll {
    shared: Shared,
    /// The members that cannot be stopped, each with a URL that is still to be tried.
    watched: Vec<(String, String)>,
    to_stop: Vec<String>,
    logs: Logs,
}

impl StopAll {
    pub fn new(shared: Shared) -> Self {
        Self { shared, watched: Vec::new(), to_stop: Vec::new(), logs: Logs::default() }
    }

    /// The old members. Once the new cluster exists, only those that run again.
    fn targets(&self, seen: &Situation<'_>) -> Vec<(String, Member)> {
        let recovery = self.shared.get();
        let runs = |name: &str| {
            seen.cluster.site(name).is_some_and(|it| it.process.is_some() && it.data.is_some())
        };
        let is_target = |name: &str| {
            !recovery.is_idle_place(name)
                && !has_new_data(seen, &recovery, name)
                && (!is_founded(seen, &recovery) || runs(name))
        };
        recovery.members.iter().filter(|(name, _)| is_target(name)).cloned().collect()
    }

    /// Succeeds if nothing accepts a connection at the URLs of the members that cannot be stopped.
    fn prove_off(&mut self, context: &Context<'_>, event: Event) -> Result<(), Next> {
        let asking = "are the other members off?".to_owned();
        let answers = match event {
            Event::Answered(Ok(Answer::All(answers))) => answers,
            Event::Answered(Err(failure)) => return Err(Next::Wait(failure.text)),
            Event::Polled if context.awaiting => return Err(Next::Wait(asking)),
            _ => {
                let requests =
                    self.watched.iter().map(|(_, url)| Maintenance::Listens { url: url.clone() });
                return Err(Next::Ask(Maintenance::All(requests.collect()), asking));
            }
        };
        let is_by_hand = self.needs_user(context.seen);
        for ((name, url), answer) in self.watched.iter().zip(answers) {
            let why = match answer {
                Ok(Answer::Listens(false)) => continue,
                Ok(_) if is_by_hand => format!("{name} still runs at {url}: stop it"),
                Ok(_) => format!("{name} still runs at {url}: stop it, or make its host reachable"),
                Err(failure) => failure.text,
            };
            return Err(if is_by_hand { Next::Wait(why) } else { Next::Failed(why) });
        }
        self.watched.clear();
        Ok(())
    }

    /// Those that cannot be stopped come first, so that a refusal leaves the others running.
    fn advance(&mut self, context: &Context<'_>, mut event: Event) -> Result<(), Next> {
        let mut event = || std::mem::replace(&mut event, Event::Started);
        if !self.watched.is_empty() {
            self.prove_off(context, event())?;
        }
        let mut recovery = self.shared.0.lock();
        recovery.has_begun = true;
        while let Some(name) = self.to_stop.first() {
            on_host::ask(
                context,
                event(),
                name,
                Task::Act(NodeAction::Stop),
                &format!("stopping {name}"),
            )?;
            self.to_stop.remove(0);
        }
        self.logs.read(context, event(), &recovery)?;
        self.logs.confirm(context.seen, &mut recovery)?;
        if !std::mem::replace(&mut recovery.is_frozen, true) {
            recovery.newest = recovery.newest.max(self.logs.newest());
            let (marks, read) = (recovery.log_ends.get_or_insert_default(), self.logs.marks());
            marks.retain(|(name, _)| read.iter().all(|(own, _)| own != name));
            marks.extend(read);
        }
        Ok(())
    }
}

fn can_stop(seen: &Situation<'_>, name: &str) -> bool {
    seen.cluster.site(name).is_some_and(|site| site.refusal(NodeAction::Stop).is_none())
}

/// The URLs at which only this member answers. One that is cut off from its peers may still serve clients.
fn own_urls(member: &Member, all: &[(String, Member)]) -> Vec<String> {
    let is_own =
        |url: &&String| all.iter().filter(|(_, it)| it.client_urls.contains(url)).count() == 1;
    member.peer_urls.iter().chain(member.client_urls.iter().filter(is_own)).cloned().collect()
}

impl Step for StopAll {
    fn id(&self) -> StepId {
        StepId::StopAll
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.shared.intents(seen, |recovery, _| vec![Intent::Dissolve(recovery)])
    }

    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        self.shared.get().source.is_some_and(|source| !is_controlled(seen, &source))
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "stop all members".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if is_founded(seen, &self.shared.get()) && self.targets(seen).is_empty() {
            return Check::Done("no old member runs".to_owned());
        }
        self.shared.check(seen, Severity::Outage, "reads stop, too, until the new cluster runs")
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let of_member = |(name, _): (String, _)| match can_stop(seen, &name) {
            true => on_host::commands(seen, &name, &Task::Act(NodeAction::Stop)),
            false if crate::plans::pods::pod(seen, &name).is_some() => {
                vec![format!("# Make sure that {name} does not run")]
            }
            false => vec![format!("# Stop {name}, if it runs: systemctl stop etcd")],
        };
        self.shared.get().members.into_iter().flat_map(of_member).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (seen, recovery) = (context.seen, self.shared.get());
        if recovery.source.is_none() {
            return Next::Failed(NOT_COMPARED.to_owned());
        }
        let (reached, unseen): (Vec<_>, Vec<_>) =
            self.targets(seen).into_iter().partition(|(name, _)| can_stop(seen, name));
        if event == Event::Started {
            self.to_stop = reached.into_iter().map(|(name, _)| name).collect();
            // Members that are started again and again without data bootstrap as soon as no other one responds.
            self.to_stop.sort_by_key(|name| {
                seen.cluster.site(name).is_some_and(|site| site.data.is_some())
            });
            self.watched = unseen
                .iter()
                .flat_map(|(name, it)| {
                    own_urls(it, &recovery.members).into_iter().map(|url| (name.clone(), url))
                })
                .collect();
        }
        let result = match &unseen.into_iter().map(|(name, _)| name).collect::<Vec<_>>()[..] {
            [] => "no member runs".to_owned(),
            names => format!("nothing responds at the URLs of {}", names.join(", ")),
        };
        self.advance(context, event).map_or_else(|next| next, |()| Next::Done(result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_looked_for_at_its_client_urls_but_not_at_a_shared_one() {
        let member = |name: &str| Member {
            peer_urls: vec![format!("https://{name}:2380")],
            client_urls: vec!["https://all:2379".to_owned(), format!("https://{name}:2379")],
            ..Member::default()
        };
        let all = ["a", "b"].map(|name| (name.to_owned(), member(name)));
        assert_eq!(own_urls(&all[1].1, &all), ["https://b:2380", "https://b:2379"]);
    }
}
