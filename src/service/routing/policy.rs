//! The differences between the routing of HTTP requests and that of Redis commands.
//!
//! A site's home routes a relayed command like one of its own clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::id::{Address, ShardId};
use crate::core::sharding::routing::{Distance, OwnerChoice};
use crate::core::wire::forward::ForwardedOperation;

/// The rules by which a router chooses the owner for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::service) struct RoutingPolicy {
    /// The owner that checks a forwarded condition.
    conditions_at: OwnerChoice,
    /// If this node owns the key but lacks a dependency, another owner within this distance may
    /// serve the request. `None` if no other owner may.
    pub(super) stand_ins_within: Option<Distance>,
    /// True if small batches travel on the link, like requests for one key.
    sends_batches_on_links: bool,
    /// True if a request is retried while no owner serves it, although all are up, as in a new
    /// cluster. If a home refused instead, the other nodes of its site would run their commands
    /// themselves.
    pub(in crate::service) awaits_starting_owners: bool,
    /// True if a request waits for an owner's long span. The other owners lack its latest writes.
    pub(super) awaits_long_spans: bool,
}

impl RoutingPolicy {
    /// The policy for HTTP clients, which carry their own metadata. Their conditional writes
    /// compete across nodes, so all go to one owner. Each client chooses between a wait and a
    /// refusal.
    pub(super) const OWN_METADATA: Self = Self {
        conditions_at: OwnerChoice::First,
        stand_ins_within: None,
        sends_batches_on_links: false,
        awaits_long_spans: false,
        awaits_starting_owners: false,
    };

    /// The policy for the node session, whose callers share their metadata. They lock a key while
    /// they use it, so any owner that has their dependencies can check a condition. A wait would
    /// hold up all callers.
    pub(in crate::service) const SHARED_METADATA: Self = Self {
        conditions_at: OwnerChoice::Nearest,
        stand_ins_within: Some(Distance::ANY),
        sends_batches_on_links: true,
        awaits_long_spans: true,
        awaits_starting_owners: false,
    };

    /// Adapts the policy to a node with a site. Only nearby owners may stand in, because during a
    /// long repair the site would not see the writes that it had made at a distant owner.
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

/// The peers that report a slow disk or have just returned. Empty without a site.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlowOwners(Arc<Mutex<Vec<Address>>>);

impl SlowOwners {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Address>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// For each shard, the owner that has answered the Redis port's latest request. It had the port's
/// dependencies, which another owner may lack while one of its links is broken.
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
