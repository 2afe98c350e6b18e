//! Runs a backup. Three parts work side by side, so that neither a snapshot nor a slow disk delays the watch:
//! [`changes`] watches a member, [`queue`] stores what it has seen, and [`snapshots`] takes and prunes snapshots.
//!
//! Invariant: the cluster is only read, and every retry is throttled.

mod changes;
pub mod cluster;
mod metrics;
mod queue;
pub mod recorder;
mod snapshots;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use proto::etcdserverpb::ResponseHeader;
use protocol::identity::{ClusterIdentity, Reason, Sameness};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::catalog::Catalog;
use crate::format::{ChangesName, Position, Snapshot};
use crate::writer::Writer;
use crate::{Error, Origin, Recipient, Result, at};
use cluster::Cluster;

/// After a signal: for the last changes to arrive, and for them to be stored.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);
const STORE_WITHIN: Duration = Duration::from_secs(10);
const NOT_RUNNING: &str = "no continuous backup was running";

#[derive(Clone)]
pub struct Options {
    pub place: PathBuf,
    pub recipients: Vec<Recipient>,
    pub follow: bool,
    pub keep: Option<Duration>,
    pub snapshot_every: Duration,
    /// Where Prometheus metrics are served.
    pub metrics: Option<SocketAddr>,
    pub cluster: ClusterIdentity,
    /// Whether a store of another cluster is continued.
    pub force: bool,
    pub endpoints: Vec<String>,
    pub credentials: client::Credentials,
    pub report: Arc<dyn Fn(Event) + Send + Sync>,
}

/// A line of `backup --json`.
#[derive(serde::Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    Following { endpoint: String, revision: i64 },
    Metrics { url: String },
    Snapshot(Box<Snapshot>),
    Gap { after_revision: i64, reason: String },
    Pruned { snapshots: usize },
    Warning { text: String },
    Storing { revision: i64 },
    Stopped { revision: i64 },
}

impl std::fmt::Display for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Following { endpoint, revision } => {
                write!(f, "following {endpoint} from revision {revision}")
            }
            Self::Metrics { url } => write!(f, "serving metrics at {url}"),
            Self::Snapshot(it) => {
                let (keys, size) = (text::keys(it.keys), text::size(it.bytes as i64));
                write!(
                    f,
                    "saved and verified {}: revision {}, {keys}, {size}; {}",
                    it.name(),
                    it.revision,
                    it.proof.text()
                )
            }
            Self::Gap { after_revision, reason } => {
                write!(f, "gap after revision {after_revision}: {reason}; taking a new snapshot")
            }
            Self::Pruned { snapshots } => {
                write!(f, "pruned {}", text::count(*snapshots, "snapshot"))
            }
            Self::Warning { text } => write!(f, "warning: {text}"),
            Self::Storing { revision } => write!(f, "storing again, at revision {revision}"),
            Self::Stopped { revision } => write!(f, "stopped at revision {revision}"),
        }
    }
}

/// The member that is being watched.
#[derive(Clone)]
struct Source {
    url: String,
    /// Where that watch began.
    start: Position,
}

/// What the parts share.
struct Backup {
    options: Options,
    writer: Writer,
    cluster: Cluster,
    metrics: Arc<parking_lot::Mutex<metrics::Metrics>>,
    /// Of the last snapshot that the store had at the start.
    origin: Option<Origin>,
    source: watch::Sender<Option<Source>>,
    /// The time of the last probe whose changes are queued.
    probed_ms: watch::Sender<u64>,
    /// The last stored file, and the plain bytes of this run so far.
    stored: watch::Sender<(ChangesName, u64)>,
}

impl Backup {
    /// Refuses the store of another cluster, whose snapshots `--keep` would prune. A doubt is only a
    /// warning: the backup of a restored cluster must start without its operator.
    async fn check_origin(&self, url: &str, header: &ResponseHeader) -> Result<Sameness> {
        let Some(origin) = &self.origin else { return Ok(Sameness::Same) };
        let sameness =
            origin.compare_at(&self.options.cluster, &self.cluster.pool, url, header).await;
        let cluster = origin.identity.to_string();
        match sameness {
            Sameness::Other(reason) if !self.options.force => {
                return Err(Error::OtherCluster { cluster, reason });
            }
            Sameness::Same | Sameness::Other(_) | Sameness::CannotTell(Reason::NotRecorded) => {}
            Sameness::CannotTell(reason) => self.warn(format!(
                "the earlier snapshots are of {cluster}, which may be another cluster because {reason}: check --to"
            )),
        }
        Ok(sameness)
    }

    fn report(&self, event: Event) {
        self.metrics.lock().on_event(&event);
        (self.options.report)(event);
    }

