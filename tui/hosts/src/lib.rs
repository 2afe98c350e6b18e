//! Reaches and controls members on other machines, through the user's own `ssh` and `kubectl`.
//!
//! ```text
//! Reach     the route to the members' ports, and the shells of their hosts
//!   Fleet   finds the Site of each member: its host, how it runs, its flags, its data
//!     Task  what is done to one member; `commands` turns it into a script
//! ```
//!
//! # Invariants
//! - No child process outlives the program ([`child`]).
//! - A script gets every name, path and URL as one quoted word.
//! - A signal or a move follows a fresh look at the host, which must show this member's id.
//! - No secret of a member's [`Environment`] is on a command line.
//! - Data is moved aside, never deleted.

mod access;
mod addresses;
pub mod as_seen;
mod assignment;
mod child;
mod claim;
mod commands;
mod condition;
pub mod configured;
mod environment;
mod fleet;
mod history;
mod inspect;
mod kube;
mod launch;
mod lines;
mod location;
mod lock;
mod logs;
mod managers;
mod memory;
mod new_host;
mod owner;
mod perform;
mod reach;
mod recent_log;
mod revocation;
mod shell;
mod site;
mod snapshot;
mod ssh;
mod stored;
mod task;
mod timeout;
mod trial;
mod usage;
mod without_scripts;

pub use access::{Access, Source, client_urls_of_peers};
pub use addresses::{host_of, is_loopback};
pub use assignment::assign_sites;
pub use claim::{Claim, Holder};
pub use commands::commands;
pub use condition::{CertificateFile, Condition, Disk, FileRole, Leftover};
pub use environment::Environment;
pub use etcd_facts::exit::{Exit, ExitKind};
pub use fleet::{Control, Fleet, UpdateContext, as_remembered};
pub use history::LogSink;
pub use inspect::ids_in;
pub use kube::{Hazard, KubePlace, PodPhase, PodState};
pub use launch::Launch;
pub use lock::{LOCK_EXPIRES_AFTER, LOCK_RENEWED_EVERY, Marker};
pub use logs::Mirror;
pub use memory::{Memory, MemoryError};
pub use new_host::{NewHost, Occupant};
pub use owner::Owner;
pub use perform::{is_done, refusal, run};
pub use reach::{Reach, Way, own_route};
pub use recent_log::RecentLog;
pub use revocation::RevocationFile;
pub use site::{ControlKind, ControlSettings, Ids, Member, Process, Runs, Site};
pub use snapshot::{PasswordHash, StoredLogin, login_in_snapshot, revision_of_snapshot};
pub use stored::{keys_of_database, members_of_snapshot};
pub use task::{LogEnd, Need, Outcome, PodTask, Ran, StartKind, StoredMembers, Task};
pub use timeout::{SLOW_AFTER, host_timeout, raise_timeout};
pub use usage::{Descriptors, Looks, MemoryUse, Throttling, Traffic, Usage};

/// Why something could not be done on a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// ssh or kubectl did not get through, in their own words. A script that had begun goes on.
    #[error("{0}")]
    Route(String),
    /// An inspection has timed out.
    #[error("its host has not responded in {} s: --command-timeout allows more time", host_timeout().as_secs())]
    Late,
    /// A command has failed, in its own words.
    #[error("{0}")]
    Failed(String),
    /// Nothing was tried, because of this.
    #[error("{0}")]
    Refused(String),
    /// Another operator holds the lock, so nothing was tried.
    #[error("{0}")]
    Locked(Holder),
}

impl From<os::NeedsLinux> for Error {
    fn from(refusal: os::NeedsLinux) -> Self {
        Self::Refused(refusal.to_string())
    }
}
