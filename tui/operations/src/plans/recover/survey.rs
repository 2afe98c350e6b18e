//! The steps of a recovery that lose nothing: start what is only stopped, and compare the survivors.

use etcd_log::Tip;
use hosts::{Outcome, Runs, Site, Task};
use protocol::NodeAction;

use super::{Shared, is_controlled};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::Recovery;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step};

/// How long an election may take after members were started, and if none was.
const ELECTED_WITHIN_MS: [u64; 2] = [25_000, 4_000];

#[derive(Debug)]
pub struct StartStopped {
    shared: Shared,
    left: Vec<(String, Task)>,
    notes: Vec<String>,
    /// When the last start has ended, on the clock of the step.
    since_ms: u64,
}

/// What brings a member back that has its data.
fn revival(site: &Site) -> Option<(String, Task)> {
    let action = match &site.process {
        Some(process) if process.is_paused => NodeAction::Resume,
        None if site.data.is_some_and(|ids| ids.member == site.member.id) => match site.runs {
            // The kubelet may be waiting minutes for its next attempt.
            Some(Runs::StaticPod { .. }) => NodeAction::Restart,
            _ => NodeAction::Start,
        },
        _ => return None,
    };
    (site.is_listed && site.refusal(action).is_none())
        .then(|| (site.name.clone(), Task::Act(action)))
}

impl StartStopped {
    pub fn new(shared: Shared) -> Self {
        Self { shared, left: Vec::new(), notes: Vec::new(), since_ms: 0 }
    }
}

impl Step for StartStopped {
    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        seen.cluster.sites.is_empty()
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "start what is only stopped".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if let Some(row) = seen.cluster.rows().iter().find(|row| row.has_no_route()) {
            return Check::Blocked(
                row.failure.as_ref().map(ToString::to_string).unwrap_or_default(),
            );
        }
        if self.shared.get().members.is_empty() && !seen.cluster.has_quorum() {
            return Check::Blocked(
                "no member answers, and no host is known: connect with --ssh".to_owned(),
            );
        }
        let Recovery { snapshot, has_begun, .. } = self.shared.get();
        if snapshot.is_some() && !has_begun && seen.cluster.has_quorum() {
            let why = "the cluster has a quorum, so the snapshot is not used; the command \
                       `put-back` takes keys from it";
            return Check::LeftOut(why.to_owned());
        }
        self.shared.check(seen, Severity::Harmless, "if the quorum comes back, nothing is lost")
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let revivals = seen.cluster.sites.iter().filter_map(revival);
        match seen.cluster.sites.is_empty() {
            true => vec![
                "# On each host whose member has its data, something like:".into(),
                "systemctl start etcd".into(),
            ],
            false => {
                revivals.flat_map(|(name, task)| on_host::commands(seen, &name, &task)).collect()
            }
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let seen = context.seen;
        match event {
            Event::Started => {
                (self.notes, self.since_ms) = (Vec::new(), 0);
                self.left = seen.cluster.sites.iter().filter_map(revival).collect();
            }
            Event::Answered(answer) if !self.left.is_empty() => {
                let (name, _) = self.left.remove(0);
                self.notes.push(answer.map_or_else(
                    |why| format!("{name}: {why}"),
                    |_| format!("{name} was started"),
                ));
                self.since_ms = context.running_ms;
            }
            _ if context.awaiting => return Next::Wait("starting".to_owned()),
            _ => {}
        }
        if let Some((name, task)) = self.left.first().cloned() {
            return Next::Ask(Maintenance::Host(name.clone(), task), format!("starting {name}"));
        }
        let is_by_hand = seen.cluster.sites.is_empty();
        let limit = ELECTED_WITHIN_MS[usize::from(self.notes.is_empty() && !is_by_hand)];
        let said =
            |result: &str| Next::Done([&self.notes[..], &[result.to_owned()]].concat().join("; "));
        match seen.cluster.has_quorum() {
            true => said("the quorum is back"),
            false if context.running_ms - self.since_ms < limit => {
                Next::Wait("waiting for a quorum".to_owned())
            }
            false if self.notes.is_empty() && !is_by_hand => {
                said("no member with its data is stopped")
            }
            false => said("there is still no quorum"),
        }
    }
}

/// A member's log, or why it is of no use.
type Reading = Result<Tip, String>;

#[derive(Debug)]
pub struct Compare {
    shared: Shared,
    readings: Vec<Reading>,
}

impl Compare {
    pub fn new(shared: Shared) -> Self {
        Self { shared, readings: Vec::new() }
    }
}

/// What is known of a member's log without reading it. `None` if its host is to be asked.
fn unasked(seen: &Situation<'_>, name: &str, has_hosts: bool) -> Option<Reading> {
    // Status tells only how far a member knows its log to be committed.
    let status = seen.cluster.row(name).filter(|row| row.healthy()).and_then(|row| row.status);
    if has_hosts {
        let site = seen.cluster.site(name).filter(|site| site.seen.is_some())?;
        // The log of our own node cannot be read while that runs.
        let status = status.filter(|_| site.data.is_some_and(|ids| ids.is_ours));
        return site
            .rebuild_refusal()
            .map(Err)
            .or(status.map(|it| Ok(Tip::new(it.term, it.commit_index))));
    }
    Some(
        status
            .map(|it| Tip::new(0, it.commit_index))
            .ok_or_else(|| "it does not answer".to_owned()),
    )
}

