//! The member that shows a snapshot file: restored into a temporary directory, it runs inside this
//! process and listens on a socket that only this user can reach.
//!
//! It has the revisions, leases, users and roles of the file. Its clock stands still, so that no lease
//! expires. The file itself is only read. It may be [packed](crate::snapshot_file).
//!
//! All work is done on a thread of its own, so that a session of the terminal UI can go on meanwhile.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use node::Server;
use node::backup::{self, Progress, file::Hash};
use node::config::{Config, Listen};
use playground::dirs::ClusterDirs;
use playground::{Home, owner_session};
use tokio::runtime::Runtime;
use tokio::sync::{oneshot, watch};
use tui::{OpenStep, ReportOpening};

use super::directory::Directory;
use crate::commands::node::start;
use crate::download::CancelOnDrop;
use crate::etcd_flags::{self, Request};
use crate::snapshot_file::{SnapshotFile, Source};

const NAME: &str = "snapshot";
/// How often the progress is reported.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
const STOP_LIMIT: Duration = Duration::from_secs(5);

pub struct Viewer {
    /// What the log has added to the file.
    pub log: tui::LogTail,
    pub notes: Vec<String>,
    /// The note that the terminal UI shows too.
    pub warning: Option<String>,
    /// The timeline, the time and the revision of a state from a backup store.
    pub in_store: Option<((u64, u64), i64)>,
    pub origin: Option<backup_store::Origin>,
    pub axis: Vec<protocol::time_axis::Point>,
    server: Server,
    directory: Directory,
    socket: PathBuf,
}

/// What the thread does.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Reading,
    Loading,
}

impl Viewer {
    /// Restores the file and starts the member. Dropping this before its end cancels the work.
    pub async fn open(home: &Home, source: Source, report: &ReportOpening) -> anyhow::Result<Self> {
        let progress = CancelOnDrop(Progress::default());
        let (stages, stage) = watch::channel(Stage::Reading);
        let (finished, mut finish) = oneshot::channel();
        let (home, counted) = (home.clone(), progress.0.clone());
        thread::spawn(move || {
            let opened = Self::prepare(&home, &source, &counted, &stages);
            // Refused if the work was cancelled.
            if let Err(Ok(unwanted)) = finished.send(opened) {
                unwanted.discard();
            }
        });
        let mut interval = tokio::time::interval(REPORT_INTERVAL);
        loop {
            tokio::select! {
                opened = &mut finish => return opened.context("the work has stopped early")?,
                _ = interval.tick() => {
                    let step = match (*stage.borrow(), progress.0.percent()) {
                        (Stage::Reading, None) => OpenStep::Copying,
                        (Stage::Reading, Some(percent)) => OpenStep::Reading { percent },
                        (Stage::Loading, _) => OpenStep::Loading,
                    };
                    report(step);
                }
            }
        }
    }

    /// The work of the thread.
    fn prepare(
        home: &Home,
        source: &Source,
        progress: &Progress,
        stages: &watch::Sender<Stage>,
    ) -> anyhow::Result<Self> {
        let directory = Directory::create(home)?;
        let snapshot = SnapshotFile::open(source, directory.dirs.path(), progress)?
            .into_stable(directory.dirs.path())?;
        let hash = snapshot.hash()?;
        let size = std::fs::metadata(&snapshot.path)?.len();
        directory.check_room(size)?;
        let passes = 2 + u64::from(hash == Hash::Check);
        progress.expect(size * passes);
        let options = backup::RestoreOptions {
            file: snapshot.path.clone(),
            hash,
            data_dir: directory.dirs.data(NAME),
            wal_dir: None,
            name: NAME.to_owned(),
            cluster: vec![(NAME.to_owned(), vec!["http://127.0.0.1:2380".to_owned()])],
            token: NAME.to_owned(),
            bump_revision: 0,
            progress: progress.clone(),
        };
        backup::restore(&options)?;
        let (log, notes) = (snapshot.log, snapshot.notes(source));
        let (origin, axis) = (snapshot.origin.clone(), snapshot.axis.clone());
        let in_store = snapshot.in_store.zip(snapshot.revision);
        let warning = snapshot.warnings.last().cloned();
        drop(snapshot);
        stages.send_replace(Stage::Loading);
        let socket = directory.dirs.announce_socket()?;
        let config = config(&directory.dirs, &socket)?;
        let server = runtime()?.block_on(async {
            let mut server = Server::start(config).await?;
            if let Some(ready) = server.take_ready() {
                ready.await.context("the member that shows the file has exited")?;
            }
            anyhow::Ok(server)
        })?;
        Ok(Self { log, notes, warning, in_store, origin, axis, server, directory, socket })
    }

    pub fn url(&self) -> String {
        format!("unix://{}", self.socket.display())
    }

    /// Connections to this member, with the rights of root.
    pub fn credentials(&self) -> anyhow::Result<client::Credentials> {
        Ok(client::Credentials {
            session: owner_session::session(&self.directory.dirs),
            ..client::Credentials::default()
        })
    }

    /// Stops it on a thread of its own, without waiting for the end.
    pub fn discard(self) {
        thread::spawn(move || {
            if let Ok(runtime) = runtime() {
                runtime.block_on(self.stop());
            }
        });
    }

    pub async fn stop(self) {
        // The directory is deleted in any case.
        let _ = tokio::time::timeout(STOP_LIMIT, self.server.stop()).await;
    }
}

/// The configuration of a member that only this process can reach.
fn config(dirs: &ClusterDirs, socket: &Path) -> anyhow::Result<Config> {
    let url = format!("unix://{}", socket.display());
    let words = [
        format!("--name={NAME}"),
        format!("--data-dir={}", dirs.data(NAME).display()),
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        format!("--owner-token-file={}", dirs.owner_token().display()),
        "--heartbeat-interval=10".to_owned(),
        "--election-timeout=100".to_owned(),
    ];
    let no_file = |_: &str| Err(std::io::ErrorKind::NotFound.into());
    let Request::Run(options) = etcd_flags::parse(&words, [], no_file)? else {
        bail!("cannot read the flags of the member");
    };
    let config = start::config(*options, None);
    Ok(Config {
        listen: Listen { peer: Vec::new(), ..config.listen },
        only_for_viewing: true,
        unsafe_no_fsync: true,
        ..config
    })
}

fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
