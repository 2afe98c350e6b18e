//! Keeps apart what is remembered of the clusters that one name has stood for.
//!
//! Hosts, identities and plans are stored under a *memory name*. The first cluster of a title has the
//! title itself, as in earlier releases. `names/` lists the clusters of each title, the latest first.
//! They are compared by their addresses alone, because a plan must be found while no member
//! responds, and while a recovery changes the cluster id.
//!
//! Invariant: what is remembered of another cluster is set aside, and is neither used nor deleted.

use std::path::{Path, PathBuf};

use hosts::{Memory, MemoryError, Site};
use operations::cluster::remembered::Remembered;
use protocol::LaterFormat;
use protocol::identity::{self, ClusterIdentity, History, Sameness};
use serde::{Deserialize, Serialize};

use super::Contexts;
use crate::state_dir;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KnownCluster {
    identity: ClusterIdentity,
    memory_name: String,
}

/// The clusters that a title has stood for.
pub struct Namesakes {
    state_directory: PathBuf,
    title: String,
    clusters: Vec<KnownCluster>,
}

impl Namesakes {
    /// `None` without a state directory.
    pub fn open(title: &str) -> Result<Option<Self>, LaterFormat> {
        state_dir::open().ok().map(|home| Self::read(home.path(), title)).transpose()
    }

    fn read(state_directory: &Path, title: &str) -> Result<Self, LaterFormat> {
        let mut namesakes = Self {
            state_directory: state_directory.to_owned(),
            title: title.to_owned(),
            clusters: Vec::new(),
        };
        match namesakes.memory("names", title).read() {
            Ok(clusters) => namesakes.clusters = clusters,
            Err(MemoryError::LaterFormat(later)) => return Err(later),
            Err(MemoryError::Unreadable { .. } | MemoryError::Damaged { .. }) => {
                namesakes.attribute_unlisted(ClusterIdentity::default());
            }
        }
        Ok(namesakes)
    }

    pub fn memory(&self, what: &str, memory_name: &str) -> Memory {
        Memory::new(&self.state_directory, what, memory_name)
    }

    /// Says whose the files of an earlier release are. Otherwise the next cluster gets them.
    pub fn attribute_unlisted(&mut self, identity: ClusterIdentity) {
        let exists = |what: &&str| self.memory(what, &self.title).exists();
        if self.clusters.is_empty() && ["hosts", "plans", "identities"].iter().any(exists) {
            self.clusters.push(KnownCluster { identity, memory_name: self.title.clone() });
        }
    }

    /// The identity with the other hosts and members, each of which leads to that cluster, too.
    fn with_members(&self, known: &KnownCluster) -> ClusterIdentity {
        let mut identity = known.identity.clone();
        let sites: Vec<Site> = self.memory("hosts", &known.memory_name).load().unwrap_or_default();
        for site in sites.iter().filter(|site| site.is_listed) {
            site.add_to(&mut identity);
        }
        let remembered: Remembered =
            self.memory("identities", &known.memory_name).load().unwrap_or_default();
        remembered.members.iter().for_each(|member| identity.add_advertised(&member.client_urls));
        identity
    }

    /// Makes `present` the latest cluster, and returns its memory name. With `is_latest` the user has
    /// said that it is the one that the title stood for before.
    pub fn select(&mut self, present: &ClusterIdentity, is_latest: bool) -> String {
        let is_same = |known: &KnownCluster| {
            identity::compare(&self.with_members(known), present, History::Unknown)
                == Sameness::Same
        };
        let mut position = self.clusters.iter().position(is_same);
        if is_latest {
            // The new address may have been opened before the user said so.
            let is_new = position == Some(0)
                && self.clusters[0].memory_name == self.new_name(present, self.clusters.len() - 1);
            if is_new && self.clusters.len() > 1 {
                position = Some(1);
            } else if !self.clusters.is_empty() {
                position = Some(0);
            }
        }
        let mut identity = present.clone();
        let memory_name = match position {
            Some(position) => {
                let known = self.clusters.remove(position);
                identity.kube_uid = identity.kube_uid.or(known.identity.kube_uid);
                known.memory_name
            }
            None => self.new_name(present, self.clusters.len()),
        };
        self.clusters.insert(0, KnownCluster { identity, memory_name: memory_name.clone() });
        memory_name
    }

