//! The checks that the gate makes before it opens: on the hosts, of the members' hashes, and of this
//! machine's disk. Pure: it says which request is due, and takes its answer.
//!
//! Invariant: a result counts only under the lock under which it was found, and a check that could not
//! be made is reported as untested.

use std::mem::{Discriminant, discriminant};

use client::Failure;
use health::sides::Side;
use hosts::{Condition, Need, Outcome, Task};
use serde::Serialize;

use super::rules::{Intent, Judgement, Objection, Rule, copies};
use super::space::hashes::{MemberHash, Sameness, sameness};
use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::copies::Replica;
use crate::maintenance::{Answer, Evidence, Maintenance, Witness};

/// A compaction between the requests makes the hashes incomparable.
const HASH_ATTEMPTS: u32 = 3;

/// One result of the preflight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub rule: Rule,
    pub status: Status,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Passed,
    Warning,
    Failed,
}

#[derive(Debug, Default)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    pub fn report(&mut self, rule: Rule, status: Status, text: String) {
        let finding = Finding { rule, status, text };
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }

    fn passed(&mut self, text: String) {
        self.report(Rule::Preflight, Status::Passed, text);
    }

    fn warn(&mut self, text: String) {
        self.report(Rule::Preflight, Status::Warning, text);
    }
}

#[derive(Debug)]
enum Test {
    Host(String, Need),
    /// Each member with its endpoint.
    Hashes {
        members: Vec<(Voter, String)>,
        revision: i64,
    },
    Keys(Vec<Replica>),
    /// The data of this member, which does not serve.
    Stored(String),
    Saving,
}

#[derive(Clone, Debug)]
struct Voter {
    id: u64,
    name: String,
}

#[derive(Debug, Default)]
pub struct Preflight {
    due: Vec<Test>,
    checked: Vec<(String, Discriminant<Need>)>,
    /// The voters that were asked, each with its hash if that can be compared.
    hashes: Vec<(Voter, Option<u32>)>,
    hash_attempts: u32,
    /// `None` until the keys were compared.
    sides: Option<Vec<Side>>,
    stored: Vec<(String, Condition)>,
    /// Whether this plan removes a member itself, whose data it has judged before.
    has_removed: bool,
    saving: Option<Result<(), Failure>>,
}

impl Preflight {
    /// Chooses the tests that these intents need and that have no result yet. The first `next` intents
    /// begin when the gate opens.
    pub fn schedule(
        &mut self,
        intents: &[&Intent],
        next: usize,
        evidence: &Evidence,
        findings: &mut Findings,
    ) {
        self.due.clear();
        if copies_present_data(intents, evidence) {
            self.schedule_hashes(evidence, findings);
        }
        self.has_removed |= leaving(intents, evidence).next().is_some();
        let removes = intents.iter().any(|intent| matches!(intent, Intent::Remove(_)));
        if self.due.is_empty()
            && self.sides.is_none()
            && (removes || copies_present_data(intents, evidence))
        {
            self.schedule_keys(evidence);
        }
        for member in
            leaving(intents, evidence).filter(|member| member.is_voter() && !member.serves())
        {
            let has_data = member
                .host()
                .and_then(|site| site.data)
                .is_some_and(|ids| !ids.is_ours && ids.member == member.member.id);
            if has_data && self.stored.iter().all(|(name, _)| *name != member.name) {
                self.due.push(Test::Stored(member.name.clone()));
            }
        }
        for (index, intent) in intents.iter().enumerate() {
            let needs =
                intent.need(evidence, index < next).into_iter().chain(intent.trials(evidence));
            for (name, need) in needs.chain(intent.pod_checks(evidence)) {
                if !self.checked.contains(&(name.clone(), discriminant(&need))) {
                    self.due.push(Test::Host(name, need));
                }
            }
            if let Some(Witness { name, .. }) = intent.started_by_hand(evidence) {
                findings.warn(format!("the start of {name} is untested: you start it yourself"));
            }
        }
    }

    pub fn schedule_saving(&mut self) {
        if self.saving.is_none() {
            self.due.push(Test::Saving);
        }
    }

