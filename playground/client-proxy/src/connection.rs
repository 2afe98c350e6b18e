//! Serves one connection of a client, with the HTTP server of a member.
//!
//! Invariant: if the connection to the member breaks, so does the client's. It never gets an error
//! of the proxy's own.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderValue, Request, Response, Version, header};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use node::api::authority::AuthorityRepair;
use node::api::connection_task::ConnectionExecutor;
use node::api::http_server::{self, ByteStream};
use node::api::listen::{HEADER_TIMEOUT, builder};
use node::config;
use node::net::cork::cork;
use node::net::{Connection, Url};
use node::util::when_woken::when_woken;
use parking_lot::Mutex;
use protocol::call_fault::{CallFault, CallRule};
use proxy::grpc::link::{Link, LinkError, Pings, Windows};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, watch};
use tonic::body::Body;

use crate::hub::Hub;
use crate::proxies::Members;
use crate::relayed::Source;
use crate::{exchange, process};

const HTTP2_PREFACE: &[u8] = b"PRI ";
const KV: &str = "/etcdserverpb.KV/";
const OPENING_MAX_US: u64 = 500_000;
const CONNECT: Duration = Duration::from_secs(5);
/// A stream that is not read holds this much at most, and 64 of them stop the others.
const WINDOWS: Windows = Windows { connection: 16 << 20, stream: 256 << 10 };
/// No more of an answer is read while this much of it waits for the client.
const UNSENT_MAX: usize = 16 << 10;
/// Open calls of all connections together. A connection with fewer than the minimum is always served.
const OPEN_CALLS_MAX: usize = 10_000;
const OPEN_CALLS_MIN: usize = 4;
const NO_PINGS: Pings =
    Pings { interval: Duration::ZERO, timeout: Duration::ZERO, while_idle: false };

type Answered = Result<Response<Source>, LinkError>;

/// The proxy of one member.
#[derive(Clone)]
pub struct Door {
    pub hub: Arc<Hub>,
    pub member: String,
    /// Where it listens.
    pub address: SocketAddr,
    /// The member's own URL.
    pub url: String,
    pub members: Members,
    /// Whether the member is paused. It is closed when the member has ended.
    pub paused: watch::Receiver<bool>,
    /// For each client, the connection that carries its reads and writes.
    pub common: Arc<Mutex<BTreeMap<String, Weak<Link>>>>,
}

impl Door {
    /// The reads and writes of all connections of a client share one connection to the member, which
    /// saves system calls on both sides. They are short, so none waits long for another.
    fn common_link(&self, client: &str, own: &Link) -> Arc<Link> {
        let mut links = self.common.lock();
        links.retain(|_, link| link.upgrade().is_some_and(|link| !link.is_closed()));
        links.get(client).and_then(Weak::upgrade).unwrap_or_else(|| {
            let link = Arc::new(own.clone());
            links.insert(client.to_owned(), Arc::downgrade(&link));
            link
        })
    }
}

/// The connections of a client to the proxy, and from there to the member.
pub struct Line {
    pub door: Door,
    pub client: String,
    /// When it was accepted, until the first call.
    accepted_us: AtomicU64,
    grpc: Option<Link>,
    common: Option<Arc<Link>>,
    /// The last connection for HTTP/1.1, which may be busy, and when its last request began.
    pages: Mutex<Option<(http1::SendRequest<Body>, Instant)>>,
    broken: watch::Sender<bool>,
    stopping: Notify,
}

/// Counts an open connection.
struct Counted(Arc<Line>);

impl Drop for Counted {
    fn drop(&mut self) {
        let Line { door, client, .. } = &*self.0;
        door.hub.ledger.lock().disconnected(client, &door.member);
    }
}

pub async fn serve(door: Door, connection: Connection) {
    let mut paused = door.paused.clone();
    tokio::select! {
        _ = serve_until_broken(door, connection) => {}
        () = when_woken(async { while paused.changed().await.is_ok() {} }) => {}
    }
}

async fn serve_until_broken(door: Door, connection: Connection) -> Option<()> {
    let hub = door.hub.clone();
    let (accepted_us, from, to) = (hub.now_us(), connection.remote?, door.address);
    let likely = hub.ledger.lock().pids();
    let caller =
        tokio::task::spawn_blocking(move || process::caller(from, to, &likely)).await.ok()?;
    let mut connection = BufReader::with_capacity(512, connection);
    // gRPC clients take a connection for usable once it answers, so the member must answer first.
    let (grpc, ended) = match connection.fill_buf().await.ok()?.starts_with(HTTP2_PREFACE) {
        true => Some(Link::open(&door.members.grpc, &door.url, &NO_PINGS, WINDOWS).await.ok()?),
        false => None,
    }
    .unzip();
    let mut faults = hub.connection_faults.subscribe();
    let client = hub
        .ledger
        .lock()
        .connected(caller, &door.member, accepted_us, |pid| !os::process::has_ended(pid));
    let (accepted_us, pages) = (AtomicU64::new(accepted_us), Mutex::default());
    let (broken, stopping) = (watch::Sender::new(false), Notify::new());
    let common = grpc.as_ref().map(|own| door.common_link(&client, own));
    let line = Arc::new(Line { door, client, accepted_us, grpc, common, pages, broken, stopping });
    let _counted = Counted(line.clone());
    let (stream, carried): (Box<dyn ByteStream>, _) = match &hub.links {
        Some(links) => {
            let (stream, carried) = links.carry(&line.client, &line.door.member, connection);
            (Box::new(stream), carried)
        }
        None => (Box::new(connection), std::future::ready(Ok(())).boxed()),
    };
    let stopping = line.clone();
    let stopping = async move {
        tokio::select! {
            () = stopping.stopping.notified() => {}
            Some(_) = futures::future::OptionFuture::from(ended) => {}
        }
    };

    // Each call wakes this task several times, and each time concerns only one of these futures.
    let answered = answer_calls(line.clone(), stream, when_woken(stopping).boxed()).map(Ok);
    let served = futures::future::try_join(when_woken(carried), when_woken(answered));
    let (mut served, mut is_silent) = (std::pin::pin!(served), false);
    let (mut silencing, mut paused) = (hub.is_silencing.subscribe(), line.door.paused.clone());
    loop {
        // A frozen connection reads nothing, and so does not even acknowledge a ping.
        let is_frozen = *paused.borrow_and_update() || is_silent;
        tokio::select! {
            biased;
            silenced = when_woken(line.silenced(&mut faults)) => is_silent = silenced.map(|()| true)?,
            _ = silencing.wait_for(|is_on| !is_on), if is_silent => is_silent = false,
            changed = when_woken(paused.changed()) => changed.ok()?,
            ended = &mut served, if !is_frozen => return ended.ok().map(drop),
        }
    }
}

