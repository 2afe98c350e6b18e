//! Chooses the order in which endpoints are tried for a connection.
//!
//! The rule is that of DNS SRV records: endpoints with the lowest priority value come first. Among
//! equal priorities the weights determine how often each is first; without weights they rotate.
//! Endpoints that have failed come after all others until they work again. They are still tried, so
//! that a client does not have to wait for a timer if all have failed.
//!
//! Invariant: an order contains every endpoint exactly once, working ones before failed ones.

/// State of one endpoint.
#[derive(Clone, Copy, Debug)]
struct Entry {
    priority: u16,
    weight: u16,
    works: bool,
}

/// The endpoints, identified by their index.
#[derive(Debug)]
pub struct Balancer {
    entries: Vec<Entry>,
    turn: usize,
}

/// Factor for weights. An endpoint without a weight counts 1, so it is rarely first beside others
/// that have one.
const SCALE: u64 = 100;

impl Balancer {
    /// Creates the balancer from priorities and weights.
    pub fn new(endpoints: impl IntoIterator<Item = (u16, u16)>) -> Self {
        let entry = |(priority, weight)| Entry { priority, weight, works: true };
        Self { entries: endpoints.into_iter().map(entry).collect(), turn: 0 }
    }

    /// Records whether an endpoint works; true if that has changed.
    pub fn set_working(&mut self, index: usize, works: bool) -> bool {
        let Some(entry) = self.entries.get_mut(index) else { return false };
        std::mem::replace(&mut entry.works, works) != works
    }

    /// The endpoints that have failed.
    pub fn failed(&self) -> Vec<usize> {
        (0..self.entries.len()).filter(|index| !self.entries[*index].works).collect()
    }

    /// The order for one connection; `random(n)` returns a number below `n`.
    pub fn order(&mut self, mut random: impl FnMut(u64) -> u64) -> Vec<usize> {
        self.turn = self.turn.wrapping_add(1);
        let mut order = Vec::with_capacity(self.entries.len());
        for works in [true, false] {
            let of_kind = |index: &usize| self.entries[*index].works == works;
            let mut kind: Vec<usize> = (0..self.entries.len()).filter(of_kind).collect();
            kind.sort_by_key(|index| self.entries[*index].priority);
            let same = |one: &usize, other: &usize| {
                self.entries[*one].priority == self.entries[*other].priority
            };
            for class in kind.chunk_by(same) {
                order.extend(self.shuffled(class, &mut random));
            }
        }
        order
    }

    /// Orders endpoints of equal priority.
    fn shuffled(&self, class: &[usize], random: &mut impl FnMut(u64) -> u64) -> Vec<usize> {
        let mut left: Vec<usize> = class.to_vec();
        left.rotate_left(self.turn % class.len());
        if class.iter().all(|index| self.entries[*index].weight == 0) {
            return left;
        }
        let share = |index: usize| (u64::from(self.entries[index].weight) * SCALE).max(1);
        let mut order = Vec::with_capacity(left.len());
        while !left.is_empty() {
            let mut at = random(left.iter().map(|index| share(*index)).sum());
            let chosen = left.iter().position(|index| {
                let own = share(*index);
                let is_it = at < own;
                at = at.saturating_sub(own);
                is_it
            });
            // A number below the sum always selects an endpoint.
            order.push(left.remove(chosen.unwrap_or(0)));
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn firsts(balancer: &mut Balancer, count: usize) -> Vec<usize> {
        let mut state = 7_u64;
        let random = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % below
        };
        let mut random = random;
        (0..count).map(|_| balancer.order(&mut random)[0]).collect()
    }

    #[test]
    fn equal_endpoints_rotate_and_failed_ones_come_last() {
        let mut balancer = Balancer::new([(0, 0); 3]);
        let seen = firsts(&mut balancer, 6);
        assert_eq!(seen[..3], seen[3..]);
        let mut once = seen[..3].to_vec();
        once.sort();
        assert_eq!(once, [0, 1, 2]);
        assert!(balancer.set_working(1, false) && !balancer.set_working(1, false));
        assert!(!firsts(&mut balancer, 10).contains(&1));
        assert_eq!(balancer.failed(), [1]);
        assert!(balancer.set_working(1, true));
        assert!(firsts(&mut balancer, 10).contains(&1));
    }

    #[test]
    fn higher_priority_values_are_used_after_failures() {
        let mut balancer = Balancer::new([(2, 0), (1, 0), (1, 0)]);
        assert!(!firsts(&mut balancer, 10).contains(&0));
        balancer.set_working(1, false);
        assert_eq!(firsts(&mut balancer, 3), [2, 2, 2]);
        balancer.set_working(2, false);
        assert_eq!(firsts(&mut balancer, 3), [0, 0, 0]);
        balancer.set_working(0, false);
        assert_ne!(firsts(&mut balancer, 1), [0]);
    }

    #[test]
    fn weights_determine_the_frequency() {
        let mut balancer = Balancer::new([(0, 3), (0, 1), (0, 0)]);
        let seen = firsts(&mut balancer, 4000);
        let count = |index: usize| seen.iter().filter(|seen| **seen == index).count();
        assert!((2800..3200).contains(&count(0)), "{}", count(0));
        assert!(count(2) < 60, "{}", count(2));
    }

    proptest! {
        #[test]
        fn every_endpoint_occurs_once(
            entries in proptest::collection::vec((0_u16..3, 0_u16..3, any::<bool>()), 1..8),
            seed in any::<u64>(),
        ) {
            let mut balancer = Balancer::new(entries.iter().map(|(priority, weight, _)| (*priority, *weight)));
            for (index, (_, _, works)) in entries.iter().enumerate() {
                balancer.set_working(index, *works);
            }
            let order = balancer.order(|below| seed % below);
            let working = entries.iter().filter(|entry| entry.2).count();
            prop_assert!(order[..working].iter().all(|index| entries[*index].2));
            let mut sorted = order;
            sorted.sort();
            prop_assert_eq!(sorted, (0..entries.len()).collect::<Vec<_>>());
        }
    }
}
