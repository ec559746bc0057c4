//! The differences between the routing of HTTP requests and that of Redis commands.
//!
//! A node that runs a relayed Redis command routes it like a command from one of its own clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::id::{Address, ShardId};
use crate::core::sharding::routing::{Distance, OwnerChoice};
use crate::core::wire::forward::ForwardedOperation;

/// The rules by which a router chooses the owner for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::service) struct RoutingPolicy {
    /// Which owner receives a forwarded conditional write and checks its condition.
    conditions_at: OwnerChoice,
    /// If this node owns the key but lacks a dependency, another owner within this distance may
    /// serve the request. `None` if no other owner may.
    pub(super) stand_ins_within: Option<Distance>,
    /// True if small batches are forwarded on the persistent link, like requests for one key, and
    /// not as HTTP calls.
    sends_batches_on_links: bool,
    /// True if a request is retried while all owners are up but none serves yet, as in a new
    /// cluster. If the node that runs a site's Redis commands refused instead, the site's other
    /// nodes would run their commands themselves.
    pub(in crate::service) awaits_starting_owners: bool,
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
        stand_ins_within: None,
        sends_batches_on_links: false,
        awaits_long_spans: false,
        awaits_starting_owners: false,
    };

    /// The policy for a node's Redis clients, which share one causal session. These clients lock a
    /// key while using it, so any owner that has the session's dependencies can check a condition.
    /// Failover is preferred to waiting, because a missing dependency would delay all clients.
    pub(in crate::service) const SHARED_METADATA: Self = Self {
        conditions_at: OwnerChoice::Nearest,
        stand_ins_within: Some(Distance::ANY),
        sends_batches_on_links: true,
        awaits_long_spans: true,
        awaits_starting_owners: false,
    };

    /// Adapts the policy to a node with `--redis-site`. Only nearby owners may serve in place of
    /// this node. If writes went to a distant owner, the site's own replicas could lack those
    /// writes for as long as a repair takes.
    pub(in crate::service) fn in_site(self) -> Self {
        Self {
            stand_ins_within: Some(Distance::LOCAL),
            awaits_starting_owners: true,
            ..self
        }
    }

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

/// The owners to try last: the peers that report a slow disk or have just returned. Empty if the
/// node runs without `--redis-site`.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlowOwners(Arc<Mutex<Vec<Address>>>);

impl SlowOwners {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Address>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// For each shard, the owner that answered the Redis port's latest request. That owner is known to
/// have the Redis clients' causal dependencies. Another owner that has a broken link may lack them.
#[derive(Debug, Clone, Default)]
pub(crate) struct LatestOwners(Arc<Mutex<BTreeMap<ShardId, Address>>>);

impl LatestOwners {
    pub(crate) fn record(&self, shard: ShardId, owner: Address) {
        self.lock().insert(shard, owner);
    }

    pub(crate) fn of(&self, shard: ShardId) -> Option<Address> {
        self.lock().get(&shard).copied()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ShardId, Address>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
