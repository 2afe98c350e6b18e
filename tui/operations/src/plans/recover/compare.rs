//! The step of a recovery that chooses its *source*, the first member of the new cluster, and finds out
//! what cannot be kept. It proves the loss of the quorum, reads the logs, examines the databases, and
//! checks the hosts. In a resumed recovery it only confirms the choice.
//!
//! Invariant: it changes nothing.

use std::collections::HashMap;

use health::sides::{self, KeyTable, Side, describe};
use hosts::{Member, Need, Outcome, Site, Task};

use super::login::{self, LoginChange};
use super::logs::Logs;
use super::{Shared, is_controlled, survivors};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::Recovery;
use crate::maintenance::member_list::{self, ListSource, Search};
use crate::maintenance::{Answer, Evidence, Maintenance, Witness};
use crate::plans::on_host;
use crate::plans::rules::recovery::proves_loss;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// How long a majority may run, for example in a crash loop, before the recovery is refused.
const PROVEN_WITHIN_MS: u64 = 8_000;

#[derive(Debug)]
pub struct Compare {
    shared: Shared,
    found: Found,
}

#[derive(Debug, Default)]
struct Found {
    evidence: Option<Evidence>,
    are_hashes_compared: bool,
    hashes: Option<String>,
    login: Option<LoginChange>,
    logs: Logs,
    /// Of one member of each history, if there are several.
    keys: HashMap<String, KeyTable>,
    /// The tasks that have no outcome yet; `None` until the logs are read.
    tasks: Option<Vec<(String, Task)>>,
    /// The members whose data must not be used, each with the cause.
    unsound: Vec<(String, String)>,
    /// Those with the alarm CORRUPT. If the leader is corrupt, etcd raises it for an intact follower, so the user may
    /// choose one of them.
    alarmed: Vec<String>,
    /// Those whose databases could not be examined.
    unexamined: Vec<(String, String)>,
    /// Those whose hosts cannot take new data.
    unfit: Vec<(String, String)>,
    /// Those whose tools cannot raise the revision.
    cannot_raise: Vec<String>,
    revision: i64,
}

fn entries(count: u64) -> String {
    format!("{} log {}", text::number(count), if count == 1 { "entry" } else { "entries" })
}

/// The writes that a restore discards. `present` is 0 if no revision of the cluster is known.
fn discarded(backup: i64, present: i64) -> String {
    let number = |revision: i64| text::number(revision.max(0) as u64);
    let now = if present > 0 {
        format!(", and the cluster has reached {}", number(present))
    } else {
        String::new()
    };
    format!(
        "all writes that are not in the backup are discarded: the backup ends at revision {}{now}",
        number(backup)
    )
}

fn cause<'a>(causes: &'a [(String, String)], name: &str) -> Option<&'a String> {
    causes.iter().find(|(own, _)| own == name).map(|(_, why)| why)
}

/// The members of the old cluster, with those that have never started. A local cluster gets all its nodes back.
fn members_of(evidence: &Evidence, recovery: &Recovery) -> Vec<(String, Member)> {
    let mut members = Vec::new();
    for Witness { name, member, site, is_listed, .. } in &evidence.witnesses {
        if *is_listed || recovery.is_new_host(name) || site.as_ref().is_some_and(Site::is_local) {
            // A site keeps the name of a member whose successor has not started.
            let known = site.as_ref().map(Site::configured_member);
            members.push((name.clone(), known.unwrap_or_else(|| member_list::on_host(member))));
        }
    }
    // etcd accepts no further member beside a learner.
    members.sort_by_key(|(name, member)| (member.is_learner, text::natural(name)));
    members
}

/// Why no member can be the first one of the new cluster, with what was found of each.
#[derive(Debug, thiserror::Error)]
enum NoSource {
    #[error("{name} is not a voter with intact data: choose another member ({})", findings.join("; "))]
    Unfit { name: String, findings: Vec<String> },
    #[error("no voter has intact data: choose a snapshot with --snapshot ({})", findings.join("; "))]
    NoData { findings: Vec<String> },
    #[error(
        "the only usable data is that of {0}, which has the alarm CORRUPT; etcd also raises that for an intact follower if the leader is corrupt. Choose --from {0} if you trust its keys, or a snapshot with --snapshot"
    )]
    OnlyAlarmed(String),
    #[error("the survivors have different histories, as after a start without data: {}. Choose the data to keep with {}", describe(.0), Vec::from_iter(.0.iter().map(|side| format!("--from {}", side.members[0]))).join(" or "))]
    Fork(Vec<Side>),
}

