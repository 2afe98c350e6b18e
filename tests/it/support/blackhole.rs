//! A TCP proxy that can drop all bytes, like a firewall: connections are accepted and stay open,
//! but no data arrives.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;

use super::ports::{self, Port};

/// A proxy of one port. Dropping it closes its connections.
pub struct Blackhole {
    port: Port,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    drops: AtomicBool,
    ended: AtomicBool,
    /// Open connections that began while bytes were dropped.
    begun_in_vain: AtomicUsize,
    sockets: Mutex<Vec<TcpStream>>,
}

impl Blackhole {
    /// Starts a proxy of this loopback port.
    pub fn start(target: u16) -> Blackhole {
        let port = ports::reserve();
        let listener = TcpListener::bind(("127.0.0.1", port.number)).expect("a reserved port");
        let shared = Arc::<Shared>::default();
        let accepting = shared.clone();
        thread::spawn(move || {
            for client in listener.incoming() {
                if accepting.ended.load(SeqCst) {
                    return;
                }
                // Without a server, the client's connection is closed.
                if let (Ok(client), Ok(server)) =
                    (client, TcpStream::connect(("127.0.0.1", target)))
                {
                    accepting.join(client, server);
                }
            }
        });
        Blackhole { port, shared }
    }

    pub fn port(&self) -> u16 {
        self.port.number
    }

    /// Starts or stops to drop all bytes in both directions.
    pub fn drop_bytes(&self, drops: bool) {
        self.shared.drops.store(drops, SeqCst);
    }

    /// Number of open connections that began while bytes were dropped.
    pub fn begun_in_vain(&self) -> usize {
        self.shared.begun_in_vain.load(SeqCst)
    }
}

impl Shared {
    fn join(self: &Arc<Self>, client: TcpStream, server: TcpStream) {
        let in_vain = usize::from(self.drops.load(SeqCst));
        self.begun_in_vain.fetch_add(in_vain, SeqCst);
        let copy = |socket: &TcpStream| socket.try_clone().expect("a second handle");
        self.sockets.lock().expect("a lock without a panic").extend([copy(&client), copy(&server)]);
        let (from_client, to_client) = (copy(&client), client);
        let (from_server, to_server) = (copy(&server), server);
        let (one, other) = (self.clone(), self.clone());
        thread::spawn(move || {
            one.pass(from_client, to_server);
            one.begun_in_vain.fetch_sub(in_vain, SeqCst);
        });
        thread::spawn(move || other.pass(from_server, to_client));
    }

    /// One direction of a connection. When it ends, the other direction ends as well.
    fn pass(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if !self.drops.load(SeqCst) && to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
    }
}

impl Drop for Blackhole {
    fn drop(&mut self) {
        self.shared.ended.store(true, SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(("127.0.0.1", self.port.number));
        for socket in self.shared.sockets.lock().expect("a lock without a panic").drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}
