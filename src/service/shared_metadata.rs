//! The state that the threads of a node's shared client have in common.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::metadata::history::ClientHistory;

/// Clones refer to the same state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedMetadata(Arc<Mutex<ClientHistory>>);

impl SharedMetadata {
    pub(super) fn lock(&self) -> MutexGuard<'_, ClientHistory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
