//! The terminal UI.
//!
//! ```text
//! keys, mouse ────────┐                                           ┌─▶ client (gRPC) ─┐
//! replies of members ─┼─▶ Msg ─▶ Model::update(msg, now) ─▶ Effect ┼─▶ supervisor ────┼─▶ Msg …
//! supervisor's view ──┘                   │                       └─▶ quit
//!                                         └─▶ draw(model, theme, frame)   when something has changed
//! ```
//!
//! The reducer is the only writer of the model, and drawing only reads it. Neither uses tokio,
//! tonic or crossterm, so both are tested without a terminal or a network.
//!
//! The UI works with any etcd v3 cluster. Where the processes of its members are known, a
//! [`SupervisorLink`] leads to what runs them.

mod app;
mod cluster;
mod commands;
mod effects;
mod keymap;
mod messages;
mod screens;
mod terminal;
#[cfg(test)]
mod testing;
mod values;
mod widgets;

pub use app::palette::CLUSTER_COMMANDS;
pub use cluster::shared::{LogTail, SnapshotFile, StoreView, typed_name};
pub use effects::clusters::{Answer, Clusters};
pub use effects::open_cluster::{OpenCluster, Reached};
pub use effects::snapshot::{
    OpenSnapshot, Opening, ReportOpening, ReportStep, SaveSnapshot, Saving,
    for_plans as snapshots_for_plans,
};
pub use messages::clusters::{
    ClusterList, ContextFields, ContextSummary, LocalCluster, LocalState, Place, ReachBy,
    StoreState,
};
pub use messages::effect::{AfterRestore, Outcome};
pub use messages::snapshot::{OpenStep, SaveStep, SavedSnapshot};
pub use messages::supervisor::{
    SupervisorCommand, SupervisorLink, SupervisorPort, SupervisorUpdate, link,
};
pub use screens::learn::course;
pub use terminal::columns as terminal_columns;
pub use terminal::password::ask_password;
pub use terminal::release as release_terminal;
pub use terminal::stderr;
pub use widgets::theme::ContextColor;

use app::Model;
use app::colors::{self, Colors};
use app::runtime::{self, Runtime};
use client::{Credentials, key_range};
use cluster::shared::SessionInfo;
use effects::ExecutorOptions;
use futures::future::LocalBoxFuture;
use keymap::{Keymap, KeymapError};
use messages::offer::Offer;
use operations::journal::Journal;
use operations::time;
use screens::cluster::Offers;
use screens::learn::LearnScreen;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use widgets::layout;
use widgets::theme::{Theme, ThemeError, Tone};

/// Returns a function that makes log lines of members readable, as on the screen Logs.
pub fn log_reader() -> impl Fn(&str) -> String {
    let offset_s = time::utc_offset_s();
    move |line| screens::logs::readable(line, offset_s).into_iter().map(|(_, text)| text).collect()
}

/// A value as the screen Keys shows it, without wrapping its lines.
pub fn decoded(value: &[u8]) -> String {
    values::lines(value, usize::MAX).join("\n")
}

/// Checks the name of a theme. The error is a sentence for the user.
pub fn check_theme(name: &str) -> Result<(), String> {
    if name == colors::AUTO {
        return Ok(());
    }
    Theme::named(name).map(drop).map_err(|error| error.to_string())
}

/// Checks key bindings of a user. The error names the line.
pub fn check_keymap(text: &str) -> Result<(), String> {
    Keymap::parse(text, &Model::default().titles()).map(drop).map_err(|error| error.to_string())
}

