//! A stream that counts the bytes that it moves.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Counts the signs that a node is alive, on all connections to it: bytes arrive from it, or it takes
/// bytes that had to wait. Bytes that merely fit into a buffer do not count, because the kernel of a
/// frozen process accepts those too.
pub(crate) type NodeProgress = Arc<AtomicUsize>;

/// The counters of a [`Metered`] stream. They are shared, because hyper owns the stream.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    sent: AtomicUsize,
    received: AtomicUsize,
    /// `None` if only this stream's own bytes count as its progress.
    node: Option<NodeProgress>,
}

impl Traffic {
    /// Returns the bytes sent and the bytes received since the last call.
    pub(crate) fn take(&self) -> (usize, usize) {
        let take = |counter: &AtomicUsize| counter.swap(0, Ordering::Relaxed);
        (take(&self.sent), take(&self.received))
    }

    /// Returns a number that changes whenever the node makes progress that this stream shares.
    pub(crate) fn shared_progress(&self) -> usize {
        let node = self.node.as_ref();
        node.map_or(0, |count| count.load(Ordering::Relaxed))
    }

    fn share_progress(&self, bytes: usize) {
        if let Some(count) = &self.node {
            count.fetch_add(bytes, Ordering::Relaxed);
        }
    }
}

#[derive(Debug)]
pub(crate) struct Metered<S> {
    stream: S,
    traffic: Arc<Traffic>,
    is_write_blocked: bool,
}

impl<S> Metered<S> {
    pub(crate) fn new(stream: S, node: Option<NodeProgress>) -> (Self, Arc<Traffic>) {
        let traffic = Arc::new(Traffic {
            node,
            ..Traffic::default()
        });
        let metered = Self {
            stream,
            traffic: Arc::clone(&traffic),
            is_write_blocked: false,
        };
        (metered, traffic)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let bytes = buffer.filled().len() - before;
        self.traffic.received.fetch_add(bytes, Ordering::Relaxed);
        self.traffic.share_progress(bytes);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, buffer);
        let was_blocked = std::mem::replace(&mut self.is_write_blocked, written.is_pending());
        let bytes = ready!(written)?;
        if was_blocked {
            self.traffic.share_progress(bytes);
        }
        self.traffic.sent.fetch_add(bytes, Ordering::Relaxed);
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
