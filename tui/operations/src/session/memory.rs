//! What a session remembers of its cluster for later sessions.
//!
//! Invariant: a memory that cannot be saved stops nothing, because that must not stop a rescue.

use hosts::Memory;

use super::ClusterSession;
use crate::cluster::Cluster;
use crate::cluster::remembered::{Remembered, Sighting};

impl ClusterSession {
    /// A local cluster has its own directory, which is deleted with it.
    pub(super) fn memory(&self, what: &str) -> Option<Memory> {
        if let Some(own) = self.means.control.as_ref().and_then(|control| control.directory()) {
            return Some(Memory::new(&own, what, &self.cluster));
        }
        let name = self.means.known_as.memory_name.as_ref().unwrap_or(&self.cluster);
        Some(Memory::new(self.means.state_directory.as_ref()?, what, name))
    }

    /// What earlier sessions have seen of this cluster. Release 0.2.0 remembered only the hosts.
    pub fn remembered(&self) -> Remembered {
        let own: Option<Remembered> = self.memory("identities").and_then(|it| it.load().ok()?);
        own.unwrap_or_else(|| {
            let sites: Vec<hosts::Site> =
                self.memory("hosts").and_then(|it| it.load().ok()).unwrap_or_default();
            let members = sites
                .into_iter()
                .filter(|it| it.is_listed && it.member.id != 0)
                .map(|it| it.member)
                .collect();
            Remembered { members, ..Remembered::default() }
        })
    }

    /// Lets the next cluster that is seen take the place of the remembered one.
    pub fn forget(&self) {
        if self.remembered() != Remembered::default() {
            drop(self.memory("identities").map(|it| it.save(&Remembered::default())));
        }
    }

    /// Adds what is seen now. With `is_accepted` it replaces what was remembered, also of another cluster.
    pub fn remember(&self, cluster: &Cluster, is_accepted: bool) {
        self.change_memory(|remembered| *remembered = remembered.with(cluster, is_accepted));
    }

    pub(crate) fn change_memory(&self, change: impl FnOnce(&mut Remembered)) {
        let mut after = self.remembered();
        change(&mut after);
        if let Some(memory) = self.memory("identities")
            && memory.load::<Remembered>().is_ok_and(|stored| stored != after)
        {
            let _ = memory.save(&after);
        }
    }

    /// Only a saved context is expected to lead to the same cluster each time, and not during a recovery.
    pub(crate) fn expects_same_cluster(&self) -> bool {
        self.means.known_as.identity.is_saved_context()
            && self.saved_plans().iter().all(|plan| plan.choices.recovery().is_none())
    }

    /// Whether the members of this cluster must not take the place of the remembered ones.
    pub(crate) fn doubts(&self, cluster: &Cluster) -> bool {
        Sighting::of_polls(cluster).is_some_and(|seen| self.remembered().doubt(&seen).is_some())
            && self.expects_same_cluster()
    }
}
