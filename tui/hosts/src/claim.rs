//! Who claims the operator lock, and who holds it.
//!
//! Invariant: a label is one line, whatever the names in it.

use std::fmt;

/// One attempt to hold the lock. Two claims conflict if they share a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub token: u64,
    pub keys: Vec<String>,
    /// User, machine and operation, for other operators.
    pub holder: String,
}

/// The other operator who holds the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub name: String,
    /// Whether only a script of that operator is left.
    pub is_finishing: bool,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the lock is held by {}", self.name)?;
        f.write_str(if self.is_finishing { ", whose last command is still running" } else { "" })
    }
}

impl Claim {
    pub(crate) fn hashed_keys(&self) -> Vec<String> {
        let hash = |key: &String| format!("{:08x}", etcd_log::crc32c::crc32c(key.as_bytes()));
        self.keys.iter().map(hash).collect()
    }

    /// The marker's `$0`, as `sole_holder` in `functions.sh` reads it.
    pub(crate) fn label(&self, kind: &str) -> String {
        let keys = self.hashed_keys();
        let holder = text::printable(&self.holder);
        format!("etcd-tui-lock {kind} {:x} {} {holder}", self.token, keys.join(","))
    }
}
