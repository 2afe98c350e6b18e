//! Serialises a site with what the last look has shown. The memory of hosts leaves that out, and a recorded
//! inventory needs it.
//!
//! Invariant: of a member's environment, only etcd's settings that are no secrets are written.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Ids, PodState, Process, Site};

#[derive(Serialize, Deserialize)]
struct AsSeen {
    remembered: Site,
    process: Option<Process>,
    data: Option<Ids>,
    addresses: Vec<String>,
    seen: Option<Result<(), String>>,
    is_unreachable: bool,
    pod: Option<PodState>,
}

pub fn serialize<S: Serializer>(site: &Option<Site>, serializer: S) -> Result<S::Ok, S::Error> {
    let as_seen = |mut remembered: Site| {
        remembered.launch.variables.retain(|name| name.starts_with("ETCD_"));
        let Site { process, data, addresses, seen, is_unreachable, pod, .. } = remembered.clone();
        AsSeen { remembered, process, data, addresses, seen, is_unreachable, pod }
    };
    site.clone().map(as_seen).serialize(serializer)
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Site>, D::Error> {
    let site = |AsSeen { remembered, process, data, addresses, seen, is_unreachable, pod }| Site {
        process,
        data,
        addresses,
        seen,
        is_unreachable,
        pod,
        ..remembered
    };
    Ok(Option::deserialize(deserializer)?.map(site))
}
