//! The listening sockets of a server: client, client HTTP, metrics and peer URLs, with their TLS.

use tokio::runtime::Handle;

use crate::api::{self, Service, listen::Traffic};
use crate::bootstrap::Error;
use crate::config::Config;
use crate::net::accept::{AcceptOptions, connection_limit};
use crate::net::{self, Dialer, Listener, SecurityError, url_without_pair};
use crate::util::client_threads::ClientThreads;
use crate::util::turns;

/// Bound sockets that do not accept connections yet.
pub struct Ports {
    /// Opens connections to other members.
    pub dialer: Dialer,
    clients: Vec<(Listener, Traffic)>,
    peers: Vec<Listener>,
    client_options: AcceptOptions,
    peer_options: AcceptOptions,
}

impl Ports {
    /// Reads the TLS files and binds every URL.
    pub fn open(config: &Config) -> Result<Self, Error> {
        let listen = &config.listen;
        let client_urls =
            [&listen.client[..], &listen.client_http[..], &listen.metrics[..]].concat();
        let security = config.security.open(&config.data_dir, &client_urls, &listen.peer)?;
        if let Some(url) = url_without_pair(&security.client, &listen.metrics) {
            return Err(SecurityError::NoMetricsPair(url.clone()).into());
        }
        if let Some(url) = url_without_pair(&security.client, &client_urls) {
            return Err(SecurityError::NoClientPair(url.clone()).into());
        }
        if let Some(url) = url_without_pair(&security.peer, &listen.peer) {
            return Err(SecurityError::NoPeerPair(url.clone()).into());
        }
        let separate_http = !listen.client_http.is_empty();
        let grpc = if separate_http { Traffic::Grpc } else { Traffic::All };
        let mut clients = Vec::new();
        for (urls, traffic) in [
            (&listen.client, grpc),
            (&listen.client_http, Traffic::Http),
            (&listen.metrics, Traffic::Metrics),
        ] {
            let bound = net::bind(urls, listen.socket)?;
            clients.extend(bound.into_iter().map(|listener| (listener, traffic)));
        }
        let client_options = AcceptOptions {
            side: "client",
            tls: Some(security.client),
            limit: connection_limit(),
            threads: None,
        };
        // A limit of their own: clients that use up all connections must not cut off the peers.
        let peer_options = AcceptOptions {
            side: "peer",
            tls: Some(security.peer.clone()),
            limit: connection_limit(),
            threads: None,
        };
        Ok(Self {
            dialer: Dialer::new(security.peer).through(config.peer_proxy.as_deref()),
            clients,
            peers: net::bind(&listen.peer, listen.socket)?,
            client_options,
            peer_options,
        })
    }

    /// Starts accepting peers on their runtime, and clients on their threads.
    ///
    /// Client connections wait until this member has caught up with its cluster, as with etcd.
    /// `--listen-metrics-urls` (metrics and health) accepts at once.
    pub fn serve(self, peer_runtime: &Handle, threads: &ClientThreads, service: &Service) {
        for listener in self.peers {
            let options = self.peer_options.clone();
            peer_runtime.spawn(api::peer::serve(listener, options, service.clone()));
        }
        for (listener, traffic) in self.clients {
            let options =
                AcceptOptions { threads: Some(threads.spawner()), ..self.client_options.clone() };
            let service = service.clone();
            let accepting = async move {
                if traffic != Traffic::Metrics {
                    service.wait_caught_up().await;
                }
                api::listen::serve(listener, options, traffic, service).await;
            };
            threads.first.spawn(async {
                turns::spawn("listener", accepting);
            });
        }
    }
}
