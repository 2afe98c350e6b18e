//! The memory limit of this process's control group (v1 or v2), which only Linux has.
//!
//! Invariant: a limit that cannot be read counts as no limit.

use std::path::{Path, PathBuf};

use crate::procfs::{self, number};

/// Control groups v1 have a number near 2^63 for "no limit".
const UNLIMITED_MIN: u64 = 1 << 60;
/// A process with less than this part of its group's memory is not the one that fills the group.
const GROUP_SHARE_DIVISOR: u64 = 10;

/// The directory of a group in the hierarchy that controls memory.
#[derive(Debug, PartialEq, Eq)]
pub struct ControlGroup {
    directory: PathBuf,
    mount: PathBuf,
    is_v1: bool,
}

impl ControlGroup {
    pub fn of_process() -> Option<Self> {
        Self::find(&procfs::read("self/cgroup")?, &procfs::read("self/mountinfo")?)
    }

    /// From the texts of `/proc/self/cgroup` and `/proc/self/mountinfo`.
    fn find(groups: &str, mounts: &str) -> Option<Self> {
        let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
        let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let v1 = groups.clone().find(|(controllers, _)| has_memory(controllers));
        let (_, path) = v1.or_else(|| groups.find(|(controllers, _)| controllers.is_empty()))?;
        mounts.lines().find_map(|line| {
            let (place, source) = line.split_once(" - ")?;
            match source.split(' ').collect::<Vec<_>>()[..] {
                ["cgroup", _, options] if v1.is_some() && has_memory(options) => {}
                ["cgroup2", ..] if v1.is_none() => {}
                _ => return None,
            }
            let mut fields = place.split(' ').skip(3).map(unescape);
            // A container may see only its own part of the hierarchy.
            let (root, mount) = (fields.next()?, fields.next()?);
            let directory = mount.join(Path::new(path).strip_prefix(root).ok()?);
            Some(Self { directory, mount, is_v1: v1.is_some() })
        })
    }

    /// The lowest limit of this group and the groups above it.
    pub fn limit(&self) -> Option<u64> {
        let name = if self.is_v1 { "memory.limit_in_bytes" } else { "memory.max" };
        let groups = self.directory.ancestors().take_while(|path| path.starts_with(&self.mount));
        let limits = groups.filter_map(|group| read(group.join(name)).trim().parse().ok());
        // It covers the groups above that a container does not see.
        let inherited = self.is_v1.then(|| number(&self.stat(), "hierarchical_memory_limit"));
        limits.chain(inherited.flatten()).min().filter(|limit| *limit < UNLIMITED_MIN)
    }

    /// The memory that the kernel cannot drop, given this process's `own`.
    pub fn used(&self, own: u64) -> u64 {
        let labels = if self.is_v1 { ["total_rss", "total_shmem"] } else { ["anon", "shmem"] };
        let stat = self.stat();
        let all: u64 = labels.into_iter().filter_map(|label| number(&stat, label)).sum();
        if own < all / GROUP_SHARE_DIVISOR { own } else { all.max(own) }
    }

    fn stat(&self) -> String {
        read(self.directory.join("memory.stat"))
    }
}

/// A path of `mountinfo`, which escapes spaces and backslashes. systemd's names have the latter.
fn unescape(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\134", "\\").into()
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = root.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
    }

    #[test]
    fn v2_has_the_lowest_limit_above_it_and_does_not_count_the_page_cache() {
        let root = tempfile::tempdir().unwrap();
        let mounts =
            format!("30 23 0:26 / {} rw shared:4 - cgroup2 cgroup2 rw", root.path().display());
        let group = ControlGroup::find("0::/pod/etcd\n", &mounts).unwrap();
        write(root.path(), &[("pod/etcd/memory.max", "max\n")]);
        assert_eq!(group.limit(), None);
        let stat = "anon 500\nfile 9000\nshmem 20\nanon_thp 7\n";
        let files =
            [("pod/memory.max", "700\n"), ("memory.max", "900\n"), ("pod/etcd/memory.stat", stat)];
        write(root.path(), &files);
        assert_eq!((group.limit(), group.used(400)), (Some(700), 520));
        assert_eq!(group.used(10), 10, "other processes fill the group");
    }

    #[test]
    fn v1_is_found_beside_v2_and_in_a_container() {
        let root = tempfile::tempdir().unwrap();
        let mounts = format!(
            "1 0 0:1 / /none rw - cgroup2 cgroup2 rw\n2 0 0:2 / /none rw - cgroup cgroup rw,cpu\n\
             3 0 0:3 /docker/a\\134x2d {} ro - cgroup cgroup rw,memory\n",
            root.path().display()
        );
        let group =
            ControlGroup::find("0::/\n5:cpu:/\n4:memory:/docker/a\\x2d\n", &mounts).unwrap();
        write(root.path(), &[("memory.limit_in_bytes", "9223372036854771712\n")]);
        assert_eq!(group.limit(), None);
        let stat = "rss 1\nhierarchical_memory_limit 800\ntotal_cache 9000\ntotal_rss 300\n";
        write(root.path(), &[("memory.stat", stat)]);
        assert_eq!((group.limit(), group.used(250)), (Some(800), 300));
        assert_eq!(ControlGroup::find("", &mounts), None);
    }
}