impl Found {
    fn prove(
        &mut self,
        context: &Context<'_>,
        event: Event,
        recovery: &mut Recovery,
    ) -> Result<(), Next> {
        let doing = "querying each member through its host".to_owned();
        let evidence = match event {
            Event::Answered(Ok(Answer::Evidence(evidence))) => evidence,
            Event::Polled if context.awaiting => return Err(Next::Wait(doing)),
            _ => {
                let search = Search::Everywhere { snapshot: recovery.snapshot.clone() };
                let wanted = Evidence { search, ..context.seen.cluster.witnesses() };
                return Err(Next::Ask(Maintenance::Inspect(wanted), doing));
            }
        };
        // Its node was alive a moment ago, so its data must not be passed over.
        for site in evidence.listed().filter_map(|member| member.site.as_ref()) {
            if let (Some(true), Err(why)) =
                (site.pod.as_ref().map(|pod| pod.has_utility), site.known())
            {
                return Err(Next::Failed(format!(
                    "the volume of {} cannot be read: {why}",
                    site.name
                )));
            }
        }
        survivors::rule_out_rivals(&evidence, recovery)?;
        (recovery.members, recovery.quorum) = (members_of(&evidence, recovery), evidence.quorum());
        recovery.cluster = evidence.cluster_id().unwrap_or(0);
        proves_loss(&evidence, recovery).map_err(|it| {
            match it.is_transient && context.running_ms < PROVEN_WITHIN_MS {
                true => Next::Wait(it.text),
                false => Next::Failed(it.text),
            }
        })?;
        let polled = context.seen.cluster.endpoints.iter().filter_map(|it| it.status.as_ref());
        self.revision = evidence
            .statuses()
            .chain(polled)
            .map(|it| it.revision)
            .fold(evidence.remembered_revision, i64::max);
        let corrupt = evidence.listed().filter(|it| evidence.is_corrupt(it.member.id));
        self.alarmed = corrupt.map(|it| it.name.clone()).collect();
        self.evidence = Some(evidence);
        Ok(())
    }

    fn examine(
        &mut self,
        context: &Context<'_>,
        mut event: Event,
        recovery: &Recovery,
    ) -> Result<(), Next> {
        let bytes = self.evidence.as_ref().map_or(0, Evidence::database_bytes);
        let of_site = |site: &Site| {
            let mut tasks = vec![Task::Check(Need::Rebuild { bytes })];
            // A restore needs only the revision, which a member that responds has told.
            if site.data.is_some()
                && (recovery.restoration.is_none() || context.seen.cluster.revision().is_none())
            {
                tasks.push(Task::Examine);
            }
            if recovery.snapshot.is_none()
                && self.logs.histories().iter().any(|members| members[0] == site.name)
            {
                tasks.push(Task::ReadKeys);
            }
            let may_found = site.data.is_some() || recovery.snapshot.is_some();
            tasks
                .extend(may_found.then(|| {
                    Task::Check(Need::NewCluster { snapshot: recovery.snapshot.clone() })
                }));
            tasks.into_iter().map(|task| (site.name.clone(), task)).collect::<Vec<_>>()
        };
        let sites = recovery.members.iter().filter_map(|(name, _)| context.seen.cluster.site(name));
        let tasks = self.tasks.get_or_insert_with(|| {
            sites.filter(|it| it.rebuild_refusal().is_none()).flat_map(of_site).collect()
        });
        while let Some((name, task)) = tasks.first().cloned() {
            let event = std::mem::replace(&mut event, Event::Started);
            match (on_host::ask(context, event, &name, task.clone(), &task.title(&name)), task) {
                (Ok(Outcome::Sound { revision }), _) => self.revision = self.revision.max(revision),
                (Ok(Outcome::Keys(table)), _) => drop(self.keys.insert(name, table)),
                (Ok(Outcome::Damaged(why)), _) => {
                    self.unsound.push((name, format!("its database is damaged ({why})")))
                }
                (
                    Ok(Outcome::Checked { raises_revision: false, .. }),
                    Task::Check(Need::NewCluster { .. }),
                ) => self.cannot_raise.push(name),
                (Err(Next::Failed(why)), Task::Check(Need::Rebuild { .. })) => {
                    self.unfit.push((name, why))
                }
                (Ok(Outcome::Untested(why)) | Err(Next::Failed(why)), Task::Examine) => {
                    self.unexamined.push((name, why))
                }
                // Missing tools are no reason to choose older data. The preflight reports them.
                (Ok(_) | Err(Next::Failed(_)), _) => {}
                (Err(next), _) => return Err(next),
            }
            tasks.remove(0);
        }
        Ok(())
    }

