//! The certificate revocation lists of a file.
//!
//! Invariant: a file that is not understood is an error, never an empty list. As in etcd, neither the
//! signature of a list nor its dates matter.

use std::collections::BTreeSet;
use std::path::Path;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

use super::certificate::serial_text;
use super::{Certificate, TlsError, files};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocations {
    /// The serial number and the issuer of each revoked certificate.
    revoked: BTreeSet<(String, String)>,
    issuers: BTreeSet<String>,
}

impl Revocations {
    /// One list in DER, or any number in PEM.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(bytes).collect();
        let mut lists = lists.ok()?;
        if lists.is_empty() {
            lists.push(bytes.to_vec().into());
        }
        let (mut revoked, mut issuers) = (BTreeSet::new(), BTreeSet::new());
        for der in lists {
            let (_, list) = CertificateRevocationList::from_der(&der).ok()?;
            let issuer = list.issuer().to_string();
            for entry in list.iter_revoked_certificates() {
                revoked.insert((serial_text(entry.raw_serial()), issuer.clone()));
            }
            issuers.insert(issuer);
        }
        Some(Self { revoked, issuers })
    }

    pub fn read(path: &Path) -> Result<Self, TlsError> {
        let bytes = std::fs::read(path).map_err(|error| files::failed(path, error))?;
        Self::parse(&bytes).ok_or_else(|| {
            files::failed(path, "it is not a certificate revocation list in PEM or DER")
        })
    }

    /// Whether one of the lists is that of the certificate's issuer.
    pub fn covers(&self, certificate: &Certificate) -> bool {
        self.issuers.contains(&certificate.validity.issuer)
    }

    /// Whether the certificate's own issuer has revoked it.
    pub fn revokes(&self, certificate: &Certificate) -> bool {
        self.revoked.contains(&(certificate.serial(), certificate.validity.issuer.clone()))
    }

    /// Whether a port with this list refuses the certificate. etcd's `checkCRL` ignores the issuer.
    pub fn locks_out(&self, certificate: &Certificate) -> bool {
        let own = certificate.serial();
        self.revoked.iter().any(|(serial, _)| *serial == own)
    }
}
