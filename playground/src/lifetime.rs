//! Clusters that end with the process that created them: `tied-to.json` names that process.
//!
//! Invariant: a tied cluster is deleted once its process has ended, however it ended. The supervisor
//! does that. If it was killed too, or never started, the next command does ([`delete_abandoned`]).

use std::{fs, io, time::Duration};

use crate::{
    PlaygroundError,
    dirs::{ClusterDirs, Home, write_atomically},
    ownership,
    process::ProcessIdentity,
};

/// How often a supervisor looks at the process.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Ties a cluster to this process.
pub(crate) fn tie(dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    let process = ProcessIdentity::of(std::process::id());
    let process = process.ok_or_else(|| io::Error::other("the system does not show this process"));
    let json = process.and_then(|process| Ok(serde_json::to_vec(&process)?));
    write_atomically(&dirs.tie(), &json.map_err(PlaygroundError::file("write", dirs.tie()))?)
}

/// Lets a cluster outlive the process that it was tied to, if any.
pub fn untie(dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    match fs::remove_file(dirs.tie()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(PlaygroundError::file("delete", dirs.tie())(error))
        }
        _ => Ok(()),
    }
}

fn tied_to(dirs: &ClusterDirs) -> Option<ProcessIdentity> {
    serde_json::from_str(&ownership::read_to_string(&dirs.tie()).ok()?).ok()
}

/// Whether the cluster ends with this process.
pub fn ends_with_this_process(dirs: &ClusterDirs) -> bool {
    tied_to(dirs).is_some_and(|process| process.pid == std::process::id() && !process.has_ended())
}

fn is_abandoned(dirs: &ClusterDirs) -> bool {
    tied_to(dirs).is_some_and(|process| process.has_ended())
}

/// Returns when the process of the cluster has ended; never if the cluster has none.
pub(crate) async fn abandoned(dirs: ClusterDirs) {
    if let Some(process) = tied_to(&dirs) {
        while !process.has_ended() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        // A cluster that was untied has its plan. Without both, its directory was deleted.
        if dirs.tie().exists() || !dirs.spec().exists() {
            return;
        }
    }
    std::future::pending().await
}

/// Deletes the cluster if its process has ended. The caller holds the lock of the cluster.
pub(crate) fn delete_if_abandoned(dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    if is_abandoned(dirs) { dirs.delete() } else { Ok(()) }
}

/// Deletes the clusters that have lost their process and their supervisor. What cannot be deleted now
/// is left to a later command.
pub fn delete_abandoned(home: &Home) {
    for name in home.cluster_names().unwrap_or_default() {
        let dirs = home.cluster(&name);
        if is_abandoned(&dirs)
            && let Ok(_no_one_creates) = home.lock_ports()
            && let Ok(Some(_no_supervisor)) = dirs.try_lock()
        {
            if let Ok(socket) = dirs.socket() {
                let _ = fs::remove_file(socket);
            }
            let _ = delete_if_abandoned(&dirs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_without_process_and_supervisor_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::new(directory.path());
        let mut child = std::process::Command::new("/bin/sleep").arg("600").spawn().unwrap();
        let ended = serde_json::to_vec(&ProcessIdentity::of(child.id()).unwrap()).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        for name in ["abandoned", "free", "ours", "supervised"] {
            home.cluster(name).create_node("n1").unwrap();
            fs::write(home.cluster(name).spec(), "").unwrap();
            write_atomically(&home.cluster(name).tie(), &ended).unwrap();
        }
        untie(&home.cluster("free")).unwrap();
        tie(&home.cluster("ours")).unwrap();
        let _supervisor = home.cluster("supervised").try_lock().unwrap();
        delete_abandoned(&home);
        assert_eq!(home.cluster_names().unwrap(), ["free", "ours", "supervised"]);
        assert!(ends_with_this_process(&home.cluster("ours")));
        assert!(!ends_with_this_process(&home.cluster("supervised")));
    }
}
