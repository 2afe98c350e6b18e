//! Permission check of a command when it is applied.
//!
//! Permissions are also checked when a request arrives, but users and roles may have changed since.
//! A command without a user name counts as unauthenticated and is refused while authentication is
//! enabled. Only commands that a member proposes for itself are marked as such and skip the check.
//!
//! The `match` lists every kind of command, so a new kind does not compile until its permission is
//! decided.

use bytes::Bytes;
use prost::Message as _;
use proto::command::{Command, command::Kind};
use proto::etcdserverpb::alarm_request::AlarmAction;

use super::{ApplyError, State};
use crate::auth::{AuthError, Caller, PermissionCheck};

/// The user or member that a command acts for.
pub struct Proposer {
    caller: Caller,
    member: bool,
}

impl Proposer {
    /// Reads it from the command.
    pub fn of(command: &Command) -> Self {
        let caller = Caller { name: command.username.clone(), revision: command.auth_revision };
        Self { caller, member: command.by_member }
    }
}

/// A command that a member proposes for itself, such as revoking an expired lease.
pub fn by_member(kind: Kind) -> Command {
    Command { by_member: true, kind: Some(kind), ..Command::default() }
}

/// [`by_member`], encoded for the log.
pub fn encode_by_member(kind: Kind) -> Bytes {
    by_member(kind).encode_to_vec().into()
}

/// A command that a member proposes for a client.
pub fn on_behalf(caller: Caller, kind: Kind) -> Command {
    Command {
        username: caller.name,
        auth_revision: caller.revision,
        by_member: false,
        kind: Some(kind),
    }
}

