//! The state that every screen reads: the session, the cluster, its drills, time and terminal size.
//!
//! Only the application writes it. A screen gets a shared reference, and asks for changes with
//! commands.

use super::drills::Drills;
use crate::keymap::action::Action;
use crate::keymap::{Keymap, Mode};
use crate::messages::access::Identity;
use crate::widgets::theme::ContextColor;
use operations::cluster::Cluster;
use operations::level::Level;
use operations::plans::Situation;
use operations::time::Now;

#[derive(Clone, Debug, Default)]
pub struct Shared {
    pub session: SessionInfo,
    /// The user of the requests, as soon as the cluster was asked.
    pub identity: Option<Identity>,
    pub cluster: Cluster,
    pub assessed: Option<super::assessed::Assessed>,
    /// The plan of this session that has begun and not ended.
    pub plan: Option<PlanProgress>,
    /// Whether the connection is being replaced, so that no plan can open.
    pub is_reconnecting: bool,
    pub keymap: Keymap,
    pub drills: Drills,
    /// The progress of the load, while it runs.
    pub load: Option<String>,
    /// What it has measured after the last fault.
    pub load_result: Option<(Level, String)>,

    pub now: Now,
    /// Whether the user has asked to see secrets.
    pub shows_secrets: bool,
    /// Columns and rows of the terminal.
    pub size: (u16, u16),
}

#[derive(Clone, Debug)]
pub struct PlanProgress {
    pub title: String,
    /// Such as `4/9 stop all members`.
    pub step: String,
    pub is_running: bool,
    pub is_asking: bool,
}

/// What the session was opened with, or what the user has chosen since.
#[derive(Clone, Debug, Default)]
pub struct SessionInfo {
    /// The name of the cluster.
    pub title: String,
    /// The colour of the name, if it has one of its own.
    pub color: Option<ContextColor>,
    /// Whether the cluster has a supervisor on this machine.
    pub local: bool,
    /// Whether it is remote, and the hosts of its members are looked at.
    pub has_hosts: bool,
    pub read_only: bool,
    /// Whether the cluster was saved as read-only: then its name is typed before it can be changed.
    pub guarded: bool,
    /// Whether the members' TLS certificates are not verified.
    pub unverified: bool,
    /// Whether the connection has a client certificate.
    pub with_certificate: bool,
    /// The etcd user that was given, by name or by the client certificate.
    pub user: Option<String>,
    /// The client URLs that the user gave.
    pub endpoints: Vec<String>,
    /// The URLs that the user gave for pages `/metrics`.
    pub metrics_urls: Vec<String>,
    /// Seconds that local time is east of UTC.
    pub utc_offset_s: i32,
    /// Whether the session was opened for the course.
    pub course: bool,
    /// The snapshot file that is shown instead of a cluster.
    pub file: Option<SnapshotFile>,
    /// Whether the program can list clusters and open others.
    pub knows_clusters: bool,
    /// Whether it can connect to this remote cluster again, and read its backups.
    pub can_reconnect: bool,
    pub is_saved_context: bool,
    pub backup_store: Option<std::path::PathBuf>,
}

impl SessionInfo {
    /// Whether a cluster is open. Otherwise there is only the list of all.
    pub fn has_cluster(&self) -> bool {
        self.local || !self.endpoints.is_empty()
    }

    /// Whether the processes of the members are known.
    pub fn has_processes(&self) -> bool {
        self.local || self.has_hosts
    }

    /// The cluster that takes the keys of a file; `None` for that of the session.
    pub fn destination(&self) -> Result<Option<String>, &str> {
        match &self.file {
            Some(file) if file.takes_keys => Ok(file.cluster.clone()),
            Some(_) => Err("to put keys back, open this with --cluster NAME --write"),
            None => self.write_refusal().map_or(Ok(None), Err),
        }
    }

    pub fn store(&self) -> Option<&StoreView> {
        self.file.as_ref()?.store.as_ref()
    }

    /// What is typed to confirm what cannot be undone.
    pub fn typed_name(&self) -> String {
        typed_name(&self.title)
    }

    /// Whether it is read-only, and the user can change that.
    pub fn can_allow_writes(&self) -> bool {
        self.read_only && !self.local && self.file.is_none()
    }

    /// Why nothing can be changed; `None` if something can.
    pub fn write_refusal(&self) -> Option<&'static str> {
        match (&self.file, self.read_only) {
            (Some(_), _) => Some("this is a snapshot file, which cannot be changed"),
            (None, true) => Some(READ_ONLY),
            (None, false) => None,
        }
    }
}

/// What the header says about a snapshot file.
#[derive(Clone, Debug, Default)]
pub struct SnapshotFile {
    /// When the file was written.
    pub saved_unix_ms: Option<u64>,
    /// What is shown again when the file is closed: the name of a cluster. Without it, the session ends.
    pub beside: Option<String>,
    /// The live cluster that it can be compared with.
    pub cluster: Option<String>,
    /// Whether keys of the file can be put back into that cluster.
    pub takes_keys: bool,
    pub log: LogTail,
    pub store: Option<StoreView>,
}

