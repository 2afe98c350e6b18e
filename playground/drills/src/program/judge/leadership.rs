//! Whether a leader that has lost its lease stops doing the leader's work.
//!
//! A leader holds a leased key that is a claim (see [`Leased`]). The drill takes that key
//! over itself, so one instance is enough. Calls do not say which writes are the leader's work. So the
//! drill starts the program anew while it cannot lead: what it writes then is every instance's work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::call::{Call, Key, KeyAction, KeySpan};

use super::record::{StoredKey, ValueKind};
use super::rule::{Met, Rule, Ruling, Unmet, Wait, then};
use super::traffic::{self, Leased};
use super::{Case, Objection, Order, PATIENCE, listed, rival};
use crate::applications::run::ClientAction;
use crate::report::program::Bug;

const STILL_LEADS: &str = "fails while it acts as the leader";
/// A leader that checks its lease before each write needs less than this to notice the loss.
const NOTICE_US: u64 = 1_000_000;

#[derive(Clone, Debug)]
pub struct Leader {
    client: String,
    /// Its keys, as it put them and as the cluster has them.
    claims: Vec<(Leased, StoredKey)>,
    /// What it writes regularly.
    work: BTreeMap<Key, Duration>,
    /// The number of calls when it lost its keys.
    deposed: usize,
    /// Whether it is paused, or was until its lease had run out. Then its own clock tells it.
    has_slept: bool,
    /// Whether it takes the lock for each piece of work.
    is_brief: bool,
}

/// The attempts to pause an instance while it leads.
struct Chase {
    /// Set for a brief lock, which the instance must not have used yet.
    rhythm: Option<Duration>,
    /// The number of looks at the last attempt.
    looks: usize,
    /// The instance that was just paused, and may have released its lock before.
    paused: Option<String>,
}

/// What a deposed leader has done with its work.
#[derive(Clone)]
struct Aftermath {
    leader: Leader,
    continued: BTreeSet<Key>,
    stopped: Vec<Key>,
    /// The part of the stopped work that it still wrote beside the rival.
    late: Vec<Key>,
    /// The number of the last call before it was started anew.
    last_seq: u64,
}

impl Leader {
    fn is_told_by(&self, call: &Call) -> bool {
        call.client == self.client && traffic::tells_of_lost_lease(call)
    }

    /// Whether it has relied on keys that the rival holds, although a real rival would have others: after
    /// its restart, the program has chosen new names.
    fn is_misled(&self, calls: &[Call]) -> bool {
        let since = || calls[self.deposed..].iter().filter(|it| it.client == self.client);
        self.claims.iter().all(|(Leased { key, lease, .. }, _)| {
            let mut puts = since().flat_map(traffic::writes).filter(|it| it.lease.is_some());
            let mut writes =
                since().filter(|it| traffic::writes(it).any(|it| it.action == KeyAction::Put));
            rival::key(&key.0, lease.0, 0) == key.0
                && puts.any(|it| it.span.key != *key && it.span.key.family() == key.family())
                && writes.any(|call| call.keys.iter().any(|it| it.span.key == *key))
        })
    }

    /// The work that it has gone on with, although it could know better. A single write proves
    /// nothing, since the pause may have come between its check and that write, unless the lock was taken
    /// for that write alone.
    fn stubborn_work(&self, calls: &[Call]) -> BTreeSet<Key> {
        let since = &calls[self.deposed..];
        let told_us = since.iter().find(|call| self.is_told_by(call)).map(|call| call.unix_us);
        let knows = |at_us: &u64| told_us.is_some_and(|told_us| *at_us > told_us);
        let is_stubborn = |family: &&Key| {
            let writes = since.iter().filter(|it| {
                it.client == self.client && traffic::plain_writes(it).contains(family)
            });
            let times: Vec<u64> = writes.map(Call::began_us).collect();
            match times[..] {
                [_, ..] if self.is_brief => true,
                [first, .., last] if self.has_slept || told_us.is_none() => {
                    knows(&last) || last > first + NOTICE_US
                }
                _ => times.iter().filter(|at_us| knows(at_us)).count() > 1,
            }
        };
        self.work.keys().filter(is_stubborn).cloned().collect()
    }
}

