//! The failure detector's evidence that a member is up: the status of this node's link to the
//! member, and the reports of its peers (protocol §11).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::regions::RegionReport;
use crate::core::id::Zone;
use crate::core::id::writer::Member;

/// Whether this node currently receives messages from a peer on the direct link to that peer and,
/// if not, why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Contact {
    /// The link is new, and its first lookup, connection attempt or handshake has not ended. This
    /// lasts at most 3 s.
    #[default]
    Pending,
    /// The link is broken: the peer is silent, or refuses or has closed the connection.
    Absent,
    /// A node answers at the peer's address, but shares no protocol version with this node.
    Incompatible,
    /// A node answers at the peer's address, but does not share this node's cluster secret.
    OtherSecret,
    /// The peer has announced that it is shutting down.
    Left,
    /// Messages from the peer arrive again after an outage, but the link carries no writes yet.
    Settling,
    /// Messages from the peer arrive, and the link carries writes.
    Steady,
}

impl Contact {
    /// True if the peer is running, but has an incompatible version or secret. No link is possible
    /// until an operator intervenes.
    pub fn is_mismatch(self) -> bool {
        matches!(self, Self::Incompatible | Self::OtherSecret)
    }

    /// True if this node *hears* the peer: the link has a connection, and the peer has not been
    /// silent for too long.
    pub fn is_heard(self) -> bool {
        matches!(self, Self::Settling | Self::Steady)
    }
}

/// The state and the timing of this node's link to one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkStatus {
    /// Whether messages from the peer currently arrive.
    pub contact: Contact,
    /// The median round trip in milliseconds, rounded down; 0 before the first measurement. The
    /// round trip includes the time that bytes spend in queues.
    pub round_trip_ms: u64,
    /// How long the peer may be silent before the link breaks, in milliseconds. The timeout grows
    /// with the round trip and with the interval between the peer's heartbeats. The timeout is 0
    /// until the first message from the peer.
    pub silence_ms: u64,
    /// The protocol version of the link's connection; `None` while the link is broken.
    pub version: Option<u8>,
}

impl LinkStatus {
    /// True if both statuses have the same contact and version, and their durations differ by at
    /// most an eighth or 4 ms. Such small differences are noise, and are not worth publishing.
    pub fn resembles(&self, other: &Self) -> bool {
        let is_close = |one: u64, other: u64| one.abs_diff(other) <= (one.min(other) / 8).max(4);
        (self.contact, self.version) == (other.contact, other.version)
            && is_close(self.round_trip_ms, other.round_trip_ms)
            && is_close(self.silence_ms, other.silence_ms)
    }
}

/// A node's direct observations of which other members are alive. The node sends the report on each
/// link whenever the report has changed. A receiver trusts the report for as long as its link to
/// the sender works.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LivenessReport {
    /// The sender's zone, if it has one.
    pub zone: Option<Zone>,
    /// The regions that the sender knows. They travel in a frame of their own, and are `None` until
    /// that frame has arrived.
    #[serde(skip)]
    pub regions: Option<Arc<RegionReport>>,
    /// The nodes from which the sender currently receives messages on its own links.
    pub heard: BTreeSet<Member>,
    /// The members that the sender has seen up and now considers down.
    pub down: BTreeSet<Member>,
}
