//! The certificates on this side of a connection: the client's own, and the trusted authorities.
//!
//! The files are read anew each time, so a renewed certificate is seen at once.

use crate::{Connector, Failure};
pub use net::Url;
pub use net::tls::{CaKey, CaKeyError, Certificate, Renewal, Revocations, Validity};
use std::path::PathBuf;

/// The certificates of a file.
pub struct CertificateFile {
    /// `None` for the authorities of the system.
    pub path: Option<PathBuf>,
    pub content: Result<Vec<Validity>, Failure>,
}

impl Connector {
    /// The file of `--cert`, if one was given.
    pub fn own_certificates(&self) -> Option<CertificateFile> {
        let path = Some(self.options().tls.client_cert_file.clone()?);
        let content = self.tls().own_certificates().map_err(|it| Failure::local(it.to_string()));
        Some(CertificateFile { path, content })
    }

    /// The file of `--cacert`, or else the authorities of the system.
    pub fn authorities(&self) -> CertificateFile {
        let content = self.tls().authorities().map_err(|it| Failure::local(it.to_string()));
        CertificateFile { path: self.options().tls.trusted_ca_file.clone(), content }
    }
}
