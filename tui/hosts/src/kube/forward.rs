//! The processes of `kubectl port-forward`. One refused connection ends such a process, so each port has
//! its own.
//!
//! Invariant: a forward that has ended, or whose new connections get no answer, is replaced by a later
//! connection.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::Child;
use tokio::time::{Instant, timeout};

use super::Pod;
use super::kubectl::{Failure, Kubectl, answer_within};
use crate::{Error, child};

const HANGS_AFTER_SECONDS: u64 = 8;
/// A pod in which nothing listens ends each forward at once, and each costs the API server and the kubelet work.
const REPLACED_AFTER: Duration = Duration::from_secs(3);
const BUFFER_BYTES: usize = 256 << 10;

/// When the first connection was opened after which none has received anything.
type Unanswered = Arc<Mutex<Option<Instant>>>;
type Slot = Arc<tokio::sync::Mutex<Option<Forward>>>;

#[derive(Debug)]
struct Forward {
    /// The run of the container that it was started for.
    run: Option<String>,
    kubectl: Child,
    local_port: u16,
    started: Instant,
    unanswered: Unanswered,
}

impl Forward {
    async fn start(kubectl: &Kubectl, pod: &Pod, port: u16) -> Result<Self, Error> {
        let arguments =
            ["port-forward", "--address=127.0.0.1", &pod.reference(), &format!(":{port}")];
        let not_run = |error| child::not_run("kubectl", &error);
        let mut kubectl = kubectl.command(&arguments)?.spawn().map_err(not_run)?;
        if let Some(mut lines) = kubectl.stdout.take().map(|pipe| BufReader::new(pipe).lines()) {
            while let Ok(Some(line)) = lines.next_line().await {
                let Some(local_port) = local_port_in(&line) else { continue };
                // It writes a line for each connection, and would block on a full pipe.
                tokio::spawn(async move {
                    tokio::io::copy(&mut lines.into_inner(), &mut tokio::io::sink()).await
                });
                if let Some(mut errors) = kubectl.stderr.take() {
                    tokio::spawn(async move {
                        tokio::io::copy(&mut errors, &mut tokio::io::sink()).await
                    });
                }
                return Ok(Self {
                    run: pod.run(),
                    kubectl,
                    local_port,
                    started: Instant::now(),
                    unanswered: Arc::default(),
                });
            }
        }
        let output = kubectl.wait_with_output().await.map_err(not_run)?;
        Err(Error::Route(Failure::read(&output.stderr).text))
    }

    fn works_for(&mut self, pod: &Pod) -> bool {
        let limit = Duration::from_secs(crate::timeout::seconds_or(HANGS_AFTER_SECONDS));
        let hangs = self.unanswered.lock().is_some_and(|since| since.elapsed() > limit);
        let has_ended = !matches!(self.kubectl.try_wait(), Ok(None));
        !hangs && self.run == pod.run() && !has_ended
    }

    fn is_to_be_replaced(&mut self, pod: &Pod) -> bool {
        self.run != pod.run() || !self.works_for(pod) && self.started.elapsed() > REPLACED_AFTER
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        let far = TcpStream::connect(("127.0.0.1", self.local_port)).await?;
        far.set_nodelay(true)?;
        let (client, near) = UnixStream::pair()?;
        tokio::spawn(relay(near, far, self.unanswered.clone()));
        Ok(client)
    }
}

/// Reads `Forwarding from 127.0.0.1:40123 -> 2379`.
fn local_port_in(line: &str) -> Option<u16> {
    line.rsplit_once(':')?.1.split_once(" -> ")?.0.parse().ok()
}

/// Copies in both directions until one side closes, and notes whether the first request is answered.
async fn relay(mut near: UnixStream, mut far: TcpStream, unanswered: Unanswered) -> io::Result<()> {
    let ((from_client, mut to_client), (from_pod, mut to_pod)) = (near.split(), far.split());
    let mut from_client = BufReader::with_capacity(BUFFER_BYTES, from_client);
    let mut from_pod = BufReader::with_capacity(BUFFER_BYTES, from_pod);
    // In TLS and in HTTP, the client speaks first.
    if from_client.fill_buf().await?.is_empty() {
        return Ok(());
    }
    unanswered.lock().get_or_insert_with(Instant::now);
    let responses = async {
        if !from_pod.fill_buf().await?.is_empty() {
            *unanswered.lock() = None;
        }
        tokio::io::copy_buf(&mut from_pod, &mut to_client).await?;
        to_client.shutdown().await
    };
    tokio::select! {
        ended = responses => ended,
        ended = tokio::io::copy_buf(&mut from_client, &mut to_pod) => ended.map(drop),
    }
}

/// The forwards, by pod and port.
#[derive(Debug, Default)]
pub struct Forwards(Mutex<HashMap<(String, u16), Slot>>);

impl Forwards {
    fn slot(&self, pod: &Pod, port: u16) -> Slot {
        self.0.lock().entry((pod.name.clone(), port)).or_default().clone()
    }

    /// Starts a forward, unless one works.
    pub async fn start(&self, kubectl: &Kubectl, pod: &Pod, port: u16) -> Result<(), Error> {
        let mut slot = self.slot(pod, port).lock_owned().await;
        slot.take_if(|forward| forward.is_to_be_replaced(pod));
        if slot.is_none() {
            let late = |_| Error::Route("kubectl: port-forward does not respond".to_owned());
            *slot = Some(
                timeout(answer_within(), Forward::start(kubectl, pod, port))
                    .await
                    .map_err(late)??,
            );
        }
        Ok(())
    }

    /// A connection through a forward that works.
    pub async fn connect(&self, pod: &Pod, port: u16) -> Option<UnixStream> {
        let mut slot = self.slot(pod, port).lock_owned().await;
        let forward = slot.as_mut()?;
        if !forward.works_for(pod) {
            return None;
        }
        let stream = forward.connect().await.ok();
        if stream.is_none() {
            // It may have ended already.
            let _ = forward.kubectl.start_kill();
        }
        stream
    }
}