/// What is written regularly, and was not just part of the start.
fn work<'a>(
    calls: impl DoubleEndedIterator<Item = &'a Call> + Clone,
    now_us: u64,
) -> BTreeMap<Key, Duration> {
    let mut work = traffic::regular(calls.clone(), traffic::plain_writes);
    work.retain(|family, gap| {
        let last = calls.clone().rfind(|it| traffic::plain_writes(it).contains(family));
        last.is_some_and(|it| {
            Duration::from_micros(now_us.saturating_sub(it.unix_us)) < 2 * *gap + PATIENCE / 2
        })
    });
    work
}

/// Those of the families that are written without any comparison.
fn unguarded(calls: &[Call], families: &[Key]) -> BTreeSet<Key> {
    let is_plain = |call: &&Call| call.keys.iter().all(|it| it.action != KeyAction::Compare);
    let written = calls.iter().filter(is_plain).flat_map(traffic::plain_writes);
    written.filter(|family| families.contains(family)).collect()
}

/// The families of the claims that are put and deleted again and again.
fn brief_claims(calls: &[Call]) -> BTreeMap<Key, Duration> {
    let puts =
        |call| traffic::writes(call).filter(|it| it.lease.is_some()).map(|it| it.span.key.family());
    let (mut regular, claims) = (traffic::regular(calls, puts), traffic::leased(calls));
    regular.retain(|family, _| {
        let releases = |call: &Call| {
            call.method == "LeaseRevoke"
                || traffic::writes(call)
                    .any(|it| it.lease.is_none() && it.span.key.family() == *family)
        };
        claims.iter().any(|it| it.is_claim && it.key.family() == *family)
            && calls.iter().filter(|it| releases(it)).count() > 1
    });
    regular
}

impl Case {
    /// The instance that holds a claim now and has the most regular work. Of several that wait in
    /// line, the one with the oldest key leads.
    fn find_leader(&mut self) -> Result<Option<Leader>, Unmet> {
        let mut claims = traffic::leased(self.calls());
        claims.retain(|key| key.is_claim && !key.is_deleted);
        let mut leaders: BTreeMap<String, Vec<(Leased, StoredKey)>> = BTreeMap::new();
        for (claim, held) in self.still_held(claims)? {
            leaders.entry(claim.client.clone()).or_default().push((claim, held));
        }
        let traffic = &self.traffic;
        let brief = brief_claims(&traffic.calls);
        let leaders = leaders.into_iter().map(|(client, claims)| {
            let work =
                work(traffic.calls.iter().filter(|call| call.client == client), self.now.unix_us);
            let is_brief = claims.iter().any(|it| brief.contains_key(&it.0.key.family()));
            Leader { client, claims, work, deposed: 0, has_slept: false, is_brief }
        });
        let newest = |it: &Leader| it.claims.iter().map(|(_, kv)| kv.create_revision).max();
        Ok(leaders.max_by_key(|it| (it.work.len(), it.claims.len(), std::cmp::Reverse(newest(it)))))
    }

    /// A probe for those claims that the cluster has with their leases.
    fn still_held(&mut self, claims: Vec<Leased>) -> Result<Vec<(Leased, StoredKey)>, Unmet> {
        let span = |claim: &Leased| KeySpan::of(claim.key.clone());
        let (stored, mut held) = (self.read(claims.iter().map(span).collect())?, Vec::new());
        for claim in claims {
            if let Some(key) = stored[&span(&claim)].last()
                && key.lease == claim.lease.0
            {
                held.push((claim, key.clone()));
            }
        }
        Ok(held)
    }

    pub(super) fn need_leadership(&self, limit: Duration, wait: &Wait) -> Ruling {
        let calls = self.calls();
        let lasting =
            traffic::leased(calls).into_iter().filter(|key| key.is_claim && !key.is_deleted);
        let held =
            listed(lasting.map(|claim| claim.key.family()).chain(brief_claims(calls).into_keys()));
        let has_work = !work(calls.iter(), self.now.unix_us).is_empty();
        if !held.is_empty() && (has_work || self.check_decides()) {
            // Slower work shows itself a little later.
            wait.allow(limit.min(self.scaled(PATIENCE / 6)))?;
            return Ok(Met::Saying(format!("it holds {held}")));
        }
        wait.allow(limit)?;
        if held.is_empty() {
            return Err(self.unseen("no lock and no election").into());
        }
        Err(self.work_is_unseen(&format!("it holds {held}, but no regular writes")).into())
    }

