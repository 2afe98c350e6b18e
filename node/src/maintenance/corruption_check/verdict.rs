//! Decides from the members' hashes which members are corrupt. Pure.
//!
//! # Invariant
//! A member is named corrupt only if its hash covers the same revisions as the others', and only if
//! a majority of all members (voters and learners) agrees on a different hash. So no member is
//! named when too few answer.

use std::collections::BTreeMap;

use text::order::Order as _;

use crate::api::hash::MemberHash;

/// The result of comparing the hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All members answered with the same hash.
    Same,
    /// All comparable hashes are equal, but some members could not be compared.
    Incomplete,
    /// These members differ from the majority.
    Corrupt(Vec<u64>),
    /// The hashes differ and none has a majority.
    Undecided,
}

impl Verdict {
    /// Members to report in the CORRUPT alarm; 0 stands for an unknown member.
    pub fn alarm_members(&self) -> Vec<u64> {
        match self {
            Self::Same | Self::Incomplete => Vec::new(),
            Self::Corrupt(members) => members.clone(),
            Self::Undecided => vec![0],
        }
    }
}

/// Compares the hashes of one revision. `own` is the leader's; `members` is the size of the
/// cluster, including members that did not answer.
pub fn compare(own: MemberHash, others: &[MemberHash], members: usize) -> Verdict {
    let mut by_hash: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    by_hash.entry(own.hash).or_default().push(own.member);
    let mut compared = 1;
    for answer in others {
        // Compacted at another revision: the hash covers a different history.
        if answer.compact_revision != own.compact_revision {
            continue;
        }
        compared += 1;
        by_hash.entry(answer.hash).or_default().push(answer.member);
    }
    if by_hash.len() == 1 {
        return if compared >= members { Verdict::Same } else { Verdict::Incomplete };
    }
    let majority = members / 2 + 1;
    let Some(right) = by_hash.iter().find(|(_, who)| who.len() >= majority).map(|(hash, _)| *hash)
    else {
        return Verdict::Undecided;
    };
    let wrong = by_hash.into_iter().filter(|(hash, _)| *hash != right).flat_map(|(_, who)| who);
    let mut wrong: Vec<u64> = wrong.collect();
    wrong.order();
    Verdict::Corrupt(wrong)
}

/// Members that report a higher revision than the leader. The leader reads its own revisions after
/// their answers and linearizably, so these members have applied entries that were never committed.
pub fn ahead(revision: i64, compact_revision: i64, others: &[MemberHash]) -> Vec<u64> {
    let further = |answer: &&MemberHash| {
        answer.current_revision > revision || answer.compact_revision > compact_revision
    };
    others.iter().filter(further).map(|answer| answer.member).collect()
}

/// Members whose hash differs from that of a starting member. No majority is needed: the starting
/// member refuses to serve in any case.
pub fn differing(own: MemberHash, others: &[MemberHash]) -> Vec<u64> {
    let differs = |answer: &&MemberHash| {
        answer.compact_revision == own.compact_revision && answer.hash != own.hash
    };
    others.iter().filter(differs).map(|answer| answer.member).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn answer(member: u64, hash: u32) -> MemberHash {
        MemberHash { member, hash, compact_revision: 5, current_revision: 9 }
    }

    #[test]
    fn the_minority_is_corrupt_even_if_it_is_the_leader() {
        let others = [answer(2, 7), answer(3, 7)];
        assert_eq!(compare(answer(1, 7), &others, 3), Verdict::Same);
        assert_eq!(compare(answer(1, 8), &others, 3), Verdict::Corrupt(vec![1]));
        let others = [answer(2, 8), answer(3, 7)];
        assert_eq!(compare(answer(1, 7), &others, 3), Verdict::Corrupt(vec![2]));
    }

    #[test]
    fn without_a_majority_the_alarm_names_member_0() {
        assert_eq!(compare(answer(1, 7), &[answer(2, 8)], 2), Verdict::Undecided);
        let verdict = compare(answer(1, 7), &[answer(2, 8), answer(3, 9)], 3);
        assert_eq!(verdict.alarm_members(), [0]);
        // Two of five agree, one differs, two are silent.
        let verdict = compare(answer(1, 7), &[answer(2, 7), answer(3, 9)], 5);
        assert_eq!(verdict, Verdict::Undecided);
    }

    #[test]
    fn hashes_of_different_compactions_are_not_compared() {
        let behind = MemberHash { compact_revision: 4, ..answer(2, 8) };
        assert_eq!(compare(answer(1, 7), &[behind, answer(3, 7)], 3), Verdict::Incomplete);
        assert!(differing(answer(1, 7), &[behind]).is_empty());
        assert_eq!(differing(answer(1, 7), &[answer(2, 8), answer(3, 7)]), [2]);
        assert_eq!(compare(answer(1, 7), &[], 1), Verdict::Same);
    }

    #[test]
    fn members_ahead_of_the_leader_are_found() {
        let others = [answer(2, 7), MemberHash { current_revision: 10, ..answer(3, 7) }];
        assert_eq!(ahead(9, 5, &others), [3]);
        assert_eq!(ahead(10, 4, &others), [2, 3]);
        assert!(ahead(10, 5, &others).is_empty());
    }

    proptest! {
        /// Compares with a model that counts the equal hashes of each member.
        #[test]
        fn only_a_majority_names_a_corrupt_member(
            hashes in proptest::collection::vec((0..3u32, 0..4u8), 1..7),
        ) {
            let members = hashes.len();
            let answers: Vec<MemberHash> = hashes.iter().zip(1..)
                .filter(|((_, silent), id)| *silent != 0 || *id == 1)
                .map(|((hash, _), id)| answer(id, *hash)).collect();
            let verdict = compare(answers[0], &answers[1..], members);
            let says = |hash: u32| answers.iter().filter(|answer| answer.hash == hash).count();
            let distinct = answers.iter().any(|answer| answer.hash != answers[0].hash);
            let majority = answers.iter().find(|answer| 2 * says(answer.hash) > members);
            let expected = match (distinct, majority) {
                (false, _) if answers.len() == members => Verdict::Same,
                (false, _) => Verdict::Incomplete,
                (true, None) => Verdict::Undecided,
                (true, Some(right)) => Verdict::Corrupt(
                    answers.iter().filter(|answer| answer.hash != right.hash)
                        .map(|answer| answer.member).collect()),
            };
            prop_assert_eq!(verdict, expected);
        }
    }
}
