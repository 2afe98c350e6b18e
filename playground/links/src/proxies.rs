//! The proxies of all nodes and the faults of all links between them.
//!
//! [`LinkProxies`] has its own thread and runtime, so that the supervisor's work never delays messages
//! between members. A change of a fault takes effect at once, also on open connections.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    net::{Ipv4Addr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::{Mutex, RwLock};
use protocol::{LinkFault, LinkView};
use tokio::{
    runtime::{self, Handle},
    sync::{Semaphore, oneshot, watch},
    task::JoinHandle,
};

use super::{
    clients::ClientLinks,
    connection,
    link_stream::{Bucket, LinkSetting},
};

/// Connections that a node may have through its proxy. It needs a few for each other member; more
/// accumulate while links are cut.
const CONNECTIONS_MAX: usize = 512;
/// How often rates are measured.
const MEASURE: Duration = Duration::from_secs(1);

/// One directed link.
#[derive(Debug, Default)]
pub(super) struct Link {
    pub setting: watch::Sender<LinkSetting>,
    pub bucket: Mutex<Bucket>,
    pub bytes: AtomicU64,
    pub connections: AtomicU64,
    measured: AtomicU64,
    rate: AtomicU64,
}

#[derive(Debug)]
struct ProxiedNode {
    peer_port: u16,
    proxy_port: u16,
    /// Closes the listener and every connection of this node when dropped.
    _closed: oneshot::Sender<()>,
}

#[derive(Debug)]
pub(super) struct Shared {
    started: Instant,
    nodes: RwLock<BTreeMap<String, ProxiedNode>>,
    links: RwLock<HashMap<(String, String), Arc<Link>>>,
}

impl Shared {
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Converts a time to the runtime's clock.
    pub fn instant(&self, at: Duration) -> tokio::time::Instant {
        (self.started + at).into()
    }

    pub fn link(&self, from: &str, to: &str) -> Arc<Link> {
        let key = (from.to_owned(), to.to_owned());
        if let Some(link) = self.links.read().get(&key) {
            return Arc::clone(link);
        }
        Arc::clone(self.links.write().entry(key).or_default())
    }

    /// The node with this peer port.
    pub fn node_at(&self, peer_port: u16) -> Option<String> {
        let nodes = self.nodes.read();
        let node = nodes.iter().find(|(_, node)| node.peer_port == peer_port);
        node.map(|(name, _)| name.clone())
    }
}

/// The proxies of a cluster.
#[derive(Debug)]
pub struct LinkProxies {
    shared: Arc<Shared>,
    runtime: Handle,
    /// Ends the thread with all proxies when dropped.
    _end: oneshot::Sender<()>,
}

