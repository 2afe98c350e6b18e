//! Response stream of a streaming call, together with the future that produces the responses.
//!
//! The connection polls both: there is no task, channel or wake-up between them, so an idle stream
//! is small and ends with its call. The producer pauses while the client reads nothing, so it
//! cannot run ahead of a slow client.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;
use parking_lot::Mutex;

use crate::util::turns;

/// Responses that may be buffered before the client reads the first of them.
const AHEAD: usize = 64;

type Waiting<T> = Arc<Mutex<VecDeque<T>>>;

/// A response stream that drives its own producer; see the module documentation.
pub struct ResponseStream<T> {
    /// `None` once the producer has finished.
    work: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    waiting: Waiting<T>,
}

/// The producer's end of the stream.
pub struct ResponseSender<T>(Waiting<T>);

impl<T: Send + 'static> ResponseStream<T> {
    /// The stream of the responses that `work` sends until it finishes.
    pub fn new<W>(work: impl FnOnce(ResponseSender<T>) -> W) -> Self
    where
        W: Future<Output = ()> + Send + 'static,
    {
        let waiting = Waiting::default();
        Self { work: Some(Box::pin(work(ResponseSender(waiting.clone())))), waiting }
    }
}

impl<T> ResponseSender<T> {
    /// Waits until the buffer has room, then adds a response.
    pub async fn send(&self, answer: T) {
        // Needs no waker: `ResponseStream` polls the producer again whenever the buffer is empty.
        poll_fn(|_| match self.0.lock().len() < AHEAD {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
        self.0.lock().push_back(answer);
    }
}

impl<T> Stream for ResponseStream<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let this = self.get_mut();
        if let Some(answer) = this.waiting.lock().pop_front() {
            return Poll::Ready(Some(answer));
        }
        if turns::is_over() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(work) = &mut this.work
            && work.as_mut().poll(context).is_ready()
        {
            this.work = None;
        }
        match this.waiting.lock().pop_front() {
            Some(answer) => Poll::Ready(Some(answer)),
            None if this.work.is_none() => Poll::Ready(None),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    #[tokio::test]
    async fn responses_arrive_in_order_and_the_stream_ends() {
        let count = 3 * AHEAD + 1;
        let answers = ResponseStream::new(|replies| async move {
            for number in 0..count {
                replies.send(number).await;
            }
        });
        let taken = turns::spawn("test", answers.collect::<Vec<_>>()).await.unwrap();
        assert_eq!(taken, (0..count).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_waiting_producer_is_woken() {
        let (go, went) = tokio::sync::oneshot::channel();
        let mut answers = ResponseStream::new(|replies| async move {
            replies.send(went.await.unwrap()).await;
        });
        assert!(answers.next().now_or_never().is_none());
        let next = turns::spawn("test", async move { answers.next().await });
        go.send(7).unwrap();
        assert_eq!(next.await.unwrap(), Some(7));
    }
}
