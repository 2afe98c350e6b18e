//! Outgoing connections to other members.
//!
//! tonic gets sockets that are opened here, with TLS if the URL requires it, so that outgoing and
//! incoming connections share their TLS settings. With `--peer-proxy` TCP connections go through
//! tunnels of that proxy (HTTP CONNECT), with TLS inside the tunnel. A [`Route`] takes the place of
//! this machine's network altogether.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::time::{Instant, timeout_at};
use tonic::transport::{Channel, Endpoint, Uri};

use super::address::{SocketAddress, Url};
use super::connection::{Connection, Socket};
use super::tls::{Tls, Validity};
use super::tunnel;

/// Additional time for the TLS handshake of a lazy connection: distant members need several round
/// trips, and requests have timeouts of their own.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// tonic requires a URI even for a Unix socket.
const PLACEHOLDER: &str = "http://localhost";

/// A connection that is being opened.
pub type Dialling = std::pin::Pin<Box<dyn Future<Output = Result<Connection, DialError>> + Send>>;

/// Work of a [`Route`].
pub type Routing<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;

/// A way to addresses that this machine cannot reach by itself, such as ssh.
pub trait Route: std::fmt::Debug + Send + Sync {
    /// Opens a socket to the host and port of a URL. Its own failures have the step [`DialStep::Route`].
    fn open(self: Arc<Self>, url: Url) -> Routing<Result<Socket, DialError>>;

    /// Why the route is down; `None` if it is up.
    fn trouble(self: Arc<Self>) -> Routing<Option<String>>;
}

/// Opens connections to other members.
#[derive(Clone)]
pub struct Dialer {
    tls: Arc<Tls>,
    /// `host:port` of the proxy, if there is one.
    proxy: Option<Arc<str>>,
    route: Option<Arc<dyn Route>>,
}

impl Dialer {
    /// A dialer with these TLS settings.
    pub fn new(tls: Arc<Tls>) -> Self {
        Self { tls, proxy: None, route: None }
    }

    /// Adds the route, if there is one.
    pub fn by(self, route: Option<Arc<dyn Route>>) -> Self {
        Self { route, ..self }
    }

    /// Adds the proxy, if there is one.
    pub fn through(self, proxy: Option<&str>) -> Self {
        Self { proxy: proxy.map(Arc::from), ..self }
    }

    /// Opens a connection. The timeout covers the proxy's tunnel and the TLS handshake.
    pub async fn open(self, url: Url, within: Duration) -> io::Result<Connection> {
        let deadline = Instant::now() + within;
        self.open_by_steps(url, deadline, deadline).await.map_err(|failed| failed.cause)
    }

    /// Like [`Dialer::open`], with separate deadlines for the socket and the TLS handshake. The
    /// error names the step that failed.
    pub(super) async fn open_by_steps(
        self,
        url: Url,
        socket_due: Instant,
        handshake_due: Instant,
    ) -> Result<Connection, DialError> {
        let socket = timeout_at(socket_due, self.socket(&url)).await;
        let socket = socket.map_err(|_| late(DialStep::Connect, "no connection in time"))??;
        if !url.secure {
            return Ok(Connection::plain(socket));
        }
        timeout_at(handshake_due, self.tls.connect(url.host(), socket))
            .await
            .map_err(|_| late(DialStep::Tls, "no TLS handshake in time"))?
            .map_err(DialStep::Tls.failed())
    }

    /// Its TLS settings.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// The certificates that the server at `url` presents, also if either side refuses the other.
    pub async fn presented(&self, url: &Url, within: Duration) -> Result<Vec<Validity>, DialError> {
        let socket = timeout_at(Instant::now() + within, self.socket(url)).await;
        let socket = socket.map_err(|_| late(DialStep::Connect, "no connection in time"))??;
        timeout_at(Instant::now() + HANDSHAKE, self.tls.presented(url.host(), socket))
            .await
            .map_err(|_| late(DialStep::Tls, "no TLS handshake in time"))?
            .map_err(DialStep::Tls.failed())
    }

    async fn socket(&self, url: &Url) -> Result<Socket, DialError> {
        if let Some(route) = &self.route {
            return route.clone().open(url.clone()).await;
        }
        let address = match &url.address {
            SocketAddress::Tcp(address) => address,
            SocketAddress::Unix(path) => {
                let opened = UnixStream::connect(path).await;
                return opened.map(Socket::Unix).map_err(DialStep::Connect.failed());
            }
        };
        let nearest = self.proxy.as_deref().unwrap_or(address);
        let found = lookup_host(nearest).await.map_err(DialStep::Name.failed())?;
        let found: Vec<SocketAddr> = found.collect();
        let opened = async {
            let mut stream = TcpStream::connect(&found[..]).await?;
            stream.set_nodelay(true)?;
            if self.proxy.is_some() {
                tunnel::connect(&mut stream, address).await?;
            }
            Ok::<_, io::Error>(Socket::Tcp(stream))
        };
        opened.await.map_err(DialStep::Connect.failed())
    }

    /// Connects to `url`; `configure` adds settings to the endpoint.
    pub async fn connect(
        &self,
        url: &str,
        within: Duration,
        configure: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<Channel, String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let endpoint = endpoint(&url).map_err(|error| error.to_string())?;
        let dialer = self.clone();
        let connector = tower::service_fn(move |_: Uri| {
            let opened = dialer.clone().open(url.clone(), within);
            async move { opened.await.map(TokioIo::new) }
        });
        configure(endpoint)
            .connect_with_connector(connector)
            .await
            .map_err(|error| root_cause(&error))
    }

    /// A channel that connects on first use and reconnects after a loss; `configure` adds settings
    /// to the endpoint. `finish` gets each attempt to connect, and may add checks of its own. Its error
    /// is among the sources of the request's error.
    pub fn connect_lazily<E, F>(
        &self,
        url: &str,
        within: Duration,
        finish: impl Fn(Url, Dialling) -> F + Send + 'static,
        configure: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<Channel, String>
    where
        E: std::error::Error + Send + Sync + 'static,
        F: Future<Output = Result<Connection, E>> + Send + 'static,
    {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let endpoint = endpoint(&url).map_err(|error| error.to_string())?;
        let dialer = self.clone();
        let connector = tower::service_fn(move |_: Uri| {
            let due = Instant::now() + within;
            let opening = dialer.clone().open_by_steps(url.clone(), due, due + HANDSHAKE);
            let finished = finish(url.clone(), Box::pin(opening));
            async move { finished.await.map(TokioIo::new) }
        });
        Ok(configure(endpoint).connect_with_connector_lazy(connector))
    }
}

/// The endpoint always has the scheme `http`, so that tonic leaves TLS to the connector.
fn endpoint(url: &Url) -> Result<Endpoint, tonic::transport::Error> {
    Endpoint::from_shared(match &url.address {
        SocketAddress::Tcp(address) => format!("http://{address}"),
        SocketAddress::Unix(_) => PLACEHOLDER.to_owned(),
    })
}

/// The steps of opening a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialStep {
    /// The [`Route`], which says nothing about the member.
    Route,
    /// Resolving the host name.
    Name,
    /// Opening the socket, including the proxy's tunnel.
    Connect,
    Tls,
}

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct DialError {
    pub step: DialStep,
    pub cause: io::Error,
}

impl DialStep {
    fn failed(self) -> impl Fn(io::Error) -> DialError {
        move |cause| DialError { step: self, cause }
    }
}

fn late(step: DialStep, what: &str) -> DialError {
    DialError { step, cause: io::Error::new(io::ErrorKind::TimedOut, what.to_owned()) }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}
