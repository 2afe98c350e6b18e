//! Settings of all nodes of a cluster, under the names of etcd's flags.
//!
//! A setting that is not given has the default of the program, except that pre-vote is always
//! enabled (etcd 3.4 disables it by default).

use serde::{Deserialize, Serialize};

use crate::PlaygroundError;

/// Longest election timeout that etcd accepts, in milliseconds.
const ELECTION_MAX_MS: u32 = 50_000;

/// What our own nodes do when the leader dies. An etcd has only its own way.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Failover {
    /// They elect another at once, and finish the writes that were under way.
    Fast,
    /// They wait for the election timeout, and those writes time out.
    Etcd,
}

impl Failover {
    /// The word on the command line and in files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fast => "fast",
            Self::Etcd => "etcd",
        }
    }
}

/// The settings; `None` stands for the default.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are etcd's flags")]
pub struct Settings {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_interval_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_timeout_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_backend_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_vote: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<Failover>,
    /// Whether members call each other without proxies. Their links then have no faults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct_links: bool,
}

impl Settings {
    /// Whether all settings are defaults.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The same with etcd's failover, unless one is chosen: what passes then also passes on etcd.
    pub fn for_applications(self) -> Self {
        Self { failover: self.failover.or(Some(Failover::Etcd)), ..self }
    }

    /// Checks the values before a cluster is created with them.
    pub fn check(&self) -> Result<(), PlaygroundError> {
        let heartbeat = self.heartbeat_interval_ms.unwrap_or(100);
        let election = self.election_timeout_ms.unwrap_or(1000);
        let wrong = |text: String| Err(PlaygroundError::Usage(text));
        if heartbeat == 0 || election > ELECTION_MAX_MS {
            return wrong(format!(
                "a heartbeat interval of {heartbeat} ms and an election timeout of {election} ms \
                 are out of range: the heartbeat interval is at least 1 ms, the election timeout \
                 at most {ELECTION_MAX_MS} ms"
            ));
        }
        if election < heartbeat.saturating_mul(5) {
            return wrong(format!(
                "an election timeout of {election} ms is too short for a heartbeat interval of \
                 {heartbeat} ms: it must be at least five times as long"
            ));
        }
        if self.snapshot_count == Some(0) {
            return wrong("the snapshot count must be at least 1".to_owned());
        }
        Ok(())
    }

    /// The flags, which are the same for every program.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        let mut put = |flag: &str, value: Option<String>| {
            flags.extend(value.map(|value| format!("--{flag}={value}")));
        };
        put("heartbeat-interval", self.heartbeat_interval_ms.map(|it| it.to_string()));
        put("election-timeout", self.election_timeout_ms.map(|it| it.to_string()));
        put("snapshot-count", self.snapshot_count.map(|it| it.to_string()));
        put("quota-backend-bytes", self.quota_backend_bytes.map(|it| it.to_string()));
        put("pre-vote", self.pre_vote.map(|it| it.to_string()));
        flags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_etcd_refuses_are_refused_before_a_cluster_is_created() {
        let of = |heartbeat, election| Settings {
            heartbeat_interval_ms: heartbeat,
            election_timeout_ms: election,
            ..Settings::default()
        };
        assert!(Settings::default().check().is_ok());
        assert!(of(Some(10), Some(50)).check().is_ok());
        for bad in [
            of(Some(0), None),
            of(None, Some(499)),
            of(Some(201), None),
            of(None, Some(50_001)),
            of(Some(u32::MAX), Some(50_000)),
            Settings { snapshot_count: Some(0), ..Settings::default() },
        ] {
            assert!(bad.check().unwrap_err().is_usage(), "{bad:?}");
        }
    }

    #[test]
    fn only_changed_settings_become_flags() {
        assert!(Settings::default().flags().is_empty());
        let settings =
            Settings { snapshot_count: Some(50), pre_vote: Some(false), ..Settings::default() };
        assert_eq!(settings.flags(), ["--snapshot-count=50", "--pre-vote=false"]);
    }
}
