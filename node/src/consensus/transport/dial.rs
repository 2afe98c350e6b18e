//! The sending side of a link: connects, identifies itself, and reconnects.
//!
//! All time limits derive from the election timeout ([`Transport::timeout`]): a member that has no
//! link for that long has lost its leader anyway.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::select_ok;
use proto::peer::peer_client::PeerClient;
use proto::peer::{Answer, Introduction};
use tokio::io::{AsyncRead, AsyncWriteExt as _};
use tokio::time::{sleep_until, timeout};
use tonic::transport::{Channel, Endpoint};

use super::super::inputs::{Input, StopReason};
use super::admission::{self, INTRODUCTION_PROTOCOL};
use super::attempts::Attempts;
use super::framing::{self, Decoder};
use super::{Connection, LinkState, PREFACE, Transport};
use crate::metrics::Metrics;
use crate::net::{self, Dialer, Url};

/// Larger than any message: a single entry can be as large as a request.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
const WINDOW_BYTES: u32 = 16 << 20;
/// Longest answer on a link: a refusal is a sentence.
const ANSWER_BYTES_MAX: usize = 4096;
/// Number of attempts to connect that start within the time limit for an answer. Each costs a few
/// packets and a handshake.
const ATTEMPTS: u32 = 10;
/// A failure within this part of the time limit for an answer is a refusal: something has answered.
const AT_ONCE: u32 = 4;
/// The longest interval between pings, which also measure the round-trip time.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A member that a peer reports as removed stops after this time. It may be about to apply the
/// removal, and to answer the client that asked for it.
const REMOVED_DELAY: Duration = Duration::from_millis(500);
/// The error that a removed member gets from its peers; it stops then. The text is etcd's.
pub const REMOVED_TEXT: &str = "the member has been permanently removed from the cluster";

/// Opens an HTTP/2 connection to one of `urls`. It is closed when the peer does not answer a ping
/// within `silence`.
///
/// TCP and TLS need up to three round trips, so connecting may take twice the `timeout` of an
/// answer.
pub async fn connect(
    dialer: &Dialer,
    urls: &[String],
    timeout: Duration,
    silence: Duration,
) -> Result<Channel, String> {
    let connect = |url| async move {
        let configure = |endpoint| configure(endpoint, timeout, silence);
        let connected = dialer.connect(url, 2 * timeout, configure).await;
        connected.map_err(|error| format!("{url}: {error}"))
    };
    if urls.is_empty() {
        return Err(NO_URL.to_owned());
    }
    select_ok(urls.iter().map(|url| Box::pin(connect(url)))).await.map(|(channel, _)| channel)
}

const NO_URL: &str = "it has no peer URL";

fn configure(endpoint: Endpoint, timeout: Duration, silence: Duration) -> Endpoint {
    endpoint
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        .http2_keep_alive_interval(timeout / 2)
        .keep_alive_timeout(silence)
        .keep_alive_while_idle(true)
}

/// A client of a peer's service, with message size limits that fit ours.
pub fn client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A connection on which the peer has accepted this member.
struct Accepted {
    stream: net::Connection,
    answers: Decoder,
    channel: Channel,
    urls: Vec<String>,
    protocol: u32,
}

/// Why there is no connection.
struct Failure {
    why: String,
    /// Whether the peer itself has answered, so its process runs.
    is_alive: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self { why, is_alive: false }
    }
}

/// Opens a connection and waits until the peer accepts this member. Connecting alone proves little,
/// because a proxy in between accepts connections even if it cannot reach the peer.
async fn open(transport: &Transport, member: u64, urls: &[String]) -> Result<Accepted, Failure> {
    let limit = transport.timeout;
    let dial = |text| async move {
        let url = Url::parse(text).map_err(|error| error.to_string())?;
        let opened = transport.dialer.clone().open(url, 2 * limit).await;
        opened.map(|stream| (stream, text)).map_err(|error| format!("{text}: {error}"))
    };
    if urls.is_empty() {
        return Err(NO_URL.to_owned().into());
    }
    let ((mut stream, url), _) = select_ok(urls.iter().map(|url| Box::pin(dial(url)))).await?;
    let mut answers = Decoder::new(ANSWER_BYTES_MAX);
    let mut greeting = PREFACE.to_vec();
    let members = transport.members();
    framing::encode(&transport.identity.link_hello(member, &members), &mut greeting);
    let answer = async {
        // If the peer has refused this member's certificate, writing may fail, and reading returns
        // the reason.
        let _ = stream.write_all(&greeting).await;
        let _ = stream.flush().await;
        framing::receive::<Answer>(&mut stream, &mut answers).await
    };
    let answer = match timeout(limit, answer).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
            let why = "it speaks another protocol: all members must run the same version";
            return Err(Failure { why: why.to_owned(), is_alive: true });
        }
        Ok(Err(error)) => return Err(error.to_string().into()),
        Err(_) => return Err("it does not answer".to_owned().into()),
    };
    if !answer.refusal.is_empty() {
        return Err(Failure { why: refused(transport, answer.refusal), is_alive: true });
    }
    let protocol = admission::agreed_protocol(answer.protocol_max);
    if protocol >= INTRODUCTION_PROTOCOL {
        let own = members.get(transport.identity.member_id);
        let peer_urls = own.map(|own| own.peer_urls.clone()).unwrap_or_default();
        let mut bytes = Vec::new();
        framing::encode(&Introduction { peer_urls }, &mut bytes);
        let write = async { stream.write_all(&bytes).await.and(stream.flush().await) };
        let written = timeout(limit, write).await.unwrap_or_else(|late| Err(late.into()));
        written.map_err(|error| error.to_string())?;
    }
    let configure = |endpoint| configure(endpoint, limit, limit);
    let channel =
        transport.dialer.connect_lazily(url, 2 * limit, |_, dialling| dialling, configure)?;
    Ok(Accepted { stream, answers, channel, urls: urls.to_vec(), protocol })
}