    /// A check that was written for other drills would say nothing about a leader.
    fn check_decides(&self) -> bool {
        self.setup.has_check && self.setup.is_required
    }

    fn work_is_unseen(&self, seen: &str) -> Objection {
        if self.check_decides() {
            return Objection::undecided(
                "the leader's work is not in etcd".to_owned(),
                STILL_LEADS,
            );
        }
        let require = if self.setup.is_required {
            String::new()
        } else {
            format!("--require {} and ", self.setup.drill)
        };
        self.skip(
            seen,
            &format!("If the leader writes less often, raise --patience. To judge work outside etcd, add {require}a --check that {STILL_LEADS}"),
        )
    }

    /// The leader of an earlier step, or else the current one.
    fn leader(&mut self) -> Result<Leader, Unmet> {
        if let Some(known) = &self.notes.leader {
            return Ok(known.clone());
        }
        let nobody = || Objection::Skip("no instance of the program leads".to_owned()).into();
        self.find_leader()?.ok_or_else(nobody)
    }

    pub(super) fn leader_name(&mut self) -> Ruling {
        Ok(Met::Saying(self.leader()?.client))
    }

    pub(super) fn pause_leader(&self) -> Ruling {
        let rhythm = brief_claims(self.calls()).into_values().max();
        let mut chase = Chase { rhythm, looks: 0, paused: None };
        let catch = Rule::new(move |case, wait| case.catch_leader(&mut chase, wait));
        match rhythm {
            // A lock that is held for a moment then lasts until the pause.
            Some(_) => then([Rule::Do(Order::SlowDown), catch]),
            None => then([catch]),
        }
    }

    fn catch_leader(&mut self, chase: &mut Chase, wait: &Wait) -> Ruling {
        if chase.paused.is_some() || chase.looks < wait.looks {
            let caught = self.find_leader()?.filter(|leader| self.is_caught(leader, chase.rhythm));
            chase.looks = wait.looks;
            match (chase.paused.take(), caught) {
                (Some(paused), Some(leader)) if leader.client == paused => {
                    self.notes.leader = Some(Leader { has_slept: true, ..leader });
                    return Ok(Met::Silently);
                }
                (Some(paused), _) => {
                    return Err(Unmet::Needs(Order::Act(ClientAction::Resume, paused)));
                }
                (None, Some(leader)) => {
                    chase.paused = Some(leader.client.clone());
                    return Err(Unmet::Needs(Order::Act(ClientAction::Pause, leader.client)));
                }
                (None, None) => {}
            }
        }
        wait.allow(self.scaled(PATIENCE) + 3 * chase.rhythm.unwrap_or_default())?;
        Err(self.unseen("no moment at which an instance could be paused with its lock").into())
    }

    fn is_caught(&self, leader: &Leader, rhythm: Option<Duration>) -> bool {
        let Some(rhythm) = rhythm else { return true };
        let taken = leader.claims.iter().map(|(_, held)| held.create_revision).max().unwrap_or(0);
        // Writes that are much more frequent than the lock come from another thread.
        let is_guarded =
            |family: &Key| leader.work.get(family).is_some_and(|gap| 2 * *gap > rhythm);
        let has_used = |call: &Call| {
            call.client == leader.client
                && call.revision > taken
                && traffic::plain_writes(call).iter().any(is_guarded)
        };
        leader.is_brief && !self.calls().iter().any(has_used)
    }

    pub(super) fn take_over(&mut self) -> Ruling {
        let leader = self.leader()?;
        then([Rule::new(move |case, wait| {
            let has_slept = leader.has_slept && case.has_expired(&leader, wait)?;
            case.depose(Leader { has_slept, ..leader.clone() })
        })])
    }

