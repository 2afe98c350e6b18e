//! Whether the leased keys of the program come back.
//!
//! Only keys that the program keeps alive count; the others are meant to expire. A key may come back
//! under another name of its family, because many names hold the id of the lease.

use std::time::Duration;

use protocol::call::{Call, KeySpan};

use super::case::Stored;
use super::rule::{Met, Rule, Ruling, Wait, then};
use super::traffic::{self, Leased};
use super::{Case, Objection, PATIENCE, listed};
use crate::report::program::Bug;

/// The return of the leased keys. The program learns of a loss at its next renewal, and must renew the
/// new lease in time.
struct Comeback {
    missing: Vec<Leased>,
    /// The longest of their times to live.
    ttl: Duration,
    /// When in the wait it was told of a lost lease.
    told: Option<Duration>,
    /// When in the wait all keys existed.
    put: Option<Duration>,
}

/// What the calls show of the keys that may stand for an old one.
struct Successors {
    keys: Vec<KeySpan>,
    is_renewed: bool,
    /// Whether it has put one and deleted it again, as the key of a lock.
    was_held: bool,
}

impl Successors {
    fn state(&self, stored: &Stored) -> KeyState {
        let mut found = self.keys.iter().flat_map(|key| &stored[key]);
        if !self.was_held && found.all(|key| key.lease == 0) {
            KeyState::Gone
        } else if self.is_renewed {
            KeyState::Kept
        } else {
            KeyState::NotRenewed
        }
    }
}

impl Case {
    /// The keys that it kept alive before the first fault. One that it has deleted itself counts if
    /// it had put it regularly, as the key of a lock.
    pub(super) fn kept_keys(&self) -> Vec<Leased> {
        let traffic = &self.traffic;
        let leased = |call| {
            traffic::writes(call).filter(|it| it.lease.is_some()).map(|it| it.span.key.family())
        };
        let regular = traffic::regular(traffic.before(), leased);
        let counts = |it: &Leased| {
            it.is_kept
                && !it.is_revoked
                && (!it.is_deleted || regular.contains_key(&it.key.family()))
        };
        traffic::leased(traffic.before()).into_iter().filter(counts).collect()
    }

    pub(super) fn longest_ttl(&self) -> Duration {
        self.kept_keys().iter().map(|key| key.ttl).max().unwrap_or_default()
    }

    pub(super) fn need_leases(&self, limit: Duration, wait: &Wait) -> Ruling {
        let (kept, all) = (self.kept_keys(), traffic::leased(self.calls()));
        if !kept.is_empty() {
            // One renewal says nothing about the other leases, whose first may still come.
            for key in &all {
                if !key.is_kept && !key.is_deleted && key.ttl <= 3 * PATIENCE {
                    wait.allow(key.ttl)?;
                }
            }
            let keys = listed(kept.iter().map(|kept| &kept.key));
            return Ok(Met::Saying(format!("it keeps {keys} alive")));
        }
        // The first renewal may take most of the time to live.
        let ttl = all.iter().filter(|key| !key.is_deleted).map(|key| key.ttl).min();
        wait.allow(limit.max(ttl.unwrap_or_default().min(self.scaled(3 * PATIENCE))))?;
        let seen = match ttl {
            Some(_) => "no renewal of a lease",
            None if all.is_empty() => "no key with a lease",
            None => "only leases that it revoked itself",
        };
        Err(self.unseen(seen).into())
    }

    pub(super) fn has_keys(&self, limit: Duration) -> Ruling {
        let missing = self.kept_keys();
        let Some(ttl) = missing.iter().map(|key| key.ttl).max() else {
            return Err(self.unseen("no key that it keeps alive").into());
        };
        let said = format!("it keeps {} alive", listed(missing.iter().map(|old| old.key.family())));
        let mut comeback = Comeback { missing, ttl, told: None, put: None };
        then([
            Rule::new(move |case, wait| case.keys_are_back(&mut comeback, limit, wait)),
            Rule::say(said),
        ])
    }