    /// Equal hashes at the lowest revision say nothing about the later ones.
    fn schedule_keys(&mut self, evidence: &Evidence) {
        let mut replicas = evidence.replicas();
        for replica in &mut replicas {
            replica.hash = self
                .hashes
                .iter()
                .find(|(voter, _)| voter.id == replica.id)
                .and_then(|(_, hash)| *hash);
        }
        let hashes = Vec::from_iter(replicas.iter().filter_map(|replica| replica.hash));
        if replicas.windows(2).any(|pair| pair[0].revision != pair[1].revision)
            || hashes.windows(2).any(|pair| pair[0] != pair[1])
        {
            self.due.push(Test::Keys(replicas));
        }
    }

    fn schedule_hashes(&mut self, evidence: &Evidence, findings: &mut Findings) {
        let serving = || evidence.voters().filter(|voter| voter.serves());
        let asked = |voter: &Witness| {
            Some((Voter { id: voter.member.id, name: voter.name.clone() }, voter.endpoint.clone()?))
        };
        let members: Vec<_> = serving().filter_map(asked).collect();
        let has_hash = |voter: &Voter| self.hashes.iter().any(|(known, _)| known.id == voter.id);
        if serving().count() < 2 || members.iter().all(|(voter, _)| has_hash(voter)) {
            return;
        }
        // All members have applied what the slowest one has.
        match serving().filter_map(|voter| Some(voter.status.as_ref()?.revision)).min() {
            Some(revision) if members.len() > 1 => {
                self.due.push(Test::Hashes { members, revision })
            }
            _ => findings.warn(
                "the members' hashes are untested: too few of them respond to this client"
                    .to_owned(),
            ),
        }
    }

    /// Hashes take long, and need no host. The tests of the hosts stay in turn, because they share disks and ports.
    fn runs_beside_hashes(&self) -> bool {
        matches!(self.due[..], [Test::Hashes { .. }, Test::Host(..) | Test::Stored(_), ..])
    }

    /// The next request, and what is shown until it is answered.
    pub fn request(&self) -> Option<(Maintenance, String)> {
        let (first, doing) = Self::request_of(self.due.first()?);
        if !self.runs_beside_hashes() {
            return Some((first, doing));
        }
        let others = self.due[1..].iter().map(|test| Self::request_of(test).0).collect();
        Some((
            Maintenance::All(vec![first, Maintenance::InTurn(others)]),
            format!("{doing}, and checking the hosts"),
        ))
    }

    fn request_of(test: &Test) -> (Maintenance, String) {
        match test {
            Test::Host(name, need) => (
                Maintenance::Host(name.clone(), Task::Check(need.clone())),
                format!("checking the host of {name}"),
            ),
            Test::Hashes { members, revision } => {
                let hash = |(_, endpoint): &(Voter, String)| Maintenance::HashKv {
                    endpoint: endpoint.clone(),
                    revision: *revision,
                };
                (
                    Maintenance::All(members.iter().map(hash).collect()),
                    "comparing the members' hashes".to_owned(),
                )
            }
            Test::Keys(replicas) => (
                Maintenance::CompareKeys(replicas.clone()),
                "comparing the members' keys".to_owned(),
            ),
            Test::Stored(name) => (
                Maintenance::Host(name.clone(), Task::ReadCondition { with_log: true }),
                format!("reading the data of {name}"),
            ),
            Test::Saving => (Maintenance::TestSaving, "saving the plan".to_owned()),
        }
    }

    /// Takes the answer to [`Self::request`].
    pub fn take(
        &mut self,
        answer: Result<Answer, Failure>,
        findings: &mut Findings,
    ) -> Result<(), Objection> {
        match answer {
            Ok(Answer::All(mut answers)) if self.runs_beside_hashes() => {
                if let Some(Ok(Answer::All(of_hosts))) = answers.pop() {
                    answers.extend(of_hosts);
                }
                answers.into_iter().try_for_each(|answer| self.take_one(answer, findings))
            }
            answer => self.take_one(answer, findings),
        }
    }

