//! Reads the limits on this process's memory, and how much of each is in use.
//!
//! | limit | what counts |
//! |---|---|
//! | control group (v1, v2) | the anonymous and shared memory of the group; the kernel can drop the page cache |
//! | `RLIMIT_DATA`, `RLIMIT_AS` | the mapped memory, which is what the kernel counts |
//!
//! # Invariant
//! A limit that cannot be read counts as no limit.

use std::fmt;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use os::{control_group::ControlGroup, usage::Memory};

/// With this variable set to 1, the allocator maps memory only while it is in use.
pub const NO_ARENAS_VARIABLE: &str = "MIMALLOC_DISALLOW_ARENA_ALLOC";

/// Who sets a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitKind {
    ControlGroup,
    Data,
    AddressSpace,
}

/// A limit and its use, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUse {
    pub kind: LimitKind,
    pub used: u64,
    pub limit: u64,
}

impl fmt::Display for MemoryUse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            LimitKind::ControlGroup => "control group",
            LimitKind::Data => "ulimit -d",
            LimitKind::AddressSpace => "ulimit -v",
        };
        write!(out, "{} MiB of {} MiB, set by {kind}", self.used >> 20, self.limit >> 20)
    }
}

/// The resource limits on memory that are set.
pub fn resource_limits() -> impl Iterator<Item = (LimitKind, u64)> {
    [(LimitKind::Data, Resource::RLIMIT_DATA), (LimitKind::AddressSpace, Resource::RLIMIT_AS)]
        .into_iter()
        .filter_map(|(kind, resource)| Some((kind, getrlimit(resource).ok()?.0)))
        .filter(|(_, limit)| *limit != RLIM_INFINITY)
}

/// Where the limits of this process are read.
pub struct MemoryLimits {
    group: Option<ControlGroup>,
    /// Whether the allocator maps much more than it uses, and never unmaps it.
    pub has_arenas: bool,
}

impl MemoryLimits {
    pub fn of_process() -> Self {
        let group = ControlGroup::of_process();
        let has_arenas = std::env::var_os(NO_ARENAS_VARIABLE).is_none_or(|value| value != "1");
        Self { group, has_arenas }
    }

    /// Every limit with its present use.
    pub fn measure(&self) -> Vec<MemoryUse> {
        let group = self.group.as_ref().and_then(|group| Some((group, group.limit()?)));
        let mut resources = resource_limits().peekable();
        if group.is_none() && resources.peek().is_none() {
            return Vec::new();
        }
        let memory = Memory::own();
        let anonymous = memory.anonymous.or(memory.resident).unwrap_or(0);
        let of_resources = resources.filter_map(|(kind, limit)| {
            let mapped = if kind == LimitKind::Data { memory.data? } else { memory.mapped? };
            // Arenas count before they are used; at least half of one can be filled.
            let used = if self.has_arenas { mapped.min(2 * anonymous) } else { mapped };
            Some(MemoryUse { kind, used, limit })
        });
        let of_group = group.map(|(group, limit)| MemoryUse {
            kind: LimitKind::ControlGroup,
            used: group.used(anonymous),
            limit,
        });
        of_resources.chain(of_group).collect()
    }
}
