//! The replica's knowledge of its links: their state and timing, and the writes on their way.

use super::Replica;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::LinkStatus;
use crate::core::wire::ArrivingWrites;

impl Replica {
    /// Records the status of the link to `peer`. `None` means that the link no longer exists.
    pub fn set_link(&mut self, peer: Member, status: Option<LinkStatus>) {
        match status {
            Some(status) => self.links.insert(peer, status),
            None => self.links.remove(&peer),
        };
    }

    /// Returns the status of the link to `peer`. A link that has not reported yet is pending.
    pub fn link(&self, peer: Member) -> LinkStatus {
        self.links.get(&peer).copied().unwrap_or_default()
    }

    /// Records which of a peer's writes are delayed on its link, if any.
    pub fn set_arriving(&mut self, peer: Member, arriving: Option<ArrivingWrites>) {
        match arriving {
            Some(arriving) => self.arriving.insert(peer, arriving),
            None => self.arriving.remove(&peer),
        };
    }
}