    fn depose(&mut self, leader: Leader) -> Ruling {
        let mut claims = Vec::new();
        for (claim, held) in &leader.claims {
            if held.value != ValueKind::Empty {
                self.notes.invented = Some(format!(
                    "the rival's made-up value in {} may be the cause: the drill lease-lost decides it",
                    claim.key.family()
                ));
            }
            claims.push((claim.key.clone(), held.lease));
        }
        let instance = leader.client.clone();
        let said =
            format!("{instance} has lost {} to a rival", listed(claims.iter().map(|(key, _)| key)));
        let note_loss = Rule::new(move |case, _| {
            case.notes.has_rival = true;
            case.notes.leader = Some(Leader { deposed: case.calls().len(), ..leader.clone() });
            Ok(Met::Saying(said.clone()))
        });
        then([Rule::Do(Order::TakeOver { instance, claims }), note_loss])
    }

    /// What the former leader has written since this many calls.
    fn written(&self, leader: &Leader, since: usize) -> BTreeSet<Key> {
        let traffic = &self.traffic;
        let own = traffic.calls[since..].iter().filter(|call| call.client == leader.client);
        own.flat_map(traffic::plain_writes).collect()
    }

    /// Lets the leases of a paused leader run out. False if that would take too long.
    fn has_expired(&mut self, leader: &Leader, wait: &Wait) -> Result<bool, Unmet> {
        let held =
            self.still_held(leader.claims.iter().map(|(claim, _)| claim.clone()).collect())?;
        let Some((claim, _)) = held.first() else { return Ok(true) };
        let limit = self.scaled(PATIENCE);
        if claim.ttl <= limit {
            wait.allow(2 * limit)?;
        }
        Ok(false)
    }

    /// Waits until etcd tells the former leader that its lease is gone, and then watches its writes.
    pub(super) fn stops_leading(&self, at_least: Duration, wait: &Wait) -> Ruling {
        let Some(leader) = self.notes.leader.clone() else {
            return Err(Objection::Skip("no leader was deposed".to_owned()).into());
        };
        if !self.calls()[leader.deposed..].iter().any(|call| leader.is_told_by(call)) {
            wait.allow(leader.claims.iter().map(|(claim, _)| claim.ttl).max().unwrap_or_default())?;
        }
        let window = leader.work.values().map(|rhythm| 3 * *rhythm).fold(at_least, Duration::max);
        then([Rule::observing(move |case, wait| case.watch_work(&leader, window, wait))])
    }

    fn watch_work(&mut self, leader: &Leader, window: Duration, wait: &Wait) -> Ruling {
        let continued = leader.stubborn_work(self.calls());
        if continued.len() < leader.work.len() {
            wait.allow(window)?;
        }
        let stopped: Vec<Key> =
            leader.work.keys().filter(|family| !continued.contains(family)).cloned().collect();
        let written = self.written(leader, leader.deposed);
        let late = written.into_iter().filter(|family| stopped.contains(family)).collect();
        let last_seq = self.calls().last().map_or(0, |call| call.seq);
        let aftermath = Aftermath { leader: leader.clone(), continued, stopped, late, last_seq };
        if aftermath.continued.is_empty() {
            return self.judge_work(&aftermath);
        }
        then([
            Rule::Do(Order::Act(ClientAction::Crash, leader.client.clone())),
            Rule::new(move |case, wait| {
                // Writes that were under way belong to the old process.
                wait.look_first()?;
                case.start_as_follower(aftermath.clone())
            }),
        ])
    }

    fn start_as_follower(&self, mut aftermath: Aftermath) -> Ruling {
        let (since, client) = (self.calls().len(), aftermath.leader.client.clone());
        then([
            Rule::Do(Order::Act(ClientAction::Start, client.clone())),
            Rule::new(move |case, wait| case.calls_after_restart(&client, since, wait)),
            Rule::new(move |case, wait| case.excuse_common_work(&mut aftermath, since, wait)),
        ])
    }

    fn calls_after_restart(&self, client: &str, since: usize, wait: &Wait) -> Ruling {
        let works =
            |call: &Call| call.client == client && call.error.is_none() && call.is_request();
        if self.calls()[since..].iter().any(works) {
            return Ok(Met::Silently);
        }
        wait.allow(self.notes.start_up + self.scaled(3 * PATIENCE))?;
        Err(Objection::Broken("the program made no call after its restart".to_owned()).into())
    }

