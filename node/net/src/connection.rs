//! A byte stream over TCP or a Unix socket, with or without TLS.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread::{self, ThreadId};

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsStream;

/// A plain socket.
#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// An established connection, after protocol detection and handshake; see [`super`].
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    /// Common name of the remote side's verified certificate.
    pub common_name: Option<String>,
    /// The remote address; `None` for a Unix socket.
    pub remote: Option<SocketAddr>,
    /// Bytes that [`Connection::begins_with`] has read and others have to read again.
    unread: Bytes,
    /// The thread whose runtime the socket is registered with, if its task may move.
    thread: Option<ThreadId>,
    /// Counts against the limit of open connections until it is dropped.
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
enum Stream {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
}

impl Socket {
    /// The remote address; `None` for a Unix socket.
    pub fn remote(&self) -> Option<SocketAddr> {
        match self {
            Socket::Tcp(stream) => stream.peer_addr().ok(),
            Socket::Unix(_) => None,
        }
    }

    /// Registers the socket with the current runtime in place of its own. An error changes nothing.
    fn register_here(&mut self) -> io::Result<()> {
        match self {
            Socket::Tcp(it) => *it = TcpStream::from_std(it.as_fd().try_clone_to_owned()?.into())?,
            Socket::Unix(it) => {
                *it = UnixStream::from_std(it.as_fd().try_clone_to_owned()?.into())?
            }
        }
        Ok(())
    }
}

impl Connection {
    /// A connection without TLS.
    pub fn plain(socket: Socket) -> Self {
        let remote = socket.remote();
        Self::new(Stream::Plain(socket), None, remote)
    }

    /// A connection after its TLS handshake.
    pub fn encrypted(stream: impl Into<TlsStream<Socket>>, common_name: Option<String>) -> Self {
        let stream = stream.into();
        let remote = stream.get_ref().0.remote();
        Self::new(Stream::Tls(Box::new(stream)), common_name, remote)
    }

    fn new(stream: Stream, common_name: Option<String>, remote: Option<SocketAddr>) -> Self {
        Self { stream, common_name, remote, unread: Bytes::new(), thread: None, _permit: None }
    }

    /// Keeps a permit until the connection is closed.
    pub fn holding(self, permit: OwnedSemaphorePermit) -> Self {
        Self { _permit: Some(permit), ..self }
    }

    /// For a task that may move between runtimes of one thread each. `thread` has registered the socket.
    pub fn following_its_task(self, thread: ThreadId) -> Self {
        Self { thread: Some(thread), ..self }
    }

    /// After a move, the thread that was left would have to pass on each wake-up.
    fn follow_its_task(&mut self, context: &Context<'_>) {
        let Some(thread) = self.thread.as_mut().filter(|it| **it != thread::current().id()) else {
            return;
        };
        *thread = thread::current().id();
        let socket = match &mut self.stream {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.get_mut().0,
        };
        if socket.register_here().is_ok() {
            // A write may have waited for the old registration.
            context.waker().wake_by_ref();
        }
    }

    /// Whether the connection uses TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    /// Whether the first bytes from the remote side are `expected`. They are consumed then;
    /// otherwise everything remains to be read.
    pub async fn begins_with(&mut self, expected: &[u8]) -> io::Result<bool> {
        let mut seen = Vec::with_capacity(expected.len());
        while seen.len() < expected.len() && expected.starts_with(&seen) {
            let missing = (expected.len() - seen.len()) as u64;
            if (&mut *self).take(missing).read_buf(&mut seen).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let begins = seen == expected;
        if !begins {
            self.unread = seen.into();
        }
        Ok(begins)
    }
}

macro_rules! each {
    ($this:expr, $stream:ident => $call:expr) => {
        match $this {
            Stream::Plain(Socket::Tcp($stream)) => $call,
            Stream::Plain(Socket::Unix($stream)) => $call,
            Stream::Tls($stream) => $call,
        }
    };
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.follow_its_task(context);
        if !this.unread.is_empty() {
            let count = this.unread.len().min(out.remaining());
            out.put_slice(&this.unread[..count]);
            this.unread.advance(count);
            return Poll::Ready(Ok(()));
        }
        each!(&mut this.stream, stream => Pin::new(stream).poll_read(context, out))
            .map_err(super::go_tls_errors::with_go_text)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        each!(&mut self.get_mut().stream, stream => Pin::new(stream).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(&mut self.get_mut().stream, stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(&mut self.get_mut().stream, stream => Pin::new(stream).poll_shutdown(context))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(
            &mut self.get_mut().stream,
            stream => Pin::new(stream).poll_write_vectored(context, slices)
        )
    }

    fn is_write_vectored(&self) -> bool {
        each!(&self.stream, stream => stream.is_write_vectored())
    }
}

macro_rules! either {
    ($this:expr, $stream:ident => $call:expr) => {
        match $this {
            Socket::Tcp($stream) => $call,
            Socket::Unix($stream) => $call,
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self.get_mut(), stream => Pin::new(stream).poll_read(context, out))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self.get_mut(), stream => Pin::new(stream).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.get_mut(), stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.get_mut(), stream => Pin::new(stream).poll_shutdown(context))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self.get_mut(), stream => Pin::new(stream).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        either!(self, stream => stream.is_write_vectored())
    }
}
