//! The command `grpc-proxy`: a gRPC proxy in front of a cluster.
//!
//! Many clients share one connection to each member ([`upstream`]) and use a single address. The
//! proxy may use other TLS settings towards clients than towards members, and can present a part of
//! the key space as the whole ([`namespace`]). Messages are forwarded as bytes ([`relay`],
//! [`proto::codec::BytesCodec`]); only the methods in [`methods`] are decoded.
//!
//! Invariant: every response comes from a member and belongs to the same call. Unlike etcd's proxy,
//! this one has no cache and does not merge watches. etcd's cache answers serializable reads with
//! earlier responses of any age; here a response is never older than the state of the member.
//!
//! Permissions are checked by the members, with the credentials that the proxy passes on. The
//! proxy's own certificate must therefore not have a common name.

pub mod link;
mod listen;
mod members;
mod methods;
mod namespace;
mod plain;
mod relay;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use proto::etcdserverpb as pb;
use tokio::time::sleep;

pub use link::Pings;
pub use members::Register;
pub use relay::Limits;

use self::listen::Port;
use self::namespace::Namespace;
use self::plain::Plain;
use self::relay::Relay;
use self::upstream::Upstream;
use super::ProxyError;
use super::endpoints::{self, Discovery};
use node::config;
use node::net::accept::{AcceptOptions, connection_limit};
use node::net::tls::{Tls, TlsOptions, common_name, create_self_signed};
use node::net::{self, Dialer, Listener, SocketOptions, TlsProtocol};
use node::util::task;

/// Delay between attempts of the linearizable read at the start.
const RECOVERY_PAUSE: Duration = Duration::from_secs(1);

/// The flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `host:port`.
    pub listen: String,
    /// URL of a listener for HTTP alone.
    pub metrics: Option<String>,
    pub endpoints: Vec<String>,
    pub discovery: Option<Discovery>,
    /// Interval at which the endpoints are updated from the member list; zero: never.
    pub auto_sync: Duration,
    pub register: Register,
    pub namespace: String,
    pub data_dir: PathBuf,
    /// TLS towards members; `None`: endpoints without a scheme are `http`.
    pub member_tls: Option<TlsOptions>,
    /// TLS towards clients.
    pub client_tls: Option<TlsOptions>,
    /// TLS versions and cipher suites towards clients, also for a generated certificate.
    pub protocol: TlsProtocol,
    /// Generate a certificate for the listener.
    pub auto_tls: bool,
    pub self_signed_years: u32,
    pub limits: Limits,
    pub http: config::Http,
    pub pings: Pings,
    pub ordered: bool,
    pub log_calls: bool,
    /// Log debug messages.
    pub debug: bool,
}

/// A listening proxy.
pub struct GrpcProxy {
    listener: Listener,
    metrics: Vec<Listener>,
    options: AcceptOptions,
    port: Arc<Port>,
    auto_sync: Duration,
    scheme: &'static str,
}

impl GrpcProxy {
    /// Finds the endpoints and opens the listeners.
    pub async fn start(config: Config) -> Result<Self, ProxyError> {
        let tls = own_tls(&config)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let place = [format!("{scheme}://{}", config.listen)];
        let listener = net::bind(&place, SocketOptions::default())?.pop();
        let listener = listener.ok_or(ProxyError::NoEndpoints)?;
        let metrics: Vec<String> = config.metrics.clone().into_iter().collect();
        let metrics = net::bind(&metrics, SocketOptions::default())?;
        if let Some(url) = metrics.iter().find(|it| it.shared.secure && tls.is_none()) {
            return Err(ProxyError::NoCertificate(url.shared.address.to_string()));
        }
        let member = config.member_tls.clone().unwrap_or_default();
        refuse_common_name(&member)?;
        let dialer = |http1| {
            let tls = Tls::open(TlsOptions { http1, ..member.clone() })?;
            // Without TLS the system's CAs are not loaded, because they may be missing.
            if config.member_tls.is_some() {
                tls.check_dialling()?;
            }
            Ok::<_, ProxyError>(Dialer::new(tls))
        };
        let member_scheme = if config.member_tls.is_some() { "https" } else { "http" };
        let upstream = Upstream::new(dialer(false)?, config.pings.clone());
        let found = endpoints::find(config.discovery.as_ref(), &config.endpoints).await?;
        let mut urls = Vec::new();
        for endpoint in &found {
            urls.push(with_scheme(&endpoint.url, member_scheme)?);
        }
        upstream.set(&urls);
        let namespace = Namespace::new(&config.namespace);
        let relay = Relay::new(upstream, namespace, config.limits, config.ordered);
        if config.ordered {
            recover_order(&relay).await;
        }
        let plain = Plain {
            relay,
            dialer: dialer(true)?,
            profiles: config.http.profiles,
            advertised: !config.register.advertise.is_empty(),
            started: Instant::now(),
        };
        let (register, log_calls) = (config.register, config.log_calls);
        let port = Arc::new(Port { plain, register, rules: config.http, log_calls });
        let options =
            AcceptOptions { side: "client", tls, limit: connection_limit(), threads: None };
        tracing::info!(address = %config.listen, endpoints = ?urls, "started gRPC proxy");
        let auto_sync = config.auto_sync;
        Ok(Self { listener, metrics, options, port, auto_sync, scheme: member_scheme })
    }

