//! Finds the requests that may have caused a revision, and gives each revision one of them.
//!
//! # Invariant
//! A revision is compared only with the requests that name its value, key or lease, and once with all equal
//! requests. So an outage with many unknown outcomes does not make the check quadratic.

use std::collections::HashMap;

use crate::committed::Committed;
use crate::expect::expect;
use crate::record::{Event, History, KeyRange, Nanos, Outcome, Request, TxnOp};

/// What a request and the revision that it causes have in common.
#[derive(PartialEq, Eq, Hash)]
enum Trace<'a> {
    AcknowledgedAt(i64),
    Put { key: &'a str, value: &'a str },
    Delete(&'a str),
    DeleteRange,
    Revoke(i64),
}

fn traces_of(request: &Request) -> Vec<Trace<'_>> {
    fn of_delete(range: &KeyRange) -> Trace<'_> {
        if range.end.is_some() { Trace::DeleteRange } else { Trace::Delete(&range.key) }
    }
    match request {
        Request::Put(put) => vec![Trace::Put { key: &put.key, value: &put.value }],
        Request::Delete { range } => vec![of_delete(range)],
        Request::Revoke { lease } => vec![Trace::Revoke(*lease)],
        Request::Txn(txn) => {
            let operations = txn.success.iter().chain(&txn.failure);
            let traces = operations.filter_map(|operation| match operation {
                TxnOp::Put(put) => Some(Trace::Put { key: &put.key, value: &put.value }),
                TxnOp::Delete { range } => Some(of_delete(range)),
                TxnOp::Get { .. } => None,
            });
            traces.collect()
        }
        Request::Get(_) | Request::Grant { .. } | Request::KeepAlive { .. } => Vec::new(),
    }
}

/// Some operations of a history, indexed by what they would change.
pub struct Candidates<'a> {
    history: &'a History,
    committed: &'a Committed,
    /// Each group has the indexes of equal requests, in the order in which they were sent.
    groups: Vec<Vec<usize>>,
    by_trace: HashMap<Trace<'a>, Vec<usize>>,
}

impl<'a> Candidates<'a> {
    pub fn new(
        history: &'a History,
        committed: &'a Committed,
        is_candidate: impl Fn(usize) -> bool,
    ) -> Self {
        let mut indexes: Vec<usize> =
            (0..history.operations.len()).filter(|index| is_candidate(*index)).collect();
        indexes.sort_by_key(|index| history.operations[*index].invoked);
        let mut candidates =
            Self { history, committed, groups: Vec::new(), by_trace: HashMap::new() };
        let mut group_of = HashMap::new();
        for index in indexes {
            let operation = &history.operations[index];
            let revision = match &operation.outcome {
                Outcome::Ok(response) => Some(response.revision),
                Outcome::Refused(_) | Outcome::Unknown(_) => None,
            };
            let group =
                *group_of.entry((&operation.request, revision)).or_insert(candidates.groups.len());
            if group == candidates.groups.len() {
                candidates.groups.push(Vec::new());
                let traces = match revision {
                    Some(revision) => vec![Trace::AcknowledgedAt(revision)],
                    None => traces_of(&operation.request),
                };
                for trace in traces {
                    candidates.by_trace.entry(trace).or_default().push(group);
                }
            }
            candidates.groups[group].push(index);
        }
        candidates
    }

    /// The groups whose request would have made exactly the changes of this revision.
    fn fitting(&self, revision: i64) -> Vec<usize> {
        let events = self.committed.events_at(revision);
        let mut traces = vec![Trace::AcknowledgedAt(revision)];
        match events.iter().find(|event| matches!(event, Event::Put(_))).or(events.first()) {
            Some(Event::Put(pair)) => {
                traces.push(Trace::Put { key: &pair.key, value: &pair.value })
            }
            Some(Event::Delete { key, .. }) => {
                traces.extend([Trace::Delete(key), Trace::DeleteRange]);
                traces.extend(
                    self.committed.pair_at(key, revision - 1).map(|pair| Trace::Revoke(pair.lease)),
                );
            }
            None => {}
        }
        let fits = |group: &usize| {
            let request = &self.history.operations[self.groups[*group][0]].request;
            expect(request, self.committed, revision - 1, revision).is_exactly(events)
        };
        traces
            .iter()
            .filter_map(|trace| self.by_trace.get(trace))
            .flatten()
            .copied()
            .filter(fits)
            .collect()
    }

