//! Serves the first few connections on the actors' thread (ADR 21).
//!
//! A request that a worker thread serves must wake the actors' thread, which then wakes the worker
//! again. Those two wake-ups, and the cache traffic between the cores, cost more than the actors'
//! work itself. Serving a connection on the actors' thread ("inline") avoids that cost. The number
//! of inline connections is limited, so that clients cannot delay the heartbeats for long.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::acceptor::Admitted;

/// The handle through which workers pass connections to the actors' thread. A semaphore, which
/// clones share, limits the number of these connections.
#[derive(Debug, Clone)]
pub(super) struct InlineThread {
    places: Arc<Semaphore>,
    /// Each queued connection holds a permit of `places`, so this channel cannot grow without
    /// limit.
    connections: mpsc::UnboundedSender<Transfer>,
}

/// The connections that workers have passed to the actors' thread.
#[derive(Debug)]
pub(super) struct Transfers(mpsc::UnboundedReceiver<Transfer>);

/// A connection on its way from a worker to the actors' thread.
#[derive(Debug)]
struct Transfer {
    admitted: Admitted,
    peer: SocketAddr,
    /// Dropped when the connection ends. The drop frees the connection's permit and wakes the
    /// waiting worker.
    guard: (OwnedSemaphorePermit, oneshot::Sender<()>),
}

impl InlineThread {
    /// Returns a handle that passes at most `places` connections at a time to the actors' thread,
    /// and the receiver for that thread.
    pub(super) fn with_places(places: usize) -> (Self, Transfers) {
        let (connections, received) = mpsc::unbounded_channel();
        let places = Arc::new(Semaphore::new(places));
        (
            Self {
                places,
                connections,
            },
            Transfers(received),
        )
    }

    /// Returns the semaphore that limits the connections on the actors' thread. The Redis commands
    /// that peers relay to this node take permits from the same semaphore.
    pub(super) fn places(&self) -> Arc<Semaphore> {
        self.places.clone()
    }

    /// Passes `admitted` to the actors' thread, and waits until the connection has ended, so that
    /// the worker goes on counting the connection. Returns the connection at once if the actors'
    /// thread already serves its maximum number of connections.
    pub(super) async fn offer(&self, admitted: Admitted, peer: SocketAddr) -> Option<Admitted> {
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            return Some(admitted);
        };
        let (running, ended) = oneshot::channel();
        let guard = (place, running);
        if let Err(refused) = self.connections.send(Transfer {
            admitted,
            peer,
            guard,
        }) {
            return Some(refused.0.admitted);
        }
        let _ = ended.await;
        None
    }
}

impl Transfers {
    /// Runs `serve` in a task of the current thread for each connection, until all workers end.
    pub(super) async fn serve<F>(
        mut self,
        serve: impl Fn(Admitted, SocketAddr) -> F + Clone + 'static,
    ) where
        F: Future + 'static,
    {
        while let Some(Transfer {
            mut admitted,
            peer,
            guard,
        }) = self.0.recv().await
        {
            // If the move fails, the worker's runtime keeps polling the socket. That works too, but
            // is slower.
            if let Err(error) = admitted.stream.move_to_this_thread() {
                log::debug!("cannot move a connection to the actors' thread: {error}");
            }
            let serve = serve.clone();
            actix_rt::spawn(async move {
                // Wait until the newly registered socket is known to be writable, so that the first
                // write does not return `Pending`. If TLS has already buffered a malformed request,
                // actix-web closes the connection without waiting for the error response to be
                // written.
                let _ = admitted.stream.socket().writable().await;
                serve(admitted, peer).await;
                drop(guard);
            });
        }
    }
}
