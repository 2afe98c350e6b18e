//! Our own certificate with its private key, as a handshake presents them.
//!
//! Invariant: of the certificate only the public key is checked. Whether it is acceptable is for
//! the other side to decide: Go accepts X.509 version 1 and keys on P-521, and rustls does not.

use std::path::Path;
use std::sync::Arc;

use p521::ecdsa::signature::Signer as _;
use p521::pkcs8::{DecodePrivateKey as _, EncodePublicKey as _};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

use super::{TlsError, files, names};

/// Reads a certificate and its key, and checks that they belong together.
pub fn load(
    cert: &Path,
    key: &Path,
    held: &files::InMemory,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let unusable = |why: String| TlsError::Certificate { path: cert.to_owned(), why };
    let (chain, secret) = (files::certificates(cert, held)?, files::key(key, held)?);
    let signing = signing_key(secret, provider).ok_or_else(|| {
        unusable(format!(
            "the key in {} is damaged or of a kind that is not supported; use RSA with 2048 \
                 to 4096 bits, ECDSA on P-256, P-384 or P-521, or Ed25519",
            key.display()
        ))
    })?;
    let public = names::public_key(&chain[0]).map_err(unusable)?;
    if signing.public_key().is_some_and(|own| own != public) {
        return Err(unusable("the private key does not match it".to_owned()));
    }
    Ok(Arc::new(CertifiedKey::new(chain, signing).into()))
}

/// `None` if the key is damaged or of a kind that is not supported.
pub fn signing_key(
    secret: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Option<Arc<dyn SigningKey>> {
    match P521Key::read(&secret) {
        Some(signing) => Some(Arc::new(signing)),
        None => provider.key_provider.load_private_key(secret).ok(),
    }
}

/// A key on the curve that ring does not have.
#[derive(Clone, Debug)]
struct P521Key(p521::SecretKey);

impl P521Key {
    fn read(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let der = key.secret_der();
        match key {
            PrivateKeyDer::Pkcs8(_) => p521::SecretKey::from_pkcs8_der(der).ok().map(Self),
            PrivateKeyDer::Sec1(_) => p521::SecretKey::from_sec1_der(der).ok().map(Self),
            _ => None,
        }
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.0.public_key().to_public_key_der().ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let key = p521::ecdsa::SigningKey::from_bytes(&self.0.to_bytes());
        let signed: Result<p521::ecdsa::Signature, _> = key.and_then(|key| key.try_sign(message));
        let signed = signed.map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signed.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
