//! What the TCP connections of a member have carried between two outputs of `ss -tin`. Pure.
//!
//! Invariant: only differences count. The kernel keeps the old round-trip time of a quiet socket, and
//! forgets a closed one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use text::order::Order as _;

/// The kernel smooths the round-trip time, so fewer segments leave it near its old value.
const SEGMENTS_MIN: u64 = 3;
/// A segment that was sent this often again has waited for more than a second.
const STUCK_FROM_BACKOFF: u64 = 2;
/// The clients that are kept, by each of bytes read, bytes written, segments and connections.
const CLIENTS_MAX: usize = 4;

/// All connections between a member and one address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    pub address: String,
    pub connections: u64,
    /// By the member, in bytes.
    pub sent: u64,
    pub received: u64,
    /// Those with data.
    pub segments_sent: u64,
    pub segments_received: u64,
    pub segments_resent: u64,
    /// Of the connection that has sent most.
    pub round_trip_us: Option<u64>,
    /// Connections whose data is not acknowledged, however often it is sent.
    pub stuck: u64,
    /// Those of them that wait for a segment of the full size.
    pub stuck_on_large: u64,
    /// Open connections that were stuck before, and have not tried again since. The link may work by now.
    pub backing_off: u64,
    /// Connections that have delivered data, and never had to send it again.
    pub flawless: u64,
    /// Connections that have delivered data after sending some of it again.
    pub recovered: u64,
    /// Connections that were open before, and are gone.
    pub closed: u64,
    /// Attempts to connect that get no response.
    pub unanswered: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Socket {
    is_connecting: bool,
    /// The kernel goes on sending what a closed connection has left.
    is_open: bool,
    queued: u64,
    local: String,
    remote: String,
    round_trip_us: Option<u64>,
    segment_bytes: u64,
    acknowledged: u64,
    received: u64,
    segments_sent: u64,
    segments_received: u64,
    segments_resent: u64,
    /// The peer has reported them as duplicates, so nothing was lost.
    resent_in_vain: u64,
    unacknowledged: u64,
    backoff: u64,
}

/// Each socket has a line of columns, and an indented one with its counters.
pub fn parse(lines: &[&str]) -> Vec<Socket> {
    let mut sockets: Vec<Socket> = Vec::new();
    for line in lines {
        let words = Vec::from_iter(line.split_whitespace());
        if line.starts_with([' ', '\t']) {
            if let Some(socket) = sockets.last_mut() {
                for word in words {
                    socket.take_counter(word);
                }
            }
        } else if let [state, _, queued, local, remote, ..] = words[..]
            && let Ok(queued) = queued.parse()
        {
            sockets.push(Socket {
                is_connecting: state == "SYN-SENT",
                is_open: state == "ESTAB",
                queued,
                local: local.to_owned(),
                remote: remote.to_owned(),
                ..Socket::default()
            });
        }
    }
    sockets
}

impl Socket {
    fn take_counter(&mut self, word: &str) -> Option<()> {
        let (name, value) = word.split_once(':')?;
        match name {
            "rtt" => {
                let ms: f64 = value.split_once('/')?.0.parse().ok()?;
                self.round_trip_us = Some((ms * 1e3) as u64);
            }
            "retrans" => self.segments_resent = value.split_once('/')?.1.parse().ok()?,
            "dsack_dups" => self.resent_in_vain = value.parse().ok()?,
            "mss" => self.segment_bytes = value.parse().ok()?,
            "bytes_acked" => self.acknowledged = value.parse().ok()?,
            "bytes_received" => self.received = value.parse().ok()?,
            "data_segs_out" => self.segments_sent = value.parse().ok()?,
            "data_segs_in" => self.segments_received = value.parse().ok()?,
            "unacked" => self.unacknowledged = value.parse().ok()?,
            "backoff" => self.backoff = value.parse().ok()?,
            _ => {}
        }
        Some(())
    }

    /// Without the port, and as IPv4 if it is mapped to IPv6.
    fn remote_address(&self) -> String {
        let host = self.remote.rsplit_once(':').map_or(&*self.remote, |(host, _)| host);
        let host = host.split('%').next().unwrap_or(host).trim_matches(['[', ']']);
        match host.parse::<std::net::IpAddr>() {
            Ok(address) => address.to_canonical().to_string(),
            Err(_) => text::printable(host),
        }
    }

    /// A peer that does not read causes a backoff too, but leaves nothing unacknowledged.
    fn is_stuck(&self) -> bool {
        !self.is_connecting && self.unacknowledged > 0 && self.backoff >= STUCK_FROM_BACKOFF
    }
}

