//! Whose a certificate is and when it is valid: of our own files, and of what a server presents.
//!
//! Invariant: looking at a server's certificate changes no verification. It is noted before it is
//! verified, so an expired one is seen, and an untrusted server still gets nothing from us.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use tokio::io::AsyncWriteExt as _;
use tokio_rustls::TlsConnector;
use x509_parser::extensions::ParsedExtension;

use super::{Tls, TlsError, build, files, names};
use crate::connection::Socket;
use crate::go_tls_errors::with_go_text;

/// The names and dates of one certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Validity {
    /// Like `O=etcd, CN=server`.
    pub subject: String,
    pub issuer: String,
    /// Seconds since 1970.
    pub not_before: i64,
    pub not_after: i64,
    /// Tell authorities of the same name apart.
    pub key_id: Option<Vec<u8>>,
    pub issuer_key_id: Option<Vec<u8>>,
}

impl Validity {
    pub(super) fn read(der: &CertificateDer<'_>) -> Result<Self, String> {
        let certificate = names::parse(der)?;
        let mut validity = Self {
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            ..Self::default()
        };
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => validity.key_id = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(issuer) => {
                    validity.issuer_key_id = issuer.key_identifier.as_ref().map(|id| id.0.to_vec());
                }
                _ => {}
            }
        }
        Ok(validity)
    }

    /// Whether `other` names this one as its issuer. The signature is not verified.
    pub fn has_issued(&self, other: &Self) -> bool {
        let ids = self.key_id.as_ref().zip(other.issuer_key_id.as_ref());
        self.subject == other.issuer && ids.is_none_or(|(own, named)| own == named)
    }
}

impl Tls {
    /// The certificates in the file of the client certificate, its own first.
    pub fn own_certificates(&self) -> Result<Vec<Validity>, TlsError> {
        let Some(path) = &self.options.client_cert_file else { return Ok(Vec::new()) };
        let chain: Result<_, _> = files::certificates(path, &self.options.in_memory)?
            .iter()
            .map(Validity::read)
            .collect();
        chain.map_err(|why| TlsError::Certificate { path: path.clone(), why })
    }

    /// The authorities that are trusted: those of the file, or else those of the system.
    pub fn authorities(&self) -> Result<Vec<Validity>, TlsError> {
        let trusted = match &self.options.trusted_ca_file {
            Some(path) => files::certificates(path, &self.options.in_memory)?,
            None => os::authorities::of_system(),
        };
        Ok(trusted.iter().filter_map(|der| Validity::read(der).ok()).collect())
    }

    /// The certificates that a server presents, its own first. The handshake need not succeed.
    pub(crate) async fn presented(&self, host: &str, socket: Socket) -> io::Result<Vec<Validity>> {
        let config = self.client_config().map_err(io::Error::other)?;
        let mut config = Arc::unwrap_or_clone(config);
        let verifier = build::server_verifier(&self.options).map_err(io::Error::other)?;
        let witness = Arc::new(Witness { verifier, seen: Mutex::default() });
        config.dangerous().set_certificate_verifier(witness.clone());
        // A peer port may not speak what a client port does.
        config.alpn_protocols = build::PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        match TlsConnector::from(Arc::new(config)).connect(name, socket).await {
            // The certificates are known, however the connection ends.
            Ok(mut stream) => drop(stream.shutdown().await),
            Err(error) if witness.seen.lock().is_empty() => return Err(with_go_text(error)),
            Err(_) => {}
        }
        let chain: Result<_, _> = witness.seen.lock().iter().map(Validity::read).collect();
        chain.map_err(io::Error::other)
    }
}

/// Notes the certificates that it is asked to verify.
#[derive(Debug)]
struct Witness {
    verifier: Arc<dyn ServerCertVerifier>,
    seen: Mutex<Vec<CertificateDer<'static>>>,
}

impl ServerCertVerifier for Witness {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = std::iter::once(presented).chain(intermediates);
        *self.seen.lock() = chain.map(|der| der.clone().into_owned()).collect();
        self.verifier.verify_server_cert(presented, intermediates, host, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
