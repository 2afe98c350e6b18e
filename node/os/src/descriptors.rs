//! The open files of this process, and the limit on their number.
//!
//! Invariant: a user's program gets the limit with which this program was started. With a higher one,
//! programs that use `select` can fail, and those that close every possible descriptor are slow.

use std::os::fd::RawFd;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};

use crate::procfs;

const LIMIT_WANTED: u64 = 1 << 16;
/// `OPEN_MAX` of macOS, which may refuse more although its hard limit is infinite.
const LIMIT_FALLBACK: u64 = 10_240;
/// Carries the original limit to the keeper.
const LIMIT_VARIABLE: &str = "_ETCD_TUI_OPEN_FILES";

static ORIGINAL_LIMIT: OnceLock<u64> = OnceLock::new();

/// Raises the soft limit, if the hard one allows it. The usual 256 of macOS leave a member about 100 connections.
pub fn raise_limit() {
    let Ok((soft, hard)) = getrlimit(RLIMIT_NOFILE) else { return };
    for wanted in [LIMIT_WANTED.min(hard), LIMIT_FALLBACK.min(hard)] {
        if wanted > soft && setrlimit(RLIMIT_NOFILE, wanted, hard).is_ok() {
            ORIGINAL_LIMIT.get_or_init(|| soft);
            return;
        }
    }
}

/// Tells a [keeper](crate::keeper) the limit that its program gets.
pub fn pass_original_limit(keeper: &mut Command) {
    if let Some(limit) = ORIGINAL_LIMIT.get() {
        keeper.env(LIMIT_VARIABLE, limit.to_string());
    }
}

/// Gives the keeper the limit that was passed to it, which `program` then inherits.
pub(crate) fn restore_limit(program: &mut Command) -> nix::Result<()> {
    program.env_remove(LIMIT_VARIABLE);
    match std::env::var(LIMIT_VARIABLE).ok().and_then(|limit| limit.parse().ok()) {
        Some(soft) => setrlimit(RLIMIT_NOFILE, soft, getrlimit(RLIMIT_NOFILE)?.1),
        None => Ok(()),
    }
}

/// The open descriptors, with that of the listing itself.
pub fn open() -> Option<Vec<RawFd>> {
    procfs::numbered(&procfs::path("self/fd").unwrap_or_else(|| "/dev/fd".into()))
}

/// Closes all descriptors except the standard ones. The process must not have opened anything yet.
pub fn close_inherited() {
    let candidates = open().unwrap_or_else(|| (0..LIMIT_FALLBACK as RawFd).collect());
    for descriptor in candidates.into_iter().filter(|descriptor| *descriptor > 2) {
        // Some of them are not open.
        let _ = nix::unistd::close(descriptor);
    }
}

/// Whether a path stands for a descriptor of the process that opens it.
pub fn is_descriptor(path: &Path) -> bool {
    ["/dev/fd", "/dev/stderr", "/proc/self/fd"].iter().any(|start| path.starts_with(start))
}
