//! Lets any thread see whether a long span is open, and offers timeouts that do not count the time
//! spent in one. A span is an atomic set of writes. It is long once a Redis transaction or script
//! has kept it open for 100 ms.

use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use super::NodeHandle;
use crate::core::redis::span::LongSpans;
use crate::messages::shared_value::SharedValue;

impl NodeHandle {
    pub(crate) fn long_spans(&self) -> &SharedValue<LongSpans> {
        &self.parts.long_spans
    }

    /// True while a transaction or a script makes the node's other writes wait.
    pub(crate) fn is_in_long_span(&self) -> bool {
        self.long_spans().get().is_open()
    }

    /// Waits until the current long span has ended, if there is one. A span (an atomic set of
    /// writes) is long once a Redis transaction or script has kept it open for 100 ms.
    pub(crate) async fn await_span_end(&self) {
        let present = *self.long_spans().get();
        self.long_spans()
            .wait_for(|it| !it.is_open() || *it != present)
            .await;
    }

    /// Returns the remaining time of the cooldown that follows a long-running Redis transaction or
    /// script. During the cooldown, a script or transaction has to wait if the previous run of that
    /// script, or the client's previous transaction, was long too.
    pub(crate) fn cooldown(&self) -> Duration {
        let spans = self.long_spans().get();
        Duration::from_micros(spans.cooldown_us(self.parts.uptime.now_us()))
    }

    /// Returns the uptime without the time spent in long spans, during which a Redis transaction or
    /// script blocks other writes.
    pub(in crate::service) fn time_outside_spans(&self) -> Duration {
        let spans = self.long_spans().get();
        Duration::from_micros(spans.time_outside_us(self.parts.uptime.now_us()))
    }

    /// Runs `work`, and returns `None` if it takes longer than `limit`. The time during which a
    /// long Redis transaction or script blocks other writes does not count.
    pub(crate) async fn timeout_outside_spans<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let deadline = self.time_outside_spans() + limit;
        let mut work = pin!(work);
        let mut rest = limit;
        loop {
            if let Ok(result) = timeout(rest, &mut work).await {
                return Some(result);
            }
            rest = deadline.saturating_sub(self.time_outside_spans());
            if rest.is_zero() {
                return None;
            }
        }
    }
}
