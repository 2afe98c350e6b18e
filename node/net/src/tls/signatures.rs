//! The signatures that outgoing connections can verify: those of ring, and ECDSA on P-521.
//!
//! etcd's `--auto-tls` makes keys on P-521, which ring does not have. Listeners do not accept such
//! keys: a verification takes milliseconds, and any client could request it.

use std::sync::LazyLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::{Signature, VerifyingKey};
use ring::digest;
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

/// For certificates and for handshakes.
pub static OF_SERVERS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = rustls::crypto::ring::default_provider().signature_verification_algorithms;
    let (mut all, mut mapping) = (ring.all.to_vec(), ring.mapping.to_vec());
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, &[]));
    for (scheme, algorithms) in &mut mapping {
        // In TLS 1.2 a scheme names only the hash. In TLS 1.3 it also names the curve, and rustls
        // uses only its first algorithm.
        let added: &dyn SignatureVerificationAlgorithm = match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => &P521_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384 => &P521_SHA384,
            SignatureScheme::ECDSA_NISTP521_SHA512 => &P521_SHA512,
            _ => continue,
        };
        *algorithms = [algorithms, &[added][..]].concat().leak();
        all.push(added);
    }
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

static P521_SHA256: P521 = P521 { hash: &digest::SHA256, id: alg_id::ECDSA_SHA256 };
static P521_SHA384: P521 = P521 { hash: &digest::SHA384, id: alg_id::ECDSA_SHA384 };
static P521_SHA512: P521 = P521 { hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 };

#[derive(Debug)]
struct P521 {
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

impl SignatureVerificationAlgorithm for P521 {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        let hash = digest::digest(self.hash, message);
        key.verify_prehash(hash.as_ref(), &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;

    use super::*;

    /// A public key and its signatures of "etcd", made by `openssl dgst -sign`.
    const KEY: &str = "BAE67SIdQXMb2wUNrza10IcJzIt24EvF68w8jP8oFV7K/ZC3J+huSl3OohEwEObEksQWjlcW\
        ZtT3O3AFlTjYdRMAZwBfqUmF7hPhNx/4NOCfeZcruF8qoaT3qS3erGbZ0Jqc6dLaAQ1idzeW\
        pFOj3grphopElNJHFfG2X9eL8M3Io/X+Xw==";
    const SIGNATURES: [&str; 3] = [
        "MIGGAkFrvh49ZPvFxBHIGBB115D8kxRdK3/4it6TGumHXvbYZvzAR3DkJyGeaavPdf/Y9NUb\
        dawMIy4lB8NRMcwaT/hy2QJBKrrDXPEtpvWsNx2gf/zgXmJKNLniTyCdHt4mdNYqNFvXO8Wu\
        QSAg/FLY1cyJENmq9yf3s6B+CMjN6efAQBR7S6g=",
        "MIGIAkIBRmnGuV06iF7otB8zaRY+Pn7J0NcKCyEZ9sXoeDHLQXMdFhLp8EOYOh9RA3AAu4eM\
        umy0lKQhggicvtu8vk2eC2ICQgEhu3IhSt9uK/rWw5Fc5jMbxNrfOjmBwlGx8GezcNsscCO7\
        s62BaES8eqqZuYgc5v049pnDVyTeGBAwjTEeCD9mGA==",
        "MIGHAkFmD6giyHYQmlb9cfUTT70FrngLHkncz4TyM5W81BwL63MmAL5eDF/gPb5rg8DykMZ4\
        9c4l614eu4W8DfI46nIXqgJCAV+AuEvG8mVtjbIq56SWreZ6y3mBY94RRu1ylaJT9D6aFmXU\
        F1zV9rZudxCgPfPWt7eNnzAZjYzGeh824kmxPAlH",
    ];

    #[test]
    fn a_signature_is_valid_only_for_its_message_and_its_hash() {
        let key = BASE64_STANDARD.decode(KEY).unwrap();
        for (own, algorithm) in [&P521_SHA256, &P521_SHA384, &P521_SHA512].iter().enumerate() {
            for (number, signature) in SIGNATURES.iter().enumerate() {
                let signature = BASE64_STANDARD.decode(signature).unwrap();
                let is_valid =
                    |key, text| algorithm.verify_signature(key, text, &signature).is_ok();
                assert_eq!(is_valid(&key, b"etcd"), number == own);
                assert!(!is_valid(&key, b"etce") && !is_valid(&key[1..], b"etcd"));
            }
        }
    }
}
