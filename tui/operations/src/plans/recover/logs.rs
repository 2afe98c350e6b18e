//! Reads where the logs of the old members end, and finds out whether a recovery still holds.
//!
//! Invariant: a recovery is given up if a log has grown or was replaced since the comparison.

use etcd_log::Tip;
use hosts::{LogEnd, Outcome, Task};

use super::{has_new_data, is_controlled, is_founded};
use crate::cluster::saved_plan::{LogMark, Recovery};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::step::{Context, Event, Next, Situation};

#[derive(Clone, Debug)]
pub struct Reading {
    pub name: String,
    /// Its log, or why that is of no use.
    pub log: Result<LogEnd, String>,
    /// Whether its host has shown data.
    pub is_present: bool,
}

#[derive(Debug, Default)]
pub struct Logs(pub Vec<Reading>);

/// What is known of a member's log without reading it. `None` if its host is to be asked.
fn unasked(
    seen: &Situation<'_>,
    recovery: &Recovery,
    name: &str,
) -> Option<Result<LogEnd, String>> {
    if has_new_data(seen, recovery, name) {
        if recovery.cluster == 0 && !recovery.has_begun && !recovery.is_new_host(name) {
            return Some(Err(
                "its data has appeared during the comparison, so run this again".to_owned()
            ));
        }
        return Some(Err("it has the data of another cluster".to_owned()));
    }
    if recovery.has_never_started(name) {
        return Some(Err("it has never started".to_owned()));
    }
    // Status shows only how far a member knows its log to be committed.
    let status = seen.cluster.row(name).filter(|row| row.healthy()).and_then(|row| row.status);
    let committed = |term, commit| LogEnd { tip: Tip::new(term, commit), commit, checksum: None };
    if !recovery.members.iter().any(|(name, _)| is_controlled(seen, name)) {
        return Some(
            status
                .map(|it| committed(0, it.commit_index))
                .ok_or_else(|| "it does not respond".to_owned()),
        );
    }
    let site = seen.cluster.site(name).filter(|site| site.seen.is_some())?;
    // The log of our own node cannot be read while that runs.
    let status =
        status.filter(|_| site.process.is_some() && site.data.is_some_and(|ids| ids.is_ours));
    let is_gone = site.data.is_none().then(|| "its data is gone".to_owned());
    site.rebuild_refusal()
        .or(is_gone)
        .map(Err)
        .or(status.map(|it| Ok(committed(it.term, it.commit_index))))
}

impl Logs {
    /// Succeeds when all are read, which happens at the same time. `Started` begins again.
    pub fn read(
        &mut self,
        context: &Context<'_>,
        event: Event,
        recovery: &Recovery,
    ) -> Result<(), Next> {
        let doing = "reading the members' logs".to_owned();
        match event {
            Event::Started => self.0.clear(),
            Event::Polled if context.awaiting => return Err(Next::Wait(doing)),
            Event::Answered(Ok(Answer::All(answers))) => {
                for (name, answer) in self.unread(recovery).into_iter().zip(answers) {
                    let log = match on_host::ask(
                        context,
                        Event::Answered(answer),
                        name,
                        Task::ReadLog,
                        &doing,
                    ) {
                        Ok(Outcome::Log(log)) => Ok(log),
                        Ok(_) => Err("its log cannot be read".to_owned()),
                        Err(Next::Failed(why)) => Err(why),
                        Err(next) => return Err(next),
                    };
                    self.add(context.seen, name, log);
                }
            }
            Event::Polled | Event::Answered(_) => {}
        }
        let mut requests = Vec::new();
        for name in self.unread(recovery) {
            match unasked(context.seen, recovery, name) {
                Some(log) => self.add(context.seen, name, log),
                None => requests.push(Maintenance::Host(name.clone(), Task::ReadLog)),
            }
        }
        if !requests.is_empty() {
            return Err(Next::Ask(Maintenance::All(requests), doing));
        }
        self.0.sort_by_key(|reading| {
            recovery.members.iter().position(|(name, _)| *name == reading.name)
        });
        Ok(())
    }

