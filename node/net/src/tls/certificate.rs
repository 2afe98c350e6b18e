//! One certificate from a file, for programs that judge or renew the certificates of others. Pure.
//!
//! Invariant: an authority counts as the issuer only if the signature verifies.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::names::{self, Names};
use super::{Validity, files, signatures};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub(super) der: CertificateDer<'static>,
    pub validity: Validity,
}

impl serde::Serialize for Certificate {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_pem())
    }
}

impl<'de> serde::Deserialize<'de> for Certificate {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::all_in(String::deserialize(deserializer)?.as_bytes())
            .pop()
            .ok_or_else(|| serde::de::Error::custom("this is no certificate"))
    }
}

/// A serial number as openssl prints it.
pub fn serial_text(raw: &[u8]) -> String {
    let digits = Vec::from_iter(files::serial(raw).iter().map(|byte| format!("{byte:02X}")));
    format!("{:0>2}", digits.concat())
}

impl Certificate {
    /// The certificates of a PEM file, up to the first one that cannot be read.
    pub fn all_in(pem: &[u8]) -> Vec<Self> {
        CertificateDer::pem_slice_iter(pem).map_while(|der| Self::of(der.ok()?)).collect()
    }

    pub(super) fn of(der: CertificateDer<'static>) -> Option<Self> {
        Some(Self { validity: Validity::read(&der).ok()?, der })
    }

    pub fn to_pem(&self) -> String {
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        pem::encode_config(&pem::Pem::new("CERTIFICATE", self.der.to_vec()), config)
    }

    pub fn serial(&self) -> String {
        names::parse(&self.der).map(|own| serial_text(own.raw_serial())).unwrap_or_default()
    }

    /// Whether it is valid for this host name or IP address.
    pub fn covers(&self, host: &str) -> bool {
        Names::read(&self.der).is_ok_and(|names| names.covers(host))
    }

    pub fn has_signed(&self, other: &Self) -> bool {
        let (Ok(own), Ok(issued)) = (names::parse(&self.der), names::parse(&other.der)) else {
            return false;
        };
        let key = &own.public_key().subject_public_key.data;
        let (content, signature) = (issued.tbs_certificate.as_ref(), &issued.signature_value.data);
        let mut algorithms = signatures::OF_SERVERS.all.iter();
        self.validity.subject == other.validity.issuer
            && algorithms
                .any(|algorithm| algorithm.verify_signature(key, content, signature).is_ok())
    }
}
