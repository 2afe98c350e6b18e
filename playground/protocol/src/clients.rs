//! The clients of a cluster, as its proxies see them: what `clients --json` prints and the Clients
//! screen shows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    call::{Key, KeySpan, LeaseId},
    call_fault::CallRule,
};

/// All clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientsView {
    /// In the order of their names.
    pub clients: Vec<ClientView>,
    /// The faults of calls that are in force.
    pub faults: Vec<CallRule>,
}

/// One client: the connections of a process, or of all processes with the same name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientView {
    /// Its name in links and faults.
    pub name: String,
    /// The process that has connected last; `None` if it is not on this machine or not this user's.
    pub pid: Option<u32>,
    /// The name of that process. Its arguments are left out, because they may hold a password.
    pub program: Option<String>,
    /// The user that it has logged in as.
    pub user: Option<String>,
    /// Its open connections, for each member that it has ever connected to.
    pub connections: BTreeMap<String, u64>,
    /// Time since its last call; `None` before the first.
    pub idle_ms: Option<u64>,
    /// In the order of their names.
    pub methods: Vec<MethodView>,
    /// The oldest 100 of its open watches.
    pub watches: Vec<WatchView>,
    /// The number of all.
    pub watch_count: u64,
    /// 100 of its leases that have not ended; those that it renews come first.
    pub leases: Vec<LeaseView>,
    /// The number of all.
    pub lease_count: u64,
    /// The known mistakes that its calls show.
    pub advice: Vec<ClientAdvice>,
}

impl ClientView {
    /// A figure of all methods together.
    pub fn total<T: std::iter::Sum>(&self, figure: impl Fn(&MethodView) -> T) -> T {
        self.methods.iter().map(figure).sum()
    }

    /// The members to which it has an open connection.
    pub fn members(&self) -> Vec<&str> {
        let open = self.connections.iter().filter(|(_, count)| **count > 0);
        open.map(|(member, _)| member.as_str()).collect()
    }
}

/// The calls of one method since the client first connected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names say it")]
pub struct MethodView {
    pub method: String,
    pub calls: u64,
    /// During the last five seconds.
    pub calls_per_second: f64,
    pub errors: u64,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub latency_p50_us: u64,
    pub latency_p99_us: u64,
}

/// An open watch.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct WatchView {
    /// Its keys.
    #[serde(flatten)]
    pub span: KeySpan,
    /// The member that serves it.
    pub member: String,
    /// Whether it ends when that member has no leader.
    pub require_leader: bool,
    /// Whether it leaves out puts.
    pub without_puts: bool,
    /// The revision of its last event, or the one before its start.
    pub revision: i64,
    /// Recent writes to its keys that have passed a proxy, and that it has not delivered.
    pub behind: u64,
    /// Whether the fault `silence-watch` holds it.
    pub silenced: bool,
}

/// A lease that a client has granted or renewed.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct LeaseView {
    /// Its id.
    pub id: LeaseId,
    /// Its time to live, in seconds.
    pub ttl: i64,
    /// Time since its last renewal; `None` if it was never renewed.
    pub renewed_ms_ago: Option<u64>,
    /// Up to eight keys that the client has put with it.
    pub keys: Vec<Key>,
}

/// A known mistake of clients.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the names say it")]
pub enum Mistake {
    RetriesWithoutPause,
    WatchesGrow,
    LeasesGrow,
    WatchWithoutLeader,
    OneEndpoint,
    Polling,
    RangeWithoutLimit,
}

/// A mistake that the calls of a client show.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClientAdvice {
    /// Which one.
    pub mistake: Mistake,
    /// What was seen, in one sentence.
    pub seen: String,
    /// How it is usually fixed.
    pub fix: String,
}