impl LinkProxies {
    /// Starts the thread.
    pub fn start() -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel::<()>();
        let shared = Arc::new(Shared {
            started: Instant::now(),
            nodes: RwLock::default(),
            links: RwLock::default(),
        });
        handle.spawn(measure(Arc::clone(&shared)));
        std::thread::Builder::new().name("links".to_owned()).spawn(move || {
            // The sender is used for nothing but its end.
            let _ = runtime.block_on(ended);
        })?;
        Ok(Self { shared, runtime: handle, _end: end })
    }

    /// Opens the proxy of a node on a loopback port, and lets other nodes reach this one. A node that
    /// has a proxy already keeps it.
    pub fn open(&self, node: &str, peer_port: u16, proxy_port: u16) -> io::Result<()> {
        if self.shared.nodes.read().contains_key(node) {
            return Ok(());
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, proxy_port))?;
        listener.set_nonblocking(true)?;
        let proxy_port = listener.local_addr()?.port();
        let (closed, closing) = oneshot::channel();
        let entry = ProxiedNode { peer_port, proxy_port, _closed: closed };
        self.shared.nodes.write().insert(node.to_owned(), entry);
        let _entered = self.runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        self.serve(node, listener, closing);
        Ok(())
    }

    fn serve(
        &self,
        node: &str,
        listener: tokio::net::TcpListener,
        closing: oneshot::Receiver<()>,
    ) -> JoinHandle<()> {
        let (shared, node) = (Arc::clone(&self.shared), node.to_owned());
        self.runtime.spawn(async move {
            tokio::select! {
                () = accept(shared, node, listener) => {}
                // The sender was dropped.
                _ = closing => {}
            }
        })
    }

    /// Closes the proxy of a node and forgets its links.
    pub fn close(&self, node: &str) {
        self.shared.nodes.write().remove(node);
        self.shared.links.write().retain(|(from, to), _| from != node && to != node);
    }

    /// The port of a node's proxy, if it has one.
    pub fn proxy_port(&self, node: &str) -> Option<u16> {
        self.shared.nodes.read().get(node).map(|node| node.proxy_port)
    }

    /// Sets the fault of links.
    pub fn set<'a>(&self, links: impl IntoIterator<Item = (&'a str, &'a str)>, fault: LinkFault) {
        let now = self.shared.now();
        for (from, to) in links {
            self.shared.link(from, to).setting.send_if_modified(|setting| {
                let before = *setting;
                *setting = before.with(fault, now);
                *setting != before
            });
        }
    }

    /// Removes all faults and returns the links that had one.
    pub fn heal(&self) -> Vec<(String, String)> {
        let mut faulty: Vec<(String, String)> = {
            let links = self.shared.links.read();
            let faulty = links.iter().filter(|(_, it)| it.setting.borrow().fault != LinkFault::Ok);
            faulty.map(|(pair, _)| pair.clone()).collect()
        };
        faulty.sort();
        self.set(faulty.iter().map(|(from, to)| (&**from, &**to)), LinkFault::Ok);
        faulty
    }

    /// All directed links between nodes that have a proxy.
    pub fn views(&self) -> Vec<LinkView> {
        let nodes = self.shared.nodes.read();
        let pairs = nodes.keys().flat_map(|from| nodes.keys().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).map(|(from, to)| self.view(from, to)).collect()
    }

    /// The directed links between these clients and the nodes.
    pub fn client_views(&self, clients: &[String]) -> Vec<LinkView> {
        let nodes = self.shared.nodes.read();
        let pairs = clients.iter().flat_map(|client| nodes.keys().map(move |node| (client, node)));
        pairs
            .flat_map(|(client, node)| [self.view(client, node), self.view(node, client)])
            .collect()
    }

    fn view(&self, from: &str, to: &str) -> LinkView {
        let link = self.shared.link(from, to);
        let fault = link.setting.borrow().fault;
        LinkView {
            from: from.to_owned(),
            to: to.to_owned(),
            fault,
            bytes_per_second: link.rate.load(Relaxed),
            connections: link.connections.load(Relaxed),
        }
    }

    /// The links for the proxies of the client ports.
    pub fn for_clients(&self) -> ClientLinks {
        ClientLinks(Arc::clone(&self.shared))
    }

    /// Whether any link has a fault.
    pub fn has_faults(&self) -> bool {
        let links = self.shared.links.read();
        links.values().any(|link| link.setting.borrow().fault != LinkFault::Ok)
    }

    /// Whether data from one node to the other has ever passed its proxy. If both serve and none has,
    /// they do not use the proxies, and faults would have no effect.
    pub fn has_seen(&self, from: &str, to: &str) -> bool {
        self.shared.link(from, to).bytes.load(Relaxed) > 0
    }
}

async fn accept(shared: Arc<Shared>, node: String, listener: tokio::net::TcpListener) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // Dropped with all its connections when the node is closed.
    let mut open = tokio::task::JoinSet::new();
    loop {
        // The semaphore is never closed.
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        while open.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, _)) => {
                let (shared, node) = (Arc::clone(&shared), node.clone());
                open.spawn(async move {
                    if let Err(error) = connection::serve(&shared, &node, stream).await {
                        tracing::debug!(%node, %error, "a connection between nodes ended");
                    }
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!(%node, %error, "a proxy could not accept a connection");
                // Probably out of file descriptors: avoid a busy loop.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn measure(shared: Arc<Shared>) {
    let mut before = shared.now();
    loop {
        tokio::time::sleep(MEASURE).await;
        let now = shared.now();
        let passed = (now - before).as_millis().max(1);
        before = now;
        // Clients come and go. A link without a connection and a fault has nothing to remember.
        let nodes: Vec<String> = shared.nodes.read().keys().cloned().collect();
        shared.links.write().retain(|(from, to), link| {
            let is_used =
                Arc::strong_count(link) > 1 || link.setting.borrow().fault != LinkFault::Ok;
            is_used || (nodes.contains(from) && nodes.contains(to))
        });
        for link in shared.links.read().values() {
            let bytes = link.bytes.load(Relaxed);
            let more = bytes - link.measured.swap(bytes, Relaxed);
            let rate = u128::from(more) * 1000 / passed;
            link.rate.store(u64::try_from(rate).unwrap_or(u64::MAX), Relaxed);
        }
    }
}

#[cfg(test)]
#[path = "proxies_tests.rs"]
mod tests;