    /// The server ends when the result is dropped.
    async fn serve_metrics(&self, catalog: &Catalog) -> Result<JoinSet<()>> {
        let mut server = JoinSet::new();
        let Some(address) = self.options.metrics else { return Ok(server) };
        let failed = Error::io("serve metrics at", address);
        let listener = tokio::net::TcpListener::bind(address).await.map_err(&failed)?;
        self.report(Event::Metrics {
            url: format!("http://{}/metrics", listener.local_addr().map_err(failed)?),
        });
        let mut metrics = self.metrics.lock();
        catalog.snapshots.iter().for_each(|snapshot| metrics.on_snapshot(snapshot));
        metrics.is_snapshot_failing = catalog.root.snapshot_failure.is_some();
        metrics.is_data_lost = catalog.before_loss().is_some();
        server.spawn(metrics::serve(listener, self.metrics.clone()));
        Ok(server)
    }

    fn warn(&self, text: String) {
        self.report(Event::Warning { text });
    }

    /// Warns unless `last` is the same text.
    fn warn_once(&self, last: &mut String, text: String) {
        if std::mem::replace(last, text.clone()) != text {
            self.warn(text);
        }
    }
}

/// Starts work on a thread for which the end of the process does not wait.
fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    let (sender, result) = oneshot::channel();
    std::thread::spawn(move || drop(sender.send(work())));
    async {
        result.await.map_err(|_| Error::Refused("a thread of the backup has crashed".to_owned()))?
    }
}

/// Takes one snapshot, or follows the cluster until `stop`. Returns `false` if `stop` came before that began or
/// before the one snapshot was stored.
pub fn back_up(
    options: Options,
    mut stop: LocalBoxFuture<'static, ()>,
) -> LocalBoxFuture<'static, Result<bool>> {
    Box::pin(async move {
        let (place, recipients) = (options.place.clone(), options.recipients.clone());
        let (writer, catalog) = tokio::select! {
            biased;
            () = &mut stop => return Ok(false),
            opened = on_thread(move || Writer::open(&place, &recipients)) => opened?,
        };
        let last = ChangesName {
            last: catalog.root.last_changes,
            ..catalog.changes.last().copied().unwrap_or_default()
        };
        let backup = Arc::new(Backup {
            cluster: Cluster::new(&options.endpoints, &options.credentials),
            origin: catalog.snapshots.last().map(Snapshot::origin),
            options,
            writer,
            metrics: Arc::default(),
            source: watch::Sender::default(),
            probed_ms: watch::Sender::default(),
            stored: watch::Sender::new((last, 0)),
        });
        backup.writer.warnings.iter().for_each(|warning| backup.warn(warning.clone()));
        let timeline = catalog.snapshots.iter().map(|it| it.timeline).fold(last.timeline, u64::max);
        let outcome = match backup.options.follow {
            true => follow(&backup, catalog, timeline, stop).await.map(|()| true),
            false => tokio::select! {
                taken = snapshots::take_one(&backup, timeline + 1) => taken.map(|()| true),
                () = stop => Ok(false),
            },
        };
        backup.writer.store.storage.unlock();
        outcome
    })
}

/// Where the last timeline ends, and why it cannot be continued.
fn resume(writer: &Writer, catalog: &Catalog, timeline: u64) -> Result<(Position, Option<String>)> {
    let file = catalog.changes.last().filter(|it| it.timeline == timeline);
    let snapshot = catalog.snapshots.last();
    let why = match file.map(|it| (it.last, writer.store.index(it))) {
        None => NOT_RUNNING.to_owned(),
        Some((last, _)) if last < catalog.root.last_changes => {
            "the last files of changes are missing".to_owned()
        }
        Some(_) if snapshot.is_none() => NOT_RUNNING.to_owned(),
        Some(_) if snapshot.is_some_and(|it| it.recipients != writer.store.keys.names) => {
            "the recipients have changed".to_owned()
        }
        Some((_, Err(error))) if error.is_damage() => error.to_string(),
        Some((_, index)) => return Ok((index?.end, None)),
    };
    let revision = snapshot.map_or(0, |it| file.map_or(it.revision, |it| it.revision));
    Ok((Position { timeline, revision, ..Position::default() }, Some(why)))
}

async fn follow(
    backup: &Arc<Backup>,
    catalog: Catalog,
    timeline: u64,
    stop: LocalBoxFuture<'static, ()>,
) -> Result<()> {
    let _server = backup.serve_metrics(&catalog).await?;
    let (position, ended) = resume(&backup.writer, &catalog, timeline)?;
    let (queue, storing) = queue::start(backup.clone());
    let mut storing = std::pin::pin!(storing);
    let mut follower = changes::Follower::new(backup, queue, position, ended);
    let stopped = async {
        stop.await;
        let now = at::now_ms();
        drop(timeout(CATCH_UP_WITHIN, backup.probed_ms.subscribe().wait_for(|it| *it > now)).await);
    };
    let outcome = tokio::select! {
        error = follower.run() => Err(error),
        error = snapshots::keep_taking(backup, &catalog) => Err(error),
        outcome = &mut storing => return outcome,
        () = stopped => Ok(()),
    };
    follower.flush();
    drop(follower);
    let stored = timeout(STORE_WITHIN, storing).await;
    let revision = backup.stored.borrow().0.revision;
    outcome?;
    stored.map_err(|_| {
        Error::Refused(format!(
            "the changes after revision {revision} are not stored: the next start fetches them"
        ))
    })??;
    backup.report(Event::Stopped { revision });
    Ok(())
}
