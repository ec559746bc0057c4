//! The points in which the routing of HTTP's requests and of the Redis port differ.
//!
//! A site adds no policy: its home routes a relayed command like one of its own clients.

use crate::core::sharding::routing::OwnerChoice;
use crate::core::wire::forward::ForwardedOperation;

/// The rules by which a router chooses the owner for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RoutingPolicy {
    /// The owner that checks a forwarded condition.
    conditions_at: OwnerChoice,
    /// True if another owner stands in while this node owns the key, but lacks a dependency.
    pub(super) uses_stand_ins: bool,
    /// True if small batches travel on the link, like requests for one key.
    sends_batches_on_links: bool,
}

impl RoutingPolicy {
    /// For clients with their own metadata. Their conditions compete across nodes, so all go to one
    /// owner. Each client chooses between a wait and a refusal.
    pub(super) const OWN_METADATA: Self = Self {
        conditions_at: OwnerChoice::First,
        uses_stand_ins: false,
        sends_batches_on_links: false,
    };

    /// For callers that share their metadata. They take turns at a key, so any owner that has their
    /// dependencies can check a condition. A wait would hold up all of them.
    pub(super) const SHARED_METADATA: Self = Self {
        conditions_at: OwnerChoice::Nearest,
        uses_stand_ins: true,
        sends_batches_on_links: true,
    };

    pub(super) fn owner_for(self, operation: &ForwardedOperation) -> OwnerChoice {
        if operation.is_conditional() {
            self.conditions_at
        } else {
            OwnerChoice::Nearest
        }
    }

    pub(super) fn may_use_link(self, operation: &ForwardedOperation) -> bool {
        self.sends_batches_on_links || matches!(operation, ForwardedOperation::Kvs(_))
    }
}
