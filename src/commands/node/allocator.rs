//! Settings of the allocator (mimalloc) that make a node return freed memory to the system.
//!
//! By default mimalloc keeps free pages for a second, and asks the kernel for huge pages, which
//! count in full when one byte is used. After a large delete a node would then take several times
//! the memory that it needs. Returning pages at once would cost a tenth of the processor time of a
//! read, because most of them are needed again right away. With large values, a delay of 0.1 s
//! still costs that tenth.
//!
//! A resource limit (`ulimit -d`, `-v`) counts mapped memory, and mimalloc maps arenas of up to 1 GiB
//! that it fills by half and never unmaps. Under such a limit it maps each page by itself, so that
//! the node can tell how near the limit is. glibc's arenas, 64 MiB for each thread, are left out too.
//!
//! mimalloc reads its settings from the environment before `main`. So a node that was started
//! without them executes its own program again with them; pid, standard streams and signal settings
//! stay the same. Variables that are already set are never changed, so this happens at most once.
//! If it fails, the node runs with the defaults.

use std::os::unix::process::CommandExt;
use std::process::Command;

use node::util::memory_limit::{NO_ARENAS_VARIABLE, resource_limits};

/// The delay is in milliseconds.
const SETTINGS: [(&str, &str); 2] = [("MIMALLOC_PURGE_DELAY", "500"), ("MIMALLOC_ALLOW_THP", "0")];
const UNDER_LIMIT: [(&str, &str); 2] = [(NO_ARENAS_VARIABLE, "1"), ("MALLOC_ARENA_MAX", "1")];
/// With more memory, pages of 64 KiB could exceed the kernel's limit of 65,530 mappings.
const LIMIT_MAX: u64 = 4 << 30;

/// Executes this program again with the settings, unless the environment has them.
pub fn configure() {
    let is_limited = resource_limits().any(|(_, limit)| limit <= LIMIT_MAX);
    let settings = SETTINGS.into_iter().chain(UNDER_LIMIT.into_iter().filter(|_| is_limited));
    let missing = settings.filter(|(name, _)| std::env::var_os(name).is_none());
    let missing: Vec<_> = missing.collect();
    // Other systems use their own allocator.
    if missing.is_empty() || !os::is_linux() {
        return;
    }
    let Ok(program) = std::env::current_exe() else { return };
    let mut arguments = std::env::args_os();
    let mut command = Command::new(program);
    if let Some(name) = arguments.next() {
        // The name decides the command line: see `super::is_etcd_name`.
        command.arg0(name);
    }
    // Returns only on failure.
    let _failed = command.args(arguments).envs(missing).exec();
}
