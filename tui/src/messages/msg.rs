//! Messages: everything that can change the model.
//!
//! Replies carry the id of their request; watches and searches carry a generation. The receiver
//! ignores those that belong to an earlier request, watch or search.

use super::access::{AuthFacts, Identity};
use super::change_feed::FeedUpdate;
use super::clusters::{ClusterList, ContextFields, ContextHealth, StoreState};
use super::leases::LeaseFacts;
use super::snapshot::{OpenProgress, SaveProgress};
use super::supervisor::SupervisorUpdate;
use super::totals::Total;
use crate::keymap::key::Key;
use crate::widgets::hit::Hit;
use client::Failure;
use client::key_range::KeyRange;
use client::keys::KeyMeta;
use client::metrics::MetricsPage;
use operations::cluster::PollResult;
use operations::connection_test::ConnectionTest;
use operations::edits::{Compared, EditUpdate, KeyNow};
use operations::episodes::{MemberLog, TimedLine};
use operations::history::{Deletions, KeyHistory, RecentChanges};
use operations::journal::JournalEntry;
use operations::maintenance::Answer;
use operations::space::{Progress, Space};
use protocol::timeline::Cell;

pub type RequestId = u64;

#[derive(Clone, Debug, PartialEq)]
pub enum Msg {
    Key(Key),
    Paste(String),
    Click(Hit),
    /// The mouse wheel over a place: lines down, or up if negative.
    Wheel(Hit, i32),
    Resize(u16, u16),
    /// A frame with the current model is on the terminal.
    Drawn,
    /// A second has passed; sent only while the screen shows something that ages.
    Tick,
    Poll(PollResult),
    Reply(RequestId, Result<Reply, Failure>),
    /// News of an edit that was planned.
    Edit(RequestId, EditUpdate),
    Compared(RequestId, Compared),
    /// How far a measurement of space is.
    Measuring(RequestId, Progress),
    /// The text from the user's editor, or why there is none.
    TextEdited {
        id: RequestId,
        outcome: Result<String, String>,
    },
    /// The outcome of [`Effect::MoveLeader`](super::effect::Effect::MoveLeader).
    LeaderMoved {
        name: String,
        outcome: Result<(), Failure>,
    },
    /// The user that the requests act for.
    Identity(Identity),
    /// The key ranges that the user may read, if those are not all keys.
    Readable(Vec<KeyRange>),
    /// Changes under the watched prefix, in order, complete up to `revision`.
    Changes {
        generation: u64,
        revision: i64,
        changes: Vec<Change>,
    },
    /// The watch ended: because its revision was compacted, or because the connection broke.
    WatchLost {
        generation: u64,
        compacted: bool,
    },
    /// For the screen Changes.
    ChangeFeed {
        generation: u64,
        update: FeedUpdate,
    },
    ScanProgress {
        generation: u64,
        progress: ScanProgress,
    },
    /// How far the snapshot is that is being saved.
    Saving {
        generation: u64,
        progress: SaveProgress,
    },
    /// How far the snapshot file is that is being opened.
    OpeningFile {
        generation: u64,
        progress: OpenProgress,
    },
    /// The names of files that begin with a typed path, and how it can be completed.
    Files {
        typed: String,
        path: String,
        names: Vec<String>,
    },
    /// The health of a saved cluster has changed.
    ContextHealth(String, ContextHealth),
    Supervisor(SupervisorUpdate),
    /// The supervisor closed the connection: it has ended.
    SupervisorGone,
    /// The plans that have begun and not ended.
    SavedPlans(Vec<operations::cluster::saved_plan::SavedPlan>),
    /// Why the progress of a plan was not written to the disk.
    PlanNotSaved(String),
    Log {
        node: String,
        lines: Vec<String>,
    },
    /// The reply to `ReadLogs`.
    LogsRead(RequestId, Vec<(MemberLog, Vec<TimedLine>)>),
    /// Live requests of the course that finished since the last message. Sent without any as well,
    /// for the clock.
    LiveRequests {
        now_ms: u64,
        finished: Vec<FinishedRequest>,
    },
    /// The endpoints of the new connection, or why the old one stays.
    Reconnected(Result<Vec<String>, String>),
    /// A line that would have gone to standard error.
    Note(String),
    /// The file of a report, or why there is none.
    Reported(Result<String, String>),
    /// SIGTERM, SIGHUP or SIGINT.
    Terminate,
}

/// An event of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub meta: KeyMeta,
    pub deleted: bool,
}

/// A child of a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Child {
    /// The keys that begin with this prefix, which ends in the separator.
    Directory(Vec<u8>),
    Key(KeyMeta),
}

impl Child {
    /// Children are sorted by this.
    pub fn name(&self) -> &[u8] {
        match self {
            Self::Directory(prefix) => prefix,
            Self::Key(meta) => &meta.key,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// A page of children. `next` is the first key of the next page, if there is one.
    Listing {
        children: Vec<Child>,
        next: Option<Vec<u8>>,
        revision: i64,
    },
    Value {
        revision: i64,
        found: Option<(KeyMeta, Vec<u8>)>,
    },
    Count {
        count: i64,
    },
    Total(Total),
    KeyHistory(KeyHistory),
    Deletions(Deletions),
    RecentChanges(RecentChanges),
    Lease {
        ttl_s: i64,
        granted_s: i64,
    },
    Leases {
        leases: Vec<i64>,
        /// Whether these are only the leases of keys that the user may read.
        of_readable_keys: bool,
    },
    LeaseFacts(Vec<LeaseFacts>),
    Access(AuthFacts),
    /// Users and roles are as they were.
    AccessUnchanged,
    Metrics(Box<MetricsPage>),
    CertificatesRead,
    Space(Box<Space>),
    Written {
        revision: i64,
    },
    /// The entries of the cluster, oldest first.
    Journal(Vec<JournalEntry>),
    FileSaved,
    Clusters(ClusterList),
    Context(Box<ContextFields>),
    ContextSaved,
    ContextRemoved,
    /// One for each endpoint.
    ConnectionTests(Vec<ConnectionTest>),
    /// Nothing was saved, because there is such a file.
    FileExists,
    /// Nothing was written, because these keys were not at the expected revision.
    Conflict(Vec<KeyNow>),
    /// A change of the cluster that concerns no keys was carried out.
    Maintained,
    Maintenance(Answer),
    Inventory(Box<operations::inventory::Inventory>),
    Prepared(operations::opening::Preparation),
    StoreKept(std::path::PathBuf),
    Store(Box<StoreState>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanProgress {
    pub scanned: u64,
    pub total: u64,
    pub matches: Vec<KeyMeta>,
    pub done: bool,
    /// Why the search ended early: an error, or too many matches.
    pub stopped: Option<String>,
}

/// The kinds of live requests, in the order they are drawn.
pub const REQUEST_KINDS: [&str; 3] = ["put", "linearizable get", "serializable get"];

/// A live request that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinishedRequest {
    /// Index in [`REQUEST_KINDS`].
    pub kind: usize,
    pub sent_ms: u64,
    pub took_ms: u64,
    /// `Ok`, `Refused` or `Unknown`.
    pub result: Cell,
}
