//! Response body whose large frames are sent in pieces.
//!
//! The HTTP library may copy a frame at once, which would block the thread. And it gives a frame all
//! of the connection's window that it needs, so a watch event would wait behind every large range.
//!
//! Invariant: the pieces are the bytes of the frames, complete and in order.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

const PIECE_BYTES: usize = 64 << 10;

/// A body with small frames only.
pub struct SplitBody<B> {
    body: B,
    rest: Bytes,
}

impl<B> SplitBody<B> {
    pub fn new(body: B) -> Self {
        Self { body, rest: Bytes::new() }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for SplitBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) if data.len() > PIECE_BYTES => self.rest = data,
                other => {
                    return Poll::Ready(other.map(|it| Ok(it.map_or_else(|it| it, Frame::data))));
                }
            }
        }
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|more| SizeHint::with_exact(more + self.rest.len() as u64)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    #[tokio::test]
    async fn large_frames_are_split_and_trailers_follow() {
        let data = [2 * PIECE_BYTES + 1, 0, 7].map(|size| Frame::data(vec![1; size].into()));
        let frames = data.into_iter().chain([Frame::trailers(http::HeaderMap::new())]);
        let frames = futures::stream::iter(frames.map(Ok::<_, Infallible>));
        let (mut body, mut sizes) = (SplitBody::new(StreamBody::new(frames)), Vec::new());
        while let Some(frame) = body.frame().await {
            sizes.push(frame.unwrap().data_ref().map(Bytes::len));
        }
        assert_eq!(sizes, [Some(PIECE_BYTES), Some(PIECE_BYTES), Some(1), Some(0), Some(7), None]);
    }
}
