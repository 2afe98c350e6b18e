//! Chooses the loopback ports of a cluster.
//!
//! A cluster keeps its block of ports for life. The block is below the ephemeral range, from which
//! the kernel takes ports for outgoing connections: a port in that range could be in use when a
//! killed node is started again. Blocks of stopped clusters count as taken.
//!
//! The ports stay bound while the plan is made, so that two launchers cannot choose the same.

use std::{
    io,
    net::{Ipv4Addr, TcpListener},
};

use crate::{
    PlaygroundError,
    spec::{NODES_MAX, PORTS_PER_NODE, SECOND_PORT},
};

/// The first block. It is not 2379, where another etcd may run: commands would reach the wrong
/// cluster.
pub const BASE_DEFAULT: u16 = 23790;
/// Distance between blocks, enough for [`NODES_MAX`] nodes.
pub const BLOCK: u16 = 100;

const EPHEMERAL_FALLBACK: u16 = 32768;
const LOWEST: u16 = 10_240;

/// A block of ports that stay bound until this value is dropped.
#[derive(Debug)]
pub struct ReservedPorts {
    /// First port of the block.
    pub base: u16,
    _listeners: Vec<TcpListener>,
}

/// Chooses and binds a block for `count` nodes. `asked` is the base port that the user requested;
/// `taken` are the base ports and names of other clusters.
pub fn hold(
    asked: Option<u16>,
    count: usize,
    taken: &[(u16, String)],
) -> Result<ReservedPorts, PlaygroundError> {
    if let Some(base) = asked {
        return hold_requested(base, count, taken);
    }
    for base in candidates(ephemeral_floor()) {
        if taken.iter().any(|(other, _)| overlaps(base, *other)) {
            continue;
        }
        if let Ok(held) = bind_block(base, count) {
            return Ok(held);
        }
    }
    Err(PlaygroundError::Refused(
        "no block of free ports was found: choose one with --base-port, or delete a cluster that is no \
         longer needed"
            .to_owned(),
    ))
}

fn hold_requested(
    base: u16,
    count: usize,
    taken: &[(u16, String)],
) -> Result<ReservedPorts, PlaygroundError> {
    let span = (NODES_MAX as u16) * PORTS_PER_NODE;
    if base < 1024 || base > u16::MAX - span {
        return Err(PlaygroundError::Usage(format!(
            "--base-port {base} is out of range: a cluster takes {span} ports between 1024 and \
             65535, {BASE_DEFAULT} is the default"
        )));
    }
    if let Some((_, name)) = taken.iter().find(|(other, _)| overlaps(base, *other)) {
        return Err(PlaygroundError::Refused(format!(
            "--base-port {base} overlaps the ports of cluster {name}: leave --base-port out, or \
             choose one at least {BLOCK} away"
        )));
    }
    bind_block(base, count).map_err(|(port, error)| {
        let why = match error.kind() {
            io::ErrorKind::AddrInUse => held_by(port),
            _ => format!("port {port} cannot be used: {error}"),
        };
        PlaygroundError::Refused(format!("{why}: leave --base-port out, or choose another"))
    })
}

/// On BSD, binding the loopback address succeeds beside a listener on all addresses, and takes its traffic.
fn bind(port: u16) -> io::Result<TcpListener> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    if !os::is_linux()
        && std::net::TcpStream::connect_timeout(&address, std::time::Duration::from_secs(1)).is_ok()
    {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    TcpListener::bind(address)
}

/// Why a port of an existing plan cannot be used now; `None` if it can.
pub fn busy(port: u16) -> Option<String> {
    match bind(port) {
        Ok(_) => None,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Some(format!(
            "{}; stop that process, the ports of a cluster never change",
            held_by(port)
        )),
        Err(error) => Some(format!("port {port} cannot be used: {error}")),
    }
}

/// Whether two blocks share ports.
fn overlaps(left: u16, right: u16) -> bool {
    left.abs_diff(right) < BLOCK
}

