//! etcd's two proxies between clients and members: `gateway` and `grpc-proxy`.
//!
//! [`gateway`] forwards TCP connections, [`grpc`] forwards gRPC calls. Both find the members with
//! [`endpoints`]; [`balancer`] (pure) chooses between them for the gateway.
//!
//! Invariant: a proxy has no state that could be lost. It can be stopped at any time and started
//! anywhere, and every response comes from a member.

pub mod balancer;
pub mod endpoints;
pub mod gateway;
pub mod grpc;

use node::net::ListenError;
use node::net::tls::TlsError;

/// Why a proxy cannot run.
#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("{0}")]
    Discovery(String),
    #[error("none of the endpoints in the DNS records of {domain} can be used: {why}; {fix}")]
    NothingValid { domain: String, why: String, fix: &'static str },
    #[error("error parsing endpoint {0:?}: expected host:port")]
    Endpoint(String),
    #[error("no endpoints found; set them with --endpoints")]
    NoEndpoints,
    #[error("failed to resolve endpoint host: {host}: {why}")]
    Unresolved { host: String, why: std::io::Error },
    #[error(
        "SRV or endpoint ({endpoint}) should not resolve to the gateway listen addr ({listen}); \
         choose another --listen-addr"
    )]
    Loop { endpoint: String, listen: String },
    #[error(
        "the TLS listener {0} needs a certificate: set --cert-file and --key-file, or use --auto-tls"
    )]
    NoCertificate(String),
    #[error(
        "cert has non empty Common Name ({name}): {}; every client would be authenticated as that \
         user; use a certificate without a common name",
        path.display()
    )]
    NamedCertificate { name: String, path: std::path::PathBuf },
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
