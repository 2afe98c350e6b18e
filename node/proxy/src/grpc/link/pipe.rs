//! Sends the body of a request on its HTTP/2 stream.
//!
//! Invariant: a frame is read only when the member has room for more than all frames before it.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, SendStream};
use http_body::Body;
use tokio::task::JoinHandle;

/// The task that sends the rest of a body. It ends when this is dropped, which cancels the call.
pub struct Sending(JoinHandle<()>);

impl Drop for Sending {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Sends what there is of a body. Only one that must wait gets a task.
pub fn send<B>(body: B, stream: SendStream<Bytes>) -> Option<Sending>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
{
    let mut pipe = Pipe { body, stream, needs_room: false };
    if pipe.poll(&mut Context::from_waker(Waker::noop())).is_ready() {
        return None;
    }
    let rest = std::future::poll_fn(move |context| pipe.poll(context));
    Some(Sending(tokio::spawn(rest)))
}

struct Pipe<B> {
    body: B,
    stream: SendStream<Bytes>,
    needs_room: bool,
}

impl<B: Body<Data = Bytes> + Unpin> Pipe<B> {
    /// Ends with the body or with the stream. The answer reports the errors of the stream.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.needs_room {
                self.stream.reserve_capacity(1);
                while self.stream.capacity() == 0 {
                    let Some(Ok(_)) = ready!(self.stream.poll_capacity(context)) else {
                        return Poll::Ready(());
                    };
                }
                // An idle stream must not keep a part of the connection's window.
                self.stream.reserve_capacity(0);
                self.needs_room = false;
            }
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
                return self.stream.poll_reset(context).map(drop);
            };
            let data = match frame {
                Some(Ok(frame)) => frame.into_data().ok(),
                None => None,
                Some(Err(_)) => {
                    self.stream.send_reset(Reason::CANCEL);
                    return Poll::Ready(());
                }
            };
            // A request of gRPC has no trailers.
            let is_last = data.is_none() || self.body.is_end_stream();
            if self.stream.send_data(data.unwrap_or_default(), is_last).is_err() || is_last {
                return Poll::Ready(());
            }
            self.needs_room = true;
        }
    }
}
