//! Detects that a server refuses this client because it has no certificate.
//!
//! With TLS 1.3 the client's handshake ends before the server has checked the client's certificate.
//! The refusal then arrives as an alert after the handshake. If the client has sent a request by
//! then, the server's socket is closed with unread data, and the alert is lost: the caller sees a
//! broken connection without a reason. So a client that was asked for a certificate and had none
//! waits a moment for the alert before it sends anything.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use tokio::io::{AsyncBufRead, AsyncBufReadExt};
use tokio::time::timeout;

/// Time for the server to check, added to the time for the way back.
const CHECK: Duration = Duration::from_millis(50);

/// Answers a certificate request with no certificate, and remembers the request.
#[derive(Debug, Default)]
pub(super) struct MissingCertificate {
    requested: AtomicBool,
}

impl ResolvesClientCert for MissingCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.requested.store(true, Ordering::Relaxed);
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

impl MissingCertificate {
    /// The configuration for one connection; unchanged if it has a certificate.
    pub(super) fn watch(config: Arc<ClientConfig>) -> (Arc<ClientConfig>, Arc<Self>) {
        let missing = Arc::new(Self::default());
        if config.client_auth_cert_resolver.has_certs() {
            return (config, missing);
        }
        let mut watched = ClientConfig::clone(&config);
        watched.client_auth_cert_resolver = missing.clone();
        (Arc::new(watched), missing)
    }

    /// Returns the server's refusal, if there is one. `handshake` is how long the handshake took,
    /// which is at least one round trip.
    pub(super) async fn refusal(
        &self,
        stream: &mut (impl AsyncBufRead + Unpin),
        handshake: Duration,
    ) -> io::Result<()> {
        if !self.requested.load(Ordering::Relaxed) {
            return Ok(());
        }
        match timeout(handshake + CHECK, stream.fill_buf()).await {
            Ok(Ok([])) => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "remote error: closed after it requested a client certificate",
            )),
            Ok(Err(error)) => Err(error),
            // Data, or nothing yet: the certificate was optional.
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }
}
