//! How long requests take at a member, without the time of the route to it. Pure.
//!
//! Invariant: what delays the echoes of all members at once is the route or this machine, and is subtracted.

use super::timings::{RESPONDS_WITHIN, Took};
use super::{MemberPerformance, Performance};

/// etcd itself logs a request from this time on.
const SLOW_US: u64 = 100_000;
/// A client notices a single request from this time on.
pub const STALL_US: u64 = 500_000;
const FAILED_US: u64 = RESPONDS_WITHIN.as_micros() as u64;

/// Times are in microseconds. A request that has failed counts with its timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delay {
    pub requests: u64,
    pub median_us: u64,
    pub mean_us: u64,
    /// Those above [`STALL_US`], with those that have failed.
    pub stalled: u64,
    pub failed: u64,
}

impl Delay {
    fn of(times: &[Took], route: &[u64]) -> Option<Self> {
        let own =
            |(took, route): (&Took, &u64)| took.map_or(FAILED_US, |us| us.saturating_sub(*route));
        let mut all = Vec::from_iter(times.iter().zip(route).map(own));
        all.sort_unstable();
        Some(Self {
            requests: all.len() as u64,
            median_us: *all.get(all.len() / 2)?,
            mean_us: all.iter().sum::<u64>() / all.len() as u64,
            stalled: all.iter().filter(|us| **us >= STALL_US).count() as u64,
            failed: times.iter().filter(|took| took.is_none()).count() as u64,
        })
    }

    pub fn is_always_slow(&self) -> bool {
        self.median_us >= SLOW_US
    }

    /// Half of the requests are slow, or a tenth stall.
    pub fn is_harmful(&self) -> bool {
        self.is_always_slow() || self.stalled * 10 >= self.requests
    }
}

impl MemberPerformance {
    fn quickest_echo(&self) -> Option<u64> {
        self.timings.echoes.iter().flatten().copied().min()
    }
}

impl Performance {
    /// The time of the route to a member in each round. `None` if it has never responded.
    fn route(&self, member: &MemberPerformance) -> Option<Vec<u64>> {
        let quickest = member.quickest_echo()?;
        let excess = |other: &MemberPerformance, round: usize| {
            Some((*other.timings.echoes.get(round)?)? - other.quickest_echo()?)
        };
        let common = |round| {
            let all = Vec::from_iter(self.members.iter().filter_map(|other| excess(other, round)));
            // What delays a single member may be the member itself.
            if all.len() < 2 { None } else { all.into_iter().min() }
        };
        let rounds = 0..member.timings.echoes.len();
        Some(rounds.map(|round| quickest + common(round).unwrap_or(0)).collect())
    }

    /// Of its writes, or else of its reads. The rounds in which no member has responded at all are left out.
    pub fn delay(&self, member: &MemberPerformance) -> Option<Delay> {
        let timings = &member.timings;
        let times = if timings.writes.is_empty() { &timings.reads } else { &timings.writes };
        self.delay_of(member, times)
    }

    pub fn read_delay(&self, member: &MemberPerformance) -> Option<Delay> {
        self.delay_of(member, &member.timings.reads)
    }

    /// How long its process takes to respond at all.
    pub fn echo_delay(&self, member: &MemberPerformance) -> Option<Delay> {
        self.delay_of(member, &member.timings.echoes)
    }

    fn delay_of(&self, member: &MemberPerformance, times: &[Took]) -> Option<Delay> {
        let is_routed = |round: usize| {
            let has_echo = |other: &MemberPerformance| {
                matches!(other.timings.echoes.get(round), Some(Some(_)))
            };
            self.members.len() == 1 || self.members.iter().any(has_echo)
        };
        let rounds = times.iter().copied().zip(self.route(member)?).enumerate();
        let (times, route): (Vec<Took>, Vec<u64>) =
            rounds.filter(|(round, _)| is_routed(*round)).map(|(_, pair)| pair).unzip();
        Delay::of(&times, &route)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Timings;
    use super::*;

    /// Each member has its echoes and writes, in milliseconds.
    fn delays(members: &[([u64; 5], [u64; 5])]) -> Vec<Delay> {
        let times = |ms: &[u64; 5]| ms.map(|ms| (ms < 3_000).then_some(ms * 1_000)).to_vec();
        let member = |(echoes, writes): &([u64; 5], [u64; 5])| MemberPerformance {
            timings: Timings { echoes: times(echoes), writes: times(writes), reads: Vec::new() },
            ..MemberPerformance::default()
        };
        let all =
            Performance { members: members.iter().map(member).collect(), ..Default::default() };
        all.members.iter().map(|member| all.delay(member).unwrap()).collect()
    }

    #[test]
    fn a_distant_uneven_or_interrupted_route_is_no_delay_of_the_cluster() {
        let near = ([1, 700, 1, 9_999, 1], [4, 703, 4, 9_999, 4]);
        let far = ([300, 999, 300, 9_999, 300], [303, 1_002, 303, 9_999, 303]);
        for delay in delays(&[near, far]) {
            assert_eq!((delay.median_us, delay.stalled), (3_000, 0));
        }
    }

    #[test]
    fn a_member_that_alone_responds_late_is_slow() {
        let frozen = ([1, 700, 900, 9_999, 1], [4, 703, 903, 9_999, 4]);
        let found = delays(&[([1; 5], [4; 5]), frozen]);
        assert_eq!(Vec::from_iter(found.iter().map(Delay::is_harmful)), [false, true]);
        assert_eq!((found[1].stalled, found[1].failed), (3, 1));
        assert_eq!(delays(&[frozen])[0], found[1], "a cluster of one member");
    }
}
