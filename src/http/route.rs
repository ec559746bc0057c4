//! The routes of a node.
//!
//! The route table is built from [`Route::ALL`]. Exhaustive matches over [`Route`] select each
//! route's handler and access rule, so a new route does not compile until it has both.

use actix_web::http::Method;

use crate::transport::{Call, http};

/// An HTTP route: a path, and the HTTP methods for that path that share a handler and an access
/// rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Reads a key.
    ReadKey,
    /// Writes or deletes a key.
    WriteKey,
    /// Changes a part of a key's value.
    PatchKey,
    /// A call from another node.
    Peer(Call),
    /// Lists keys.
    ListKeys,
    /// Reads many keys as a snapshot.
    BatchGet,
    /// Writes many keys.
    BatchWrite,
    /// Streams the changes to keys as server-sent events.
    Watch,
    /// Returns the number of keys and bytes for each key prefix.
    Usage,
    /// Lists the nodes that are up.
    ReadView,
    /// Adds a node to the view (the list of nodes that are up).
    AddToView,
    /// Removes a node from the view, or makes the cluster stop waiting for that node ("forget").
    RemoveFromView,
    /// Tells clients of release 0.7.0 that they may use every kind of write.
    ReadLevel,
    /// Makes all members dismiss their reports of data loss.
    DismissLosses,
    /// The liveness probe.
    Health,
    /// The readiness probe.
    Ready,
    /// Returns the metrics.
    Metrics,
    /// Returns a summary of this node's data.
    Digest,
    /// Returns all data of this node.
    Export,
    /// Returns a summary of which writes each member has. `causet export` uses the summary to check
    /// that an export is complete.
    Survey,
    /// Lists the shards.
    ShardIds,
    /// Returns this node's shard.
    OwnShard,
    /// Returns the progress of the last reshard.
    ShardStatus,
    /// Changes the number of shards.
    Reshard,
    /// Lists the owners of a shard.
    ShardMembers,
    /// Counts the keys of a shard.
    KeyCount,
    /// Adds an owner to a shard.
    AddMember,
    /// Returns the state of all members, and an assessment of the cluster's health.
    Status,
    /// Returns the commands and clients of this node's Redis port.
    Redis,
    /// Lets this node's site (its group of nodes) take over the Redis queues of a failed site.
    TakeOver,
    /// Makes this node the Redis home of a site that cannot elect one.
    Promote,
    /// Ends the wait of this node's site for the sites that it has not heard since it was down.
    Resume,
    /// Returns the console's page, if the request accepts HTML.
    Console,
    /// Returns a file of the console.
    ConsoleFile,
    /// Returns the OpenAPI description.
    OpenApi,
}

impl Route {
    /// The routes that a node serves. They are tried in this order, so the frequent ones come
    /// first.
    pub const ALL: [Self; 41] = [
        Self::ReadKey,
        Self::WriteKey,
        Self::PatchKey,
        Self::Peer(Call::Forward),
        Self::Peer(Call::Write),
        Self::Peer(Call::Join),
        Self::Peer(Call::Report),
        Self::Peer(Call::Feeds),
        Self::Peer(Call::Inspect),
        Self::Peer(Call::Dismiss),
        Self::ListKeys,
        Self::BatchGet,
        Self::BatchWrite,
        Self::Watch,
        Self::Usage,
        Self::ReadView,
        Self::AddToView,
        Self::RemoveFromView,
        Self::ReadLevel,
        Self::DismissLosses,
        Self::Health,
        Self::Ready,
        Self::Metrics,
        Self::Digest,
        Self::Export,
        Self::Survey,
        Self::ShardIds,
        Self::OwnShard,
        Self::ShardStatus,
        Self::Reshard,
        Self::ShardMembers,
        Self::KeyCount,
        Self::AddMember,
        Self::Status,
        Self::Redis,
        Self::TakeOver,
        Self::Promote,
        Self::Resume,
        Self::Console,
        Self::ConsoleFile,
        Self::OpenApi,
    ];