/// Chooses the first member of the new cluster, and says what is lost. The member list
/// `is_confirmed` if a member has sent it, and not if it is remembered or comes from flags.
pub fn decide(
    recovery: &mut Recovery,
    readings: &[Reading],
    is_confirmed: bool,
    is_usable: impl Fn(&str) -> bool,
) -> Result<String, String> {
    let names = recovery.members.iter().map(|(name, _)| name.as_str());
    let (read, tips): (Vec<&str>, Vec<Tip>) =
        names.clone().zip(readings).filter_map(|(name, it)| Some((name, it.clone().ok()?))).unzip();
    let ranked = etcd_log::rank(&tips);
    let place = |name: &str| ranked.iter().find(|it| read[it.copy] == name);
    let finding = |(name, reading): (&str, &Reading)| match (reading, place(name)) {
        (Err(why), _) => format!("{name}: {why}"),
        (Ok(tip), Some(it)) if it.lacks > 0 => format!(
            "{name}: its log ends at {}, and lacks {} of the newest",
            tip.index,
            entries(it.lacks)
        ),
        (Ok(tip), _) => format!("{name}: its log ends at {}, and is the newest", tip.index),
    };
    recovery.findings = names.clone().zip(readings).map(finding).collect();
    // A learner cannot elect itself.
    let votes =
        |name: &&str| recovery.members.iter().any(|(it, member)| it == name && !member.is_learner);
    let source = match (&recovery.wanted, &recovery.snapshot) {
        (Some(name), Some(_)) => name.as_str(),
        (None, Some(_)) => {
            names.clone().find(|name| is_usable(name)).ok_or("no host can take the snapshot")?
        }
        (Some(name), None) if place(name).is_some() && votes(&name.as_str()) => name,
        (Some(name), None) => return Err(format!("the data of {name} cannot be used")),
        (None, None) => {
            let best = ranked.iter().map(|it| read[it.copy]).find(votes);
            best.ok_or("no voter has data that can be read: choose a snapshot")?
        }
    };
    let unread: Vec<&str> = names.filter(|name| !read.contains(name)).collect();
    let result = match (&recovery.snapshot, place(source).map_or(0, |it| it.lacks), &unread[..]) {
        (Some(file), ..) => {
            format!("{source} gets {}: every write after that snapshot is lost", file.display())
        }
        (None, lacks @ 1.., _) => format!(
            "{source} is used: {} that another survivor has, at least, will be lost",
            entries(lacks)
        ),
        (None, 0, _) if !is_confirmed => format!(
            "{source} has the newest data of {}: a member that was not read may have newer, and \
             none answers to say who the members are",
            read.join(", ")
        ),
        (None, 0, []) => format!("{source} has the newest data: no acknowledged write is lost"),
        (None, 0, _) => format!(
            "{source} has the newest data: lost are only writes that reached {} alone",
            unread.join(" and ")
        ),
    };
    recovery.source = Some(source.to_owned());
    recovery.newest = Some(newest(readings));
    Ok(result)
}

fn newest(readings: &[Reading]) -> (u64, u64) {
    readings.iter().flatten().map(|tip| (tip.term, tip.index)).max().unwrap_or_default()
}

/// Goes on with a recovery that has begun, or gives it up if a log of the old cluster has grown
/// since the comparison.
fn verify(seen: &Situation<'_>, recovery: &mut Recovery, readings: &[Reading]) -> Next {
    let mut grown = Vec::new();
    for ((name, _), reading) in recovery.members.iter().zip(readings) {
        if cluster_of(seen, name).is_some_and(|cluster| cluster != recovery.cluster) {
            continue;
        }
        let runs = |site: &Site| site.process.is_some() && site.data.is_some();
        match reading {
            Ok(tip) if recovery.newest.is_some_and(|then| (tip.term, tip.index) > then) => {
                grown.push(name.as_str());
            }
            Err(_) if seen.cluster.site(name).is_some_and(runs) => {
                let why = "runs with the data of the old cluster, and its log cannot be read";
                return Next::Failed(format!("{name} {why}: stop it"));
            }
            _ => {}
        }
    }
    if grown.is_empty() {
        return Next::Done("no member has got writes since the plan began".to_owned());
    }
    let fix = match has_new_cluster(seen, recovery) {
        true => format!(
            "save what the new cluster lacks, then add each with {}",
            advice::replace_remote("MEMBER", seen.title)
        ),
        false => "begin the recovery again if the cluster still has no quorum".to_owned(),
    };
    let why = format!(
        "the log of {} has grown since this plan began, so it is given up: {fix}",
        grown.join(" and ")
    );
    (recovery.has_begun, recovery.source, recovery.findings) = (false, None, Vec::new());
    recovery.work = on_host::work_directory(seen.now);
    Next::Failed(why)
}

