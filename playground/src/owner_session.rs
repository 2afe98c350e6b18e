//! Credentials of the supervisor, drills and applications on clusters with authentication.
//!
//! Our own nodes accept a random token from a file in place of a user (`--owner-token-file`). For an
//! etcd, `etcd-tui login` saves a user name and password. Only the owner of the cluster can read
//! these files. The terminal UI does not use them: it shows keys with the rights of the user that
//! was named for it.

use std::{fs, path::Path, sync::Arc};

use client::{Session, User};
use http::HeaderValue;
use serde::{Deserialize, Serialize};

use crate::{
    PlaygroundError,
    dirs::{ClusterDirs, write_atomically},
};

/// `login.json`.
#[derive(Serialize, Deserialize)]
struct SavedUser {
    name: String,
    password: String,
}

/// Creates the token for our own nodes, unless the cluster has one.
pub fn create_token(dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    let path = dirs.owner_token();
    if token(&path).is_some() {
        return Ok(());
    }
    let token = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
    write_atomically(&path, token.as_bytes())
}

fn token(path: &Path) -> Option<HeaderValue> {
    let text = fs::read_to_string(path).ok()?;
    HeaderValue::from_str(text.trim()).ok().filter(|value| !value.is_empty())
}

/// The session of the cluster's owner. Without token and login it has no user, which is enough while
/// authentication is disabled.
pub fn session(dirs: &ClusterDirs) -> Arc<Session> {
    if let Some(token) = token(&dirs.owner_token()) {
        return Session::with_token(token);
    }
    let saved = fs::read(dirs.login()).ok();
    let saved = saved.and_then(|json| serde_json::from_slice::<SavedUser>(&json).ok());
    Session::new(saved.map(|SavedUser { name, password }| User { name, password }))
}

/// Saves the user for requests to an etcd.
pub fn save(dirs: &ClusterDirs, user: &User) -> Result<(), PlaygroundError> {
    let saved = SavedUser { name: user.name.clone(), password: user.password.clone() };
    let json = serde_json::to_vec(&saved).map_err(std::io::Error::from);
    write_atomically(&dirs.login(), &json.map_err(PlaygroundError::file("write", dirs.login()))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::dirs::{Home, create_dir};

    #[test]
    fn secrets_are_kept_and_are_the_owners_alone() {
        let home = tempfile::tempdir().unwrap();
        let dirs = Home::new(home.path()).cluster("a");
        create_dir(dirs.path()).unwrap();
        create_token(&dirs).unwrap();
        let token = fs::read(dirs.owner_token()).unwrap();
        assert_eq!(token.len(), 64);
        create_token(&dirs).unwrap();
        assert_eq!(fs::read(dirs.owner_token()).unwrap(), token, "nodes that run know the first");
        save(&dirs, &User { name: "root".into(), password: "pw".into() }).unwrap();
        for path in [dirs.owner_token(), dirs.login()] {
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{path:?}");
        }
        fs::remove_file(dirs.owner_token()).unwrap();
        assert!(format!("{:?}", session(&dirs)).contains("root"));
    }
}