/// What to show, and how.
#[derive(Default)]
pub struct Session {
    /// Client URLs. Those of further members are found in the member list.
    pub endpoints: Vec<String>,
    /// The name of the cluster.
    pub title: String,
    pub known_as: operations::session::KnownAs,
    /// The colour of the name in the header.
    pub color: Option<ContextColor>,
    /// What runs the members: the supervisor of a local cluster, or what reaches their hosts.
    pub supervisor: Option<SupervisorLink>,
    /// Whether the cluster was started on this machine.
    pub is_local: bool,
    /// Carries out the steps of plans on the members' hosts.
    pub control: Option<Arc<dyn operations::Control>>,
    /// What watches the hosts of a remote cluster.
    pub remote: Option<Arc<operations::remote::Remote>>,
    pub open_cluster: Option<Arc<dyn OpenCluster>>,
    /// Its plan is opened when the session begins.
    pub first_request: Option<operations::request::PlanRequest>,
    /// Opens the course: the ids of the pages that were completed before.
    pub course: Option<Vec<String>>,
    /// The title of the screen to begin with, instead of the usual one.
    pub first_screen: Option<&'static str>,
    /// The timeline and revision of the backup that the user has just looked at.
    pub backup_time: Option<(u64, i64)>,
    /// Refuses every write, until the user allows them.
    pub read_only: bool,
    /// Allows them only after the name of the cluster was typed.
    pub guarded: bool,
    /// The endpoint shows this snapshot file, and is no member of a cluster.
    pub file: Option<SnapshotFile>,
    pub credentials: Credentials,
    /// Where the journal is kept. Without it no key can be changed.
    pub state_directory: Option<PathBuf>,
    /// `auto` (the default), `ansi`, `dark`, `light` or `mono`.
    pub theme: Option<String>,
    /// Key bindings that replace those of the same keys, as in `assets/keymap.toml`.
    pub keymap: Option<String>,
    /// The character between the parts of a key, `/` by default. It must be ASCII.
    pub separator: Option<char>,
    /// Time between two polls of the members, a second by default.
    pub refresh: Option<Duration>,
    /// The other clusters that can be opened. A session without a cluster shows their list.
    pub clusters: Option<Arc<dyn Clusters>>,
    /// Opens snapshot files beside the session.
    pub open_snapshot: Option<OpenSnapshot>,
    /// Saves a snapshot of a member to a file.
    pub save_snapshot: Option<SaveSnapshot>,
    pub unpack_backup: Option<operations::session::UnpackBackup>,
    /// A message to show when the session begins.
    pub notice: Option<String>,
}

/// One frame as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Picture {
    pub text: String,
    /// Why no member could be reached, if none was. Scripts need it as an error.
    pub unreachable: Option<String>,
}

