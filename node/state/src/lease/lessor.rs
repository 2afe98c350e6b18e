//! The lessor: tracks when leases expire. It is active on the leader only.
//!
//! # How it keeps time
//! Time is an argument: the [`Duration`] since any fixed point of a monotonic clock. Each lease has
//! an expiry time in a map and one entry in a schedule ordered by time. A renewal changes only the
//! expiry time, which costs one hash lookup; when [`Lessor::tick`] reaches the outdated schedule
//! entry, it moves the entry. So tens of thousands of renewals per second are cheap, and unlike in
//! a heap with stale entries, a revoked lease leaves nothing behind.
//!
//! # Invariant
//! Between [`Lessor::promote`] and [`Lessor::demote`], every lease has exactly one schedule entry,
//! never later than its expiry (or its next revocation attempt). An expired lease is never renewed,
//! even if its revocation is not proposed yet: a client that gets a successful renewal for a lease
//! about to be revoked would believe that it still holds its lock.
//!
//! # When to promote
//! Only once the leader has applied all entries of earlier terms, so that no revocation proposed
//! earlier is still pending. [`Lessor::demote`] discards all expiry times; the next leader starts
//! each lease at its full TTL or at its checkpoint.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::LeaseError;
use super::checkpoint::Checkpoints;

/// Time after which the revocation of an expired lease is proposed again.
pub const RETRY: Duration = Duration::from_secs(3);

/// Maximum number of leases in one checkpoint entry, as in etcd.
const CHECKPOINTS_PER_TICK: usize = 1000;

/// Expiry times of all leases, while this member is the leader.
#[derive(Clone, Debug)]
pub struct Lessor {
    leading: bool,
    leases: HashMap<i64, Clock>,
    schedule: BTreeSet<(Duration, i64)>,
    revocations_per_tick: usize,
    checkpoints: Checkpoints,
}

#[derive(Clone, Copy, Debug)]
struct Clock {
    ttl: i64,
    expiry: Duration,
    /// Time of the lease's schedule entry.
    scheduled: Duration,
}

impl Lessor {
    /// An inactive lessor. A tick returns at most `revocations_per_tick` leases; as ticks come at a
    /// fixed rate, this limits the share of the log that mass expiry can take.
    pub fn new(revocations_per_tick: usize) -> Self {
        Self {
            leading: false,
            leases: HashMap::new(),
            schedule: BTreeSet::new(),
            revocations_per_tick: revocations_per_tick.max(1),
            checkpoints: Checkpoints::default(),
        }
    }

    /// Sets the feature gate `LeaseCheckpoint`.
    pub fn with_checkpoints(mut self, enabled: bool) -> Self {
        self.checkpoints = Checkpoints::new(enabled);
        self
    }

    /// Whether this lessor is active.
    pub fn leading(&self) -> bool {
        self.leading
    }

    /// Activates the lessor for `leases` (id and granted TTL). The time of the last renewal is
    /// unknown, so each lease gets its full TTL, plus `extend` for the time that clients need to
    /// find the new leader.
    pub fn promote(
        &mut self,
        now: Duration,
        extend: Duration,
        leases: impl IntoIterator<Item = (i64, i64)>,
    ) {
        self.demote();
        self.leading = true;
        for (id, ttl) in leases {
            self.start(id, ttl, now.saturating_add(extend));
            self.checkpoints.plan(id, whole_seconds(ttl), now);
        }
    }

    /// Continues a lease from its checkpoint: it expires `left` seconds after `from` at the latest.
    pub fn resume(&mut self, id: i64, left: i64, from: Duration) {
        let Some(clock) = self.leases.get_mut(&id) else { return };
        self.schedule.remove(&(clock.scheduled, id));
        clock.expiry = clock.expiry.min(expiry(left, from));
        clock.scheduled = clock.expiry;
        self.schedule.insert((clock.scheduled, id));
        self.checkpoints.record(id);
    }

