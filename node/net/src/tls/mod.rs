//! TLS for client and peer connections, incoming and outgoing.
//!
//! [`build`] creates every configuration, so that a rule (versions, cipher suites, revocation,
//! allowed names) applies to all listeners and connections. The rules are etcd's:
//!
//! * A listener with a CA file or with client certificate authentication refuses connections
//!   without a certificate.
//! * A peer's certificate that contains addresses or host names must match the address it connects
//!   from, unless `--peer-skip-client-san-verification` is set.
//! * Self-signed certificates (`--auto-tls`) encrypt, but authenticate no one.
//!
//! Files are checked for changes at each new connection and reloaded. If a changed file is invalid,
//! a warning is logged once and the last valid configuration remains in use: a partly written
//! certificate breaks nothing, and a deleted revocation list still applies. Sessions are never
//! resumed, so every connection is verified in full.

mod build;
mod ca_key;
mod certificate;
mod ciphers;
mod files;
mod identity;
mod missing_certificate;
mod names;
mod renewal;
mod revocation;
mod self_signed;
mod signatures;
mod validity;
mod verify;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::connection::{Connection, Socket};
use super::go_tls_errors::with_go_text;
use super::sniff;
pub use ca_key::{CaKey, CaKeyError};
pub use certificate::Certificate;
pub use files::InMemory;
use missing_certificate::MissingCertificate;
pub use renewal::{Renewal, RenewalError};
pub use revocation::Revocations;
pub use self_signed::create as create_self_signed;
pub use validity::Validity;

/// The TLS flags of one side, client or peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    /// For outgoing connections, instead of the certificate and key above.
    pub client_cert_file: Option<PathBuf>,
    pub client_key_file: Option<PathBuf>,
    pub trusted_ca_file: Option<PathBuf>,
    pub crl_file: Option<PathBuf>,
    /// Those of the files above that are not on the disk.
    pub in_memory: InMemory,
    pub client_cert_auth: bool,
    /// Common names that may connect; empty: any.
    pub allowed_common_names: Vec<String>,
    /// A certificate must be valid for one of these hosts; empty: any.
    pub allowed_hosts: Vec<String>,
    pub skip_san_check: bool,
    /// Do not verify servers: their certificates are self-signed, or the user has disabled it.
    pub self_signed: bool,
    /// Negotiate HTTP/1.1 instead of HTTP/2 on outgoing connections.
    pub http1: bool,
    pub protocol: Protocol,
}

/// TLS versions and cipher suites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protocol {
    /// Go's names; empty: all supported suites.
    pub cipher_suites: Vec<String>,
    pub min: Option<Version>,
    pub max: Option<Version>,
}

/// Supported versions of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    Tls12,
    Tls13,
}

/// Why TLS cannot be configured.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}: {why}", path.display())]
    File { path: PathBuf, why: String },
    #[error("cert file and key file must both be present, but only {} is given", .0.display())]
    HalfAPair(PathBuf),
    #[error("the certificate {} cannot be used: {why}", path.display())]
    Certificate { path: PathBuf, why: String },
    #[error("TLS cannot be set up: {0}")]
    Rustls(#[from] rustls::Error),
    #[error("client certificates cannot be verified: {0}")]
    Verifier(String),
    #[error("unexpected TLS cipher suite {0:?}")]
    UnknownSuite(String),
    #[error("none of the TLS cipher suites is an AEAD suite with forward secrecy: {0}")]
    WeakSuites(String),
    #[error("cannot generate a self-signed certificate: {0}")]
    SelfSigned(String),
}

/// The TLS configuration of one side, which follows changes of its files.
#[derive(Debug)]
pub struct Tls {
    options: TlsOptions,
    live: Mutex<Live>,
}

#[derive(Debug)]
struct Live {
    stamps: Vec<files::Stamp>,
    server: Option<Arc<ServerConfig>>,
    /// Created for the first outgoing connection, because it may have to load the system's CAs.
    client: Option<Arc<ClientConfig>>,
}

/// The common name of the first certificate in a file, if it has one.
pub fn common_name(path: &Path, held: &InMemory) -> Result<Option<String>, TlsError> {
    let unusable = |why: String| TlsError::Certificate { path: path.to_owned(), why };
    let certificates = files::certificates(path, held)?;
    let first = certificates.first().ok_or_else(|| unusable("it is empty".to_owned()))?;
    let names = names::Names::read(first).map_err(|why| unusable(why.to_string()))?;
    Ok(names.common_name)
}

