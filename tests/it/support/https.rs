//! Requests to a port with or without TLS, in which a test chooses the certificates and every header.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::pki::Pair;

/// A client that trusts `authority` and presents the certificate `pair`.
pub fn client(authority: &Path, pair: Option<&Pair>) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(authority).unwrap() {
        roots.add(certificate.unwrap()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(match pair {
        Some(Pair { cert, key }) => {
            let chain = CertificateDer::pem_file_iter(cert).unwrap().map(Result::unwrap).collect();
            let key = PrivateKeyDer::from_pem_file(key).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    })
}

fn dial(port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).map_err(|error| error.to_string())?;
    let limit = Some(Duration::from_secs(20));
    stream.set_read_timeout(limit).unwrap();
    stream.set_write_timeout(limit).unwrap();
    Ok(stream)
}

/// Status and body of a GET.
pub fn get(
    port: u16,
    path: &str,
    tls: Option<&Arc<ClientConfig>>,
    headers: &str,
) -> Result<(u16, String), String> {
    let request = format!("GET {path} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n").into_bytes();
    let stream = dial(port)?;
    let mut answer = Vec::new();
    let done = match tls {
        None => {
            let mut stream = stream;
            stream.write_all(&request).and_then(|()| stream.read_to_end(&mut answer))
        }
        Some(config) => {
            let name = ServerName::try_from("127.0.0.1").unwrap();
            let connection = ClientConnection::new(config.clone(), name).unwrap();
            let mut stream = StreamOwned::new(connection, stream);
            stream.write_all(&request).and_then(|()| stream.read_to_end(&mut answer))
        }
    };
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let Some((head, body)) = answer.split_once("\r\n\r\n") else {
        return Err(format!("no answer: {done:?}"));
    };
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let origin = head
        .lines()
        .find(|line| line.to_ascii_lowercase().starts_with("access-control-allow-origin"));
    Ok((status.ok_or("no status")?, format!("{}{body}", origin.unwrap_or_default())))
}

/// Sends raw bytes, and returns the response up to the end of the connection.
pub fn say(port: u16, bytes: &[u8]) -> Vec<u8> {
    let mut stream = dial(port).unwrap();
    let mut answer = Vec::new();
    // A server may respond and close before everything is written.
    let _ = stream.write_all(bytes);
    let _ = stream.read_to_end(&mut answer);
    answer
}
