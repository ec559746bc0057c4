//! The replica's knowledge of its links: their state and timing, and the writes on their way.

use super::Replica;
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::LinkStatus;
use crate::core::replica::stability::PeerReports;
use crate::core::wire::ArrivingWrites;

impl Replica {
    /// Records the status of the link to `peer`. `None` means that the link no longer exists.
    pub fn set_link(&mut self, peer: Member, status: Option<LinkStatus>) {
        if let Some(status) = status {
            self.links.insert(peer, status);
        } else {
            self.links.remove(&peer);
            // A link that has stopped reports the end of no request.
            self.requests.cancel(|request| request.peer.member == peer);
        }
        if !self.link(peer).contact.is_heard() {
            self.arriving.remove(&peer);
        }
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

    /// Returns the reports of `peer` if its last heartbeat is recent by the timing of its link.
    pub(super) fn reachable_peer(&self, peer: Member, now: Millis) -> Option<&PeerReports> {
        let silence_ms = self.config.silence_ms.max(self.link(peer).silence_ms);
        let reports = self.stability.peer(peer, &self.cluster);
        reports.filter(|reports| now - reports.received_at < silence_ms)
    }

    /// Returns the reports of all members whose last heartbeat is recent.
    pub(super) fn reachable(&self, now: Millis) -> impl Iterator<Item = &PeerReports> {
        let members = self.other_members();
        members.filter_map(move |peer| self.reachable_peer(peer, now))
    }

    /// Returns the largest round trip to a peer that is heard, in milliseconds.
    pub(super) fn largest_round_trip_ms(&self) -> u64 {
        let heard = self.links.values().filter(|link| link.contact.is_heard());
        heard.map(|link| link.round_trip_ms).max().unwrap_or(0)
    }
}