    /// It has the address, so that two clusters get two names even if the list cannot be saved.
    fn new_name(&self, identity: &ClusterIdentity, earlier_clusters: usize) -> String {
        match earlier_clusters {
            0 => self.title.clone(),
            number => format!("{identity} {number}"),
        }
    }

    pub fn count(&self) -> usize {
        self.clusters.len()
    }

    /// The cluster before the latest one, if hosts or plans of it are remembered.
    pub fn set_aside(&self) -> Option<&ClusterIdentity> {
        let known = self.clusters.get(1)?;
        let exists = |what: &&str| self.memory(what, &known.memory_name).exists();
        ["hosts", "plans"].iter().any(exists).then_some(&known.identity)
    }

    pub fn save(&self) {
        let list = self.memory("names", &self.title);
        if !list.read::<Vec<KnownCluster>>().is_ok_and(|stored| stored == self.clusters) {
            // The next session comes to the same memory name. A full disk must not stop a rescue.
            let _ = list.save(&self.clusters);
        }
    }
}

impl Contexts {
    /// Notes which cluster a name has stood for, before a context is saved under it.
    pub async fn before_saving(&self, name: &str) -> anyhow::Result<()> {
        let Some(mut namesakes) = Namesakes::open(name)? else { return Ok(()) };
        let identity = match self.load(name) {
            Ok(context) => context.identity(name, &context.arguments()).await.unwrap_or_default(),
            Err(_) => ClusterIdentity::default(),
        };
        namesakes.attribute_unlisted(identity);
        namesakes.save();
        Ok(())
    }

    /// Removes a context. The port of a tunnel no longer stands for its cluster then.
    pub async fn retire(&self, name: &str) -> anyhow::Result<()> {
        self.before_saving(name).await?;
        let runs_here =
            self.load(name).is_ok_and(|context| context.way() == Some(hosts::Way::Here));
        self.remove(name)?;
        if !runs_here && let Some(mut namesakes) = Namesakes::open(name)? {
            for known in
                namesakes.clusters.iter_mut().filter(|known| known.identity.may_be_tunnel())
            {
                known.identity = ClusterIdentity::default();
            }
            namesakes.save();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_every_release_are_read() {
        let releases =
            std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/upgrades/releases"))
                .unwrap();
        let with_names = Vec::from_iter(
            releases.flatten().map(|entry| entry.path()).filter(|path| path.join("names").exists()),
        );
        assert!(!with_names.is_empty());
        for release in with_names {
            let [known] = &Namesakes::read(&release, "prod").unwrap().clusters[..] else {
                panic!("{release:?}")
            };
            assert_eq!((known.memory_name.as_str(), known.identity.endpoints.len()), ("prod", 3));
        }
    }

    fn select(state: &Path, host: &str, is_latest: bool) -> String {
        let mut identity = ClusterIdentity::of_title("prod");
        identity.add_ssh_host(host);
        let mut namesakes = Namesakes::read(state, "prod").unwrap();
        let memory_name = namesakes.select(&identity, is_latest);
        namesakes.save();
        memory_name
    }

    #[test]
    fn a_remembered_host_leads_to_the_same_memory_and_a_strange_one_does_not() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path();
        let sites = ["cp1", "cp2"]
            .map(|host| serde_json::json!({"is_listed": true, "ssh": {"host": host}}));
        Memory::new(state, "hosts", "prod").save(&sites).unwrap();
        assert_eq!(select(state, "cp1", false), "prod");
        assert_eq!(select(state, "root@cp2", false), "prod");
        let other = select(state, "other", false);
        assert_ne!(other, "prod");
        assert_eq!(select(state, "cp1", false), "prod");
        assert_eq!(select(state, "other", false), other);
    }

    #[test]
    fn the_user_can_say_that_a_new_address_is_the_same_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path();
        select(state, "cp1", false);
        assert_eq!(select(state, "bastion", true), "prod");
        assert_ne!(select(state, "vpn", false), "prod");
        for is_latest in [true, true, false] {
            assert_eq!(select(state, "vpn", is_latest), "prod");
        }
    }
}
