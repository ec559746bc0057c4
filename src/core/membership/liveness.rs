//! The failure detector's evidence that a member is up: the status of this node's link to the
//! member, and the reports of its peers (protocol §11).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::core::id::Zone;
use crate::core::id::writer::Member;

/// Whether this node hears a peer on its own link, and why not.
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
    /// The peer is heard again after an outage, but the link carries no writes yet.
    Settling,
    /// The peer is heard, and the link carries writes.
    Steady,
}

impl Contact {
    /// True if the peer runs, but no link is possible until an operator intervenes.
    pub fn is_mismatch(self) -> bool {
        matches!(self, Self::Incompatible | Self::OtherSecret)
    }

    /// True if bytes from the peer arrive in time.
    pub fn is_heard(self) -> bool {
        matches!(self, Self::Settling | Self::Steady)
    }
}

/// The state and the timing of this node's link to one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkStatus {
    /// Whether the peer is heard.
    pub contact: Contact,
    /// The median round trip in milliseconds, rounded down; 0 before the first measurement. It
    /// includes the time that bytes spend in queues.
    pub round_trip_ms: u64,
    /// How long the peer may be silent before the link breaks, in milliseconds. It follows the
    /// round trip and the interval of the peer's heartbeats. 0 until the peer is first heard.
    pub silence_ms: u64,
    /// The protocol version of the link's connection; `None` while the peer is not heard.
    pub version: Option<u8>,
}

impl LinkStatus {
    /// True if the contact and the version are the same, and each time differs by at most an eighth
    /// or 4 ms. Smaller changes are noise, and are not worth a message.
    pub fn resembles(&self, other: &Self) -> bool {
        let is_close = |one: u64, other: u64| one.abs_diff(other) <= (one.min(other) / 8).max(4);
        (self.contact, self.version) == (other.contact, other.version)
            && is_close(self.round_trip_ms, other.round_trip_ms)
            && is_close(self.silence_ms, other.silence_ms)
    }
}

/// A node's first-hand knowledge of the other members. The node sends it on each link whenever it
/// has changed. It remains valid for as long as the sender is heard.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LivenessReport {
    /// The sender's zone, if it has one.
    pub zone: Option<Zone>,
    /// The sender's site. The receiver's link fills it in from the reports of the Redis port.
    #[serde(skip)]
    pub site: Option<Zone>,
    /// The nodes that the sender hears on its own links.
    pub heard: BTreeSet<Member>,
    /// The members that the sender has seen up and now considers down.
    pub down: BTreeSet<Member>,
}