    /// Serves while it is polled; connections run on the same runtime.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            for listener in self.metrics {
                task::spawn(listen::serve(
                    listener,
                    self.options.clone(),
                    self.port.clone(),
                    false,
                ));
            }
            let relay = self.port.plain.relay.clone();
            if !self.port.register.prefix.is_empty() {
                task::spawn(self.port.register.clone().keep(relay.clone()));
            }
            if !self.auto_sync.is_zero() {
                task::spawn(sync_endpoints(relay, self.auto_sync, self.scheme));
            }
            listen::serve(self.listener, self.options, self.port, true).await;
        })
    }
}

/// The TLS configuration of the listener, if any.
fn own_tls(config: &Config) -> Result<Option<Arc<Tls>>, ProxyError> {
    let options = match (&config.client_tls, config.auto_tls) {
        (Some(options), _) => options.clone(),
        (None, false) => return Ok(None),
        (None, true) => {
            let directory = config.data_dir.join("fixtures").join("proxy");
            let host = config.listen.rsplit_once(':').map_or("", |(host, _)| host);
            let host = host.trim_matches(['[', ']']).to_owned();
            let pair = create_self_signed(&directory, &[host], config.self_signed_years)?;
            let (cert_file, key_file) = (Some(pair.0), Some(pair.1));
            TlsOptions { cert_file, key_file, self_signed: true, ..TlsOptions::default() }
        }
    };
    let tls = Tls::open(TlsOptions {
        skip_san_check: true,
        protocol: config.protocol.clone(),
        ..options
    })?;
    match tls.can_listen() {
        true => Ok(Some(tls)),
        false => Err(ProxyError::NoCertificate(config.listen.clone())),
    }
}

/// Refuses a certificate with a common name: members would treat every client as that user.
fn refuse_common_name(member: &TlsOptions) -> Result<(), ProxyError> {
    let Some(path) = &member.cert_file else { return Ok(()) };
    match common_name(path, &Default::default())?.filter(|name| !name.is_empty()) {
        None => Ok(()),
        Some(name) => Err(ProxyError::NamedCertificate { name, path: path.clone() }),
    }
}

/// The URL of an endpoint, whose scheme may be missing.
fn with_scheme(endpoint: &str, scheme: &str) -> Result<String, ProxyError> {
    let url = match endpoint.contains("://") {
        true => endpoint.to_owned(),
        false => format!("{scheme}://{endpoint}"),
    };
    match net::Url::parse(&url) {
        Ok(_) => Ok(url),
        Err(_) => Err(ProxyError::Endpoint(endpoint.to_owned())),
    }
}

/// Waits for a linearizable read, so that later responses are not older than this moment.
async fn recover_order(relay: &Relay) {
    tracing::info!("waiting for linearized read from cluster to recover ordering");
    let message = pb::RangeRequest { key: "_".into(), keys_only: true, ..Default::default() };
    while let Err(error) = relay.call::<_, pb::RangeResponse>(methods::RANGE, &message).await {
        tracing::warn!(%error, "ordering recovery failed, retrying in 1s");
        sleep(RECOVERY_PAUSE).await;
    }
}

/// Periodically replaces the endpoints by the client URLs of all voting members.
async fn sync_endpoints(relay: Relay, every: Duration, scheme: &'static str) {
    loop {
        sleep(every).await;
        let message = pb::MemberListRequest { linearizable: true };
        let answer = relay.call::<_, pb::MemberListResponse>(methods::MEMBER_LIST, &message).await;
        let members = match answer {
            Ok(answer) => answer.members,
            Err(error) => {
                tracing::warn!(%error, "auto sync of endpoints failed");
                continue;
            }
        };
        let serving = members.iter().filter(|member| !member.name.is_empty() && !member.is_learner);
        let urls = serving.flat_map(|member| &member.client_ur_ls);
        let urls: Vec<String> = urls.filter_map(|url| with_scheme(url, scheme).ok()).collect();
        if !urls.is_empty() && relay.upstream.set(&urls) {
            tracing::info!(endpoints = ?urls, "updated the endpoints from the member list");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_without_a_scheme_gets_one() {
        assert_eq!(with_scheme("a:1", "https").unwrap(), "https://a:1");
        assert_eq!(with_scheme("http://a:1", "https").unwrap(), "http://a:1");
        assert_eq!(with_scheme("unix://s", "https").unwrap(), "unix://s");
        for wrong in ["a", "ftp://a:1", ""] {
            assert!(with_scheme(wrong, "http").is_err(), "{wrong}");
        }
    }
}