/// The backup store from which the shown state was restored.
#[derive(Clone, Debug, Default)]
pub struct StoreView {
    /// Says why a text is not a time.
    pub syntax_error: Option<fn(&str) -> Option<String>>,
    pub points: Vec<protocol::time_axis::Point>,
    pub timeline: u64,
    pub revision: i64,
    pub begins_on_axis: bool,
    pub next: crate::messages::effect::AfterRestore,
}

/// What the log of an etcd's data directory has added to its database file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogTail {
    pub writes: u64,
    /// Entries that the member does not know to be committed.
    pub uncommitted: u64,
    /// Whether committed writes may be missing, because the log is damaged or not there.
    pub has_gap: bool,
}

impl LogTail {
    pub fn added(&self) -> Option<String> {
        let writes = if self.writes == 1 { "write" } else { "writes" };
        (self.writes > 0)
            .then(|| format!("+{} committed {writes} from the log", text::number(self.writes)))
    }

    pub fn left_out(&self) -> Option<String> {
        let entries = if self.uncommitted == 1 { "entry" } else { "entries" };
        let count = text::number(self.uncommitted);
        (self.uncommitted > 0).then(|| format!("{count} uncommitted {entries} left out"))
    }
}

/// Why a read-only session refuses to write.
pub const READ_ONLY: &str = "this session is read-only: `:write` allows changes";

impl Shared {
    /// The user that the requests act for, if there is one.
    pub fn user(&self) -> Option<&str> {
        match &self.identity {
            Some(identity) => identity.user.as_deref(),
            None => self.session.user.as_deref(),
        }
    }

    /// Why nothing can be done to the nodes of a local cluster; `None` if something can.
    pub fn supervisor_refusal(&self) -> Option<String> {
        if let Some(refusal) = self.session.write_refusal() {
            return Some(refusal.to_owned());
        }
        self.cluster.supervisor_gone.then(|| self.supervisor_gone_text())
    }

    /// Whether the value of a key is hidden: that of a Kubernetes Secret under any prefix, and of any
    /// other key in a directory `secrets`.
    pub fn masks(&self, key: &[u8]) -> bool {
        let mut directories = key.split(|byte| *byte == b'/').rev().skip(1);
        !self.shows_secrets && directories.any(|name| name.eq_ignore_ascii_case(b"secrets"))
    }

    /// What is pressed or typed for an action on a screen.
    pub fn key(&self, screen: &'static str, action: Action) -> String {
        match self.keymap.key_for(Mode::Screen(screen), action) {
            Some(key) => key.to_string(),
            None => format!(":{}", action.describe().map_or("", |description| description.name)),
        }
    }

    pub fn on_load(&mut self, progress: Option<String>) {
        if progress.is_some() != self.load.is_some() {
            let action = if progress.is_some() { "load" } else { "end of load" };
            self.cluster.history.note_action(action.to_owned());
            self.load_result = None;
        }
        self.load = progress;
    }

    pub fn on_load_result(&mut self, level: Level, text: String) {
        self.cluster.note(self.now, level, text.clone());
        self.load_result = Some((level, text));
    }

    /// What plans decide by.
    pub fn situation(&self) -> Situation<'_> {
        Situation {
            title: &self.session.title,
            cluster: &self.cluster,
            now: self.now,
            write_refusal: self.session.write_refusal(),
            with_certificate: self.session.with_certificate,
        }
    }

    pub fn supervisor_gone_text(&self) -> String {
        let up = advice::up(&self.session.title);
        format!("the supervisor has exited, and its nodes with it: {up} starts them again")
    }

    /// Why the supervisor cannot do something; `None` if it can.
    pub fn missing_capability(&self, name: &str) -> Option<String> {
        match self.cluster.view.capabilities.iter().find(|it| it.name == name) {
            Some(capability) if capability.available => None,
            Some(capability) => Some(capability.reason.clone()),
            None => Some(format!("this cluster's supervisor does not offer `{name}`")),
        }
    }

    /// Whether reads must be serializable: without a leader only they are answered. Where Status is
    /// denied the leader is unknown, and reads are linearizable.
    pub fn reads_serializable(&self) -> bool {
        let cluster = &self.cluster;
        cluster.has_only_learners() || (cluster.leader().is_none() && !cluster.status_is_denied())
    }
}

/// The name of a cluster, or the first host and port of one that has none.
pub fn typed_name(title: &str) -> String {
    let first = title.split(',').next().unwrap_or_default();
    first.rsplit("://").next().unwrap_or_default().to_owned()
}

/// What stands in place of a value that is masked.
pub const MASKED: &str = "•••••• a secret: press V to show it";