/// The URLs for the next attempt. Those that `member` has named may be newer or older than the
/// `listed` ones, so they take turns.
fn next_urls(
    transport: &Transport,
    member: u64,
    listed: &[String],
    turn: &AtomicBool,
) -> Vec<String> {
    let is_turn = turn.fetch_not(Ordering::Relaxed);
    match transport.introduced.read().get(&member) {
        Some(named) if !named.is_empty() && (listed.is_empty() || is_turn) => named.clone(),
        _ => listed.to_vec(),
    }
}

/// Keeps a connection to `member` open, on which the frames of its queue are sent.
pub async fn run(transport: Arc<Transport>, member: u64, urls: Vec<String>, state: Arc<LinkState>) {
    let mut attempts = Attempts::new(transport.timeout / ATTEMPTS);
    let turn = AtomicBool::new(false);
    loop {
        let attempt = || async {
            let started = Instant::now();
            let urls = next_urls(&transport, member, &urls, &turn);
            let outcome = open(&transport, member, &urls).await;
            if let Err(Failure { is_alive: false, .. }) = outcome
                && started.elapsed() < transport.timeout / AT_ONCE
            {
                transport.refused(member, &state);
            }
            outcome.map_err(|failure| failure.why)
        };
        let failed = |why| log_failure(member, &state, why);
        let accepted = attempts.first(&state.retry_now, attempt, failed).await;
        let why = send_frames(&transport, member, accepted, &state).await;
        Metrics::count(&state.counts.disconnects);
        log_failure(member, &state, why);
        let _ = transport.inbox.send(Input::Unreachable(member));
    }
}

fn log_failure(member: u64, state: &LinkState, why: String) {
    let mut last = state.logged_failure.lock();
    if last.as_ref() != Some(&why) {
        tracing::warn!(
            peer_id = %format!("{member:x}"),
            error = %why,
            "peer became inactive (message send to peer failed)"
        );
        *last = Some(why);
    }
}

/// Ends a connection when it is dropped, also if the link is removed.
struct Open<'a>(&'a LinkState);

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.outbox.close();
        self.0.connection.send_replace(None);
    }
}

/// Sends frames until the connection ends; returns the reason.
async fn send_frames(
    transport: &Transport,
    member: u64,
    accepted: Accepted,
    state: &LinkState,
) -> String {
    let Accepted { stream, answers, channel, urls, protocol } = accepted;
    let (reader, writer) = tokio::io::split(stream);
    state.outbox.open(writer);
    let _open = Open(state);
    let since = Instant::now();
    state.connection.send_replace(Some(Connection { since, urls, protocol, channel }));
    state.peer_exit.lock().connected();
    if state.logged_failure.lock().take().is_some() {
        tracing::info!(peer_id = %format!("{member:x}"), "peer became active");
    }
    tokio::select! {
        error = state.outbox.write_remainder() => error.to_string(),
        why = ping(transport, state, reader, answers) => why,
    }
}

/// Pings the peer until it does not answer in time or ends the connection; returns the reason.
async fn ping(
    transport: &Transport,
    state: &LinkState,
    mut reader: impl AsyncRead + Unpin,
    mut answers: Decoder,
) -> String {
    let interval = (transport.timeout / 2).min(PING_INTERVAL_MAX);
    let mut is_waiting = false;
    // When the answer is due if one is missing, otherwise the time of the next ping.
    let mut due = tokio::time::Instant::now();
    loop {
        tokio::select! {
            answer = framing::receive::<Answer>(&mut reader, &mut answers) => match answer {
                Ok(answer) if answer.refusal.is_empty() => {
                    let took = transport.now_us().saturating_sub(answer.sent_us);
                    let took = Duration::from_micros(took);
                    state.counts.round_trip.observe(took);
                    state.counts.latency.observe(took);
                    is_waiting = false;
                    due = tokio::time::Instant::now() + interval.saturating_sub(took);
                }
                Ok(answer) => return refused(transport, answer.refusal),
                Err(error) => return error.to_string(),
            },
            () = sleep_until(due) => {
                if is_waiting {
                    return "it does not answer".to_owned();
                }
                state.outbox.ping(transport.now_us());
                is_waiting = true;
                due = tokio::time::Instant::now() + transport.timeout;
            }
        }
    }
}

/// Handles a peer's refusal and returns its reason. Peers of all releases send only a text, so
/// [`REMOVED_TEXT`] is part of the protocol.
fn refused(transport: &Transport, why: String) -> String {
    if why.contains(REMOVED_TEXT) {
        let (stop, reason) = (transport.stop.clone(), StopReason(why.clone()));
        transport.runtime.spawn(async move {
            tokio::time::sleep(REMOVED_DELAY).await;
            let _ = stop.send(reason);
        });
    }
    why
}
