//! This member's pending proposals, and when it is safe to send them again.
//!
//! # The rule
//! A proposal is sent in a term: the leader appends it, or a follower asks the leader of that term
//! to append it (and that leader refuses in any other term). The terms of log entries never
//! decrease. So once an entry of a *later* term is committed and the proposal was not in the log
//! before it, the proposal can never get into the log. Then it is safe to send it again, and it
//! will be applied exactly once. This is how a write survives a change of leader without an error
//! for the client.
//!
//! Until then the outcome is unknown, and the proposal is not sent again.
//!
//! etcd sends nothing again. To show clients the same, [`Proposals::keep_to_first_term`] drops a
//! proposal instead of sending it in a second term, and its request runs into the time limit.
//!
//! # Proposal ids
//! A member recognizes its proposals in the log by member id and proposal id. Entries from before a
//! restart may still get committed. An id that is used twice would therefore answer the wrong
//! request, and mark the right one as done. So after each start the ids begin at a random position
//! among 2^63 ([`first_id`]). A clock would not do, because it can be set back; nor would a counter
//! in a file, because an old copy of the file can be restored.
//!
//! Pure: time is passed in as ticks.

use std::collections::BTreeMap;

use bytes::Bytes;

/// A command or membership change on its way into the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Unique among the proposals of this member.
    pub id: u64,
    /// The encoded command or member change.
    pub data: Bytes,
    /// Whether this is a change of the raft configuration instead of a command.
    pub member_change: bool,
}

/// The first proposal id after a start, from a random number. It is not 0, and leaves room for
/// every proposal that one process can make.
pub fn first_id(random: u64) -> u64 {
    (random >> 1).max(1)
}

struct Sent {
    proposal: Proposal,
    /// The term in which it was sent; 0 if not sent.
    term: u64,
    /// The term in which it was sent first.
    first_term: Option<u64>,
    deadline_tick: u64,
}

/// The pending proposals; see the module's documentation.
#[derive(Default)]
pub struct Proposals {
    proposals: BTreeMap<u64, Sent>,
    unsent: Vec<u64>,
    oldest_term: u64,
    tick: u64,
    keeps_to_first_term: bool,
}

impl Proposals {
    /// From now on, no proposal is sent in a second term.
    pub fn keep_to_first_term(&mut self) {
        self.keeps_to_first_term = true;
    }

    /// Adds a proposal. It is dropped after `ticks`.
    pub fn add(&mut self, proposal: Proposal, ticks: u64) {
        self.unsent.push(proposal.id);
        let sent = Sent { term: 0, first_term: None, deadline_tick: self.tick + ticks, proposal };
        self.proposals.insert(sent.proposal.id, sent);
    }

