//! Lets the node abort exports and free their snapshots when memory is short.
//!
//! An export's snapshot keeps old values in memory after the store has replaced them. If the client
//! has stalled, the export's stream is never polled, so the stream cannot drop the snapshot itself.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::core::accounting::memory::MemoryUse;

/// The chunks that an export has yet to send; `None` once the node has ended the export.
type Remaining = Mutex<Option<Box<dyn Iterator<Item = String> + Send>>>;

/// The running exports, and the latest measurement of the process's resident memory.
#[derive(Default)]
struct Registry {
    resident: u64,
    /// Each export, with the lowest resident memory that was measured since the export started.
    exports: Vec<(Weak<Remaining>, u64)>,
}

/// A registry of one node's running exports, through which they can be aborted when memory is
/// short. Clones share the registry.
#[derive(Clone, Default)]
pub(crate) struct RunningExports(Arc<Mutex<Registry>>);

impl fmt::Debug for RunningExports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningExports").finish_non_exhaustive()
    }
}

impl RunningExports {
    /// Registers an export, and returns an iterator over its `chunks`. Once the node has ended the
    /// export, the iterator yields errors.
    pub(crate) fn add<I: Iterator<Item = String> + Send + 'static>(
        &self,
        chunks: I,
    ) -> impl Iterator<Item = Result<String, &'static str>> + use<I> {
        let remaining: Arc<Remaining> = Arc::new(Mutex::new(Some(Box::new(chunks))));
        let registry = &mut *lock(&self.0);
        registry.exports.retain(|(it, _)| it.strong_count() > 0);
        registry
            .exports
            .push((Arc::downgrade(&remaining), registry.resident));
        std::iter::from_fn(move || match &mut *lock(&remaining) {
            Some(chunks) => chunks.next().map(Ok),
            None => Some(Err("the node is short of memory")),
        })
    }

    /// Records a new measurement of the memory, and aborts the exports that the node cannot afford
    /// under the current memory pressure.
    pub(crate) fn review(&self, memory: MemoryUse) {
        let registry = &mut *lock(&self.0);
        registry.resident = memory.resident;
        let ended = registry.exports.extract_if(.., |(_, least)| {
            *least = memory.resident.min(*least);
            memory.ends_export_from(*least)
        });
        for export in ended.filter_map(|(it, _)| it.upgrade()) {
            log::warn!(
                "ended an export for lack of memory; read it faster, or while fewer keys change"
            );
            // The snapshot is freed on a separate thread, because freeing it here would block the
            // actors for too long.
            std::thread::spawn(move || {
                let chunks = lock(&export).take();
                drop(chunks);
            });
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
