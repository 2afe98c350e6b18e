//! Settings of the allocator (mimalloc) that make a node return freed memory to the system.
//!
//! By default mimalloc keeps free pages for a second, and asks the kernel for huge pages, which
//! count in full when one byte is used. After a large delete a node would then take several times
//! the memory that it needs. Returning pages at once would cost a tenth of the processor time of a
//! read, because most of them are needed again right away.
//!
//! mimalloc reads its settings from the environment before `main`. So a node that was started
//! without them executes its own program again with them; pid, standard streams and signal settings
//! stay the same. Variables that are already set are never changed, so this happens at most once.
//! If it fails, the node runs with the defaults.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// The delay is in milliseconds.
const SETTINGS: [(&str, &str); 2] = [("MIMALLOC_PURGE_DELAY", "100"), ("MIMALLOC_ALLOW_THP", "0")];

/// Executes this program again with the settings, unless the environment has them.
pub fn configure() {
    let missing = SETTINGS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none());
    let missing: Vec<_> = missing.collect();
    if missing.is_empty() {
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
