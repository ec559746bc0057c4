//! Lets the node take the snapshots away from its exports when memory is short.
//!
//! A snapshot keeps every value that the store replaces. The stream of a stalled reader is never
//! polled, so it cannot drop its snapshot itself.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::core::accounting::memory::MemoryUse;

/// The chunks that an export has yet to send; `None` once the node has ended the export.
type Remaining = Mutex<Option<Box<dyn Iterator<Item = String> + Send>>>;

/// The running exports, and the latest measurement of the process's resident memory.
#[derive(Default)]
struct Registry {
    resident: u64,
    /// Each export, with the least resident memory since its start.
    exports: Vec<(Weak<Remaining>, u64)>,
}

/// The exports of one node. Clones share them.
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

    /// Ends the exports for which the memory has no room.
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
            // Freeing a snapshot takes longer than a step of the actors may.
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
