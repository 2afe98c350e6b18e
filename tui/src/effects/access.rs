//! Users, roles and permissions, authentication, and the user of the session.
//!
//! # Enabling authentication
//! etcd checks passwords only while authentication is on, and once it is on only root can turn it off:
//! a root that cannot log in would lock everybody out. So root is created anew with the password that
//! was typed, which also gives one to a root that had none; a password that was just set is known to
//! work. Then this session logs in. If that is refused all the same, authentication is disabled again
//! with the identity of before, which may be root by its client certificate.

use crate::messages::access::{
    AccessRequest, AuthChange, AuthFacts, Identity, Permission, PermissionKind, ROOT, Secret,
};
use crate::messages::msg::{Msg, Reply};
use client::pool::no_endpoint;
use client::{Failure, FailureKind, Pool, Session, User, Wire, within};
use futures::StreamExt;
use proto::authpb::permission::Type;
use proto::authpb::{self, UserAddOptions};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest, AuthenticateRequest,
};
use std::time::Duration;
use tokio::sync::mpsc;

const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// etcd's own limit for a request that goes through the log, and the hash of a password.
const CHANGE_WITHIN: Duration = Duration::from_secs(8);
/// Users and roles that are read at the same time.
const AT_ONCE: usize = 16;
/// Logins that are tried when the members do not answer right after authentication was enabled.
const LOGINS_MOST: usize = 3;

fn auth(pool: &Pool) -> Result<AuthClient<Wire>, Failure> {
    let (_, wire) = pool.best().into_iter().next().ok_or_else(no_endpoint)?;
    Ok(AuthClient::new(wire))
}

pub async fn execute(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
    request: AccessRequest,
) -> Result<Reply, Failure> {
    match request {
        AccessRequest::Identify => {
            let (enabled, _) = status(pool).await?;
            report(messages, identity(pool, enabled).await).await;
            return Ok(Reply::AccessUnchanged);
        }
        AccessRequest::Read { known } => return read(pool, messages, known).await,
        AccessRequest::LogIn { user, password } => {
            if status(pool).await?.0 == Some(false) {
                let text = "authentication is off, so nobody needs to log in";
                return Err(Failure::new(FailureKind::Server, text));
            }
            let user = User { name: user, password: password.0 };
            check_login(pool, &user).await?;
            pool.become_user(user);
        }
        AccessRequest::Change { changes, .. } => {
            for (made, change) in changes.into_iter().enumerate() {
                self::change(pool, change).await.map_err(|failure| match made {
                    0 => failure,
                    made => {
                        let text = format!("{}; the {made} before it were made", failure.text);
                        Failure::new(failure.kind, text)
                    }
                })?;
            }
            return Ok(Reply::Maintained);
        }
        AccessRequest::Enable(password) => enable(pool, password).await?,
        AccessRequest::Disable => {
            pool.within(CHANGE_WITHIN, auth(pool)?.auth_disable(AuthDisableRequest {})).await?;
        }
    }
    let (enabled, _) = status(pool).await.unwrap_or_default();
    report(messages, identity(pool, enabled).await).await;
    Ok(Reply::Maintained)
}

async fn report(messages: &mpsc::Sender<Msg>, identity: Identity) {
    // Fails only when the session has ended.
    let _ = messages.send(Msg::Identity(identity)).await;
}

/// Whether authentication is on, and the auth revision.
async fn status(pool: &Pool) -> Result<(Option<bool>, Option<u64>), Failure> {
    match pool.within(ANSWER_WITHIN, auth(pool)?.auth_status(AuthStatusRequest {})).await {
        Ok(answer) => Ok((Some(answer.enabled), Some(answer.auth_revision))),
        Err(failure) if matches!(failure.kind, FailureKind::Login | FailureKind::TokenRefused) => {
            without_user(pool).await.ok_or(failure)
        }
        // Before etcd 3.6 only root may ask.
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Anonymous) => {
            Ok((Some(true), None))
        }
        // etcd 3.4 does not tell, but refuses every login if it is off.
        Err(failure) if failure.kind == FailureKind::NotEtcd => {
            let mut auth = auth(pool)?;
            let login = auth.authenticate(AuthenticateRequest::default());
            match pool.within(CHANGE_WITHIN, login).await {
                Err(refusal) if refusal.kind == FailureKind::AuthenticationOff => {
                    Ok((Some(false), None))
                }
                Err(refusal)
                    if matches!(refusal.kind, FailureKind::Login | FailureKind::Server) =>
                {
                    Ok((Some(true), None))
                }
                _ => Err(failure),
            }
        }
        Err(failure) => Err(failure),
    }
}

/// etcd 3.5.1 refuses every token while authentication is off. If that is the reason of a refusal, the
/// session goes on without a user.
async fn without_user(pool: &Pool) -> Option<(Option<bool>, Option<u64>)> {
    let (_, wire) = pool.best().into_iter().next()?;
    let mut auth = AuthClient::new(wire.within(Session::new(None)));
    let answer = pool.within(ANSWER_WITHIN, auth.auth_status(AuthStatusRequest {})).await.ok()?;
    if answer.enabled {
        return None;
    }
    pool.forget_user();
    Some((Some(false), Some(answer.auth_revision)))
}

