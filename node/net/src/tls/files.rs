//! Reads certificates, private keys and certificate revocation lists.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

use super::{TlsError, TlsOptions};

/// Modification time, size and inode of a file, to detect changes.
#[derive(Debug, PartialEq, Eq)]
pub struct Stamp(Option<(SystemTime, u64, u64)>);

/// The stamps of all files that the options name.
pub fn stamps(options: &TlsOptions) -> Vec<Stamp> {
    let TlsOptions { cert_file, key_file, client_cert_file, client_key_file, .. } = options;
    let pairs = [cert_file, key_file, client_cert_file, client_key_file];
    let files = pairs.into_iter().chain([&options.trusted_ca_file, &options.crl_file]);
    let stamp = |path: &PathBuf| {
        let seen = std::fs::metadata(path).ok();
        Stamp(seen.and_then(|meta| Some((meta.modified().ok()?, meta.len(), meta.ino()))))
    };
    files.flatten().map(stamp).collect()
}

pub fn failed(path: &Path, why: impl std::fmt::Display) -> TlsError {
    TlsError::File { path: path.to_owned(), why: why.to_string() }
}

/// PEM files that are only in memory, each under the name that messages use for it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct InMemory(pub Vec<(PathBuf, Vec<u8>)>);

impl std::fmt::Debug for InMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

/// The text of a PEM file in UTF-8. What is around its blocks need not be text.
pub fn pem_text(path: &Path, held: &InMemory) -> Result<Vec<u8>, TlsError> {
    let bytes = match held.0.iter().find(|(name, _)| name == path) {
        Some((_, bytes)) => bytes.clone(),
        None => std::fs::read(path).map_err(|error| failed(path, error))?,
    };
    Ok(text::encoding::read_within(&bytes[..], bytes.len() as u64)
        .map_or(bytes, String::into_bytes))
}

/// The certificates of a PEM file; an error if there is none.
pub fn certificates(
    path: &Path,
    held: &InMemory,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = pem_text(path, held)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let found = found.map_err(|_| failed(path, "its PEM text is damaged or truncated"))?;
    if found.is_empty() {
        return Err(failed(path, "it contains no certificate (PEM is expected)"));
    }
    Ok(found)
}

/// Whether a key has the label of PKCS #8 for that, or the header of OpenSSL's older format.
pub fn is_encrypted(pem: &[u8]) -> bool {
    let is_marked = |mark: &[u8]| pem.windows(mark.len()).any(|part| part == mark);
    is_marked(b"BEGIN ENCRYPTED") || is_marked(b"Proc-Type: 4,ENCRYPTED")
}

/// The private key of a PEM file.
pub fn key(path: &Path, held: &InMemory) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = pem_text(path, held)?;
    let why = match is_encrypted(&text) {
        true => "the key is encrypted; `openssl pkey` writes it without a password",
        false => "it contains no readable private key (PEM is expected)",
    };
    PrivateKeyDer::from_pem_slice(&text).map_err(|_| failed(path, why))
}

/// Serial numbers of revoked certificates, from a revocation list in DER, as etcd requires, or in
/// PEM.
pub fn revoked(path: &Path) -> Result<HashSet<Vec<u8>>, TlsError> {
    let bytes = std::fs::read(path).map_err(|error| failed(path, error))?;
    let der = match CertificateRevocationListDer::from_pem_slice(&bytes) {
        Ok(der) => der.as_ref().to_vec(),
        Err(_) => bytes,
    };
    let (_, list) = CertificateRevocationList::from_der(&der).map_err(|error| {
        failed(path, format!("it is not a certificate revocation list: {error}"))
    })?;
    Ok(list.iter_revoked_certificates().map(|one| serial(one.raw_serial())).collect())
}

/// A serial number without leading zeros.
pub fn serial(raw: &[u8]) -> Vec<u8> {
    raw.iter().copied().skip_while(|byte| *byte == 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_read_however_it_was_saved() {
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAQID\r\n-----END CERTIFICATE-----\r\n";
        let utf16 = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin1 = [b"Z\xfcrich\n", &pem.as_bytes()[3..]].concat();
        for saved in [pem.into(), utf16, latin1] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, saved).unwrap();
            assert_eq!(certificates(file.path(), &InMemory::default()).unwrap()[0][..], [1, 2, 3]);
        }
    }
}