/// The cluster whose data a member has, as far as its host or the member itself tells.
fn cluster_of(seen: &Situation<'_>, name: &str) -> Option<u64> {
    let stored = seen.cluster.site(name).and_then(|site| site.data).map(|ids| ids.cluster);
    stored.or_else(|| Some(seen.cluster.row(name)?.status?.cluster_id))
}

/// Whether the first member of the new cluster is known to have its new data.
fn has_new_cluster(seen: &Situation<'_>, recovery: &Recovery) -> bool {
    let data = recovery.source.as_ref().and_then(|name| seen.cluster.site(name)?.data);
    let answering = seen.cluster.answers().map(|status| status.cluster_id);
    answering.chain(data.map(|ids| ids.cluster)).any(|cluster| cluster != recovery.cluster)
}

fn entries(count: u64) -> String {
    format!("{} log {}", text::number(count), if count == 1 { "entry" } else { "entries" })
}

impl Step for Compare {
    fn title(&self, _seen: &Situation<'_>) -> String {
        "compare the survivors".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        self.shared.check(
            seen,
            Severity::Harmless,
            "says which has the newest data, and what would be lost",
        )
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let by_hand = ["# On each host, for members that do not answer:", "etcd-tui doctor DATA"];
        by_hand.into_iter().filter(|_| seen.cluster.sites.is_empty()).map(str::to_owned).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (seen, members) = (context.seen, self.shared.get().members);
        match event {
            Event::Started => self.readings.clear(),
            Event::Answered(Ok(Answer::Host(Outcome::Log(log)))) => self.readings.push(Ok(log.tip)),
            Event::Answered(answer) => {
                self.readings.push(Err(answer.err().map(|it| it.text).unwrap_or_default()))
            }
            Event::Polled => return Next::Wait("reading the logs".to_owned()),
        }
        let has_hosts = members.iter().any(|(name, _)| is_controlled(seen, name));
        while let Some((name, _)) = members.get(self.readings.len()) {
            match unasked(seen, name, has_hosts) {
                Some(reading) => self.readings.push(reading),
                None => {
                    return Next::Ask(
                        Maintenance::Host(name.clone(), Task::ReadLog),
                        format!("reading the log of {name}"),
                    );
                }
            }
        }
        let mut recovery = self.shared.0.lock();
        if recovery.has_begun {
            return verify(seen, &mut recovery, &self.readings);
        }
        let own = seen
            .cluster
            .sites
            .iter()
            .find_map(|it| it.data.filter(|ids| ids.member == it.member.id));
        recovery.cluster = seen
            .cluster
            .answers()
            .map(|it| it.cluster_id)
            .chain(own.map(|it| it.cluster))
            .next()
            .unwrap_or(0);
        for (name, member) in &mut recovery.members {
            // Its host may have told its id and its URLs by now.
            seen.cluster.site(name).inspect(|site| member.clone_from(&site.member));
        }
        let is_usable = |name: &str| {
            !has_hosts || seen.cluster.site(name).is_some_and(|it| it.rebuild_refusal().is_none())
        };
        let is_confirmed = !seen.cluster.members.is_empty();
        decide(&mut recovery, &self.readings, is_confirmed, is_usable)
            .map_or_else(Next::Failed, Next::Done)
    }

    fn writes(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recovery(wanted: Option<&str>) -> Recovery {
        let member = |name: &str| {
            (name.to_owned(), hosts::Member { is_learner: name == "d", ..Default::default() })
        };
        Recovery {
            members: ["a", "b", "c", "d"].map(member).into(),
            wanted: wanted.map(Into::into),
            ..Default::default()
        }
    }

    #[test]
    fn the_voter_with_the_newest_log_is_chosen_and_the_loss_is_named() {
        let gone = || Err("its host does not answer".to_owned());
        let readings = [Ok(Tip::new(2, 90)), Ok(Tip::new(3, 80)), gone(), Ok(Tip::new(3, 70))];
        let said =
            |wanted, readings: &[Reading]| decide(&mut recovery(wanted), readings, true, |_| true);
        assert_eq!(
            said(None, &readings).unwrap(),
            "b has the newest data: lost are only writes that reached c alone"
        );
        assert!(said(Some("a"), &readings).unwrap().contains("will be lost"));
        assert!(said(Some("c"), &readings).is_err() && said(Some("d"), &readings).is_err());
        let ahead = [Ok(Tip::new(3, 80)), gone(), gone(), Ok(Tip::new(3, 83))];
        assert!(
            said(None, &ahead).unwrap().starts_with("a is used: 3 log entries"),
            "a learner is not chosen"
        );
        assert!(said(None, &[gone(), gone(), gone(), gone()]).unwrap_err().contains("snapshot"));
    }

    #[test]
    fn a_remembered_member_list_promises_nothing() {
        let readings = [90, 90, 90, 80].map(|index| Ok(Tip::new(2, index)));
        let said = |is_confirmed| decide(&mut recovery(None), &readings, is_confirmed, |_| true);
        assert!(said(true).unwrap().ends_with("no acknowledged write is lost"));
        assert!(said(false).unwrap().contains("of a, b, c, d: a member that was not read may"));
    }
}
