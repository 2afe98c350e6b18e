//! A gRPC client that writes HTTP/2 frames itself, at a fraction of tonic's processor time. So a
//! generator on the members' machine measures them and not itself. It has no TLS and no login.
//!
//! Invariant: the frames of all clients that are ready leave in one write.

mod session;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes, BytesMut};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;
use tonic::Status;

use session::Session;

const READ_BYTES: usize = 64 << 10;

/// A connection; it ends with its last clone and call, and is never opened again.
#[derive(Clone)]
pub struct FrameLink {
    shared: Arc<Shared>,
    _task: Arc<Task>,
}

struct Shared {
    session: Mutex<Session>,
    writer: AtomicWaker,
}

struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// An open call. Dropping it cancels it.
pub struct FrameCall {
    link: FrameLink,
    id: u32,
}

impl FrameLink {
    /// Connects to an IP address and port.
    pub async fn open(address: std::net::SocketAddr) -> io::Result<Self> {
        let mut socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let session = Mutex::new(Session::new(&address.to_string()));
        let shared = Arc::new(Shared { session, writer: AtomicWaker::new() });
        let (own, mut input) = (shared.clone(), BytesMut::new());
        let task = tokio::spawn(async move {
            let status = poll_fn(|context| match own.exchange(&mut socket, &mut input, context) {
                Ok(()) => Poll::Pending,
                Err(status) => Poll::Ready(status),
            });
            let status = status.await;
            own.session.lock().end(status);
        });
        Ok(Self { shared, _task: Arc::new(Task(task.abort_handle())) })
    }

    /// Begins a call with its first message, which may be its last.
    pub fn call(
        &self,
        path: &'static str,
        first: &[u8],
        is_last: bool,
    ) -> Result<FrameCall, Status> {
        let mut session = self.shared.session.lock();
        let id = session.open(path)?;
        session.send(id, first, is_last);
        self.shared.writer.wake();
        Ok(FrameCall { link: self.clone(), id })
    }
}

impl Shared {
    /// Reads and writes until the socket would block.
    fn exchange(
        &self,
        socket: &mut TcpStream,
        input: &mut BytesMut,
        context: &mut Context<'_>,
    ) -> Result<(), Status> {
        let broken = |error: io::Error| Status::unavailable(error.to_string());
        self.writer.register(context.waker());
        let session = &mut *self.session.lock();
        loop {
            input.reserve(READ_BYTES);
            let Poll::Ready(read) = pin!(socket.read_buf(input)).poll(context) else { break };
            if read.map_err(broken)? == 0 {
                return Err(broken(io::ErrorKind::UnexpectedEof.into()));
            }
            session.receive(input)?;
        }
        while !session.out.is_empty()
            && let Poll::Ready(written) = Pin::new(&mut *socket).poll_write(context, &session.out)
        {
            session.out.advance(written.map_err(broken)?);
        }
        Ok(())
    }
}

impl FrameCall {
    /// Sends a further message of a stream.
    pub fn send(&self, message: &[u8]) {
        self.link.shared.session.lock().send(self.id, message, false);
        self.link.shared.writer.wake();
    }

    /// The next message, or `None` at the end.
    pub async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        poll_fn(|context| self.link.shared.session.lock().message(self.id, context.waker())).await
    }
}

impl Drop for FrameCall {
    fn drop(&mut self) {
        let mut session = self.link.shared.session.lock();
        session.close(self.id);
        if !session.out.is_empty() {
            self.link.shared.writer.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, Response};
    use tokio::net::TcpListener;
    use tonic::Code;

    use super::*;

    /// Echoes the bodies of `/echo`, with HTTP/2's smallest windows; other paths are not found.
    async fn serve(listener: TcpListener) {
        let mut server = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        while let Some(Ok((request, mut respond))) = server.accept().await {
            tokio::spawn(async move {
                let is_known = request.uri().path() == "/echo";
                let mut body = request.into_body();
                let mut answer = respond.send_response(Response::new(()), false).unwrap();
                while let Some(Ok(data)) = body.data().await {
                    body.flow_control().release_capacity(data.len()).unwrap();
                    answer.send_data(data, false).unwrap();
                }
                let mut trailers = HeaderMap::new();
                let status = if is_known { Status::ok("") } else { Status::not_found("no such") };
                status.add_header(&mut trailers).unwrap();
                let _ = answer.send_trailers(trailers);
            });
        }
    }

    #[tokio::test]
    async fn messages_of_any_size_errors_and_the_end_of_the_connection_arrive() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let link = FrameLink::open(listener.local_addr().unwrap()).await.unwrap();
        let server = tokio::spawn(serve(listener));
        // Together larger than this side's window.
        let messages = [0, 1, 16_379, 70_000, 20 << 20].map(|size| vec![size as u8; size]);
        let calls = messages.each_ref().map(|message| link.call("/echo", message, true).unwrap());
        let refused = link.call("/other", b"x", true).unwrap().message().await.unwrap_err();
        assert_eq!((refused.code(), refused.message()), (Code::NotFound, "no such"));
        for (mut call, message) in calls.into_iter().zip(messages) {
            assert!(call.message().await.unwrap().unwrap() == message);
            assert_eq!(call.message().await.unwrap(), None);
        }
        let mut stream = link.call("/echo", b"one", false).unwrap();
        stream.send(b"two");
        for expected in ["one", "two"] {
            assert_eq!(stream.message().await.unwrap().unwrap(), expected);
        }
        server.abort();
        assert_eq!(stream.message().await.unwrap_err().code(), Code::Unavailable);
        assert!(link.call("/echo", b"", true).is_err());
    }
}
