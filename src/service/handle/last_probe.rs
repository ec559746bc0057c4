//! Shares among a node's threads the result of its last probe, a test of whether the node can
//! forward requests to every other shard.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::core::id::ShardId;
use crate::metrics::Metrics;

/// After a successful test of forwarding to the other shards, the test is skipped for this long.
/// While a web console is open, a healthy node therefore tests this often.
const SUCCESS_LIFETIME: Duration = Duration::from_secs(5);
/// How long the gauge shows a failed probe if no other probe follows. `causet status` may read the
/// gauge this long after the probe.
const FAILURE_LIFETIME: Duration = Duration::from_secs(15);

/// The result of this node's latest test of forwarding to the other shards. Clones share it.
#[derive(Debug, Clone, Default)]
pub(in crate::service) struct LastProbe(Arc<Mutex<Option<ProbeResult>>>);

#[derive(Debug)]
struct ProbeResult {
    ended_at: Instant,
    failed: Vec<ShardId>,
}

impl LastProbe {
    /// Records the shards that did not answer this node's test of forwarding, and lists them in the
    /// `shard_unreachable` gauge.
    pub(in crate::service) fn record(&self, failed: Vec<ShardId>, metrics: &Metrics) {
        let mut last = self.lock();
        let gauge = &metrics.shard_unreachable;
        let before = last.iter().flat_map(|it| &it.failed);
        for recovered in before.filter(|shard| !failed.contains(shard)) {
            let _ = gauge.remove_label_values(&[recovered.to_string()]);
        }
        for shard in &failed {
            gauge.with_label_values(&[shard.to_string()]).set(1);
        }
        let ended_at = Instant::now();
        *last = Some(ProbeResult { ended_at, failed });
    }

    pub(in crate::service) fn is_recent_success(&self) -> bool {
        let last = self.lock();
        last.as_ref()
            .is_some_and(|it| it.failed.is_empty() && it.ended_at.elapsed() < SUCCESS_LIFETIME)
    }

    /// Clears the gauge of unreachable shards if the last probe is older than `FAILURE_LIFETIME`.
    pub(in crate::service) fn update_gauge(&self, metrics: &Metrics) {
        let mut last = self.lock();
        if last
            .take_if(|it| it.ended_at.elapsed() >= FAILURE_LIFETIME)
            .is_some()
        {
            metrics.shard_unreachable.reset();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<ProbeResult>> {
        // The result is replaced as a whole, so it stays valid after a panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
