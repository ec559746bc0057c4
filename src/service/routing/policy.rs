//! The differences between the routing of HTTP requests and that of Redis commands.
//!
//! A node that runs a relayed Redis command routes it like a command from one of its own clients.

use crate::core::sharding::routing::OwnerChoice;
use crate::core::wire::forward::ForwardedOperation;

/// The rules by which a router chooses the owner for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::service) struct RoutingPolicy {
    /// Which owner receives a forwarded conditional write and checks its condition.
    conditions_at: OwnerChoice,
    /// True if small batches are forwarded on the persistent link, like requests for one key, and
    /// not as HTTP calls.
    sends_batches_on_links: bool,
    /// True if a request waits, and does not fail over, when a long Redis transaction or script
    /// blocks the owner. The other owners lack that owner's latest writes.
    pub(super) awaits_long_spans: bool,
}

impl RoutingPolicy {
    /// The policy for HTTP clients, which carry their own causal metadata. Conditional writes to a
    /// key can arrive through different nodes, so all such writes go to the same owner. Each client
    /// chooses whether to wait for missing dependencies or be refused.
    pub(super) const OWN_METADATA: Self = Self {
        conditions_at: OwnerChoice::First,
        sends_batches_on_links: false,
        awaits_long_spans: false,
    };

    /// The policy for a node's Redis clients, which share one causal session. These clients lock a
    /// key while using it, so any owner that has the session's dependencies can check a condition.
    pub(in crate::service) const SHARED_METADATA: Self = Self {
        conditions_at: OwnerChoice::Nearest,
        sends_batches_on_links: true,
        awaits_long_spans: true,
    };

    pub(in crate::service) fn owner_for(self, operation: &ForwardedOperation) -> OwnerChoice {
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
