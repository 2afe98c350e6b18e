//! Names in a certificate, and etcd's check of a peer's certificate against its remote address.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::files;

/// The subject of a certificate, and its serial number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub common_name: Option<String>,
    pub dns: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub serial: Vec<u8>,
}

/// The purpose for which a certificate is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    Client,
    Server,
}

pub fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    let (_, certificate) = X509Certificate::from_der(der.as_ref())
        .map_err(|_| "it is damaged, or not an X.509 certificate".to_owned())?;
    Ok(certificate)
}

/// The public key of a certificate of any version.
pub fn public_key(der: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, String> {
    Ok(parse(der)?.public_key().raw.to_vec().into())
}

impl Names {
    /// Reads a certificate.
    pub fn read(der: &CertificateDer<'_>) -> Result<Self, String> {
        let certificate = parse(der)?;
        // A subject may have several common names. Go, and so etcd, uses the last one.
        let common_name = certificate.subject().iter_common_name().last();
        let mut names = Self {
            common_name: common_name.and_then(|name| name.as_str().ok()).map(str::to_owned),
            serial: files::serial(certificate.raw_serial()),
            ..Self::default()
        };
        let alternatives = certificate.subject_alternative_name().map_err(|error| {
            format!("the certificate's alternative names cannot be read: {error}")
        })?;
        for name in alternatives.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => names.dns.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        Ok(names)
    }

    /// Whether the certificate is valid for this host name or IP address.
    pub fn covers(&self, host: &str) -> bool {
        match host.parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address),
            Err(_) => self.dns.iter().any(|pattern| matches(pattern, host)),
        }
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

/// Compares host names; a wildcard matches exactly the first label.
fn matches(pattern: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let pattern = pattern.trim_end_matches('.');
    match pattern.strip_prefix("*.") {
        Some(parent) => host
            .split_once('.')
            .is_some_and(|(label, rest)| !label.is_empty() && rest.eq_ignore_ascii_case(parent)),
        None => !host.is_empty() && pattern.eq_ignore_ascii_case(host),
    }
}

/// Whether a certificate that is itself in the file of trusted CAs is valid now and for this
/// purpose. webpki verifies only certificates that were issued by a trusted one.
pub fn is_usable(der: &CertificateDer<'_>, now: UnixTime, usage: Use) -> bool {
    let Ok(certificate) = parse(der) else { return false };
    let Ok(now) = i64::try_from(now.as_secs()) else { return false };
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() || now > validity.not_after.timestamp() {
        return false;
    }
    match certificate.extended_key_usage() {
        Ok(Some(usages)) => {
            let usages = usages.value;
            usages.any
                || match usage {
                    Use::Client => usages.client_auth,
                    Use::Server => usages.server_auth,
                }
        }
        Ok(None) => true,
        Err(_) => false,
    }
}

/// etcd's rule for peers: if a certificate contains addresses or host names, one of them must match
/// the remote address, host names by means of DNS.
pub async fn check_remote_address(names: &Names, remote: IpAddr) -> Result<(), String> {
    let remote = remote.to_canonical();
    if names.dns.is_empty() && names.addresses.is_empty() || names.addresses.contains(&remote) {
        return Ok(());
    }
    if !names.dns.is_empty()
        && (reverse_lookup_matches(&names.dns, remote).await
            || lookup_matches(&names.dns, remote).await)
    {
        return Ok(());
    }
    let Names { dns, addresses, .. } = names;
    Err(format!("tls: {remote} does not match any of DNSNames {dns:?} and addresses {addresses:?}"))
}

/// Whether a reverse lookup of `remote` gives one of these names.
async fn reverse_lookup_matches(names: &[String], remote: IpAddr) -> bool {
    let lookup = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&remote)).await;
    let Ok(Ok(found_name)) = lookup else { return false };
    let found_name = found_name.trim_end_matches('.');
    names.iter().any(|name| match name.strip_prefix('*') {
        Some(domain) if domain.starts_with('.') => found_name.ends_with(domain),
        _ => found_name == name,
    })
}

/// Whether one of these names resolves to `remote`.
async fn lookup_matches(names: &[String], remote: IpAddr) -> bool {
    for name in names.iter().filter(|name| !name.starts_with("*.")) {
        let found = tokio::net::lookup_host((name.as_str(), 0)).await;
        if found.is_ok_and(|mut found| found.any(|address| address.ip().to_canonical() == remote)) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dns: &[&str], addresses: &[&str]) -> Names {
        Names {
            dns: dns.iter().map(|name| (*name).to_owned()).collect(),
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            ..Names::default()
        }
    }

    #[test]
    fn the_last_of_several_common_names_counts() {
        let mut parameters = rcgen::CertificateParams::default();
        let mut subject = rcgen::DistinguishedName::new();
        subject.push(rcgen::DnType::CommonName, "first");
        // The same attribute by its OID: the crate keeps one value per type.
        subject.push(rcgen::DnType::CustomDnType(vec![2, 5, 4, 3]), "last");
        parameters.distinguished_name = subject;
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap();
        assert_eq!(Names::read(certificate.der()).unwrap().common_name.as_deref(), Some("last"));
    }

    #[test]
    fn a_wildcard_is_one_label() {
        let names = names(&["*.example.com", "Other.org"], &["10.0.0.1", "::1"]);
        for host in ["a.example.com", "A.EXAMPLE.com.", "other.org", "10.0.0.1", "::1"] {
            assert!(names.covers(host), "{host}");
        }
        for host in ["example.com", "a.b.example.com", ".example.com", "10.0.0.2", "", "x.org"] {
            assert!(!names.covers(host), "{host}");
        }
    }

    #[tokio::test]
    async fn a_peers_address_must_match_its_certificate() {
        let local: IpAddr = "127.0.0.1".parse().unwrap();
        let mapped: IpAddr = "::ffff:127.0.0.1".parse().unwrap();
        assert!(check_remote_address(&names(&[], &[]), local).await.is_ok());
        assert!(check_remote_address(&names(&[], &["127.0.0.1"]), local).await.is_ok());
        assert!(check_remote_address(&names(&[], &["127.0.0.1"]), mapped).await.is_ok());
        assert!(check_remote_address(&names(&["localhost"], &[]), local).await.is_ok());
        assert!(check_remote_address(&names(&["localhost"], &["10.0.0.1"]), local).await.is_ok());
        let refused = check_remote_address(&names(&[], &["10.0.0.1"]), local).await.unwrap_err();
        assert!(refused.contains("127.0.0.1 does not match"), "{refused}");
    }
}
