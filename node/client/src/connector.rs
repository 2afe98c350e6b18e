//! Opens connections to members, and describes those that fail: the step, the cause, and what to do.

use crate::failure::{DialFailure, Failure, FailureKind};
use futures::TryFutureExt as _;
use futures::future::{BoxFuture, try_join};
use net::go_tls_errors::{HandshakeFailure, handshake_failure};
use net::tls::{Tls, TlsError, TlsOptions, Validity};
use net::{DialError, DialStep, Dialer, Dialling, PageError, Route, SocketAddress, Url};
use std::io::ErrorKind;
use std::sync::Arc;

use std::time::Duration;
use tonic::transport::Channel;

/// gRPC clients ping at most this often; etcd closes connections that ping more than every 5 s.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(6);
const DIAL_TIMEOUT: Duration = Duration::from_secs(4);
/// etcd's page `/metrics` has about 200 kB.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// The user's flags for connections. What is not set has a default.
#[derive(Clone, Debug, Default)]
pub struct ConnectOptions {
    pub tls: TlsOptions,
    /// The way to the members, if they are not reached directly.
    pub route: Option<Arc<dyn Route>>,
    pub dial_timeout: Option<Duration>,
    pub keepalive_time: Option<Duration>,
    pub keepalive_timeout: Option<Duration>,
}

/// Opens connections. The default trusts the authorities of the system, and has no certificate.
#[derive(Clone)]
pub struct Connector {
    options: ConnectOptions,
    grpc: Dialer,
    /// Offers HTTP/1.1.
    pages: Dialer,
}

impl Default for Connector {
    fn default() -> Self {
        Self::new(ConnectOptions::default(), false).expect("the default options name no file")
    }
}

impl Connector {
    /// With `is_secure`, mistakes in the TLS files are found now, and not at the first connection.
    pub fn new(options: ConnectOptions, is_secure: bool) -> Result<Self, TlsError> {
        let tls = Tls::open(options.tls.clone())?;
        if is_secure {
            tls.check_dialling()?;
        }
        let pages = Tls::open(TlsOptions { http1: true, ..options.tls.clone() })?;
        let dialer = |tls| Dialer::new(tls).by(options.route.clone());
        Ok(Self { grpc: dialer(tls), pages: dialer(pages), options })
    }

    /// The same connector on another route.
    pub fn by(&self, route: Arc<dyn Route>) -> Self {
        let options = ConnectOptions { route: Some(route), ..self.options.clone() };
        let by = |dialer: &Dialer| dialer.clone().by(options.route.clone());
        Self { grpc: by(&self.grpc), pages: by(&self.pages), options }
    }

    /// What opens its connections for gRPC, and for HTTP/1.1.
    pub fn dialers(&self) -> (Dialer, Dialer) {
        (self.grpc.clone(), self.pages.clone())
    }

    /// Blames the route for a call without an answer, if the route is down.
    pub(crate) async fn blame_route(&self, failure: &mut Failure) {
        let is_silence = failure.kind.is_about_connection() || failure.kind == FailureKind::Timeout;
        if let Some(route) = self.options.route.clone().filter(|_| is_silence)
            && let Some(why) = route.trouble().await
        {
            *failure = route_is_down(&why);
        }
    }

    /// A channel that connects when it is first used, and again after a loss.
    pub fn channel(&self, url: &str) -> Result<Channel, Failure> {
        self.checked_channel(url, || Box::pin(std::future::ready(Ok(()))))
    }

    /// The same, and no call is sent over a new connection before `verify` has succeeded.
    pub(crate) fn checked_channel(
        &self,
        url: &str,
        verify: impl Fn() -> BoxFuture<'static, Result<(), Failure>> + Send + 'static,
    ) -> Result<Channel, Failure> {
        check(url)?;
        let ConnectOptions { dial_timeout, keepalive_time, keepalive_timeout, .. } = self.options;
        let finish = move |url: Url, dialling: Dialling| {
            let dialling = dialling.map_err(move |error| explain(&url, error));
            let verified = verify().map_err(|failure| DialFailure { failure, source: None });
            try_join(dialling, verified).map_ok(|(connection, ())| connection)
        };
        let channel = self.grpc.connect_lazily(
            url,
            dial_timeout.unwrap_or(DIAL_TIMEOUT),
            finish,
            |endpoint| {
                endpoint
                    .http2_keep_alive_interval(
                        keepalive_time.unwrap_or_default().max(KEEPALIVE_TIME_MIN),
                    )
                    .keep_alive_timeout(keepalive_timeout.unwrap_or(KEEPALIVE_TIMEOUT))
            },
        );
        channel.map_err(|text| Failure::new(FailureKind::Address, text))
    }

