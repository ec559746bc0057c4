//! Virtual time, and wall clocks that follow it, each with its own adjustable offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use causet::time::WallClock;
use futures::future::LocalBoxFuture;
use tokio::time::Instant;

/// Unix time in milliseconds at the start of every simulation, in January 2027.
pub(super) const EPOCH_MS: i64 = 1_800_000_000_000;

/// Runs `scenario` to completion on this thread, on a clock that advances only when all tasks are
/// idle.
pub fn in_virtual_time<T>(scenario: LocalBoxFuture<'_, T>) -> T {
    actix_rt::System::with_tokio_rt(paused_runtime).block_on(scenario)
}

fn paused_runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without I/O can always be built")
}

/// Returns the virtual time since `started`, in milliseconds.
pub(super) fn elapsed_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// One node's wall clock. Clones share one offset from virtual time, so the simulator can change
/// the clock while the node runs.
#[derive(Debug, Clone)]
pub struct SkewedClock {
    started: Instant,
    offset_ms: Arc<AtomicI64>,
}

impl SkewedClock {
    /// Creates a clock. At the instant `started`, it shows `EPOCH_MS` plus `offset_ms`.
    pub fn new(started: Instant, offset_ms: i64) -> Self {
        let offset_ms = Arc::new(AtomicI64::new(offset_ms));
        Self { started, offset_ms }
    }

    /// Returns how many milliseconds the clock is ahead of virtual time.
    pub fn offset_ms(&self) -> i64 {
        self.offset_ms.load(Ordering::Relaxed)
    }

    /// Moves the clock forward by `by_ms`, or back if that is negative.
    pub fn jump(&self, by_ms: i64) {
        self.offset_ms.fetch_add(by_ms, Ordering::Relaxed);
    }
}

impl WallClock for SkewedClock {
    fn now_ms(&self) -> u64 {
        let elapsed = i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX / 2);
        let now = EPOCH_MS + self.offset_ms.load(Ordering::Relaxed) + elapsed;
        u64::try_from(now).unwrap_or(0)
    }
}
