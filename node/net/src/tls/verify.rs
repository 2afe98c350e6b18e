//! Verifies certificates: the chain with webpki, then revocation and allowed names.
//!
//! webpki does not accept a certificate that is itself in the file of trusted CAs. Go does, and
//! some clusters use a single certificate as its own CA. Such a certificate is therefore compared
//! byte by byte with the trusted ones, and its validity period and key usage are checked here.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::names::{Names, Use, is_usable, public_key};
use crate::go_tls_errors::NOT_ALLOWED;

/// Rules that apply in addition to the verification of the chain.
#[derive(Debug, Default)]
pub struct Rules {
    /// Trusted certificates, which may also be presented themselves.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Serial numbers.
    pub revoked: HashSet<Vec<u8>>,
    pub common_names: Vec<String>,
    pub hosts: Vec<String>,
}

impl Rules {
    /// Checks revocation and names. As in etcd, a serial number on the revocation list refuses any
    /// certificate that is presented, intermediates included.
    fn check(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        let unreadable = |_| Error::InvalidCertificate(CertificateError::BadEncoding);
        let names = Names::read(presented).map_err(unreadable)?;
        if !self.revoked.is_empty() {
            for certificate in std::iter::once(presented).chain(intermediates) {
                let serial = Names::read(certificate).map_err(unreadable)?.serial;
                if self.revoked.contains(&serial) {
                    return Err(Error::InvalidCertificate(CertificateError::Revoked));
                }
            }
        }
        let is_one = |name: &String| self.common_names.contains(name);
        let named = self.common_names.is_empty() || names.common_name.as_ref().is_some_and(is_one);
        let hosted = self.hosts.is_empty() || self.hosts.iter().any(|host| names.covers(host));
        if named && hosted {
            return Ok(());
        }
        Err(Error::InvalidCertificate(NOT_ALLOWED))
    }

    fn is_trusted(&self, presented: &CertificateDer<'_>, now: UnixTime, usage: Use) -> bool {
        self.trusted.iter().any(|one| one == presented) && is_usable(presented, now, usage)
    }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub struct ClientVerifier {
    pub chain: Arc<dyn ClientCertVerifier>,
    pub rules: Rules,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.chain.verify_client_cert(presented, intermediates, now)
            && !self.rules.is_trusted(presented, now, Use::Client)
        {
            return Err(error);
        }
        self.rules.check(presented, intermediates)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub struct ServerVerifier {
    pub chain: Arc<dyn ServerCertVerifier>,
    pub rules: Rules,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Err(error) = self.chain.verify_server_cert(presented, intermediates, host, ocsp, now)
        {
            if !self.rules.is_trusted(presented, now, Use::Server) {
                return Err(error);
            }
            verify_server_name(&ParsedCertificate::try_from(presented)?, host)?;
        }
        self.rules.check(presented, intermediates)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

/// Accepts any server certificate: for `--peer-auto-tls`, where they are all self-signed.
#[derive(Debug)]
pub struct AcceptAnyServer(pub Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _shown: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        // By its key alone, so that the version of the certificate does not matter.
        let key = public_key(certificate).map_err(|_| CertificateError::BadEncoding)?;
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
