//! The properties of the path from one node to another.

use std::time::Duration;

use serde::Serialize;

/// The payload of one packet, in bytes.
pub(super) const PACKET_BYTES: usize = 1_400;

/// A connection occupies a route of limited bandwidth for this long before the next connection gets
/// its turn.
const TURN_MS: u64 = 20;

/// One direction of the path between two nodes. Its delay and loss add to those of the
/// [`NetworkConditions`](super::NetworkConditions). The default adds nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Route {
    /// The shortest one-way delay, in microseconds.
    pub delay_us: u64,
    /// The largest random addition to the delay, in microseconds.
    pub jitter_us: u64,
    /// How many packets in a thousand must be retransmitted.
    pub loss_permille: u32,
    /// The bandwidth that all links and calls on this route share. `None` means no limit.
    pub kbit_per_s: Option<u64>,
}

impl Route {
    /// Returns one direction of a path that has this round trip and no other impairment.
    pub fn with_round_trip_ms(ms: u64) -> Self {
        Self {
            delay_us: ms * 500,
            ..Self::default()
        }
    }

    /// Returns the most bytes that a connection sends in one turn.
    pub(super) fn turn_bytes(self) -> usize {
        let bytes = self.kbit_per_s.map(|kbit| kbit * TURN_MS / 8);
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        bytes.unwrap_or(usize::MAX).max(PACKET_BYTES)
    }

    /// Returns how long `bytes` occupy the route.
    pub(super) fn transmission_time(self, bytes: usize) -> Duration {
        let micros = self.kbit_per_s.map(|kbit| bytes as u64 * 8_000 / kbit);
        Duration::from_micros(micros.unwrap_or(0))
    }
}
