//! `open`: shows the keys in a snapshot file, without the cluster that it is from.
//!
//! A member of our own is restored from the file in a temporary directory, and the terminal UI shows
//! it read-only. See [`viewer`]. A session of the terminal UI on a cluster can open files as well, and is
//! shown again afterwards.

mod directory;
mod flags;
mod viewer;

use super::target::{Found, Target};
use crate::contexts::Connection;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use anyhow::bail;
use backup_store::{At, Origin};
use clap::Args;
use client::User;

use node::doctor::member_directory;
use playground::{Client, Home};
use tokio::signal::unix::{SignalKind, signal};
use tui::{OpenSnapshot, OpenStep};

use super::arguments::Frame;
use super::interrupt::{Interrupted, stop_signal};
use super::supervisor;
use crate::output::{self, Meter};
use crate::snapshot_file::Source;
use crate::tui_bridge::{self, FirstScreen, UiExit};
pub use directory::{Directory, delete_abandoned, delete_copies};
pub use flags::{Moment, Reading};
use viewer::Viewer;

#[derive(Debug, Args)]
#[command(mut_arg("cluster", |it| it.help("Live cluster to compare with and to put keys back into")))]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev")))]
pub struct Open {
    /// Snapshot file, data directory, archive of either, or backup store
    pub file: PathBuf,
    #[command(flatten)]
    pub reading: Reading,
    #[command(flatten)]
    pub frame: Frame,
    /// Allow putting keys back into a remote cluster
    #[arg(long)]
    pub write: bool,
    #[command(flatten)]
    pub target: Target,
}

/// The cluster beside a file.
#[derive(Default)]
struct Beside {
    /// The session that is shown again afterwards.
    returns_to: Option<String>,
    connection: Option<Connection>,
    takes_keys: bool,
    /// What the first session begins with.
    first: tui::AfterRestore,
}

impl Beside {
    /// What a session knows of its file.
    fn file(
        &self,
        viewer: &Viewer,
        store: &tui::StoreView,
        written: Option<u64>,
    ) -> tui::SnapshotFile {
        tui::SnapshotFile {
            saved_unix_ms: viewer.in_store.map(|((_, unix_ms), _)| unix_ms).or(written),
            beside: self.returns_to.clone(),
            cluster: self.connection.as_ref().map(|it| it.title.clone()),
            takes_keys: self.takes_keys,
            log: viewer.log,
            store: viewer.in_store.map(|((timeline, _), revision)| tui::StoreView {
                timeline,
                revision,
                points: viewer.axis.clone(),
                ..store.clone()
            }),
        }
    }
}

