//! Listening TCP and Unix sockets.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use socket2::{Domain, Type};
use tokio::net::{TcpListener, UnixListener};

use super::address::{AddressError, ListenAddress, SocketAddress, merge};
use super::connection::Socket;

/// Connections that may wait in the kernel to be accepted.
const BACKLOG: i32 = 1024;
/// The kernel would queue megabytes for a slow network, and a watch event would wait behind them.
const UNSENT_BYTES_MAX: u32 = 256 << 10;

/// The flags `--socket-reuse-port` and `--socket-reuse-address`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketOptions {
    pub reuse_port: bool,
    pub reuse_address: bool,
}

/// Why a listener cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("cannot listen on {address}: {source}; stop what uses it or choose another address")]
    Bind { address: String, source: io::Error },
}

/// A listening socket that is not yet registered with a runtime.
#[derive(Debug)]
pub struct Listener {
    pub shared: ListenAddress,
    open: Open,
}

#[derive(Debug)]
enum Open {
    Tcp(std::net::TcpListener),
    Unix(std::os::unix::net::UnixListener, SocketFile),
}

/// The file of a Unix socket; deleted on drop.
#[derive(Debug)]
pub struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// A listening socket that is registered with a runtime.
pub enum Accepting {
    Tcp(TcpListener),
    Unix(UnixListener, SocketFile),
}

/// Opens one socket for each address in `urls`.
pub fn bind(urls: &[String], options: SocketOptions) -> Result<Vec<Listener>, ListenError> {
    let mut listeners = Vec::new();
    for shared in merge(urls)? {
        let failed = |source| ListenError::Bind { address: shared.address.to_string(), source };
        let open = match &shared.address {
            SocketAddress::Tcp(address) => Open::Tcp(bind_tcp(address, options).map_err(failed)?),
            SocketAddress::Unix(path) => {
                let listener = bind_unix(path).map_err(failed)?;
                Open::Unix(listener, SocketFile(path.clone()))
            }
        };
        listeners.push(Listener { shared, open });
    }
    Ok(listeners)
}

/// Binds the first address of the host name that can be bound.
fn bind_tcp(address: &str, options: SocketOptions) -> io::Result<std::net::TcpListener> {
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for address in address.to_socket_addrs()? {
        match bind_address(address, options) {
            Ok(listener) => return Ok(listener),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn bind_address(address: SocketAddr, options: SocketOptions) -> io::Result<std::net::TcpListener> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    // Always set, as in Go, so that a restart does not have to wait for old connections to time
    // out. The flag --socket-reuse-address therefore changes nothing.
    socket.set_reuse_address(true)?;
    if options.reuse_port {
        socket.set_reuse_port(true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(std::net::TcpListener::from(socket))
}

/// Removes the socket file of a process that was killed; a file with a live listener is kept.
fn bind_unix(path: &Path) -> io::Result<std::os::unix::net::UnixListener> {
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(io::Error::from(io::ErrorKind::AddrInUse));
    }
    let left_behind = std::fs::symlink_metadata(path).is_ok_and(|meta| {
        use std::os::unix::fs::FileTypeExt as _;
        meta.file_type().is_socket()
    });
    if left_behind {
        std::fs::remove_file(path)?;
    }
    let listener = std::os::unix::net::UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

impl Listener {
    /// Registers the socket with the current runtime.
    pub fn register(self) -> io::Result<(ListenAddress, Accepting)> {
        let accepting = match self.open {
            Open::Tcp(listener) => Accepting::Tcp(TcpListener::from_std(listener)?),
            Open::Unix(listener, file) => Accepting::Unix(UnixListener::from_std(listener)?, file),
        };
        Ok((self.shared, accepting))
    }
}

impl Accepting {
    /// Waits for the next connection.
    pub async fn accept(&self) -> io::Result<Socket> {
        match self {
            Accepting::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                let _ = stream.set_nodelay(true);
                os::socket::limit_unsent(&stream, UNSENT_BYTES_MAX);
                Ok(Socket::Tcp(stream))
            }
            Accepting::Unix(listener, _) => {
                let (stream, _) = listener.accept().await?;
                Ok(Socket::Unix(stream))
            }
        }
    }
}
