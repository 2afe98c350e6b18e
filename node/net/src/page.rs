//! Reads a page of a member, such as `/metrics`, over HTTP/1.1 and a connection of its own.
//!
//! etcd's client port takes plain HTTP/2 for gRPC alone, so gRPC's connections cannot be used. For
//! `https` URLs the TLS settings must offer HTTP/1.1 ([`TlsOptions::http1`](super::TlsOptions)).

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout_at};

use super::address::{SocketAddress, Url};
use super::dial::{DialError, Dialer};

/// Why a page could not be read.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("no response in time")]
    Late,
    #[error("no response over HTTP/1.1: {0}")]
    Http(String),
    #[error("HTTP status {0}")]
    Status(StatusCode, Bytes),
    #[error("the page has more than {0} bytes")]
    TooLong(usize),
}

impl Dialer {
    /// Reads the page at `path`, of at most `most` bytes.
    pub async fn read_page(
        &self,
        url: &Url,
        path: &str,
        most: usize,
        within: Duration,
    ) -> Result<Bytes, PageError> {
        let due = Instant::now() + within;
        let connection = self.clone().open_by_steps(url.clone(), due, due).await?;
        let page = async {
            let (mut sender, connection) =
                http1::handshake(TokioIo::new(connection)).await.map_err(http)?;
            tokio::spawn(connection);
            let host = match &url.address {
                SocketAddress::Tcp(address) => address,
                SocketAddress::Unix(_) => "localhost",
            };
            let request = Request::get(path).header(header::HOST, host);
            let request = request.body(Full::<Bytes>::default()).map_err(http)?;
            let response = sender.send_request(request).await.map_err(http)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), most).collect().await;
            if status != StatusCode::OK {
                return Err(PageError::Status(
                    status,
                    body.map(|it| it.to_bytes()).unwrap_or_default(),
                ));
            }
            let body = body.map_err(|error| match error.is::<LengthLimitError>() {
                true => PageError::TooLong(most),
                false => http(error),
            })?;
            Ok(body.to_bytes())
        };
        timeout_at(due, page).await.unwrap_or(Err(PageError::Late))
    }
}

fn http(error: impl ToString) -> PageError {
    PageError::Http(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{Tls, TlsOptions};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    async fn read(answer: &'static str) -> Result<Bytes, PageError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut buffer = vec![0; 4096];
            let count = stream.read(&mut buffer).await.unwrap();
            assert!(buffer[..count].starts_with(b"GET /metrics HTTP/1.1\r\n"));
            stream.write_all(answer.as_bytes()).await.unwrap();
        });
        let dialer = Dialer::new(Tls::open(TlsOptions::default()).unwrap());
        dialer.read_page(&url, "/metrics", 8, Duration::from_secs(10)).await
    }

    #[tokio::test]
    async fn only_a_complete_page_of_bounded_size_is_returned() {
        let whole = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        assert_eq!(&read(whole).await.unwrap()[..], b"hello");
        let long = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nhello, world";
        assert!(matches!(read(long).await, Err(PageError::TooLong(8))));
        let broken = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhel";
        assert!(matches!(read(broken).await, Err(PageError::Http(_))));
        let missing = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";
        assert!(matches!(read(missing).await, Err(PageError::Status(StatusCode::NOT_FOUND, _))));
        assert!(matches!(read("PRI * HTTP/2.0\r\n\r\n").await, Err(PageError::Http(_))));
    }
}
