//! Builds the TLS configurations of rustls; see [`super`].

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion, version};

use super::verify::{AcceptAnyServer, ClientVerifier, Rules, ServerVerifier};
use super::{Protocol, TlsError, TlsOptions, Version, ciphers, files, identity, signatures};

/// ALPN protocols. The handshake fails for clients that offer neither.
pub const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

fn provider(protocol: &Protocol) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = ring::default_provider();
    provider.cipher_suites = ciphers::suites(&protocol.cipher_suites)?;
    Ok(Arc::new(provider))
}

fn versions(protocol: &Protocol) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(Version::Tls12, &version::TLS12), (Version::Tls13, &version::TLS13)];
    let fits = |version: Version| {
        protocol.min.is_none_or(|min| version >= min)
            && protocol.max.is_none_or(|max| version <= max)
    };
    all.into_iter().filter(|(version, _)| fits(*version)).map(|(_, version)| version).collect()
}

fn pair(
    cert: &Option<PathBuf>,
    key: &Option<PathBuf>,
    options: &TlsOptions,
    provider: &CryptoProvider,
) -> Result<Option<Arc<SingleCertAndKey>>, TlsError> {
    match (cert, key) {
        (Some(cert), Some(key)) => {
            identity::load(cert, key, &options.in_memory, provider).map(Some)
        }
        (Some(half), None) | (None, Some(half)) => Err(TlsError::HalfAPair(half.clone())),
        (None, None) => Ok(None),
    }
}

/// The trusted authorities and rules for verifying certificates of others.
fn verification_rules(options: &TlsOptions) -> Result<(Arc<RootCertStore>, Rules), TlsError> {
    let mut roots = RootCertStore::empty();
    let mut rules = Rules {
        common_names: options.allowed_common_names.clone(),
        hosts: options.allowed_hosts.clone(),
        ..Rules::default()
    };
    if let Some(path) = &options.crl_file {
        rules.revoked = files::revoked(path)?;
    }
    match &options.trusted_ca_file {
        Some(path) => {
            rules.trusted = files::certificates(path, &options.in_memory)?;
            let (added, _) = roots.add_parsable_certificates(rules.trusted.iter().cloned());
            if added == 0 {
                let why = "it contains no usable CA certificate".to_owned();
                return Err(TlsError::Certificate { path: path.clone(), why });
            }
        }
        // As in Go: without a file, the system's authorities are trusted.
        None => {
            roots.add_parsable_certificates(os::authorities::of_system());
        }
    }
    Ok((Arc::new(roots), rules))
}

/// The configuration of a listener, if there is a certificate.
pub fn server(options: &TlsOptions) -> Result<Option<Arc<ServerConfig>>, TlsError> {
    let provider = provider(&options.protocol)?;
    let Some(own) = pair(&options.cert_file, &options.key_file, options, &provider)? else {
        return Ok(None);
    };
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(&options.protocol))?;
    let builder = if options.asks_for_certificates() {
        let (roots, rules) = verification_rules(options)?;
        let chain = WebPkiClientVerifier::builder_with_provider(roots, provider)
            .build()
            .map_err(|error| TlsError::Verifier(error.to_string()))?;
        builder.with_client_cert_verifier(Arc::new(ClientVerifier { chain, rules }))
    } else {
        builder.with_no_client_auth()
    };
    let mut config = builder.with_cert_resolver(own);
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Some(Arc::new(config)))
}

/// Checks the client certificate and key at the start instead of at their first use.
pub fn check_client_pair(options: &TlsOptions) -> Result<(), TlsError> {
    let provider = provider(&options.protocol)?;
    pair(&options.client_cert_file, &options.client_key_file, options, &provider).map(drop)
}

fn client_provider(protocol: &Protocol) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = provider(protocol)?;
    Arc::make_mut(&mut provider).signature_verification_algorithms = *signatures::OF_SERVERS;
    Ok(provider)
}

/// Verifies the servers of outgoing connections.
pub fn server_verifier(options: &TlsOptions) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    let provider = client_provider(&options.protocol)?;
    if options.self_signed {
        return Ok(Arc::new(AcceptAnyServer(provider)));
    }
    let (roots, rules) = verification_rules(options)?;
    let chain = WebPkiServerVerifier::builder_with_provider(roots, provider)
        .build()
        .map_err(|error| TlsError::Verifier(error.to_string()))?;
    Ok(Arc::new(ServerVerifier { chain, rules }))
}

/// The configuration of outgoing connections.
pub fn client(options: &TlsOptions) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = client_provider(&options.protocol)?;
    let own = match pair(&options.client_cert_file, &options.client_key_file, options, &provider)? {
        Some(own) => Some(own),
        None => pair(&options.cert_file, &options.key_file, options, &provider)?,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(&options.protocol))?
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(options)?);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![PROTOCOLS[usize::from(options.http1)].to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}
