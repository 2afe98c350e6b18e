//! The operator lock on this machine and the preflight of local nodes, where the scripts cannot run because
//! the system is not Linux.
//!
//! Invariant: a check here refuses or says "untested". It knows too little to pass.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::{Claim, Error, Holder, Need, Outcome, Site};

/// A new member allocates two segments.
const LOG_BYTES: u64 = 128 << 20;

/// Checks the files and the free space that a local node needs.
pub fn check(site: &Site, need: &Need) -> Result<Outcome, Error> {
    match need {
        Need::TrialStart(_) | Need::PeerConnections { .. } | Need::Start => has_files(site)?,
        Need::Defragment { bytes } => has_room(site, bytes + bytes / 10)?,
        Need::Rebuild { bytes } => {
            has_files(site)?;
            has_room(site, bytes + bytes / 10 + LOG_BYTES)?;
        }
        Need::Upgrade { .. } | Need::NewCluster { .. } => os::require_linux("this plan")?,
    }
    Ok(Outcome::Untested("the full check needs Linux".to_owned()))
}

fn has_files(site: &Site) -> Result<(), Error> {
    let files = site.launch.tls_files().into_iter().chain([site.launch.program.clone()]);
    match files.map(PathBuf::from).find(|file| file.is_absolute() && !file.exists()) {
        Some(file) => Err(Error::Refused(format!(
            "{} is gone, so it would not start again: restore that file",
            file.display()
        ))),
        None => Ok(()),
    }
}

fn has_room(site: &Site, needed: u64) -> Result<(), Error> {
    let directory = site.launch.data_dir().unwrap_or_default();
    match Path::new(&directory).ancestors().find_map(|path| os::disk::Space::at(path).ok()) {
        Some(space) if space.free < needed => Err(Error::Refused(format!(
            "{directory} has {} MiB of free space, and {} MiB are needed: free some",
            space.free >> 20,
            needed >> 20
        ))),
        _ => Ok(()),
    }
}

/// Excludes this user's other operators while the files are open. Each key has a file, which names its holder.
pub fn lock(claim: &Claim) -> Result<Vec<File>, Error> {
    // `$TMPDIR` may differ between two operators.
    lock_in(Path::new(&format!("/tmp/etcd-tui-{}", nix::unistd::getuid())), claim)
}

fn lock_in(directory: &Path, claim: &Claim) -> Result<Vec<File>, Error> {
    let failed = |error| Error::Failed(format!("cannot lock in {}: {error}", directory.display()));
    create_private(directory).map_err(failed)?;
    let mut files = Vec::new();
    for key in BTreeSet::from_iter(claim.hashed_keys()) {
        let path = directory.join(format!("operator-{key}.lock"));
        let mut file =
            File::options().read(true).append(true).create(true).open(path).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let name = match io::read_to_string(file) {
                    Ok(name) if !name.is_empty() => text::printable(&name),
                    _ => "another operator".to_owned(),
                };
                return Err(Error::Locked(Holder { name, is_finishing: false }));
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        // On a full disk the lock holds without a name.
        let _ = file.set_len(0).and_then(|()| file.write_all(claim.holder.as_bytes()));
        files.push(file);
    }
    Ok(files)
}

fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let found = directory.symlink_metadata()?;
    if found.is_dir() && found.uid() == nix::unistd::getuid().as_raw() && found.mode() & 0o022 == 0
    {
        Ok(())
    } else {
        Err(io::Error::other("another user can change that directory"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_key_is_refused_with_the_holder_until_that_lets_go() {
        let root = tempfile::tempdir().unwrap();
        let take = |holder: &str, keys: [&str; 2]| {
            let claim =
                Claim { token: 0, keys: keys.map(String::from).into(), holder: holder.into() };
            lock_in(&root.path().join("locks"), &claim)
        };
        let first = take("first", ["a", "b"]).unwrap();
        let holder = Holder { name: "first".into(), is_finishing: false };
        assert_eq!(take("second", ["c", "b"]).err(), Some(Error::Locked(holder)));
        assert!(take("third", ["d", "d"]).is_ok());
        first.iter().for_each(|file| file.unlock().unwrap());
        assert!(take("second", ["a", "b"]).is_ok());
    }

    #[test]
    fn a_check_refuses_what_would_fail_and_passes_nothing() {
        let mut site = Site::default();
        site.launch.program = "/bin/sh".into();
        site.launch.arguments = vec!["--data-dir=/no/such/directory".into()];
        assert!(matches!(check(&site, &Need::Start), Ok(Outcome::Untested(_))));
        let refusal = check(&site, &Need::Rebuild { bytes: 1 << 62 }).unwrap_err();
        assert!(refusal.to_string().contains("free space"), "{refusal}");
        site.launch.program = "/no/such/etcd".into();
        assert!(check(&site, &Need::Start).unwrap_err().to_string().contains("is gone"));
    }
}
