//! Predicts what an action on a member does to the quorum, and describes it to the user.
//!
//! Computed from the number of voters. Pure: no model, no clock. The present health of a cluster is
//! decided by the crate `health`.

use protocol::NodeAction;
use text::count;

/// The number of voters, and how many of them serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    pub total: usize,
    pub healthy: usize,
    /// Whether a quorum responds although too few voters are seen, as behind a load balancer.
    pub is_hidden: bool,
}

impl Voters {
    pub fn quorum(self) -> usize {
        health::quorum(self.total)
    }

    pub fn has_quorum(self) -> bool {
        self.healthy >= self.quorum()
    }

    /// Why a change of the members is refused, if too few voters are seen to serve.
    fn refusal(self) -> &'static str {
        if self.is_hidden { HIDDEN } else { NO_QUORUM }
    }

    /// `2 of 3 voters serve`
    pub fn summary(self) -> String {
        let Self { total, healthy, is_hidden } = self;
        match is_hidden {
            true => format!(
                "a quorum serves, but only {healthy} of {total} voters can be seen from here"
            ),
            false => format!("{healthy} of {total} voters serve"),
        }
    }

    /// How many healthy voters may fail before the quorum is lost.
    pub fn spare(self) -> usize {
        self.healthy.saturating_sub(self.quorum())
    }
}

/// An action on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberAction {
    /// On its process or data, by the supervisor of a local cluster.
    Node(NodeAction),
    /// Remove the member and add a new one.
    Replace,
    MoveLeader,
}

impl MemberAction {
    pub fn all() -> impl Iterator<Item = Self> {
        NodeAction::ALL.into_iter().map(Self::Node).chain([Self::Replace, Self::MoveLeader])
    }

    /// The name, as on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Node(action) => action.as_str(),
            Self::Replace => "replace",
            Self::MoveLeader => "move-leader",
        }
    }

    /// Whether it needs the supervisor of a local cluster.
    pub fn needs_supervisor(self) -> bool {
        self != Self::MoveLeader
    }
}

/// The member that an action is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub voter: bool,
    pub healthy: bool,
    pub leader: bool,
}

/// How much an action harms clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Harmless,
    /// Writes continue, but the next failure stops them.
    Narrow,
    /// Writes stop.
    Outage,
    /// The cluster would refuse the action.
    Refused,
}

/// The effect of an action, before it is carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consequence {
    pub severity: Severity,
    pub sentence: String,
}

impl Consequence {
    pub fn new(severity: Severity, sentence: impl Into<String>) -> Self {
        Self { severity, sentence: sentence.into() }
    }
}

/// The effect of `action` on a cluster of `voters`.
pub fn consequence(voters: Voters, target: Target, action: MemberAction) -> Consequence {
    match action {
        MemberAction::MoveLeader => {
            Consequence::new(Severity::Harmless, "leadership moves; writes pause for a moment")
        }
        MemberAction::Node(NodeAction::Start) | MemberAction::Node(NodeAction::Resume) => {
            Consequence::new(Severity::Harmless, "writes continue")
        }
        MemberAction::Replace => replace(voters, target),
        _ => lose(voters, target, action),
    }
}

