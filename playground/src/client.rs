//! The client of a supervisor, used by the command line, the terminal UI and drills.
//!
//! Calls can run concurrently; answers are matched by number, and events arrive on a separate
//! channel. When the supervisor ends, outstanding calls fail and the event channel closes.

use protocol::call::CallPage;
use protocol::clients::ClientsView;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::Session;
use protocol::request::{self, Call, Message, VERSION};
use protocol::view::Measurement;
use protocol::{ClusterEvent, ClusterView, NodeAction, Refusal, Reply, Request};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, oneshot};

use crate::dirs::Home;
use crate::socket::{LineReader, write_line};
use crate::{PlaygroundError, owner_session, ownership};

/// How long a supervisor may take to send its first message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// Events that may wait to be received.
const EVENTS: usize = 1024;

type Calls = HashMap<u64, oneshot::Sender<Result<Reply, Refusal>>>;
/// The calls without an answer; `None` when no more answers can come. A write may still succeed then.
type Waiting = Arc<Mutex<Option<Calls>>>;

fn with_calls<T>(waiting: &Waiting, act: impl FnOnce(&mut Calls) -> T) -> Option<T> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(act)
}

/// A connection to the supervisor of one cluster.
#[derive(Debug)]
pub struct Client {
    /// The name of the cluster.
    pub cluster: String,
    /// The supervisor's pid.
    pub supervisor: u32,
    /// The version of the protocol that both sides speak.
    version: u32,
    write: tokio::sync::Mutex<OwnedWriteHalf>,
    waiting: Waiting,
    number: AtomicU64,
    events: Mutex<Option<mpsc::Receiver<ClusterEvent>>>,
    session: Arc<Session>,
}

impl Client {
    /// Connects to the supervisor of a cluster that exists.
    pub async fn connect(home: &Home, name: &str) -> Result<Self, PlaygroundError> {
        let dirs = home.cluster(name);
        if !dirs.exists() {
            return Err(PlaygroundError::UnknownCluster(name.to_owned()));
        }
        let hello = async {
            let stream = UnixStream::connect(dirs.socket()?).await.ok();
            let Some(stream) = stream else { return Ok(None) };
            check_peer(&dirs.socket()?, &stream)?;
            Self::greet(name, stream, owner_session::session(&dirs)).await
        };
        match tokio::time::timeout(HELLO_TIMEOUT, hello).await {
            Ok(Ok(Some(client))) => Ok(client),
            Ok(Err(error)) => Err(error),
            // The lock shows whether the supervisor still runs; its socket file may be left over.
            Ok(Ok(None)) | Err(_) => Err(match dirs.is_locked() {
                true => PlaygroundError::Silent(name.to_owned()),
                false => PlaygroundError::NotRunning(name.to_owned()),
            }),
        }
    }

    /// Waits for the supervisor's first message. `None` if it ends instead.
    async fn greet(
        name: &str,
        stream: UnixStream,
        session: Arc<Session>,
    ) -> Result<Option<Self>, PlaygroundError> {
        let (read, write) = stream.into_split();
        let mut reader = LineReader::new(read);
        let Some(hello) = reader.next::<Message>().await? else { return Ok(None) };
        let Message::Hello { version: oldest, newest, pid } = hello else {
            return Err(PlaygroundError::Protocol("it did not send its version".to_owned()));
        };
        let Some(version) = request::negotiate(&(oldest..=newest.unwrap_or(oldest))) else {
            return Err(PlaygroundError::Protocol(format!(
                "it uses protocol version {oldest}, and this binary version {VERSION}; use the \
                 release that started it, or stop it with {}, which keeps the data",
                advice::down_now(name)
            )));
        };
        let waiting = Waiting::new(Mutex::new(Some(Calls::new())));
        let (forward, events) = mpsc::channel(EVENTS);
        tokio::spawn(read_all(reader, Arc::clone(&waiting), forward));
        Ok(Some(Self {
            cluster: name.to_owned(),
            supervisor: pid,
            version,
            write: tokio::sync::Mutex::new(write),
            waiting,
            number: AtomicU64::new(0),
            events: Mutex::new(Some(events)),
            session,
        }))
    }

    /// The session for requests of drills and applications to the nodes.
    pub fn session(&self) -> Arc<Session> {
        self.session.clone()
    }

    /// Sends a request and waits for the answer, without a time limit.
    pub async fn call(&self, request: Request) -> Result<Reply, PlaygroundError> {
        if !request.exists_in(self.version) {
            return Err(PlaygroundError::Refused(format!(
                "the supervisor of cluster {} is of an earlier release, which cannot do this: {} \
                 and {} replace it",
                self.cluster,
                advice::down(&self.cluster),
                advice::up(&self.cluster)
            )));
        }
        let gone = || {
            PlaygroundError::Refused(format!(
                "the supervisor of cluster {} has exited: {} starts it again",
                self.cluster,
                advice::up(&self.cluster)
            ))
        };
        let id = self.number.fetch_add(1, Ordering::Relaxed);
        let (answered, answer) = oneshot::channel();
        with_calls(&self.waiting, |calls| calls.insert(id, answered)).ok_or_else(gone)?;
        let call = Call { id, version: Some(self.version), request };
        let sent = write_line(&mut *self.write.lock().await, &call).await;
        if sent.is_err() {
            with_calls(&self.waiting, |calls| calls.remove(&id));
            return Err(gone());
        }
        answer.await.map_err(|_| gone())?.map_err(PlaygroundError::from)
    }

