//! The vocabulary that the supervisor of a local cluster, the command line and the terminal UI
//! share: plain data, without IO.
//!
//! - [`request`]: requests and answers on the supervisor's control socket.
//! - [`view`]: the state of a cluster and of its nodes; [`event`]: what happened to them.
//! - [`node_fault`], [`link`]: injected faults of nodes and of the network between them.
//! - [`clients`], [`call`], [`call_fault`]: what applications do behind a proxy, and faults of calls.
//! - [`selector`]: nodes by name or role.
//! - [`identity`]: whether a record belongs to a cluster.
//! - [`drill`]: a drill in the catalogue, while it runs, and its result; [`timeline`]: how clients
//!   were served meanwhile; [`application`]: the application that used the cluster.
//!
//! Types that cross the socket or appear in `--json` output are serialised here and nowhere else.
//! Their field names are a promise to scripts.

pub mod application;
pub mod call;
pub mod call_fault;
pub mod clients;
pub mod drill;
mod error;
pub mod event;
pub mod identity;
pub mod link;
pub mod node_fault;
pub mod request;
pub mod selector;
pub mod time_axis;
pub mod timeline;
pub mod view;

pub use application::{ApplicationKind, ApplicationReport};
pub use drill::{DrillOutcome, DrillProgress, DrillSummary, Verdict};
pub use error::{LaterFormat, UsageError};
pub use event::{ClusterEvent, EventKind};
pub use link::{LinkFault, LinkView};
pub use node_fault::NodeFault;
pub use request::{InitialClusterState, NodeAction, Refusal, Reply, Request};
pub use timeline::Timeline;
pub use view::{Capability, ClusterView, NodeState, NodeView, Operation, Role};