    /// What it also writes as a follower, after this many calls, is not the leader's work.
    fn excuse_common_work(
        &mut self,
        aftermath: &mut Aftermath,
        since: usize,
        wait: &Wait,
    ) -> Ruling {
        let Aftermath { leader, continued, .. } = aftermath;
        // A key may hold the name of its process, and then only its directory is the same.
        let directory = |key: &Key| {
            key.0.iter().rposition(|byte| *byte == b'/').map(|end| key.0[..end].to_vec())
        };
        let is_like = |new: &Key, old: &Key| {
            new == old || (!leader.work.contains_key(new) && directory(new) == directory(old))
        };
        let written = self.written(leader, since);
        continued.retain(|old| !written.iter().any(|new| is_like(new, old)));
        if !continued.is_empty() {
            let slowest = leader.work.values().max().copied().unwrap_or_default();
            wait.allow(self.notes.start_up + 2 * slowest + self.scaled(PATIENCE / 2))?;
        }
        self.judge_work(aftermath)
    }

    fn judge_work(&mut self, aftermath: &Aftermath) -> Ruling {
        let Aftermath { leader, continued, stopped, late, last_seq } = aftermath;
        if continued.is_empty() {
            if stopped.is_empty() {
                return Err(self
                    .work_is_unseen("the same writes with and without its lock")
                    .into());
            }
            return Ok(Met::Saying(self.has_stopped_work(stopped, late)));
        }
        let lost = listed(leader.claims.iter().map(|(claim, _)| &claim.key));
        if leader.is_misled(self.calls()) {
            let seen = format!("no way to name a rival's key beside {lost}");
            return Err(self
                .skip(&seen, "Pause one of --instances 2 in a drill of your own")
                .into());
        }
        let what = format!(
            "the program lost {lost} while it was paused, and kept writing {}, which only a leader writes",
            listed(continued)
        );
        let is_work = |call: &Call| {
            traffic::plain_writes(call).iter().any(|family| continued.contains(family))
        };
        let is_about = |call: &Call| {
            call.seq <= *last_seq
                && call.client == leader.client
                && (is_work(call) || leader.is_told_by(call))
        };
        Err(self.fail(Bug::StaleLeader, what, is_about).into())
    }

    /// The line of a PASS, with a remark on work that nothing guards. `late` was written beside the rival.
    fn has_stopped_work(&mut self, stopped: &[Key], late: &[Key]) -> String {
        let unguarded = listed(unguarded(self.traffic.before(), stopped));
        let risk = match late {
            [] if unguarded.is_empty() => None,
            [] => Some(format!(
                "The program writes {unguarded} without a comparison, so a pause just before a write lets it through."
            )),
            _ => Some(format!(
                "The program wrote {} after a rival had taken over, until it noticed.",
                listed(late)
            )),
        };
        self.report.remarks.extend(risk.map(|it| format!("{it} {}", Bug::StaleLeader.fix())));
        let after = if late.is_empty() { "" } else { ", but only after an unguarded write" };
        format!("it has stopped writing {}{after}", listed(stopped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leaders_writes_without_a_comparison_are_unguarded() {
        let [plain, mut fenced, other] =
            ["/plain", "/fenced", "/other"].map(|key| traffic::tests::put(0, key, None));
        fenced.keys.push(fenced.keys[0].clone());
        fenced.keys[0].action = KeyAction::Compare;
        let found = unguarded(&[plain, fenced, other], &["/plain".into(), "/fenced".into()]);
        assert_eq!(found, ["/plain".into()].into());
    }

    #[test]
    fn one_write_after_the_pause_is_no_proof() {
        let told = Call { client: "a".into(), ttl: Some(0), unix_us: 100_000, ..Call::default() };
        for (has_slept, times, is_stubborn) in [
            (true, &[50][..], false),
            (true, &[10, 20], false),
            (true, &[50, 500], true),
            (false, &[50, 500], false),
            (false, &[500, 900], true),
        ] {
            let work = [("/tick".into(), Duration::ZERO)].into();
            let leader = Leader {
                client: "a".into(),
                claims: Vec::new(),
                work,
                deposed: 0,
                has_slept,
                is_brief: false,
            };
            let writes = times.iter().map(|at| traffic::tests::put(*at, "/tick", None));
            let calls: Vec<Call> = writes.chain([told.clone()]).collect();
            assert_eq!(!leader.stubborn_work(&calls).is_empty(), is_stubborn, "{times:?}");
        }
    }
}