/// Whether the first certificate of a PEM text may stand for a client.
pub fn is_for_clients(pem: &[u8]) -> bool {
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(pem) else { return false };
    pem.parse_x509().is_ok_and(|certificate| match certificate.extended_key_usage() {
        Ok(Some(usage)) => usage.value.client_auth || usage.value.any,
        Ok(None) => true,
        Err(_) => false,
    })
}

impl TlsOptions {
    /// Whether there is no certificate for a listener.
    pub fn is_empty(&self) -> bool {
        self.cert_file.is_none() && self.key_file.is_none()
    }

    /// Whether a listener requires client certificates.
    pub fn asks_for_certificates(&self) -> bool {
        self.client_cert_auth || self.trusted_ca_file.is_some()
    }
}

impl Tls {
    /// Reads and checks all files.
    pub fn open(options: TlsOptions) -> Result<Arc<Self>, TlsError> {
        let stamps = files::stamps(&options);
        let server = build::server(&options)?;
        build::check_client_pair(&options)?;
        let live = Mutex::new(Live { stamps, server, client: None });
        Ok(Arc::new(Self { options, live }))
    }

    /// Whether there is a certificate for a listener.
    pub fn can_listen(&self) -> bool {
        self.live.lock().server.is_some()
    }

    /// Reloads the files if one has changed.
    fn refresh(&self, live: &mut Live) {
        let stamps = files::stamps(&self.options);
        if stamps == live.stamps {
            return;
        }
        live.stamps = stamps;
        let client = live.client.is_some().then(|| build::client(&self.options)).transpose();
        match build::server(&self.options).and_then(|server| Ok((server, client?))) {
            Ok((server, client)) => {
                tracing::info!("reloaded the changed TLS files");
                live.server = server;
                live.client = client;
            }
            Err(error) => {
                tracing::warn!(%error, "TLS files have changed and cannot be used; the last good ones stay in force");
            }
        }
    }

    fn server_config(&self) -> Option<Arc<ServerConfig>> {
        let mut live = self.live.lock();
        self.refresh(&mut live);
        live.server.clone()
    }

    fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let mut live = self.live.lock();
        self.refresh(&mut live);
        if let Some(config) = &live.client {
            return Ok(config.clone());
        }
        let config = build::client(&self.options)?;
        live.client = Some(config.clone());
        Ok(config)
    }

    /// Checks the configuration of outgoing connections in advance.
    pub fn check_dialling(&self) -> Result<(), TlsError> {
        self.client_config().map(drop)
    }

    /// The server side of a handshake.
    pub async fn accept(&self, socket: Socket) -> io::Result<Connection> {
        let config = self.server_config().ok_or(io::ErrorKind::Unsupported)?;
        let handshake = TlsAcceptor::from(config).accept(socket).into_fallible();
        let stream = match handshake.await {
            Ok(stream) => stream,
            Err((error, socket)) => {
                sniff::close_gracefully(socket).await;
                return Err(with_go_text(error));
            }
        };
        let Some(certificate) = stream.get_ref().1.peer_certificates().and_then(<[_]>::first)
        else {
            return Ok(Connection::encrypted(stream, None));
        };
        let names = names::Names::read(certificate).map_err(io::Error::other)?;
        if !self.options.skip_san_check
            && let Some(remote) = stream.get_ref().0.remote()
        {
            names::check_remote_address(&names, remote.ip()).await.map_err(io::Error::other)?;
        }
        Ok(Connection::encrypted(stream, names.common_name))
    }

    /// The client side of a handshake with `host`.
    pub async fn connect(&self, host: &str, socket: Socket) -> io::Result<Connection> {
        let config = self.client_config().map_err(io::Error::other)?;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let (config, missing) = MissingCertificate::watch(config);
        let began = Instant::now();
        let mut stream =
            TlsConnector::from(config).connect(name, socket).await.map_err(with_go_text)?;
        missing.refusal(&mut stream, began.elapsed()).await.map_err(with_go_text)?;
        Ok(Connection::encrypted(stream, None))
    }
}