/// Why the UI cannot run.
#[derive(Debug, thiserror::Error)]
pub enum TuiError {
    #[error("cannot use the terminal: {0}; run this in an interactive terminal")]
    Terminal(std::io::Error),
    #[error("cannot listen for signals: {0}")]
    Signal(std::io::Error),
    #[error("unknown screen `{0}`: choose {1}")]
    Screen(String, String),
    #[error("this session has no screen `{0}`: {1}")]
    Absent(String, String),
    #[error("a frame of {0}x{1} is too small: ask for 40x12 or more")]
    Size(u16, u16),
    #[error("give at least one endpoint, such as --endpoints http://127.0.0.1:2379")]
    NoEndpoints,
    #[error(transparent)]
    Theme(#[from] ThemeError),
    #[error("the keymap is invalid: {0}")]
    Keymap(#[from] KeymapError),
}

impl Session {
    fn info(&self) -> SessionInfo {
        // The member that shows a file ends with the session, so there is no switching from there.
        let knows_clusters = self.clusters.is_some() && self.file.is_none();
        SessionInfo {
            title: self.title.clone(),
            color: self.color,
            local: self.is_local,
            has_hosts: self.supervisor.is_some() && !self.is_local,
            read_only: self.read_only,
            guarded: self.guarded,
            unverified: self.credentials.unverified,
            with_certificate: self.credentials.with_certificate,
            user: self.credentials.user_name(),
            endpoints: self.endpoints.clone(),
            metrics_urls: self.credentials.metrics_urls.clone(),
            utc_offset_s: time::utc_offset_s(),
            course: self.course.is_some(),
            file: self.file.clone(),
            knows_clusters,
            can_reconnect: self.open_cluster.is_some(),
            is_saved_context: self.known_as.identity.is_saved_context(),
            backup_store: self.known_as.backup_store.clone(),
        }
    }

    fn runtime(self, size: (u16, u16)) -> Result<Runtime, TuiError> {
        let is_home = self.endpoints.is_empty() && self.supervisor.is_none();
        if is_home && self.clusters.is_none() {
            return Err(TuiError::NoEndpoints);
        }
        let session = self.info();
        key_range::set_separator(
            self.separator.and_then(|it| u8::try_from(it).ok()).unwrap_or(b'/'),
        );
        let mut model = Model::new(session, size);
        if let Some(own) = &self.keymap {
            model.shared.keymap =
                std::mem::take(&mut model.shared.keymap).with(own, &model.titles())?;
        }
        if model.shared.session.file.is_some() {
            let on_axis = model.shared.session.store().is_some_and(|it| it.begins_on_axis);
            model.current =
                model.index_of(if on_axis { "Time" } else { "Keys" }).unwrap_or(model.current);
        }
        if let Some(done) = self.course {
            model.screens.learn = LearnScreen::new(course::builtin(), done);
            model.current = model.index_of("Learn").unwrap_or(model.current);
        }
        if let Some(title) = if is_home { Some("Home") } else { self.first_screen } {
            model.current = model.index_of(title).unwrap_or(model.current);
        }
        model.screens.backups.looked_at = self.backup_time;
        if let Some(notice) = self.notice {
            model.notify(Tone::Bad, notice);
        }
        if let Some(request) = self.first_request {
            model.begin_with(request);
        }
        let options = ExecutorOptions {
            open_cluster: self.open_cluster,
            remote: self.remote,
            cluster: model.shared.session.title.clone(),
            known_as: self.known_as,
            journal: self.state_directory.as_deref().map(Journal::new),
            clusters: self.clusters,
            open_snapshot: self.open_snapshot,
            save_snapshot: self.save_snapshot,
            unpack_backup: self.unpack_backup,
            refresh: self.refresh,
            control: self.control,
            state_directory: self.state_directory.clone(),

            temporary_directory: self.state_directory.unwrap_or_else(std::env::temp_dir),
        };
        Ok(Runtime::new(model, self.supervisor, self.credentials, options))
    }
}

/// Shows the session on the terminal until the user leaves.
pub fn run(session: Session) -> LocalBoxFuture<'static, Result<Outcome, TuiError>> {
    Box::pin(async move {
        let colors = Colors::new(session.theme.as_deref(), session.color)?;
        let is_for_trying = session.is_local && session.course.is_none();
        let state = session.state_directory.clone().filter(|_| is_for_trying);
        let is_open = |offer: &Offer| state.as_ref().is_some_and(|state| !offer.was_done(state));
        let mut runtime = session.runtime((0, 0))?;
        let Model { screens, shared, .. } = &mut runtime.model;
        screens.cluster.offers =
            Offers::new(Offer::ALL.into_iter().filter(is_open), &shared.keymap);
        runtime::run(runtime, colors).await
    })
}

/// Draws one frame of a screen as text, when the cluster has answered.
pub fn snapshot(
    session: Session,
    width: u16,
    height: u16,
    screen: &str,
) -> LocalBoxFuture<'_, Result<Picture, TuiError>> {
    Box::pin(async move {
        if layout::is_too_small((width, height)) {
            return Err(TuiError::Size(width, height));
        }
        let mut runtime = session.runtime((width, height))?;
        let model = &mut runtime.model;
        let Some(index) = model.index_of(screen) else {
            let titles: Vec<String> =
                model.numbered().iter().map(|(_, screen)| screen.title().to_lowercase()).collect();
            return Err(TuiError::Screen(screen.to_owned(), titles.join(", ")));
        };
        model.current = index;
        // Whether a local cluster has the other screens is known only when its supervisor has answered.
        let shown = model.screen();
        if matches!(shown.title(), "Logs" | "Learn" | "Time")
            && let Some(reason) = shown.absence(&model.shared)
        {
            return Err(TuiError::Absent(screen.to_owned(), reason));
        }
        runtime::snapshot(runtime).await
    })
}
