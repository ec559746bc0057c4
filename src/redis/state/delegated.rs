//! The causal histories of the commands that other nodes delegate to this node.
//!
//! Each delegating node has its own history for each scope of keys. The response carries the
//! history back to that node, so a shared history would make one site's commands wait for the
//! writes of other sites.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::core::id::{Address, Scope};
use crate::service::SharedMetadata;

/// The most causal histories that are kept. Beyond this, all are dropped. That loses nothing,
/// because each delegated request carries its sender's history.
const HISTORIES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct DelegatedHistories(Mutex<BTreeMap<(Address, Scope), SharedMetadata>>);

impl DelegatedHistories {
    pub(crate) fn of(&self, home: Address, scope: Scope) -> SharedMetadata {
        let mut all = self.lock();
        if all.len() > HISTORIES_MAX {
            all.clear();
        }
        let new = match scope {
            Scope::Site | Scope::Assigned => SharedMetadata::default,
            Scope::Global => SharedMetadata::for_global_keys,
        };
        all.entry((home, scope)).or_insert_with(new).clone()
    }

    /// Tells each history that this node has a new link to a peer (see
    /// [`SharedMetadata::note_new_link`]).
    pub(crate) fn note_new_link(&self) {
        self.lock().values().for_each(SharedMetadata::note_new_link);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(Address, Scope), SharedMetadata>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
