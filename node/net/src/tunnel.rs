//! Opens a tunnel to another member or a discovery service through an HTTP proxy (CONNECT).
//!
//! After a successful response the connection carries the bytes of the other side. Nothing is
//! read beyond the response.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Longest accepted response header. Proxies send a line or two.
const ANSWER_MAX: usize = 4096;

/// Requests a tunnel to `address` (`host:port`).
pub async fn connect<S>(stream: &mut S, address: &str) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let connect = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    stream.write_all(connect.as_bytes()).await?;
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        if answer.len() == ANSWER_MAX {
            return Err(io::Error::other("the proxy's response is too long"));
        }
        answer.push(stream.read_u8().await?);
    }
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut response = httparse::Response::new(&mut headers);
    match response.parse(&answer).ok().and(response.code.zip(response.reason)) {
        Some((200..300, _)) => Ok(()),
        Some((code, why)) => {
            Err(io::Error::other(format!("the proxy responded with {code} {why}")))
        }
        None => Err(io::Error::other("the proxy's response is not HTTP/1")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answered(answer: &[u8]) -> (io::Result<()>, Vec<u8>) {
        let (mut here, mut there) = tokio::io::duplex(1 << 16);
        there.write_all(answer).await.unwrap();
        let outcome = connect(&mut here, "10.0.0.1:2380").await;
        let mut request = [0; 53];
        there.read_exact(&mut request).await.unwrap();
        assert_eq!(&request, b"CONNECT 10.0.0.1:2380 HTTP/1.1\r\nHost: 10.0.0.1:2380\r\n");
        drop(there);
        let mut rest = Vec::new();
        here.read_to_end(&mut rest).await.unwrap();
        (outcome, rest)
    }

    #[tokio::test]
    async fn bytes_after_the_response_are_not_consumed() {
        let (outcome, rest) = answered(b"HTTP/1.1 200 OK\r\nVia: x\r\n\r\nhello").await;
        assert!(outcome.is_ok());
        assert_eq!(rest, b"hello");
    }

    #[tokio::test]
    async fn a_refusal_is_reported_with_its_status() {
        let (outcome, _) = answered(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
        assert!(outcome.unwrap_err().to_string().contains("403 Forbidden"));
        for nonsense in [&b"\r\n\r\n"[..], b"x\r\n\r\n", &[0; 5000]] {
            assert!(answered(nonsense).await.0.is_err());
        }
    }
}
