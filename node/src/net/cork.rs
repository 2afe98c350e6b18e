//! Combines the writes of one poll of a connection into one system call, like `TCP_CORK`.
//!
//! The h2 crate writes and flushes after each DATA frame of 256 bytes or more. A write to a socket
//! takes longer than all other work for a small response or a watch event.
//!
//! # Invariant
//! Bytes are held back only during a poll of the future in [`Cork::around`], so no response waits
//! for a later one. At most [`BUFFER_BYTES_MAX`] are held: a client that does not read blocks the
//! writer as before.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::unconstrained;

use crate::state::copy;

const BUFFER_BYTES_MAX: usize = 64 << 10;
/// A larger buffer is freed when it is written, because most connections are idle.
const BUFFER_BYTES_KEPT: usize = 4 << 10;

/// The stream for the HTTP library.
pub struct CorkedIo<S>(Arc<Mutex<Buffered<S>>>);

/// Decides when the bytes of a [`CorkedIo`] are written.
pub struct Cork<S>(Arc<Mutex<Buffered<S>>>);

struct Buffered<S> {
    stream: S,
    bytes: Vec<u8>,
    /// How many of `bytes` the stream has taken.
    written: usize,
    is_corked: bool,
}

/// Wraps a connection.
pub fn cork<S>(stream: S) -> (CorkedIo<S>, Cork<S>) {
    let buffered = Buffered { stream, bytes: Vec::new(), written: 0, is_corked: false };
    let shared = Arc::new(Mutex::new(buffered));
    (CorkedIo(shared.clone()), Cork(shared))
}

impl<S: AsyncWrite + Unpin> Cork<S> {
    /// Runs the future that uses the stream, and writes its bytes after each poll. Ends with the
    /// future, or when the stream fails.
    pub async fn around(self, connection: impl Future) {
        let mut connection = pin!(connection);
        poll_fn(|context| {
            self.0.lock().is_corked = true;
            let has_ended = connection.as_mut().poll(context).is_ready();
            let mut buffered = self.0.lock();
            buffered.is_corked = false;
            // Outside tokio's budget: after the last poll there is no second attempt.
            let flush = pin!(unconstrained(poll_fn(|context| buffered.poll_flush(context))));
            let has_failed = matches!(flush.poll(context), Poll::Ready(Err(_)));
            if has_ended || has_failed { Poll::Ready(()) } else { Poll::Pending }
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.bytes.len() {
            let rest = &self.bytes[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.bytes.clear();
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        if self.bytes.capacity() > BUFFER_BYTES_KEPT {
            self.bytes = Vec::new();
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CorkedIo<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CorkedIo<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let buffered = &mut *self.0.lock();
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        let is_direct = !buffered.is_corked || length > BUFFER_BYTES_MAX;
        if is_direct || buffered.bytes.len() + length > BUFFER_BYTES_MAX {
            ready!(buffered.poll_drain(context))?;
        }
        if is_direct {
            return Pin::new(&mut buffered.stream).poll_write_vectored(context, slices);
        }
        if buffered.bytes.len() + length > BUFFER_BYTES_KEPT {
            // In one step: each doubling would copy the bytes again.
            buffered.bytes.reserve_exact(BUFFER_BYTES_MAX - buffered.bytes.len());
        }
        slices.iter().for_each(|slice| copy::append(&mut buffered.bytes, slice));
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        if buffered.is_corked { Poll::Ready(Ok(())) } else { buffered.poll_flush(context) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        ready!(buffered.poll_flush(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn bytes_leave_at_the_end_of_the_poll_and_at_once_after_an_upgrade() {
        let (near, mut far) = duplex(100);
        let (mut io, cork) = cork(near);
        cork.around(async {
            io.write_all(&[1]).await.unwrap();
            io.flush().await.unwrap();
            assert!(far.read_u8().now_or_never().is_none());
            assert_eq!(far.read_u8().await.unwrap(), 1);
            io.write_all(&[2]).await.unwrap();
        })
        .await;
        assert_eq!(far.read_u8().await.unwrap(), 2);
        io.write_all(&[3]).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 3);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_all_bytes_in_order() {
        let sent: Vec<u8> = (0..300_000_u32).map(|at| (at % 251) as u8).collect();
        for piece in [300, 16_393, BUFFER_BYTES_MAX, BUFFER_BYTES_MAX + 1] {
            let (near, mut far) = duplex(1000);
            let (mut io, cork) = cork(near);
            let writing = cork.around(async {
                for bytes in sent.chunks(piece) {
                    io.write_all(bytes).await.unwrap();
                    assert!(io.0.lock().bytes.len() <= BUFFER_BYTES_MAX);
                }
                io.shutdown().await.unwrap();
            });
            let mut received = Vec::new();
            tokio::join!(writing, far.read_to_end(&mut received)).1.unwrap();
            assert!(received == sent, "pieces of {piece}");
        }
    }

    #[tokio::test]
    async fn a_failed_write_ends_the_connection() {
        let (mut io, cork) = cork(duplex(1).0);
        let serving = cork.around(async {
            io.write_all(b"lost").await.unwrap();
            pending::<()>().await
        });
        assert!(serving.now_or_never().is_some());
    }
}
