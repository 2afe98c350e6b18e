//! The steps of a recovery that end the old cluster and begin the new one.

use hosts::{Member, Outcome, Task};
use protocol::NodeAction;
use text::shell::quote;

use super::{Shared, is_controlled};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::Recovery;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host::{self, has_ended};
use crate::plans::step::{Check, Context, Event, Next, Situation, Step};
use crate::time::Now;

const SERVES_WITHIN_MS: u64 = 180_000;
const NOT_COMPARED: &str = "the survivors are to be compared first";

/// Stops the members whose hosts answer, and makes sure that no other one runs.
#[derive(Debug)]
pub struct StopAll {
    shared: Shared,
    /// The member that it is at.
    at: usize,
}

impl StopAll {
    pub fn new(shared: Shared) -> Self {
        Self { shared, at: 0 }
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
    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        self.shared.get().source.is_some_and(|source| !is_controlled(seen, &source))
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "stop all members".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        self.shared.check(seen, Severity::Outage, "reads stop, too, until the new cluster runs")
    }

    fn warning(&self, seen: &Situation<'_>) -> Option<String> {
        let Recovery { members, source, has_begun, .. } = self.shared.get();
        let unseen: Vec<&str> =
            members.iter().map(|it| it.0.as_str()).filter(|name| !can_stop(seen, name)).collect();
        let unseen = match &unseen[..] {
            [] => String::new(),
            names => format!(" Keep {} off.", names.join(" and ")),
        };
        let source = source.unwrap_or_else(|| "one member".to_owned());
        (!has_begun)
            .then(|| format!("A new cluster of {source} takes the place of this one.{unseen}"))
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let of_member = |(name, _): (String, _)| match can_stop(seen, &name) {
            true => on_host::commands(seen, &name, &Task::Act(NodeAction::Stop)),
            false => vec![format!("# Stop {name}, if it runs: systemctl stop etcd")],
        };
        self.shared.get().members.into_iter().flat_map(of_member).collect()
    }

