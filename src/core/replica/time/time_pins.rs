//! Fixes (*pins*) the time at which each running transaction evaluates expiry (protocol §15,
//! ADR 44).
//!
//! While a pin exists, the node's heartbeats report no wall time later than the pinned time. The
//! other members thus see a node with a slow clock. As a result, no owner removes a value that the
//! transaction can still see, or closes a timestamp at which the transaction could still extend a
//! TTL.

use std::sync::{Arc, Weak};

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;

/// A transaction can delay the expiry of keys for at most this long. Keys may expire during a
/// longer transaction.
const HOLD_MAX_MS: Millis = 30_000;

/// A guard that keeps the cluster from removing the values which are still live at the pinned time.
/// Until the guard is dropped, a transaction can use the pinned time as its
/// [`Metadata::as_of`](crate::core::metadata::Metadata::as_of).
#[derive(Debug)]
pub struct TimePin {
    time: Arc<Timestamp>,
    lead_ms: u64,
}

impl TimePin {
    /// Returns the pinned time.
    pub fn time(&self) -> Timestamp {
        *self.time
    }

    /// Returns how far a faster clock has advanced the pinned time.
    pub fn lead_ms(&self) -> u64 {
        self.lead_ms
    }

    /// Returns the pinned time as this node's clock shows it, without the lead of a faster one.
    /// Clients compare this time with their own clocks.
    pub fn local_time(&self) -> Timestamp {
        Timestamp::from_ms(self.time.ms().saturating_sub(self.lead_ms))
    }
}

/// Weak references to the times that running transactions have pinned, each with the time of the
/// pin's creation. Every tick removes the dropped pins.
#[derive(Debug, Default)]
pub(crate) struct TimePins(Vec<(Weak<Timestamp>, Millis)>);

impl TimePins {
    pub(crate) fn add(&mut self, time: Timestamp, lead_ms: u64, now: Millis) -> TimePin {
        let time = Arc::new(time);
        self.0.push((Arc::downgrade(&time), now));
        TimePin { time, lead_ms }
    }

    pub(crate) fn prune(&mut self, now: Millis) {
        self.0
            .retain(|(pin, since)| pin.strong_count() > 0 && now - since < HOLD_MAX_MS);
    }

    /// Returns the earliest of `wall_ms` and the pinned times.
    pub(super) fn hold(&self, wall_ms: u64) -> u64 {
        let pins = self.0.iter().filter_map(|(pin, _)| pin.upgrade());
        pins.map(|time| time.ms()).fold(wall_ms, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_pin_holds_the_time_until_it_is_dropped_or_too_old() {
        let mut pins = TimePins::default();
        let first = pins.add(Timestamp::from_ms(10), 0, 0);
        let _second = pins.add(Timestamp::from_ms(20), 0, 0);
        assert_eq!(pins.hold(99), 10);
        drop(first);
        pins.prune(HOLD_MAX_MS - 1);
        assert_eq!(pins.hold(99), 20);
        pins.prune(HOLD_MAX_MS);
        assert_eq!(pins.hold(99), 99);
    }
}
