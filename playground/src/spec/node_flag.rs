//! A flag of etcd that the user gives to all nodes.
//!
//! Invariant: it is none of those by which the launcher finds and controls a node.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The beginnings of the flags that the launcher decides, or that keep a node from starting.
const RESERVED: &[&str] = &[
    "advertise-",
    "config-file",
    "data-dir",
    "die-with-parent",
    "discovery",
    "fault-file",
    "force-new-cluster",
    "help",
    "initial-advertise-",
    "initial-cluster",
    "listen-",
    "name",
    "owner-token-file",
    "peer-proxy",
    "proxy",
    "version",
    "wal-dir",
];

/// `NAME=VALUE` or `NAME`, without dashes before it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct NodeFlag(String);

impl FromStr for NodeFlag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let flag = text.trim_start_matches('-');
        let name = flag.split_once('=').map_or(flag, |(name, _)| name);
        let is_of_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || !name.chars().all(is_of_name) || flag.contains('\0') {
            return Err(format!("{text:?} is not a flag of etcd: write it as in max-txn-ops=256"));
        }
        if RESERVED.iter().any(|start| name.starts_with(start)) {
            return Err(format!("the launcher decides --{name} of its nodes: leave it out"));
        }
        Ok(Self(flag.to_owned()))
    }
}

impl fmt::Display for NodeFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}", self.0)
    }
}
