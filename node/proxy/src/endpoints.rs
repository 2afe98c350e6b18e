//! Finds the endpoints of the cluster: from the flags, or from DNS SRV records.
//!
//! Records of `_etcd-client-ssl._tcp.<domain>` are `https` endpoints, those of
//! `_etcd-client._tcp.<domain>` are `http`. Unless `--insecure-discovery` is set, only `https`
//! endpoints are used whose certificate is valid for the domain. Otherwise an attacker who can
//! forge DNS responses could redirect the clients' connections.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::ProxyError;
use node::bootstrap::discovery::dns::Dns;
use node::net::Socket;
use node::net::tls::{Tls, TlsOptions};

/// Service names, and the URL scheme of their endpoints.
const SERVICES: [(&str, &str); 2] = [("etcd-client-ssl", "https"), ("etcd-client", "http")];
/// Timeout for validating an endpoint.
const VALIDATION: Duration = Duration::from_secs(5);

/// How to find endpoints in DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    pub domain: String,
    /// Suffix of the service names.
    pub service: String,
    /// Use endpoints without validation.
    pub insecure: bool,
    /// CAs of the endpoints' certificates.
    pub trusted_ca_file: Option<PathBuf>,
    /// For tests: a name server instead of the system's.
    pub name_server: Option<SocketAddr>,
}

/// A client endpoint of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// May lack a scheme if it comes from a flag.
    pub url: String,
    /// As in DNS: endpoints with the lowest value are tried first.
    pub priority: u16,
    /// As in DNS: relative frequency among endpoints of equal priority.
    pub weight: u16,
}

impl Endpoint {
    /// An endpoint from a flag, with equal priority and weight for all.
    pub fn named(url: &str) -> Self {
        Self { url: url.to_owned(), priority: 0, weight: 0 }
    }

    /// `host:port`.
    pub fn address(&self) -> Result<&str, ProxyError> {
        let address = self.url.split_once("://").map_or(&self.url[..], |(_, rest)| rest);
        let address = address.split('/').next().unwrap_or_default();
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let is_bare = !host.contains(':') || (host.starts_with('[') && host.ends_with(']'));
        match !host.is_empty() && is_bare && port.parse::<u16>().is_ok() {
            true => Ok(address),
            false => Err(ProxyError::Endpoint(self.url.clone())),
        }
    }
}

/// The endpoints from DNS, or `named` if discovery is off or no endpoint passes validation.
pub async fn find(
    discovery: Option<&Discovery>,
    named: &[String],
) -> Result<Vec<Endpoint>, ProxyError> {
    let named: Vec<Endpoint> = named.iter().map(|url| Endpoint::named(url)).collect();
    let found = match discovery {
        None => named,
        Some(discovery) => match discover(discovery).await {
            Err(error @ ProxyError::NothingValid { .. }) if !named.is_empty() => {
                tracing::warn!(%error, "using the endpoints of --endpoints instead");
                named
            }
            found => found?,
        },
    };
    match found.is_empty() {
        true => Err(ProxyError::NoEndpoints),
        false => Ok(found),
    }
}

async fn discover(discovery: &Discovery) -> Result<Vec<Endpoint>, ProxyError> {
    let dns = Dns::new(discovery.name_server);
    let mut found = Vec::new();
    let mut failures = Vec::new();
    for (service, scheme) in SERVICES {
        let service = match discovery.service.as_str() {
            "" => service.to_owned(),
            suffix => format!("{service}-{suffix}"),
        };
        match dns.records(&service, &discovery.domain).await {
            Ok(records) => found.extend(records.into_iter().map(|record| Endpoint {
                url: format!(
                    "{scheme}://{}:{}",
                    bracketed(&record.target.host),
                    record.target.port
                ),
                priority: record.priority,
                weight: record.weight,
            })),
            Err(why) => failures.push(why),
        }
    }
    if failures.len() == SERVICES.len() {
        return Err(ProxyError::Discovery(format!(
            "dns lookup errors: {}",
            failures.join(" and ")
        )));
    }
    let endpoints: Vec<&str> = found.iter().map(|endpoint| &endpoint.url[..]).collect();
    tracing::info!(srv_server = %discovery.domain, ?endpoints, "discovered cluster from SRV");
    if discovery.insecure { Ok(found) } else { validated(discovery, found).await }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// The endpoints that accept a TLS connection with a certificate valid for the domain.
async fn validated(
    discovery: &Discovery,
    found: Vec<Endpoint>,
) -> Result<Vec<Endpoint>, ProxyError> {
    let trusted_ca_file = discovery.trusted_ca_file.clone();
    let tls = Tls::open(TlsOptions { trusted_ca_file, http1: true, ..TlsOptions::default() })?;
    let mut good = Vec::new();
    let mut failures = Vec::new();
    for endpoint in found {
        if !endpoint.url.starts_with("https://") {
            failures.push(format!("{:?} is insecure", endpoint.url));
            continue;
        }
        let tried = async {
            let stream = TcpStream::connect(endpoint.address().map_err(std::io::Error::other)?);
            tls.connect(&discovery.domain, Socket::Tcp(stream.await?)).await.map(drop)
        };
        match timeout(VALIDATION, tried).await {
            Ok(Ok(())) => good.push(endpoint),
            Ok(Err(error)) => failures.push(format!("{:?} failed to dial ({error})", endpoint.url)),
            Err(_) => failures.push(format!("{:?} failed to dial (no response)", endpoint.url)),
        }
    }
    let endpoints: Vec<&str> = good.iter().map(|endpoint| &endpoint.url[..]).collect();
    let why = failures.join(",");
    if good.is_empty() {
        let domain = discovery.domain.clone();
        let fix = "set the CA of their certificates, or use --insecure-discovery";
        return Err(ProxyError::NothingValid { domain, why, fix });
    }
    if !why.is_empty() {
        tracing::warn!(?endpoints, error = %why, "failed to validate discovered endpoints");
    }
    tracing::info!(?endpoints, "using validated discovered SRV endpoints");
    Ok(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_an_address_with_or_without_a_scheme() {
        for (url, address) in [
            ("127.0.0.1:2379", "127.0.0.1:2379"),
            ("http://n1.test:2379", "n1.test:2379"),
            ("https://[::1]:2379/", "[::1]:2379"),
        ] {
            assert_eq!(Endpoint::named(url).address().unwrap(), address);
        }
        for wrong in ["", "127.0.0.1", "http://n1.test", "::1:2379", ":2379", "a:b", "a:70000"] {
            assert!(Endpoint::named(wrong).address().is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn endpoints_are_required() {
        assert!(matches!(find(None, &[]).await, Err(ProxyError::NoEndpoints)));
    }
}
