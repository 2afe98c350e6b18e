//! Has etcd's own `etcdutl` make a data directory. Ours has other files, and etcd cannot start on it.
//!
//! # Invariant
//! Success is reported only for a directory that has etcd's database.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use node::backup::file::Hash;

use super::arguments::Restore;

/// The first `etcdutl` on the path that is not this program under that name.
pub fn find() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().and_then(|own| own.canonicalize()).ok();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|directory| directory.join("etcdutl"));
    candidates.find(|it| it.is_file() && it.canonicalize().ok() != own).context(
        "a data directory for etcd is made by its etcdutl, which is not on the path: name it with \
         --etcdutl",
    )
}

/// Restores the plain database `file`.
pub fn restore(
    etcdutl: &Path,
    file: &Path,
    hash: Hash,
    data_dir: &Path,
    arguments: &Restore,
) -> anyhow::Result<()> {
    let mut command = Command::new(etcdutl);
    command.args(["snapshot", "restore"]).arg("--data-dir").arg(data_dir);
    command.arg(format!("--name={}", arguments.name));
    command.arg(format!("--initial-cluster={}", arguments.initial_cluster));
    command.arg(format!("--initial-cluster-token={}", arguments.initial_cluster_token));
    command.arg(format!("--initial-advertise-peer-urls={}", arguments.initial_advertise_peer_urls));
    if let Some(wal_dir) = &arguments.wal_dir {
        command.arg("--wal-dir").arg(wal_dir);
    }
    if hash == Hash::Ignore {
        command.arg("--skip-hash-check");
    }
    if arguments.bump_revision > 0 {
        command.arg(format!("--bump-revision={}", arguments.bump_revision)).arg("--mark-compacted");
    }
    // Before 3.5 the tool is etcdctl.
    command.env("ETCDCTL_API", "3").arg("--").arg(file).stdin(Stdio::null());
    let shown = etcdutl.display();
    let output = command.output().with_context(|| format!("cannot run {shown}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        let error = said.lines().find_map(|line| line.strip_prefix("Error: "));
        let last = || said.lines().rfind(|line| !line.trim().is_empty());
        bail!("{shown} has failed: {}", error.or_else(last).unwrap_or("it gave no reason"));
    }
    if !data_dir.join("member/snap/db").is_file() {
        bail!(
            "{shown} has made no directory for etcd in {}: name etcd's own etcdutl with --etcdutl",
            data_dir.display()
        );
    }
    Ok(())
}