    /// The index of an operation that fits this revision, whenever it was sent.
    pub fn any(&self, revision: i64) -> Option<usize> {
        self.fitting(revision).first().map(|group| self.groups[*group][0])
    }

    /// Takes revisions with the times at which they were first seen. Gives as many as possible the index of an
    /// operation that was sent before, and no operation to two of them.
    pub fn assign(&self, revisions: &[(i64, Nanos)]) -> Vec<Option<usize>> {
        let choices_of = |&(revision, seen): &(i64, Nanos)| {
            let is_in_time = |index: &usize| self.history.operations[*index].invoked <= seen;
            let choice = |group: usize| Choice {
                group,
                count: self.groups[group].partition_point(is_in_time),
            };
            self.fitting(revision).into_iter().map(choice).collect()
        };
        let choices: Vec<Vec<Choice>> = revisions.iter().map(choices_of).collect();
        let mut causes = vec![None; revisions.len()];
        for (rows, group) in match_up(&choices, self.groups.len()).into_iter().zip(&self.groups) {
            for (row, index) in rows.into_iter().zip(group) {
                causes[row] = Some(*index);
            }
        }
        causes
    }
}

/// The first `count` operations of a group.
#[derive(Clone, Copy, Debug)]
struct Choice {
    group: usize,
    count: usize,
}

/// A maximum matching. Returns for each group the rows that have got its first operations.
fn match_up(choices: &[Vec<Choice>], groups: usize) -> Vec<Vec<usize>> {
    let mut matching =
        Matching { choices, holders: vec![Vec::new(); groups], exhausted: HashMap::new() };
    for row in 0..choices.len() {
        let mut tried = HashMap::new();
        if !matching.augment(row, &mut tried) {
            matching.exhausted.extend(tried);
        }
    }
    matching.holders
}

struct Matching<'a> {
    choices: &'a [Vec<Choice>],
    holders: Vec<Vec<usize>>,
    /// How many operations of each group a failed search has tried. No later search can free them.
    exhausted: HashMap<usize, usize>,
}

impl Matching<'_> {
    fn augment(&mut self, row: usize, tried: &mut HashMap<usize, usize>) -> bool {
        let choices = &self.choices[row];
        if let Some(free) =
            choices.iter().find(|choice| self.holders[choice.group].len() < choice.count)
        {
            self.holders[free.group].push(row);
            return true;
        }
        for &Choice { group, count } in choices {
            let first = tried.get(&group).or(self.exhausted.get(&group)).copied().unwrap_or(0);
            tried.insert(group, first.max(count));
            for place in first..count {
                if self.augment(self.holders[group][place], tried) {
                    self.holders[group][place] = row;
                    return true;
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn largest_by_brute_force(choices: &[Vec<Choice>], taken: u32) -> usize {
        let Some((first, rest)) = choices.split_first() else { return 0 };
        let bits = first
            .iter()
            .flat_map(|choice| (0..choice.count).map(|place| 1 << (4 * choice.group + place)));
        let with = bits
            .filter(|bit| taken & bit == 0)
            .map(|bit| 1 + largest_by_brute_force(rest, taken | bit));
        with.fold(largest_by_brute_force(rest, taken), usize::max)
    }

    proptest! {
        #[test]
        fn the_matching_is_valid_and_as_large_as_possible(
            choices in vec(vec((0..3usize, 0..4usize).prop_map(|(group, count)| Choice { group, count }), 1..3), 0..8)
        ) {
            let mut matched = std::collections::HashSet::new();
            for (group, rows) in match_up(&choices, 3).into_iter().enumerate() {
                for (place, row) in rows.into_iter().enumerate() {
                    prop_assert!(choices[row].iter().any(|choice| choice.group == group && place < choice.count));
                    prop_assert!(matched.insert(row));
                }
            }
            prop_assert_eq!(matched.len(), largest_by_brute_force(&choices, 0));
        }
    }
}