fn lose(voters: Voters, target: Target, action: MemberAction) -> Consequence {
    let harmless = |sentence: String| Consequence::new(Severity::Harmless, sentence);
    if !target.voter {
        return harmless("a learner does not vote: writes continue".to_owned());
    }
    if voters.is_hidden {
        return Consequence::new(
            Severity::Outage,
            format!("{}: writes may stop", voters.summary()),
        );
    }
    if !target.healthy {
        return lose_again(voters, action);
    }
    let after = Voters { healthy: voters.healthy - 1, ..voters };
    let change = arrow(voters, after);
    if !voters.has_quorum() {
        return harmless(format!("{change}: writes have already stopped"));
    }
    if !after.has_quorum() {
        let until = match action {
            MemberAction::Node(NodeAction::Restart) => "writes stop until it is back",
            _ => "writes stop",
        };
        return Consequence::new(Severity::Outage, format!("{change}: {until}"));
    }
    let margin = match after.spare() {
        0 => "one more failure stops them".to_owned(),
        n => format!("{n} more may fail"),
    };
    let writes = match (target.leader, action) {
        (true, MemberAction::Node(NodeAction::Kill) | MemberAction::Node(NodeAction::Pause)) => {
            "it is the leader: writes stop until a new leader is elected"
        }
        (true, _) => "it is the leader and hands over first: writes continue",
        (false, _) => "writes continue",
    };
    let severity = if after.spare() == 0 { Severity::Narrow } else { Severity::Harmless };
    Consequence::new(severity, format!("{change}: {writes}; {margin}"))
}

/// The effect on a member that is down already.
fn lose_again(voters: Voters, action: MemberAction) -> Consequence {
    let change = arrow(voters, voters);
    match (action, voters.has_quorum()) {
        (MemberAction::Node(NodeAction::Wipe), true) => Consequence::new(
            Severity::Harmless,
            "its data is moved aside; the other voters have a copy",
        ),
        (MemberAction::Node(NodeAction::Wipe), false) => Consequence::new(
            Severity::Outage,
            "its data is moved aside, and without a quorum the others cannot restore it",
        ),
        (_, true) => {
            Consequence::new(Severity::Harmless, format!("{change}: nothing changes for writes"))
        }
        (_, false) => {
            Consequence::new(Severity::Harmless, format!("{change}: writes have already stopped"))
        }
    }
}

const HIDDEN: &str =
    "too few voters can be seen from here to judge this: connect to the members directly";
const NO_QUORUM: &str = "there is no quorum: members can be changed when more voters are back";

/// A replacement removes the old member first; etcd checks the voters that remain.
fn replace(voters: Voters, target: Target) -> Consequence {
    if !target.voter {
        let sentence = "a learner does not vote: writes continue while the new one catches up";
        return Consequence::new(Severity::Harmless, sentence);
    }
    without(voters, target, " during the replacement", "a failure meanwhile stops them")
}

/// The effect of removing a member for good.
pub fn removal(voters: Voters, target: Target) -> Consequence {
    if !target.voter {
        return Consequence::new(Severity::Harmless, "a learner does not vote: writes continue");
    }
    let effect = without(voters, target, "", "one more failure stops them");
    if !target.leader || effect.severity == Severity::Refused {
        return effect;
    }
    let sentence = format!("{}; it is the leader: another one is elected", effect.sentence);
    Consequence { sentence, ..effect }
}

/// One voter fewer. `narrow` is said if no further failure is tolerated then.
fn without(voters: Voters, target: Target, when: &str, narrow: &str) -> Consequence {
    let refused = |sentence: &str| Consequence::new(Severity::Refused, sentence);
    if voters.total <= 1 {
        return refused("it is the only voter: removing it would delete all data");
    }
    if !voters.has_quorum() {
        return refused(voters.refusal());
    }
    let lost = usize::from(target.healthy);
    let after =
        Voters { total: voters.total - 1, healthy: voters.healthy.saturating_sub(lost), ..voters };
    let change = format!("{}{when}", resize(voters, after));
    if !after.has_quorum() {
        return refused(&format!("{change}: fewer than the quorum of {}", after.quorum()));
    }
    match after.spare() {
        0 => Consequence::new(Severity::Narrow, format!("{change}: writes continue; {narrow}")),
        _ => Consequence::new(Severity::Harmless, format!("{change}: writes continue")),
    }
}

/// The effect of adding a learner. Whether etcd accepts one depends on its version: see the plans' rules.
pub fn addition(voters: Voters) -> Consequence {
    match voters.has_quorum() {
        true => Consequence::new(Severity::Harmless, "a learner does not vote: writes continue"),
        false => Consequence::new(Severity::Refused, voters.refusal()),
    }
}

