//! Decides how long an attempt waits for a node, from the bytes that the connection has moved.
//!
//! A fixed limit would either abandon a large value on a slow link, or wait long for a frozen node.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::metered::Traffic;

/// Sent bytes may still be in a buffer on the way. They are assumed to leave it at 1 Mbit/s.
const DRAIN_BYTES_PER_S: u32 = 125_000;
/// A slower response is abandoned if another node is left to try.
const RESPONSE_BYTES_PER_S: u32 = 8_000;
/// A waiting attempt looks at the clock and at the node's other connections this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A longer gap between two checks means that this process was suspended, such as by Ctrl-Z. The
/// gap does not count as the node's silence.
const SUSPENSION_MIN: Duration = Duration::from_secs(1);
/// The distance of a deadline that no attempt reaches.
const DECADE: Duration = Duration::from_hours(87600);

/// The time limits of one attempt.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Connecting may take this long, and so may a silence in the exchange that follows. The limits
    /// are separate so that a slow lookup or a distant node leaves a sent write the full time for
    /// its response.
    pub(crate) step: Duration,
    /// The deadline of the whole call.
    pub(crate) deadline: Instant,
    /// True if the call has yet to try another node, and must leave time for it.
    pub(crate) has_alternative: bool,
}

impl Limits {
    /// Returns the limits of an attempt that ends only after `step` without progress.
    pub fn until_stalled(step: Duration) -> Self {
        Self {
            step,
            deadline: Instant::now() + DECADE,
            has_alternative: false,
        }
    }

    /// Runs `work`, which moves the bytes of `traffic`. Returns `None` once the patience runs out.
    pub(crate) async fn watch<T>(
        self,
        traffic: &Traffic,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut checked = Instant::now();
        let mut shared = traffic.shared_progress();
        let mut patience = Patience::new(self, checked);
        let mut work = pin!(work);
        let mut timer = pin!(sleep_until(checked));
        poll_fn(|context| {
            let polled = work.as_mut().poll(context);
            let (sent, received) = traffic.take();
            if polled.is_ready() {
                return polled.map(Some);
            }
            let now = Instant::now();
            patience.excuse(now - std::mem::replace(&mut checked, now));
            let has_shared = std::mem::replace(&mut shared, traffic.shared_progress()) != shared;
            patience.sent(sent, now);
            patience.received(received, now);
            if has_shared {
                patience.silent_since = patience.silent_since.max(now);
            }
            if now >= patience.expires() {
                return Poll::Ready(None);
            }
            timer
                .as_mut()
                .reset(patience.expires().min(now + CHECK_INTERVAL));
            if timer.as_mut().poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }
}

/// The timer of one request and its response.
#[derive(Debug)]
pub(crate) struct Patience {
    limits: Limits,
    /// The node's silence is counted from this time, which may be in the future.
    silent_since: Instant,
}

impl Patience {
    pub(crate) fn new(limits: Limits, now: Instant) -> Self {
        Self {
            limits,
            silent_since: now,
        }
    }

    /// Returns the time at which the attempt is abandoned, unless more bytes move.
    pub(crate) fn expires(&self) -> Instant {
        (self.silent_since + self.limits.step).min(self.limits.deadline)
    }

    fn excuse(&mut self, gap: Duration) {
        if gap > SUSPENSION_MIN {
            self.silent_since += gap;
        }
    }

    fn sent(&mut self, bytes: usize, now: Instant) {
        if bytes == 0 {
            return;
        }
        self.silent_since = self.silent_since.max(now) + transfer(bytes, DRAIN_BYTES_PER_S);
        if self.limits.has_alternative {
            self.silent_since = self.silent_since.min(now + 2 * self.limits.step);
        }
    }

    fn received(&mut self, bytes: usize, now: Instant) {
        if bytes == 0 {
            return;
        }
        self.silent_since = if self.limits.has_alternative {
            now.min(self.silent_since + transfer(bytes, RESPONSE_BYTES_PER_S))
        } else {
            now
        };
    }
}

fn transfer(bytes: usize, bytes_per_s: u32) -> Duration {
    Duration::from_secs(bytes as u64) / bytes_per_s
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::{advance, sleep};

    use super::*;
    use crate::metered::{Metered, NodeProgress};

    const STEP: Duration = Duration::from_secs(35);
    const ALMOST: Duration = Duration::from_secs(34);

    /// Returns the seconds after which an attempt expires. It sends `sent` bytes at once, and then
    /// receives `per_s` bytes each second.
    fn expiry(has_alternative: bool, sent: usize, per_s: usize) -> u64 {
        let start = Instant::now();
        let limits = Limits {
            step: Duration::from_secs(2),
            deadline: start + Duration::from_secs(60),
            has_alternative,
        };
        let mut patience = Patience::new(limits, start);
        let mut now = start;
        patience.sent(sent, now);
        while now + Duration::from_secs(1) < patience.expires() {
            now += Duration::from_secs(1);
            patience.received(per_s, now);
        }
        (patience.expires() - start).as_secs()
    }

    #[test]
    fn a_large_request_gets_more_time_but_leaves_some_for_the_next_node() {
        assert_eq!(expiry(true, 100, 0), 2);
        assert_eq!(expiry(true, 1_000_000, 0), 6);
        assert_eq!(expiry(false, 1_000_000, 0), 10);
    }

    #[test]
    fn a_trickle_is_abandoned_only_for_another_node_or_at_the_deadline() {
        assert_eq!(expiry(true, 100, 1), 2);
        assert_eq!(expiry(true, 100, 10_000), 60);
        assert_eq!(expiry(false, 100, 1), 60);
    }

    /// Runs `work` on one connection that buffers ten bytes, under the timer of another, idle
    /// connection to the same node. Returns false if that timer ends first.
    async fn outlasts_timer(work: impl AsyncFnOnce(Metered<DuplexStream>, DuplexStream)) -> bool {
        let progress = Some(NodeProgress::default());
        let (client, node) = duplex(10);
        let (client, _) = Metered::new(client, progress.clone());
        let (_, idle) = Metered::new((), progress);
        let watched = Limits::until_stalled(STEP).watch(&idle, work(client, node));
        watched.await.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_request_and_a_slow_response_have_no_total_limit() {
        let exchange = outlasts_timer(async |mut client, mut node| {
            tokio::spawn(async move {
                for _ in 0..4 {
                    sleep(ALMOST).await;
                    node.read_exact(&mut [0; 10]).await.unwrap();
                }
                for _ in 0..4 {
                    node.write_all(b"x").await.unwrap();
                    sleep(ALMOST).await;
                }
            });
            client.write_all(&[0; 50]).await.unwrap();
            assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap(), 4);
        });
        assert!(exchange.await);
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_that_only_fill_a_buffer_are_no_progress() {
        let start = Instant::now();
        let requests = outlasts_timer(async |mut client, _node| {
            while client.write_all(b"x").await.is_ok() {
                sleep(Duration::from_secs(5)).await;
            }
        });
        assert!(!requests.await);
        assert_eq!(start.elapsed(), STEP);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_does_not_use_up_the_timeout() {
        let paused = outlasts_timer(async |_, _| {
            tokio::task::yield_now().await;
            advance(STEP * 9).await;
            sleep(Duration::from_secs(1)).await;
        });
        assert!(paused.await);
    }
}