/// The user of the requests. The name in a client certificate counts only if the members verify
/// certificates, so they are asked.
async fn identity(pool: &Pool, enabled: Option<bool>) -> Identity {
    let name = pool.user_name().filter(|_| enabled != Some(false));
    let user = match name {
        Some(name) => match user_roles(pool, &name).await {
            Err(failure) if failure.kind == FailureKind::Anonymous || is_unknown(&failure) => None,
            _ => Some(name),
        },
        None => None,
    };
    Identity { user, enabled }
}

/// Whether there is no such user. The name in a client certificate need not be one.
fn is_unknown(failure: &Failure) -> bool {
    failure.kind == FailureKind::NoSuchName
}

async fn user_roles(pool: &Pool, name: &str) -> Result<Vec<String>, Failure> {
    let request = || AuthUserGetRequest { name: name.to_owned() };
    let answer = match pool.within(ANSWER_WITHIN, auth(pool)?.user_get(request())).await {
        // The token is from before a change. The next request has a new one.
        Err(failure) if failure.kind == FailureKind::TokenRefused => {
            pool.within(ANSWER_WITHIN, auth(pool)?.user_get(request())).await?
        }
        answer => answer?,
    };
    Ok(answer.roles)
}

async fn permissions(pool: &Pool, role: &str) -> Result<Vec<Permission>, Failure> {
    let request = AuthRoleGetRequest { role: role.to_owned() };
    let answer = pool.within(ANSWER_WITHIN, auth(pool)?.role_get(request)).await?;
    let permission = |it: authpb::Permission| Permission {
        kind: match it.perm_type() {
            Type::Read => PermissionKind::Read,
            Type::Write => PermissionKind::Write,
            Type::Readwrite => PermissionKind::ReadWrite,
        },
        key: it.key.to_vec(),
        range_end: it.range_end.to_vec(),
    };
    Ok(answer.perm.into_iter().map(permission).collect())
}

/// Reads the details of each user or role. Those that no longer exist are left out.
async fn read_each<T, F: Future<Output = Result<T, Failure>>>(
    names: Vec<String>,
    read: impl Fn(String) -> F,
) -> Result<Vec<(String, T)>, Failure> {
    let answers = futures::stream::iter(names).map(|name| {
        let answer = read(name.clone());
        async move { (name, answer.await) }
    });
    let answers: Vec<(String, Result<T, Failure>)> = answers.buffered(AT_ONCE).collect().await;
    let found = answers.into_iter().filter_map(|(name, answer)| match answer {
        Ok(answer) => Some(Ok((name, answer))),
        Err(failure) if is_unknown(&failure) => None,
        Err(failure) => Some(Err(failure)),
    });
    found.collect()
}

/// Reads all users and roles or, if only root may see them, those of the session's user.
async fn read(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
    known: Option<(bool, u64)>,
) -> Result<Reply, Failure> {
    let (enabled, revision) = status(pool).await?;
    if known.is_some() && known == enabled.zip(revision) {
        return Ok(Reply::AccessUnchanged);
    }
    let identity = identity(pool, enabled).await;
    report(messages, identity.clone()).await;
    let (users, roles, is_complete) =
        match pool.within(ANSWER_WITHIN, auth(pool)?.user_list(AuthUserListRequest {})).await {
            Ok(answer) => {
                let request = AuthRoleListRequest {};
                let roles = pool.within(ANSWER_WITHIN, auth(pool)?.role_list(request)).await?;
                (answer.users, Some(roles.roles), true)
            }
            Err(failure)
                if matches!(failure.kind, FailureKind::Denied | FailureKind::Anonymous)
                    || is_unknown(&failure) =>
            {
                (identity.user.clone().into_iter().collect(), None, false)
            }
            Err(failure) => return Err(failure),
        };
    let users = read_each(users, |name| async move { user_roles(pool, &name).await }).await?;
    let roles = roles.unwrap_or_else(|| users.iter().flat_map(|(_, it)| it.clone()).collect());
    let roles = roles.into_iter().filter(|role| role != ROOT).collect();
    let roles = read_each(roles, |role| async move { permissions(pool, &role).await }).await?;
    let (users, roles) = (users.into_iter().collect(), roles.into_iter().collect());
    Ok(Reply::Access(AuthFacts { identity, revision, users, roles, is_complete }))
}

