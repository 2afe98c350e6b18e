//! The TCP sockets of this network namespace, and their processes. Without Linux none is known.
//!
//! Invariant: a table or a row that cannot be read is left out.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use crate::{process_tree, procfs};

/// One end of a connection, or a listener.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Socket {
    /// The local port.
    pub port: u16,
    /// The port of the other end.
    pub peer_port: u16,
    /// Bytes that have arrived and were not read yet.
    pub unread: u32,
    /// 0 if no process owns it.
    pub inode: u64,
    state: u8,
}

impl Socket {
    /// Whether neither end has closed it.
    pub fn is_established(&self) -> bool {
        self.state == 0x01
    }

    /// Whether it accepts connections.
    pub fn is_listening(&self) -> bool {
        self.state == 0x0a
    }

    fn parse(row: &str) -> Option<Self> {
        let fields: Vec<&str> = row.split_whitespace().collect();
        let last_part = |at: usize| fields.get(at)?.rsplit(':').next();
        Some(Self {
            port: u16::from_str_radix(last_part(1)?, 16).ok()?,
            peer_port: u16::from_str_radix(last_part(2)?, 16).ok()?,
            state: u8::from_str_radix(last_part(3)?, 16).ok()?,
            unread: u32::from_str_radix(last_part(4)?, 16).ok()?,
            inode: fields.get(9)?.parse().ok()?,
        })
    }
}

/// Those of IPv4 and IPv6.
pub fn all() -> Vec<Socket> {
    let tables = ["net/tcp", "net/tcp6"].map(procfs::read);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(Socket::parse).collect()
}

/// The process that listens on a port, if this user may see it.
pub fn listener(port: u16) -> Option<u32> {
    let socket = all().into_iter().rfind(|socket| socket.is_listening() && socket.port == port)?;
    process_tree::all().into_iter().find(|pid| owns(*pid, socket.inode))
}

/// The process at `from` that has connected to `to`. Those in `likely` are searched first.
pub fn caller(from: SocketAddr, to: SocketAddr, likely: &[u32]) -> Option<u32> {
    let inode = inode(from, to)?;
    let is_owner = |pid: &u32| owns(*pid, inode);
    // A new client is usually a young process.
    let any = || process_tree::all().into_iter().rfind(is_owner);
    likely.iter().copied().find(is_owner).or_else(any)
}

fn inode(from: SocketAddr, to: SocketAddr) -> Option<u64> {
    #[cfg(target_os = "linux")]
    if crate::is_linux()
        && let Some(inode) = ask_kernel(from, to)
    {
        return Some(inode);
    }
    search_tables(from.port(), to.port())
}

/// The inode of the caller's socket, by sock_diag(7). Reading the tables takes a thousand times as long.
#[cfg(target_os = "linux")]
fn ask_kernel(from: SocketAddr, to: SocketAddr) -> Option<u64> {
    use std::io::{Read as _, Write as _};
    use std::net::IpAddr;

    use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const INODE_AT: usize = 84;
    let (IpAddr::V4(source), IpAddr::V4(target)) = (from.ip(), to.ip()) else { return None };
    let request = [
        // The header of netlink: length, type, the flag of a request, number and port.
        &72u32.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &1u16.to_ne_bytes(),
        &[0; 8],
        // IPv4, TCP, no extensions, all states.
        &[2, 6, 0, 0],
        &[0xff; 4],
        &from.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &source.octets(),
        &[0; 12],
        &target.octets(),
        &[0; 12],
        // Any interface, no cookie.
        &[0; 4],
        &[0xff; 8],
    ];
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let netlink =
        socket(AddressFamily::Netlink, SockType::Datagram, flags, SockProtocol::NetlinkSockDiag);
    let (mut netlink, mut answer) = (fs::File::from(netlink.ok()?), [0; 512]);
    netlink.write_all(&request.concat()).ok()?;
    let length = netlink.read(&mut answer).ok()?;
    // An error is a message of another type.
    if answer[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return None;
    }
    Some(u32::from_ne_bytes(*answer.get(INODE_AT..length)?.first_chunk()?).into())
}

/// The same for IPv6, and for kernels without sock_diag.
fn search_tables(from: u16, to: u16) -> Option<u64> {
    let sockets = all().into_iter().filter(|socket| (socket.port, socket.peer_port) == (from, to));
    sockets.map(|socket| socket.inode).find(|inode| *inode != 0)
}

fn owns(pid: u32, inode: u64) -> bool {
    let Some(directory) = procfs::path(&format!("{pid}/fd")) else { return false };
    let socket = format!("socket:[{inode}]");
    let mut files = fs::read_dir(directory).into_iter().flatten().flatten();
    files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == Path::new(&socket)))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_kernel_and_the_tables_name_the_same_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let stream = TcpStream::connect(to).unwrap();
        let from = stream.local_addr().unwrap();
        assert_eq!(inode(from, to).unwrap(), search_tables(from.port(), to.port()).unwrap());
    }
}