    fn keys_are_back(&mut self, comeback: &mut Comeback, limit: Duration, wait: &Wait) -> Ruling {
        let Comeback { missing, ttl, told, put } = comeback;
        let (before, now) = (traffic::leased(self.traffic.before()), traffic::leased(self.calls()));
        let successors: Vec<_> =
            missing.iter().map(|old| self.successors(old, &before, &now)).collect();
        let stored = self.read(successors.iter().flat_map(|new| new.keys.clone()).collect())?;
        let mut states = Vec::new();
        for (old, new) in std::mem::take(missing).into_iter().zip(successors) {
            let state = new.state(&stored);
            if state != KeyState::Kept {
                states.push(state);
                missing.push(old);
            }
        }
        let Some(worst) = (0..states.len()).min_by_key(|at| states[*at]) else {
            return Ok(Met::Silently);
        };
        if self.traffic.since_first().iter().any(traffic::tells_of_lost_lease) {
            told.get_or_insert(wait.counted);
        }
        let due = if states[worst] == KeyState::Gone {
            // A program that works in rounds may put the key in a later one.
            told.map_or(*ttl, |told| told + self.scaled(2 * PATIENCE).min(*ttl))
        } else {
            *put.get_or_insert(wait.counted) + *ttl
        };
        wait.allow(due + limit)?;
        Err(self.key_is_lost(&missing[worst], told.is_some()).into())
    }

    /// `before` has the leased keys at the first fault, and `now` the current ones.
    fn successors(&self, old: &Leased, before: &[Leased], now: &[Leased]) -> Successors {
        let (family, traffic) = (old.key.family(), &self.traffic);
        // Another instance may have taken over a lock, or a key that only the leader has.
        let had_one = |client: &str| {
            before.iter().any(|own| own.client == client && own.key.family() == family)
        };
        let is_like = |new: &&Leased| {
            new.key == old.key
                || (new.key.family() == family
                    && (new.client == old.client || !had_one(&new.client)))
        };
        let alike: Vec<&Leased> = now.iter().filter(is_like).collect();
        let is_own = |lease| alike.iter().any(|new| Some(new.lease) == lease);
        let renews = |call: &Call| {
            call.method == "LeaseKeepAlive" && call.ttl > Some(0) && is_own(call.lease)
        };
        let puts = |call: &Call| {
            traffic::writes(call).any(|put| is_own(put.lease) && put.span.key.family() == family)
        };
        let is_put = traffic.after_last().iter().any(puts);
        let never_renews = !traffic.before().iter().any(|call| call.method == "LeaseKeepAlive");
        Successors {
            keys: alike.iter().map(|new| KeySpan::of(new.key.clone())).collect(),
            is_renewed: traffic.after_last().iter().any(renews) || (never_renews && is_put),
            was_held: is_put && alike.iter().any(|new| new.is_deleted),
        }
    }

    fn key_is_lost(&self, old: &Leased, was_told: bool) -> Objection {
        if let Some(cause) = self.common_cause() {
            return cause;
        }
        let (key, family) = (&old.key, old.key.family());
        let is_put = |call: &Call| {
            traffic::writes(call).any(|it| {
                it.lease.is_some_and(|it| it != old.lease) && it.span.key.family() == family
            })
        };
        let was_put_again = self.traffic.since_first().iter().any(is_put);
        let is_attempt = |call: &&Call| {
            call.error.is_some()
                && !traffic::tells_of_lost_lease(call)
                && (call.method == "LeaseGrant" || call.keys.iter().any(|it| it.lease.is_some()))
        };
        let attempts = self.traffic.since_first().iter().filter(is_attempt).count();
        let deletes = |call: &Call| {
            traffic::writes(call).any(|it| it.lease.is_none() && it.span.key == *key)
                || (call.method == "LeaseRevoke"
                    && call.error.is_none()
                    && call.lease == Some(old.lease))
        };
        if !was_told && !old.is_deleted && self.traffic.since_first().iter().any(deletes) {
            return Objection::undecided(
                format!("the program removed {key} itself and did not put it again"),
                "tests whether the service works",
            );
        }
        let (bug, what) = match (was_put_again, was_told) {
            (false, _) if attempts > 0 => (
                Bug::GivesUp,
                format!(
                    "the program gave up after {}, and never put {key} again",
                    text::count(attempts, "failed attempt")
                ),
            ),
            (true, _) => (
                Bug::LeaseNotRenewed,
                format!("the program put {key} again, but did not keep it alive"),
            ),
            (_, true) => (
                Bug::LeaseNotReplaced,
                format!("the program was told that its lease is gone, and never put {key} again"),
            ),
            (_, false) => {
                (Bug::LeaseNotRenewed, format!("the program stopped renewing the lease of {key}"))
            }
        };
        self.fail(bug, what, |call| {
            call.client == old.client
                && (call.lease == Some(old.lease)
                    || call.method == "LeaseGrant"
                    || call.keys.iter().any(|it| it.is_write() && it.span.key.family() == family))
        })
    }
}

/// From worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyState {
    Gone,
    NotRenewed,
    Kept,
}