async fn answer_calls(
    line: Arc<Line>,
    stream: Box<dyn ByteStream>,
    stopping: futures::future::BoxFuture<'static, ()>,
) {
    let (stream, cork) = cork(stream);
    let calls = ConnectionExecutor::new(line.door.hub.open_calls.clone());
    let counted = calls.clone();
    let handler = Box::new(move |request| {
        let (open, open_in_all) = counted.open();
        let has_room = open_in_all < OPEN_CALLS_MAX || open < OPEN_CALLS_MIN;
        exchange::answer(line.clone(), request, has_room)
    });
    let stream = Box::new(AuthorityRepair::new(stream));
    let mut settings = builder(&config::Http::UNRESTRICTED, calls.clone());
    // etcd leaves an idle connection open.
    settings.http1().header_read_timeout(None);
    settings
        .http2()
        .initial_connection_window_size(WINDOWS.connection)
        .initial_stream_window_size(WINDOWS.stream)
        .max_send_buf_size(UNSENT_MAX);
    let served = http_server::serve(settings, stream, handler, Some(stopping));
    calls.run(cork.around(served)).await;
}

impl Line {
    /// Waits until a fault silences the connection. `None` if it is to be closed instead.
    async fn silenced(&self, faults: &mut broadcast::Receiver<CallRule>) -> Option<()> {
        let mut broken = self.broken.subscribe();
        loop {
            let fault = tokio::select! {
                _ = broken.wait_for(|is_broken| *is_broken) => return None,
                fault = faults.recv() => fault,
            };
            match fault {
                Ok(it) if it.has_client(&self.client) && it.has_member(&self.door.member) => {
                    match it.fault {
                        CallFault::SilenceConnection => return Some(()),
                        _ => self.break_off(),
                    }
                }
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }

    /// When a call that arrives now began. The first one began with the connection, unless that was idle.
    pub fn call_began_us(&self) -> u64 {
        let (now_us, accepted_us) =
            (self.door.hub.now_us(), self.accepted_us.swap(0, Ordering::Relaxed));
        if now_us - accepted_us < OPENING_MAX_US { accepted_us } else { now_us }
    }

    /// Closes the client's connection at once.
    pub fn break_off(&self) {
        self.broken.send_replace(true);
    }

    /// Whether something other than the client ends the connection.
    pub fn is_broken(&self) -> bool {
        *self.broken.borrow() || self.door.paused.has_changed().is_err()
    }

    /// Sends a request to the member.
    pub async fn send<B>(&self, request: Request<B>, is_grpc: bool) -> Answered
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<tower::BoxError>,
    {
        let Some(link) = self.grpc.as_ref().filter(|_| is_grpc) else {
            // Boxed, because the future of every call would be as large as this one.
            return Box::pin(self.send_plain(request.map(Body::new))).await;
        };
        let is_short = request.uri().path().strip_prefix(KV).is_some_and(|it| it != "RangeStream");
        let common = self.common.as_deref().filter(|it| is_short && !it.is_closed());
        let sent = common.unwrap_or(link).send(request).await;
        if let Err(LinkError::NotSent(_)) = sent {
            self.stopping.notify_one();
        }
        Ok(sent?.map(Source::Member))
    }

    async fn send_plain(&self, mut request: Request<Body>) -> Answered {
        let ended = |error: &dyn std::error::Error| LinkError::Ended(error.to_string());
        let host = request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        if let Some(host) = host {
            request.headers_mut().insert(header::HOST, host);
            *request.uri_mut() =
                request.uri().path_and_query().cloned().map(Into::into).unwrap_or_default();
        }
        *request.version_mut() = Version::HTTP_11;
        // A builtin node closes an idle connection, after a pause just when it resumes.
        let (last, began) = (self.pages.lock().take(), Instant::now());
        let idle = last.filter(|(it, used)| it.is_ready() && used.elapsed() < HEADER_TIMEOUT / 2);
        let mut sender = match idle {
            Some((sender, _)) => sender,
            None => {
                let url = Url::parse(&self.door.url).map_err(|it| ended(&it))?;
                let opened = self.door.members.pages.clone().open(url, CONNECT).await;
                let opened = TokioIo::new(opened.map_err(|it| ended(&it))?);
                let (sender, connection) =
                    http1::handshake(opened).await.map_err(|it| ended(&it))?;
                tokio::spawn(connection.with_upgrades());
                sender
            }
        };
        let answer = sender.send_request(request).await.map_err(|it| ended(&it));
        *self.pages.lock() = Some((sender, began));
        Ok(answer?.map(Source::Http))
    }
}
