//! URLs of listeners and members, parsed into socket addresses.
//!
//! URLs from flags have been validated before; URLs of other members come from the member list and
//! are validated here.

use std::fmt;
use std::path::PathBuf;

/// A URL of an unsupported form.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a URL like http://host:port, https://host:port, unix://path or unixs://path")]
pub struct AddressError(String);

/// Address of a TCP or Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketAddress {
    /// `host:port`, IPv6 with brackets.
    Tcp(String),
    /// A path. As in etcd, `unix://localhost:2379` is the file `localhost:2379` in the working
    /// directory.
    Unix(PathBuf),
}

/// A parsed URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub secure: bool,
    pub address: SocketAddress,
}

/// A socket to listen on, and whether it accepts plain and TLS connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    pub address: SocketAddress,
    pub plain: bool,
    pub secure: bool,
}

impl fmt::Display for SocketAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SocketAddress::Tcp(address) => f.write_str(address),
            SocketAddress::Unix(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The host without brackets, unless it is an IPv6 address. Go accepts them around any host.
pub fn plain_host(host: &str) -> &str {
    let inner = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inner.filter(|it| !it.is_empty() && !it.contains(':')).unwrap_or(host)
}

impl Url {
    /// Parses a URL.
    pub fn parse(text: &str) -> Result<Self, AddressError> {
        let wrong = || AddressError(text.to_owned());
        let (scheme, rest) = text.split_once("://").ok_or_else(wrong)?;
        if rest.is_empty() {
            return Err(wrong());
        }
        let (secure, address) = match scheme {
            "http" | "https" => {
                let address = rest.trim_end_matches('/');
                let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
                if host.is_empty() || host.contains('/') || port.parse::<u16>().is_err() {
                    return Err(wrong());
                }
                (scheme == "https", SocketAddress::Tcp(format!("{}:{port}", plain_host(host))))
            }
            "unix" | "unixs" => (scheme == "unixs", SocketAddress::Unix(PathBuf::from(rest))),
            _ => return Err(wrong()),
        };
        Ok(Self { secure, address })
    }

    /// The host without its port, as certificates name it.
    pub fn host(&self) -> &str {
        match &self.address {
            SocketAddress::Tcp(address) => {
                let host = address.rsplit_once(':').map_or(&address[..], |(host, _)| host);
                host.trim_start_matches('[').trim_end_matches(']')
            }
            SocketAddress::Unix(path) => {
                let name = path.file_name().and_then(|name| name.to_str()).unwrap_or("localhost");
                name.rsplit_once(':').map_or(name, |(host, _)| host)
            }
        }
    }
}

/// The sockets to listen on; `http` and `https` URLs with the same address share one.
pub fn merge(urls: &[String]) -> Result<Vec<ListenAddress>, AddressError> {
    let mut shared: Vec<ListenAddress> = Vec::new();
    for text in urls {
        let Url { secure, address } = Url::parse(text)?;
        match shared.iter_mut().find(|known| known.address == address) {
            Some(known) => {
                known.plain |= !secure;
                known.secure |= secure;
            }
            None => shared.push(ListenAddress { address, plain: !secure, secure }),
        }
    }
    Ok(shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed_by_scheme() {
        let tcp = |text: &str| SocketAddress::Tcp(text.to_owned());
        let cases = [
            ("http://127.0.0.1:2379", false, tcp("127.0.0.1:2379"), "127.0.0.1"),
            ("https://[::1]:2379/", true, tcp("[::1]:2379"), "::1"),
            (
                "unix://localhost:20000",
                false,
                SocketAddress::Unix("localhost:20000".into()),
                "localhost",
            ),
            (
                "unixs:///run/etcd.sock",
                true,
                SocketAddress::Unix("/run/etcd.sock".into()),
                "etcd.sock",
            ),
        ];
        for (text, secure, address, host) in cases {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.secure, &url.address, url.host()), (secure, &address, host), "{text}");
        }
        for wrong in ["", "a:1", "http://", "http://a", "http://:1", "http://a:x", "ftp://a:1"] {
            assert!(Url::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn http_and_https_on_one_address_share_a_socket() {
        let urls = ["http://a:1", "https://b:1", "https://a:1"].map(str::to_owned);
        let shared = merge(&urls).unwrap();
        assert_eq!(shared.len(), 2);
        assert!(shared[0].plain && shared[0].secure);
        assert!(!shared[1].plain && shared[1].secure);
    }
}
