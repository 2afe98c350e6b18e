//! Effects: work that the reducer requests. They are data; the runtime and the client execute them.

use super::access::{AccessRequest, Secret};
use super::clusters::{ContextFields, Place};
use super::leases::LeaseRequest;
use super::msg::RequestId;
use super::offer::Offer;
use super::supervisor::SupervisorCommand;
use super::totals::Subject;
use client::members::Member;
use operations::edits::{Comparison, EditRequest};
use operations::history::{OlderDeletions, Position};
use operations::maintenance::Maintenance;
use operations::request::PlanRequest;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Poll these endpoints from now on, and no others.
    Poll(Vec<String>),
    /// Poll now, without waiting for the next round.
    PollNow,
    /// End all work on the cluster, and belong to the one that answers next.
    ForgetCluster,
    List(RequestId, ListQuery),
    Get {
        id: RequestId,
        key: Vec<u8>,
        /// 0 for the present one.
        revision: i64,
        serializable: bool,
    },
    Count {
        id: RequestId,
        prefix: Vec<u8>,
        /// 0 for the present one.
        revision: i64,
        serializable: bool,
    },
    /// Count the keys of a row of the tree, and add up their values if they are few.
    Total {
        id: RequestId,
        subject: Subject,
        /// 0 for the present one.
        revision: i64,
        serializable: bool,
    },
    Lease {
        id: RequestId,
        lease: i64,
    },
    Leases(RequestId, LeaseRequest),
    /// Users, roles, authentication, and the user of the requests.
    Access(RequestId, AccessRequest),
    /// Read the page `/metrics` at a URL.
    ReadMetrics(RequestId, String),
    /// Read the certificates. They arrive as a result of polling, before the reply.
    ReadCertificates {
        id: RequestId,
        endpoints: Vec<String>,
        members: Vec<Member>,
    },
    /// Read versions of a key, the latest first, or those after a position.
    History {
        id: RequestId,
        key: Vec<u8>,
        from: Option<Position>,
        serializable: bool,
    },
    /// Look for deleted keys under a prefix, the latest first.
    Deletions {
        id: RequestId,
        prefix: Vec<u8>,
        from: Option<OlderDeletions>,
        serializable: bool,
    },
    /// Find out when keys under a prefix were changed last.
    RecentChanges {
        id: RequestId,
        prefix: Vec<u8>,
        serializable: bool,
    },
    /// Change keys. The reply is [`Reply::Written`](super::msg::Reply::Written) or
    /// [`Reply::Conflict`](super::msg::Reply::Conflict).
    Edit(RequestId, EditRequest),
    /// Read what an edit would change, and save it. Replaces an edit that was planned and not made.
    PlanEdit {
        id: RequestId,
        edit: EditRequest,
        /// Keys with a later revision were written in the last minute.
        recent: Option<i64>,
    },
    /// Make the edit that was planned.
    MakeEdit(RequestId),
    /// The same for the cluster beside which a snapshot file is shown.
    MakeEditBeside(RequestId),
    /// Discard a plan, or stop the edit that is being made.
    StopEdit(RequestId),
    ReadJournal(RequestId),
    /// Compare two prefixes. Replaces the previous comparison.
    Compare(RequestId, Comparison),
    StopComparing,
    /// Measure what takes the space under a prefix. Replaces the previous measurement.
    MeasureSpace(RequestId, Vec<u8>),
    StopMeasuring,
    /// Report changes under `prefix` from `revision` on. Replaces the previous watch.
    Watch {
        generation: u64,
        prefix: Vec<u8>,
        revision: i64,
    },
    Unwatch,
    /// Report changes under `prefix` with their values, from `revision` on or, if it is 0, from
    /// shortly before now. Replaces the previous feed.
    FollowChanges {
        generation: u64,
        prefix: Vec<u8>,
        revision: i64,
    },
    UnfollowChanges,
    /// Start the live requests of the course.
    StartLiveRequests,
    /// Search all keys under `prefix` for `needle`. Replaces the previous search.
    Scan {
        generation: u64,
        prefix: Vec<u8>,
        needle: String,
        /// 0 for the present one.
        revision: i64,
        serializable: bool,
    },
    CancelScan,
    /// Transfer leadership to `target`, under the lock and the rules of plans.
    MoveLeader {
        name: String,
        target: u64,
    },
    /// Save a snapshot of the member at `endpoint` to a new file. Replaces the previous run.
    SaveSnapshot {
        generation: u64,
        endpoint: String,
        file: PathBuf,
    },
    CancelSnapshot,
    /// Open a snapshot file, so that it can be shown. Replaces the previous run.
    OpenSnapshot {
        generation: u64,
        file: PathBuf,
    },
    CancelOpening,
    /// Find the files whose path begins with this text. The reply is
    /// [`Msg::Files`](super::msg::Msg::Files).
    CompleteFile(String),
    /// A request of a plan's step.
    Maintain(RequestId, Maintenance),
    /// Complete this inventory as `check` does.
    Gather(RequestId, Box<operations::inventory::Inventory>),
    StopGathering,
    /// Tell the hosts the members of the cluster that a recovery is making.
    ExpectMembers(Vec<Member>),
    /// Read what a request names.
    Prepare(RequestId, PlanRequest, Box<operations::inventory::Inventory>),
    /// Decrypt the next key of a CA in what was prepared, with this passphrase.
    Decrypt(RequestId, Box<operations::opening::Preparation>, Secret),
    /// Find the hosts, endpoints and certificates again.
    Reconnect(Remembrance),
    Store(RequestId, StoreRequest),
    /// Write the page of `report` to a new file.
    Report(String),
    /// Find the ssh aliases that begin with this text. The reply is that of files.
    CompleteHost(String),
    /// Keep the progress of a plan, before its next request.
    SavePlan(Box<operations::cluster::saved_plan::SavedPlan>),
    /// Remember for later sessions that the user has done this.
    Tried(Offer),
    Supervisor(SupervisorCommand),
    /// Follow the log files of these nodes, and no others. Files followed already continue.
    TailLogs(Vec<(String, PathBuf)>),
    /// Read the whole logs of the members. `files` are those of local nodes.
    ReadLogs {
        id: RequestId,
        files: Vec<(String, PathBuf)>,
        wanted: operations::episodes::sources::Wanted,
    },
    /// List all clusters that the program can open.
    ListClusters(RequestId),
    /// Report the health of these saved clusters, and of no others.
    FollowContexts(Vec<String>),
    /// Read a saved connection, or suggestions for a new one.
    ReadContext(RequestId, Option<String>),
    /// Save a connection, in place of the one with the name `replaces`.
    SaveContext {
        id: RequestId,
        fields: Box<ContextFields>,
        replaces: Option<String>,
    },
    RemoveContext(RequestId, String),
    /// Test a saved connection step by step.
    TestConnection(RequestId, String),
    /// Begin the next sessions of a saved cluster as this user.
    KeepLogin {
        cluster: String,
        user: String,
        password: Secret,
    },
    /// Copy a text to the clipboard of the terminal.
    Copy(Vec<u8>),
    /// Open a text in the user's editor, in a file with this name. The reply is
    /// [`Msg::TextEdited`](super::msg::Msg::TextEdited).
    EditText {
        id: RequestId,
        name: String,
        text: String,
    },
    /// Write a file of the user. One that exists is replaced only if `replace`.
    SaveFile {
        id: RequestId,
        path: String,
        bytes: Vec<u8>,
        replace: bool,
    },
    /// Take the mouse, or leave it to the terminal, which can select text with it.
    CaptureMouse(bool),
    /// Draw with another theme, one of `Theme::NAMES`.
    UseTheme(&'static str),
    /// Suspend the process (`SIGTSTP`) and restore the screen when it continues.
    Suspend,
    Quit(Outcome),
}

