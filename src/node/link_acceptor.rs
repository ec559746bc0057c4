//! Reads the hello (the first handshake message) of each connection that another node opens for a
//! link, and hands the connection to `Broadcaster`.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::core::wire::link::VersionRange;
use crate::messages::mailbox::Edge;
use crate::messages::peers::AcceptLink;
use crate::messages::shared_value::SharedValue;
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
    offered_versions: SharedValue<VersionRange>,
    hellos: Arc<Semaphore>,
}

impl LinkAcceptor {
    pub(super) fn new(
        handle: NodeHandle,
        broadcaster: Edge<AcceptLink>,
        offered_versions: SharedValue<VersionRange>,
    ) -> Self {
        Self {
            handle,
            broadcaster,
            offered_versions,
            hellos: Arc::new(Semaphore::new(HELLOS_MAX)),
        }
    }

    pub(super) fn accept(&self, stream: Box<dyn LinkStream>) {
        let Ok(permit) = self.hellos.clone().try_acquire_owned() else {
            return stream.reset();
        };
        let handle = self.handle.clone();
        let broadcaster = self.broadcaster.clone();
        let own_versions = *self.offered_versions.get();
        actix_rt::spawn(async move {
            if let Some(offered) = handle.open_link(stream).await {
                // The link refuses such a peer, but logs the refusal only if the peer is a member.
                if own_versions.negotiate(offered.versions).is_none() {
                    handle.log_outdated_peer(offered.peer);
                }
                // If the mailbox is full, the connection closes and the peer dials again.
                let _ = broadcaster.offer(AcceptLink { offered });
            }
            drop(permit);
        });
    }
}
