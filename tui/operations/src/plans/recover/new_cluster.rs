//! The steps of a recovery that make the new cluster on the host of its source.
//!
//! Invariant: the logs are confirmed once more right before the data is swapped.

use hosts::Task;
use text::shell::quote;

use super::logs::{Logs, confirm_own_cluster};
use super::{NOT_COMPARED, Shared, is_controlled, is_founded};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::Recovery;

use crate::plans::on_host::{self, has_ended};
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::time::Now;

const SERVES_WITHIN_MS: u64 = 180_000;
const REVISION_RAISED_BY: i64 = 1_000_000_000;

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
    /// While they are being read.
    logs: Option<Logs>,
}

impl OnSource {
    pub fn new(shared: Shared, phase: Phase) -> Self {
        Self { shared, phase, started: None, logs: None }
    }

    fn task(&self) -> Task {
        let Recovery { work, snapshot, revision, cluster, root_password, .. } = self.shared.get();
        match self.phase {
            Phase::Prepare => Task::Prepare { work, snapshot, revision, root_password },
            Phase::Copy => Task::Copy { work },
            Phase::Start => {
                Task::NewCluster { work, is_from_snapshot: snapshot.is_some(), cluster }
            }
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
        match new.filter(|_| !seen.cluster.members.is_empty() && seen.cluster.has_quorum()) {
            Some(status) if status.revision < REVISION_RAISED_BY => Next::Done(format!(
                "{source} serves, at revision {}, which was not raised: restart all clients",
                text::number(status.revision.max(0) as u64)
            )),
            Some(status) => Next::Done(format!(
                "{source} serves, at revision {}",
                text::number(status.revision.max(0) as u64)
            )),
            None if let Some(refusal) =
                seen.cluster.refusal().filter(|it| it.kind == client::FailureKind::Login) =>
            {
                Next::Failed(format!(
                    "the new cluster runs: {refusal}; its users and passwords are those of its data or backup"
                ))
            }
            None if !is_controlled(seen, source) => {
                Next::Wait(format!("waiting for you to run the commands on the host of {source}"))
            }
            None if seen.now.since(since) > SERVES_WITHIN_MS => {
                Next::Failed(format!("{source} does not serve: {}", seen.cluster.health().reason))
            }
            None => has_ended(seen, source, since)
                .unwrap_or(Next::Wait("waiting for its response".to_owned())),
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
        "# Run one line at a time, and stop at a failure. Set $WAL if it has a --wal-dir outside $DATA/member."
            .to_owned(),
    ];
    let file = recovery.snapshot.as_ref().map(|file| quote(&file.display().to_string())).unwrap_or_else(|| {
        lines.push(r#"cp -RLp "$DATA" "$DATA.copy""#.to_owned());
        lines.push(r#"[ -z "$WAL" ] || cp -RLp "$WAL" "$DATA.copy/member/wal""#.to_owned());
        lines.push(format!(
            "etcd --force-new-cluster --data-dir \"$DATA.copy\" {alone} --listen-peer-urls unix://localhost:1 \
             --listen-client-urls unix://localhost:2 --advertise-client-urls unix://localhost:2  # Ctrl-C when it is ready"
        ));
        r#""$DATA.copy/member/snap/db" --skip-hash-check"#.to_owned()
    });
    // etcd 3.4 has no etcdutl, and older tools cannot raise the revision.
    let bump = REVISION_RAISED_BY + recovery.snapshot.as_ref().map_or(0, |_| recovery.revision);
    lines.push(r#"restore() { ETCDCTL_API=3 "$(command -v etcdutl || echo etcdctl)" snapshot restore "$@"; }"#.to_owned());
    lines.push(format!(
        "restore {file} --data-dir \"$DATA.new\" {alone} --initial-cluster-token {} \
         $(restore --help 2>&1 | grep -q bump-revision && echo --bump-revision {bump} --mark-compacted)",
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
    fn id(&self) -> StepId {
        match self.phase {
            Phase::Prepare => StepId::Prepare,
            Phase::Copy => StepId::Copy,
            Phase::Start => StepId::NewCluster,
        }
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.shared.intents(seen, |recovery, source| match self.phase {
            Phase::Prepare | Phase::Copy => vec![Intent::Prepare(source)],
            Phase::Start => vec![Intent::Found(recovery)],
        })
    }

    /// The new cluster may have stopped since.
    fn is_repeated(&self) -> bool {
        self.phase == Phase::Start || !self.shared.get().has_begun
    }

    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        self.subject(seen).is_some_and(|name| !is_controlled(seen, &name))
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        let Recovery { source, restoration, .. } = self.shared.get();
        let unchosen = if restoration.is_some() { "the first member" } else { "the best survivor" };
        let source = source.as_deref().unwrap_or(unchosen);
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
                return Check::Done("you will do this when you create the new cluster".to_owned());
            }
            Phase::Copy if snapshot.is_some() => {
                return match self.shared.check(seen, Severity::Harmless, "") {
                    Check::Ready(_) => {
                        Check::Done("not needed, because the snapshot is used".to_owned())
                    }
                    not_needed => not_needed,
                };
            }
            Phase::Start
                if seen.cluster.members.len() > 1
                    && seen
                        .cluster
                        .answers()
                        .any(|it| it.cluster_id != self.shared.get().cluster && it.leader != 0)
                    && self.shared.get().has_begun =>
            {
                return Check::Done("it exists".to_owned());
            }
            Phase::Prepare => "its host needs etcdutl, and free space",
            Phase::Copy => "all work is done on the copy; the original is kept",
            Phase::Start => {
                "if etcd's tools can, they raise the revision, so that watchers list their keys again"
            }
        };
        self.shared.check(seen, Severity::Harmless, effect)
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        match self.subject(seen) {
            Some(name) if is_controlled(seen, &name) => {
                on_host::commands(seen, &name, &self.task())
            }
            Some(name)
                if self.phase == Phase::Start && crate::plans::pods::pod(seen, &name).is_none() =>
            {
                by_hand(&self.shared.get(), &name)
            }
            _ => Vec::new(),
        }
    }

    fn next(&mut self, context: &Context<'_>, mut event: Event) -> Next {
        let (seen, Recovery { source, has_begun, work, .. }) = (context.seen, self.shared.get());
        let Some(source) = source else { return Next::Failed(NOT_COMPARED.to_owned()) };
        if self.phase != Phase::Prepare && !has_begun {
            return Next::Failed("all members must be stopped first".to_owned());
        }
        // Also a plan of an earlier release has made no cluster before its copy.
        if self.phase == Phase::Copy {
            self.shared.0.lock().is_before_founding = true;
        }
        self.started.take_if(|_| event == Event::Started);
        if self.started.is_some() || !is_controlled(seen, &source) {
            return self.await_cluster(seen, &source);
        }
        if event == Event::Started {
            self.logs = (self.phase == Phase::Start && !is_founded(seen, &self.shared.get()))
                .then(Logs::default);
            if self.phase != Phase::Prepare
                && let Err(next) = confirm_own_cluster(seen, &mut self.shared.0.lock())
            {
                return next;
            }
        }
        if let Some(logs) = &mut self.logs {
            let mut recovery = self.shared.0.lock();
            if let Err(next) = logs
                .read(context, event, &recovery)
                .and_then(|()| logs.confirm(seen, &mut recovery))
            {
                return next;
            }
            recovery.is_before_founding = false;
            (self.logs, event) = (None, Event::Started);
        }
        let kept_in =
            seen.cluster.site(&source).map(|site| site.work_path(&work)).unwrap_or_default();
        match (
            on_host::ask(context, event, &source, self.task(), &format!("on the host of {source}")),
            self.phase,
        ) {
            (Err(Next::Failed(why)), Phase::Copy | Phase::Start)
                if seen.cluster.site(&source).is_some_and(|it| it.data.is_some())
                    && !is_founded(seen, &self.shared.get()) =>
            {
                Next::Failed(format!(
                    "{why}; --anew starts the old members again, and lets you choose another source"
                ))
            }
            (Err(next), _) => next,

            (Ok(_), Phase::Prepare) => {
                Next::Done("the tools are installed, and there is enough free space".to_owned())
            }
            (Ok(_), Phase::Copy) => Next::Done(format!("the original will be kept in {kept_in}")),
            (Ok(_), Phase::Start) => self.await_cluster(seen, &source),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_for_the_user_have_only_flags_that_the_tool_has() {
        let mut lines = by_hand(&Recovery::default(), "a");
        lines.retain(|line| line.starts_with("restore"));
        for (help, raises) in [("--data-dir", false), ("--bump-revision", true)] {
            let tool = format!(
                r#"etcdutl() {{ if [ "$3" = --help ]; then echo {help}; else echo "$@"; fi; }}"#
            );
            let script = format!("{tool}\n{}", lines.join("\n"));
            let output = std::process::Command::new("sh").args(["-ec", &script]).output().unwrap();
            let call = String::from_utf8_lossy(&output.stdout);
            assert!(call.starts_with("snapshot restore "), "{output:?}");
            assert_eq!(call.contains("--bump-revision 1000000000 --mark-compacted"), raises);
        }
    }
}