    fn unread<'a>(&self, recovery: &'a Recovery) -> Vec<&'a String> {
        let names = recovery.members.iter().map(|(name, _)| name);
        names.filter(|name| self.0.iter().all(|reading| reading.name != **name)).collect()
    }

    fn add(&mut self, seen: &Situation<'_>, name: &str, log: Result<LogEnd, String>) {
        let is_present = seen.cluster.site(name).is_some_and(|site| site.data.is_some());
        self.0.push(Reading { name: name.to_owned(), log, is_present });
    }

    fn ends(&self) -> impl Iterator<Item = (&str, &LogEnd)> {
        self.0.iter().filter_map(|it| Some((it.name.as_str(), it.log.as_ref().ok()?)))
    }

    /// Term and index of the newest log.
    pub fn newest(&self) -> Option<(u64, u64)> {
        self.ends().map(|(_, log)| (log.tip.term, log.tip.index)).max()
    }

    /// The members whose logs were read, the newest first, each with the entries that it lacks.
    pub fn ranked(&self) -> Vec<(&str, u64)> {
        let (names, tips): (Vec<&str>, Vec<Tip>) =
            self.ends().map(|(name, log)| (name, log.tip.clone())).unzip();
        etcd_log::rank(&tips).iter().map(|it| (names[it.copy], it.lacks)).collect()
    }

    /// The members of each history, the one with the longest log first; empty if there is only one.
    pub fn histories(&self) -> Vec<Vec<&str>> {
        // Without a checksum, only the committed part of the log may be known.
        let newest = self
            .ends()
            .filter(|(_, log)| log.checksum.is_some())
            .map(|(_, log)| (log.tip.term, log.tip.index))
            .max();
        let contradicts = |one: &LogEnd, other: &LogEnd| {
            one.checksum.is_some()
                && Some((one.tip.term, one.tip.index)) == newest
                && one.tip.contradicts(&other.tip, other.commit)
                || one.tip.contradicts(&other.tip, 0)
        };
        let mut ends = Vec::from_iter(self.ends());
        ends.sort_by_key(|(_, log)| std::cmp::Reverse(log.tip.index));
        let mut groups: Vec<Vec<(&str, &LogEnd)>> = Vec::new();
        for (name, log) in ends {
            match groups.iter_mut().find(|group| {
                group.iter().all(|(_, other)| !contradicts(log, other) && !contradicts(other, log))
            }) {
                Some(group) => group.push((name, log)),
                None => groups.push(vec![(name, log)]),
            }
        }
        if groups.len() < 2 {
            return Vec::new();
        }
        groups.iter().map(|group| group.iter().map(|(name, _)| *name).collect()).collect()
    }

    pub fn is_forked(&self) -> bool {
        !self.histories().is_empty()
    }

    /// The members whose logs do not show whether they have the history of this one.
    pub fn apart_from(&self, name: &str) -> Vec<String> {
        let Some((_, own)) = self.ends().find(|(own, _)| *own == name) else { return Vec::new() };
        self.ends()
            .filter(|(_, log)| log.tip.is_apart_from(&own.tip))
            .map(|(name, _)| name.to_owned())
            .collect()
    }

    pub fn marks(&self) -> Vec<(String, LogMark)> {
        let mark = |LogEnd { tip, commit, checksum }: &LogEnd| LogMark {
            term: tip.term,
            index: tip.index,
            commit: *commit,
            checksum: *checksum,
        };
        self.ends().map(|(name, log)| (name.to_owned(), mark(log))).collect()
    }

    /// The members whose logs do not continue those that were compared. A restore with the same flags
    /// gives a member its old ids, and a log that begins again.
    fn replaced(&self, recovery: &Recovery) -> Vec<&str> {
        let was_absent = |name: &str| {
            recovery.absent.as_ref().is_none_or(|all| all.iter().any(|own| own == name))
        };
        let is_replaced = |(name, log): &(&str, &LogEnd)| {
            let end = (log.tip.term, log.tip.index);
            let Some(marks) = &recovery.log_ends else {
                // Earlier releases have saved only the newest end, and what the source lacked of it.
                let is_source = recovery.source.as_deref() == Some(*name);
                return match recovery.newest {
                    Some(newest) if recovery.snapshot.is_some() => {
                        !was_absent(name) && self.newest() < Some(newest)
                    }
                    Some(newest) => is_source && log.tip.index + recovery.lacks < newest.1,
                    None => !was_absent(name),
                };
            };
            match marks.iter().find(|(own, _)| own == name) {
                Some((_, then)) if end == (then.term, then.index) => {
                    log.checksum.zip(then.checksum).is_some_and(|(now, then)| now != then)
                }
                // What a running member reports is only the committed part of its log.
                Some((_, then)) if then.checksum.is_none() => log.tip.index < then.commit,
                Some((_, then)) => end < (then.term, then.index) || log.tip.index < then.commit,
                None => !was_absent(name),
            }
        };
        self.ends().filter(is_replaced).map(|(name, _)| name).collect()
    }

    /// Why the comparison is outdated.
    fn news(&self, seen: &Situation<'_>, recovery: &Recovery) -> Option<String> {
        if recovery.expects_writes() {
            return None;
        }
        // Until the last stop, a leader without a quorum may append entries that it cannot commit.
        let is_frozen = recovery.is_frozen || recovery.absent.is_none();
        let has_grown = |name: &str, log: &LogEnd, then: (u64, u64)| match is_frozen {
            true => (log.tip.term, log.tip.index) > then,
            false => {
                log.tip.term > then.0 || log.commit > then.1.max(recovery.compared_commit(name))
            }
        };
        let grown = self
            .ends()
            .filter(|(name, log)| recovery.newest.is_some_and(|then| has_grown(name, log, then)));
        let names: Vec<&str> = grown.map(|(name, _)| name).collect();
        // A minority has only the writes whose loss was accepted, and the new cluster cannot be undone.
        let is_unseen = |name: &str| seen.cluster.site(name).is_none_or(|it| it.known().is_err());
        let is_accepted = is_founded(seen, recovery)
            && !recovery.may_be_majority(|name| names.contains(&name) || is_unseen(name));
        if !names.is_empty() && !is_accepted {
            return Some(format!(
                "the log of {} has grown since this plan began",
                names.join(" and ")
            ));
        }
        let replaced = self.replaced(recovery);
        let can_tell = recovery.log_ends.is_some() || !is_founded(seen, recovery);
        if !replaced.is_empty() && can_tell {
            return Some(format!(
                "the data of {} was restored or repaired since this plan began",
                replaced.join(" and ")
            ));
        }
        let absent = recovery.absent.as_ref().filter(|_| !is_founded(seen, recovery))?;
        // Without its host, the source may have the new data.
        seen.cluster.site(recovery.source.as_ref()?)?.data?;
        if let Some(it) = self.0.iter().find(|it| it.is_present && absent.contains(&it.name)) {
            return Some(format!("{} is back with data that was not compared", it.name));
        }
        let ranked = self.ranked();
        let (_, lacks) =
            ranked.iter().find(|(name, _)| recovery.source.as_deref() == Some(name))?;
        (*lacks > recovery.lacks && recovery.snapshot.is_none()).then(|| {
            format!(
                "the log of {0} is newer than this plan has assumed (--from {0} chooses it)",
                ranked[0].0
            )
        })
    }

    /// Gives the recovery up if the logs show that it is outdated.
    pub fn confirm(&self, seen: &Situation<'_>, recovery: &mut Recovery) -> Result<(), Next> {
        confirm_own_cluster(seen, recovery)?;
        let Some(news) = self.news(seen, recovery) else { return Ok(()) };
        let source = recovery.source.as_ref().and_then(|name| seen.cluster.site(name));
        if let Some(Err(why)) = source.map(hosts::Site::known) {
            return Err(Next::Failed(format!("{news}, and the new cluster may exist: {why}")));
        }
        let is_undoing = !is_founded(seen, recovery);
        let mut why = format!("{news}, so this plan is given up");
        if !is_undoing {
            why += &format!(
                ": save what the new cluster lacks, stop them, then add each with {}",
                advice::replace_remote("MEMBER", seen.title)
            );
        }
        give_up(recovery, is_undoing);
        Err(Next::Failed(why))
    }
}