async fn change(pool: &Pool, change: AuthChange) -> Result<(), Failure> {
    let mut auth = auth(pool)?;
    let limit = CHANGE_WITHIN;
    match change {
        AuthChange::AddUser { user: name, password } => {
            let options = Some(UserAddOptions { no_password: password.is_none() });
            let password = password.unwrap_or_default().0;
            let request = AuthUserAddRequest { name, password, options, ..Default::default() };
            within(limit, auth.user_add(request)).await.map(drop)
        }
        AuthChange::DeleteUser(name) => {
            within(limit, auth.user_delete(AuthUserDeleteRequest { name })).await.map(drop)
        }
        AuthChange::SetPassword { user: name, password: Secret(password) } => {
            let user = User { name: name.clone(), password: password.clone() };
            let request = AuthUserChangePasswordRequest { name, password, ..Default::default() };
            within(limit, auth.user_change_password(request)).await?;
            // The old password does not renew the session's login any more.
            if pool.logs_in_as(&user.name) {
                pool.become_user(user);
            }
            Ok(())
        }
        AuthChange::GrantRole { user, role } => {
            let request = AuthUserGrantRoleRequest { user, role };
            within(limit, auth.user_grant_role(request)).await.map(drop)
        }
        AuthChange::RevokeRole { user: name, role } => {
            let request = AuthUserRevokeRoleRequest { name, role };
            within(limit, auth.user_revoke_role(request)).await.map(drop)
        }
        AuthChange::AddRole(name) => {
            within(limit, auth.role_add(AuthRoleAddRequest { name })).await.map(drop)
        }
        AuthChange::DeleteRole(role) => {
            within(limit, auth.role_delete(AuthRoleDeleteRequest { role })).await.map(drop)
        }
        AuthChange::GrantPermission { role: name, permission } => {
            let kind = match permission.kind {
                PermissionKind::Read => Type::Read,
                PermissionKind::Write => Type::Write,
                PermissionKind::ReadWrite => Type::Readwrite,
            };
            let (key, range_end) = (permission.key.into(), permission.range_end.into());
            let perm = Some(authpb::Permission { perm_type: kind.into(), key, range_end });
            let request = AuthRoleGrantPermissionRequest { name, perm };
            within(limit, auth.role_grant_permission(request)).await.map(drop)
        }
        AuthChange::RevokePermission { role, permission } => {
            let (key, range_end) = (permission.key.into(), permission.range_end.into());
            let request = AuthRoleRevokePermissionRequest { role, key, range_end };
            within(limit, auth.role_revoke_permission(request)).await.map(drop)
        }
    }
}

/// Logs in as a user, beside the session, and makes a request as this user.
async fn check_login(pool: &Pool, user: &User) -> Result<(), Failure> {
    let (_, wire) = pool.best().into_iter().next().ok_or_else(no_endpoint)?;
    let wire = wire.within(Session::new(Some(user.clone())));
    wire.ready().await.map_err(|status| Failure::from(&status))?;
    let request = AuthUserGetRequest { name: user.name.clone() };
    pool.within(ANSWER_WITHIN, AuthClient::new(wire).user_get(request)).await.map(drop)
}

/// Creates root anew with this password. Only possible while authentication is off.
async fn prepare_root(pool: &Pool, password: &Secret) -> Result<(), Failure> {
    let root = || ROOT.to_owned();
    let mut roles = match user_roles(pool, ROOT).await {
        Ok(roles) => {
            change(pool, AuthChange::DeleteUser(root())).await?;
            roles
        }
        Err(failure) if is_unknown(&failure) => Vec::new(),
        Err(failure) => return Err(failure),
    };
    change(pool, AuthChange::AddUser { user: root(), password: Some(password.clone()) }).await?;
    roles.retain(|role| role != ROOT);
    roles.push(root());
    for role in roles {
        change(pool, AuthChange::GrantRole { user: root(), role }).await?;
    }
    let has_it = user_roles(pool, ROOT).await?.iter().any(|role| role == ROOT);
    let missing = || Failure::new(FailureKind::Server, "root did not get the role root");
    has_it.then_some(()).ok_or_else(missing)
}

/// Enables authentication, and goes on as root.
async fn enable(pool: &Pool, password: Secret) -> Result<(), Failure> {
    prepare_root(pool, &password).await?;
    let enabled = pool.within(CHANGE_WITHIN, auth(pool)?.auth_enable(AuthEnableRequest {})).await;
    if let Err(failure) = enabled
        && (!failure.kind.is_temporary() || status(pool).await?.0 != Some(true))
    {
        return Err(failure);
    }
    let root = User { name: ROOT.to_owned(), password: password.0 };
    for _ in 0..LOGINS_MOST {
        match check_login(pool, &root).await {
            Err(refusal) if refusal.kind == FailureKind::Login => {
                return Err(disable_again(pool, &refusal).await);
            }
            Err(failure) if failure.kind.is_temporary() => {}
            _ => break,
        }
    }
    pool.become_user(root);
    Ok(())
}

/// Disables authentication as the user of before, because root could not log in.
async fn disable_again(pool: &Pool, refusal: &Failure) -> Failure {
    let disabled = async {
        pool.within(CHANGE_WITHIN, auth(pool)?.auth_disable(AuthDisableRequest {})).await.map(drop)
    };
    let text = match disabled.await {
        Ok(()) => format!("root could not log in, so it is off again ({})", refusal.text),
        Err(_) => format!(
            "it is on, but root could not log in ({}); a client certificate with the common name \
             root can disable it",
            refusal.text
        ),
    };
    Failure::new(FailureKind::Server, text)
}