    fn findings(&self) -> Vec<String> {
        let ranked = self.logs.ranked();
        let finding = |it: &super::logs::Reading| {
            let (name, lacks) =
                (&it.name, ranked.iter().find(|(name, _)| *name == it.name).map_or(0, |it| it.1));
            let flaw = match (cause(&self.unsound, name), cause(&self.unexamined, name)) {
                (Some(why), _) => format!(", but {why}"),
                _ if self.alarmed.contains(name) => ", but it has the alarm CORRUPT".to_owned(),
                (None, Some(_)) => ", but its database could not be examined".to_owned(),
                (None, None) => String::new(),
            };
            match &it.log {
                Err(why) => format!("{name}: {why}"),
                Ok(log) if self.logs.is_forked() => {
                    format!("{name}: its log ends at index {}{flaw}", log.tip.index)
                }
                Ok(log) if lacks > 0 => format!(
                    "{name}: its log ends at index {}, which is {} behind the newest log{flaw}",
                    log.tip.index,
                    entries(lacks)
                ),
                Ok(log) => {
                    format!(
                        "{name}: its log ends at index {}, and is the newest{flaw}",
                        log.tip.index
                    )
                }
            }
        };
        let mut findings: Vec<String> = self.logs.0.iter().map(finding).collect();
        findings.extend(self.hashes.clone());
        if let Some(Evidence { source: ListSource::Data(name), .. }) = &self.evidence {
            findings.push(format!("The member list is from the data of {name}"));
        }
        findings
    }

    fn sides(&self) -> Vec<Side> {
        let reading = |members: Vec<&str>| sides::Reading {
            table: self.keys.get(members[0]).cloned(),
            members: members.into_iter().map(String::from).collect(),
            ..Default::default()
        };
        sides::compare(&Vec::from_iter(self.logs.histories().into_iter().map(reading)))
    }

    /// The source, and the entries that it lacks. Among equals, a running member is proven to start.
    fn choose(&self, recovery: &Recovery) -> Result<(String, u64), NoSource> {
        if self.logs.is_forked() && recovery.wanted.is_none() && recovery.snapshot.is_none() {
            return Err(NoSource::Fork(self.sides()));
        }
        let witness = |name: &str| self.evidence.as_ref().and_then(|all| all.named(name));
        let drawbacks = |name: &str| {
            let is_unreached = witness(name)
                .and_then(Witness::host)
                .is_none_or(|it| it.rebuild_refusal().is_some());
            (
                is_unreached,
                cause(&self.unexamined, name).is_some(),
                cause(&self.unfit, name).is_some(),
                !witness(name).is_some_and(Witness::runs_etcd),
            )
        };
        let mut candidates = match recovery.snapshot {
            Some(_) => recovery.members.iter().map(|(name, _)| (name.as_str(), 0)).collect(),
            None => self.logs.ranked(),
        };
        // A learner cannot elect itself.
        candidates.retain(|(name, _)| {
            recovery.votes(name)
                && recovery.keeps(name)
                && !recovery.has_never_started(name)
                && recovery.wanted.as_ref().is_none_or(|it| it == name)
        });
        candidates.retain(|(name, _)| {
            recovery.snapshot.is_some() || cause(&self.unsound, name).is_none()
        });
        let is_avoided = |name: &str| {
            recovery.snapshot.is_none()
                && recovery.wanted.is_none()
                && self.alarmed.iter().any(|alarmed| alarmed == name)
        };
        let best = candidates
            .into_iter()
            .min_by_key(|(name, lacks)| (is_avoided(name), *lacks, drawbacks(name)));
        match (best, &recovery.wanted) {
            (Some((name, _)), _) if is_avoided(name) => Err(NoSource::OnlyAlarmed(name.to_owned())),
            (Some((name, lacks)), _) => Ok((name.to_owned(), lacks)),
            (None, Some(name)) => {
                Err(NoSource::Unfit { name: name.clone(), findings: self.findings() })
            }
            (None, None) => Err(NoSource::NoData { findings: self.findings() }),
        }
    }