/// Base ports to try: upwards from the default to the ephemeral range, then downwards.
fn candidates(floor: u16) -> impl Iterator<Item = u16> {
    let up = (BASE_DEFAULT..).step_by(BLOCK as usize);
    let up = up.take_while(move |base| base.checked_add(BLOCK).is_some_and(|end| end <= floor));
    let down = (LOWEST..BASE_DEFAULT).rev().step_by(BLOCK as usize).map(|base| base - base % 10);
    up.chain(down.filter(move |base| base + BLOCK <= floor))
}

fn ephemeral_floor() -> u16 {
    let floor = os::socket::first_ephemeral_port();
    // On some machines nearly all ports are ephemeral. Then any port will do.
    floor.filter(|floor| *floor >= LOWEST + BLOCK).unwrap_or(EPHEMERAL_FALLBACK)
}

/// Binds the ports that `count` nodes use; the error names the port that cannot be bound.
fn bind_block(base: u16, count: usize) -> Result<ReservedPorts, (u16, io::Error)> {
    let mut listeners = Vec::new();
    for slot in 0..count as u16 {
        let client = base + slot * PORTS_PER_NODE;
        for port in [client, client + 1, client + SECOND_PORT, client + 3] {
            let bound = bind(port);
            listeners.push(bound.map_err(|error| (port, error))?);
        }
    }
    Ok(ReservedPorts { base, _listeners: listeners })
}

/// Names the process that listens on a port, if this user may see it.
fn held_by(port: u16) -> String {
    match holder(port) {
        Some((pid, program)) => format!("port {port} is held by pid {pid} ({program})"),
        None => format!("port {port} is held by another process"),
    }
}

fn holder(port: u16) -> Option<(u32, String)> {
    let pid = os::tcp_table::listener(port)?;
    let program = os::process::program(pid).unwrap_or_else(|| "?".into());
    Some((pid, program.display().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_holders_never_share_a_block() {
        let one = hold(None, 3, &[]).unwrap();
        let two = hold(None, 3, &[]).unwrap();
        assert!(!overlaps(one.base, two.base), "{} {}", one.base, two.base);
    }

    #[test]
    fn blocks_of_stopped_clusters_are_left_alone() {
        let first = hold(None, 1, &[]).unwrap().base;
        let next = hold(None, 1, &[(first, "other".into())]).unwrap().base;
        assert!(!overlaps(first, next));
        let error = hold(Some(first + 20), 1, &[(first, "other".into())]).unwrap_err();
        assert!(error.to_string().contains("ports of cluster other"), "{error}");
    }

    #[test]
    fn a_busy_port_names_its_holder() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let why = busy(port).unwrap();
        assert!(why.contains(&format!("pid {}", std::process::id())), "{why}");
        drop(listener);
        assert_eq!(busy(port), None);
    }

    #[test]
    fn a_requested_port_is_used_or_refused_but_never_replaced() {
        let free = hold(None, 1, &[]).unwrap();
        let base = free.base;
        let error = hold(Some(base), 1, &[]).unwrap_err();
        assert!(error.to_string().contains(&format!("port {base} is held by pid")), "{error}");
        assert!(!error.is_usage());
        let mut bases = (12_000..15_000).step_by(500);
        let (asked, held) = bases
            .find_map(|asked| Some((asked, hold(Some(asked), 1, &[]).ok()?)))
            .expect("some block is free");
        assert_eq!(held.base, asked);
        for wrong in [0, 80, 65_500] {
            assert!(hold(Some(wrong), 1, &[]).unwrap_err().is_usage(), "{wrong}");
        }
    }

    #[test]
    fn candidates_stay_below_the_ephemeral_range() {
        for floor in [10_400, 23_790, 23_890, 32_768, 60_000] {
            let bases: Vec<u16> = candidates(floor).collect();
            assert!(!bases.is_empty(), "{floor}");
            assert!(bases.iter().all(|base| base + BLOCK <= floor), "{floor}");
        }
        assert_eq!(candidates(32_768).next(), Some(BASE_DEFAULT));
    }
}
