//! Serves the first few connections on the actors' thread (ADR 21).
//!
//! A request on a worker wakes the actors' thread, which then wakes the worker. Those two wake-ups,
//! and the memory that crosses between the cores, cost more than the actors' work itself. The
//! number of inline connections is limited, so that clients cannot delay the heartbeats for long.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::acceptor::Admitted;

/// The workers' access to the actors' thread. Clones share its places.
#[derive(Debug, Clone)]
pub(super) struct InlineThread {
    places: Arc<Semaphore>,
    /// The places bound the length of this channel.
    connections: mpsc::UnboundedSender<Transfer>,
}

/// The connections that workers have passed to the actors' thread.
#[derive(Debug)]
pub(super) struct Transfers(mpsc::UnboundedReceiver<Transfer>);

#[derive(Debug)]
struct Transfer {
    admitted: Admitted,
    peer: SocketAddr,
    /// Dropped when the connection ends.
    guard: (OwnedSemaphorePermit, oneshot::Sender<()>),
}

impl InlineThread {
    /// Returns a thread with room for `places` connections, and its end of the channel.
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

    /// Returns the places, for other work that counts like a connection.
    pub(super) fn places(&self) -> Arc<Semaphore> {
        self.places.clone()
    }

    /// Has the actors' thread serve `admitted`, and waits until the connection has ended, so that
    /// the worker goes on counting it. Returns the connection at once if no place is free.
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
            // After a failure, the worker's runtime goes on polling the socket, which is only
            // slower.
            if let Err(error) = admitted.stream.move_to_this_thread() {
                log::debug!("cannot move a connection to the actors' thread: {error}");
            }
            let serve = serve.clone();
            actix_rt::spawn(async move {
                // A write to a newly registered socket would wait. TLS may have a malformed request
                // in its buffer, and actix-web then closes without waiting for its response to
                // leave.
                let _ = admitted.stream.socket().writable().await;
                serve(admitted, peer).await;
                drop(guard);
            });
        }
    }
}
