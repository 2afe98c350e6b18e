//! Predicts the effect of a network partition on the quorum, and describes it to the user.
//!
//! A leader needs a majority to which it is connected in both directions, and so does a candidate.
//! One broken direction between two members is therefore as bad as both. Pure: no model, no clock.

use operations::cluster::quorum::{Consequence, Severity};

/// The voters and the links between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// Names of the healthy voters.
    pub healthy: Vec<String>,
    /// The number of all voters.
    pub voters: usize,
    pub leader: Option<String>,
    /// Directed links that pass nothing, from and to.
    pub cut: Vec<(String, String)>,
}

impl Network {
    fn is_connected(&self, a: &str, b: &str) -> bool {
        let cut = |from: &str, to: &str| self.cut.iter().any(|(f, t)| f == from && t == to);
        a == b || !(cut(a, b) || cut(b, a))
    }

    fn quorum(&self) -> usize {
        health::quorum(self.voters)
    }

    /// How many voters, itself included, can follow `node`.
    fn followers_of(&self, node: &str) -> usize {
        self.healthy.iter().filter(|other| self.is_connected(node, other)).count()
    }

    /// The voters that can be elected.
    fn electable(&self) -> Vec<&String> {
        let electable = |node: &&String| self.followers_of(node) >= self.quorum();
        self.healthy.iter().filter(electable).collect()
    }
}

/// What happens to writes when the network changes from `before` to `after`.
pub fn consequence(before: &Network, after: &Network) -> Consequence {
    if before.electable().is_empty() {
        return Consequence::new(Severity::Harmless, "writes have already stopped");
    }
    let electable = after.electable();
    if electable.is_empty() {
        let sentence = format!(
            "no member is connected to a majority ({} of {} voters): writes stop",
            after.quorum(),
            after.voters
        );
        return Consequence::new(Severity::Outage, sentence);
    }
    let Some(leader) = &before.leader else {
        let sentence = "there is no leader now; one can still be elected";
        return Consequence::new(Severity::Narrow, sentence);
    };
    if !electable.contains(&leader) {
        let names: Vec<&str> = electable.iter().map(|name| name.as_str()).collect();
        let sentence = format!(
            "the leader {leader} keeps {} of {} voters and loses the majority: writes stop for a few \
             seconds, until {} is elected",
            after.followers_of(leader),
            after.voters,
            names.join(" or ")
        );
        return Consequence::new(Severity::Narrow, sentence);
    }
    with_same_leader(after, leader)
}

/// The leader keeps its majority; some members may be partitioned from it.
fn with_same_leader(after: &Network, leader: &str) -> Consequence {
    let cut_off = after.healthy.iter().filter(|node| !after.is_connected(leader, node));
    let cut_off: Vec<&str> = cut_off.map(String::as_str).collect();
    if cut_off.is_empty() {
        let sentence = format!("{leader} stays connected to all members: writes continue");
        return Consequence::new(Severity::Harmless, sentence);
    }
    let (severity, margin) = match after.followers_of(leader) - after.quorum() {
        0 => (Severity::Narrow, "one more failure stops them"),
        _ => (Severity::Harmless, "more may fail"),
    };
    let verbs = match cut_off.len() {
        1 => "falls behind and serves",
        _ => "fall behind and serve",
    };
    let sentence = format!(
        "writes continue under {leader} with {} of {} voters, {margin}; {} {verbs} only \
         serializable reads",
        after.followers_of(leader),
        after.voters,
        cut_off.join(" and "),
    );
    Consequence::new(severity, sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(nodes: usize, cut: &[(usize, usize)]) -> Network {
        let name = |node: usize| format!("n{node}");
        Network {
            healthy: (1..=nodes).map(name).collect(),
            voters: nodes,
            leader: Some(name(1)),
            cut: cut.iter().map(|(from, to)| (name(*from), name(*to))).collect(),
        }
    }

    fn effect(nodes: usize, cut: &[(usize, usize)]) -> Consequence {
        consequence(&network(nodes, &[]), &network(nodes, cut))
    }

    #[test]
    fn a_cut_follower_falls_behind_and_a_cut_leader_loses_office() {
        let one = effect(3, &[(1, 3)]);
        assert_eq!(one.severity, Severity::Narrow);
        assert!(one.sentence.contains("writes continue under n1 with 2 of 3"), "{}", one.sentence);
        assert!(one.sentence.contains("n3 falls behind and serves only"), "{}", one.sentence);
        let leader = effect(3, &[(1, 2), (1, 3), (2, 1), (3, 1)]);
        assert!(leader.sentence.contains("until n2 or n3 is elected"), "{}", leader.sentence);
    }

    #[test]
    fn one_direction_is_enough_to_lose_a_majority() {
        for cut in [[(1, 2), (1, 3)], [(2, 1), (3, 1)]] {
            assert!(effect(3, &cut).sentence.contains("loses the majority"), "{cut:?}");
        }
    }

    #[test]
    fn a_bridge_keeps_the_leader_that_sees_the_bridge() {
        // 1 and 2, 3 between, 4 and 5; the leader is on one side.
        let sides = [(1, 4), (1, 5), (2, 4), (2, 5)];
        let effect = effect(5, &sides);
        assert_eq!(effect.severity, Severity::Narrow);
        assert!(
            effect.sentence.contains("n4 and n5 fall behind and serve "),
            "{}",
            effect.sentence
        );
    }

    #[test]
    fn when_nobody_reaches_a_majority_writes_stop_and_nothing_stops_twice() {
        let all = [(1, 2), (1, 3), (2, 3)];
        assert_eq!(effect(3, &all).severity, Severity::Outage);
        let before = network(3, &all);
        assert_eq!(consequence(&before, &before).severity, Severity::Harmless);
    }

    #[test]
    fn an_outage_is_foretold_exactly_when_no_voter_keeps_a_majority() {
        // Every set of links of four voters, against counting by hand.
        let links: Vec<(usize, usize)> =
            (1..=4).flat_map(|a| (1..=4).map(move |b| (a, b))).filter(|(a, b)| a != b).collect();
        for set in 0..1u32 << links.len() {
            let cut: Vec<(usize, usize)> = links
                .iter()
                .enumerate()
                .filter(|(bit, _)| set & (1 << bit) != 0)
                .map(|(_, link)| *link)
                .collect();
            let reachable = |node: usize| {
                let broken = |a, b| cut.contains(&(a, b)) || cut.contains(&(b, a));
                (1..=4).filter(|other| node == *other || !broken(node, *other)).count()
            };
            let works = (1..=4).any(|node| reachable(node) >= 3);
            assert_eq!(effect(4, &cut).severity == Severity::Outage, !works, "{cut:?}");
        }
    }
}
