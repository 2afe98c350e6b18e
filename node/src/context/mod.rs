//! Shared state of a running server: configuration, applied state, store, watchers, leases, auth
//! tokens and metrics.
//!
//! The apply thread ([`apply_thread`]) changes the applied state; RPC handlers and the tasks of
//! `maintenance` read it.

pub mod apply_thread;
pub mod lease_keeper;
pub mod round;
pub mod sweeper;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use raft::eraftpb::Entry;
use tokio::sync::{mpsc, watch};

use self::lease_keeper::LeaseKeeper;
use self::sweeper::Sweeper;
use crate::authn::Login;
use crate::config::Config;
use crate::config::features::Feature;
use crate::consensus::inputs::{Leadership, StopReason};
use crate::consensus::transport::Transport;
use crate::consensus::transport::dial::REMOVED_TEXT;
use crate::consensus::wal::Identity;
use crate::metrics::Metrics;
use crate::metrics::spans::Spans;
use crate::metrics::v2_stats::V2Stats;
use crate::rpc_errors::{go_text, to_status};
use crate::state::apply::{LeaseEvent, State};
use crate::state::auth::{AuthEvent, Caller, PermissionCheck, Tokens};
use crate::state::mvcc::Change;
use crate::state::v2;
use crate::storage::data_dir::DataDir;
use crate::storage::snapshots::Snapshots;
use crate::storage::store::{Store, StoreError};
use crate::util::go_format;
use crate::util::sharded::Sharded;
use crate::watch::service::Watchers;
use crate::watch::v2::V2Watchers;

/// The directories of this member's WAL, snapshots and applied state.
#[derive(Clone, Debug)]
pub struct Directories {
    pub wal: PathBuf,
    pub snapshots: Snapshots,
    pub state: PathBuf,
}

impl Directories {
    pub fn of(directory: &DataDir) -> Self {
        let snapshots = Snapshots::new(&directory.snap());
        Self { wal: directory.wal(), snapshots, state: directory.state() }
    }
}

/// The shared state itself; one per server, behind an `Arc`.
pub struct ServerContext {
    pub config: Config,
    pub identity: Identity,
    pub directories: Directories,
    pub state: Sharded<State>,
    pub store: Store,
    pub sweeper: Sweeper,
    pub watchers: Arc<Watchers>,
    /// Used through [`ServerContext::leases`].
    pub lease_keeper: Mutex<LeaseKeeper>,
    pub leadership: watch::Receiver<Leadership>,
    pub login: Login,
    pub tokens: Sharded<Tokens>,
    /// Index and term of the last log entry at the start of this server. Replaying entries up to it
    /// must not restore auth tokens: they may have expired long ago. Entries of a later term are
    /// new, even where they replace these.
    pub replayed: (u64, u64),
    pub v2: V2Context,
    pub metrics: Metrics,
    /// Exporter of the spans of RPCs, if distributed tracing is enabled.
    pub spans: Option<Spans>,
    pub transport: Arc<Transport>,
    pub started: Instant,
    /// Requests that this server stops.
    pub stop: mpsc::UnboundedSender<StopReason>,
    /// The status that the gRPC health service reports.
    pub serving: watch::Sender<bool>,
    /// Whether this member has applied all it acknowledged before its start, as far as it can
    /// know. Until then its state may be older than what its clients have read before.
    pub caught_up: watch::Sender<bool>,
    /// Whether a snapshot from the leader is being installed. There is no key space then.
    pub installing: watch::Sender<bool>,
    /// Notified when a snapshot from the leader replaced log entries that were never applied here.
    pub skipped: watch::Sender<()>,
    /// The database size reported to clients; see [`ServerContext::db_size`].
    pub size: AtomicU64,
}

/// The local side of the v2 API: watchers and counters, which are not replicated.
#[derive(Default)]
pub struct V2Context {
    pub hub: Arc<V2Watchers>,
    pub stats: V2Stats,
}

impl V2Context {
    /// Counts applied commands and notifies the watchers.
    pub fn publish(&self, outcomes: &[v2::V2Outcome]) {
        for outcome in outcomes {
            self.stats.count(outcome);
            outcome.notices.iter().for_each(|notice| self.hub.notify(notice));
        }
    }
}