    fn take_one(
        &mut self,
        answer: Result<Answer, Failure>,
        findings: &mut Findings,
    ) -> Result<(), Objection> {
        let test = if self.due.is_empty() { None } else { Some(self.due.remove(0)) };
        match (test, answer) {
            (Some(Test::Keys(_)), Ok(Answer::Sides(sides))) => self.sides = Some(sides),
            (Some(Test::Stored(name)), Ok(Answer::Host(Outcome::Condition(condition)))) => {
                self.stored.push((name, condition))
            }
            (Some(Test::Stored(name)), _) => {
                findings.warn(format!("the data of {name} is untested: it cannot be read"));
                self.stored.push((name, Condition::default()));
            }
            (Some(Test::Saving), answer) => self.saving = Some(answer.map(drop)),
            (Some(Test::Hashes { members, revision }), Ok(Answer::All(answers))) => {
                self.take_hashes(members, answers, revision, findings);
            }
            (Some(Test::Host(name, need)), Ok(Answer::Host(Outcome::Checked { notes, .. }))) => {
                findings.passed(format!("{name} {}", proof(&need)));
                notes.iter().for_each(|note| findings.warn(format!("{name}: {note}")));
                self.checked.push((name, discriminant(&need)));
            }
            (Some(Test::Host(name, need)), Ok(Answer::Host(Outcome::Untested(why)))) => {
                findings.warn(format!("{} untested: {why}", subject(&name, &need)));
                self.checked.push((name, discriminant(&need)));
            }
            (test, Err(failure)) => {
                let text = match test {
                    Some(Test::Host(name, _)) => format!("{name}: {failure}"),
                    _ => failure.text,
                };
                let is_transient = failure.kind.is_temporary();
                return Err(Objection { rule: Rule::Preflight, text, is_transient });
            }
            (_, Ok(_)) => {
                return Err(Rule::Preflight.refuses("the response to a check cannot be read"));
            }
        }
        Ok(())
    }

    fn take_hashes(
        &mut self,
        members: Vec<(Voter, String)>,
        answers: Vec<Result<Answer, Failure>>,
        revision: i64,
        findings: &mut Findings,
    ) {
        let named = members.iter().zip(answers);
        let hashes: Vec<_> =
            named.map(|((voter, _), answer)| MemberHash::of(voter.name.clone(), answer)).collect();
        let (sameness, text) = sameness(&hashes, revision);
        self.hash_attempts += 1;
        match sameness {
            Sameness::Same => findings.passed(text),
            Sameness::Unknown if self.hash_attempts < HASH_ATTEMPTS => return,
            Sameness::Unknown => findings.warn(format!("the members' hashes are untested: {text}")),
            // The rule decides what follows from it.
            Sameness::Different => {}
        }
        let comparable = |found: MemberHash| match (sameness, found.hash) {
            (Sameness::Unknown, _) | (_, Err(_)) => None,
            (Sameness::Same | Sameness::Different, Ok((hash, _))) => Some(hash),
        };
        self.hash_attempts = 0;
        self.sides = None;
        self.hashes = members
            .into_iter()
            .map(|(voter, _)| voter)
            .zip(hashes.into_iter().map(comparable))
            .collect();
    }

    /// The voters whose data was compared, each with its id.
    fn copies(
        &self,
        sides: &[Side],
        intents: &[&Intent],
        evidence: &Evidence,
    ) -> Vec<(u64, copies::Copy)> {
        let leader = evidence.statuses().max_by_key(|status| (status.term, status.leader));
        let copy = |(voter, hash): &(Voter, Option<u32>)| {
            let side = sides.iter().position(|side| side.members.contains(&voter.name));
            let copy = copies::Copy {
                name: voter.name.clone(),
                hash: if sides.is_empty() { (*hash)? } else { side? as u32 },
                leads: leader.is_some_and(|status| status.leader == voter.id),
                is_leaving: intents.contains(&&Intent::Remove(voter.id))
                    || evidence.member(voter.id).is_none(),
            };
            Some((voter.id, copy))
        };
        self.hashes.iter().filter_map(copy).collect()
    }

