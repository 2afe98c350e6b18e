//! Whether the leased keys of the program come back.
//!
//! Only keys that the program keeps alive count; the others are meant to expire. A key may come back
//! under another name of its family, because many names hold the id of the lease.

use std::time::Duration;

use protocol::call::{Call, KeySpan};

use super::traffic::{self, Leased};
use super::{Objection, PATIENCE, Program, Wait, listed};
use crate::report::program::Bug;

impl Program {
    /// The keys that it kept alive before the first fault. One that it has deleted itself counts if
    /// it had put it regularly, as the key of a lock.
    pub(super) fn kept_keys(&self) -> Vec<Leased> {
        let traffic = self.traffic.lock();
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

    pub(super) async fn need_leases(&self, limit: Duration) -> Result<String, Objection> {
        let mut wait = Wait::new();
        loop {
            let (kept, all) = (self.kept_keys(), traffic::leased(&self.traffic.lock().calls));
            // One renewal says nothing about the other leases, whose first may still come.
            let is_due = |it: &Leased| {
                !it.is_kept
                    && !it.is_deleted
                    && it.ttl <= 3 * PATIENCE
                    && self.counted(&wait) < it.ttl
            };
            if !kept.is_empty() {
                if !all.iter().any(is_due) || !self.goes_on(&mut wait, 3 * PATIENCE).await? {
                    return Ok(format!("it keeps {} alive", listed(kept.iter().map(|it| &it.key))));
                }
                continue;
            }
            // The first renewal may take most of the time to live.
            let ttl = all.iter().filter(|it| !it.is_deleted).map(|it| it.ttl).min();
            if !self
                .goes_on(
                    &mut wait,
                    limit.max(ttl.unwrap_or_default().min(self.scaled(3 * PATIENCE))),
                )
                .await?
            {
                return Err(self.unseen(match ttl {
                    Some(_) => "no renewal of a lease",
                    None if all.is_empty() => "no key with a lease",
                    None => "only leases that it revoked itself",
                }));
            }
        }
    }

    pub async fn has_keys(&self, limit: Duration) -> Result<String, Objection> {
        let (mut missing, mut wait) = (self.kept_keys(), Wait::new());
        let Some(ttl) = missing.iter().map(|it| it.ttl).max() else {
            return Err(self.unseen("no key that it keeps alive"));
        };
        let said = format!("it keeps {} alive", listed(missing.iter().map(|it| it.key.family())));
        // It learns of a loss at its next renewal, and must renew the new lease in time.
        let (mut told, mut put) = (None, None);
        loop {
            let mut states = Vec::new();
            for old in std::mem::take(&mut missing) {
                let state = self.state_of(&old).await?;
                if state != KeyState::Kept {
                    states.push(state);
                    missing.push(old);
                }
            }
            let Some(worst) = (0..states.len()).min_by_key(|at| states[*at]) else {
                return Ok(said);
            };
            if self.traffic.lock().since_first().iter().any(traffic::tells_of_lost_lease) {
                told.get_or_insert(self.counted(&wait));
            }
            let limit = match states[worst] {
                // A program that works in rounds may put the key in a later one.
                KeyState::Gone => {
                    told.map_or(ttl, |told| told + ttl.min(self.scaled(2 * PATIENCE))) + limit
                }
                _ => *put.get_or_insert(self.counted(&wait)) + ttl + limit,
            };
            if !self.goes_on(&mut wait, limit).await? {
                return Err(self.key_is_lost(&missing[worst], told.is_some()));
            }
        }
    }

    async fn state_of(&self, old: &Leased) -> Result<KeyState, Objection> {
        let family = old.key.family();
        let (now, is_kept, is_put) = {
            let traffic = self.traffic.lock();
            // Another instance may have taken over a lock, or a key that only the leader has.
            let before = traffic::leased(traffic.before());
            let had_one = |client: &str| {
                before.iter().any(|it| it.client == client && it.key.family() == family)
            };
            let is_like = |it: &Leased| {
                it.key == old.key
                    || (it.key.family() == family
                        && (it.client == old.client || !had_one(&it.client)))
            };
            let now: Vec<Leased> =
                traffic::leased(&traffic.calls).into_iter().filter(is_like).collect();
            let is_own = |lease| now.iter().any(|it| Some(it.lease) == lease);
            let renews = |call: &Call| {
                call.method == "LeaseKeepAlive" && call.ttl > Some(0) && is_own(call.lease)
            };
            let puts = |call: &&Call| {
                traffic::writes(call).any(|it| is_own(it.lease) && it.span.key.family() == family)
            };
            let is_put = traffic.after_last().iter().any(|call| puts(&call));
            let never_renews = !traffic.before().iter().any(|call| call.method == "LeaseKeepAlive");
            let is_kept = traffic.after_last().iter().any(renews) || (never_renews && is_put);
            (now, is_kept, is_put)
        };
        let mut exists = is_put && now.iter().any(|it| it.is_deleted);
        for it in &now {
            exists = exists
                || self.read(&KeySpan::of(it.key.clone())).await?.iter().any(|kv| kv.lease != 0);
        }
        Ok(match (exists, is_kept) {
            (true, true) => KeyState::Kept,
            (true, false) => KeyState::NotRenewed,
            (false, _) => KeyState::Gone,
        })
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
        let was_put_again = self.traffic.lock().since_first().iter().any(is_put);
        let is_attempt = |call: &&Call| {
            call.error.is_some()
                && !traffic::tells_of_lost_lease(call)
                && (call.method == "LeaseGrant" || call.keys.iter().any(|it| it.lease.is_some()))
        };
        let attempts = self.traffic.lock().since_first().iter().filter(is_attempt).count();
        let deletes = |call: &Call| {
            traffic::writes(call).any(|it| it.lease.is_none() && it.span.key == *key)
                || (call.method == "LeaseRevoke"
                    && call.error.is_none()
                    && call.lease == Some(old.lease))
        };
        if !was_told && !old.is_deleted && self.traffic.lock().since_first().iter().any(deletes) {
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
