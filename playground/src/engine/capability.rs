//! The faults and operations that a cluster supports, with the reason for each that is missing.
//!
//! The terminal UI greys out missing ones, and drills that need them are skipped. For example, an
//! unmodified etcd has no means to simulate a slow disk.

use protocol::Capability;

use super::restore;
use crate::spec::{ClusterSpec, Engine};

const NAMES: [&str; 13] = [
    "proc.kill",
    "proc.pause",
    "link",
    "link.oneway",
    "disk.full",
    "disk.slow",
    "disk.error",
    "clock",
    "power",
    "corrupt",
    "learner",
    "restore",
    "restore.bump",
];

/// All capabilities of a cluster, in a fixed order.
pub fn capabilities(spec: &ClusterSpec) -> Vec<Capability> {
    let capability = |name: &&str| {
        let reason = match *name {
            "restore" => restore::missing(spec, false),
            "restore.bump" => restore::missing(spec, true),
            name => missing(spec.engine, name),
        };
        let reason = reason.unwrap_or_default();
        Capability { name: (*name).to_owned(), available: reason.is_empty(), reason }
    };
    NAMES.iter().map(capability).collect()
}

/// Why an engine does not support this; `None` if it does.
pub fn missing(engine: Engine, name: &str) -> Option<String> {
    let own_only = |what: &str| Some(format!("etcd cannot simulate {what}: use --engine builtin"));
    match (name, engine) {
        ("disk.full", Engine::Etcd) => {
            let refusal = os::require_linux("a full disk for etcd").err()?;
            Some(format!("{refusal}: use --engine builtin"))
        }
        ("proc.kill" | "proc.pause" | "learner" | "disk.full" | "corrupt", _)
        | ("link" | "link.oneway", _) => None,
        ("disk.slow" | "disk.error" | "clock" | "power", Engine::Builtin) => None,
        ("disk.slow", Engine::Etcd) => own_only("a slow disk"),
        ("disk.error", Engine::Etcd) => own_only("I/O errors"),
        ("clock", Engine::Etcd) => own_only("a wrong clock"),
        ("power", Engine::Etcd) => {
            Some("etcd does not report how far its log is synced: use --engine builtin".to_owned())
        }
        _ => Some("this version of etcd-tui does not support it".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_capabilities_have_a_reason() {
        for engine in [Engine::Builtin, Engine::Etcd] {
            let spec = ClusterSpec::new("a", 3, 23790, 7, false).run_by(engine, None);
            for it in capabilities(&spec) {
                assert_eq!(it.available, it.reason.is_empty(), "{it:?}");
            }
        }
    }
}