    /// Whether any proposal is ready to be sent.
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// The proposals to send in `term` now, in order of arrival. They count as sent.
    pub fn take_unsent(&mut self, term: u64) -> Vec<Proposal> {
        let ids = std::mem::take(&mut self.unsent);
        let mut out = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(sent) = self.proposals.get_mut(&id) else { continue };
            if *sent.first_term.get_or_insert(term) != term && self.keeps_to_first_term {
                self.proposals.remove(&id);
            } else {
                sent.term = term;
                out.push(sent.proposal.clone());
            }
        }
        if !out.is_empty() && (self.oldest_term == 0 || term < self.oldest_term) {
            self.oldest_term = term;
        }
        out
    }

    /// The proposal is certainly not in the log of `term`, so it may be sent again.
    pub fn not_appended(&mut self, id: u64, term: u64) {
        if let Some(sent) = self.proposals.get_mut(&id)
            && sent.term == term
            && term != 0
        {
            sent.term = 0;
            self.unsent.push(id);
        }
    }

    /// The entry with this proposal is committed.
    pub fn committed(&mut self, id: u64) {
        self.proposals.remove(&id);
    }

    /// An entry of `term` is committed. Proposals that were sent in an earlier term and are still
    /// pending cannot get into the log any more, and are sent again. Call after
    /// [`Proposals::committed`].
    pub fn entry_of_term(&mut self, term: u64) {
        if self.oldest_term == 0 || term <= self.oldest_term {
            return;
        }
        self.oldest_term = 0;
        for (id, sent) in &mut self.proposals {
            if sent.term == 0 {
                continue;
            }
            if sent.term < term {
                sent.term = 0;
                self.unsent.push(*id);
            } else if self.oldest_term == 0 || sent.term < self.oldest_term {
                self.oldest_term = sent.term;
            }
        }
    }

    /// A snapshot has replaced log entries that this member did not see. Proposals that were sent
    /// may be among them, so they must not be sent again. Their requests run into the time limit.
    pub fn skipped_entries(&mut self) {
        self.proposals.retain(|_, sent| sent.term == 0);
        self.oldest_term = 0;
    }

    /// Advances the time and drops proposals past their deadline.
    pub fn tick(&mut self) {
        self.tick += 1;
        let now = self.tick;
        if self.proposals.values().next().is_some_and(|sent| sent.deadline_tick <= now) {
            self.proposals.retain(|_, sent| sent.deadline_tick > now);
        }
    }

    /// The number of pending proposals.
    pub fn len(&self) -> usize {
        self.proposals.len()
    }

    /// Whether no proposal is pending.
    pub fn is_empty(&self) -> bool {
        self.proposals.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(id: u64) -> Proposal {
        Proposal { id, data: Bytes::from_static(b"x"), member_change: false }
    }

    fn ids(proposals: Vec<Proposal>) -> Vec<u64> {
        proposals.into_iter().map(|proposal| proposal.id).collect()
    }

    #[test]
    fn ids_are_not_reused_after_a_restart() {
        use rand::{RngCore as _, SeedableRng as _};
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let mut starts: Vec<u64> = (0..100).map(|_| first_id(random.next_u64())).collect();
        starts.sort_unstable();
        // More proposals than a member makes in a year at 30 000 per second.
        let most = 1 << 40;
        assert!(starts.windows(2).all(|pair| pair[1] - pair[0] > most));
        assert!(first_id(0) > 0 && first_id(u64::MAX).checked_add(most).is_some());
    }

    #[test]
    fn a_proposal_is_sent_again_only_after_a_later_term_has_committed() {
        let mut pending = Proposals::default();
        pending.add(proposal(1), 100);
        pending.add(proposal(2), 100);
        assert_eq!(ids(pending.take_unsent(5)), [1, 2]);
        pending.entry_of_term(5);
        assert!(!pending.has_unsent(), "it may still be committed in term 5");
        pending.committed(1);
        pending.entry_of_term(6);
        assert_eq!(ids(pending.take_unsent(6)), [2], "1 was committed before term 6 began");
        pending.entry_of_term(6);
        assert!(!pending.has_unsent());
    }

    #[test]
    fn a_refusal_of_an_earlier_attempt_is_ignored() {
        let mut pending = Proposals::default();
        pending.add(proposal(1), 100);
        pending.take_unsent(5);
        pending.entry_of_term(6);
        pending.take_unsent(6);
        pending.not_appended(1, 5);
        assert!(!pending.has_unsent());
        pending.not_appended(1, 6);
        assert_eq!(ids(pending.take_unsent(7)), [1]);
    }

    #[test]
    fn a_proposal_is_dropped_after_its_deadline() {
        let mut pending = Proposals::default();
        pending.add(proposal(1), 2);
        pending.take_unsent(5);
        pending.tick();
        pending.tick();
        pending.entry_of_term(6);
        assert!(!pending.has_unsent() && pending.is_empty());
    }

    #[test]
    fn as_in_etcd_a_proposal_is_lost_with_its_term() {
        let mut pending = Proposals::default();
        pending.keep_to_first_term();
        let add = |pending: &mut Proposals, id| {
            pending.add(Proposal { id, data: Bytes::new(), member_change: false }, 50);
        };
        let send = |pending: &mut Proposals, term| -> Vec<u64> {
            pending.take_unsent(term).iter().map(|proposal| proposal.id).collect()
        };
        add(&mut pending, 1);
        add(&mut pending, 2);
        assert_eq!(send(&mut pending, 5), [1, 2]);
        pending.not_appended(2, 5);
        assert_eq!(send(&mut pending, 5), [2], "the same leader may still get it");
        pending.not_appended(2, 5);
        pending.entry_of_term(6);
        add(&mut pending, 3);
        assert_eq!(send(&mut pending, 6), [3]);
        assert_eq!(pending.len(), 1);
    }
}
