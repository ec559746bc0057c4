//! The model of a network path: a bottleneck with a finite queue, followed by a delay.

use std::fmt;
use std::time::{Duration, Instant};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

/// A bottleneck queues one round trip's worth of packets, but at least this much.
const QUEUE_MIN: Duration = Duration::from_millis(100);

/// The properties of the path between two regions. They apply to each direction separately.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Path {
    round_trip: Duration,
    jitter: Duration,
    loss_percent: u32,
    /// `None` if the bandwidth is unlimited.
    megabits: Option<u32>,
}

impl Path {
    pub(super) const DIRECT: Self = Self::round_trip_ms(0);

    /// Returns a path without jitter, loss or a limit on its bandwidth.
    pub(crate) const fn round_trip_ms(milliseconds: u64) -> Self {
        Self {
            round_trip: Duration::from_millis(milliseconds),
            jitter: Duration::ZERO,
            loss_percent: 0,
            megabits: None,
        }
    }

    /// Loses 1 % of the packets, and varies the delay by up to 10 % either way.
    pub(crate) fn with_jitter_and_loss(mut self) -> Self {
        self.jitter = self.round_trip / 20;
        self.loss_percent = 1;
        self
    }

    /// Limits the bandwidth, which includes the IP and TCP headers.
    pub(crate) fn megabits_per_second(mut self, megabits: u32) -> Self {
        self.megabits = Some(megabits);
        self
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "round trip {:?}", self.round_trip)?;
        if self.loss_percent > 0 {
            let jitter = self.jitter;
            let loss = self.loss_percent;
            write!(f, ", each way ±{jitter:?} and {loss} % loss")?;
        }
        self.megabits
            .map_or(Ok(()), |it| write!(f, ", {it} Mbit/s"))
    }
}

/// The state of one direction of a path.
#[derive(Debug)]
pub(super) struct Direction {
    path: Path,
    random: ChaCha8Rng,
    /// The time at which the bottleneck will have sent all queued packets.
    idle_at: Instant,
    last_arrival: Instant,
}

impl Direction {
    pub(super) fn new(path: Path, seed: u64, now: Instant) -> Self {
        Self {
            path,
            random: ChaCha8Rng::seed_from_u64(seed),
            idle_at: now,
            last_arrival: now,
        }
    }

    /// Returns the arrival time of a packet that is sent `now`, or `None` if it is dropped. A
    /// packet never overtakes an earlier one, because real jitter comes from queues.
    pub(super) fn send(&mut self, bytes: usize, now: Instant) -> Option<Instant> {
        let path = self.path;
        let overflows = self.idle_at > now + path.round_trip.max(QUEUE_MIN);
        if overflows || self.random.random_ratio(path.loss_percent, 100) {
            return None;
        }
        let at_one_megabit = Duration::from_micros(8 * bytes as u64);
        let transmission = path.megabits.map(|megabits| at_one_megabit / megabits);
        self.idle_at = self.idle_at.max(now) + transmission.unwrap_or_default();
        let least = (path.round_trip / 2).saturating_sub(path.jitter);
        let delay = least + path.jitter.mul_f64(self.random.random_range(0.0..2.0));
        self.last_arrival = self.last_arrival.max(self.idle_at + delay);
        Some(self.last_arrival)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::waiting::now;

    /// Sends `count` packets of 1,000 bytes at once, and returns the delays of those that arrive.
    fn burst(path: Path, count: usize) -> Vec<Duration> {
        let start = now();
        let mut direction = Direction::new(path, 1, start);
        let arrivals = (0..count).filter_map(|_| direction.send(1000, start));
        arrivals.map(|arrival| arrival - start).collect()
    }

    #[test]
    fn a_bottleneck_spaces_packets_and_drops_those_beyond_its_queue() {
        let delays = burst(Path::round_trip_ms(200).megabits_per_second(8), 1000);
        let expected: Vec<_> = (101..=301).map(Duration::from_millis).collect();
        assert_eq!(delays, expected);
    }

    #[test]
    fn a_lossy_path_drops_one_packet_in_a_hundred_and_keeps_the_order() {
        let delays = burst(Path::round_trip_ms(600).with_jitter_and_loss(), 10_000);
        assert!((9_850..9_950).contains(&delays.len()), "{}", delays.len());
        assert!(delays.is_sorted());
        let range = Duration::from_millis(270)..=Duration::from_millis(330);
        assert!(delays.iter().all(|delay| range.contains(delay)));
    }
}