/// What becomes of the cluster that earlier sessions have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remembrance {
    Keep,
    /// A plan has made a new one.
    Replace,
    /// The user accepts the one that responds next.
    Forget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreRequest {
    /// Make this place the cluster's backup store.
    Keep(String),
    Read(PathBuf),
    BackUp(PathBuf),
}

/// Which children of a prefix to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListQuery {
    pub prefix: Vec<u8>,
    /// The first key to read.
    pub from: Vec<u8>,
    /// List every key instead of the next level.
    pub flat: bool,
    /// How many children are enough.
    pub want: usize,
    /// 0 for the current revision.
    pub revision: i64,
    pub serializable: bool,
}

/// How the session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The session has ended, and the user has not said what becomes of the cluster.
    Detached,
    /// The user has chosen that the local cluster keeps running.
    LeftRunning,
    /// The local cluster is to be stopped, and its data deleted if `purge`.
    StopAll { purge: bool },
    /// This snapshot file is to be shown, and then the cluster again. It has been opened.
    OpenFile(PathBuf),
    /// The snapshot file is to be closed, and the cluster beside it shown again.
    CloseFile,
    /// Another time of the backup store is to be shown.
    ShowTime { at: String, next: AfterRestore },
    /// This is to be shown instead. A local cluster keeps running.
    Visit(Place),
}

