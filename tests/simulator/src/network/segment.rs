//! The units in which the simulated network carries a connection's bytes.

use bytes::Bytes;
use tokio::time::Instant;

#[derive(Debug, Hash)]
pub(super) enum Segment {
    Data(Bytes),
    /// The sender has closed the connection after its last byte.
    Close,
    /// The sender does not know the connection, or has aborted it.
    Reset,
}

impl Segment {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Data(bytes) => bytes.len(),
            Self::Close | Self::Reset => 0,
        }
    }
}

/// The times that the network has chosen for one segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    /// When the segment stops occupying the route.
    pub(super) departure: Instant,
    pub(super) arrival: Instant,
    pub(super) is_retransmitted: bool,
}
