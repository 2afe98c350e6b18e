//! The certificate authorities that the system trusts.
//!
//! Invariant: a file or a certificate that cannot be read adds no authority.

use std::path::Path;

use rustls::pki_types::{CertificateDer, pem::PemObject as _};

/// The bundle of macOS and the BSDs. It lacks what users have added to the Keychain.
const BUNDLE: &str = "/etc/ssl/cert.pem";

pub fn of_system() -> Vec<CertificateDer<'static>> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        return rustls_native_certs::load_native_certs().certs;
    }
    in_file(std::env::var_os("SSL_CERT_FILE").unwrap_or_else(|| BUNDLE.into()).as_ref())
}

/// The certificates in a PEM file.
pub fn in_file(path: &Path) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(&std::fs::read(path).unwrap_or_default()).flatten().collect()
}
