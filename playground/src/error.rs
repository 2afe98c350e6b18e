//! The errors of this crate. Each is one sentence that names the remedy, and is shown to users as it
//! is.

use std::{
    borrow::Cow,
    io,
    path::{Path, PathBuf},
};

/// An error of the launcher or the supervisor.
#[derive(Debug, thiserror::Error)]
pub enum PlaygroundError {
    /// The request is invalid whatever the state of the cluster.
    #[error("{0}")]
    Usage(String),
    /// The request is valid, but cannot be carried out now.
    #[error("{0}")]
    Refused(String),
    /// No cluster has this name.
    #[error(
        "there is no cluster named {0}: {ls} shows those that exist, {up} creates it",
        ls = advice::ls(),
        up = advice::up(.0)
    )]
    UnknownCluster(String),
    /// The cluster exists, but its supervisor is not running.
    #[error("cluster {0} is not running: start it with {up}", up = advice::up(.0))]
    NotRunning(String),
    /// A supervisor holds the lock, but does not answer on the socket.
    #[error(
        "the supervisor of cluster {0} does not respond: {down} stops it and keeps the data",
        down = advice::down_now(.0)
    )]
    Silent(String),
    #[error(
        "the supervisor does not respond, and cannot be identified for certain: if `ps -p {0}` shows etcd-tui, run `kill -9 {0}`, which ends the nodes too"
    )]
    UnprovenSupervisor(u32),
    /// A file of the state directory cannot be used.
    #[error(
        "cannot {action} {}: {source}; ETCD_TUI_HOME names another state directory",
        path.display()
    )]
    File {
        /// The operation that failed, as a verb.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Another user could change a file or directory that this program relies on.
    #[error(
        "{} {why}, who could make etcd-tui run any command: set ETCD_TUI_HOME and \
         XDG_RUNTIME_DIR to directories that only you can change",
        path.display()
    )]
    Unsafe {
        /// The file or directory.
        path: PathBuf,
        /// The problem, as a clause: `belongs to another user`.
        why: String,
    },
    /// `cluster.toml` or `state.json` cannot be read.
    #[error(
        "{} is damaged: {why}; {purge} deletes the cluster",
        path.display(),
        purge = advice::purge(&cluster_of(path))
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem.
        why: String,
    },
    /// A later release has written `cluster.toml`.
    #[error(transparent)]
    LaterFormat(#[from] protocol::LaterFormat),
    /// The supervisor and this client use different versions of the protocol.
    #[error("the supervisor does not match this version of etcd-tui: {0}")]
    Protocol(String),
}

/// The name of the cluster that a file belongs to.
fn cluster_of(file: &Path) -> Cow<'_, str> {
    let directory = file.parent().and_then(Path::file_name);
    directory.map_or_else(|| "?".into(), |name| name.to_string_lossy())
}

impl From<protocol::UsageError> for PlaygroundError {
    fn from(error: protocol::UsageError) -> Self {
        Self::Usage(error.0)
    }
}

impl PlaygroundError {
    /// Whether the request was invalid: exit status 2 instead of 1.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Usage(_))
    }

    /// Describes a failure of `action` on a file.
    pub fn file(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { action, path, source }
    }
}
