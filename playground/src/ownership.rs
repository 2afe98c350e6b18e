//! Checks that no other user can change a file or directory.
//!
//! A plan names programs to run, and a state file names processes to kill. A user who can change
//! them, or replace a directory above them, can act as this user. So a path is checked with all its
//! parent directories: the owner must be this user or root, and no other user may have write
//! permission. Sticky directories such as `/tmp` are accepted as parents, because only the owner of
//! an entry can replace it there.
//!
//! Write permission for a group is accepted if the group is the user's private one, since some
//! systems create directories like that (umask 002).

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::LazyLock,
};

use nix::unistd::{Group, Uid, User, getuid};

use crate::PlaygroundError;

const WRITABLE_BY_GROUP: u32 = 0o020;
const WRITABLE_BY_OTHERS: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// The identity of this user that file permissions are compared with.
#[derive(Clone, Copy, Debug)]
struct CurrentUser {
    uid: u32,
    /// The group whose only member is this user.
    private_group: Option<u32>,
    /// The uid that stands for all users outside of this user namespace.
    outside: Option<u32>,
}

/// Looked up once, because this may ask a directory service.
static CURRENT_USER: LazyLock<CurrentUser> = LazyLock::new(CurrentUser::now);

/// The metadata that decides whether a path is safe.
#[derive(Clone, Copy, Debug)]
struct Ownership {
    uid: u32,
    gid: u32,
    mode: u32,
    is_dir: bool,
    is_link: bool,
}

impl Ownership {
    fn of(metadata: &Metadata) -> Self {
        Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode(),
            is_dir: metadata.is_dir(),
            is_link: metadata.is_symlink(),
        }
    }
}

impl CurrentUser {
    fn now() -> Self {
        let uid = getuid();
        Self {
            uid: uid.as_raw(),
            private_group: private_group(uid),
            outside: os::process::overflow_user(),
        }
    }

    /// Why a path is not safe. `above` is set for parent directories.
    fn objection(self, place: Ownership, above: bool) -> Option<String> {
        let trusted = place.uid == self.uid
            || place.uid == 0
            || (above && self.outside.is_some_and(|outside| place.uid == outside));
        if !trusted {
            return Some(format!("belongs to another user (uid {})", place.uid));
        }
        // The mode of a symbolic link has no meaning; its target is checked separately.
        if place.is_link || (above && place.is_dir && place.mode & STICKY != 0) {
            return None;
        }
        let group = place.mode & WRITABLE_BY_GROUP != 0
            && place.gid != 0
            && self.private_group != Some(place.gid);
        let others = place.mode & WRITABLE_BY_OTHERS != 0;
        (group || others).then(|| "can be changed by other users".to_owned())
    }
}

/// The user's own group, if it is named like him and has no other member.
fn private_group(uid: Uid) -> Option<u32> {
    let user = User::from_uid(uid).ok()??;
    let group = Group::from_gid(user.gid).ok()??;
    let alone = group.mem.iter().all(|member| *member == user.name);
    (group.name == user.name && alone).then(|| group.gid.as_raw())
}

/// Checks a path that exists or will be created, and every directory above it.
///
/// # Errors
/// [`PlaygroundError::Unsafe`] if another user could change or replace it.
pub fn check(path: &Path) -> Result<(), PlaygroundError> {
    check_upwards(path)?;
    // The target of a link has parent directories of its own.
    path.canonicalize().map_or(Ok(()), |real| check_upwards(&real))
}

fn check_upwards(path: &Path) -> Result<(), PlaygroundError> {
    let places = path.ancestors().filter(|place| !place.as_os_str().is_empty());
    for (height, place) in places.enumerate() {
        let metadata = match fs::symlink_metadata(place) {
            Ok(metadata) => metadata,
            // It will be created in the directory that is checked next.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(PlaygroundError::file("read", place)(error)),
        };
        if let Some(why) = CURRENT_USER.objection(Ownership::of(&metadata), height > 0) {
            return Err(PlaygroundError::Unsafe { path: place.to_owned(), why });
        }
    }
    Ok(())
}

/// Reads a text file that no other user can change.
///
/// # Errors
/// [`PlaygroundError::File`] if it cannot be read, [`PlaygroundError::Unsafe`] as in [`check`].
pub fn read_to_string(path: &Path) -> Result<String, PlaygroundError> {
    check(path)?;
    fs::read_to_string(path).map_err(PlaygroundError::file("read", path))
}

/// Whether the peer of a socket is this user or root.
pub fn is_trusted(uid: u32) -> bool {
    uid == 0 || uid == getuid().as_raw()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const USER: CurrentUser = CurrentUser { uid: 1000, private_group: Some(1000), outside: None };

    fn directory(uid: u32, gid: u32, mode: u32) -> Ownership {
        Ownership { uid, gid, mode, is_dir: true, is_link: false }
    }

    #[test]
    fn only_this_user_and_root_may_own_or_write() {
        for (place, above, safe) in [
            (directory(1000, 100, 0o755), false, true),
            (directory(0, 0, 0o755), false, true),
            (directory(0, 0, 0o1777), true, true),
            (directory(1000, 1000, 0o775), false, true),
            (directory(0, 0, 0o775), true, true),
            (directory(1001, 1001, 0o700), false, false),
            (directory(1001, 1001, 0o755), true, false),
            (directory(1000, 100, 0o775), false, false),
            (directory(1000, 1000, 0o777), false, false),
            // In the directory itself, any user could create a file with the expected name.
            (directory(0, 0, 0o1777), false, false),
        ] {
            assert_eq!(USER.objection(place, above).is_none(), safe, "{place:?} {above}");
        }
    }

    #[test]
    fn root_outside_of_a_user_namespace_may_own_what_is_above() {
        let inside = CurrentUser { outside: Some(65534), ..USER };
        let root = directory(65534, 65534, 0o755);
        assert!(inside.objection(root, true).is_none() && USER.objection(root, true).is_some());
        assert!(inside.objection(root, false).is_some());
    }

    #[test]
    fn a_directory_that_others_can_exchange_is_refused_from_above_and_behind_links() {
        let dir = tempfile::tempdir().unwrap();
        let open = dir.path().join("open");
        let inner = open.join("inner");
        fs::create_dir_all(&inner).unwrap();
        assert!(check(&inner).is_ok());
        assert!(check(&inner.join("not/there/yet")).is_ok());
        fs::set_permissions(&open, fs::Permissions::from_mode(0o777)).unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&inner, &link).unwrap();
        for path in [&inner, &inner.join("not/there/yet"), &link] {
            let why = check(path).unwrap_err().to_string();
            assert!(why.contains("open can be changed by other users"), "{why}");
        }
    }

    #[test]
    fn a_file_that_others_can_write_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.toml");
        fs::write(&path, "x").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "x");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
        assert!(read_to_string(&path).is_err());
    }
}