/// The effect of making a learner that has the data a voter.
pub fn promotion(voters: Voters) -> Consequence {
    if !voters.has_quorum() {
        return Consequence::new(Severity::Refused, voters.refusal());
    }
    let after = Voters { total: voters.total + 1, healthy: voters.healthy + 1, ..voters };
    let margin = match after.spare() {
        0 => "one more failure stops writes".to_owned(),
        spare => format!("{spare} may fail"),
    };
    Consequence::new(Severity::Harmless, format!("{}: {margin}", resize(voters, after)))
}

/// The effect of new peer URLs, at which the member may not be reached yet.
pub fn relocation(voters: Voters, target: Target) -> Consequence {
    let until = "the others reach it there from now on";
    let lost = Voters { healthy: voters.healthy.saturating_sub(1), ..voters };
    let is_safe = !target.healthy || !voters.has_quorum() || lost.has_quorum();
    if !target.voter || is_safe && !voters.is_hidden {
        return Consequence::new(Severity::Harmless, format!("{until}; writes continue"));
    }
    let sentence = format!("{until}; if it does not listen there, writes stop");
    Consequence::new(Severity::Outage, sentence)
}

fn resize(before: Voters, after: Voters) -> String {
    let voters = |it: Voters| format!("{}, {} healthy", count(it.total, "voter"), it.healthy);
    format!("{} → {}", voters(before), voters(after))
}

fn arrow(before: Voters, after: Voters) -> String {
    let voters = count(before.total, "voter");
    if before == after {
        return format!("{voters}, {} healthy", before.healthy);
    }
    format!("{voters}, {} healthy → {} healthy", before.healthy, after.healthy)
}

