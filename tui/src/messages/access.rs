//! Users, roles and permissions: what the screen Access asks for, and the changes that it makes.

use client::key_range::KeyRange;
use std::collections::BTreeMap;
use std::fmt;
use text::shell::quote;

/// The superuser, and the role that permits everything. The role need not exist to be granted.
pub const ROOT: &str = "root";

/// A password. It is never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The user that the requests of the session act for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// `None` for no user: authentication is off, or the session has not logged in.
    pub user: Option<String>,
    /// Whether authentication is on; `None` if that is not known.
    pub enabled: Option<bool>,
}

/// All users and roles, or those that this user may see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthFacts {
    pub identity: Identity,
    /// The auth revision, which every change of users and roles increases. Old versions of etcd do not
    /// report it.
    pub revision: Option<u64>,
    /// The roles of each user.
    pub users: BTreeMap<String, Vec<String>>,
    pub roles: BTreeMap<String, Vec<Permission>>,
    /// Whether these are all. Only root may see other users than itself.
    pub is_complete: bool,
}

impl AuthFacts {
    /// The permission of a role for the same range as another one.
    pub fn permission(&self, role: &str, like: &Permission) -> Option<&Permission> {
        self.roles.get(role)?.iter().find(|it| it.is_same_range(like))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionKind {
    Read,
    Write,
    ReadWrite,
}

impl PermissionKind {
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::ReadWrite];

    pub fn reads(self) -> bool {
        self != Self::Write
    }

    pub fn writes(self) -> bool {
        self != Self::Read
    }

    /// As `etcdctl` names it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::ReadWrite => "readwrite",
        }
    }
}

/// A permission as it was granted. It is revoked by exactly this key and range end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    pub kind: PermissionKind,
    pub key: Vec<u8>,
    /// Empty for a single key.
    pub range_end: Vec<u8>,
}

impl Permission {
    pub fn new(kind: PermissionKind, range: &KeyRange) -> Self {
        let range_end = if range.is_single() { Vec::new() } else { range.end.clone() };
        // etcd refuses an empty key; the smallest one is a zero byte.
        let key = if range.start.is_empty() { vec![0] } else { range.start.clone() };
        Self { kind, key, range_end }
    }

    pub fn range(&self) -> KeyRange {
        KeyRange::of_permission(&self.key, &self.range_end)
    }

    /// Whether it was granted for the same range.
    pub fn is_same_range(&self, other: &Self) -> bool {
        self.key == other.key && self.range_end == other.range_end
    }
}

/// A change of users, roles or permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    /// Without a password, the user can log in with a client certificate only.
    AddUser {
        user: String,
        password: Option<Secret>,
    },
    DeleteUser(String),
    SetPassword {
        user: String,
        password: Secret,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole(String),
    DeleteRole(String),
    /// Replaces a permission for the same range.
    GrantPermission {
        role: String,
        permission: Permission,
    },
    RevokePermission {
        role: String,
        permission: Permission,
    },
}

/// What is done, as messages and the journal name it.
impl fmt::Display for AuthChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddUser { user, .. } => write!(f, "add the user {user}"),
            Self::DeleteUser(user) => write!(f, "delete the user {user}"),
            Self::SetPassword { user, .. } => write!(f, "set the password of {user}"),
            Self::GrantRole { user, role } => write!(f, "grant the role {role} to {user}"),
            Self::RevokeRole { user, role } => write!(f, "revoke the role {role} from {user}"),
            Self::AddRole(role) => write!(f, "add the role {role}"),
            Self::DeleteRole(role) => write!(f, "delete the role {role}"),
            Self::GrantPermission { role, permission } => {
                let kind = match permission.kind {
                    PermissionKind::ReadWrite => "read and write",
                    kind => kind.as_str(),
                };
                write!(f, "permit the role {role} to {kind} {}", permission.range())
            }
            Self::RevokePermission { role, permission } => {
                write!(f, "revoke {} from the role {role}", permission.range())
            }
        }
    }
}