    fn next(&mut self, context: &Context<'_>, mut event: Event) -> Next {
        let (seen, Recovery { members, source, .. }) = (context.seen, self.shared.get());
        let Some(source) = source else { return Next::Failed(NOT_COMPARED.to_owned()) };
        if event == Event::Started {
            self.at = 0;
        }
        // Those that cannot be stopped come first, so that a refusal leaves the others running.
        let (stopped, unseen): (Vec<_>, Vec<_>) =
            members.iter().partition(|(name, _)| can_stop(seen, name));
        let watched: Vec<(&String, String)> = unseen
            .iter()
            .flat_map(|(name, it)| own_urls(it, &members).into_iter().map(move |url| (name, url)))
            .collect();
        while let Some((name, url)) = watched.get(self.at).cloned() {
            let runs = format!("{name} still runs at {url}: stop it");
            match event {
                Event::Answered(Ok(Answer::Listens(false))) => {
                    (self.at, event) = (self.at + 1, Event::Started)
                }
                Event::Answered(Ok(_)) if is_controlled(seen, &source) => {
                    return Next::Failed(format!("{runs}, or make its host reachable"));
                }
                Event::Answered(answer) => {
                    return Next::Wait(answer.err().map_or(runs, |it| it.text));
                }
                Event::Polled if context.awaiting => return Next::Wait(format!("is {name} off?")),
                _ => return Next::Ask(Maintenance::Listens { url }, format!("is {name} off?")),
            }
        }
        self.shared.0.lock().has_begun = true;
        while let Some((name, _)) = stopped.get(self.at - watched.len()) {
            match on_host::ask(
                context,
                event,
                name,
                Task::Act(NodeAction::Stop),
                &format!("stopping {name}"),
            ) {
                Ok(_) => (self.at, event) = (self.at + 1, Event::Started),
                Err(next) => return next,
            }
        }
        let unseen: Vec<&str> = unseen.iter().map(|(name, _)| name.as_str()).collect();
        Next::Done(match &unseen[..] {
            [] => "no member runs".to_owned(),
            names => format!("nothing answers at the URLs of {}", names.join(" and ")),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Prepare,
    Copy,
    Start,
}

/// A step on the host of the first member of the new cluster.
#[derive(Debug)]
pub struct OnSource {
    shared: Shared,
    phase: Phase,
    started: Option<Now>,
}

impl OnSource {
    pub fn new(shared: Shared, phase: Phase) -> Self {
        Self { shared, phase, started: None }
    }

    fn task(&self) -> Task {
        let Recovery { work, snapshot, .. } = self.shared.get();
        match self.phase {
            Phase::Prepare => Task::Prepare { work, snapshot },
            Phase::Copy => Task::Copy { work },
            Phase::Start => Task::NewCluster { work, is_from_snapshot: snapshot.is_some() },
        }
    }

    /// The member that it is about, or the first one whose host is known.
    fn subject(&self, seen: &Situation<'_>) -> Option<String> {
        let Recovery { members, source, wanted, .. } = self.shared.get();
        let has_data =
            |name: &String| seen.cluster.site(name).is_some_and(|site| site.data.is_some());
        let names = || members.iter().map(|(name, _)| name.clone());
        source.or(wanted).or_else(|| names().find(has_data)).or_else(|| names().next())
    }

    fn await_cluster(&mut self, seen: &Situation<'_>, source: &str) -> Next {
        let (since, old) = (*self.started.get_or_insert(seen.now), self.shared.get().cluster);
        let new =
            seen.cluster.answers().find(|status| status.cluster_id != old && status.leader != 0);
        match new.filter(|_| seen.cluster.members.len() == 1 && seen.cluster.has_quorum()) {
            Some(status) => Next::Done(format!(
                "{source} serves, at revision {}",
                text::number(status.revision.max(0) as u64)
            )),
            None if !is_controlled(seen, source) => {
                Next::Wait(format!("waiting for you to run the commands on the host of {source}"))
            }
            None if seen.now.since(since) > SERVES_WITHIN_MS => {
                Next::Failed(format!("{source} does not serve: {}", seen.cluster.health().reason))
            }
            None => has_ended(seen, source, since)
                .unwrap_or(Next::Wait("waiting for its answer".to_owned())),
        }
    }
}

/// The commands for a user, with etcd's own tools.
fn by_hand(recovery: &Recovery, source: &str) -> Vec<String> {
    let member = recovery
        .members
        .iter()
        .find(|(name, _)| name == source)
        .map(|it| it.1.clone())
        .unwrap_or_default();
    let peers: Vec<String> =
        member.peer_urls.iter().map(|url| format!("{}={url}", member.name)).collect();
    let (name, peers, urls) =
        (quote(&member.name), quote(&peers.join(",")), quote(&member.peer_urls.join(",")));
    let alone =
        format!("--name {name} --initial-cluster {peers} --initial-advertise-peer-urls {urls}");
    let mut lines = vec![
        format!("# On the host of {source}, with its data directory in $DATA:"),
        "# Run one line at a time, and stop at a failure. Set $WAL if it has a --wal-dir."
            .to_owned(),
    ];
    let file = recovery.snapshot.as_ref().map(|file| quote(&file.display().to_string())).unwrap_or_else(|| {
        lines.push(r#"cp -a "$DATA" "$DATA.copy""#.to_owned());
        lines.push(r#"[ -z "$WAL" ] || cp -a "$WAL" "$DATA.copy/member/wal""#.to_owned());
        lines.push(format!(
            "etcd --force-new-cluster --data-dir \"$DATA.copy\" {alone} --listen-peer-urls unix://localhost:1 \
             --listen-client-urls unix://localhost:2 --advertise-client-urls unix://localhost:2  # Ctrl-C when it is ready"
        ));
        r#""$DATA.copy/member/snap/db" --skip-hash-check"#.to_owned()
    });
    lines.push(format!(
        "etcdutl snapshot restore {file} --data-dir \"$DATA.new\" {alone} --initial-cluster-token {} \
         --bump-revision 1000000000 --mark-compacted",
        recovery.work
    ));
    lines.push(r#"chown -R --reference "$DATA" "$DATA.new""#.to_owned());
    lines.push(
        r#"[ -z "$WAL" ] || { mv "$WAL" "$WAL.old" && mv "$DATA.new/member/wal" "$WAL"; }"#
            .to_owned(),
    );
    lines.push(r#"mv "$DATA/member" "$DATA/member.old" && mv "$DATA.new/member" "$DATA/" && systemctl start etcd"#.to_owned());
    lines
}

impl Step for OnSource {
    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        self.subject(seen).is_some_and(|name| !is_controlled(seen, &name))
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        let source = self.shared.get().source.unwrap_or_else(|| "the best survivor".to_owned());
        match self.phase {
            Phase::Prepare => format!("check the tools of {source}"),
            Phase::Copy => format!("copy the data of {source}"),
            Phase::Start => format!("make a new cluster of {source}"),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let Recovery { source, snapshot, .. } = self.shared.get();
        let is_by_hand = source.is_some_and(|source| !is_controlled(seen, &source));
        let effect = match self.phase {
            Phase::Prepare | Phase::Copy if is_by_hand => {
                return Check::Done("a part of the commands below".to_owned());
            }
            Phase::Copy if snapshot.is_some() => {
                return match self.shared.check(seen, Severity::Harmless, "") {
                    Check::Ready(_) => Check::Done("the snapshot takes its place".to_owned()),
                    not_needed => not_needed,
                };
            }
            Phase::Prepare => "its host needs etcdutl, and room",
            Phase::Copy => "all work is done on the copy; the original is kept",
            Phase::Start => {
                "the revision is raised and marked compacted, so that watchers list anew"
            }
        };
        self.shared.check(seen, Severity::Harmless, effect)
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        match self.subject(seen) {
            Some(name) if is_controlled(seen, &name) => {
                on_host::commands(seen, &name, &self.task())
            }
            Some(name) if self.phase == Phase::Start => by_hand(&self.shared.get(), &name),
            _ => Vec::new(),
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (seen, Recovery { source, has_begun, work, .. }) = (context.seen, self.shared.get());
        let Some(source) = source else { return Next::Failed(NOT_COMPARED.to_owned()) };
        if self.phase != Phase::Prepare && !has_begun {
            return Next::Failed("all members are to be stopped first".to_owned());
        }
        self.started.take_if(|_| event == Event::Started);
        if self.started.is_some() || !is_controlled(seen, &source) {
            return self.await_cluster(seen, &source);
        }
        let data =
            seen.cluster.site(&source).and_then(|site| site.launch.data_dir()).unwrap_or_default();
        match (
            on_host::ask(context, event, &source, self.task(), &format!("on the host of {source}")),
            self.phase,
        ) {
            (Err(next), _) => next,
            (Ok(Outcome::Prepared { raises_revision: false }), _) => Next::Done(
                "these tools cannot raise the revision: restart all clients afterwards".to_owned(),
            ),
            (Ok(_), Phase::Prepare) => Next::Done("they are there, and there is room".to_owned()),
            (Ok(_), Phase::Copy) => {
                Next::Done(format!("the original will be kept in {data}/{work}"))
            }
            (Ok(_), Phase::Start) => self.await_cluster(seen, &source),
        }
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
