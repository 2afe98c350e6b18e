//! Configuration of a member: typed and validated settings. Flags are parsed by the caller.

pub mod features;

use std::path::PathBuf;
use std::time::Duration;

use crate::config::features::Features;
pub use crate::net::{Security, SocketOptions, TlsOptions, TlsProtocol, TlsVersion};
use crate::util::faults::DiskFaults;

/// All settings of a member.
#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub data_dir: PathBuf,
    /// Directory of the write-ahead log, if it is not in the data directory.
    pub wal_dir: Option<PathBuf>,
    pub listen: Listen,
    pub security: Security,
    /// `host:port` of an HTTP proxy for connections to other members.
    pub peer_proxy: Option<String>,
    pub http: Http,
    pub bootstrap: Bootstrap,
    pub timing: Timing,
    pub limits: Limits,
    pub slow: Slow,
    /// Distributed tracing, if it is on.
    pub tracing: Option<DistributedTracing>,
    pub auto_compaction: AutoCompaction,
    pub auth: Auth,
    pub maintenance: Maintenance,
    /// Refuse membership changes that would endanger the quorum.
    pub strict_reconfig: bool,
    pub pre_vote: bool,
    /// Replace a leader as soon as its process has ended, and send its proposals again.
    pub fast_failover: bool,
    /// Serve the JSON gateway.
    pub grpc_gateway: bool,
    /// Serve etcd's v2 API.
    pub enable_v2: bool,
    /// The member only shows its data: leases do not expire, and a CORRUPT alarm does not refuse
    /// reads.
    pub only_for_viewing: bool,
    /// Skip every fsync: for tests and temporary clusters.
    pub unsafe_no_fsync: bool,
    /// Disk faults to inject, for tests.
    pub faults: Option<&'static DiskFaults>,
    /// The version that `/version` and `Status` report.
    pub version: String,
}

/// Listen and advertise URLs.
#[derive(Clone, Debug)]
pub struct Listen {
    /// URLs for gRPC and HTTP.
    pub client: Vec<String>,
    /// URLs for HTTP without gRPC; if there are any, the client URLs serve only gRPC.
    pub client_http: Vec<String>,
    /// URLs for metrics and health only.
    pub metrics: Vec<String>,
    pub peer: Vec<String>,
    pub socket: SocketOptions,
    pub advertise_client: Vec<String>,
    pub advertise_peer: Vec<String>,
}

/// HTTP settings of the client listeners: access rules, keepalive and stream limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// Origins of web pages that may use this member; `*` or an empty list allows any.
    pub cors: Vec<String>,
    /// Accepted host names in plain HTTP; `*` or an empty list allows any.
    pub host_whitelist: Vec<String>,
    /// Serve profiles of this process below `/debug/pprof/`.
    pub profiles: bool,
    /// Print the authority of each request, as Go does with `http2debug=2`.
    pub print_authority: bool,
    /// Minimum interval between pings of a client; zero: no limit.
    pub ping_interval_min: Duration,
    /// Idle time after which this member pings a client; zero: never.
    pub ping_interval: Duration,
    pub ping_timeout: Duration,
    pub streams_max: u32,
}

impl Http {
    /// Serves every origin and host, sends no pings and takes any number of them.
    pub const UNRESTRICTED: Self = Self {
        cors: Vec::new(),
        host_whitelist: Vec::new(),
        profiles: false,
        print_authority: false,
        ping_interval_min: Duration::ZERO,
        ping_interval: Duration::ZERO,
        ping_timeout: Duration::ZERO,
        streams_max: u32::MAX,
    };
}

/// How a member without data finds or creates its cluster.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    /// The initial members: name and peer URLs.
    pub cluster: Vec<(String, Vec<String>)>,
    /// How to find the initial members if the command line does not list them.
    pub discovery: Option<Discovery>,
    /// For tests: a name server instead of the system's.
    pub name_server: Option<std::net::SocketAddr>,
    pub token: String,
    /// Join an existing cluster instead of creating one.
    pub existing: bool,
    /// Create a cluster with a single member from the existing data.
    pub force_new_cluster: bool,
}

/// Where to find the initial members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    V2(DiscoveryV2),
    V3(DiscoveryV3),
    Srv(DiscoverySrv),
}

/// Discovery through a directory in the v2 keys API of another server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryV2 {
    pub url: String,
    /// An HTTP proxy; empty: none.
    pub proxy: String,
}

/// Discovery through keys in another etcd cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryV3 {
    pub token: String,
    /// `host:port`, or a URL.
    pub endpoints: Vec<String>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    pub secure: DiscoverySecure,
    pub user: Option<DiscoveryUser>,
}