    /// What the alarm CORRUPT means for a new cluster with the data of `source`.
    fn doubt_from_alarm(&self, source: &str) -> Option<String> {
        match &self.alarmed[..] {
            [] => None,
            alarmed if alarmed.iter().any(|name| name == source) => {
                Some(format!("the data of {source} may be wrong, because it has the alarm CORRUPT"))
            }
            alarmed => Some(format!(
                "the data of {source} may be wrong if it was the leader when etcd raised the alarm CORRUPT for {}",
                text::listed(alarmed)
            )),
        }
    }

    /// The member list `is_confirmed` if it is from a member or from its data.
    fn lost_writes(
        &self,
        recovery: &Recovery,
        (source, lacks): &(String, u64),
        is_confirmed: bool,
    ) -> String {
        let those = |is_read| {
            self.logs
                .0
                .iter()
                .filter(|it| it.log.is_ok() == is_read && !recovery.is_idle_place(&it.name))
                .map(|it| it.name.as_str())
                .collect::<Vec<_>>()
        };
        match (&recovery.snapshot, lacks, &those(false)[..]) {
            _ if let Some(restoration) = &recovery.restoration => {
                discarded(restoration.revision, self.revision)
            }
            (Some(file), ..) => {
                format!(
                    "every write after the snapshot is lost: {source} is restored from {}",
                    file.display()
                )
            }
            (None, ..) if self.logs.is_forked() => format!(
                "all writes that {source} does not have will be lost: the survivors have different histories ({})",
                describe(&self.sides())
            ),
            (None, ..) if let apart @ [_, ..] = &self.logs.apart_from(source)[..] => format!(
                "all writes that {source} does not have will be lost: the log of {} is too far from that of {source} to show that they have one history",
                text::listed(apart)
            ),
            (None, 1.., _) => format!(
                "at least {} that another survivor has will be lost: the data of {source} is used",
                entries(*lacks)
            ),
            (None, 0, _) if !is_confirmed => format!(
                "a member that could not be read may have newer writes: {source} has the newest data of {}",
                those(true).join(", ")
            ),
            (None, 0, []) => format!("no acknowledged write is lost: {source} has the newest data"),
            (None, 0, unread) => format!(
                "writes that reached only {} will be lost: {source} has the newest data",
                unread.join(" or ")
            ),
        }
    }

    fn decide(&self, seen: &Situation<'_>, recovery: &mut Recovery) -> Result<String, Next> {
        recovery.findings = self.findings();
        recovery.absent = Some(
            self.logs.0.iter().filter(|it| !it.is_present).map(|it| it.name.clone()).collect(),
        );
        recovery.log_ends = Some(self.logs.marks());
        let chosen = self.choose(recovery).map_err(|error| Next::Failed(error.to_string()))?;
        let mut losses = vec![self.lost_writes(recovery, &chosen, recovery.quorum.is_some())];
        losses.splice(..0, recovery.foreign_origin().or(recovery.doubt.clone()));
        losses.extend(self.login.iter().filter_map(|login| login.consequence.clone()));
        let (source, lacks) = chosen;
        losses.extend(self.doubt_from_alarm(&source).filter(|_| recovery.snapshot.is_none()));
        if let (Some(why), None) = (cause(&self.unexamined, &source), &recovery.snapshot) {
            losses.push(format!("whether the database of {source} is intact is unknown ({why})"));
        }
        for (name, member) in recovery.members.iter().filter(|(_, member)| member.name.is_empty()) {
            losses.push(format!(
                "{name} at {} has never started, and is not added again",
                member.peer_urls.join(",")
            ));
        }
        let has_v2 = |site: &Site| {
            site.launch.is_set("enable-v2")
                || site.data.is_some_and(|ids| ids.is_ours)
                    && site.launch.get("enable-v2").is_none()
        };
        let may_have_v2 = !is_controlled(seen, &source)
            && seen.cluster.answers().any(|status| status.lacks(etcd_facts::Behaviour::HasNoV2Api));
        if may_have_v2 || seen.cluster.sites.iter().any(has_v2) {
            losses.push("any keys of the v2 API are lost".to_owned());
        }
        for moved in seen
            .cluster
            .sites
            .iter()
            .filter(|site| site.is_listed && site.is_configured_elsewhere())
        {
            let (old, new) =
                (moved.member.peer_urls.join(","), moved.configured_member().peer_urls.join(","));
            recovery.findings.push(format!("{} has moved from {old} to {new}", moved.name));
        }
        let raises = !self.cannot_raise.contains(&source);
        losses.extend((!raises).then(|| {
            "this version of etcd's tools cannot raise the revision, so restart all clients afterwards".to_owned()
        }));
        recovery.left_out =
            self.unfit.iter().filter(|(name, _)| *name != source).cloned().collect();
        let cut = self
            .evidence
            .iter()
            .flat_map(Evidence::listed)
            .filter(|it| it.cut_from.contains(&source));
        recovery.left_out.extend(
            cut.map(|it| (it.name.clone(), format!("its host cannot connect to {source}"))),
        );
        losses.extend(
            recovery
                .left_out
                .iter()
                .map(|(name, why)| format!("{name} is not added again ({why})")),
        );
        recovery.revision = if raises { self.revision } else { 0 };
        (recovery.source, recovery.lacks, recovery.losses) = (Some(source), lacks, losses);
        recovery.is_before_founding =
            is_controlled(seen, recovery.source.as_deref().unwrap_or_default());
        // What was prepared for an earlier choice is not used.
        (recovery.newest, recovery.work) = (self.logs.newest(), on_host::work_directory(seen.now));
        Ok(recovery.losses.join("; "))
    }

