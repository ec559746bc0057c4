//! Sends a large response body in chunks, to save memory. actix-web copies each chunk into the
//! connection's write buffer. Without chunks, every connection would hold a copy of the whole body.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::body::{BodySize, MessageBody};
use bytes::Bytes;

use crate::budget::Hold;

/// The maximum size of one chunk of a response body, in bytes.
pub(in crate::http) const CHUNK_BYTES: usize = 32 << 10;

/// The maximum size of one chunk of a response to a peer. Few connections carry such responses, so
/// the chunks can be larger than for clients, which saves system calls. actix-web frees a write
/// buffer that has grown beyond 128 KiB.
const PEER_CHUNK_BYTES: usize = 120 << 10;

/// A response body of known length, made of shared byte buffers. It does not copy the buffers.
#[derive(Debug)]
pub(in crate::http) struct SharedBody {
    parts: VecDeque<Bytes>,
    chunk_bytes: usize,
    /// Counts `parts` against the response budget until the last one is sent.
    hold: Option<Hold>,
}

impl SharedBody {
    /// Returns the concatenation of `parts`.
    pub(in crate::http) fn new(parts: impl Into<VecDeque<Bytes>>) -> Self {
        Self {
            parts: parts.into(),
            chunk_bytes: CHUNK_BYTES,
            hold: None,
        }
    }

    pub(in crate::http) fn holding(self, hold: Option<Hold>) -> Self {
        Self { hold, ..self }
    }

    /// Like [`SharedBody::new`], for a response to a peer.
    pub(in crate::http) fn for_peer(parts: Vec<Bytes>) -> Self {
        Self {
            chunk_bytes: PEER_CHUNK_BYTES,
            ..Self::new(parts)
        }
    }
}

impl MessageBody for SharedBody {
    type Error = !;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.parts.iter().map(|part| part.len() as u64).sum())
    }

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, !>>> {
        let chunk_bytes = self.chunk_bytes;
        while let Some(part) = self.parts.front_mut() {
            if !part.is_empty() {
                let length = part.len().min(chunk_bytes);
                return Poll::Ready(Some(Ok(part.split_to(length))));
            }
            self.parts.pop_front();
        }
        self.hold = None;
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