/// Credentials for the discovery cluster. `Debug` omits the password.
#[derive(Clone, PartialEq, Eq)]
pub struct DiscoveryUser {
    pub name: String,
    pub password: String,
}

impl std::fmt::Debug for DiscoveryUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DiscoveryUser {{ name: {:?} }}", self.name)
    }
}

/// TLS settings for the endpoints of v3 discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoverySecure {
    pub insecure_transport: bool,
    pub insecure_skip_verify: bool,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub cacert: Option<PathBuf>,
}

/// Discovery through DNS SRV records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoverySrv {
    pub domain: String,
    /// Suffix of the service name, after a dash; empty: none.
    pub service: String,
}

/// Raft's timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat: Duration,
    pub election: Duration,
    /// Shorten the wait for the first election after a start.
    pub advance_first_election: bool,
}

/// Durations above which an operation is logged as slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slow {
    /// Applying a batch of entries.
    pub apply: Duration,
    /// Handling a unary request.
    pub unary: Duration,
}

/// Where traces are sent, and which requests are traced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DistributedTracing {
    /// `host:port` of a collector for OTLP over gRPC without TLS.
    pub address: String,
    pub service_name: String,
    pub instance_id: Option<String>,
    /// Sampling rate for requests whose client does not decide about tracing itself.
    pub samples_per_million: u32,
}

/// Size limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Whether the next two limit the entries that followers get. Otherwise the log on disk does.
    pub counts_entries: bool,
    /// Applied entries after which all but `catch_up_entries` are withdrawn from followers.
    pub snapshot_count: u64,
    pub catch_up_entries: u64,
    /// Storage quota in bytes; `None`: no limit.
    pub quota_bytes: Option<u64>,
    pub max_request_bytes: usize,
    pub max_txn_ops: usize,
}

/// Authentication settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    pub token: AuthToken,
    /// How long a simple token is valid after its last use.
    pub token_ttl: Duration,
    /// bcrypt's cost factor, 4 to 31.
    pub bcrypt_cost: u32,
    /// A file with a token that authenticates as `root`. The launcher that started this member uses
    /// it instead of a password.
    pub owner_token_file: Option<PathBuf>,
}

/// The type of auth tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthToken {
    Simple,
    Jwt(Jwt),
}

/// Settings of signed tokens (JWT).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    pub sign_method: String,
    pub public_key: Option<PathBuf>,
    pub private_key: Option<PathBuf>,
    /// How long a token is valid.
    pub ttl: Duration,
}

/// Periodic checks, feature gates and monitoring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    pub features: Features,
    /// Interval of the corruption check, which compares the data of all members.
    pub corrupt_check: Option<Duration>,
    /// Interval of hash comparisons after compactions, if their feature gate is on.
    pub compact_hash_check: Duration,
    /// Interval at which the member checks whether a downgrade is complete.
    pub downgrade_check: Option<Duration>,
    /// Idle time after which a watcher gets a progress notification, if it has requested them.
    pub watch_progress: Duration,
    pub max_learners: u32,
    /// Defragment before serving, if that frees at least this many bytes.
    pub defragment_at_start: Option<u64>,
    /// Also record histograms of call durations.
    pub extensive_metrics: bool,
}

impl Default for Maintenance {
    /// etcd's defaults.
    fn default() -> Self {
        Self {
            features: Features::default(),
            corrupt_check: None,
            compact_hash_check: Duration::from_secs(60),
            downgrade_check: Some(Duration::from_secs(5)),
            watch_progress: Duration::from_secs(600),
            max_learners: 1,
            defragment_at_start: None,
            extensive_metrics: false,
        }
    }
}

/// Automatic compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keep the revisions of this period.
    Periodic(Duration),
    /// Keep this many revisions.
    Revisions(i64),
}

impl Limits {
    /// The quota as etcd reports it: -1 means no limit.
    pub fn quota_for_show(&self) -> i64 {
        self.quota_bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
    }
}

impl Timing {
    /// Timeout for a request that goes through raft (as in etcd: 5 s plus two election timeouts).
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }

    /// Timeout for requests to other members: an election timeout, because a leader considers a
    /// slower member lost. At least one second, which a busy machine may need.
    pub fn peer_timeout(&self) -> Duration {
        self.election.max(Duration::from_secs(1))
    }

    /// Number of heartbeat intervals in an election timeout.
    pub fn election_ticks(&self) -> usize {
        let ticks = self.election.as_millis() / self.heartbeat.as_millis().max(1);
        usize::try_from(ticks).unwrap_or(usize::MAX).max(2)
    }
}
