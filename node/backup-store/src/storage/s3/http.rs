//! HTTP requests to S3 and to the services that issue its credentials.
//!
//! Invariant: no redirect is followed, no error contains a signed URL, and an address that is local to
//! this host is never reached through a proxy.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ureq::Proxy;
use ureq::http::{Method, Request, Response, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::{PART_BYTES, RESPONSE_WITHIN};
use crate::{Error, Result};

pub fn variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|it| !it.is_empty()))
}

pub fn agent(ca_bundle: Option<String>) -> Result<ureq::Agent> {
    let roots = match ca_bundle {
        Some(file) => Some(os::authorities::in_file(file.as_ref()))
            .filter(|it| !it.is_empty())
            .ok_or_else(|| {
                Error::Refused(format!(
                    "AWS_CA_BUNDLE or the profile's ca_bundle names {file}, which has no readable certificate"
                ))
            })?,
        None => os::authorities::of_system(),
    };
    let roots = roots.iter().map(|it| Certificate::from_der(it).to_owned()).collect();
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(RootCerts::Specific(Arc::new(roots)));
    let config = ureq::Agent::config_builder()
        .tls_config(tls.build())
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .timeout_connect(Some(RESPONSE_WITHIN));
    Ok(config.build().into())
}

/// Loopback, and the metadata services of instances and containers.
pub fn is_local(uri: &Uri) -> bool {
    match uri.host().unwrap_or_default().trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => {
            address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2]
        }
        Err(_) => uri.host() == Some("localhost"),
    }
}

fn proxy_for(uri: &Uri) -> Option<Proxy> {
    // The library takes any of the variables for any scheme, but it knows NO_PROXY.
    if is_local(uri) || Proxy::try_from_env()?.is_no_proxy(uri) {
        return None;
    }
    let names = match uri.scheme_str() {
        Some("https") => {
            &["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy", "HTTP_PROXY", "http_proxy"][..]
        }
        _ => &["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"],
    };
    Proxy::new(&variable(names)?).ok()
}

pub fn exchange(
    agent: &ureq::Agent,
    request: Request<Vec<u8>>,
    limit: Duration,
) -> io::Result<Response<Vec<u8>>> {
    let (mut head, body) = request.into_parts();
    let (proxy, url) = (proxy_for(&head.uri), head.uri.to_string());
    let body = if [Method::PUT, Method::POST].contains(&head.method) {
        head.headers.insert("content-length", body.len().into());
        ureq::SendBody::from_owned_reader(io::Cursor::new(body))
    } else {
        ureq::SendBody::none()
    };
    let request = agent.configure_request(Request::from_parts(head, body));
    let response = agent.run(request.proxy(proxy.clone()).timeout_global(Some(limit)).build());
    let read = response.and_then(|response| {
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.into_with_config().limit(2 * PART_BYTES).read_to_vec()?))
    });
    read.map_err(|error| {
        let mut text = error.to_string().replace(&url, "the URL");
        if let Some(proxy) = proxy {
            text += &format!(", through the proxy {}:{}", proxy.host(), proxy.port());
        }
        if matches!(&error, ureq::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData) {
            text += "; AWS_CA_BUNDLE names a private CA";
        }
        io::Error::other(text)
    })
}
