//! Measures the resident memory of the process, and tells the parts of the node that can free some.
//! Also lets the allocator return freed memory to the operating system.

use std::time::Duration;

use tokio::time::Instant;

use crate::core::accounting::memory::{MemoryPressure, MemoryUse};
use crate::messages::lifecycle::MemoryMeasured;
use crate::messages::mailbox::Edge;
use crate::metrics::anonymous_memory;
use crate::service::NodeHandle;

/// The minimum time between two warnings about memory pressure, unless the pressure rises.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The longest time that an idle node keeps freed memory.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// Calls the allocator periodically, for as long as the node runs. The allocator has no timer, and
/// returns memory only during its own calls, of which an idle node makes too few.
pub(super) async fn return_freed_memory() {
    loop {
        tokio::time::sleep(COLLECT_INTERVAL).await;
        mimalloc::collect(false);
    }
}

/// Measures the memory periodically, for as long as the node runs. Returns at once if the system
/// reports no resident memory.
pub(super) async fn run(
    limit: u64,
    store_ceiling: u64,
    handle: NodeHandle,
    actors: [Edge<MemoryMeasured>; 2],
) {
    if anonymous_memory().is_none() {
        return;
    }
    let mut memory = MemoryUse::under(limit);
    let mut logged = MemoryPressure::None;
    let mut logged_at = Instant::now();
    loop {
        // The measurement needs a file descriptor, so it can fail briefly. The previous value is
        // then used.
        memory = memory.at(anonymous_memory().unwrap_or(memory.resident));
        let store_bytes = handle.metrics().store_bytes.get().unsigned_abs();
        memory = memory.with_store(store_bytes, store_ceiling);
        handle.metrics().memory_pressure.set(memory.pressure as i64);
        handle.running_exports().review(memory);
        for actor in &actors {
            actor.tell(MemoryMeasured(memory));
        }
        if memory.pressure > logged || logged_at.elapsed() > LOG_INTERVAL {
            warn(memory);
            logged = memory.pressure;
            logged_at = Instant::now();
        }
        tokio::time::sleep(Duration::from_millis(memory.interval_ms())).await;
    }
}

fn warn(memory: MemoryUse) {
    let measure = match memory.pressure {
        MemoryPressure::None | MemoryPressure::Defragment | MemoryPressure::EndExports => return,
        MemoryPressure::Evict => "any evictable keys go early",
        MemoryPressure::RefuseGrowth => {
            "any cache shrinks, and then writes that enlarge the store get 507"
        }
        MemoryPressure::RefuseValues => {
            "it takes no values from clients or peers; delete keys or add memory"
        }
    };
    let [resident, limit] = [memory.resident, memory.limit].map(|bytes| bytes >> 20);
    log::warn!("this node uses {resident} of its {limit} MiB of memory, so {measure}");
}