impl Effect {
    /// Whether the effect changes the cluster. A read-only session executes none that does.
    pub fn writes(&self) -> bool {
        match self {
            Self::Edit(..) | Self::MakeEdit(_) | Self::StartLiveRequests => true,
            Self::MoveLeader { .. } => true,
            Self::Maintain(_, request) => request.writes(),
            Self::Access(_, request) => request.writes(),
            Self::Leases(_, request) => request.writes(),
            Self::Supervisor(command) => command.writes(),
            Self::Poll(_)
            | Self::SavePlan(_)
            | Self::Tried(_)
            | Self::PollNow
            | Self::ForgetCluster
            | Self::List(..)
            | Self::PlanEdit { .. }
            | Self::MakeEditBeside(_)
            | Self::StopEdit(_)
            | Self::ReadJournal(_)
            | Self::Compare(..)
            | Self::StopComparing
            | Self::MeasureSpace(..)
            | Self::StopMeasuring
            | Self::Get { .. }
            | Self::Count { .. }
            | Self::Total { .. }
            | Self::History { .. }
            | Self::Deletions { .. }
            | Self::RecentChanges { .. }
            | Self::Lease { .. }
            | Self::ReadMetrics(..)
            | Self::ReadCertificates { .. }
            | Self::Gather(..)
            | Self::StopGathering
            | Self::Prepare(..)
            | Self::Decrypt(..)
            | Self::ExpectMembers(_)
            | Self::Reconnect(_)
            | Self::Store(..)
            | Self::Report(_)
            | Self::CompleteHost(_)
            | Self::Watch { .. }
            | Self::Unwatch
            | Self::FollowChanges { .. }
            | Self::UnfollowChanges
            | Self::Scan { .. }
            | Self::CancelScan
            | Self::SaveSnapshot { .. }
            | Self::CancelSnapshot
            | Self::OpenSnapshot { .. }
            | Self::CancelOpening
            | Self::CompleteFile(_)
            | Self::TailLogs(_)
            | Self::ReadLogs { .. }
            | Self::ListClusters(_)
            | Self::FollowContexts(_)
            | Self::ReadContext(..)
            | Self::SaveContext { .. }
            | Self::RemoveContext(..)
            | Self::TestConnection(..)
            | Self::KeepLogin { .. }
            | Self::Copy(_)
            | Self::EditText { .. }
            | Self::SaveFile { .. }
            | Self::CaptureMouse(_)
            | Self::UseTheme(_)
            | Self::Suspend
            | Self::Quit(_) => false,
        }
    }
}

/// What a session on another time of a backup store begins with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AfterRestore {
    #[default]
    Keys,
    /// The difference to the live cluster.
    Compare,
    /// The preview of putting this namespace back. The latest time then means that before its deletion.
    PutBack(String),
}
