//! Encodes users, roles and the auth status as table rows, in the encoding that etcd stores.
//!
//! One row contains the enabled flag and the auth revision. Each user and each role has its own
//! row.

use prost::Message as _;
use proto::authpb;

use super::state::{Auth, Role, User};
use crate::MetaRow;

/// Table numbers. They are part of the file format and must not change.
pub const SWITCH: u8 = 20;
pub const USER: u8 = 21;
pub const ROLE: u8 = 22;

const SWITCH_KEY: &[u8] = b"auth";

/// A row that cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadAuthRow;

/// The row of the enabled flag and the auth revision.
pub fn switch(auth: &Auth) -> MetaRow {
    let mut value = vec![u8::from(auth.enabled)];
    value.extend_from_slice(&auth.revision.to_be_bytes());
    MetaRow { table: SWITCH, key: SWITCH_KEY.to_vec(), value: Some(value) }
}

/// The row of a user; it deletes the row if the user does not exist.
pub fn user(auth: &Auth, name: &str) -> MetaRow {
    let wire = |user: &User| authpb::User {
        name: name.to_owned().into(),
        password: user.password_hash.clone().into(),
        roles: user.roles.clone(),
        options: Some(authpb::UserAddOptions { no_password: user.no_password }),
    };
    let value = auth.user(name).map(|user| wire(user).encode_to_vec());
    MetaRow { table: USER, key: name.into(), value }
}

/// The row of a role; it deletes the row if the role does not exist.
pub fn role(auth: &Auth, name: &str) -> MetaRow {
    let wire = |role: &Role| authpb::Role {
        name: name.to_owned().into(),
        key_permission: role.permissions().to_vec(),
    };
    let value = auth.role(name).map(|role| wire(role).encode_to_vec());
    MetaRow { table: ROLE, key: name.into(), value }
}

/// All rows; none if nothing was ever changed.
pub fn dump(auth: &Auth) -> Vec<MetaRow> {
    if *auth == Auth::default() {
        return Vec::new();
    }
    let users = auth.users.keys().map(|name| user(auth, name));
    let roles = auth.roles.keys().map(|name| role(auth, name));
    std::iter::once(switch(auth)).chain(users).chain(roles).collect()
}

/// Loads one row while a state is restored. The name of a user or role comes from the value,
/// because the row's key may be a hash of it.
pub fn load(auth: &mut Auth, table: u8, value: &[u8]) -> Result<(), BadAuthRow> {
    let text = |name: bytes::Bytes| match String::from_utf8(name.into()) {
        Ok(name) if !name.is_empty() => Ok(name),
        _ => Err(BadAuthRow),
    };
    match table {
        SWITCH => {
            let (enabled, revision) = value.split_first().ok_or(BadAuthRow)?;
            auth.enabled = *enabled != 0;
            auth.revision = u64::from_be_bytes(revision.try_into().map_err(|_| BadAuthRow)?);
        }
        USER => {
            let wire = authpb::User::decode(value).map_err(|_| BadAuthRow)?;
            let mut roles = wire.roles;
            roles.sort();
            let user = User {
                password_hash: wire.password.to_vec(),
                no_password: wire.options.is_some_and(|options| options.no_password),
                roles,
            };
            auth.users.insert(text(wire.name)?, user);
        }
        ROLE => {
            let wire = authpb::Role::decode(value).map_err(|_| BadAuthRow)?;
            auth.roles.insert(text(wire.name)?, Role::new(wire.key_permission));
        }
        _ => return Err(BadAuthRow),
    }
    Ok(())
}
