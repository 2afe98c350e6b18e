//! Detects from a peer's connections that its process has ended.
//!
//! When a process ends, the kernel closes its connections, and new ones are refused at once. A frozen
//! process or a cut network shows neither of the two, so their detection is left to the election
//! timeout. A false alarm, such as a firewall that resets a live member's connections, costs one
//! pre-vote that the other members ignore.

/// What the connections of one peer show.
#[derive(Debug, Default)]
pub struct PeerExit {
    /// Open streams from the peer.
    incoming: usize,
    /// Whether the last attempt to connect to the peer was refused.
    refused: bool,
    reported: bool,
}

impl PeerExit {
    /// There is a connection to the peer.
    pub fn connected(&mut self) {
        self.refused = false;
        self.reported = false;
    }

    /// An attempt to connect was refused. Returns whether this shows that the process has ended,
    /// once for each time it ends.
    pub fn refused(&mut self) -> bool {
        self.refused = true;
        self.has_ended()
    }

    /// The peer has opened a stream.
    pub fn stream_opened(&mut self) {
        self.incoming += 1;
        self.reported = false;
    }

    /// A stream of the peer has ended. Returns the same as [`PeerExit::refused`].
    pub fn stream_ended(&mut self) -> bool {
        self.incoming = self.incoming.saturating_sub(1);
        self.has_ended()
    }

    fn has_ended(&mut self) -> bool {
        let ended = self.refused && self.incoming == 0;
        ended && !std::mem::replace(&mut self.reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_ended_when_it_neither_sends_nor_accepts() {
        let mut peer = PeerExit::default();
        peer.connected();
        peer.stream_opened();
        assert!(!peer.refused(), "it still sends");
        assert!(peer.stream_ended());
        assert!(!peer.refused(), "it was reported already");
        // It comes back and ends again; this time its stream is seen to end first.
        peer.stream_opened();
        peer.connected();
        assert!(!peer.stream_ended(), "it may open another");
        assert!(peer.refused());
    }
}
