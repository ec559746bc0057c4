//! Reads the hello (the first handshake message) of each connection that another node opens for a
//! link, and hands the connection to `Broadcaster`.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::messages::mailbox::Edge;
use crate::messages::peers::AcceptLink;
use crate::service::NodeHandle;
use crate::transport::LinkStream;

/// The maximum number of inbound connections whose first handshake message has yet to arrive.
/// Further connections are closed, and their nodes dial again.
const HELLOS_MAX: usize = 256;

/// Accepts the connections that other nodes open for links, and passes them to `Broadcaster`.
#[derive(Debug)]
pub(super) struct LinkAcceptor {
    handle: NodeHandle,
    broadcaster: Edge<AcceptLink>,
    hellos: Arc<Semaphore>,
}

impl LinkAcceptor {
    pub(super) fn new(handle: NodeHandle, broadcaster: Edge<AcceptLink>) -> Self {
        Self {
            handle,
            broadcaster,
            hellos: Arc::new(Semaphore::new(HELLOS_MAX)),
        }
    }

    pub(super) fn accept(&self, stream: Box<dyn LinkStream>) {
        let Ok(permit) = self.hellos.clone().try_acquire_owned() else {
            return stream.reset();
        };
        let handle = self.handle.clone();
        let broadcaster = self.broadcaster.clone();
        actix_rt::spawn(async move {
            if let Some(offered) = handle.open_link(stream).await {
                // If the mailbox is full, the connection closes and the peer dials again.
                let _ = broadcaster.offer(AcceptLink { offered });
            }
            drop(permit);
        });
    }
}
