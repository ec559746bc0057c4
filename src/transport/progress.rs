//! Tracks when a call (an HTTP request to a peer) last made progress. The call's timeout counts
//! from that moment.
//!
//! A received byte is certain progress. A sent byte has only reached the kernel, and may still wait
//! in a queue in front of a slow link. No portable interface reports when the byte reaches the
//! peer. An upload therefore also gets the time that the slowest supported link needs to drain such
//! a queue.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use awc::body::{BodySize, MessageBody};
use bytes::Bytes;
use tokio::time::Instant;

/// An upload reports progress after each piece of this size.
const PIECE_BYTES: usize = 64 << 10;

/// The most bytes that are assumed to be queued between two nodes.
const QUEUED_MAX_BYTES: usize = 2 << 20;

/// The time that one byte takes on the slowest supported link, which has 2 Mbit/s.
const BYTE_TIME: Duration = Duration::from_micros(4);

/// The time of a call's last progress, from which the call's timeout counts. Clones share the time.
#[derive(Debug, Clone)]
pub(super) struct Progress(Rc<Cell<Instant>>);

impl Progress {
    pub(super) fn starting() -> Self {
        Self(Rc::new(Cell::new(Instant::now())))
    }

    pub(super) fn last(&self) -> Instant {
        self.0.get()
    }

    /// Records that bytes of the response have arrived, and returns the current time.
    pub(super) fn record_received(&self) -> Instant {
        self.0.set(Instant::now());
        self.0.get()
    }

    fn record_sent(&self, total_bytes: usize) {
        let queued = u32::try_from(total_bytes.min(QUEUED_MAX_BYTES)).unwrap_or(u32::MAX);
        self.0.set(Instant::now() + BYTE_TIME * queued);
    }

    /// Wraps `body` in a request body that updates this `Progress` as it is sent.
    pub(super) fn upload(&self, body: Bytes) -> Upload {
        Upload {
            total_bytes: body.len(),
            remaining: body,
            progress: self.clone(),
        }
    }
}

/// A request body that is sent in pieces, and records progress for each piece. The HTTP client
/// takes the next piece once the socket has accepted the previous one.
#[derive(Debug)]
pub(super) struct Upload {
    total_bytes: usize,
    remaining: Bytes,
    progress: Progress,
}

impl MessageBody for Upload {
    type Error = !;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.total_bytes as u64)
    }

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, !>>> {
        let length = self.remaining.len().min(PIECE_BYTES);
        let piece = self.remaining.split_to(length);
        self.progress
            .record_sent(self.total_bytes - self.remaining.len());
        Poll::Ready((length > 0).then_some(Ok(piece)))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};
    use std::pin::pin;

    use tokio::time::sleep;

    use super::*;
    use crate::transport::{CallError, CallTimeout};

    const TIMEOUT: Duration = Duration::from_secs(2);

    /// Takes the whole body at once, as a large send buffer would.
    async fn send(progress: &Progress, bytes: usize) {
        let mut upload = pin!(progress.upload(vec![0; bytes].into()));
        while poll_fn(|it| upload.as_mut().poll_next(it)).await.is_some() {}
    }

    /// Runs `work`, stalls, and returns the time until the call is given up.
    async fn given_up_after(work: impl AsyncFnOnce(&Progress)) -> Duration {
        let start = Instant::now();
        let progress = Progress::starting();
        let stalling = async {
            work(&progress).await;
            pending::<Result<(), _>>().await
        };
        let call = CallTimeout::Fixed(TIMEOUT).watch(|| progress.last(), stalling);
        assert_eq!(call.await, Err(CallError::TimedOut(TIMEOUT)));
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_counts_from_the_last_received_bytes() {
        assert_eq!(given_up_after(async |_| {}).await, TIMEOUT);
        let download = async |progress: &Progress| {
            for _ in 0..28 {
                sleep(Duration::from_secs(1)).await;
                progress.record_received();
            }
        };
        let expected = Duration::from_secs(28) + TIMEOUT;
        assert_eq!(given_up_after(download).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_buffered_upload_gets_time_to_cross_a_slow_link() {
        let elapsed = given_up_after(async |progress| send(progress, 1_000_000).await);
        assert_eq!(elapsed.await, Duration::from_secs(4) + TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn the_start_of_the_response_ends_the_extra_time_of_the_upload() {
        let exchange = async |progress: &Progress| {
            send(progress, 7_000_000).await;
            sleep(Duration::from_secs(3)).await;
            progress.record_received();
        };
        let expected = Duration::from_secs(3) + TIMEOUT;
        assert_eq!(given_up_after(exchange).await, expected);
    }
}
