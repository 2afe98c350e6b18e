//! Connections to all members, and their selection for requests.
//!
//! A task per endpoint maintains one connection and reconnects after a loss. Requests use the
//! available connections in turn. So a failed member is skipped as soon as its connection breaks,
//! and a request waits only if there is no connection at all.
//!
//! Invariant: the table contains exactly the endpoints that were last set.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::link::{Link, Pings, Windows};
use node::net::Dialer;
use node::util::task;

/// How long a request waits if there is no connection.
const CONNECTION_WAIT: Duration = Duration::from_secs(3);
const WINDOWS: Windows = Windows { connection: 64 << 20, stream: 8 << 20 };
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The connections to the members; clones share them.
#[derive(Clone)]
pub struct Upstream {
    shared: Arc<Shared>,
}

struct Shared {
    dialer: Dialer,
    pings: Pings,
    table: watch::Sender<Vec<Endpoint>>,
    keepers: Mutex<HashMap<String, AbortHandle>>,
    turn: AtomicUsize,
}

/// An endpoint and its connection.
#[derive(Clone)]
struct Endpoint {
    url: String,
    /// The connection, or why there is none.
    link: Result<Link, String>,
}

impl Upstream {
    /// Starts without endpoints.
    pub fn new(dialer: Dialer, pings: Pings) -> Self {
        let (table, turn) = (watch::Sender::new(Vec::new()), AtomicUsize::new(0));
        let keepers = Mutex::default();
        Self { shared: Arc::new(Shared { dialer, pings, table, keepers, turn }) }
    }

    /// Replaces the endpoints; true if they have changed. Running requests are not affected.
    pub fn set(&self, urls: &[String]) -> bool {
        let mut keepers = self.shared.keepers.lock();
        let gone: Vec<String> = keepers.keys().filter(|url| !urls.contains(url)).cloned().collect();
        for url in &gone {
            if let Some(keeper) = keepers.remove(url) {
                keeper.abort();
            }
        }
        let mut changed = !gone.is_empty();
        self.shared.table.send_modify(|table| {
            table.retain(|endpoint| urls.contains(&endpoint.url));
            for url in urls {
                if table.iter().all(|endpoint| endpoint.url != *url) {
                    let link = Err("not connected yet".to_owned());
                    table.push(Endpoint { url: url.clone(), link });
                }
            }
        });
        for url in urls {
            if !keepers.contains_key(url) {
                changed = true;
                let keeper = task::spawn(keep(self.shared.clone(), url.clone()));
                keepers.insert(url.clone(), keeper.abort_handle());
            }
        }
        changed
    }

    /// Number of endpoints.
    pub fn count(&self) -> usize {
        self.shared.table.borrow().len()
    }

    /// The URL of a connected endpoint, or of any if none is connected.
    pub fn endpoint(&self) -> Option<String> {
        let table = self.shared.table.borrow();
        let connected = table.iter().find(|endpoint| endpoint.link.is_ok());
        connected.or(table.first()).map(|endpoint| endpoint.url.clone())
    }

    /// The next available connection.
    pub async fn link(&self) -> Result<Link, Status> {
        let mut table = self.shared.table.subscribe();
        let found = timeout(CONNECTION_WAIT, async {
            loop {
                let link = self.shared.next(&table.borrow_and_update());
                if let Some(link) = link {
                    return link;
                }
                if table.changed().await.is_err() {
                    // The sender belongs to `self` and is never dropped before it.
                    std::future::pending::<()>().await;
                }
            }
        });
        found.await.map_err(|_| {
            let describe = |endpoint: &Endpoint| {
                let why = endpoint
                    .link
                    .as_ref()
                    .err()
                    .map_or("the connection was closed", |why| why.as_str());
                format!("{}: {why}", endpoint.url)
            };
            let descriptions: Vec<String> =
                self.shared.table.borrow().iter().map(describe).collect();
            let text = format!(
                "none of the proxy's endpoints can be reached ({})",
                descriptions.join("; ")
            );
            Status::unavailable(text)
        })
    }
}

impl Shared {
    fn next(&self, table: &[Endpoint]) -> Option<Link> {
        let open = |endpoint: &Endpoint| {
            endpoint.link.as_ref().ok().filter(|link| !link.is_closed()).cloned()
        };
        let mut links: Vec<Link> = table.iter().filter_map(open).collect();
        if links.is_empty() {
            return None;
        }
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % links.len();
        Some(links.swap_remove(turn))
    }

    /// Records the state of an endpoint; true if it was connected or disconnected, or if the error
    /// is a new one.
    fn update_link(&self, url: &str, link: Result<Link, String>) -> bool {
        let mut changed = false;
        self.table.send_modify(|table| {
            if let Some(endpoint) = table.iter_mut().find(|endpoint| endpoint.url == url) {
                changed = match (&endpoint.link, &link) {
                    (Err(before), Err(now)) => before != now,
                    (before, now) => before.is_ok() != now.is_ok(),
                };
                endpoint.link = link;
            }
        });
        changed
    }
}

/// Maintains the connection to one endpoint.
async fn keep(shared: Arc<Shared>, url: String) {
    let mut pause = PAUSE_FIRST;
    loop {
        match Link::open(&shared.dialer, &url, &shared.pings, WINDOWS).await {
            Ok((link, ended)) => {
                tracing::info!(endpoint = %url, "connected to endpoint");
                shared.update_link(&url, Ok(link));
                // The result does not matter: the connection has ended.
                let _ = ended.await;
                tracing::warn!(endpoint = %url, "the connection to an endpoint has ended");
                shared.update_link(&url, Err("the connection was closed".to_owned()));
                pause = PAUSE_FIRST;
            }
            Err(error) => {
                if shared.update_link(&url, Err(error.clone())) {
                    tracing::warn!(endpoint = %url, %error, "cannot connect to endpoint");
                }
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
        sleep(pause).await;
    }
}