    /// What follows from the results. The leader may have changed since the hashes were compared.
    pub fn judge(&self, intents: &[&Intent], evidence: &Evidence) -> Judgement {
        let sides = &mut self.sides.clone().unwrap_or_default();
        if evidence.doubt.is_some() {
            health::sides::distrust(sides);
        }
        let compared = self.copies(sides, intents, evidence);
        let all = Vec::from_iter(compared.iter().map(|(_, copy)| copy.clone()));
        if let Some(blamed) = evidence.voters().find(|voter| evidence.is_corrupt(voter.member.id)) {
            for member in leaving(intents, evidence) {
                if member.serves() && !evidence.is_corrupt(member.member.id) {
                    copies::beside_alarm(&all, &member.name, &blamed.name)?;
                }
            }
        }
        let leaving = Vec::from_iter(leaving(intents, evidence).map(|member| member.name.clone()));
        let mut risks = copies::discard(sides, &leaving);
        let committed = evidence
            .voters()
            .filter(|voter| voter.serves())
            .filter_map(|voter| Some(voter.status.as_ref()?.commit_index))
            .max();
        for (name, condition) in &self.stored {
            if leaving.contains(name) && condition.has_other_data(committed.unwrap_or(u64::MAX)) {
                risks.push(copies::discard_unread(name));
            }
        }
        for intent in intents {
            if let Intent::MoveAside(replacement) = intent
                && let Some(former) = evidence
                    .witnesses
                    .iter()
                    .find(|other| !other.is_listed && other.name == replacement.name)
                && let Some(text) = evidence.forced_out(former)
                && !self.has_removed
            {
                risks.push(Risk { kind: RiskKind::GivesUpDataOf(vec![former.name.clone()]), text });
            }
        }
        if copies_present_data(intents, evidence) {
            if evidence.has_quorum()
                && evidence.members.is_none()
                && evidence.statuses().count() == 0
            {
                return Err(Rule::Preflight.awaits("the members refuse this client, so their hashes cannot be compared: check its login"));
            }
            let is_removed = |id: u64| intents.contains(&&Intent::Remove(id));
            // etcd itself has found such a member to be the wrong one, unless a majority has its data.
            let is_condemned =
                |id| evidence.is_corrupt(id) && (is_removed(id) || evidence.member(id).is_none());
            let open = compared
                .into_iter()
                .filter(|(id, copy)| !is_condemned(*id) || copies::is_common(&all, copy));
            let dead = evidence.listed().map(|listed| listed.member.id).find(|id| is_removed(*id));
            let judged = copies::judge(&Vec::from_iter(open.map(|(_, copy)| copy)), dead);
            risks.extend(judged.map_err(|objection| copies::without_blame(objection, sides))?);
        }
        if let Some(Err(failure)) = &self.saving {
            risks.push(Risk { kind: RiskKind::NotSaved, text: failure.text.clone() });
        }
        Ok(risks)
    }
}

fn leaving<'a>(intents: &[&Intent], evidence: &'a Evidence) -> impl Iterator<Item = &'a Witness> {
    evidence.listed().filter(|member| intents.contains(&&Intent::Remove(member.member.id)))
}

/// A restore replaces the data before any is copied, perhaps because the members differ.
fn copies_present_data(intents: &[&Intent], evidence: &Evidence) -> bool {
    let restores = |intent: &&Intent| matches!(intent, Intent::Found(recovery) if recovery.restoration.is_some());
    !intents.iter().any(restores) && intents.iter().any(|intent| intent.copies_data(evidence))
}

/// What a passed check has shown of its member.
fn proof(need: &Need) -> &'static str {
    match need {
        Need::Start => "has the programs and the files for a start",
        Need::Defragment { .. } => "has free space for a copy of its database",
        Need::Rebuild { .. } => "has the tools and the free space for new data",
        Need::Upgrade { .. } => "can run the new version",
        Need::NewCluster { .. } => "has the tools and the free space for a new cluster",
        Need::TrialStart(_) => "has passed a trial start",
        Need::PeerConnections { .. } => "can open new connections with its peers",
    }
}

fn subject(name: &str, need: &Need) -> String {
    match need {
        Need::Start | Need::TrialStart(_) => format!("the start of {name} is"),
        Need::PeerConnections { .. } => format!("the peer certificates of {name} are"),
        Need::Defragment { .. }
        | Need::Rebuild { .. }
        | Need::Upgrade { .. }
        | Need::NewCluster { .. } => format!("the host of {name} is"),
    }
}
