//! The receiving side of a link: verifies the peer's identity and passes its frames to raft.
//!
//! Until the peer is verified, it may send a few bytes in a short time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use proto::peer::{Answer, Frame, Hello, Introduction, Ping, frame};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::super::inputs::Input;
use super::super::message;
use super::admission::{self, INTRODUCTION_PROTOCOL, PROTOCOL_MAX, Refusal};
use super::dial::REMOVED_TEXT;
use super::framing::{self, Decoder};
use super::{PREFACE, Transport};
use crate::metrics::Metrics;
use crate::net::Connection;

/// Longest accepted [`Hello`]; they have about 75 bytes.
const HELLO_BYTES_MAX: usize = 256;
/// Longest accepted [`Introduction`].
const INTRODUCTION_BYTES_MAX: usize = 1 << 20;
/// Longest accepted frame: a single entry can be as large as a request.
const FRAME_BYTES_MAX: usize = 1 << 30;
/// A read of at least this size shows that more is coming.
const LOAD_BYTES: usize = 16 << 10;
/// A connection without any bytes for this long has ended: peers ping each second. A peer whose
/// host has failed does not close its connections.
const SILENCE: Duration = Duration::from_secs(20);

/// Verifies a peer's [`Hello`] and returns its member id. The error is the text for the peer.
pub fn check_hello(transport: &Transport, hello: &Hello) -> Result<u64, String> {
    let is_introduced = transport.introduced.read().contains_key(&hello.from);
    admission::admit(&transport.identity, &transport.members(), hello, is_introduced)
        .map(|()| hello.from)
        .map_err(|refusal| refusal.to_string())
}

/// Serves a connection until it ends, if it carries frames. One that speaks HTTP is returned.
pub async fn serve(transport: &Arc<Transport>, mut connection: Connection) -> Option<Connection> {
    let mut decoder = Decoder::new(HELLO_BYTES_MAX);
    let hello = async {
        if !connection.begins_with(PREFACE).await? {
            return Ok(None);
        }
        framing::receive::<Hello>(&mut connection, &mut decoder).await.map(Some)
    };
    // A peer gives up earlier.
    let limit = 2 * transport.timeout;
    let hello = timeout(limit, hello).await.unwrap_or_else(|late| Err(late.into()));
    let hello = match hello {
        Ok(Some(hello)) => hello,
        Ok(None) => return Some(connection),
        Err(error) => {
            if error.kind() != io::ErrorKind::UnexpectedEof {
                let remote_addr = connection.remote.map(|address| address.to_string());
                tracing::warn!(remote_addr, %error, "rejected connection on peer endpoint");
            }
            return None;
        }
    };
    let refusal = match check_hello(transport, &hello) {
        Ok(from) => {
            let welcome = welcome(transport, &hello, &mut connection, &mut decoder);
            if timeout(limit, welcome).await.ok()?.ok()? {
                decoder.set_limit(FRAME_BYTES_MAX);
                receive(transport, from, &mut connection, decoder).await
            } else {
                Some(Refusal::Unknown(from).to_string())
            }
        }
        Err(refusal) => Some(refusal),
    };
    if let Some(refusal) = refusal {
        let _ = timeout(limit, refuse(connection, refusal)).await;
    }
    None
}

/// Answers an accepted [`Hello`], and reads the peer's [`Introduction`] if it sends one. Returns
/// false if there is no room for a link to that peer.
async fn welcome(
    transport: &Arc<Transport>,
    hello: &Hello,
    connection: &mut Connection,
    decoder: &mut Decoder,
) -> io::Result<bool> {
    answer(connection, Answer { protocol_max: Some(PROTOCOL_MAX), ..Answer::default() }).await?;
    if admission::agreed_protocol(hello.protocol_max) < INTRODUCTION_PROTOCOL {
        return Ok(true);
    }
    decoder.set_limit(INTRODUCTION_BYTES_MAX);
    let Introduction { peer_urls } = framing::receive(connection, decoder).await?;
    Ok(transport.introduce(hello.from, peer_urls))
}

async fn answer(connection: &mut Connection, answer: Answer) -> io::Result<()> {
    let mut bytes = Vec::new();
    framing::encode(&answer, &mut bytes);
    connection.write_all(&bytes).await?;
    connection.flush().await
}

/// Tells the peer why its connection is closed. Closing a socket with unread bytes would reset the
/// connection, and the reason would be lost.
async fn refuse(mut connection: Connection, refusal: String) -> io::Result<()> {
    answer(&mut connection, Answer { refusal, ..Answer::default() }).await?;
    connection.shutdown().await?;
    let mut unread = [0; 4096];
    while connection.read(&mut unread).await? > 0 {}
    Ok(())
}

/// Receives frames of a verified peer until the connection ends. Returns a reason if the peer has
/// to be refused from now on.
async fn receive(
    transport: &Arc<Transport>,
    from: u64,
    connection: &mut Connection,
    decoder: Decoder,
) -> Option<String> {
    transport.peer_connected(from);
    let _open = transport.incoming(from);
    let ended = receive_frames(transport, from, connection, decoder).await;
    ended.unwrap_or_else(|error| {
        tracing::debug!(peer = %format!("{from:x}"), %error, "a connection of a peer has failed");
        if let Some(counts) = transport.counts_of(from) {
            Metrics::count(&counts.received_failures);
        }
        None
    })
}

async fn receive_frames(
    transport: &Transport,
    from: u64,
    connection: &mut Connection,
    mut decoder: Decoder,
) -> io::Result<Option<String>> {
    let mut inputs = Vec::new();
    // Frames may have arrived together with the introduction.
    let mut received = 0;
    let (mut last_ping, mut answered) = (None, Instant::now());
    loop {
        if transport.members.read().is_removed(from) {
            return Ok(Some(REMOVED_TEXT.to_owned()));
        }
        let mut ping = None;
        while let Some(frame) = decoder.decode::<Frame>()? {
            match frame.kind {
                Some(frame::Kind::Ping(sent)) => ping = Some(sent),
                Some(kind) => inputs.extend(input(transport, from, kind)),
                None => {}
            }
        }
        if !inputs.is_empty() {
            transport.deliver(&mut inputs, received < LOAD_BYTES);
        }
        // On a slow link the next ping waits behind entries. Their arrival shows that the link works.
        let repeated = last_ping.filter(|_| answered.elapsed() > transport.timeout * 3 / 4);
        if let Some(Ping { sent_us }) = ping.or(repeated) {
            (last_ping, answered) = (Some(Ping { sent_us }), Instant::now());
            let answer = answer(connection, Answer { sent_us, ..Answer::default() });
            timeout(SILENCE, answer).await??;
        }
        received = timeout(SILENCE, connection.read_buf(decoder.room())).await??;
        if received == 0 {
            return Ok(None);
        }
        if let Some(counts) = transport.counts_of(from) {
            counts.received_bytes.fetch_add(received as u64, Ordering::Relaxed);
        }
    }
}

/// The input for raft, if the frame is acceptable.
fn input(transport: &Transport, from: u64, kind: frame::Kind) -> Option<Input> {
    let frame::Kind::Raft(wire) = kind else { return Some(Input::Frame { from, frame: kind }) };
    match message::check(wire, from, transport.identity.member_id) {
        Ok(message) => {
            transport.appends.count_received(&message);
            Some(Input::Message(message))
        }
        Err(error) => {
            tracing::warn!(peer = %format!("{from:x}"), %error, "dropped a message");
            None
        }
    }
}
