//! Applies the maintenance commands: downgrade and lease checkpoints.

use proto::command::{Downgrade, LeaseCheckpoint};

use super::meta_rows;
use super::{Applied, ApplyError, Reply, State};
use crate::membership::version::{DowngradeError, Version, check_target};

/// Starts a downgrade, or cancels the current one. The target was checked before the proposal and
/// is checked again here, because two downgrades may have been proposed at once.
pub fn downgrade(state: &mut State, request: &Downgrade) -> Applied {
    let target = match Version::parse(&request.target_version) {
        None if request.target_version.is_empty() => None,
        None => return Applied::new(Err(DowngradeError::Format.into())),
        Some(target) => {
            let Some(cluster) = Version::parse(&state.cluster_version) else {
                return Applied::new(Err(DowngradeError::NoClusterVersion.into()));
            };
            if let Err(error) = check_target(cluster, target, state.downgrade.is_some()) {
                return Applied::new(Err(error.into()));
            }
            Some(target)
        }
    };
    state.downgrade = target;
    let mut applied = Applied::new(Ok(Reply::Done));
    applied.meta_rows.push(meta_rows::downgrade(target));
    applied
}

/// Records the remaining TTL of leases. Leases that were revoked meanwhile are skipped.
pub fn checkpoint(state: &mut State, request: &LeaseCheckpoint) -> Applied {
    let mut applied = Applied::new(Ok(Reply::Done));
    for lease in &request.leases {
        if state.leases.checkpoint(lease.id, lease.remaining_ttl) {
            applied.meta_rows.push(meta_rows::lease_checkpoint_row(
                lease.id,
                state.leases.remaining_ttl(lease.id),
            ));
        }
    }
    applied
}

impl From<DowngradeError> for ApplyError {
    fn from(error: DowngradeError) -> Self {
        Self::Downgrade(error)
    }
}

#[cfg(test)]
mod tests {
    use proto::command::{Command, LeaseRevoke, command::Kind, lease_checkpoint::Lease};
    use proto::etcdserverpb::LeaseGrantRequest;

    use super::super::{apply, meta_rows};
    use super::*;

    fn run(state: &mut State, kind: Kind) -> Applied {
        apply(state, Command { kind: Some(kind), ..Command::default() }, true)
    }

    fn go_down(state: &mut State, target: &str) -> Result<Reply, ApplyError> {
        let target_version = target.to_owned();
        run(state, Kind::Downgrade(Downgrade { target_version })).reply
    }

    /// The state after a restart.
    fn reloaded(state: &State) -> State {
        let bytes = meta_rows::encode_rows(meta_rows::dump(state));
        let mut loaded = State::default();
        for row in meta_rows::decode_rows(&bytes).map(Result::unwrap) {
            meta_rows::load(&mut loaded, row.table, &row.key, &row.value.unwrap()).unwrap();
        }
        loaded
    }

    #[test]
    fn only_one_downgrade_runs_and_it_survives_a_restart() {
        let mut state = State::default();
        let refused = go_down(&mut state, "3.5.0");
        assert_eq!(refused, Err(DowngradeError::NoClusterVersion.into()));
        state.cluster_version = "3.6.0".to_owned();
        assert_eq!(go_down(&mut state, "x"), Err(DowngradeError::Format.into()));
        assert_eq!(go_down(&mut state, "3.4.0"), Err(DowngradeError::Target.into()));
        assert_eq!(go_down(&mut state, "3.5.0"), Ok(Reply::Done));
        assert_eq!(go_down(&mut state, "3.5.0"), Err(DowngradeError::InProgress.into()));
        assert_eq!(reloaded(&state).downgrade, Version::parse("3.5"));
        assert_eq!(go_down(&mut state, ""), Ok(Reply::Done));
        assert_eq!(reloaded(&state).downgrade, None);
    }

    #[test]
    fn a_checkpoint_is_kept_until_it_is_cleared_or_the_lease_ends() {
        let mut state = State::default();
        for id in [1, 2] {
            run(&mut state, Kind::LeaseGrant(LeaseGrantRequest { id, ttl: 1000 }));
        }
        let lease = |id, remaining_ttl| Lease { id, remaining_ttl };
        let checkpoint = |leases: Vec<Lease>| Kind::LeaseCheckpoint(LeaseCheckpoint { leases });
        let applied = run(&mut state, checkpoint(vec![lease(1, 700), lease(2, 600), lease(9, 5)]));
        assert_eq!(applied.meta_rows.len(), 2, "there is no lease 9");
        assert_eq!(reloaded(&state).leases.remaining_ttl(1), Some(700));
        assert_eq!(reloaded(&state).leases.ttl(1), Some(1000));

        run(&mut state, checkpoint(vec![lease(1, 0)]));
        assert_eq!(reloaded(&state).leases.remaining_ttl(1), None);
        let applied = run(&mut state, Kind::LeaseRevoke(LeaseRevoke { ids: vec![2] }));
        // A later lease with the same id must not inherit the checkpoint.
        let gone = meta_rows::lease_checkpoint_row(2, None);
        assert!(applied.meta_rows.contains(&gone), "{:?}", applied.meta_rows);
        assert_eq!(reloaded(&state).leases.remaining_ttl(2), None);
    }
}