pub async fn run(home: &Home, arguments: Open) -> anyhow::Result<ExitCode> {
    let frame = tui_bridge::Frame::parse(arguments.frame.frame.as_deref())?;
    if frame.is_none() && !tui_bridge::has_terminal() {
        bail!("the terminal UI needs a terminal; --frame 120x36 keys works without one");
    }
    let mut beside = Beside::default();
    if arguments.target.has_name() || arguments.target.client.has_typed("endpoints") {
        let found = arguments.target.find(None).await?;
        beside.takes_keys = arguments.write || found.connection.is_none();
        beside.connection = Some(found.into_connection());
    }
    let source = Source { with_history: true, ..arguments.reading.source(&arguments.file) };
    let viewer = open(home, &source).await?;
    let is_incomplete = arguments.reading.salvage && viewer.log.has_gap;
    match show(home, viewer, source, beside, frame.as_ref(), &mut None).await? {
        UiExit::Shell(status) => Ok(if is_incomplete { ExitCode::from(3) } else { status }),
        // The pages for that are not there.
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Serves a file as a cluster while `work` runs. Ctrl-C cancels the opening.
pub async fn with_file(
    source: Source,
    work: impl AsyncFnOnce(Found) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    with_file_and_origin(source, async |shown, _| work(shown).await).await
}

/// The same, and `work` also gets the cluster that a backup store is of.
pub async fn with_file_and_origin(
    source: Source,
    work: impl AsyncFnOnce(Found, Option<Origin>) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let viewer = open(&crate::state_dir::open()?, &source).await?;
    let (named, is_incomplete) = (&source.named, source.salvage && viewer.log.has_gap);
    let worked = async {
        let (endpoints, credentials) = (vec![viewer.url()], viewer.credentials()?);
        let shown = Found {
            naming: Vec::new(),
            title: title(named),
            endpoints,
            credentials,
            separator: None,
            view: None,
            connection: None,
        };
        work(shown, viewer.origin.clone()).await
    };
    let outcome = worked.await;
    viewer.stop().await;
    outcome.map(|status| if is_incomplete { ExitCode::from(3) } else { status })
}

/// Opens a file, and prints the progress if standard error is a terminal. Ctrl-C cancels.
async fn open(home: &Home, source: &Source) -> anyhow::Result<Viewer> {
    let meter = Mutex::new(Meter::default());
    let report: tui::ReportOpening = Arc::new(move |step| {
        meter.lock().unwrap_or_else(PoisonError::into_inner).print(&status_line(step));
    });
    let opened = async move {
        let viewer =
            Viewer::open(home, source.clone(), &report).await.map_err(|it| source.explain(it))?;
        drop(report);
        viewer.notes.iter().for_each(|note| output::print_error(note));
        Ok(viewer)
    };
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        // The signals are caught before anything is written.
        biased;
        _ = hangup.recv() => Err(Interrupted("the terminal was closed".to_owned()).into()),
        () = stop_signal() => Err(Interrupted("the file is not opened".to_owned()).into()),
        opened = opened => opened,
    }
}

fn status_line(step: OpenStep) -> String {
    match step {
        OpenStep::Copying => "copying the file …   Ctrl-C cancels".to_owned(),
        OpenStep::Reading { percent } => {
            format!("reading the file: {} %   Ctrl-C cancels", percent.min(100))
        }
        OpenStep::Loading => "loading the file …   Ctrl-C cancels".to_owned(),
    }
}

/// The file that a session of the terminal UI has opened, until it is shown.
#[derive(Clone, Default)]
struct Opened(Arc<Mutex<Option<Viewer>>>);

impl Opened {
    fn take(&self) -> Option<Viewer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// The function with which a session opens files.
    fn opener(&self, home: &Home) -> OpenSnapshot {
        let (opened, home) = (self.clone(), home.clone());
        Arc::new(move |named, report| {
            let (opened, home) = (opened.clone(), home.clone());
            Box::pin(async move {
                if let Some(unseen) = opened.take() {
                    unseen.discard();
                }
                let viewer = Viewer::open(
                    &home,
                    Source { with_history: true, ..Source::of(&named) },
                    &report,
                )
                .await
                .map_err(|error| output::sentence(&error))?;
                *opened.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(viewer);
                Ok(())
            })
        })
    }
}

/// Runs sessions of the terminal UI on the cluster `title`, and shows the files that are opened there,
/// until the user leaves for something else.
pub async fn with_files(
    home: &Home,
    title: &str,
    beside: impl Fn() -> Option<Connection>,
    mut session: impl AsyncFnMut(OpenSnapshot) -> anyhow::Result<UiExit>,
) -> anyhow::Result<UiExit> {
    delete_abandoned(home);
    let opened = Opened::default();
    loop {
        let left = session(opened.opener(home)).await;
        let left = match (left, opened.take()) {
            (Ok(UiExit::OpenFile(file)), Some(viewer)) => {
                let beside = Beside {
                    returns_to: Some(title.to_owned()),
                    connection: beside(),
                    takes_keys: beside().is_some(),
                    ..Beside::default()
                };
                show(
                    home,
                    viewer,
                    Source { with_history: true, ..Source::of(&file) },
                    beside,
                    None,
                    &mut None,
                )
                .await
            }
            (left, Some(unseen)) => {
                unseen.stop().await;
                left
            }
            (left, None) => left,
        };
        match left? {
            UiExit::OpenFile(_) | UiExit::CloseFile => {}
            left => return Ok(left),
        }
    }
}

/// Shows a time of the backup store of a cluster beside it.
pub async fn store_of(
    home: &Home,
    connection: Connection,
    at: &str,
    first: tui::AfterRestore,
    last_time: &mut Option<(u64, i64)>,
) -> anyhow::Result<UiExit> {
    let Some(place) = &connection.known_as.backup_store else {
        bail!("{} has no backup store", connection.title)
    };
    let source = Source { with_history: true, ..Source::of(place) }.for_time(at.parse()?, &first);
    if let At::Revision(revision, Some(timeline)) = source.at {
        *last_time = Some((timeline, revision));
    }
    let viewer = open(home, &source).await?;
    // The session has asked for write access before a comparison.
    let takes_keys = connection.write || first != tui::AfterRestore::Keys;
    let beside = Beside {
        returns_to: Some(connection.title.clone()),
        connection: Some(connection),
        takes_keys,
        first,
    };
    show(home, viewer, source, beside, None, last_time).await
}

/// Opens the terminal UI on a local cluster.
pub async fn local_cluster(
    home: &Home,
    client: Client,
    screen: FirstScreen,
    user: Option<User>,
) -> anyhow::Result<UiExit> {
    let cluster = client.cluster.clone();
    let credentials =
        client::Credentials { session: client::Session::new(user.clone()), ..Default::default() };
    let beside =
        Connection { credentials, ..Found::as_owner(home, client.view().await?).into_connection() };
    let mut first = Some(client);
    with_files(
        home,
        &cluster,
        || Some(beside.clone()),
        async |open_snapshot| {
            let client = match first.take() {
                Some(client) => client,
                None => supervisor(home, &cluster).await?,
            };
            tui_bridge::open_local(home, client, screen.clone(), user.clone(), open_snapshot).await
        },
    )
    .await
}

/// Shows a file until the user leaves, or prints one frame. Each time of a backup store gets a session of its own.
/// `last_time` is set to its timeline and revision.
async fn show(
    home: &Home,
    mut viewer: Viewer,
    source: Source,
    beside: Beside,
    frame: Option<&tui_bridge::Frame>,
    last_time: &mut Option<(u64, i64)>,
) -> anyhow::Result<UiExit> {
    let named = &source.named;
    let written =
        saved_unix_ms(&member_directory(named).join("snap/db")).or_else(|| saved_unix_ms(named));
    let (mut store, mut notice) = (
        tui::StoreView {
            syntax_error: Some(|text| text.parse::<At>().err().map(|it| it.to_string())),
            begins_on_axis: source.at == At::Latest || beside.first != tui::AfterRestore::Keys,
            next: beside.first.clone(),
            ..Default::default()
        },
        None,
    );
    if beside.takes_keys
        && let (Some(origin), Some(cluster)) = (&viewer.origin, &beside.connection)
    {
        notice = super::backup_to::origin_warning(origin, cluster.clone().into()).await;
    }
    loop {
        let file = beside.file(&viewer, &store, written);
        *last_time = file.store.as_ref().map(|store| (store.timeline, store.revision));
        let shown = file
            .store
            .as_ref()
            .map_or(At::Latest, |it| At::Revision(it.revision, Some(it.timeline)));
        let session = tui::Session {
            clusters: Some(tui_bridge::known_clusters(beside.connection.clone())),
            title: title(named),
            endpoints: vec![viewer.url()],
            file: Some(file),
            read_only: true,
            // For the journal of keys that are put back.
            state_directory: Some(home.path().to_owned()),
            credentials: viewer.credentials()?,
            notice: notice.take().or_else(|| viewer.warning.clone()),
            ..tui::Session::default()
        };
        let left = tui_bridge::open(session, frame).await;
        viewer.stop().await;
        let Ok(UiExit::ShowTime { at, next }) = left else { return left };
        let restore = async |at| open(home, &source.for_time(at, &next)).await;
        viewer = match async { restore(at.parse()?).await }.await {
            Err(error) if !error.is::<Interrupted>() => {
                notice = Some(error.root_cause().to_string());
                restore(shown).await?
            }
            opened => opened?,
        };
        store.begins_on_axis = notice.is_some() || next != tui::AfterRestore::Keys;
        store.next = if notice.is_some() { tui::AfterRestore::Keys } else { next };
    }
}

impl Source {
    fn for_time(&self, at: At, next: &tui::AfterRestore) -> Self {
        let deleted_namespace = match next {
            tui::AfterRestore::PutBack(name) => Some(name.clone()),
            tui::AfterRestore::Keys | tui::AfterRestore::Compare => None,
        };
        Self { at, deleted_namespace, ..self.clone() }
    }
}

/// The name of the file, or the end of its path if every member calls it the same.
fn title(named: &Path) -> String {
    let name = named.file_name().unwrap_or(named.as_os_str()).to_string_lossy();
    if name != "db" {
        return name.into_owned();
    }
    let parts: Vec<_> = named.iter().map(|part| part.to_string_lossy()).collect();
    parts[parts.len().saturating_sub(4)..].join("/")
}

/// When the file was last written.
fn saved_unix_ms(file: &Path) -> Option<u64> {
    let written = std::fs::metadata(file).ok()?.modified().ok()?;
    let since = written.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    u64::try_from(since.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_called_by_its_name_unless_all_have_the_same() {
        assert_eq!(title(Path::new("/backups/monday.db")), "monday.db");
        assert_eq!(title(Path::new("/var/lib/a.etcd/member/snap/db")), "a.etcd/member/snap/db");
        assert_eq!(title(Path::new("db")), "db");
    }
}