    pub(crate) fn options(&self) -> &ConnectOptions {
        &self.options
    }

    pub(crate) fn tls(&self) -> &Tls {
        self.grpc.tls()
    }

    /// The certificates that a client or peer port presents, whether they are valid or not.
    pub async fn presented(&self, url: &str) -> Result<Vec<Validity>, Failure> {
        let url =
            Url::parse(url).map_err(|it| Failure::new(FailureKind::Address, it.to_string()))?;
        let within = self.options.dial_timeout.unwrap_or(DIAL_TIMEOUT);
        self.grpc.presented(&url, within).await.map_err(|error| explain(&url, error).failure)
    }

    /// Whether nothing answers at the address of this URL. A host that refuses the connection is alive.
    pub async fn is_unreachable(&self, url: &str) -> bool {
        let Ok(url) = Url::parse(url) else { return false };
        let within = self.options.dial_timeout.unwrap_or(DIAL_TIMEOUT);
        self.grpc.presented(&url, within).await.is_err_and(|error| {
            matches!(error.step, DialStep::Connect)
                && matches!(error.cause.kind(), ErrorKind::TimedOut | ErrorKind::HostUnreachable)
        })
    }

    /// A connector without TLS files, for the members of a local cluster.
    pub fn local(dial_timeout: Duration) -> Self {
        let options = ConnectOptions { dial_timeout: Some(dial_timeout), ..Default::default() };
        Self { options, ..Self::default() }
    }

    /// Reads a page of a member over HTTP, such as `/metrics`. `/health` is also returned with the
    /// status 503, since it says why the member is not healthy.
    pub async fn page(&self, url: &str, path: &str, within: Duration) -> Result<Vec<u8>, Failure> {
        let url =
            Url::parse(url).map_err(|it| Failure::new(FailureKind::Address, it.to_string()))?;
        let page = self.pages.read_page(&url, path, PAGE_BYTES_MAX, within).await;
        let page = page.or_else(|error| match error {
            PageError::Status(status, body) if status == 503 && path == "/health" => Ok(body),
            error => Err(error),
        });
        page.map(Vec::from).map_err(|error| match error {
            PageError::Dial(error) => explain(&url, error).failure,
            PageError::Late => Failure::new(FailureKind::Timeout, error.to_string()),
            other => Failure::new(FailureKind::NotEtcd, other.to_string()),
        })
    }
}

/// Checks a URL of the command line or of the member list.
fn check(url: &str) -> Result<(), Failure> {
    let wrong = |text: &str| Err(Failure::new(FailureKind::Address, text));
    let (scheme, authority) = url.split_once("://").unwrap_or_default();
    if matches!(scheme, "unix" | "unixs") && !authority.is_empty() {
        return Ok(());
    }
    if !matches!(scheme, "http" | "https") {
        return wrong("not a client URL: write http://HOST:PORT");
    }
    if authority.contains('/') {
        return wrong("a client URL has no path: write http://HOST:PORT");
    }
    let port = authority.rsplit_once(':').map(|(_, port)| port);
    if !port.is_some_and(|port| port.parse::<u16>().is_ok_and(|port| port > 0)) {
        return wrong("the port is missing or wrong: write http://HOST:PORT (etcd's is 2379)");
    }
    Ok(())
}

fn explain(url: &Url, error: DialError) -> DialFailure {
    let (host, cause) = (url.host(), &error.cause);
    let (kind, text) = match error.step {
        DialStep::Route => (FailureKind::Route, route_is_down(cause).text),
        DialStep::Name => (
            FailureKind::Address,
            format!("name lookup: {host} has no address ({cause}); check the spelling"),
        ),
        DialStep::Connect => (FailureKind::Refused, format!("TCP: {}", connect_error(url, cause))),
        DialStep::Tls if cause.kind() == ErrorKind::TimedOut => (
            FailureKind::LateHandshake,
            "TLS: no handshake in time; the member may be overloaded, or wait for a quorum".into(),
        ),
        DialStep::Tls => (FailureKind::Tls, format!("TLS: {}", tls_error(host, cause))),
    };
    DialFailure { failure: Failure::new(kind, text), source: Some(error.cause) }
}

