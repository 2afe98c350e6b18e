//! Polls a future only after its own waker was used.
//!
//! A task polls all its futures whenever one of them is woken. For a watch stream, each event
//! would poll the decoder of the client's requests several times, and those polls are not cheap.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Waker, ready};

use super::signal::Signal;

/// The same future; it is polled at first, and then once after each of its wake-ups.
pub fn when_woken<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let signal = Arc::new(Signal::default());
    signal.raise();
    let waker = Waker::from(signal.clone());
    let mut future = Box::pin(future);
    poll_fn(move |context| {
        ready!(signal.poll(context));
        future.as_mut().poll(&mut Context::from_waker(&waker))
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn polls_without_a_wake_up_do_not_reach_the_future() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let mut polls = 0;
        let mut future = pin!(when_woken(poll_fn(|context| {
            polls += 1;
            receiver.poll_unpin(context).map(|_| polls)
        })));
        for _ in 0..5 {
            assert_eq!(future.as_mut().now_or_never(), None);
        }
        tokio::spawn(async { sender.send(()) });
        assert_eq!(future.await, 2);
    }
}
