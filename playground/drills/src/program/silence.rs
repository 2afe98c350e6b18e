//! Observes the bytes that pile up in the sockets of the proxies, where a connection passes nothing.
//!
//! Invariant: only connections to the client ports of the drill's cluster are reported.

use std::collections::BTreeMap;

use playground::{spec::ClusterSpec, tcp_table};

use super::judge::record::UnreadBytes;
use super::{Objection, Shell};

fn unread(ports: &[u16]) -> BTreeMap<(u16, u16), u32> {
    let open =
        tcp_table::all().into_iter().filter(|it| it.is_established() && ports.contains(&it.port));
    open.map(|it| ((it.port, it.peer_port), it.unread)).collect()
}

pub fn unread_at_proxies(shell: &Shell) -> Result<UnreadBytes, Objection> {
    let urls = ClusterSpec::load(&shell.home.cluster(&shell.cluster).spec())?.endpoints();
    let ports: Vec<u16> =
        urls.iter().filter_map(|url| url.rsplit(':').next()?.parse().ok()).collect();
    Ok(unread(&ports).into_iter().collect())
}
