//! Tells a slow replica from one that has stopped.
//!
//! A replica makes *progress* when bytes arrive from it, or when it takes bytes that had to wait.
//! Bytes that merely fit into a socket's buffer do not count: the kernel of a frozen process accepts
//! those too. All connections to one replica share their progress, so a request may queue behind
//! others on a slow network for any length of time.

use std::cell::Cell;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;

use super::error::RequestError;

/// A request fails once its replica has made no progress for this long. The longest wait that a
/// replica grants by default is 30 s.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(35);

/// The timeout is counted in this many steps. A pause of this process, such as by Ctrl-Z, then uses
/// up one step and not the whole timeout.
const STEPS: u32 = 140;

/// Counts the signs of progress from one replica. Clones share the count.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress(Rc<Cell<u64>>);

impl Progress {
    fn record(&self) {
        self.0.set(self.0.get() + 1);
    }

    /// Runs `work` until it ends, or until the replica has made no progress for [`STALL_TIMEOUT`].
    pub(super) async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, RequestError> {
        let (mut work, mut quiet_steps) = (pin!(work), 0);
        while quiet_steps < STEPS {
            let before = self.0.get();
            match timeout(STALL_TIMEOUT / STEPS, &mut work).await {
                Ok(output) => return Ok(output),
                Err(_) if self.0.get() == before => quiet_steps += 1,
                Err(_) => quiet_steps = 0,
            }
        }
        Err(RequestError::TimedOut(STALL_TIMEOUT))
    }
}

/// A connection that records its replica's progress.
#[derive(Debug)]
pub(super) struct Watched<S> {
    stream: S,
    progress: Progress,
    is_write_blocked: bool,
}

impl<S> Watched<S> {
    pub(super) fn new(stream: S, progress: Progress) -> Self {
        Self {
            stream,
            progress,
            is_write_blocked: false,
        }
    }

    pub(super) fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.progress.record();
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        if self.is_write_blocked && matches!(written, Poll::Ready(Ok(1..))) {
            self.progress.record();
        }
        self.is_write_blocked = written.is_pending();
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::{Instant, advance, sleep};

    use super::*;

    const ALMOST: Duration = Duration::from_secs(34);

    /// Returns both ends of a connection that buffers ten bytes, and the client's progress.
    fn connected() -> (Watched<DuplexStream>, DuplexStream, Progress) {
        let ((client, replica), progress) = (duplex(10), Progress::default());
        (Watched::new(client, progress.clone()), replica, progress)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_request_and_a_slow_response_have_no_total_limit() {
        let (mut client, mut replica, progress) = connected();
        tokio::spawn(async move {
            for _ in 0..4 {
                sleep(ALMOST).await;
                replica.read_exact(&mut [0; 10]).await.unwrap();
            }
            for _ in 0..4 {
                replica.write_all(b"x").await.unwrap();
                sleep(ALMOST).await;
            }
        });
        let exchange = async {
            client.write_all(&[0; 50]).await.unwrap();
            client.read_to_end(&mut Vec::new()).await.unwrap()
        };
        assert_eq!(progress.watch(exchange).await, Ok(4));
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_that_only_fill_a_buffer_are_no_progress() {
        let (mut client, _replica, progress) = connected();
        let start = Instant::now();
        let requests = async {
            while client.write_all(b"x").await.is_ok() {
                sleep(Duration::from_secs(5)).await;
            }
        };
        assert!(progress.watch(requests).await.is_err());
        assert_eq!(start.elapsed(), STALL_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_does_not_use_up_the_timeout() {
        let paused = async {
            tokio::task::yield_now().await;
            advance(STALL_TIMEOUT * 9).await;
            sleep(Duration::from_secs(1)).await;
        };
        assert_eq!(Progress::default().watch(paused).await, Ok(()));
    }
}