/// The reported size of an empty store: the pages of a new etcd database file.
const EMPTY_BYTES: u64 = 20 << 10;
const PAGE_BYTES: u64 = 4 << 10;
/// Estimated size of one stored lease.
const LEASE_BYTES: u64 = 64;
/// A removed member keeps running for this long, to answer peers and clients that it was removed.
const REMOVED_GRACE: Duration = Duration::from_secs(1);

impl ServerContext {
    /// This member's id.
    pub fn id(&self) -> u64 {
        self.identity.member_id
    }

    /// The monotonic time that lease expiry is based on. It stands still if the data is only viewed.
    pub fn now(&self) -> Duration {
        if self.config.only_for_viewing { Duration::ZERO } else { self.started.elapsed() }
    }

    /// The lease keeper, informed of the current leadership. Lock the state first, if at all.
    pub fn leases(&self) -> MutexGuard<'_, LeaseKeeper> {
        let mut keeper = self.lease_keeper.lock();
        let leadership = *self.leadership.borrow();
        keeper.follow(leadership, self.now());
        keeper
    }

    /// Called by the apply thread before `entries`: a revocation waits until a replaced leader
    /// answers no more renewals.
    pub fn before_entries(&self, entries: &[Entry]) {
        let delay = self.leases().apply_delay(entries, self.now());
        std::thread::sleep(delay);
    }

    /// Called by the apply thread after entries: starts lease expiry on a new leader, and tells
    /// the transport of peer URLs and data directories, which ordinary commands change.
    pub fn after_entries(&self) {
        let state = self.state.read();
        self.leases().promote_if_due(&state, self.now());
        let have_changed = state.members != *self.transport.members();
        drop(state);
        if have_changed {
            self.members_changed();
        }
    }

    /// Passes applied changes on to tokens, watchers and the lessor.
    pub fn publish(&self, changes: &[Vec<Change>], leases: &[LeaseEvent], auth: &[AuthEvent]) {
        if !auth.is_empty() {
            self.auth_changed(auth);
        }
        self.watchers.notify(changes);
        if leases.is_empty() {
            return;
        }
        let now = self.now();
        let mut keeper = self.leases();
        for event in leases {
            match *event {
                LeaseEvent::Granted(_, ttl) => {
                    Metrics::count(&self.metrics.leases_granted);
                    self.metrics.lease_ttl.observe_value(ttl as f64);
                }
                LeaseEvent::Revoked(_) => Metrics::count(&self.metrics.leases_revoked),
            }
            keeper.track(*event, now);
        }
    }

    fn auth_changed(&self, events: &[AuthEvent]) {
        if events.is_empty() {
            return;
        }
        let now = self.now();
        let mut tokens = self.tokens.write();
        for event in events {
            match event {
                AuthEvent::Token { user, hash, index, term }
                    if *index > self.replayed.0 || *term > self.replayed.1 =>
                {
                    tokens.insert(*hash, *index, user, now);
                }
                AuthEvent::Token { .. } | AuthEvent::Changed => {}
                AuthEvent::Forget(user) => tokens.forget(user),
                AuthEvent::ForgetAll => tokens.forget_all(),
            }
        }
        drop(tokens);
        if events.contains(&AuthEvent::Changed) {
            self.recheck_watchers();
        }
    }

    /// Cancels the watchers whose users have lost the permission to read the watched range.
    fn recheck_watchers(&self) {
        let state = self.state.read();
        self.watchers.cancel_unauthorized(|owner, range| {
            let name = owner.unwrap_or_default().to_owned();
            let caller = Caller { name, revision: state.auth.revision() };
            let check =
                PermissionCheck { auth: &state.auth, leases: &state.leases, caller: &caller };
            check.watch(range.span().as_ref()).map_err(|error| go_text(&to_status(error)))
        });
        self.v2.hub.cancel_unauthorized(|owner| {
            let caller = Caller { name: owner.to_owned(), revision: state.auth.revision() };
            state.auth.is_admin(&caller).is_ok()
        });
    }

    /// Waits until this member has a key space again, if it is installing a snapshot.
    pub async fn wait_installed(&self) {
        // The gauge is set for longer, and takes no lock.
        if self.metrics.snapshots_installing.load(Ordering::Relaxed) > 0 {
            let _ = self.installing.subscribe().wait_for(|installs| !installs).await;
        }
    }

    /// Called after a snapshot from the leader replaced the state. The skipped entries may have
    /// changed passwords, so all tokens are revoked.
    pub fn restored(&self, revision: i64, compacted: i64) {
        self.tokens.write().forget_all();
        self.recheck_watchers();
        self.watchers.restored(revision, compacted);
        self.v2.hub.restored(&self.state.read().v2);
        self.members_changed();
        self.skipped.send_replace(());
    }

    /// Called after the membership changed: updates the connections to peers.
    pub fn members_changed(&self) {
        let members = self.state.read().members.clone();
        self.transport.set_members(&members);
    }

    /// Called when this member was removed from the cluster: stops it after [`REMOVED_GRACE`].
    pub fn removed(&self) {
        let stop = self.stop.clone();
        tracing::warn!("{REMOVED_TEXT}");
        // A thread, not a task: the caller is the apply thread, which has no runtime.
        let later = move || {
            std::thread::sleep(REMOVED_GRACE);
            let _ = stop.send(StopReason(REMOVED_TEXT.to_owned()));
        };
        let _ = std::thread::Builder::new().name("removed".to_owned()).spawn(later);
    }

    /// The size in use (`dbSizeInUse`): what the store would take after a defragmentation.
    pub fn db_size_in_use(&self) -> u64 {
        let small = {
            let state = self.state.read();
            state.leases.len() as u64 * LEASE_BYTES + state.v2.bytes() as u64
        };
        let bytes = EMPTY_BYTES + self.store.logical_bytes() + small;
        bytes.div_ceil(PAGE_BYTES) * PAGE_BYTES
    }

    /// The database size (`dbSize`) with etcd's meaning: space freed by compaction is reused, but
    /// counts until the store is defragmented.
    pub fn db_size(&self) -> u64 {
        let in_use = self.db_size_in_use();
        self.size.fetch_max(in_use, Ordering::Relaxed).max(in_use)
    }

    /// Drops compacted changes from the index, and starts their removal from the disk. Blocks.
    pub fn compact_index(&self) -> Result<(), StoreError> {
        let mut paused = Duration::ZERO;
        let result = self.sweeper.turn(&self.state, &self.store).compact(|held| {
            paused += held;
            // Otherwise this thread would take the lock again before the others have woken up.
            std::thread::sleep(held);
        });
        if !paused.is_zero() {
            self.metrics.index_compaction.observe_ms(paused);
        }
        // The installation of a snapshot compacts, too.
        if matches!(result, Err(StoreError::Replaced)) { Ok(()) } else { result }
    }

    /// Waits until the compaction at `revision` has removed all that no reader needs. Blocks.
    pub fn wait_compacted(&self, revision: i64) -> Result<(), StoreError> {
        self.compact_index()?;
        self.store.wait_compacted(revision)
    }

    /// Defragments the store by rebuilding it. Blocks for a long time.
    pub fn defragment(&self) -> Result<(), StoreError> {
        // Otherwise it would copy the compacted records, and they would still count for the quota.
        let compacted = self.state.read().kv.compacted();
        self.wait_compacted(compacted)?;
        let stop = self.config.maintenance.features.enabled(Feature::StopGrpcServiceOnDefrag);
        if stop {
            self.serving.send_replace(false);
        }
        let (begin, size) = (Instant::now(), self.store.size_on_disk());
        tracing::info!(
            current_db_size_bytes = size,
            current_db_size = go_format::bytes(size),
            current_db_size_in_use_bytes = self.db_size_in_use(),
            "defragmenting"
        );
        self.metrics.defrag_running.store(1, Ordering::Relaxed);
        let done = self.store.defragment();
        self.metrics.defrag_running.store(0, Ordering::Relaxed);
        self.metrics.defrag.observe(begin.elapsed());
        if stop {
            self.serving.send_replace(true);
        }
        done?;
        self.size.store(self.db_size_in_use(), Ordering::Relaxed);
        let now = self.store.size_on_disk();
        tracing::info!(
            current_db_size_bytes_diff = now as i64 - size as i64,
            current_db_size_bytes = now,
            current_db_size = go_format::bytes(now),
            took = go_format::duration(begin.elapsed()),
            "finished defragmenting directory"
        );
        Ok(())
    }

    /// Whether `cost` more bytes fit into the quota (`--quota-backend-bytes`).
    pub fn has_room_for(&self, cost: u64) -> bool {
        self.config.limits.quota_bytes.is_none_or(|quota| self.db_size() + cost < quota)
    }
}
