//! The program and the arguments that restore a data directory from a snapshot.
//!
//! For our own node this program does it; for an etcd the `etcdutl` in the same directory, or,
//! before 3.6, the `etcdctl` there. Their arguments are the same.

use std::path::{Path, PathBuf};

use etcd_facts::Behaviour;

use crate::spec::{Binary, ClusterSpec, Engine, NodeSpec};

/// The restore of one node.
#[derive(Clone, Copy, Debug)]
pub struct Restore<'a> {
    /// The snapshot file.
    pub file: &'a Path,
    /// The new data directory, which must not exist.
    pub data_dir: &'a Path,
    /// The token of the new cluster.
    pub token: &'a str,
    /// How much the revision is raised; older revisions are then marked as compacted.
    pub bump_revision: u64,
}

/// The program that restores this node. `own` is the path of this program.
pub fn program(spec: &ClusterSpec, node: &NodeSpec, own: &Path) -> Result<PathBuf, String> {
    match (spec.engine, spec.binary_of(node)) {
        (Engine::Etcd, Some(binary)) => tool(binary),
        (Engine::Builtin | Engine::Etcd, _) => Ok(own.to_owned()),
    }
}

/// Why this cluster cannot be restored from a snapshot; `None` if it can.
pub fn missing(spec: &ClusterSpec, bump: bool) -> Option<String> {
    let binaries = spec.nodes.iter().filter_map(|node| spec.binary_of(node));
    let mut binaries = binaries.filter(|_| spec.engine == Engine::Etcd);
    binaries.find_map(|binary| match tool(binary) {
        Err(why) => Some(why),
        Ok(_) if bump && !binary.version.has(Behaviour::AlwaysRaisesRevision) => Some(format!(
            "the tools of etcd {} cannot raise the revision: use 3.6 or later",
            binary.version
        )),
        Ok(_) => None,
    })
}

fn tool(binary: &Binary) -> Result<PathBuf, String> {
    let beside = |name: &str| Some(binary.path.with_file_name(name)).filter(|path| path.is_file());
    let ctl =
        || beside("etcdctl").filter(|_| !binary.version.has(Behaviour::RestoresOnlyWithEtcdutl));
    beside("etcdutl").or_else(ctl).ok_or_else(|| {
        let wanted = if !binary.version.has(Behaviour::RestoresOnlyWithEtcdutl) {
            "etcdutl or etcdctl"
        } else {
            "etcdutl"
        };
        format!(
            "restoring a snapshot needs {wanted} in the same directory as {}",
            binary.path.display()
        )
    })
}

/// The arguments of that program.
pub fn arguments(spec: &ClusterSpec, node: &NodeSpec, restore: Restore<'_>) -> Vec<String> {
    let mut words = vec!["snapshot".to_owned(), "restore".to_owned()];
    words.push(restore.file.display().to_string());
    let everyone = spec.initial_cluster();
    let data_dir = restore.data_dir.display().to_string();
    let flags: [(&str, &str); 5] = [
        ("name", &node.name),
        ("data-dir", &data_dir),
        ("initial-cluster", &everyone),
        ("initial-cluster-token", restore.token),
        ("initial-advertise-peer-urls", &node.peer_url()),
    ];
    words.extend(flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
    if restore.bump_revision > 0 {
        words.push(format!("--bump-revision={}", restore.bump_revision));
        words.push("--mark-compacted".to_owned());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn etcd(version: &str, tools: &[&str]) -> (tempfile::TempDir, ClusterSpec) {
        let dir = tempfile::tempdir().unwrap();
        for tool in tools {
            std::fs::write(dir.path().join(tool), "").unwrap();
        }
        let path = dir.path().join("etcd");
        let binary = Binary { path, version: version.parse().unwrap(), sha256: String::new() };
        let spec = ClusterSpec::new("a", 3, 23790, 7, false).run_by(Engine::Etcd, Some(binary));
        (dir, spec)
    }

    #[test]
    fn a_missing_restore_tool_is_reported_before_data_is_deleted() {
        let own = ClusterSpec::new("a", 3, 23790, 7, false);
        assert_eq!((missing(&own, false), missing(&own, true)), (None, None));
        assert_eq!(program(&own, &own.nodes[0], Path::new("/own")).unwrap(), Path::new("/own"));
        let (_dir, both) = etcd("3.5.1", &["etcdctl", "etcdutl"]);
        assert!(program(&both, &both.nodes[0], Path::new("/own")).unwrap().ends_with("etcdutl"));
        assert!(missing(&both, true).unwrap().contains("cannot raise the revision"));
        let (_dir, old) = etcd("3.4.23", &["etcdctl"]);
        assert!(program(&old, &old.nodes[0], Path::new("/own")).unwrap().ends_with("etcdctl"));
        let (_dir, new) = etcd("3.6.6", &["etcdctl"]);
        assert!(missing(&new, false).unwrap().contains("needs etcdutl in the same directory"));
        let (_dir, whole) = etcd("3.6.6", &["etcdutl"]);
        assert_eq!(missing(&whole, true), None);
    }

    #[test]
    fn a_revision_is_raised_only_together_with_a_compaction() {
        let spec = ClusterSpec::new("a", 1, 23790, 7, false);
        let of = |bump_revision| {
            let restore = Restore {
                file: Path::new("/f"),
                data_dir: Path::new("/d"),
                token: "t",
                bump_revision,
            };
            arguments(&spec, &spec.nodes[0], restore).join(" ")
        };
        assert_eq!(
            of(0),
            "snapshot restore /f --name=n1 --data-dir=/d \
             --initial-cluster=n1=http://127.0.0.1:23791 --initial-cluster-token=t \
             --initial-advertise-peer-urls=http://127.0.0.1:23791"
        );
        assert!(of(9).ends_with("--bump-revision=9 --mark-compacted"));
    }
}
