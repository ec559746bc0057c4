//! The node state that the caller lends to the gate while the gate handles one event.

use crate::core::Millis;
use crate::core::clock::wall_time::WallTime;
use crate::core::replica::Replica;
use crate::core::request::ClientRefusal;
use crate::core::wire::ServingStatus;

/// The time, and the parts of the node that the gate consults or changes.
#[derive(Debug)]
pub struct NodeState<'a> {
    /// Checks dependencies, assigns write IDs, and accounts for the room on the disk.
    pub replica: &'a mut Replica,
    /// How many more requests fit into the mailboxes of the store and the links.
    pub room: usize,
    /// The monotonic time.
    pub now: Millis,
    /// The reading of the node's own wall clock, in milliseconds.
    pub raw_wall_ms: u64,
}

impl NodeState<'_> {
    pub(super) fn wall_time(&mut self) -> WallTime {
        self.replica.wall_time(self.raw_wall_ms, self.now)
    }

    /// Returns the refusal that every request gets while the node is not serving, or `None` if it
    /// serves.
    pub(super) fn status_refusal(&self) -> Option<ClientRefusal> {
        match self.replica.status() {
            ServingStatus::Serving => None,
            ServingStatus::Starting => Some(ClientRefusal::Starting),
            ServingStatus::Removed => Some(ClientRefusal::Removed),
            ServingStatus::Stopping => Some(ClientRefusal::Stopping),
        }
    }
}
