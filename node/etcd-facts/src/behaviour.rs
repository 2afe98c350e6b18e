//! The behaviours in which versions of etcd differ. Paths and numbers refer to github.com/etcd-io/etcd.
//!
//! Invariant: no other module compares a version of etcd with a number.

use crate::Version;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// Without `--logger=zap`.
    LogsJson,
    /// Without `--pre-vote`.
    PreVotes,
    /// It can be upgraded to the next minor version member by member while authentication is on.
    UpgradesWithAuthentication,
    /// After it has joined with a snapshot, it accepts simple tokens without a restart.
    AcceptsTokensAfterSnapshot,
    /// A member may be added while a voter is down, if the larger cluster would have its quorum.
    AddsBesideAbsentVoter,
    /// HashKV reads no data for the revision of a compaction that this process has finished.
    KeepsCompactionHashes,
    HasNoV2Api,
    RestoresOnlyWithEtcdutl,
    /// Its tools have `--bump-revision`. Some earlier patch releases have it too, so the tools on hosts are asked.
    AlwaysRaisesRevision,
}

impl Behaviour {
    /// The first release of each 3.x series that has it, as minor and patch. All series after the last one have it.
    fn since(self) -> &'static [(u32, u32)] {
        match self {
            // `NewConfig` in server/embed/config.go.
            Self::LogsJson | Self::PreVotes => &[(5, 0)],
            // The guide "Upgrade etcd from v3.4 to v3.5" excludes it.
            Self::UpgradesWithAuthentication => &[(5, 0)],
            // Pull request 13205: `Recover` in server/auth/store.go enables the token provider.
            Self::AcceptsTokensAfterSnapshot => &[(4, 19), (5, 5)],
            // `mayAddMember` in server/etcdserver/server.go.
            Self::AddsBesideAbsentVoter => &[(5, 30), (6, 11)],
            // `hashStorage` in server/mvcc/hash.go.
            Self::KeepsCompactionHashes => &[(5, 5)],
            // server/etcdmain/config.go has lost `--enable-v2`.
            Self::HasNoV2Api => &[(6, 0)],
            // snapshot_command.go of etcdctl and of etcdutl.
            Self::RestoresOnlyWithEtcdutl | Self::AlwaysRaisesRevision => &[(6, 0)],
        }
    }
}

/// The flags that each 3.x series has removed. A final `-` stands for all that begin so.
const REMOVED_FLAGS: [(u32, &[&str]); 2] = [
    (6, &["--enable-v2", "--experimental-enable-v2v3", "--proxy", "--proxy-"]),
    (7, &["--experimental-", "--discovery", "--discovery-proxy"]),
];

impl Version {
    pub fn has(self, behaviour: Behaviour) -> bool {
        let releases = behaviour.since();
        match releases.iter().find(|(minor, _)| self.series() == (3, *minor)) {
            Some((_, patch)) => self.patch.unwrap_or(0) >= *patch,
            None => releases.iter().all(|(minor, _)| self.series() > (3, *minor)),
        }
    }

    /// For an image, which cannot be asked.
    pub fn has_removed(self, flag: &str) -> bool {
        let earlier = REMOVED_FLAGS.iter().filter(|(minor, _)| (3, *minor) <= self.series());
        earlier
            .flat_map(|(_, flags)| *flags)
            .any(|removed| flag == *removed || removed.ends_with('-') && flag.starts_with(removed))
    }

    /// The release of its series that the upgrade guide of the next series requires.
    pub fn minimum_for_upgrade(self) -> Option<Self> {
        let patch = match self.series() {
            (3, 5) => 32,
            (3, 6) => 11,
            _ => return None,
        };
        Some(Self { patch: Some(patch), ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn those_with(behaviour: Behaviour, versions: &str) -> String {
        Vec::from_iter(
            versions.split(' ').filter(|text| Version::parse(text).unwrap().has(behaviour)),
        )
        .join(" ")
    }

    #[test]
    fn a_backported_change_begins_anew_in_each_series() {
        assert_eq!(
            those_with(
                Behaviour::AddsBesideAbsentVoter,
                "3.4.45 3.5.29 3.5.30 3.6.10 3.6.11 3.7.0 3.10.0"
            ),
            "3.5.30 3.6.11 3.7.0 3.10.0"
        );
        assert_eq!(
            those_with(
                Behaviour::AcceptsTokensAfterSnapshot,
                "3.3.27 3.4.18 3.4.19 3.5.4 3.5.5 3.6"
            ),
            "3.4.19 3.5.5 3.6"
        );
    }

    #[test]
    fn only_etcd_3_4_needs_extra_flags() {
        for behaviour in [Behaviour::LogsJson, Behaviour::PreVotes] {
            assert_eq!(those_with(behaviour, "3.4.23 3.5.1 3.7.4"), "3.5.1 3.7.4");
        }
    }

    #[test]
    fn a_removed_flag_does_not_take_longer_ones_with_it() {
        let version = Version::parse("3.7.4").unwrap();
        assert!(
            version.has_removed("--discovery")
                && version.has_removed("--experimental-max-learners")
        );
        assert!(
            !version.has_removed("--discovery-fallback") && !version.has_removed("--discovery-srv")
        );
    }
}