    fn advance(
        &mut self,
        context: &Context<'_>,
        mut event: Event,
        recovery: &mut Recovery,
    ) -> Result<String, Next> {
        let mut event = || std::mem::replace(&mut event, Event::Started);
        if recovery.has_begun {
            self.logs.read(context, event(), recovery)?;
            self.logs.confirm(context.seen, recovery)?;
            return Ok("no log has changed since the plan began".to_owned());
        }
        if self.evidence.is_none() {
            self.prove(context, event(), recovery)?;
        }
        if let (Some(evidence), false) = (&self.evidence, self.are_hashes_compared) {
            survivors::rule_out_unseen_data(evidence, recovery)?;
            self.hashes = survivors::compare_hashes(context, event(), evidence, recovery)?;
            self.are_hashes_compared = true;
        }
        if self.login.is_none() {
            let change = self.login.insert(login::compare(context, event(), recovery)?);
            recovery.root_password.clone_from(&change.root_password);
        }
        if self.tasks.is_none() {
            self.logs.read(context, event(), recovery)?;
        }
        self.examine(context, event(), recovery)?;
        self.decide(context.seen, recovery)
    }
}

impl Compare {
    pub fn new(shared: Shared) -> Self {
        Self { shared, found: Found::default() }
    }
}

impl Step for Compare {
    fn id(&self) -> StepId {
        StepId::Compare
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match self.shared.get().restoration {
            Some(_) => "compare the cluster with the backup".to_owned(),
            None => "compare the survivors".to_owned(),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let effect = match self.shared.get().restoration {
            Some(_) => "says which writes would be discarded",
            None => "says which has the newest data, and what would be lost",
        };
        self.shared.check(seen, Severity::Harmless, effect)
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn is_check(&self) -> bool {
        true
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let by_hand = ["# On each host, for members that do not respond:", "etcd-tui doctor DATA"];
        by_hand.into_iter().filter(|_| seen.cluster.sites.is_empty()).map(str::to_owned).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        if event == Event::Started {
            self.found = Found::default();
        }
        self.found
            .advance(context, event, &mut self.shared.0.lock())
            .map_or_else(|next| next, Next::Done)
    }

    fn writes(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::logs::Reading;
    use super::*;

    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    /// `d` is a learner.
    fn said(
        tips: [Option<(u64, u64)>; 4],
        wanted: Option<&str>,
        damaged: &str,
        is_confirmed: bool,
    ) -> Result<String, String> {
        let member = |name: &str| {
            (
                name.to_owned(),
                hosts::Member { name: name.into(), is_learner: name == "d", ..Default::default() },
            )
        };
        let recovery = Recovery {
            members: NAMES.map(member).into(),
            wanted: wanted.map(Into::into),
            ..Default::default()
        };
        let log = |(term, index)| hosts::LogEnd {
            tip: etcd_log::Tip::new(term, index),
            commit: 0,
            checksum: None,
        };
        let reading = |(name, tip): (&str, Option<_>)| Reading {
            name: name.into(),
            log: tip.map(log).ok_or("gone".into()),
            is_present: true,
        };
        let logs = Logs(NAMES.into_iter().zip(tips).map(reading).collect());
        let found = Found {
            logs,
            unsound: vec![(damaged.into(), "it is damaged".into())],
            ..Found::default()
        };
        Ok(found.lost_writes(
            &recovery,
            &found.choose(&recovery).map_err(|error| error.to_string())?,
            is_confirmed,
        ))
    }

    #[test]
    fn the_sound_voter_with_the_newest_log_is_chosen_and_the_loss_is_named() {
        let tips = [Some((2, 90)), Some((3, 80)), None, Some((3, 70))];
        assert_eq!(
            said(tips, None, "", true).unwrap(),
            "writes that reached only c will be lost: b has the newest data"
        );
        assert!(said(tips, Some("a"), "", true).unwrap().contains("will be lost"));
        assert!(said(tips, None, "b", true).unwrap().ends_with("the data of a is used"));
        assert!(["b", "c", "d"].iter().all(|name| said(tips, Some(name), "b", true).is_err()));
        let ahead = [Some((3, 80)), None, None, Some((3, 83))];
        assert!(
            said(ahead, None, "", true).unwrap().starts_with("at least 3 log entries"),
            "a learner is not chosen"
        );
        assert!(said([None; 4], None, "", true).unwrap_err().contains("snapshot"));
    }

    #[test]
    fn among_equal_logs_an_examined_database_is_preferred_and_the_other_is_called_unknown() {
        let member =
            |name: &str| (name.to_owned(), Member { name: name.into(), ..Member::default() });
        let recovery = Recovery { members: ["a", "b"].map(member).into(), ..Recovery::default() };
        let log = hosts::LogEnd { tip: etcd_log::Tip::new(2, 9), commit: 9, checksum: None };
        let reading =
            |name: &str| Reading { name: name.into(), log: Ok(log.clone()), is_present: true };
        let unexamined = vec![("a".into(), "etcdutl was killed".into())];
        let found =
            Found { logs: Logs(["a", "b"].map(reading).into()), unexamined, ..Found::default() };
        assert_eq!(found.choose(&recovery).unwrap().0, "b");
        assert!(found.findings()[0].ends_with("could not be examined"));
    }

    #[test]
    fn only_the_user_chooses_a_member_with_the_alarm_corrupt() {
        let member =
            |name: &str| (name.to_owned(), Member { name: name.into(), ..Member::default() });
        let log = hosts::LogEnd { tip: etcd_log::Tip::new(2, 9), commit: 9, checksum: None };
        let reading =
            |name: &&str| Reading { name: (*name).into(), log: Ok(log.clone()), is_present: true };
        let found = |survivors: &[&str]| Found {
            logs: Logs(survivors.iter().map(reading).collect()),
            alarmed: vec!["a".into()],
            ..Found::default()
        };
        let recovery = |wanted: Option<&str>| Recovery {
            members: ["a", "b"].map(member).into(),
            wanted: wanted.map(Into::into),
            ..Recovery::default()
        };
        let (both, alone) = (found(&["a", "b"]), found(&["a"]));
        assert_eq!(both.choose(&recovery(None)).unwrap().0, "b");
        assert!(both.doubt_from_alarm("b").unwrap().contains("if it was the leader"));
        assert!(matches!(alone.choose(&recovery(None)), Err(NoSource::OnlyAlarmed(_))));
        assert_eq!(alone.choose(&recovery(Some("a"))).unwrap().0, "a");
        assert!(alone.doubt_from_alarm("a").unwrap().contains("because it has the alarm"));
    }

    #[test]
    fn a_higher_term_does_not_win_against_committed_entries() {
        let member =
            |name: &str| (name.to_owned(), Member { name: name.into(), ..Member::default() });
        let reading = |name: &str, term, index, commit| {
            let log =
                hosts::LogEnd { tip: etcd_log::Tip::new(term, index), commit, checksum: Some(1) };
            Reading { name: name.into(), log: Ok(log), is_present: true }
        };
        for (commit, wanted, chosen) in
            [(20, None, Some("b")), (900, None, None), (900, Some("a"), Some("a"))]
        {
            let recovery = Recovery {
                members: ["a", "b"].map(member).into(),
                wanted: wanted.map(Into::into),
                ..Recovery::default()
            };
            let found = Found {
                logs: Logs(vec![reading("a", 2, 900, commit), reading("b", 5, 30, 30)]),
                ..Found::default()
            };
            assert_eq!(found.choose(&recovery).ok().map(|(name, _)| name).as_deref(), chosen);
        }
    }

    #[test]
    fn a_remembered_member_list_promises_nothing() {
        let tips = [90, 90, 90, 80].map(|index| Some((2, index)));
        assert!(said(tips, None, "", true).unwrap().starts_with("no acknowledged write is lost"));
        let doubt = said(tips, None, "", false).unwrap();
        assert!(doubt.starts_with("a member that could not be read may"));
        assert!(doubt.ends_with("of a, b, c, d"));
    }
}
