//! Compares the data of all members: the hash of all keys at one revision.

use crate::cluster::quorum::{Consequence, Severity};
use crate::level::Level;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::Situation;
use crate::plans::step::{Check, Context, Event, Next, Plan, Step, StepId};
use client::Failure;
use std::collections::VecDeque;

#[derive(Debug)]
pub struct CompareHashes;

impl Plan for CompareHashes {
    fn is_verified(&self) -> bool {
        false
    }

    fn title(&self, seen: &Situation<'_>) -> String {
        format!("Compare the members of {}", seen.title)
    }

    fn facts(&self, _seen: &Situation<'_>) -> Vec<(Level, String)> {
        let text = "Every member computes a hash of all keys at the same revision. Equal hashes mean \
                    equal data.";
        vec![(Level::Text, text.to_owned())]
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        vec![Box::new(Hashes::default())]
    }
}

/// What a member answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberHash {
    pub name: String,
    /// The hash, and the revision up to which the member has compacted: that is part of the hash.
    pub hash: Result<(u32, i64), String>,
}

impl MemberHash {
    pub fn of(name: String, answer: Result<Answer, Failure>) -> Self {
        let hash = match answer {
            Ok(Answer::Hash { hash, compacted }) => Ok((hash, compacted)),
            Ok(_) => Err("its response cannot be read".to_owned()),
            Err(failure) => Err(failure.text),
        };
        Self { name, hash }
    }
}

/// Whether the members have the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sameness {
    Same,
    Different,
    Unknown,
}

#[derive(Debug, Default)]
struct Hashes {
    revision: i64,
    left: VecDeque<(String, Option<String>)>,
    answers: Vec<MemberHash>,
}

impl Hashes {
    fn ask(&mut self) -> Next {
        while let Some((name, endpoint)) = self.left.front().cloned() {
            if let Some(endpoint) = endpoint {
                let request = Maintenance::HashKv { endpoint, revision: self.revision };
                let text = format!("{name} computes its hash");
                return Next::Ask(request, text);
            }
            self.take(Err(Failure::local("it does not respond")));
        }
        match sameness(&self.answers, self.revision) {
            (Sameness::Same, text) => Next::Done(text),
            (_, text) => Next::Failed(text),
        }
    }

    fn take(&mut self, answer: Result<Answer, Failure>) {
        if let Some((name, _)) = self.left.pop_front() {
            self.answers.push(MemberHash::of(name, answer));
        }
    }
}

/// Which member differs from most others.
pub fn sameness(answers: &[MemberHash], revision: i64) -> (Sameness, String) {
    let known: Vec<(&str, (u32, i64))> =
        answers.iter().filter_map(|it| Some((it.name.as_str(), *it.hash.as_ref().ok()?))).collect();
    let silent = answers.iter().filter_map(|it| Some((it.name.as_str(), it.hash.as_ref().err()?)));
    let unknown: String = silent.map(|(name, why)| format!("; {name} is unknown: {why}")).collect();
    let votes = |hash: (u32, i64)| known.iter().filter(|(_, it)| *it == hash).count();
    let Some(common) = known.iter().map(|(_, hash)| *hash).max_by_key(|hash| votes(*hash)) else {
        let why = answers.iter().find_map(|it| it.hash.as_ref().err()).map_or("", String::as_str);
        return (Sameness::Unknown, format!("no member has responded with a hash: {why}"));
    };
    // A member that began with a snapshot may report another compaction for the same keys.
    let are_equal = known.iter().all(|(_, (hash, _))| *hash == common.0);
    if !are_equal && known.iter().any(|(_, (_, compacted))| *compacted != common.1) {
        let text = "the members have not compacted to the same revision: try again soon";
        return (Sameness::Unknown, format!("{text}{unknown}"));
    }
    let names = |equal: bool| -> Vec<&str> {
        known.iter().filter(|(_, it)| (it.0 == common.0) == equal).map(|(name, _)| *name).collect()
    };
    let (same, different) = (names(true), names(false));
    let at = text::number(revision.max(0) as u64);
    if different.is_empty() {
        let text = match same.len() {
            1 => format!("only {} has responded: nothing to compare with", same[0]),
            _ => format!("{} have the same data at revision {at}", same.join(", ")),
        };
        return match unknown.is_empty() {
            true => (Sameness::Same, text),
            false => (Sameness::Unknown, format!("{text}{unknown}")),
        };
    }
    let text = match same.len() > different.len() {
        true => format!(
            "{} differs from {} at revision {at}: replace it if the others have the right data",
            different.join(", "),
            same.join(", ")
        ),
        false => format!(
            "{} and {} differ at revision {at}, and no majority shows which is right",
            same.join(", "),
            different.join(", ")
        ),
    };
    (Sameness::Different, format!("{text}{unknown}"))
}

