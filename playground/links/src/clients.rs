//! The links between clients and nodes. They have the faults of links between nodes.
//!
//! The proxy of a client port accepts the connection and names its client. It then reads and writes
//! a stream in memory, and this module carries the bytes between the two.

use std::sync::{Arc, atomic::Ordering::Relaxed};
use std::{io, pin::Pin};

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};

use super::connection::{BUFFER, Counted, Pair, Pump};
use super::link_stream::{Admission, admit};
use super::proxies::Shared;

/// Connections that may wait on a frozen link. Further ones are closed.
const WAITING_MAX: u64 = 128;

/// Carries the bytes of one connection until it ends. An error means that it must be reset.
pub type Carrying = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The links of all clients; clones share them.
#[derive(Clone, Debug)]
pub struct ClientLinks(pub(super) Arc<Shared>);

impl ClientLinks {
    /// Puts the links between a client and a node into a connection. Returns the node's end.
    pub fn carry(
        &self,
        client: &str,
        node: &str,
        near: impl AsyncRead + AsyncWrite + Send + 'static,
    ) -> (DuplexStream, Carrying) {
        let shared = self.0.clone();
        let links = Pair { ahead: shared.link(client, node), back: shared.link(node, client) };
        let (far, end) = tokio::io::duplex(BUFFER);
        let carrying = async move {
            let resets = links.resets();
            let admission =
                admit(&links.ahead.setting.borrow(), &links.back.setting.borrow(), shared.now());
            let is_crowded = links.ahead.connections.load(Relaxed) >= WAITING_MAX;
            if admission == Admission::Refuse || (admission != Admission::Go && is_crowded) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let _counted = Counted::new(&links);
            let mut ahead = Pump::new(&shared, &links.ahead, &links.back);
            let mut back = Pump::new(&shared, &links.back, &links.ahead);
            let ((near_read, near_write), (far_read, far_write)) =
                (tokio::io::split(near), tokio::io::split(far));
            tokio::select! {
                ended = async {
                    tokio::try_join!(ahead.run(near_read, far_write, |_| false), back.run(far_read, near_write, |_| false))
                } => ended.map(drop),
                () = links.reset_after(resets) => Err(io::ErrorKind::ConnectionReset.into()),
            }
        };
        (end, Box::pin(carrying))
    }
}
