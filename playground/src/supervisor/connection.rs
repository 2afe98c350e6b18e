//! Serves the control socket. Each connection has a task that reads and one that writes.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use protocol::{
    ClusterEvent, Refusal, Reply, Request,
    request::{Call, Message, SUPERVISOR_VERSIONS},
};
use tokio::{
    net::{UnixListener, UnixStream, unix::OwnedWriteHalf},
    sync::{broadcast, mpsc, oneshot},
};

use super::Input;
use crate::{
    PlaygroundError, ownership,
    socket::{LineReader, write_line},
};

/// The missed events, and a channel for new ones.
pub(crate) type Subscription = (Vec<ClusterEvent>, broadcast::Receiver<ClusterEvent>);

/// Messages that may wait to be written to a client.
const OUTBOX: usize = 256;

/// Opens the socket. The caller holds the lock of the cluster, so an existing file is stale.
pub(super) fn listen(path: &Path) -> Result<UnixListener, PlaygroundError> {
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path).map_err(PlaygroundError::file("listen on", path))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))
        .map_err(PlaygroundError::file("protect", path))?;
    Ok(listener)
}

pub(super) async fn accept(listener: UnixListener, inbox: mpsc::Sender<Input>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let peer = stream.peer_cred().map(|peer| peer.uid());
                if peer.is_ok_and(ownership::is_trusted) {
                    drop(tokio::spawn(serve(stream, inbox.clone())));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "a client could not be accepted");
                // Probably out of file descriptors: avoid a busy loop.
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    }
}

async fn serve(stream: UnixStream, inbox: mpsc::Sender<Input>) {
    let (read, write) = stream.into_split();
    let (outbox, messages) = mpsc::channel(OUTBOX);
    let writer = tokio::spawn(write_all(write, messages));
    let (version, newest) = SUPERVISOR_VERSIONS.into_inner();
    let hello = Message::Hello { version, newest: Some(newest), pid: std::process::id() };
    let mut reader = LineReader::new(read);
    if outbox.send(hello).await.is_ok() {
        while let Ok(Some(call)) = reader.next::<Call<serde_json::Value>>().await {
            if handle(call, &inbox, &outbox).await.is_none() {
                break;
            }
        }
    }
    drop(outbox);
    // Outstanding answers are still written if the client has only closed its sending side.
    let _ = writer.await;
}

/// The request of a call, if this supervisor knows it and speaks the call's version.
fn known_request(call: Call<serde_json::Value>) -> Result<Request, Refusal> {
    let spoken = call.version.is_none_or(|version| SUPERVISOR_VERSIONS.contains(&version));
    serde_json::from_value(call.request).ok().filter(|_| spoken).ok_or_else(|| Refusal {
        usage: false,
        text: "the supervisor is of another release and does not know this request: stop the \
               cluster and start it again"
            .to_owned(),
    })
}

/// Passes a call to the main task, and sends the answer later. `None` if a channel is closed.
async fn handle(
    call: Call<serde_json::Value>,
    inbox: &mpsc::Sender<Input>,
    outbox: &mpsc::Sender<Message>,
) -> Option<()> {
    let id = call.id;
    let request = match known_request(call) {
        Ok(request) => request,
        Err(refusal) => {
            return outbox.send(Message::Answer { id, result: Err(refusal) }).await.ok();
        }
    };
    if let Request::Subscribe { since } = request {
        let (reply, subscription) = oneshot::channel();
        inbox.send(Input::Subscribe(since, reply)).await.ok()?;
        let subscription = subscription.await.ok()?;
        let result = Ok(Reply::Done(Vec::new()));
        outbox.send(Message::Answer { id, result }).await.ok()?;
        tokio::spawn(forward(subscription, outbox.clone()));
        return Some(());
    }
    let (answered, answer) = oneshot::channel();
    inbox.send(Input::Call(request, answered)).await.ok()?;
    let outbox = outbox.clone();
    tokio::spawn(async move {
        let ended = |_| Err(Refusal { usage: false, text: "the cluster is going down".to_owned() });
        let result = answer.await.unwrap_or_else(ended);
        // The client may have gone.
        let _ = outbox.send(Message::Answer { id, result }).await;
    });
    Some(())
}

async fn forward((missed, mut live): Subscription, outbox: mpsc::Sender<Message>) {
    for event in missed {
        if outbox.send(Message::Event(event)).await.is_err() {
            return;
        }
    }
    loop {
        tokio::select! {
            // Otherwise a closed connection would be noticed only at the next event.
            () = outbox.closed() => return,
            event = live.recv() => match event {
                Ok(event) => {
                    if outbox.send(Message::Event(event)).await.is_err() {
                        return;
                    }
                }
                // The client sees from the sequence numbers that events are missing.
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            },
        }
    }
}

async fn write_all(mut half: OwnedWriteHalf, mut messages: mpsc::Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        if write_line(&mut half, &message).await.is_err() {
            return;
        }
    }
}
