//! Parses and rewrites the heads of HTTP/1.1 requests and responses that pass a proxy.
//!
//! Members request a tunnel (`CONNECT host:port`) or a URL (`GET http://host:port/path`). Only the
//! head is parsed, the rest is forwarded unchanged. Each connection is used for one exchange
//! (`Connection: close`), because members would otherwise send requests for other members over it.

/// Longest head.
pub const HEAD_MAX: usize = 64 << 10;
/// Members send about ten.
const HEADERS_MAX: usize = 100;

/// A request to the proxy.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ProxyRequest {
    /// The peer port of the requested member.
    pub port: u16,
    /// The request to forward; `None` for a tunnel.
    pub forward: Option<Forward>,
}

/// A request that is forwarded to a member.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Forward {
    /// Its rewritten head.
    pub head: Vec<u8>,
    /// Whether it only fetches data, so that the response carries the message.
    pub is_fetch: bool,
}

/// An error response: the status, and a sentence.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Refused(pub &'static str, pub String);

impl Refused {
    /// The destination is not a member, or not yet: a leader connects to a new member before the plan
    /// contains it. The status must not be 403 or 410, because etcd concludes from these that it was
    /// removed from the cluster, and exits.
    pub fn no_member(why: String) -> Self {
        Self("502 Bad Gateway", why)
    }
}

/// The length of the head at the beginning of `bytes`; `None` if it is incomplete.
pub fn length(bytes: &[u8]) -> Option<usize> {
    bytes.windows(4).position(|four| four == b"\r\n\r\n").map(|at| at + 4)
}

/// Parses the head of a request.
pub fn parse(head: &[u8]) -> Result<ProxyRequest, Refused> {
    let bad = |why: &str| Refused("400 Bad Request", why.to_owned());
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(head).map_err(|error| bad(&format!("the request is not HTTP/1: {error}")))?;
    let ((method, target), version) = (request.method.zip(request.path).zip(request.version))
        .ok_or_else(|| bad("the request is incomplete"))?;
    if method == "CONNECT" {
        return Ok(ProxyRequest { port: port(target)?, forward: None });
    }
    let Some(rest) = target.strip_prefix("http://") else {
        return Err(bad("this is a proxy: it accepts CONNECT, or a URL that begins with http://"));
    };
    let (authority, path) = match rest.find('/') {
        Some(at) => rest.split_at(at),
        None => (rest, "/"),
    };
    let head = last_of_connection(&format!("{method} {path} HTTP/1.{version}"), request.headers);
    let is_fetch = method == "GET" || method == "HEAD";
    Ok(ProxyRequest { port: port(authority)?, forward: Some(Forward { head, is_fetch }) })
}

/// The rewritten head of a response, and whether another head follows (after `100 Continue`).
pub fn answer(head: &[u8]) -> Option<(Vec<u8>, bool)> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    response.parse(head).ok()?;
    let (version, status, reason) = (response.version?, response.code?, response.reason?);
    if status < 200 {
        return Some((head.to_vec(), status != 101));
    }
    let line = format!("HTTP/1.{version} {status} {reason}");
    Some((last_of_connection(&line, response.headers), false))
}

fn last_of_connection(line: &str, headers: &[httparse::Header<'_>]) -> Vec<u8> {
    let mut out = format!("{line}\r\n").into_bytes();
    for header in headers {
        let name = header.name.to_ascii_lowercase();
        if !matches!(&*name, "connection" | "keep-alive") && !name.starts_with("proxy-") {
            out.extend([header.name.as_bytes(), b": ", header.value, b"\r\n"].concat());
        }
    }
    out.extend(b"Connection: close\r\n\r\n");
    out
}

/// The port of an address on this machine. Members advertise 0.0.0.0, because Go uses no proxy for
/// loopback addresses.
fn port(authority: &str) -> Result<u16, Refused> {
    let elsewhere = || Refused::no_member(format!("{authority} is not a member of this cluster"));
    let (host, port) = authority.rsplit_once(':').ok_or_else(elsewhere)?;
    let local = ["0.0.0.0", "127.0.0.1", "localhost", "[::]", "[::1]"];
    if !local.contains(&host) {
        return Err(elsewhere());
    }
    port.parse().map_err(|_| elsewhere())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_tunnel_is_requested_by_address() {
        let head = b"CONNECT 0.0.0.0:2380 HTTP/1.1\r\nHost: 0.0.0.0:2380\r\n\r\n";
        assert_eq!(length(head), Some(head.len()));
        assert_eq!(parse(head).unwrap(), ProxyRequest { port: 2380, forward: None });
    }

    #[test]
    fn a_request_is_passed_on_as_the_last_of_its_connection() {
        let head = b"GET http://0.0.0.0:2380/raft/stream/message/1f HTTP/1.1\r\n\
                     Host: 0.0.0.0:2380\r\nProxy-Connection: keep-alive\r\n\
                     connection: keep-alive\r\nX-Raft-To: 2\r\n\r\n";
        let ask = parse(head).unwrap();
        assert_eq!(ask.port, 2380);
        let forward = ask.forward.unwrap();
        assert!(forward.is_fetch);
        assert_eq!(
            std::str::from_utf8(&forward.head).unwrap(),
            "GET /raft/stream/message/1f HTTP/1.1\r\nHost: 0.0.0.0:2380\r\nX-Raft-To: 2\r\n\
             Connection: close\r\n\r\n"
        );
        let post = b"POST http://127.0.0.1:1 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        let forward = parse(post).unwrap().forward.unwrap();
        assert!(!forward.is_fetch && forward.head.starts_with(b"POST / HTTP/1.1\r\nTransfer"));
    }

    #[test]
    fn the_proxy_reaches_members_only() {
        for (head, status) in [
            ("CONNECT example.com:443 HTTP/1.1\r\n\r\n", "502"),
            ("GET http://10.0.0.1:2380/ HTTP/1.1\r\n\r\n", "502"),
            ("GET http://0.0.0.0/ HTTP/1.1\r\n\r\n", "502"),
            ("CONNECT 127.0.0.1:99999 HTTP/1.1\r\n\r\n", "502"),
            ("GET http://user@127.0.0.1:2380/ HTTP/1.1\r\n\r\n", "502"),
            ("GET /version HTTP/1.1\r\n\r\n", "400"),
            ("PRI * HTTP/2.0\r\n\r\n", "400"),
            ("nonsense\r\n\r\n", "400"),
        ] {
            assert!(parse(head.as_bytes()).unwrap_err().0.starts_with(status), "{head}");
        }
    }

    #[test]
    fn final_and_interim_responses_are_distinguished() {
        let (head, more) = answer(b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\n\r\n").unwrap();
        assert_eq!(
            (&head[..], more),
            (&b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"[..], false)
        );
        assert!(answer(b"HTTP/1.1 100 Continue\r\n\r\n").unwrap().1);
        assert!(answer(b"nonsense\r\n\r\n").is_none());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), text in "\\PC*") {
            let _ = (length(&bytes), parse(&bytes), answer(&bytes));
            let _ = parse(format!("GET {text} HTTP/1.1\r\n{text}\r\n\r\n").as_bytes());
            let _ = answer(format!("HTTP/1.1 {text}\r\n{text}\r\n\r\n").as_bytes());
        }
    }
}
