//! TLS errors with the texts of Go, which are those of etcd's log.
//!
//! Errors are converted where they leave the TLS library, because the layers above keep only their
//! text.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// The error for a certificate that is valid but not on the list of allowed names. The library's
/// own name errors have a context, so this one is unambiguous. As in etcd, the remote side gets the
/// alert "bad certificate".
pub const NOT_ALLOWED: CertificateError = CertificateError::NotValidForName;

/// Replaces the text of an error by Go's, if it has one.
pub fn with_go_text(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match cause.and_then(|cause| Some(GoError { text: go_text(cause)?, cause: cause.clone() })) {
        Some(known) => io::Error::new(error.kind(), known),
        None => error,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct GoError {
    text: String,
    cause: Error,
}

/// Why a handshake with a server failed, as far as the user can fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeFailure {
    UnknownAuthority,
    /// The certificate is valid for these names, but not for the host that was dialled.
    OtherNames(Vec<String>),
    Expired,
    /// The server does not speak TLS.
    NotTls,
    /// The server refused this client.
    Refused,
    /// Any other reason, as a sentence about the server.
    Other(&'static str),
}

/// The reason of a failed handshake, if the error is one of TLS.
pub fn handshake_failure(error: &io::Error) -> Option<HandshakeFailure> {
    let inner = error.get_ref()?;
    let cause = inner.downcast_ref().or_else(|| inner.downcast_ref().map(|it: &GoError| &it.cause));
    Some(match cause? {
        Error::AlertReceived(_) => HandshakeFailure::Refused,
        Error::InvalidMessage(_) => HandshakeFailure::NotTls,
        Error::InvalidCertificate(why) => certificate_failure(why),
        Error::PeerIncompatible(_) => HandshakeFailure::Other(
            "it has no TLS version, cipher suite or kind of key in common with etcd-tui",
        ),
        _ => HandshakeFailure::Other("it does not follow the TLS protocol"),
    })
}

fn certificate_failure(why: &CertificateError) -> HandshakeFailure {
    use CertificateError as Why;
    HandshakeFailure::Other(match why {
        Why::UnknownIssuer | Why::BadSignature => return HandshakeFailure::UnknownAuthority,
        Why::Expired | Why::ExpiredContext { .. } => return HandshakeFailure::Expired,
        Why::NotValidForNameContext { presented, .. } => {
            return HandshakeFailure::OtherNames(presented.iter().map(|it| bare(it)).collect());
        }
        Why::Other(other) => match other.0.downcast_ref() {
            // An authority's own certificate that is not trusted.
            Some(webpki::Error::CaUsedAsEndEntity) => return HandshakeFailure::UnknownAuthority,
            Some(webpki::Error::UnsupportedCertVersion) => {
                "its certificate is of X.509 version 1, which names no host; issue one with a \
                 subjectAltName"
            }
            _ => "its certificate breaks a rule of X.509; `openssl verify` says which",
        },
        Why::NotValidYet | Why::NotValidYetContext { .. } => {
            "its certificate is not valid yet; check the clock of this machine"
        }
        Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => {
            "its certificate is not for servers; issue one with the key usage serverAuth"
        }
        Why::Revoked => "its certificate is revoked",
        Why::BadEncoding => "its certificate is damaged",
        Why::UnsupportedSignatureAlgorithmContext { .. }
        | Why::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its certificate has a signature that is not supported, such as SHA-1; issue a new one"
        }
        _ => "its certificate cannot be verified; `openssl verify` says why",
    })
}

/// `a` of `DnsName("a")`: the library has names only in this form.
fn bare(name: &str) -> String {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(name).trim_matches('"').to_owned()
}

fn go_text(error: &Error) -> Option<String> {
    match error {
        Error::AlertReceived(alert) => Some(match alert_text(*alert) {
            Some(text) => format!("remote error: tls: {text}"),
            None => format!("remote error: tls: alert({})", u8::from(*alert)),
        }),
        Error::InvalidCertificate(why) if *why == NOT_ALLOWED => {
            Some("client certificate authentication failed".to_owned())
        }
        _ => None,
    }
}

fn alert_text(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::InsufficientSecurity => "insufficient security level",
        AlertDescription::InternalError => "internal error",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_errors_have_etcds_texts() {
        let wrap = |error: Error| io::Error::new(io::ErrorKind::InvalidData, error);
        let cases = [
            (
                Error::AlertReceived(AlertDescription::BadCertificate),
                "remote error: tls: bad certificate",
            ),
            (Error::InvalidCertificate(NOT_ALLOWED), "client certificate authentication failed"),
        ];
        for (error, text) in cases {
            let converted = with_go_text(wrap(error));
            assert_eq!(
                (converted.kind(), converted.to_string()),
                (io::ErrorKind::InvalidData, text.to_owned())
            );
        }
        // The alert is the one that etcd sends.
        let alert = AlertDescription::from(NOT_ALLOWED);
        assert_eq!(alert_text(alert), Some("bad certificate"));
        let other = with_go_text(wrap(Error::InvalidCertificate(CertificateError::Expired)));
        assert!(other.to_string().contains("Expired"), "{other}");
        assert_eq!(with_go_text(io::Error::other("else")).to_string(), "else");
    }
}
