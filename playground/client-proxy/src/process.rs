//! Finds the process behind a connection, in `/proc`, and the name that it has as a client.
//!
//! Invariant: of a process only the name and the variable [`CLIENT_VARIABLE`] are kept. Its arguments
//! and other variables may hold passwords.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::{fs, path::Path};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

use playground::client_proxies::CLIENT_VARIABLE;
use playground::process_tree;

/// Programs whose first argument without a dash is the real program.
const INTERPRETERS: [&str; 6] = ["python", "node", "ruby", "perl", "php", "lua"];

/// Who has opened a connection.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub pid: Option<u32>,
    pub program: Option<String>,
    /// The variable, or else the program, or else the address.
    pub name: String,
    /// Whether other processes with this name are the same client.
    pub shares_name: bool,
}

/// The caller at `from` that has connected to `to`. The processes in `likely` are searched
/// first.
pub fn caller(from: SocketAddr, to: SocketAddr, likely: &[u32]) -> Caller {
    let inode = ask_kernel(from, to).or_else(|| search_tables(from.port(), to.port()));
    let Some(pid) = inode.and_then(|inode| owner(&format!("socket:[{inode}]"), likely)) else {
        return Caller { name: from.ip().to_string(), shares_name: true, ..Caller::default() };
    };
    let program = program(pid);
    // A program that sets its title overwrites its variables, and one may start another without any.
    let mut ancestors = std::iter::successors(Some(pid), |pid| process_tree::parent(*pid));
    let chosen = ancestors.find_map(chosen_name);
    let shares_name = chosen.is_some();
    let name = chosen.or(program.clone()).unwrap_or_else(|| pid.to_string());
    Caller { pid: Some(pid), program, name, shares_name }
}

/// The inode of the caller's socket, by sock_diag(7). Reading the tables takes a thousand times as long.
fn ask_kernel(from: SocketAddr, to: SocketAddr) -> Option<u32> {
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
    // An error is a message of another type.
    netlink.read(&mut answer).ok().filter(|_| answer[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes())?;
    Some(u32::from_ne_bytes(*answer[INODE_AT..].first_chunk()?))
}

/// The same for IPv6, and for kernels without sock_diag.
fn search_tables(from: u16, to: u16) -> Option<u32> {
    let mut all = playground::tcp_table::all().into_iter();
    all.find(|it| (it.port, it.peer_port) == (from, to) && it.inode != 0)?.inode.try_into().ok()
}

fn owner(socket: &str, likely: &[u32]) -> Option<u32> {
    let owns = |pid: &u32| {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|it| it == Path::new(socket)))
    };
    // A new client is usually a young process.
    let any = || process_tree::all().into_iter().rev().find(owns);
    likely.iter().copied().find(owns).or_else(any)
}

fn chosen_name(pid: u32) -> Option<String> {
    let (variables, start) =
        (fs::read(format!("/proc/{pid}/environ")).ok()?, format!("{CLIENT_VARIABLE}="));
    let name =
        variables.split(|byte| *byte == 0).find_map(|it| it.strip_prefix(start.as_bytes()))?;
    (!name.is_empty()).then(|| String::from_utf8_lossy(name).into_owned())
}

fn program(pid: u32) -> Option<String> {
    let name = fs::read(format!("/proc/{pid}/comm")).ok()?;
    let name = text::printable(String::from_utf8_lossy(&name).trim());
    if !INTERPRETERS.iter().any(|it| name.starts_with(it)) {
        return Some(name);
    }
    let words =
        String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/cmdline")).ok()?).into_owned();
    let script = words.split('\0').skip(1).find(|word| !word.starts_with('-'));
    // Only the name of a file is shown, never a program that was given as an argument.
    let script = script.filter(|it| Path::new(&format!("/proc/{pid}/cwd")).join(it).is_file());
    let script = script.and_then(|it| Path::new(it).file_stem()?.to_str());
    Some(script.map_or(name, text::printable))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_process_of_a_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let stream = TcpStream::connect(to).unwrap();
        let from = stream.local_addr().unwrap();
        assert_eq!(caller(from, to, &[]).pid, Some(std::process::id()));
        let inode = search_tables(from.port(), to.port()).unwrap();
        assert!(ask_kernel(from, to).is_none_or(|asked| asked == inode));
        let unknown = caller(from, "127.0.0.1:1".parse().unwrap(), &[]);
        assert_eq!((unknown.pid, unknown.name.as_str()), (None, "127.0.0.1"));
    }
}
