//! Reserves room in the store for each write, from its write ID until the store has applied it.
//!
//! The store reports its free bytes some messages later. Without reservations, all writes that are
//! admitted meanwhile would count on the same room.
//!
//! Invariant: a write is made only while the reservations are below the free bytes. The writes of
//! this node's clients therefore take the store beyond its limit by one write at most.

use crate::core::request::ClientRefusal;

/// The store's report on its room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoomReport {
    /// The bytes that are left below the store limit.
    pub free_bytes: u64,
    /// The reservations of the writes that the store has applied since its previous report.
    pub released_bytes: u64,
}

/// The room of the store, as the gate knows it.
#[derive(Debug)]
pub(super) struct Room {
    free_bytes: u64,
    reserved_bytes: u64,
}

impl Room {
    pub(super) fn new() -> Self {
        Self {
            free_bytes: u64::MAX,
            reserved_bytes: 0,
        }
    }

    /// Returns the refusal for a write that may add `bytes`, unless there is room for it.
    pub(super) fn refusal(&self, bytes: u64) -> Option<ClientRefusal> {
        if bytes == 0 || self.reserved_bytes < self.free_bytes {
            None
        } else if self.free_bytes == 0 {
            Some(ClientRefusal::StoreFull)
        } else {
            // The writes in flight may take less than they have reserved.
            Some(ClientRefusal::Overloaded)
        }
    }

    pub(super) fn reserve(&mut self, bytes: u64) {
        self.reserved_bytes += bytes;
    }

    pub(super) fn update(&mut self, report: RoomReport) {
        self.free_bytes = report.free_bytes;
        self.reserved_bytes = self.reserved_bytes.saturating_sub(report.released_bytes);
    }
}

/// Decides when the store reports its room: whenever the gate's view may be wrong by an eighth.
/// A store that is far from its limit therefore sends few reports.
#[derive(Debug, Default)]
pub struct RoomReporter {
    /// `None` before the first report.
    reported_free_bytes: Option<u64>,
    released_bytes: u64,
}

impl RoomReporter {
    /// Records that the store has applied a write with this reservation.
    pub fn release(&mut self, bytes: u64) {
        self.released_bytes += bytes;
    }

    /// True if the gate needs a report, given the store's free bytes.
    pub fn is_due(&self, free_bytes: u64) -> bool {
        self.reported_free_bytes.is_none_or(|reported| {
            self.released_bytes + reported.abs_diff(free_bytes) > reported / 8
        })
    }

    /// Returns the next report.
    pub fn report(&mut self, free_bytes: u64) -> RoomReport {
        self.reported_free_bytes = Some(free_bytes);
        RoomReport {
            free_bytes,
            released_bytes: std::mem::take(&mut self.released_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_in_flight_take_the_store_beyond_its_limit_by_one_write_at_most() {
        const LIMIT: u64 = 10_000;
        for in_flight_max in [1, 7, 1_000] {
            let mut room = Room::new();
            let mut reporter = RoomReporter::default();
            let mut used = 0;
            room.update(reporter.report(LIMIT));
            while room.refusal(100) != Some(ClientRefusal::StoreFull) {
                let mut in_flight = 0;
                while in_flight < in_flight_max && room.refusal(100).is_none() {
                    room.reserve(100);
                    in_flight += 1;
                }
                assert!(in_flight > 0, "an idle store with room takes a write");
                for _ in 0..in_flight {
                    used += 70;
                    reporter.release(100);
                    if reporter.is_due(LIMIT.saturating_sub(used)) {
                        room.update(reporter.report(LIMIT.saturating_sub(used)));
                    }
                }
            }
            assert!((LIMIT..LIMIT + 70).contains(&used), "{used}");
            assert_eq!(room.refusal(0), None);
        }
    }
}
