//! Sizes the requests of a repair from a distant peer, so that they fill the link (protocol §4).
//!
//! Fetching one page per round trip leaves a high-latency link mostly idle. A repair therefore
//! spreads a *window* of bytes over several requests. The window grows while pages return within a
//! few round trips, and shrinks when they take much longer or the link's queue grows. TCP still
//! controls the rate; the window only keeps the connections busy without building a long queue.

use crate::core::Millis;

/// A peer with at least this round trip counts as distant, and may get parallel repair requests. A
/// nearer peer gets one request at a time.
pub(super) const DISTANT_MS: u64 = 10;

/// The maximum number of requests in flight. Each takes a connection and the memory of one page.
const REQUESTS_MAX: usize = 8;

const BYTES_MIN: usize = 64 << 10;
const BYTES_INITIAL: usize = 256 << 10;
const BYTES_MAX: usize = 8 << 20;

/// The factor by which the window grows after a quick page. It matches TCP's slow start, which
/// doubles the rate with each round trip, because a page takes about two round trips.
const GROWTH: usize = 4;

/// The window shrinks once the link's queue adds this many milliseconds to the round trip, because
/// pushes and heartbeats wait in the same queue.
const QUEUE_MAX_MS: u64 = 500;

/// A flow-control window: how many requests and bytes a repair may have in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Window {
    /// The least round trip of the link during this repair. This minimum excludes the queueing
    /// delay that the repair itself causes.
    pub(crate) round_trip_ms: u64,
    /// The number of requests that may be in flight; at least 1.
    pub(crate) requests: usize,
    bytes: usize,
}

/// The measurements of one answered request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PageSample {
    /// The window at the time of the request.
    pub(crate) window: Window,
    pub(super) elapsed_ms: Millis,
    /// True if the page reached its size limit before the last requested slot.
    pub(super) is_cut_short: bool,
    /// The link's current round trip, including its queues.
    pub(crate) round_trip_ms: u64,
}

impl Window {
    /// Returns the first window of a repair, or `None` if the peer is near.
    pub(crate) fn initial(round_trip_ms: u64, is_wide: bool) -> Option<Self> {
        (round_trip_ms >= DISTANT_MS).then_some(Self {
            round_trip_ms,
            requests: if is_wide { REQUESTS_MAX } else { 1 },
            bytes: BYTES_INITIAL,
        })
    }

    /// Returns the size to request for a fragment of a large key. Only one fragment is in flight at
    /// a time, so that fragment may fill the whole window. The window is multiplied by 4 because
    /// the sender measures cells by their size in memory, which is several times their size on the
    /// wire.
    pub(super) fn fragment_bytes(self) -> usize {
        4 * self.bytes
    }

    pub(crate) fn page_bytes(self) -> usize {
        self.bytes / self.requests
    }

    /// Grows or shrinks the window, depending on how quickly a page has arrived. The new size
    /// derives from the window at the time of the request, so parallel requests change the window
    /// only once.
    pub(super) fn adapt(&mut self, sample: PageSample) {
        self.round_trip_ms = self.round_trip_ms.min(sample.round_trip_ms).max(DISTANT_MS);
        let quick_ms = self.round_trip_ms.saturating_mul(5).min(3_000);
        let slow_ms = self.round_trip_ms.saturating_mul(10).clamp(1_000, 5_000);
        let queue_ms = sample.round_trip_ms.saturating_sub(self.round_trip_ms);
        let before = sample.window;
        if sample.elapsed_ms > slow_ms || queue_ms > QUEUE_MAX_MS {
            self.bytes = self.bytes.min(before.bytes / 2).max(BYTES_MIN);
            self.requests = self.requests.min(before.requests / 2).max(1);
        } else if sample.is_cut_short && sample.elapsed_ms <= quick_ms {
            self.bytes = self.bytes.max(before.bytes * GROWTH).min(BYTES_MAX);
            self.requests = (self.requests.max(before.requests * GROWTH)).min(REQUESTS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(window: Window, elapsed_ms: Millis) -> PageSample {
        PageSample {
            window,
            elapsed_ms,
            is_cut_short: true,
            round_trip_ms: window.round_trip_ms,
        }
    }

    /// Returns the successive windows of a bootstrap over a link of this round trip and rate.
    fn windows(round_trip_ms: u64, kbit_per_s: u64) -> impl Iterator<Item = Window> {
        std::iter::successors(Window::initial(round_trip_ms, true), move |window| {
            let elapsed_ms = round_trip_ms + 8 * window.bytes as u64 / kbit_per_s;
            let mut next = *window;
            next.adapt(sample(*window, elapsed_ms));
            Some(next)
        })
    }

    #[test]
    fn a_near_peer_has_no_window_and_only_a_wide_repair_starts_with_several_requests() {
        assert_eq!(Window::initial(DISTANT_MS - 1, true), None);
        let requests = [false, true].map(|it| Window::initial(120, it).unwrap().requests);
        assert_eq!(requests, [1, REQUESTS_MAX]);
    }

    #[test]
    fn pages_grow_up_to_a_limit_on_a_fast_link() {
        let pages = windows(120, 1_000_000).map(|it| it.page_bytes() >> 10);
        assert!(pages.take(5).eq([32, 128, 512, 1_024, 1_024]));
    }

    #[test]
    fn a_slow_link_carries_at_most_one_megabyte_at_a_time() {
        for round_trip_ms in [20, 120, 300, 600] {
            let mut windows = windows(round_trip_ms, 2_000).take(20);
            assert!(windows.all(|it| it.bytes <= 1 << 20), "{round_trip_ms}");
        }
        let last = windows(120, 100).nth(20).unwrap();
        assert_eq!((last.requests, last.bytes), (1, BYTES_MIN));
    }

    #[test]
    fn the_pages_of_one_window_change_it_once() {
        let first = Window::initial(120, true).unwrap();
        for (elapsed_ms, bytes) in [(240, 1 << 20), (800, 256 << 10), (2_000, 128 << 10)] {
            let mut window = first;
            for _ in 0..first.requests {
                window.adapt(sample(first, elapsed_ms));
            }
            assert_eq!(window.bytes, bytes, "{elapsed_ms}");
        }
    }

    #[test]
    fn a_queue_on_the_link_shrinks_the_window_and_a_short_page_does_not_grow_it() {
        let first = Window::initial(600, true).unwrap();
        let mut window = first;
        window.adapt(PageSample {
            is_cut_short: false,
            ..sample(first, 600)
        });
        assert_eq!(window, first);
        window.adapt(PageSample {
            round_trip_ms: 1_500,
            ..sample(first, 1_500)
        });
        assert_eq!((window.requests, window.round_trip_ms), (4, 600));
    }
}
