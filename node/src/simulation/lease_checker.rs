//! Verifies the guarantees of leases, from what clients sent and what members answered.
//!
//! * Unless its holder revokes it, a lease lasts for its TTL from the moment at which the grant or
//!   an acknowledged renewal was sent.
//! * No renewal is acknowledged if any member had applied the revocation before it was sent.

use std::collections::BTreeMap;

use super::checker::Checked;

/// A renewal, as its client sent it.
#[derive(Clone, Copy)]
pub struct RenewalRequest {
    pub lease: i64,
    sent: u64,
    was_revoked: bool,
}

#[derive(Default)]
struct Observed {
    promised_until: u64,
    is_given_up: bool,
    /// When the first member applied its revocation.
    ended: Option<u64>,
}

/// All that was observed of the holders' leases.
#[derive(Default)]
pub struct LeaseChecker {
    leases: BTreeMap<i64, Observed>,
    pub renewals: u64,
}

impl LeaseChecker {
    /// Number of grants that were sent.
    pub fn grants(&self) -> i64 {
        self.leases.len() as i64
    }

    /// A client sends a grant, whose TTL ends at `promised_until` at the earliest.
    pub fn granting(&mut self, lease: i64, promised_until: u64) {
        self.leases.insert(lease, Observed { promised_until, ..Observed::default() });
    }

    /// A client sends a revocation.
    pub fn revoking(&mut self, lease: i64) {
        self.leases.entry(lease).or_default().is_given_up = true;
    }

    /// A client sends a renewal.
    pub fn request(&self, lease: i64, sent: u64) -> RenewalRequest {
        let was_revoked = self.leases.get(&lease).is_some_and(|it| it.ended.is_some());
        RenewalRequest { lease, sent, was_revoked }
    }

    /// A member has acknowledged a renewal.
    pub fn renewed(&mut self, member: u64, request: RenewalRequest, ttl: u64) -> Checked {
        let RenewalRequest { lease, sent, was_revoked } = request;
        if was_revoked {
            return Err(format!("member {member} renewed lease {lease} after its revocation"));
        }
        self.renewals += 1;
        let observed = self.leases.entry(lease).or_default();
        observed.promised_until = observed.promised_until.max(sent + ttl);
        observed.check(lease)
    }

    /// A member has applied a revocation.
    pub fn ended(&mut self, lease: i64, now: u64) -> Checked {
        let Some(observed) = self.leases.get_mut(&lease) else { return Ok(()) };
        observed.ended.get_or_insert(now);
        observed.check(lease)
    }
}

impl Observed {
    fn check(&self, lease: i64) -> Checked {
        match self.ended {
            Some(ended) if ended < self.promised_until && !self.is_given_up => Err(format!(
                "lease {lease} ended before its TTL: at {ended}, not {}",
                self.promised_until
            )),
            _ => Ok(()),
        }
    }
}