impl AuthChange {
    /// The command that does the same. It asks for passwords.
    pub fn etcdctl(&self) -> String {
        let word = |text: &String| quote(text.as_bytes());
        match self {
            Self::AddUser { user, password: Some(_) } => format!("etcdctl user add {}", word(user)),
            Self::AddUser { user, password: None } => {
                format!("etcdctl user add --no-password {}", word(user))
            }
            Self::DeleteUser(user) => format!("etcdctl user delete {}", word(user)),
            Self::SetPassword { user, .. } => format!("etcdctl user passwd {}", word(user)),
            Self::GrantRole { user, role } => {
                format!("etcdctl user grant-role {} {}", word(user), word(role))
            }
            Self::RevokeRole { user, role } => {
                format!("etcdctl user revoke-role {} {}", word(user), word(role))
            }
            Self::AddRole(role) => format!("etcdctl role add {}", word(role)),
            Self::DeleteRole(role) => format!("etcdctl role delete {}", word(role)),
            Self::GrantPermission { role, permission } => {
                let (flag, keys) = range_words(&permission.range());
                let kind = permission.kind.as_str();
                format!("etcdctl role grant-permission {flag}-- {} {kind} {keys}", word(role))
            }
            Self::RevokePermission { role, permission } => {
                let (flag, keys) = range_words(&permission.range());
                format!("etcdctl role revoke-permission {flag}-- {} {keys}", word(role))
            }
        }
    }
}

/// A range for `etcdctl role`: the flag with a space behind it, and the keys.
fn range_words(range: &KeyRange) -> (&'static str, String) {
    let start = quote(&range.start);
    match range.prefix() {
        Some([]) => ("--prefix ", "''".to_owned()),
        Some(_) => ("--prefix ", start),
        None if range.is_single() => ("", start),
        None if range.end == [0] => ("--from-key ", start),
        None => ("", format!("{start} {}", quote(&range.end))),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessRequest {
    /// Find out the user of the requests. The answer is a [`Msg::Identity`](super::msg::Msg::Identity).
    Identify,
    /// Read users and roles, unless authentication and the auth revision are still these.
    Read {
        known: Option<(bool, u64)>,
    },
    /// Log in, and send all requests as this user if that succeeds.
    LogIn {
        user: String,
        password: Secret,
    },
    /// Make these changes one after the other. The first that fails ends them.
    Change {
        title: String,
        changes: Vec<AuthChange>,
    },
    /// Give the user root this password and the role root, enable authentication, and go on as root.
    Enable(Secret),
    Disable,
}

impl AccessRequest {
    /// Whether it changes the cluster.
    pub fn writes(&self) -> bool {
        match self {
            Self::Identify | Self::Read { .. } | Self::LogIn { .. } => false,
            Self::Change { .. } | Self::Enable(_) | Self::Disable => true,
        }
    }

    /// What it does, as messages and the journal name it.
    pub fn title(&self) -> String {
        match self {
            Self::Identify => "ask who this is".to_owned(),
            Self::Read { .. } => "read users and roles".to_owned(),
            Self::LogIn { user, .. } => format!("log in as {user}"),
            Self::Change { title, .. } => title.clone(),
            Self::Enable(_) => "enable authentication".to_owned(),
            Self::Disable => "disable authentication".to_owned(),
        }
    }

    /// The commands that do the same.
    pub fn etcdctl(&self) -> String {
        match self {
            Self::Identify | Self::Read { .. } | Self::LogIn { .. } => {
                "etcdctl auth status && etcdctl user list && etcdctl role list".to_owned()
            }
            Self::Change { changes, .. } => {
                changes.iter().map(AuthChange::etcdctl).collect::<Vec<_>>().join(" && ")
            }
            Self::Enable(_) => {
                "etcdctl user add root && etcdctl user grant-role root root && etcdctl auth enable"
                    .to_owned()
            }
            Self::Disable => "etcdctl auth disable".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_name_ranges_as_etcdctl_takes_them_and_never_a_password() {
        let grant = |range: &str| {
            let range = KeyRange::parse(range).expect(range);
            let permission = Permission::new(PermissionKind::ReadWrite, &range);
            AuthChange::GrantPermission { role: "app".into(), permission }.etcdctl()
        };
        for (range, words) in [
            ("/app/*", "--prefix -- app readwrite /app/"),
            ("/app/x", "-- app readwrite /app/x"),
            ("a to c", "-- app readwrite a c"),
            ("from k on", "--from-key -- app readwrite k"),
            ("all keys", "--prefix -- app readwrite ''"),
        ] {
            assert_eq!(grant(range), format!("etcdctl role grant-permission {words}"));
        }
        let secret = || Secret("pa55".into());
        let add = AuthChange::AddUser { user: "alice".into(), password: Some(secret()) };
        let set = AuthChange::SetPassword { user: "it's".into(), password: secret() };
        let request =
            AccessRequest::Change { title: add.to_string(), changes: vec![add.clone(), set] };
        assert_eq!(request.etcdctl(), r"etcdctl user add alice && etcdctl user passwd 'it'\''s'");
        for request in [request, AccessRequest::Enable(secret())] {
            let all = format!("{request:?} {} {}", request.title(), request.etcdctl());
            assert!(!all.contains("pa55"), "{all}");
        }
    }
}
