//! Whether a leader that has lost its lease stops doing the leader's work.
//!
//! A leader holds a leased key that is a claim (see [`Leased`]). The drill takes that key
//! over itself, so one instance is enough. Calls do not say which writes are the leader's work. So the
//! drill starts the program anew while it cannot lead: what it writes then is every instance's work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::FailureKind;
use proto::etcdserverpb::{self as pb, kv_client::KvClient, lease_client::LeaseClient};
use proto::mvccpb::KeyValue;
use protocol::call::{Call, Key, KeyAction, KeySpan};
use protocol::{LinkFault, Request};

use super::traffic::{self, Leased};
use super::{Objection, PATIENCE, Program, Wait, listed, rival};
use crate::applications::run::ClientAction;
use crate::report::program::Bug;

/// Responses are delayed by this, so that a lock which is held for a moment lasts until the pause.
const SLOW_MOTION: LinkFault = LinkFault::Delay { ms: 300, jitter_ms: 0 };
const RIVAL_TTL: i64 = 3600;
const STILL_LEADS: &str = "fails while it acts as the leader";
/// A leader that checks its lease before each write needs less than this to notice the loss.
const NOTICE_US: u64 = 1_000_000;

#[derive(Clone, Debug)]
pub struct Leader {
    client: String,
    /// Its keys, as it put them and as the cluster has them.
    claims: Vec<(Leased, KeyValue)>,
    /// What it writes regularly.
    work: BTreeMap<Key, Duration>,
    /// The number of calls when it lost its keys.
    deposed: usize,
    /// Whether it is paused, or was until its lease had run out. Then its own clock tells it.
    has_slept: bool,
    /// Whether it takes the lock for each piece of work.
    is_brief: bool,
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
fn work<'a>(calls: impl DoubleEndedIterator<Item = &'a Call> + Clone) -> BTreeMap<Key, Duration> {
    let mut work = traffic::regular(calls.clone(), traffic::plain_writes);
    work.retain(|family, gap| {
        let last = calls.clone().rfind(|it| traffic::plain_writes(it).contains(family));
        last.is_some_and(|it| {
            Duration::from_micros(super::now_us().saturating_sub(it.unix_us))
                < 2 * *gap + PATIENCE / 2
        })
    });
    work
}

