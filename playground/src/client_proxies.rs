//! What the supervisor needs of the proxies between applications and nodes.
//!
//! The crate `client-proxy` implements it with the HTTP server of `node`, which this crate does not
//! import. Calls of the launcher itself never pass these proxies.

use std::sync::Arc;

use client::User;
use link_proxies::ClientLinks;
use protocol::call::{CallPage, LeaseId};
use protocol::{call_fault::CallRule, clients::ClientsView};

use crate::{PlaygroundError, certificates::Certificates};

/// The variable of a process that gives it its name as a client.
pub const CLIENT_VARIABLE: &str = "ETCD_TUI_CLIENT";

/// Starts the proxies of a cluster. With certificates, clients need TLS.
pub type StartProxies =
    fn(ClientLinks, Option<Certificates>) -> Result<Arc<dyn ClientProxies>, PlaygroundError>;

/// The proxies of all members. In a rule, `at` consists of names.
pub trait ClientProxies: Send + Sync {
    /// Listens at the URL `listen` for a member that serves at `url`.
    fn open(&self, member: &str, listen: &str, url: &str) -> Result<(), PlaygroundError>;

    /// Closes the port and the connections of a member, as the end of its process does.
    fn close(&self, member: &str);

    /// While a member is paused, its proxy answers nothing either.
    fn set_paused(&self, member: &str, is_paused: bool);

    /// The names of the clients.
    fn names(&self) -> Vec<String>;

    /// The clients.
    fn view(&self) -> ClientsView;

    /// The calls after the one with this number, or the latest ones.
    fn calls(&self, since: Option<u64>) -> CallPage;

    /// Puts a rule in force, silences watches, or closes connections. Returns how many of these.
    fn inject(&self, rule: &CallRule) -> Result<usize, PlaygroundError>;

    /// Lets silenced watches go on. Those behind a compacted revision end; returns their number.
    fn release_watches(&self, rule: &CallRule, compacted: i64) -> usize;

    /// Removes all faults of calls, and returns their number.
    fn heal(&self) -> usize;

    /// The leases that a rule selects.
    fn leases(&self, rule: &CallRule) -> Vec<LeaseId>;

    /// The users as which the clients of a rule have logged in.
    fn logins(&self, rule: &CallRule) -> Vec<User>;
}
