//! Creates the users of a new cluster, and enables authentication.
//!
//! Invariant: the supervisor can still do everything afterwards.

use std::time::Duration;

use client::{Failure, Wire, within};
use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, auth_client::AuthClient,
};
use protocol::{ClusterView, Request};
use serde::Deserialize;

use crate::{Client, Engine, PlaygroundError, probe};

const ROOT: &str = "root";
/// Time limit of a request; hashing a password takes a while.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A user, with the prefixes of its rights. Without any, it may read and write all keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct NewUser {
    pub name: String,
    pub password: String,
    #[serde(default)]
    pub read: Vec<String>,
    #[serde(default)]
    pub write: Vec<String>,
    #[serde(default)]
    pub readwrite: Vec<String>,
}

impl NewUser {
    fn permissions(&self) -> Vec<Permission> {
        let mut prefixes = [&self.read, &self.write, &self.readwrite].map(Vec::as_slice).concat();
        if prefixes.is_empty() {
            prefixes.push(String::new());
        }
        let permission = |prefix: &String| {
            // etcd keeps one permission for a range, so `read` and `write` of it become one.
            let has = |list: &[String]| list.contains(prefix) || self.readwrite.contains(prefix);
            let kind = match (has(&self.read), has(&self.write)) {
                (true, false) => Type::Read,
                (false, true) => Type::Write,
                _ => Type::Readwrite,
            };
            let key = client::key_range::range_start(prefix.as_bytes()).into();
            let range_end = client::key_range::prefix_end(prefix.as_bytes()).into();
            Permission { perm_type: kind.into(), key, range_end }
        };
        prefixes.iter().map(permission).collect()
    }
}

/// Checks the users before a cluster is created for them.
pub fn check(users: &[NewUser]) -> Result<(), PlaygroundError> {
    for (at, NewUser { name, password, read, write, readwrite }) in users.iter().enumerate() {
        let why = if name.is_empty() || name.contains(':') || password.is_empty() {
            "needs a name without a colon, and a password"
        } else if name.contains(char::is_control) || password.contains(char::is_control) {
            "has a control character in its name or password: remove it"
        } else if users[..at].iter().any(|other| other.name == *name) {
            "appears twice: remove one"
        } else if name == ROOT && read.len() + write.len() + readwrite.len() > 0 {
            "may do everything: leave its permissions out"
        } else {
            continue;
        };
        return Err(PlaygroundError::Usage(format!("the user {name:?} {why}")));
    }
    Ok(())
}

/// Gives each user a role of its name. etcd needs the user root, which gets a random password unless
/// it is among them.
pub async fn create(
    client: &Client,
    view: &ClusterView,
    users: &[NewUser],
) -> Result<(), PlaygroundError> {
    let root = users.iter().find(|user| user.name == ROOT).cloned().unwrap_or_else(|| NewUser {
        name: ROOT.to_owned(),
        password: format!("{:032x}", rand::random::<u128>()),
        ..NewUser::default()
    });
    let enable = async {
        let url = view.endpoints().into_iter().next().unwrap_or_default();
        let mut auth = AuthClient::new(Wire::new(probe::channel(&url)?, client.session()));
        for user in users.iter().filter(|user| user.name != ROOT).chain([&root]) {
            add(&mut auth, user).await?;
        }
        within(TIMEOUT, auth.auth_enable(AuthEnableRequest {})).await
    };
    enable.await.map_err(|failure: Failure| {
        PlaygroundError::Refused(format!("cannot create the users: {failure}"))
    })?;
    if view.engine == Engine::Etcd.as_str() {
        client.perform(Request::Login { name: root.name, password: root.password }).await?;
    }
    Ok(())
}

async fn add(auth: &mut AuthClient<Wire>, user: &NewUser) -> Result<(), Failure> {
    let (name, password) = (|| user.name.clone(), user.password.clone());
    let request = AuthUserAddRequest { name: name(), password, ..Default::default() };
    within(TIMEOUT, auth.user_add(request)).await?;
    within(TIMEOUT, auth.role_add(AuthRoleAddRequest { name: name() })).await?;
    for permission in user.permissions() {
        let request = AuthRoleGrantPermissionRequest { name: name(), perm: Some(permission) };
        within(TIMEOUT, auth.role_grant_permission(request)).await?;
    }
    let request = AuthUserGrantRoleRequest { user: name(), role: name() };
    within(TIMEOUT, auth.user_grant_role(request)).await.map(drop)
}
