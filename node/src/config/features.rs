//! Feature gates (`--feature-gates`), with etcd's names, stages and defaults.
//!
//! Gates are set per member. They may affect what a member proposes, checks and reports, but never
//! the result of applying a command.
//!
//! | gate | effect |
//! |---|---|
//! | `CompactHashCheck` | members compare their hashes after compactions |
//! | `InitialCorruptCheck` | a member compares hashes before it serves |
//! | `LeaseCheckpoint` | the remaining TTL of long leases survives a change of leader |
//! | `LeaseCheckpointPersist` | no effect; checkpoints are always persisted, as in etcd 3.6 |
//! | `StopGRPCServiceOnDefrag` | the gRPC health service reports NOT_SERVING while defragmenting |
//! | `FastLeaseKeepAlive` | renewals share a recent confirmation of the leader |
//! | `PriorityRequest` | requests that free space are accepted even if too many requests wait |
//! | `SetMemberLocalAddr`, `TxnModeWriteWithSharedBuffer` | no effect |

use std::collections::BTreeMap;

/// A feature gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    CompactHashCheck,
    FastLeaseKeepAlive,
    InitialCorruptCheck,
    LeaseCheckpoint,
    LeaseCheckpointPersist,
    PriorityRequest,
    SetMemberLocalAddr,
    StopGrpcServiceOnDefrag,
    TxnModeWriteWithSharedBuffer,
}

/// etcd's maturity stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Alpha,
    Beta,
}

impl Stage {
    /// The name in metrics and help texts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Alpha => "ALPHA",
            Self::Beta => "BETA",
        }
    }
}

impl Feature {
    /// All gates with name, stage and default, sorted by name.
    pub const ALL: [(Self, &'static str, Stage, bool); 9] = [
        (Self::CompactHashCheck, "CompactHashCheck", Stage::Alpha, false),
        (Self::FastLeaseKeepAlive, "FastLeaseKeepAlive", Stage::Beta, true),
        (Self::InitialCorruptCheck, "InitialCorruptCheck", Stage::Alpha, false),
        (Self::LeaseCheckpoint, "LeaseCheckpoint", Stage::Alpha, false),
        (Self::LeaseCheckpointPersist, "LeaseCheckpointPersist", Stage::Alpha, false),
        (Self::PriorityRequest, "PriorityRequest", Stage::Alpha, false),
        (Self::SetMemberLocalAddr, "SetMemberLocalAddr", Stage::Alpha, false),
        (Self::StopGrpcServiceOnDefrag, "StopGRPCServiceOnDefrag", Stage::Alpha, false),
        (Self::TxnModeWriteWithSharedBuffer, "TxnModeWriteWithSharedBuffer", Stage::Beta, true),
    ];

    /// Finds a gate by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, ..)| *known == name).map(|(feature, ..)| *feature)
    }
}

/// The gates that set all gates of a stage.
const GROUPS: [(&str, Stage); 2] = [("AllAlpha", Stage::Alpha), ("AllBeta", Stage::Beta)];

/// The settings of all gates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    set: BTreeMap<Feature, bool>,
    groups: BTreeMap<&'static str, bool>,
}

impl Features {
    /// Parses `A=true,B=false`; error texts are etcd's.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut features = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, value) =
                part.split_once('=').ok_or(format!("missing bool value for {part}"))?;
            let (name, value) = (name.trim(), value.trim());
            let open = boolean(value).ok_or_else(|| {
                format!(
                    "invalid value of {name}={value}, err: strconv.ParseBool: parsing \"{value}\": \
                     invalid syntax"
                )
            })?;
            if let Some((group, _)) = GROUPS.iter().find(|(group, _)| *group == name) {
                features.groups.insert(group, open);
            } else {
                let feature = Feature::named(name)
                    .ok_or_else(|| format!("unrecognized feature gate: {name}"))?;
                features.set.insert(feature, open);
            }
        }
        Ok(features)
    }

    /// Sets one gate.
    pub fn set(&mut self, feature: Feature, open: bool) {
        self.set.insert(feature, open);
    }

    /// Whether the gate was set explicitly.
    pub fn is_given(&self, feature: Feature) -> bool {
        self.set.contains_key(&feature)
    }

    /// Whether the gate is on: by its own setting, else by that of its stage, else by default.
    pub fn enabled(&self, feature: Feature) -> bool {
        if let Some(open) = self.set.get(&feature) {
            return *open;
        }
        let Some((.., stage, default)) = Feature::ALL.iter().find(|(known, ..)| *known == feature)
        else {
            return false;
        };
        let group = GROUPS.iter().find(|(_, of)| of == stage);
        group.and_then(|(name, _)| self.groups.get(name)).copied().unwrap_or(*default)
    }

    /// Name, stage and state of every gate, stages first, for the metrics.
    pub fn list(&self) -> Vec<(&'static str, Stage, bool)> {
        let groups = GROUPS
            .iter()
            .map(|(name, stage)| (*name, *stage, self.groups.get(name).copied().unwrap_or(false)));
        let each = Feature::ALL
            .iter()
            .map(|(feature, name, stage, _)| (*name, *stage, self.enabled(*feature)));
        groups.chain(each).collect()
    }
}

/// Parses a boolean as Go does.
fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_etcds() {
        let features = Features::parse("").unwrap();
        let open: Vec<_> =
            features.list().into_iter().filter(|(.., open)| *open).map(|(name, ..)| name).collect();
        assert_eq!(open, ["FastLeaseKeepAlive", "TxnModeWriteWithSharedBuffer"]);
    }

    #[test]
    fn a_gate_overrides_its_group_in_any_order() {
        for text in ["AllAlpha=true,LeaseCheckpoint=false", "LeaseCheckpoint=F,AllAlpha=1"] {
            let features = Features::parse(text).unwrap();
            assert!(!features.enabled(Feature::LeaseCheckpoint), "{text}");
            assert!(features.enabled(Feature::CompactHashCheck), "{text}");
        }
        let features = Features::parse("AllBeta=false").unwrap();
        assert!(!features.enabled(Feature::FastLeaseKeepAlive));
        assert!(!features.enabled(Feature::LeaseCheckpoint));
    }

    #[test]
    fn invalid_gates_get_etcds_errors() {
        let refused = |text: &str| Features::parse(text).unwrap_err();
        assert_eq!(refused("Nope=true"), "unrecognized feature gate: Nope");
        assert_eq!(refused("LeaseCheckpoint"), "missing bool value for LeaseCheckpoint");
        assert_eq!(
            refused("LeaseCheckpoint=x"),
            "invalid value of LeaseCheckpoint=x, err: strconv.ParseBool: parsing \"x\": invalid \
             syntax"
        );
    }
}
