//! Everything that this release does only for nodes of protocol 7.
//!
//! Protocol 7 has no patches, batches or snapshots, and forwards every request as a call. Such a
//! node lists a shard with a [`ListRequest`], and answers one with a [`ListPage`]. Those two shapes
//! keep their places in `wire`.
//!
//! To drop the protocol, raise [`PROTOCOL`](super::wire::PROTOCOL), and delete this module and the
//! calls to it.

use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::Change;
use crate::core::sharding::routing::{OwnerChoice, Topology};
use crate::core::snapshot::{Snapshot, SnapshotRead};
use crate::core::store::{KeyOrder, PartEntry, Selection};
use crate::core::wire::forward::{ForwardedOperation, ListPage, ListRequest, Part, PartKind};
use crate::core::write::Dependencies;

const VERSION: u8 = 7;

/// True if a link in this protocol version carries forwarded requests.
pub fn has_forward_frames(version: u8) -> bool {
    version > VERSION
}

/// True if the link to `owner` has a version that lacks the operation.
pub fn is_outdated(owner: Address, operation: &ForwardedOperation, topology: &Topology) -> bool {
    let is_new = match operation {
        ForwardedOperation::ReadPart(_) | ForwardedOperation::WriteRun(_) => true,
        ForwardedOperation::Kvs(request) => {
            let write = request.operation.as_write();
            write.is_some_and(|write| matches!(write.change, Change::Patch(_)))
        }
        ForwardedOperation::KeyCount(_)
        | ForwardedOperation::List(_)
        | ForwardedOperation::OpenFeed(_) => false,
    };
    is_new && topology.version_for(owner) == Some(VERSION)
}

/// Returns the reachable owners of the operation's shard that lack the operation.
pub fn outdated_owners(operation: &ForwardedOperation, topology: &Topology) -> Vec<Address> {
    let shard = operation.shard(&topology.map).into_iter();
    let owners = shard.flat_map(|shard| topology.candidates(shard, OwnerChoice::First));
    owners
        .filter(|owner| is_outdated(*owner, operation, topology))
        .collect()
}

/// Returns the list request that replaces the first round of a page after that has failed. An
/// outdated owner may be the only one that can serve the list.
pub fn substitute(
    operation: &ForwardedOperation,
    topology: &Topology,
) -> Option<ForwardedOperation> {
    let ForwardedOperation::ReadPart(request) = operation else {
        return None;
    };
    let Selection::Page(query, KeyOrder::Ascending) = &request.query.selection else {
        return None;
    };
    let has_outdated = !outdated_owners(operation, topology).is_empty();
    has_outdated.then(|| {
        ForwardedOperation::List(ListRequest {
            shard_range: request.query.shard_range,
            query: query.clone(),
            metadata: request.metadata.clone(),
            wait: None,
        })
    })
}

/// Converts the page of an outdated owner for `read`, which can then become no snapshot. The page's
/// coverage is unknown, and therefore empty.
pub fn part_of(page: ListPage, read: &mut SnapshotRead) -> Part {
    read.forgo_later_rounds();
    let mut values = page.values.into_iter();
    let keys = page.keys.into_iter();
    let entries = keys.map(|key| PartEntry::existing(key, values.next()));
    Part {
        kind: PartKind::Current {
            coverage: Dependencies::default(),
            end: page.after,
            position: None,
        },
        entries: entries.collect(),
        now: Timestamp::ZERO,
        metadata: page.metadata,
        lost: page.lost,
    }
}

/// Returns the read that serves the list request of an outdated node in one round.
pub fn read_for(request: ListRequest) -> SnapshotRead {
    let selection = Selection::Page(request.query, KeyOrder::Ascending);
    let ranges = [request.shard_range].into_iter();
    SnapshotRead::new(&selection, ranges, request.metadata)
}

/// Returns the response after that round. The node expects a snapshot of this shard, so there is no
/// page if the read lacks a cause in it.
pub fn page_of(read: SnapshotRead) -> Option<ListPage> {
    read.is_complete().then(|| read.finish().into())
}

impl From<Snapshot> for ListPage {
    fn from(snapshot: Snapshot) -> Self {
        let mut page = Self {
            after: snapshot.after,
            metadata: snapshot.metadata,
            lost: snapshot.lost,
            ..Self::default()
        };
        for entry in snapshot.entries {
            page.keys.push(entry.key);
            page.values.extend(entry.value);
        }
        page
    }
}
