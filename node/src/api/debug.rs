//! `/debug/vars`: variables of this process in the format of Go's expvar.
//!
//! Of Go's memory statistics only the resident memory of the process exists here.

use std::sync::atomic::Ordering;

use nix::sys::resource::{Resource, getrlimit};
use serde_json::{Value, json};

use super::Service;

/// The body of the page.
pub fn variables(service: &Service) -> String {
    let arguments: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft);
    let leadership = service.handle.leadership();
    let commit = service.handle.progress().commit.load(Ordering::Relaxed);
    let raft = json!({
        "id": format!("{:x}", service.member.id()),
        "term": leadership.term,
        "lead": format!("{:x}", leadership.leader),
        "raftState": if leadership.is_leader { "StateLeader" } else { "StateFollower" },
        "commit": commit,
        "applied": service.handle.applied(),
    });
    let variables: [(&str, Value); 4] = [
        ("cmdline", json!(arguments)),
        ("file_descriptor_limit", json!(files)),
        ("memstats", json!({ "Sys": os::usage::Memory::own().resident.unwrap_or(0) })),
        ("raft.status", raft),
    ];
    let lines: Vec<String> =
        variables.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}