    /// The current state of the cluster.
    pub async fn view(&self) -> Result<ClusterView, PlaygroundError> {
        match self.call(Request::View).await? {
            Reply::View(view) if view.reason.is_empty() => {
                let (serving, voters) = (view.serving, view.voters);
                let quorum = health::quorum(voters);
                let reason = format!("{serving} of {voters} voters serve, quorum is {quorum}");
                Ok(ClusterView { reason, ..*view })
            }
            Reply::View(view) => Ok(*view),
            _ => Err(PlaygroundError::Protocol("a view was expected".to_owned())),
        }
    }

    /// The measurements of the last minutes, oldest first, one for each second.
    pub async fn measurements(&self) -> Result<Vec<Measurement>, PlaygroundError> {
        match self.call(Request::Measurements).await? {
            Reply::Measurements(measurements) => Ok(measurements),
            _ => Err(PlaygroundError::Protocol("measurements were expected".to_owned())),
        }
    }

    /// The clients behind the proxies.
    pub async fn clients(&self) -> Result<ClientsView, PlaygroundError> {
        match self.call(Request::Clients).await? {
            Reply::Clients(clients) => Ok(clients),
            _ => Err(PlaygroundError::Protocol("clients were expected".to_owned())),
        }
    }

    /// The calls after the one with this number, or the latest ones.
    pub async fn calls(&self, since: Option<u64>) -> Result<CallPage, PlaygroundError> {
        match self.call(Request::Calls { since }).await? {
            Reply::Calls(page) => Ok(page),
            _ => Err(PlaygroundError::Protocol("calls were expected".to_owned())),
        }
    }

    /// Sends a request that is answered with sentences.
    pub async fn perform(&self, request: Request) -> Result<Vec<String>, PlaygroundError> {
        match self.call(request).await? {
            Reply::Done(sentences) => Ok(sentences),
            _ => Err(PlaygroundError::Protocol("a message was expected".to_owned())),
        }
    }

    /// Applies an action to nodes and waits until it has taken effect.
    pub async fn act(
        &self,
        action: NodeAction,
        selector: &str,
    ) -> Result<Vec<String>, PlaygroundError> {
        self.perform(Request::Act { action, selector: selector.to_owned() }).await
    }

    /// Subscribes to the events after `since` and all new ones. Works once per connection.
    pub async fn subscribe(
        &self,
        since: u64,
    ) -> Result<mpsc::Receiver<ClusterEvent>, PlaygroundError> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner).take();
        let events = events.ok_or_else(|| {
            PlaygroundError::Protocol("this connection has already subscribed".to_owned())
        })?;
        self.perform(Request::Subscribe { since }).await?;
        Ok(events)
    }
}

/// Checks that the process behind the socket belongs to this user, because its answers are trusted.
fn check_peer(socket: &Path, stream: &UnixStream) -> Result<(), PlaygroundError> {
    let peer = stream.peer_cred().map_err(PlaygroundError::file("read", socket))?;
    if ownership::is_trusted(peer.uid()) {
        return Ok(());
    }
    let why = format!("is served by another user (uid {})", peer.uid());
    Err(PlaygroundError::Unsafe { path: socket.to_owned(), why })
}

async fn read_all(mut reader: LineReader, waiting: Waiting, events: mpsc::Sender<ClusterEvent>) {
    while let Ok(Some(message)) = reader.next::<Message>().await {
        match message {
            Message::Hello { .. } => {}
            Message::Answer { id, result } => {
                if let Some(answered) = with_calls(&waiting, |calls| calls.remove(&id)).flatten() {
                    // The caller may have given up.
                    let _ = answered.send(result);
                }
            }
            Message::Event(event) => {
                // Unread events must not delay answers.
                if let Err(mpsc::error::TrySendError::Full(event)) = events.try_send(event) {
                    tracing::debug!(seq = event.seq, "an event was dropped: the channel is full");
                }
            }
        }
    }
    // Dropping the senders ends every outstanding call with an error.
    waiting.lock().unwrap_or_else(PoisonError::into_inner).take();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_fails_when_the_supervisor_still_reads_but_has_stopped_answering() {
        let (near, far) = UnixStream::pair().unwrap();
        let (_reads, mut write) = far.into_split();
        let hello = Message::Hello { version: VERSION, newest: None, pid: 1 };
        write_line(&mut write, &hello).await.unwrap();
        drop(write);
        let client = Client::greet("a", near, Session::new(None)).await.unwrap().unwrap();
        let mut events = client.events.lock().unwrap().take().unwrap();
        assert!(events.recv().await.is_none());
        let called = tokio::time::timeout(Duration::from_secs(20), client.view()).await;
        assert!(called.expect("an end").is_err());
    }
}
