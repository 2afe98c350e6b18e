//! Checks whether a membership change would endanger the quorum (`--strict-reconfig-check`).
//!
//! The rules are those of etcd 3.7. A member is *healthy* if it has been connected for at least
//! [`HEALTHY_AFTER`].
//!
//! * Adding a voter must leave a quorum of started members.
//! * Adding any member must leave a quorum of healthy voters, where the new member counts as a
//!   voter that is down. Until etcd 3.6.10, all voters had to be healthy.
//! * Removing a voter must leave a quorum of started and of healthy voters.
//! * Promoting a learner must leave a quorum of started voters.

use std::time::Duration;

use proto::command::{MemberChange, member_change};

use super::{ClusterError, Members};

/// How long a member must have been connected to count as healthy (etcd's `HealthInterval`).
pub const HEALTHY_AFTER: Duration = Duration::from_secs(5);

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Checks `change`. `connected_for` returns how long a member has been connected, or `None` if it
/// is not.
pub fn check(
    members: &Members,
    change: &MemberChange,
    connected_for: impl Fn(u64) -> Option<Duration>,
) -> Result<(), ClusterError> {
    let voters = members.voters().count();
    let started = members.voters().filter(|member| member.has_started()).count();
    let is_healthy = |id: u64| connected_for(id).is_some_and(|time| time >= HEALTHY_AFTER);
    let healthy = || members.voters().filter(|member| is_healthy(member.id)).count();
    match change.kind() {
        member_change::Kind::Add => {
            if !change.is_learner && started < quorum(voters + 1) && !(voters == 1 && started == 1)
            {
                return Err(ClusterError::NotEnoughStarted);
            }
            // A second member may always be added to a single one.
            if voters > 1 && healthy() < quorum(voters + 1) {
                return Err(ClusterError::Unhealthy);
            }
            Ok(())
        }
        member_change::Kind::Remove => {
            let Some(target) = members.get(change.member_id) else {
                return Err(ClusterError::NotFound);
            };
            if target.is_learner {
                return Ok(());
            }
            let started_after = started - usize::from(target.has_started());
            if voters == 1 || started_after < quorum(voters - 1) {
                return Err(ClusterError::NotEnoughStarted);
            }
            // A member that is down may always be removed.
            if connected_for(target.id).is_none() {
                return Ok(());
            }
            // The removed member counts as healthy, even if it has connected only recently.
            if healthy() <= quorum(voters - 1) {
                return Err(ClusterError::Unhealthy);
            }
            Ok(())
        }
        member_change::Kind::Promote => {
            if started + 1 < quorum(voters + 1) {
                return Err(ClusterError::NotEnoughStarted);
            }
            Ok(())
        }
        member_change::Kind::Update => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Member;
    use super::*;

    fn cluster(started: &[bool]) -> Members {
        let members = started.iter().zip(1..).map(|(started, id)| Member {
            id,
            name: if *started { format!("n{id}") } else { String::new() },
            ..Member::default()
        });
        Members::new(1, members)
    }

    fn change(kind: member_change::Kind, id: u64) -> MemberChange {
        MemberChange { kind: kind as i32, member_id: id, ..MemberChange::default() }
    }

    fn up(_: u64) -> Option<Duration> {
        Some(HEALTHY_AFTER)
    }

    fn just_up(_: u64) -> Option<Duration> {
        Some(HEALTHY_AFTER / 2)
    }

    fn third_down(id: u64) -> Option<Duration> {
        (id != 3).then_some(HEALTHY_AFTER)
    }

    fn third_just_up(id: u64) -> Option<Duration> {
        if id == 3 { just_up(id) } else { up(id) }
    }

    #[test]
    fn a_voter_may_be_added_only_to_a_healthy_cluster() {
        let three = cluster(&[true, true, true]);
        let add = change(member_change::Kind::Add, 4);
        assert_eq!(check(&three, &add, up), Ok(()));
        assert_eq!(check(&three, &add, third_down), Err(ClusterError::Unhealthy));
        assert_eq!(check(&three, &add, just_up), Err(ClusterError::Unhealthy));
        let one_missing = cluster(&[true, true, false]);
        assert_eq!(check(&one_missing, &add, up), Err(ClusterError::NotEnoughStarted));
    }

    #[test]
    fn one_of_five_may_be_down_when_a_member_is_added() {
        let five = cluster(&[true; 5]);
        let add = change(member_change::Kind::Add, 6);
        let learner = MemberChange { is_learner: true, ..add.clone() };
        let two_down = |id: u64| (id > 2).then_some(HEALTHY_AFTER);
        for add in [add, learner] {
            assert_eq!(check(&five, &add, third_down), Ok(()));
            assert_eq!(check(&five, &add, two_down), Err(ClusterError::Unhealthy));
        }
    }

    #[test]
    fn a_second_member_may_be_added_to_a_single_one() {
        let add = change(member_change::Kind::Add, 2);
        assert_eq!(check(&cluster(&[true]), &add, up), Ok(()));
    }

    #[test]
    fn a_member_that_is_down_may_be_removed_but_not_one_the_quorum_needs() {
        let three = cluster(&[true, true, true]);
        let remove = |id| change(member_change::Kind::Remove, id);
        assert_eq!(check(&three, &remove(3), third_down), Ok(()));
        assert_eq!(check(&three, &remove(2), third_down), Err(ClusterError::Unhealthy));
        assert_eq!(check(&three, &remove(2), just_up), Err(ClusterError::Unhealthy));
        assert_eq!(check(&three, &remove(2), up), Ok(()));
        assert_eq!(check(&three, &remove(3), third_just_up), Err(ClusterError::Unhealthy));
        let five = cluster(&[true; 5]);
        assert_eq!(check(&five, &remove(2), third_down), Ok(()));
    }

    #[test]
    fn the_only_member_stays() {
        let one = cluster(&[true]);
        let remove = change(member_change::Kind::Remove, 1);
        assert_eq!(check(&one, &remove, up), Err(ClusterError::NotEnoughStarted));
    }
}