/// The effect of one action on several members: at the same time, or in turn for a restart.
pub fn of_several(voters: Voters, targets: &[Target], action: NodeAction) -> Consequence {
    let of_one = |target: &Target| consequence(voters, *target, MemberAction::Node(action));
    let lost = targets.iter().filter(|target| target.voter && target.healthy).count();
    let is_loss = matches!(action, NodeAction::Kill | NodeAction::Stop | NodeAction::Pause);
    let worst = targets.iter().map(of_one).max_by_key(|effect| effect.severity);
    if let Some(effect) = worst.filter(|_| lost < 2 || !is_loss || !voters.has_quorum()) {
        return effect;
    }
    let after = Voters { healthy: voters.healthy.saturating_sub(lost), ..voters };
    match after.has_quorum() {
        true => {
            Consequence::new(Severity::Narrow, format!("{}: writes continue", arrow(voters, after)))
        }
        false => {
            Consequence::new(Severity::Outage, format!("{}: writes stop", arrow(voters, after)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: Target = Target { voter: true, healthy: true, leader: false };
    const LEADER: Target = Target { voter: true, healthy: true, leader: true };
    const DEAD: Target = Target { voter: true, healthy: false, leader: false };

    fn v(total: usize, healthy: usize) -> Voters {
        Voters { total, healthy, is_hidden: false }
    }

    #[test]
    fn killing_below_quorum_says_that_writes_stop() {
        let effect = consequence(v(3, 2), FOLLOWER, MemberAction::Node(NodeAction::Kill));
        assert_eq!(effect.severity, Severity::Outage);
        assert_eq!(effect.sentence, "3 voters, 2 healthy → 1 healthy: writes stop");
    }

    #[test]
    fn killing_the_leader_mentions_the_election_and_stopping_it_the_handover() {
        assert!(
            consequence(v(3, 3), LEADER, MemberAction::Node(NodeAction::Kill))
                .sentence
                .contains("elected")
        );
        assert!(
            consequence(v(3, 3), LEADER, MemberAction::Node(NodeAction::Stop))
                .sentence
                .contains("hands over")
        );
    }

    #[test]
    fn acting_on_a_dead_member_changes_nothing() {
        let effect = consequence(v(3, 2), DEAD, MemberAction::Node(NodeAction::Kill));
        assert_eq!(effect.severity, Severity::Harmless);
        assert!(effect.sentence.contains("nothing changes"), "{}", effect.sentence);
    }

    #[test]
    fn replacing_the_dead_one_of_three_works_and_a_healthy_one_then_is_refused() {
        assert_eq!(consequence(v(3, 2), DEAD, MemberAction::Replace).severity, Severity::Narrow);
        assert_eq!(
            consequence(v(3, 2), FOLLOWER, MemberAction::Replace).severity,
            Severity::Refused
        );
        assert_eq!(consequence(v(1, 1), LEADER, MemberAction::Replace).severity, Severity::Refused);
        assert_eq!(consequence(v(3, 1), DEAD, MemberAction::Replace).severity, Severity::Refused);
        assert_eq!(
            consequence(v(5, 5), FOLLOWER, MemberAction::Replace).severity,
            Severity::Harmless
        );
    }

    #[test]
    fn a_removal_never_leaves_fewer_than_a_quorum() {
        for total in 1..=9 {
            for healthy in 0..=total {
                for target in [FOLLOWER, DEAD].into_iter().filter(|it| !it.healthy || healthy > 0) {
                    let effect = removal(v(total, healthy), target);
                    let left = v(total - 1, healthy - usize::from(target.healthy));
                    let safe = total > 1 && v(total, healthy).has_quorum() && left.has_quorum();
                    assert_eq!(effect.severity != Severity::Refused, safe, "{total} {healthy}");
                }
            }
        }
        assert_eq!(
            removal(v(3, 2), DEAD).sentence,
            "3 voters, 2 healthy → 2 voters, 2 healthy: writes continue; one more failure stops them"
        );
        assert!(removal(v(5, 5), LEADER).sentence.ends_with("another one is elected"));
    }

    #[test]
    fn a_member_is_added_only_with_a_quorum() {
        assert_eq!(addition(v(3, 3)).severity, Severity::Harmless);
        assert_eq!(addition(v(3, 1)).severity, Severity::Refused);
        assert_eq!(
            promotion(v(2, 2)).sentence,
            "2 voters, 2 healthy → 3 voters, 3 healthy: 1 may fail"
        );
        assert_eq!(promotion(v(3, 1)).severity, Severity::Refused);
        assert_eq!(relocation(v(3, 2), FOLLOWER).severity, Severity::Outage);
        assert_eq!(relocation(v(3, 3), FOLLOWER).severity, Severity::Harmless);
    }

    #[test]
    fn losing_a_healthy_voter_is_an_outage_exactly_when_quorum_goes() {
        for total in 1..=9 {
            for healthy in 1..=total {
                let before = v(total, healthy);
                let goes = before.has_quorum() && !v(total, healthy - 1).has_quorum();
                for action in [
                    MemberAction::Node(NodeAction::Kill),
                    MemberAction::Node(NodeAction::Stop),
                    MemberAction::Node(NodeAction::Restart),
                    MemberAction::Node(NodeAction::Pause),
                ] {
                    let effect = consequence(before, FOLLOWER, action);
                    assert_eq!(effect.severity == Severity::Outage, goes, "{before:?} {action:?}");
                }
            }
        }
    }

    #[test]
    fn a_quorum_that_is_hidden_is_neither_lost_nor_safe() {
        let voters = Voters { is_hidden: true, ..v(3, 1) };
        let target = Target { voter: true, healthy: false, leader: false };
        let kill = consequence(voters, target, MemberAction::Node(NodeAction::Kill));
        for effect in [
            removal(voters, target),
            addition(voters),
            promotion(voters),
            relocation(voters, target),
            kill,
        ] {
            assert!(
                effect.severity >= Severity::Outage && !effect.sentence.contains("no quorum"),
                "{effect:?}"
            );
        }
    }
}