/// By remote address. A socket that is missing in `before` counts from zero only if that list `is_whole`.
pub fn traffic(before: &[Socket], after: &[Socket], is_whole: bool) -> Vec<Traffic> {
    let earlier: HashMap<_, _> =
        before.iter().map(|socket| ((&socket.local, &socket.remote), socket)).collect();
    let unused = Socket::default();
    let mut all: BTreeMap<String, (Traffic, u64)> = BTreeMap::new();
    for socket in after {
        let old = match earlier.get(&(&socket.local, &socket.remote)) {
            Some(old) => *old,
            None if is_whole => &unused,
            None => socket,
        };
        let (traffic, most_segments) = all.entry(socket.remote_address()).or_default();
        if socket.is_connecting {
            traffic.unanswered += u64::from(socket.segments_resent > 0);
            continue;
        }
        let segments = socket.segments_sent.saturating_sub(old.segments_sent);
        let in_vain = socket.resent_in_vain.saturating_sub(old.resent_in_vain);
        let resent = socket.segments_resent.saturating_sub(old.segments_resent + in_vain);
        let delivered = socket.acknowledged.saturating_sub(old.acknowledged);
        traffic.connections += 1;
        traffic.sent += delivered;
        traffic.received += socket.received.saturating_sub(old.received);
        traffic.segments_sent += segments;
        traffic.segments_received += socket.segments_received.saturating_sub(old.segments_received);
        traffic.segments_resent += resent;
        if socket.is_stuck() && old.is_stuck() && socket.segments_resent == old.segments_resent {
            traffic.backing_off += u64::from(socket.is_open);
        } else if socket.is_stuck() {
            traffic.stuck += 1;
            traffic.stuck_on_large += u64::from(socket.queued >= socket.segment_bytes);
        } else if segments > 0 && delivered > 1 {
            traffic.flawless += u64::from(resent == 0);
            traffic.recovered += u64::from(resent > 0);
        }
        if segments >= SEGMENTS_MIN.max(*most_segments) && delivered > 1 {
            *most_segments = segments;
            traffic.round_trip_us = socket.round_trip_us;
        }
    }
    let later: HashSet<_> = after.iter().map(|socket| (&socket.local, &socket.remote)).collect();
    for socket in before.iter().filter(|socket| socket.is_open && is_whole) {
        if !later.contains(&(&socket.local, &socket.remote))
            && let Some((traffic, _)) = all.get_mut(&socket.remote_address())
        {
            traffic.closed += 1;
        }
    }
    all.into_iter().map(|(address, (traffic, _))| Traffic { address, ..traffic }).collect()
}

/// Those that lead in any measure.
pub fn busiest(mut clients: Vec<Traffic>) -> Vec<Traffic> {
    let measures: [fn(&Traffic) -> u64; 4] = [
        |client| client.sent,
        |client| client.received,
        |client| client.segments_received,
        |client| client.connections,
    ];
    let mut kept = Vec::new();
    for measure in measures {
        clients.order_by_key(|client| Reverse(measure(client)));
        kept.extend(clients.drain(..CLIENTS_MAX.min(clients.len())));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sockets(text: &str) -> Vec<Socket> {
        parse(&Vec::from_iter(text.lines()))
    }

    #[test]
    fn only_what_was_sent_in_between_counts() {
        let before = sockets(
            "State Recv-Q Send-Q Local Address:Port Peer Address:Port\n\
             ESTAB 0 0 [::ffff:10.0.0.1]:2380 [::ffff:10.0.0.2]:1\n\
             \t bbr rtt:0.1/0.1 bytes_acked:1000 data_segs_out:10 retrans:0/7\n\
             ESTAB 0 0 10.0.0.1:5 10.0.0.3:2380\n\
             \t cubic rtt:900/1 bytes_acked:50 data_segs_out:9",
        );
        let after = sockets(
            "ESTAB 0 0 [::ffff:10.0.0.1]:2380 [::ffff:10.0.0.2]:1\n\
             \t bbr rtt:250.5/1 bytes_acked:3000 data_segs_out:50 retrans:0/12 dsack_dups:3 bbr:(bw:1bps,mrtt:0.1) rcv_rtt:7\n\
             ESTAB 0 0 10.0.0.1:5 10.0.0.3:2380\n\
             \t cubic rtt:900/1 bytes_acked:50 data_segs_out:9",
        );
        let [busy, quiet] = &traffic(&before, &after, true)[..] else { panic!() };
        assert_eq!((&*busy.address, busy.sent, busy.segments_resent), ("10.0.0.2", 2000, 2));
        assert_eq!((busy.round_trip_us, quiet.round_trip_us), (Some(250_500), None));
        assert_eq!(traffic(&[], &after, false)[0].sent, 0);
        let replaced = sockets("ESTAB 0 0 10.0.0.1:6 10.0.0.3:2380");
        assert_eq!((quiet.closed, traffic(&before, &replaced, true)[0].closed), (0, 1));
    }

    #[test]
    fn a_connection_that_has_not_tried_again_says_nothing_about_the_link() {
        let stuck = |resent| {
            sockets(&format!(
                "ESTAB 0 90000 10.0.0.1:2380 10.0.0.3:1\n\t cubic backoff:7 mss:1448 unacked:3 retrans:1/{resent}"
            ))
        };
        let counts = |resent| {
            let link = traffic(&stuck(7), &stuck(resent), true).remove(0);
            (link.stuck_on_large, link.backing_off)
        };
        assert_eq!([counts(7), counts(8)], [(0, 1), (1, 0)]);
    }

    #[test]
    fn a_peer_that_does_not_read_is_no_broken_link() {
        let after = sockets(
            "ESTAB 0 90000 10.0.0.1:2380 10.0.0.2:1\n\t cubic backoff:4 mss:1448 notsent:90000\n\
             ESTAB 0 90000 10.0.0.1:2380 10.0.0.3:1\n\t cubic backoff:4 mss:1448 unacked:3\n\
             SYN-SENT 0 1 10.0.0.1:7 10.0.0.3:2380\n\t cubic backoff:2 unacked:1 retrans:1/2",
        );
        let [frozen, cut] = &traffic(&[], &after, true)[..] else { panic!() };
        assert_eq!((frozen.stuck, cut.stuck, cut.stuck_on_large, cut.unanswered), (0, 1, 1, 1));
    }
}
