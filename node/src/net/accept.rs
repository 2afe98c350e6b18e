//! Accept loop of all listeners: connection limit, protocol detection and TLS handshake.
//!
//! Handshakes run concurrently, and a connection is closed if its first byte or its handshake does
//! not arrive in time. Near the process's limit of open files, new connections wait in the kernel's
//! queue until another one ends.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::tls::Tls;
use super::{Connection, Listener, Socket, sniff};
use crate::util::client_threads::Spawner;
use crate::util::{per_thread, turns};

/// Timeout for the first byte and the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Pause after a failed accept (too many open files), so that connections can close.
const PAUSE: Duration = Duration::from_millis(50);
/// Open files that are reserved for other purposes (etcd's number).
const RESERVED_FILES: u64 = 150;
/// Open files of the runtime of a thread.
const FILES_PER_THREAD: u64 = 4;
/// Connections that are allowed in any case.
const CONNECTIONS_MIN: u64 = 64;

/// Permits for open connections: the limit of open files, less the reserved ones.
pub fn connection_limit() -> Arc<Semaphore> {
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(1 << 16, |(soft, _)| soft);
    let reserved = RESERVED_FILES + FILES_PER_THREAD * (per_thread::count() as u64 - 1);
    let connections = files.saturating_sub(reserved).max(CONNECTIONS_MIN);
    let most = Semaphore::MAX_PERMITS as u64;
    Arc::new(Semaphore::new(connections.min(most) as usize))
}

/// Settings shared by the client listeners, or by the peer listeners.
#[derive(Clone)]
pub struct AcceptOptions {
    /// `client` or `peer`, for the log.
    pub side: &'static str,
    pub tls: Option<Arc<Tls>>,
    pub limit: Arc<Semaphore>,
    /// Without it, connections stay on the thread that accepts them.
    pub threads: Option<Spawner>,
}

/// Accepts connections until the runtime shuts down, and calls `serve` for each.
pub async fn run<F, Served>(listener: Listener, options: AcceptOptions, serve: F)
where
    F: Fn(Connection) -> Served + Clone + Send + 'static,
    Served: Future<Output = ()> + Send,
{
    let address = listener.shared.address.to_string();
    let (shared, accepting) = match listener.register() {
        Ok(registered) => registered,
        Err(error) => {
            tracing::error!(%error, %address, "cannot use the listener");
            return;
        }
    };
    let rules = Rules { plain: shared.plain, secure: shared.secure };
    // The semaphore is never closed.
    while let Ok(permit) = options.limit.clone().acquire_owned().await {
        let socket = match accepting.accept().await {
            Ok(socket) => socket,
            Err(error) => {
                tracing::warn!(%error, %address, "accepting a connection failed");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        let (own, serve, thread) = (options.clone(), serve.clone(), std::thread::current().id());
        let connection = Box::pin(async move {
            if let Some(connection) = establish(socket, rules, &own).await {
                serve(connection.holding(permit).following_its_task(thread)).await;
            }
        });
        match &options.threads {
            Some(threads) => threads.spawn(connection),
            None => drop(turns::spawn("connection", connection)),
        }
    }
}

#[derive(Clone, Copy)]
struct Rules {
    plain: bool,
    secure: bool,
}

/// Performs the handshake. `None` if the connection was refused, which is logged.
async fn establish(socket: Socket, rules: Rules, options: &AcceptOptions) -> Option<Connection> {
    let remote = socket.remote().map_or("unix".to_owned(), |address| address.to_string());
    match timeout(HANDSHAKE, handshake(socket, rules, options)).await {
        Ok(Ok(connection)) => return Some(connection),
        // The client sent nothing: a port probe, or a client that ended at once.
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Ok(Err(error)) => {
            tracing::warn!(remote_addr = %remote, %error, "rejected connection on {} endpoint", options.side);
        }
        Err(_) => {
            tracing::warn!(
                remote_addr = %remote,
                "rejected connection on {} endpoint: nothing complete in {HANDSHAKE:?}",
                options.side
            );
        }
    }
    None
}

async fn handshake(
    socket: Socket,
    rules: Rules,
    options: &AcceptOptions,
) -> io::Result<Connection> {
    let refused = |why: &str| Err(io::Error::new(io::ErrorKind::PermissionDenied, why.to_owned()));
    let is_tls = sniff::is_tls(&socket).await?;
    match (&options.tls, is_tls) {
        (_, false) if rules.plain => Ok(Connection::plain(socket)),
        (_, false) => {
            sniff::refuse(socket, "Client sent an HTTP request to an HTTPS server.").await;
            refused("the client speaks plain HTTP, this listener speaks TLS")
        }
        (Some(tls), true) if rules.secure => tls.accept(socket).await,
        (_, true) => {
            sniff::refuse(socket, "Client sent a TLS handshake to a plain HTTP server.").await;
            refused("the client speaks TLS, this listener speaks plain HTTP")
        }
    }
}
