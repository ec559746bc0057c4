//! The causal histories of the commands that other nodes delegate to this node.
//!
//! Each delegating node has its own history. The response carries the history back to that node, so
//! a shared history would make one site's commands wait for the writes of other sites.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::core::id::Address;
use crate::service::SharedMetadata;

/// The most causal histories that are kept. Beyond this, all are dropped. That loses nothing,
/// because each delegated request carries its sender's history.
const HISTORIES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct DelegatedHistories(Mutex<BTreeMap<Address, SharedMetadata>>);

impl DelegatedHistories {
    pub(crate) fn of(&self, home: Address) -> SharedMetadata {
        let mut all = self.0.lock();
        if all.len() > HISTORIES_MAX {
            all.clear();
        }
        all.entry(home).or_default().clone()
    }

    /// Tells each history that this node has a new link to a peer (see
    /// [`SharedMetadata::note_new_link`]).
    pub(crate) fn note_new_link(&self) {
        self.0
            .lock()
            .values()
            .for_each(SharedMetadata::note_new_link);
    }
}
