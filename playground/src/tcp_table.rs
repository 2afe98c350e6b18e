//! The TCP sockets of this network namespace, from `/proc`.
//!
//! Invariant: a table or a row that cannot be read is left out.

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
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(Socket::parse).collect()
}