    /// Returns the route's path. A `{parameter}` at the end stands for one path segment.
    pub fn pattern(self) -> String {
        let pattern = match self {
            Self::Peer(call) => return http::path(call),
            Self::ReadKey | Self::WriteKey | Self::PatchKey => "/kvs/{key}",
            Self::ListKeys => "/kvs",
            Self::BatchGet => "/batch/get",
            Self::BatchWrite => "/batch/write",
            Self::Watch => "/watch",
            Self::Usage => "/usage",
            Self::ReadView | Self::AddToView | Self::RemoveFromView => "/view",
            Self::ReadLevel => "/level",
            Self::DismissLosses => "/losses",
            Self::Health => "/health",
            Self::Ready => "/ready",
            Self::Metrics => "/metrics",
            Self::Digest => "/internal/v1/digest",
            Self::Export => "/internal/v1/export",
            Self::Survey => "/internal/v1/survey",
            Self::ShardIds => "/shard/ids",
            Self::OwnShard => "/shard/node-shard-id",
            Self::ShardStatus => "/shard/status",
            Self::Reshard => "/shard/reshard",
            Self::ShardMembers => "/shard/members/{id}",
            Self::KeyCount => "/shard/key-count/{id}",
            Self::AddMember => "/shard/add-member/{id}",
            Self::Status => "/status",
            Self::Redis => "/redis",
            Self::TakeOver => "/redis/take-over",
            Self::Promote => "/redis/promote",
            Self::Resume => "/redis/resume",
            Self::Console => "/",
            Self::ConsoleFile => "/console/{file}",
            Self::OpenApi => "/openapi.json",
        };
        pattern.to_owned()
    }

    /// Returns the HTTP methods that the route accepts. HEAD needs no handler of its own, because
    /// actix-web omits the body of a response to HEAD.
    pub fn methods(self) -> &'static [Method] {
        match self {
            Self::WriteKey => const { &[Method::PUT, Method::DELETE] },
            Self::PatchKey => const { &[Method::PATCH] },
            Self::Watch => const { &[Method::GET] },
            Self::Peer(_) | Self::BatchGet | Self::BatchWrite => const { &[Method::POST] },
            Self::AddToView
            | Self::Reshard
            | Self::AddMember
            | Self::TakeOver
            | Self::Promote
            | Self::Resume => const { &[Method::PUT] },
            Self::RemoveFromView | Self::DismissLosses => const { &[Method::DELETE] },
            Self::ReadKey
            | Self::ListKeys
            | Self::Usage
            | Self::ReadView
            | Self::ReadLevel
            | Self::Health
            | Self::Ready
            | Self::Metrics
            | Self::Digest
            | Self::Export
            | Self::Survey
            | Self::ShardIds
            | Self::OwnShard
            | Self::ShardStatus
            | Self::ShardMembers
            | Self::KeyCount
            | Self::Status
            | Self::Redis
            | Self::Console
            | Self::ConsoleFile
            | Self::OpenApi => const { &[Method::GET, Method::HEAD] },
        }
    }

    /// True if an overloaded node may refuse the route's requests. Operators and replication must
    /// still get through.
    pub(super) fn is_shed(self) -> bool {
        matches!(
            self,
            Self::ReadKey
                | Self::WriteKey
                | Self::PatchKey
                | Self::ListKeys
                | Self::BatchGet
                | Self::BatchWrite
                | Self::Peer(Call::Forward)
        )
    }

    /// Returns the `route` label in the request metrics.
    pub(super) fn label(self) -> String {
        match self {
            Self::Peer(call) => call.name().to_owned(),
            Self::ListKeys => "/kvs (list)".to_owned(),
            _ => {
                let pattern = self.pattern();
                let literal = pattern.split("/{").next();
                literal.unwrap_or_default().to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_has_a_route() {
        for call in Call::ALL {
            assert!(Route::ALL.contains(&Route::Peer(call)), "{call:?}");
        }
    }
}
