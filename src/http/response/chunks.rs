//! Sends a large response body in chunks, to save memory. actix-web copies each chunk into the
//! connection's write buffer. Without chunks, every connection would hold a copy of the whole body.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::body::{BodySize, MessageBody};
use bytes::Bytes;

/// The maximum size of one chunk of a response body, in bytes.
pub(in crate::http) const CHUNK_BYTES: usize = 32 << 10;

/// A response body of known length, made of shared byte buffers. It does not copy the buffers.
#[derive(Debug)]
pub(in crate::http) struct SharedBody(VecDeque<Bytes>);

impl SharedBody {
    /// Returns the concatenation of `parts`.
    pub(in crate::http) fn new<const N: usize>(parts: [Bytes; N]) -> Self {
        Self(parts.into())
    }
}

impl MessageBody for SharedBody {
    type Error = Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.0.iter().map(|part| part.len() as u64).sum())
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Infallible>>> {
        while let Some(part) = self.0.front_mut() {
            if !part.is_empty() {
                let length = part.len().min(CHUNK_BYTES);
                return Poll::Ready(Some(Ok(part.split_to(length))));
            }
            self.0.pop_front();
        }
        Poll::Ready(None)
    }
}

#[cfg(test)]
mod tests {
    use actix_web::body::to_bytes;

    use super::*;

    #[tokio::test]
    async fn the_chunks_add_up_to_the_body_and_none_exceeds_the_limit() {
        let parts = [
            "head".into(),
            vec![b'x'; 3 * CHUNK_BYTES + 1].into(),
            "".into(),
            "tail".into(),
        ];
        let expected = parts.concat();
        let mut body = SharedBody::new(parts.clone());
        assert_eq!(body.size(), BodySize::Sized(expected.len() as u64));
        assert_eq!(to_bytes(SharedBody::new(parts)).await.unwrap(), expected);
        while let Some(chunk) = std::future::poll_fn(|it| Pin::new(&mut body).poll_next(it)).await {
            assert!((1..=CHUNK_BYTES).contains(&chunk.unwrap().len()));
        }
    }
}
