//! The command `gateway`: a TCP proxy that offers one address for all members.
//!
//! Each connection is forwarded to the first endpoint that accepts it, in the order of
//! [`Balancer`]. Bytes are copied in both directions until both sides have closed; one side may
//! close before the other. The gateway does not interpret the bytes: TLS is end to end. A request
//! fails if its member stops, and the client library retries over a new connection.
//!
//! Invariant: the number of connections stays within the limit of open files, at two per
//! connection.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::Rng as _;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::ProxyError;
use super::balancer::Balancer;
use super::endpoints::{self, Discovery};
use node::net::accept::connection_limit;
use node::net::{self, Listener, Socket, SocketOptions};
use node::util::task;

/// Timeout for connecting to an endpoint, after which it counts as failed.
const CONNECT: Duration = Duration::from_secs(5);
/// Pause after a failed accept (too many open files), so that connections can close.
const PAUSE: Duration = Duration::from_millis(50);
/// TCP keepalive interval, to detect a dead remote side (Go's value).
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `host:port`.
    pub listen: String,
    pub endpoints: Vec<String>,
    pub discovery: Option<Discovery>,
    pub retry_delay: Duration,
}

/// A listening gateway.
pub struct Gateway {
    listener: Listener,
    shared: Arc<Shared>,
}

struct Shared {
    addresses: Vec<String>,
    balancer: Mutex<Balancer>,
    retry_delay: Duration,
}

impl Gateway {
    /// Finds the endpoints and opens the listener.
    pub async fn start(config: Config) -> Result<Self, ProxyError> {
        let endpoints = endpoints::find(config.discovery.as_ref(), &config.endpoints).await?;
        let mut addresses = Vec::new();
        for endpoint in &endpoints {
            addresses.push(endpoint.address()?.to_owned());
        }
        refuse_loop(&config.listen, &addresses).await?;
        let place = [format!("http://{}", config.listen)];
        let mut listeners = net::bind(&place, SocketOptions::default())?;
        let listener = listeners.pop().ok_or(ProxyError::NoEndpoints)?;
        let balancer = Balancer::new(endpoints.iter().map(|one| (one.priority, one.weight)));
        tracing::info!(endpoints = ?addresses, "ready to proxy client requests");
        let (balancer, retry_delay) = (Mutex::new(balancer), config.retry_delay);
        Ok(Self { listener, shared: Arc::new(Shared { addresses, balancer, retry_delay }) })
    }

    /// Serves until it is dropped; connections run on the same runtime.
    pub fn run(self) -> BoxFuture<'static, Result<(), ProxyError>> {
        Box::pin(async move {
            let (_, accepting) = self.listener.register()?;
            let limit = connection_limit();
            let retrying = retry(self.shared.clone());
            let accepting = async {
                // The semaphore is never closed. Each connection takes two open files.
                while let Ok(place) = limit.clone().acquire_many_owned(2).await {
                    match accepting.accept().await {
                        Ok(client) => {
                            task::spawn(serve(self.shared.clone(), client, place));
                        }
                        Err(error) => {
                            tracing::warn!(%error, "accepting a connection failed");
                            tokio::time::sleep(PAUSE).await;
                        }
                    }
                }
            };
            tokio::select! {
                () = retrying => {}
                () = accepting => {}
            }
            Ok(())
        })
    }
}

/// Refuses an endpoint that is the gateway itself, which would forward in an endless loop.
async fn refuse_loop(listen: &str, addresses: &[String]) -> Result<(), ProxyError> {
    let resolved = |address: &str| {
        let address = address.to_owned();
        async move {
            lookup_host(address.clone())
                .await
                .map(Iterator::collect::<Vec<_>>)
                .map_err(|why| ProxyError::Unresolved { host: address, why })
        }
    };
    let own = resolved(listen).await?;
    for endpoint in addresses {
        let places = resolved(endpoint).await?;
        if places.iter().any(|place| own.contains(place)) {
            let (endpoint, listen) = (endpoint.clone(), listen.to_owned());
            return Err(ProxyError::Loop { endpoint, listen });
        }
    }
    Ok(())
}

async fn serve(shared: Arc<Shared>, client: Socket, _place: OwnedSemaphorePermit) {
    let Socket::Tcp(mut client) = client else { return };
    let Some(mut member) = shared.connect().await else { return };
    keep_alive(&client);
    keep_alive(&member);
    // Errors here only mean that one side has closed the connection.
    let _ = copy_bidirectional(&mut client, &mut member).await;
}

fn keep_alive(stream: &TcpStream) {
    let probes = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    // If this fails, dead connections are only detected later.
    let _ = SockRef::from(stream).set_tcp_keepalive(&probes);
}

async fn dial(address: &str) -> std::io::Result<TcpStream> {
    let late = |_| std::io::Error::new(std::io::ErrorKind::TimedOut, "no connection in time");
    let stream = timeout(CONNECT, TcpStream::connect(address)).await.map_err(late)??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Shared {
    /// Connects to the first endpoint that accepts.
    async fn connect(&self) -> Option<TcpStream> {
        let order = self.balancer.lock().order(|below| rand::rng().random_range(0..below));
        for index in order {
            let address = &self.addresses[index];
            match dial(address).await {
                Ok(stream) => {
                    self.mark_working(index);
                    return Some(stream);
                }
                Err(error) => {
                    if self.balancer.lock().set_working(index, false) {
                        let interval = self.retry_delay;
                        tracing::warn!(%address, ?interval, %error, "deactivated endpoint");
                    }
                }
            }
        }
        None
    }

    fn mark_working(&self, index: usize) {
        if self.balancer.lock().set_working(index, true) {
            tracing::info!(address = %self.addresses[index], "activated");
        }
    }
}

/// Periodically retries the endpoints that have failed.
async fn retry(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(shared.retry_delay).await;
        let failed = shared.balancer.lock().failed();
        let tries = failed.into_iter().map(|index| {
            let shared = &shared;
            async move {
                let address = &shared.addresses[index];
                match dial(address).await {
                    Ok(_) => shared.mark_working(index),
                    Err(error) => tracing::warn!(
                        %address,
                        interval = ?shared.retry_delay,
                        %error,
                        "failed to activate endpoint (stay inactive for another interval)"
                    ),
                }
            }
        });
        futures::future::join_all(tries).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// An address without a listener.
    async fn free_address() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        listener.local_addr().unwrap().to_string()
    }

    fn config(listen: &str, endpoints: &[&str]) -> Config {
        Config {
            listen: listen.to_owned(),
            endpoints: endpoints.iter().map(|one| one.to_string()).collect(),
            discovery: None,
            retry_delay: Duration::from_secs(60),
        }
    }

    #[tokio::test]
    async fn dead_endpoints_are_skipped_and_half_closed_connections_work() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        // Responds after the client has closed its side.
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut received = Vec::new();
                stream.read_to_end(&mut received).await.unwrap();
                stream.write_all(&received).await.unwrap();
            }
        });
        let (dead, listen) = (free_address().await, free_address().await);
        let gateway = Gateway::start(config(&listen, &[&dead, &endpoint])).await.unwrap();
        tokio::spawn(gateway.run());
        for _ in 0..4 {
            let mut stream = TcpStream::connect(&listen).await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            stream.shutdown().await.unwrap();
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).await.unwrap();
            assert_eq!(answer, b"hello");
        }
    }

    #[tokio::test]
    async fn an_endpoint_must_not_be_the_gateway() {
        let listen = free_address().await;
        let outcome = Gateway::start(config(&listen, &[&listen])).await;
        assert!(matches!(outcome.err(), Some(ProxyError::Loop { .. })));
    }
}
