//! Options and addresses of sockets that only Linux has.
//!
//! Invariant: a connection works without any of the options.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::SocketAddr;

use crate::{NeedsLinux, procfs};

/// Limits the bytes that the kernel queues for a TCP connection before it sends them.
pub fn limit_unsent(stream: &impl AsFd, bytes: u32) {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes);
    }
}

/// The address of a Unix socket that has no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    Err(NeedsLinux { feature: "an abstract socket" }.into())
}

/// The lowest port that the kernel gives to outgoing connections.
pub fn first_ephemeral_port() -> Option<u16> {
    procfs::read("sys/net/ipv4/ip_local_port_range")?.split_whitespace().next()?.parse().ok()
}
