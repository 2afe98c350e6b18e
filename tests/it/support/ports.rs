//! Reserves loopback ports.
//!
//! A port is reserved by a locked file with its number, so tests that run at the same time never
//! choose the same one, also in other checkouts. Binding it once detects other programs. The range
//! lies below the ephemeral ports, so no outgoing connection occupies a port while its node is
//! down.

use std::fs::File;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// Above the blocks that the launchers of concurrent tests choose.
const FIRST: u16 = 27_000;
const COUNT: u16 = 5_000;

/// A port that is reserved until this is dropped.
#[derive(Debug)]
pub struct Port {
    pub number: u16,
    _lock: File,
}

/// Reserves a port.
pub fn reserve() -> Port {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    reserve_among(&NEXT, FIRST, COUNT, 1)
}

/// Reserves a block for a launcher, below those that launchers choose. While a cluster is stopped,
/// the launcher of another test would find its ports free, and take them.
pub fn reserve_block() -> Port {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    reserve_among(&NEXT, 13_000, 100, playground::ports::BLOCK)
}

fn reserve_among(next: &AtomicU16, first: u16, count: u16, step: u16) -> Port {
    // Each process starts at another number only to save attempts; the lock decides.
    let start = (std::process::id() % u32::from(count)) as u16;
    let directory = std::env::temp_dir().join("etcd-tui-test-ports");
    std::fs::create_dir_all(&directory).expect("a directory for port locks");
    for _ in 0..count {
        let offset = next.fetch_add(1, Ordering::Relaxed) % count;
        let number = first + (start + offset) % count * step;
        let Ok(lock) = File::create(directory.join(number.to_string())) else { continue };
        if lock.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", number)).is_ok() {
            return Port { number, _lock: lock };
        }
    }
    panic!("no free port from {first} to {}", first + count * step);
}