fn route_is_down(why: &dyn std::fmt::Display) -> Failure {
    Failure::new(FailureKind::Route, format!("the route is down: {why}"))
}

fn connect_error(url: &Url, cause: &std::io::Error) -> String {
    match (cause.kind(), &url.address) {
        (ErrorKind::NotFound, SocketAddress::Unix(path)) => {
            format!("no socket at {}", path.display())
        }
        (ErrorKind::ConnectionRefused, _) => {
            "connection refused; is a member running there, with this client URL?".into()
        }
        (ErrorKind::TimedOut, _) => {
            "no connection in time; is the address right, and does a firewall let you through?"
                .into()
        }
        _ => cause.to_string(),
    }
}

fn tls_error(host: &str, cause: &std::io::Error) -> String {
    match handshake_failure(cause) {
        Some(HandshakeFailure::UnknownAuthority) => {
            "no trusted CA signed the member's certificate; name the CA's file with \
             --cacert"
                .into()
        }
        Some(HandshakeFailure::OtherNames(names)) if names.is_empty() => {
            format!(
                "the member's certificate names no host; issue one with {host} as subjectAltName"
            )
        }
        Some(HandshakeFailure::OtherNames(names)) => format!(
            "the member's certificate is not for {host} but for {}; use one of these in --endpoints",
            names.join(", ")
        ),
        Some(HandshakeFailure::Expired) => "the member's certificate has expired; renew it".into(),
        Some(HandshakeFailure::NotTls) => {
            "the member does not use TLS; write http:// in --endpoints".into()
        }
        Some(HandshakeFailure::Refused) => {
            format!("the member refused this client ({cause}); does it want --cert and --key?")
        }
        Some(HandshakeFailure::Other(why)) => format!("the member is not accepted: {why}"),
        // etcd closes a connection whose first bytes it does not know.
        None if matches!(cause.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
            "the member has closed the connection; if it does not use TLS, write http:// in \
             --endpoints"
                .into()
        }
        None => cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_that_ends_without_an_answer_suggests_plain_text() {
        assert!(tls_error("h", &ErrorKind::UnexpectedEof.into()).contains("write http://"));
    }

    #[test]
    fn a_handshake_that_times_out_is_no_refusal() {
        let url = Url::parse("https://db.example:2379").unwrap();
        let kind = |cause: ErrorKind| {
            explain(&url, DialError { step: DialStep::Tls, cause: cause.into() }).failure.kind
        };
        assert_eq!(kind(ErrorKind::TimedOut), FailureKind::LateHandshake);
        assert_eq!(kind(ErrorKind::UnexpectedEof), FailureKind::Tls);
    }

    #[tokio::test]
    async fn wrong_addresses_are_explained() {
        for (url, hint) in [
            ("http://h", "port"),
            ("http://h:99999", "port"),
            ("http://h:1/v3", "path"),
            ("ftp://h:1", "http://HOST:PORT"),
        ] {
            let failure = Connector::default().channel(url).expect_err(url);
            assert!(failure.text.contains(hint), "{url}: {}", failure.text);
        }
        for url in ["http://[::1]:2379", "https://h:1", "unix:///run/etcd.sock"] {
            assert!(Connector::default().channel(url).is_ok(), "{url}");
        }
    }

    #[test]
    fn every_failed_step_has_a_remedy() {
        let url = Url::parse("https://db.example:2379").unwrap();
        let text = |step, cause| explain(&url, DialError { step, cause }).failure.text;
        let io = |kind: std::io::ErrorKind| std::io::Error::from(kind);
        for (step, kind, advice) in [
            (DialStep::Name, std::io::ErrorKind::Other, "check the spelling"),
            (DialStep::Connect, std::io::ErrorKind::ConnectionRefused, "is a member running"),
            (DialStep::Connect, std::io::ErrorKind::TimedOut, "firewall"),
        ] {
            assert!(text(step, io(kind)).contains(advice), "{step:?}");
        }
    }
}