fn give_up(recovery: &mut Recovery, is_undoing: bool) {
    let Recovery { members, wanted, snapshot, restoration, .. } = std::mem::take(recovery);
    *recovery =
        Recovery { members, wanted, snapshot, restoration, is_undoing, ..Recovery::default() };
}

/// Gives the recovery up if its source has a cluster that it has not made. The lock is free during a
/// prompt and between two runs.
pub fn confirm_own_cluster(seen: &Situation<'_>, recovery: &mut Recovery) -> Result<(), Next> {
    let Some(source) = recovery.source.clone() else { return Ok(()) };
    let stored = seen.cluster.site(&source).and_then(|site| site.data);
    // A recovery gives the member a new id.
    let has_old_id =
        stored.is_some_and(|ids| recovery.members.iter().any(|(_, old)| old.id == ids.member));
    if !is_founded(seen, recovery) || !recovery.is_before_founding && !has_old_id {
        return Ok(());
    }
    give_up(recovery, false);
    Err(Next::Failed(format!(
        "a restore or another recovery has already created a new cluster from {source}, so this plan is given up: finish the other plan, or `replace` the members that the new cluster lacks"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_of_two_histories_has_grown_only_if_it_has_changed() {
        let logs = |longer| {
            let reading = |(name, term, commit): (&str, u64, u64)| {
                let log = LogEnd { tip: Tip::new(term, commit), commit, checksum: Some(1) };
                Reading { name: name.into(), log: Ok(log), is_present: true }
            };
            Logs([("a", 2, longer), ("b", 5, 30)].map(reading).into())
        };
        let compared = logs(900);
        let recovery = Recovery {
            newest: compared.newest(),
            log_ends: Some(compared.marks()),
            absent: Some(Vec::new()),
            ..Recovery::default()
        };
        let seen = Situation {
            cluster: &Default::default(),
            now: Default::default(),
            title: "",
            write_refusal: None,
            with_certificate: false,
        };
        assert_eq!(compared.news(&seen, &recovery), None);
        assert!(logs(901).news(&seen, &recovery).is_some());
    }
}