/// Those of the families that are written without any comparison.
fn unguarded(calls: &[Call], families: &[&Key]) -> BTreeSet<Key> {
    let is_plain = |call: &&Call| call.keys.iter().all(|it| it.action != KeyAction::Compare);
    let written = calls.iter().filter(is_plain).flat_map(traffic::plain_writes);
    written.filter(|it| families.contains(&it)).collect()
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

impl Program {
    /// The instance that holds a claim now and has the most regular work. Of several that wait in
    /// line, the one with the oldest key leads.
    async fn find_leader(&self) -> Result<Option<Leader>, Objection> {
        let claims = traffic::leased(&self.traffic.lock().calls);
        let mut leaders: BTreeMap<String, Vec<(Leased, KeyValue)>> = BTreeMap::new();
        for claim in claims.into_iter().filter(|it| it.is_claim && !it.is_deleted) {
            let held = self.read(&KeySpan::of(claim.key.clone())).await?.pop();
            if let Some(held) = held.filter(|kv| kv.lease == claim.lease.0) {
                leaders.entry(claim.client.clone()).or_default().push((claim, held));
            }
        }
        let traffic = self.traffic.lock();
        let brief = brief_claims(&traffic.calls);
        let leaders = leaders.into_iter().map(|(client, claims)| {
            let work = work(traffic.calls.iter().filter(|it| it.client == client));
            let is_brief = claims.iter().any(|it| brief.contains_key(&it.0.key.family()));
            Leader { client, claims, work, deposed: 0, has_slept: false, is_brief }
        });
        let newest = |it: &Leader| it.claims.iter().map(|(_, kv)| kv.create_revision).max();
        Ok(leaders.max_by_key(|it| (it.work.len(), it.claims.len(), std::cmp::Reverse(newest(it)))))
    }

    pub(super) async fn need_leadership(&self, limit: Duration) -> Result<String, Objection> {
        let mut wait = Wait::observing();
        loop {
            let (held, has_work) = {
                let calls = &self.traffic.lock().calls;
                let lasting =
                    traffic::leased(calls).into_iter().filter(|it| it.is_claim && !it.is_deleted);
                let held = lasting.map(|it| it.key.family()).chain(brief_claims(calls).into_keys());
                (listed(held), !work(calls.iter()).is_empty())
            };
            let is_testable = !held.is_empty() && (has_work || self.check_decides());
            // Slower work shows itself a little later.
            if self
                .goes_on(
                    &mut wait,
                    if is_testable { limit.min(self.scaled(PATIENCE / 6)) } else { limit },
                )
                .await?
            {
                continue;
            }
            return match is_testable {
                true => Ok(format!("it holds {held}")),
                false if held.is_empty() => Err(self.unseen("no lock and no election")),
                false => {
                    Err(self.work_is_unseen(&format!("it holds {held}, but no regular writes")))
                }
            };
        }
    }

    /// A check that was written for other drills would say nothing about a leader.
    fn check_decides(&self) -> bool {
        self.options.has_check && self.is_required()
    }

    fn work_is_unseen(&self, seen: &str) -> Objection {
        if self.check_decides() {
            return Objection::undecided(
                "the leader's work is not in etcd".to_owned(),
                STILL_LEADS,
            );
        }
        let require = if self.is_required() {
            String::new()
        } else {
            format!("--require {} and ", self.drill.id)
        };
        self.skip(
            seen,
            &format!("If the leader writes less often, raise --patience. To judge work outside etcd, add {require}a --check that {STILL_LEADS}"),
        )
    }

    pub(super) async fn leader_name(&self) -> Result<String, Objection> {
        let known = self.notes.lock().leader.as_ref().map(|it| it.client.clone());
        let now = if known.is_none() { self.find_leader().await? } else { None };
        known
            .or(now.map(|it| it.client))
            .ok_or_else(|| Objection::Skip("no instance of the program leads".to_owned()))
    }

    pub(super) async fn pause_leader(&self) -> Result<String, Objection> {
        let Some(rhythm) = brief_claims(&self.traffic.lock().calls).into_values().max() else {
            return self.catch_leader(None).await;
        };
        let to = self.instances.lock().names().join(",");
        let link = |fault| Request::Link { from: "all".to_owned(), to: to.clone(), fault };
        self.supervisor.perform(link(SLOW_MOTION)).await?;
        let said = self.catch_leader(Some(rhythm)).await;
        self.supervisor.perform(link(LinkFault::Ok)).await?;
        said
    }

    /// Pauses an instance while it leads. With the `rhythm` of a brief lock, it has not used that yet.
    async fn catch_leader(&self, rhythm: Option<Duration>) -> Result<String, Objection> {
        let is_caught = |leader: &Leader| {
            let traffic = self.traffic.lock();
            let taken = leader.claims.iter().map(|it| it.1.create_revision).max().unwrap_or(0);
            // Writes that are much more frequent than the lock come from another thread.
            let is_guarded =
                |family: &Key| leader.work.get(family).is_some_and(|gap| Some(2 * *gap) > rhythm);
            let has_used = |call: &Call| {
                call.client == leader.client
                    && call.revision > taken
                    && traffic::plain_writes(call).iter().any(is_guarded)
            };
            rhythm.is_none() || (leader.is_brief && !traffic.calls.iter().any(has_used))
        };
        let mut wait = Wait::new();
        while self
            .goes_on(&mut wait, self.scaled(PATIENCE) + 3 * rhythm.unwrap_or_default())
            .await?
        {
            let Some(Leader { client, .. }) = self.find_leader().await?.filter(is_caught) else {
                continue;
            };
            let said = self.instances.lock().act(ClientAction::Pause, &client)?;
            self.catch_up().await?;
            if let Some(leader) =
                self.find_leader().await?.filter(|it| it.client == client && is_caught(it))
            {
                self.notes.lock().leader = Some(Leader { has_slept: true, ..leader });
                return Ok(said);
            }
            self.instances.lock().act(ClientAction::Resume, &client)?;
        }
        Err(self.unseen("no moment at which an instance could be paused with its lock"))
    }

    pub(super) async fn take_over(&self) -> Result<String, Objection> {
        let known = self.notes.lock().leader.clone();
        let found = if known.is_none() { self.find_leader().await? } else { known };
        let mut leader =
            found.ok_or_else(|| Objection::Skip("no instance of the program leads".to_owned()))?;
        leader.has_slept = leader.has_slept && self.await_expiry(&leader).await?;
        let grant = pb::LeaseGrantRequest { ttl: RIVAL_TTL, id: 0 };
        let lease = self
            .ask(|wire| async move { LeaseClient::new(wire).lease_grant(grant).await })
            .await?
            .id;
        self.notes.lock().rival = Some(lease);
        for (claim, held) in &leader.claims {
            if !held.value.is_empty() {
                self.notes.lock().invented = Some(format!(
                    "the rival's made-up value in {} may be the cause: the drill lease-lost decides it",
                    claim.key.family()
                ));
            }
            let key = rival::key(&claim.key.0, held.lease, lease);
            let put = pb::PutRequest {
                key: key.clone().into(),
                value: rival::value(&held.value).into(),
                lease,
                ..Default::default()
            };
            self.revoke(held.lease).await?;
            // Another instance may be quicker, and is a rival too.
            let target_union = Some(pb::compare::TargetUnion::Version(0));
            let request = &pb::TxnRequest {
                compare: vec![pb::Compare { key: key.into(), target_union, ..Default::default() }],
                success: vec![pb::RequestOp {
                    request: Some(pb::request_op::Request::RequestPut(put)),
                }],
                failure: Vec::new(),
            };
            self.ask(|wire| async move { KvClient::new(wire).txn(request.clone()).await }).await?;
        }
        self.catch_up().await?;
        leader.deposed = self.traffic.lock().calls.len();
        self.instances.lock().allow_end(&leader.client);
        let said = format!(
            "{} has lost {} to a rival",
            leader.client,
            listed(leader.claims.iter().map(|it| &it.0.key))
        );
        self.notes.lock().leader = Some(leader);
        Ok(said)
    }

    pub(super) async fn revoke(&self, id: i64) -> Result<(), Objection> {
        let revoke = pb::LeaseRevokeRequest { id };
        match self
            .ask(|wire| async move { LeaseClient::new(wire).lease_revoke(revoke).await })
            .await
        {
            Err(failure) if failure.kind != FailureKind::NoSuchLease => Err(failure.into()),
            _ => Ok(()),
        }
    }

    /// What the former leader has written since this many calls.
    fn written(&self, leader: &Leader, since: usize) -> BTreeSet<Key> {
        let traffic = self.traffic.lock();
        let own = traffic.calls[since..].iter().filter(|call| call.client == leader.client);
        own.flat_map(traffic::plain_writes).collect()
    }

    /// Lets the leases of a paused leader run out. False if that would take too long.
    async fn await_expiry(&self, leader: &Leader) -> Result<bool, Objection> {
        let (mut wait, limit) = (Wait::new(), self.scaled(PATIENCE));
        for (claim, held) in &leader.claims {
            while self
                .read(&KeySpan::of(claim.key.clone()))
                .await?
                .iter()
                .any(|kv| kv.lease == held.lease)
            {
                if claim.ttl > limit || !self.goes_on(&mut wait, 2 * limit).await? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub(super) async fn stops_leading(&self, at_least: Duration) -> Result<String, Objection> {
        let leader = self.notes.lock().leader.clone();
        let leader = leader.ok_or_else(|| Objection::Skip("no leader was deposed".to_owned()))?;
        let (name, mut wait) = (&leader.client, Wait::new());
        let ttl = leader.claims.iter().map(|it| it.0.ttl).max().unwrap_or_default();
        let tells = |call: &Call| leader.is_told_by(call);
        let is_told = || self.traffic.lock().calls[leader.deposed..].iter().any(tells);
        while !is_told() && self.goes_on(&mut wait, ttl).await? {}
        let window = leader.work.values().map(|rhythm| 3 * *rhythm).fold(at_least, Duration::max);
        let (mut wait, suspects) =
            (Wait::observing(), || leader.stubborn_work(&self.traffic.lock().calls));
        while suspects().len() < leader.work.len() && self.goes_on(&mut wait, window).await? {}
        let mut continued = suspects();
        let stopped: Vec<&Key> = leader.work.keys().filter(|it| !continued.contains(it)).collect();
        let late: Vec<Key> = self
            .written(&leader, leader.deposed)
            .into_iter()
            .filter(|it| stopped.contains(&it))
            .collect();
        let restarted = self.traffic.lock().calls.last().map_or(0, |call| call.seq);
        if !continued.is_empty() {
            let common = self.work_of_a_follower(&leader, &continued).await?;
            continued.retain(|family| !common.contains(family));
        }
        if !continued.is_empty() {
            let lost = listed(leader.claims.iter().map(|it| &it.0.key));
            if leader.is_misled(&self.traffic.lock().calls) {
                let seen = format!("no way to name a rival's key beside {lost}");
                return Err(self.skip(&seen, "Pause one of --instances 2 in a drill of your own"));
            }
            let what = format!(
                "the program lost {lost} while it was paused, and kept writing {}, which only a leader writes",
                listed(&continued)
            );
            let is_work =
                |call: &Call| traffic::plain_writes(call).iter().any(|it| continued.contains(it));
            return Err(self.fail(Bug::StaleLeader, what, |call| {
                call.seq <= restarted && call.client == *name && (is_work(call) || tells(call))
            }));
        }
        if stopped.is_empty() {
            return Err(self.work_is_unseen("the same writes with and without its lock"));
        }
        Ok(self.has_stopped_work(&stopped, &late))
    }

    /// The line of a PASS, with a remark on work that nothing guards. `late` was written beside the rival.
    fn has_stopped_work(&self, stopped: &[&Key], late: &[Key]) -> String {
        let unguarded = listed(unguarded(self.traffic.lock().before(), stopped));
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
        self.report
            .lock()
            .remarks
            .extend(risk.map(|it| format!("{it} {}", Bug::StaleLeader.fix())));
        let after = if late.is_empty() { "" } else { ", but only after an unguarded write" };
        format!("it has stopped writing {}{after}", listed(stopped))
    }

    /// Starts the former leader anew, and returns those of the `suspects` that it writes then.
    async fn work_of_a_follower(
        &self,
        leader: &Leader,
        suspects: &BTreeSet<Key>,
    ) -> Result<BTreeSet<Key>, Objection> {
        self.instances.lock().act(ClientAction::Crash, &leader.client)?;
        // Writes that were under way belong to the old process.
        self.goes_on(&mut Wait::new(), PATIENCE).await?;
        let since = self.traffic.lock().calls.len();
        self.instances.lock().act(ClientAction::Start, &leader.client)?;
        let has_called = || {
            self.traffic.lock().calls[since..]
                .iter()
                .any(|it| it.client == leader.client && it.error.is_none() && it.is_request())
        };
        let (mut wait, slowest) =
            (Wait::new(), leader.work.values().max().copied().unwrap_or_default());
        while !has_called() {
            if !self.goes_on(&mut wait, self.start_up() + self.scaled(3 * PATIENCE)).await? {
                return Err(Objection::Broken(
                    "the program made no call after its restart".to_owned(),
                ));
            }
        }
        // A key may hold the name of its process, and then only its directory is the same.
        let directory = |key: &Key| {
            key.0.iter().rposition(|byte| *byte == b'/').map(|end| key.0[..end].to_vec())
        };
        let is_like = |new: &Key, old: &Key| {
            new == old || (!leader.work.contains_key(new) && directory(new) == directory(old))
        };
        let common = || {
            let written = self.written(leader, since);
            suspects
                .iter()
                .filter(|old| written.iter().any(|new| is_like(new, old)))
                .cloned()
                .collect::<BTreeSet<_>>()
        };
        let mut wait = Wait::new();
        while common() != *suspects
            && self
                .goes_on(&mut wait, self.start_up() + 2 * slowest + self.scaled(PATIENCE / 2))
                .await?
        {}
        Ok(common())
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
        let found = unguarded(&[plain, fenced, other], &[&"/plain".into(), &"/fenced".into()]);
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