    /// The leases whose checkpoint is due, with their remaining TTL in seconds.
    pub fn checkpoints(&mut self, now: Duration) -> Vec<(i64, i64)> {
        let mut recorded = Vec::new();
        for id in self.checkpoints.take_due(now, CHECKPOINTS_PER_TICK) {
            let Some(clock) = self.leases.get(&id).filter(|clock| clock.expiry > now) else {
                continue;
            };
            let left = clock.expiry - now;
            let seconds = i64::try_from(left.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
            self.checkpoints.plan(id, left, now);
            if seconds < clock.ttl {
                self.checkpoints.record(id);
                recorded.push((id, seconds));
            }
        }
        recorded
    }

    /// The generation of the checkpoint that must be cleared before the lease may be renewed.
    pub fn checkpoint_generation(&self, id: i64) -> Option<u64> {
        self.checkpoints.generation(id)
    }

    /// Records that the checkpoint of this generation was cleared through the log.
    pub fn checkpoint_cleared(&mut self, id: i64, generation: u64) {
        self.checkpoints.cleared(id, generation);
    }

    /// Deactivates the lessor and discards all expiry times.
    pub fn demote(&mut self) {
        self.leading = false;
        self.leases.clear();
        self.schedule.clear();
        self.checkpoints.clear();
    }

    /// Adds a lease whose grant was applied.
    pub fn granted(&mut self, id: i64, ttl: i64, now: Duration) {
        if self.leading {
            self.revoked(id);
            self.start(id, ttl, now);
            self.checkpoints.plan(id, whole_seconds(ttl), now);
        }
    }

    /// Removes a lease whose revocation was applied.
    pub fn revoked(&mut self, id: i64) {
        if let Some(clock) = self.leases.remove(&id) {
            self.schedule.remove(&(clock.scheduled, id));
            self.checkpoints.forget(id);
        }
    }

    /// Renews the lease and returns its TTL. An expired lease is [`LeaseError::NotFound`], even if
    /// it is not revoked yet.
    pub fn renew(&mut self, id: i64, now: Duration) -> Result<i64, LeaseError> {
        if !self.leading {
            return Err(LeaseError::NotLeader);
        }
        let clock = self.leases.get_mut(&id).ok_or(LeaseError::NotFound)?;
        if clock.expiry <= now {
            return Err(LeaseError::NotFound);
        }
        // The lease may have been extended at promotion; a renewal must not shorten it.
        clock.expiry = clock.expiry.max(expiry(clock.ttl, now));
        let ttl = clock.ttl;
        self.checkpoints.plan(id, whole_seconds(ttl), now);
        Ok(ttl)
    }

    /// Remaining TTL in whole seconds; `None` if the lease is unknown or expired.
    pub fn remaining(&self, id: i64, now: Duration) -> Option<i64> {
        let clock = self.leases.get(&id).filter(|clock| clock.expiry > now)?;
        i64::try_from((clock.expiry - now).as_secs()).ok()
    }

    /// The expired leases to revoke, earliest first. A lease that still exists after [`RETRY`] is
    /// returned again.
    pub fn tick(&mut self, now: Duration) -> Vec<i64> {
        let mut expired = Vec::new();
        while expired.len() < self.revocations_per_tick
            && let Some(&(scheduled, id)) = self.schedule.first()
            && scheduled <= now
        {
            self.schedule.remove(&(scheduled, id));
            let Some(clock) = self.leases.get_mut(&id) else { continue };
            if clock.expiry <= now {
                expired.push(id);
                clock.scheduled = now.saturating_add(RETRY);
            } else {
                clock.scheduled = clock.expiry;
            }
            self.schedule.insert((clock.scheduled, id));
        }
        expired
    }

    /// When [`Lessor::tick`] may next return a lease.
    pub fn next_tick(&self) -> Option<Duration> {
        self.schedule.first().map(|(scheduled, _)| *scheduled)
    }

    /// Expiry time and id of each lease, unordered.
    pub fn expiries(&self) -> Vec<(Duration, i64)> {
        self.leases.iter().map(|(id, clock)| (clock.expiry, *id)).collect()
    }

    fn start(&mut self, id: i64, ttl: i64, from: Duration) {
        let expiry = expiry(ttl, from);
        self.leases.insert(id, Clock { ttl, expiry, scheduled: expiry });
        self.schedule.insert((expiry, id));
    }
}

fn whole_seconds(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}

fn expiry(ttl: i64, from: Duration) -> Duration {
    from.saturating_add(whole_seconds(ttl))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn by_expiry(lessor: &Lessor) -> Vec<i64> {
        let mut leases = lessor.expiries();
        leases.sort_unstable();
        leases.into_iter().map(|(_, id)| id).collect()
    }

    #[test]
    fn an_expired_lease_is_returned_once_and_again_after_the_retry_time() {
        let mut lessor = Lessor::new(10);
        lessor.promote(seconds(100), seconds(1), [(1, 5)]);
        assert_eq!(lessor.next_tick(), Some(seconds(106)));
        assert!(lessor.tick(Duration::from_millis(105_999)).is_empty());
        assert_eq!(lessor.tick(seconds(106)), [1]);
        assert!(lessor.tick(seconds(108)).is_empty());
        assert_eq!(lessor.tick(seconds(109)), [1]);
        lessor.revoked(1);
        assert!(lessor.tick(seconds(1000)).is_empty());
        assert_eq!(lessor.next_tick(), None);
    }

    #[test]
    fn no_renewal_succeeds_once_the_expiry_has_passed() {
        let mut lessor = Lessor::new(10);
        lessor.promote(seconds(0), seconds(0), [(1, 5)]);
        assert_eq!(lessor.renew(1, seconds(5)), Err(LeaseError::NotFound));
        assert_eq!(lessor.remaining(1, seconds(5)), None);
        assert_eq!(lessor.tick(seconds(5)), [1]);
        assert_eq!(lessor.renew(1, seconds(5)), Err(LeaseError::NotFound));
    }

    #[test]
    fn not_leader_and_not_found_are_different_errors() {
        let mut lessor = Lessor::new(10);
        lessor.granted(1, 5, seconds(0));
        assert_eq!(lessor.renew(1, seconds(1)), Err(LeaseError::NotLeader));
        lessor.promote(seconds(0), seconds(0), [(1, 5)]);
        assert_eq!(lessor.renew(1, seconds(1)), Ok(5));
        assert_eq!(lessor.renew(2, seconds(1)), Err(LeaseError::NotFound));
        lessor.demote();
        assert_eq!(lessor.renew(1, seconds(1)), Err(LeaseError::NotLeader));
        assert!(lessor.tick(seconds(1000)).is_empty());
    }

    #[test]
    fn a_renewal_does_not_undo_the_extension_at_promotion() {
        let mut lessor = Lessor::new(10);
        lessor.promote(seconds(0), seconds(3), [(1, 5)]);
        assert_eq!(lessor.renew(1, seconds(1)), Ok(5));
        assert_eq!(lessor.remaining(1, seconds(1)), Some(7));
    }

    #[test]
    fn remaining_time_is_rounded_down() {
        let mut lessor = Lessor::new(10);
        lessor.promote(seconds(0), seconds(0), [(1, 5)]);
        assert_eq!(lessor.remaining(1, Duration::from_millis(1)), Some(4));
        assert_eq!(lessor.remaining(1, Duration::from_millis(4_500)), Some(0));
    }

    #[test]
    fn mass_expiry_is_spread_over_ticks() {
        let mut lessor = Lessor::new(500);
        lessor.promote(seconds(0), seconds(0), (1..=1200).map(|id| (id, 5)));
        let mut named = Vec::new();
        for _ in 0..3 {
            let portion = lessor.tick(seconds(6));
            assert!(portion.len() <= 500);
            named.extend(portion);
        }
        assert_eq!(named, (1..=1200).collect::<Vec<_>>());
    }

    #[test]
    fn the_longest_lease_does_not_overflow() {
        let mut lessor = Lessor::new(1);
        lessor.promote(Duration::MAX - seconds(1), seconds(5), [(1, i64::MAX), (2, -1)]);
        assert_eq!(by_expiry(&lessor), [1, 2]);
        assert!(lessor.tick(seconds(1)).is_empty());
    }

    #[derive(Clone, Debug)]
    enum Step {
        Promote(u64, Vec<(i64, i64)>),
        Demote,
        Grant(i64, i64),
        Revoke(i64),
        Renew(i64),
        Pass(u64),
        Tick,
    }

    fn step() -> impl Strategy<Value = Step> {
        let lease = (1..6i64, 0..8i64);
        prop_oneof![
            1 => (0..4u64, proptest::collection::vec(lease.clone(), 0..6))
                .prop_map(|(extend, leases)| Step::Promote(extend, leases)),
            1 => Just(Step::Demote),
            3 => lease.prop_map(|(id, ttl)| Step::Grant(id, ttl)),
            2 => (1..6i64).prop_map(Step::Revoke),
            6 => (1..6i64).prop_map(Step::Renew),
            6 => (1..4u64).prop_map(Step::Pass),
            6 => Just(Step::Tick),
        ]
    }

    /// A naive model that looks at every lease for every answer.
    #[derive(Default)]
    struct Model {
        leading: bool,
        leases: std::collections::BTreeMap<i64, Naive>,
    }

    struct Naive {
        ttl: i64,
        expiry: u64,
        not_named_before: u64,
    }

    impl Model {
        fn start(&mut self, id: i64, ttl: i64, from: u64) {
            let expiry = from + ttl as u64;
            self.leases.insert(id, Naive { ttl, expiry, not_named_before: 0 });
        }

        fn due(&self, now: u64) -> Vec<i64> {
            let due = |lease: &Naive| lease.expiry <= now && lease.not_named_before <= now;
            self.leases.iter().filter(|(_, lease)| due(lease)).map(|(id, _)| *id).collect()
        }
    }

    proptest! {
        #[test]
        fn agrees_with_looking_at_every_lease(
            limit in 1..4usize,
            steps in proptest::collection::vec(step(), 0..80),
        ) {
            let mut lessor = Lessor::new(limit);
            let mut model = Model::default();
            let mut now = 0u64;
            for step in steps {
                match step {
                    Step::Promote(extend, leases) => {
                        let leases: std::collections::BTreeMap<_, _> = leases.into_iter().collect();
                        lessor.promote(seconds(now), seconds(extend), leases.clone());
                        model = Model { leading: true, ..Model::default() };
                        leases.into_iter().for_each(|(id, ttl)| model.start(id, ttl, now + extend));
                    }
                    Step::Demote => {
                        lessor.demote();
                        model = Model::default();
                    }
                    Step::Grant(id, ttl) => {
                        lessor.granted(id, ttl, seconds(now));
                        if model.leading {
                            model.start(id, ttl, now);
                        }
                    }
                    Step::Revoke(id) => {
                        lessor.revoked(id);
                        model.leases.remove(&id);
                    }
                    Step::Renew(id) => {
                        let expected = match model.leases.get_mut(&id) {
                            _ if !model.leading => Err(LeaseError::NotLeader),
                            Some(lease) if lease.expiry > now => {
                                lease.expiry = lease.expiry.max(now + lease.ttl as u64);
                                Ok(lease.ttl)
                            }
                            _ => Err(LeaseError::NotFound),
                        };
                        prop_assert_eq!(lessor.renew(id, seconds(now)), expected);
                    }
                    Step::Pass(by) => now += by,
                    Step::Tick => {
                        let due = model.due(now);
                        let named = lessor.tick(seconds(now));
                        prop_assert_eq!(named.len(), due.len().min(limit));
                        for id in named {
                            prop_assert!(due.contains(&id), "{} is not due", id);
                            let lease = model.leases.get_mut(&id).unwrap();
                            prop_assert!(lease.not_named_before <= now, "{} named twice", id);
                            lease.not_named_before = now + RETRY.as_secs();
                        }
                    }
                }
                for id in 1..6 {
                    let expected = model.leases.get(&id).filter(|lease| lease.expiry > now)
                        .map(|lease| (lease.expiry - now) as i64);
                    prop_assert_eq!(lessor.remaining(id, seconds(now)), expected);
                }
                let mut order: Vec<_> =
                    model.leases.iter().map(|(id, lease)| (lease.expiry, *id)).collect();
                order.sort();
                let order: Vec<_> = order.into_iter().map(|(_, id)| id).collect();
                prop_assert_eq!(by_expiry(&lessor), order);
                // The schedule may be too early but never too late.
                let first = model.leases.values()
                    .map(|lease| seconds(lease.expiry.max(lease.not_named_before))).min();
                prop_assert_eq!(lessor.next_tick().is_some(), first.is_some());
                prop_assert!(lessor.next_tick() <= first);
            }
        }
    }
}