/// Returns an error if the caller lacks the permission for the command in the current state.
pub fn check(state: &State, proposer: &Proposer, kind: &Kind) -> Result<(), ApplyError> {
    if proposer.member || !state.auth.enabled() {
        return Ok(());
    }
    let caller = &proposer.caller;
    let permissions = PermissionCheck { auth: &state.auth, leases: &state.leases, caller };
    match kind {
        Kind::Put(request) => permissions.put(request)?,
        Kind::DeleteRange(request) => permissions.delete_range(request)?,
        Kind::Txn(request) => permissions.txn(request)?,
        Kind::LeaseGrant(_) => state.auth.is_authenticated(caller)?,
        Kind::LeaseRevoke(request) => {
            request.ids.iter().try_for_each(|id| permissions.lease_revoke(*id))?;
        }
        Kind::Alarm(request) if request.action() == AlarmAction::Get => {
            state.auth.is_authenticated(caller)?;
        }
        // The password was checked at this auth revision and may have changed since.
        Kind::Authenticate(_) if caller.revision != state.auth.revision() => {
            return Err(AuthError::OldRevision.into());
        }
        Kind::Authenticate(_) => {}
        Kind::Compaction(_)
        | Kind::Alarm(_)
        | Kind::MemberUpdate(_)
        | Kind::Downgrade(_)
        | Kind::AuthEnable(_)
        | Kind::AuthDisable(_)
        | Kind::UserAdd(_)
        | Kind::UserDelete(_)
        | Kind::UserPassword(_)
        | Kind::UserGrantRole(_)
        | Kind::UserRevokeRole(_)
        | Kind::RoleAdd(_)
        | Kind::RoleDelete(_)
        | Kind::RoleGrantPermission(_)
        | Kind::RoleRevokePermission(_)
        // The v2 keys have no permissions of their own.
        | Kind::V2(_) => state.auth.is_admin(caller)?,
        // No client request leads to these commands.
        Kind::MemberAttributes(_) | Kind::ClusterVersion(_) | Kind::LeaseCheckpoint(_) => {
            return Err(AuthError::PermissionDenied.into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::authpb::{Permission, permission::Type};
    use proto::command::{Authenticate, LeaseRevoke, MemberAttributes, UserAdd, UserPassword};
    use proto::etcdserverpb::*;

    use super::*;
    use crate::apply::{Applied, Reply, apply, meta_rows};
    use crate::auth::{AuthEvent, ROOT};

    fn done(state: &mut State, command: Command) -> Applied {
        state.applied.index += 1;
        apply(state, command, true)
    }

    fn refused(state: &mut State, command: Command) -> ApplyError {
        let before: Vec<_> = meta_rows::dump(state).collect();
        let revision = state.kv.revision();
        let applied = done(state, command);
        assert!(
            applied.changes.is_empty() && applied.meta_rows.is_empty() && applied.auth.is_empty()
        );
        assert!(meta_rows::dump(state).eq(before) && state.kv.revision() == revision);
        applied.reply.unwrap_err()
    }

    fn put(key: &'static str) -> Kind {
        Kind::Put(PutRequest { key: key.into(), value: "v".into(), ..Default::default() })
    }

    /// Authentication is enabled; alice may read and write the keys from a to b.
    fn on() -> State {
        let mut state = State::default();
        let user = |name: &str| {
            Kind::UserAdd(UserAdd {
                name: name.into(),
                password_hash: "h".into(),
                ..Default::default()
            })
        };
        let perm = Permission {
            perm_type: Type::Readwrite as i32,
            key: "a".into(),
            range_end: "b".into(),
        };
        for kind in [
            user(ROOT),
            user("alice"),
            Kind::RoleAdd(AuthRoleAddRequest { name: "r".into() }),
            Kind::RoleGrantPermission(AuthRoleGrantPermissionRequest {
                name: "r".into(),
                perm: Some(perm),
            }),
            Kind::UserGrantRole(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() }),
            Kind::UserGrantRole(AuthUserGrantRoleRequest {
                user: "alice".into(),
                role: "r".into(),
            }),
            Kind::AuthEnable(AuthEnableRequest {}),
        ] {
            done(&mut state, on_behalf(Caller::default(), kind)).reply.unwrap();
        }
        state
    }

    fn by(state: &State, name: &str, kind: Kind) -> Command {
        on_behalf(Caller { name: name.into(), revision: state.auth.revision() }, kind)
    }

    #[test]
    fn a_permission_revoked_before_apply_is_not_used() {
        let mut state = on();
        let allowed = by(&state, "alice", put("a1"));
        assert!(done(&mut state, allowed.clone()).reply.is_ok());
        let revoke = AuthUserRevokeRoleRequest { name: "alice".into(), role: "r".into() };
        let revoke = by(&state, ROOT, Kind::UserRevokeRole(revoke));
        assert!(done(&mut state, revoke).reply.is_ok());
        assert_eq!(refused(&mut state, allowed), AuthError::OldRevision.into());
        let again = by(&state, "alice", put("a1"));
        assert_eq!(refused(&mut state, again), AuthError::PermissionDenied.into());
    }

    #[test]
    fn every_kind_of_command_is_checked() {
        let mut state = on();
        let kinds = [
            put("b"),
            Kind::DeleteRange(DeleteRangeRequest { key: "b".into(), ..Default::default() }),
            Kind::Txn(TxnRequest {
                compare: vec![Compare { key: "b".into(), ..Default::default() }],
                ..Default::default()
            }),
            Kind::Compaction(CompactionRequest::default()),
            Kind::Alarm(AlarmRequest { action: 1, ..Default::default() }),
            Kind::MemberUpdate(Default::default()),
            Kind::Downgrade(Default::default()),
            Kind::LeaseCheckpoint(Default::default()),
            Kind::MemberAttributes(MemberAttributes::default()),
            Kind::ClusterVersion(Default::default()),
            Kind::AuthEnable(Default::default()),
            Kind::AuthDisable(Default::default()),
            Kind::UserAdd(Default::default()),
            Kind::UserDelete(AuthUserDeleteRequest { name: "alice".into() }),
            Kind::UserPassword(UserPassword { name: "alice".into(), ..Default::default() }),
            Kind::UserGrantRole(Default::default()),
            Kind::UserRevokeRole(Default::default()),
            Kind::RoleAdd(Default::default()),
            Kind::RoleDelete(Default::default()),
            Kind::RoleGrantPermission(Default::default()),
            Kind::RoleRevokePermission(Default::default()),
            Kind::V2(Default::default()),
        ];
        for kind in kinds {
            let command = by(&state, "alice", kind.clone());
            let error = refused(&mut state, command);
            assert_eq!(error, AuthError::PermissionDenied.into(), "{kind:?}");
            if !matches!(
                kind,
                Kind::MemberAttributes(_) | Kind::ClusterVersion(_) | Kind::LeaseCheckpoint(_)
            ) {
                let error = refused(&mut state, on_behalf(Caller::default(), kind.clone()));
                assert_eq!(error, AuthError::UserEmpty.into(), "{kind:?}");
            }
        }
        let unauthenticated = |kind| on_behalf(Caller::default(), kind);
        let grant = Kind::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 });
        let error = refused(&mut state, unauthenticated(grant.clone()));
        assert_eq!(error, AuthError::UserEmpty.into());
        let command = by(&state, "alice", grant);
        assert!(done(&mut state, command).reply.is_ok());
    }

    #[test]
    fn commands_of_a_member_need_no_permission() {
        let mut state = on();
        let grant = by_member(Kind::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
        done(&mut state, grant).reply.unwrap();
        let with_lease =
            PutRequest { key: "z".into(), value: "v".into(), lease: 7, ..Default::default() };
        let root = by(&state, ROOT, Kind::Put(with_lease));
        done(&mut state, root).reply.unwrap();
        let revoke = Kind::LeaseRevoke(LeaseRevoke { ids: vec![7] });
        let alice = by(&state, "alice", revoke.clone());
        assert_eq!(refused(&mut state, alice), AuthError::PermissionDenied.into());
        assert_eq!(done(&mut state, by_member(revoke)).changes.len(), 1, "an expired lease");
    }

    #[test]
    fn a_token_is_issued_only_for_the_current_password() {
        let mut state = on();
        let token_hash = bytes::Bytes::from_static(&[7; 32]);
        let login = |state: &State, name: &str| {
            let request = Authenticate { name: name.into(), token_hash: token_hash.clone() };
            by(state, name, Kind::Authenticate(request))
        };
        let good = login(&state, "alice");
        let applied = done(&mut state, good.clone());
        let index = state.applied.index;
        assert_eq!(applied.reply, Ok(Reply::Authenticated(index)));
        assert_eq!(
            applied.auth,
            [AuthEvent::Token { user: "alice".into(), hash: [7; 32], index, term: 0 }]
        );
        assert!(applied.meta_rows.is_empty(), "no token is stored");
        let unknown = login(&state, "bob");
        assert_eq!(refused(&mut state, unknown), AuthError::Failed.into());
        let change = UserPassword { name: "alice".into(), password_hash: "other".into() };
        let change = by(&state, ROOT, Kind::UserPassword(change));
        let applied = done(&mut state, change);
        assert!(applied.auth.contains(&AuthEvent::Forget("alice".into())));
        assert_eq!(refused(&mut state, good), AuthError::OldRevision.into());
        let disable = by(&state, ROOT, Kind::AuthDisable(AuthDisableRequest {}));
        assert!(done(&mut state, disable).auth.contains(&AuthEvent::ForgetAll));
        let off = login(&state, "alice");
        assert_eq!(refused(&mut state, off), AuthError::NotEnabled.into());
    }

    /// The rows written one by one equal those of a snapshot, and both restore the state.
    #[test]
    fn rows_and_snapshots_agree() {
        let mut state = State::default();
        let mut rows = std::collections::BTreeMap::new();
        let mut apply_all = |state: &mut State, kinds: Vec<Kind>| {
            for kind in kinds {
                let command = by(state, ROOT, kind);
                for row in done(state, command).meta_rows {
                    match row.value {
                        Some(value) => _ = rows.insert((row.table, row.key), value),
                        None => _ = rows.remove(&(row.table, row.key)),
                    }
                }
            }
        };
        let user = |name: &str| Kind::UserAdd(UserAdd { name: name.into(), ..Default::default() });
        let role = |name: &str| Kind::RoleAdd(AuthRoleAddRequest { name: name.into() });
        let give = |user: &str, role: &str| {
            Kind::UserGrantRole(AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
        };
        apply_all(
            &mut state,
            vec![
                user(ROOT),
                user("alice"),
                user("bob"),
                role("r"),
                role("s"),
                give(ROOT, ROOT),
                give("alice", "r"),
                give("alice", "s"),
                give("bob", "r"),
                Kind::AuthEnable(AuthEnableRequest {}),
                Kind::RoleDelete(AuthRoleDeleteRequest { role: "r".into() }),
                Kind::UserDelete(AuthUserDeleteRequest { name: "bob".into() }),
            ],
        );
        let dumped = meta_rows::dump(&state).filter(|row| row.table >= 20);
        let dumped: Vec<_> = dumped.map(|row| ((row.table, row.key), row.value.unwrap())).collect();
        assert_eq!(rows.clone().into_iter().collect::<Vec<_>>(), dumped);
        let mut restored = State::default();
        for ((table, key), value) in rows {
            meta_rows::load(&mut restored, table, &key, &value).unwrap();
        }
        assert_eq!(restored.auth, state.auth);
        assert!(restored.auth.enabled() && restored.auth.user("bob").is_none());
    }

    #[test]
    fn rows_of_long_names_fit_into_the_store_and_are_restored() {
        let mut state = State::default();
        let name = "n".repeat(5000);
        let user = UserAdd { name: name.clone(), no_password: true, ..Default::default() };
        let role = AuthRoleAddRequest { name: name.clone() };
        for kind in [Kind::UserAdd(user), Kind::RoleAdd(role)] {
            let applied = done(&mut state, on_behalf(Caller::default(), kind));
            assert!(applied.meta_rows.iter().all(|row| row.key.len() <= 1024));
        }
        let mut restored = State::default();
        for row in meta_rows::dump(&state) {
            meta_rows::load(&mut restored, row.table, &row.key, &row.value.unwrap()).unwrap();
        }
        assert!(restored.auth.user(&name).is_some() && restored.auth == state.auth);
    }
}
