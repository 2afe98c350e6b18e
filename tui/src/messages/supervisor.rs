//! The connection to what runs the members: two channels of plain data.
//!
//! The types are those of the crate `protocol`, which the supervisor itself uses. A remote cluster
//! whose hosts are not reached has no such connection, and everything that needs one is absent there.

use protocol::ApplicationKind;
use protocol::call::Call;
use protocol::clients::ClientsView;
use protocol::view::Measurement;
use protocol::{ClusterEvent, ClusterView, DrillOutcome, DrillProgress, DrillSummary, Request};
use tokio::sync::mpsc;

/// What the UI asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SupervisorCommand {
    /// The next requests may stop writes. The user knew these voters to be absent.
    AcceptOutage(Vec<String>),
    /// Requests to the supervisor, one after the other. The first one that is refused ends them.
    Perform(Vec<Request>),
    /// Run a drill of the catalogue, on this cluster or on one created for it.
    StartDrill { id: String, application: Option<ApplicationKind>, own_cluster: bool },
    /// Stop the running drill and roll back its changes.
    StopDrill,
    /// Send reads and writes to all members.
    StartLoad,
    /// Stop that, and delete its keys.
    StopLoad,
    /// Report the clients and their calls from now on, or stop that.
    FollowClients(bool),
    /// Save which pages of the course have been completed.
    SaveCourse(Vec<String>),
}

impl SupervisorCommand {
    pub fn writes(&self) -> bool {
        !matches!(self, Self::SaveCourse(_) | Self::FollowClients(_))
    }
}

/// What the UI is informed of.
#[derive(Clone, Debug, PartialEq)]
pub enum SupervisorUpdate {
    /// The cluster now; replaces the last view.
    View(Box<ClusterView>),
    /// Where and how the members run, for plans.
    Sites(Vec<operations::Site>),
    /// The catalogue of drills; replaces the last one.
    Drills(Vec<DrillSummary>),
    /// The state of the running drill.
    Drill(Box<DrillProgress>),
    DrillEnded(Box<DrillOutcome>),
    /// The progress of the load in one line; `None` when it has ended.
    Load(Option<String>),
    /// What the load has measured after a fault.
    LoadResult(operations::level::Level, String),
    /// Something that happened to the cluster, possibly before this session.
    Event(ClusterEvent),
    /// What the supervisor measured before this session, oldest first, one for each second.
    Measurements(Vec<Measurement>),
    /// The clients and their calls since the last report, oldest first; or why they are not known.
    Clients(Result<(ClientsView, Vec<Call>), String>),
    /// A command was refused or failed.
    CommandFailed(String),
}

/// The UI's two ends of the connection.
#[derive(Debug)]
pub struct SupervisorLink {
    pub commands: mpsc::Sender<SupervisorCommand>,
    pub updates: mpsc::Receiver<SupervisorUpdate>,
}

/// The supervisor's two ends.
#[derive(Debug)]
pub struct SupervisorPort {
    pub commands: mpsc::Receiver<SupervisorCommand>,
    pub updates: mpsc::Sender<SupervisorUpdate>,
}

/// Commands are rare. A full queue means that the supervisor does not read them, which is reported.
const COMMANDS_QUEUED: usize = 32;
/// When this many updates wait, the sender waits too.
const UPDATES_QUEUED: usize = 256;

/// Creates a connection.
pub fn link() -> (SupervisorLink, SupervisorPort) {
    let (command_sender, command_receiver) = mpsc::channel(COMMANDS_QUEUED);
    let (update_sender, update_receiver) = mpsc::channel(UPDATES_QUEUED);
    (
        SupervisorLink { commands: command_sender, updates: update_receiver },
        SupervisorPort { commands: command_receiver, updates: update_sender },
    )
}