impl Step for Hashes {
    fn id(&self) -> StepId {
        StepId::CompareHashes
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "compare the hashes of all members".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if seen.cluster.revision().is_none() {
            return Check::Blocked("no member responds".to_owned());
        }
        let text = "each member in turn reads its whole database, and is slower meanwhile";
        Check::Ready(Consequence::new(Severity::Harmless, text))
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let revision = seen.cluster.revision().unwrap_or(0);
        vec![format!("etcdctl endpoint hashkv --cluster --rev {revision}")]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            Event::Started => {
                let cluster = &context.seen.cluster;
                // All members have applied what the slowest has.
                self.revision = cluster.answers().map(|it| it.revision).min().unwrap_or(0);
                let rows = cluster.rows().into_iter().filter(|row| row.id.is_some());
                let member = |row: crate::cluster::member_row::MemberRow| {
                    let endpoint = row.endpoint.clone().filter(|_| row.healthy());
                    (row.name, endpoint)
                };
                self.left = rows.map(member).collect();
                self.answers.clear();
                self.ask()
            }
            Event::Answered(Err(failure)) if failure.kind == client::FailureKind::Learner => {
                self.left.pop_front();
                self.ask()
            }
            Event::Answered(answer) => {
                self.take(answer);
                self.ask()
            }
            Event::Polled => Next::Wait(match self.left.front() {
                Some((name, _)) => format!("{name} computes its hash"),
                None => String::new(),
            }),
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(hashes: &[Option<u32>]) -> Vec<MemberHash> {
        let answer = |(index, hash): (usize, &Option<u32>)| MemberHash {
            name: format!("n{}", index + 1),
            hash: hash.map(|hash| (hash, 5)).ok_or_else(|| "no answer".to_owned()),
        };
        hashes.iter().enumerate().map(answer).collect()
    }

    #[test]
    fn another_compaction_explains_only_another_hash() {
        for (hash, expected) in [(1, Sameness::Same), (2, Sameness::Unknown)] {
            let mut all = answers(&[Some(1); 3]);
            all[2].hash = Ok((hash, -1));
            assert_eq!(sameness(&all, 9).0, expected);
        }
    }

    #[test]
    fn the_member_that_differs_is_named_and_silence_is_no_agreement() {
        let (a, b) = (Some(1), Some(2));
        for (hashes, expected) in [
            (vec![a, a, a], "n1, n2, n3 have the same data"),
            (vec![a, b, a], "n2 differs from n1, n3"),
            (vec![a, b], "no majority"),
            (vec![a, a, None], "n3 is unknown: no answer"),
            (vec![a, None, None], "nothing to compare with"),
            (vec![None, None], "no member has responded"),
        ] {
            let complete = hashes == [a, a, a];
            let (text, done) = match sameness(&answers(&hashes), 9) {
                (Sameness::Same, text) => (text, true),
                (_, text) => (text, false),
            };
            assert!(text.contains(expected), "{hashes:?}: {text}");
            assert_eq!(done, complete, "{text}");
        }
    }
}
