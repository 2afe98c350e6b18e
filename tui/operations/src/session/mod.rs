//! A session with one cluster: its connections, its hosts, its journal, and what is remembered of it. Edits, plans
//! and the inventory all work through it.
//!
//! Invariant: it carries out requests and records them, and decides nothing.

mod ca_files;
mod inspection;
mod maintenance;
mod means;
mod memory;
mod rivals;
mod saved_plans;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use client::{Credentials, Failure, Pool};
use futures::future::BoxFuture;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{ResponseHeader, StatusRequest, TxnRequest};

use crate::journal::{EditOutcome, Journal, JournalEntry};
pub use ca_files::CaFiles;
pub use means::{Backup, KnownAs, Means, SaveSnapshot, UnpackBackup};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct ClusterSession {
    pub pool: Arc<Pool>,
    /// `None` if there is no state directory.
    pub journal: Option<Journal>,
    /// The name of the cluster in the journal.
    pub cluster: String,
    pub others: Option<ReachOther>,
    pub means: Means,
}

/// The other side of a copy or a comparison.
#[derive(Clone)]
pub struct OtherCluster {
    pub endpoints: Vec<String>,
    pub credentials: Credentials,
    pub known_as: KnownAs,
}

/// Finds the endpoints and the user of another cluster by its name. The second argument says whether
/// it is to be changed. `None` for a URL that it does not know. The error is a sentence for the user.
pub type ReachOther = Arc<
    dyn Fn(String, bool) -> BoxFuture<'static, Result<Option<OtherCluster>, String>> + Send + Sync,
>;

/// The safeguards that the user has turned off.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choices {
    /// A key whose lease has expired comes back without one.
    pub drops_expired_leases: bool,
    /// Objects of Kubernetes are written although its controllers may delete them.
    pub ignores_controllers: bool,
}

impl ClusterSession {
    pub(crate) fn new_entry(&self, text: &str) -> JournalEntry {
        static ENTRIES: AtomicU64 = AtomicU64::new(0);
        let (unix_ms, number) = (crate::time::unix_ms(), ENTRIES.fetch_add(1, Ordering::Relaxed));
        JournalEntry {
            id: format!("{unix_ms:013}-{}-{number}", std::process::id()),
            unix_ms,
            cluster: self.cluster.clone(),
            identity: Some(self.means.known_as.identity.clone()),
            text: text.to_owned(),
            ..JournalEntry::default()
        }
    }
}

/// A new entry for a change of the cluster as it is now.
pub(crate) async fn entry(
    context: &ClusterSession,
    title: &str,
) -> Result<(ResponseHeader, JournalEntry), Failure> {
    let header = header(&context.pool).await?;
    let entry = JournalEntry { revision: header.revision, ..context.new_entry(title) };
    Ok((header, entry))
}

/// The id and the revision of the cluster.
pub async fn header(pool: &Pool) -> Result<ResponseHeader, Failure> {
    let mut client = MaintenanceClient::new(pool.any()?);
    let header = match pool.within(ANSWER_WITHIN, client.status(StatusRequest {})).await {
        // Some versions of etcd show their status to root only.
        Err(failure) if failure.kind == client::FailureKind::Denied => {
            pool.within(ANSWER_WITHIN, client::keys::kv(pool.any()?).txn(TxnRequest::default()))
                .await?
                .header
        }
        status => status?.header,
    };
    Ok(header.unwrap_or_default())
}
