//! Backward compatibility with peers that speak the older protocol versions 7 to 12.
//!
//! Protocol 7 has no patches, batches or snapshot reads, and forwards every request over HTTP. A
//! node of that version asks for a shard's keys with a [`ListRequest`], and answers such a request
//! with a [`ListPage`]. Those two types are defined in `wire`, with the other messages.
//!
//! Protocol 8 has no [`WriteOptions`], and reports a key's remaining time to live only together
//! with a value. The encoder always picks the oldest format that can represent a message. Clearing
//! the options and the time to live therefore makes a message readable for a node of protocol 8.
//!
//! To drop support for a protocol version, raise [`PROTOCOL`]. Then delete that version's code in
//! this module, and the calls to that code.

use std::borrow::Cow;

use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::GroupRole;
use crate::core::request::{Change, ClientWrite, WriteOptions};
use crate::core::sharding::routing::{OwnerChoice, Topology};
use crate::core::snapshot::{Snapshot, SnapshotRead};
use crate::core::store::{Examination, KeyOrder, PartEntry, Selection};
use crate::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, ListPage, ListRequest, OwnerError, Part,
    PartKind,
};
use crate::core::wire::link::Frame;
use crate::core::wire::{
    DETOUR_VERSION, INCARNATIONS_VERSION, LONG_SPAN_VERSION, PATCH_VERSION, PROTOCOL,
    QUEUE_VERSION, SPAN_VERSION, STRINGS_VERSION,
};
use crate::core::write::Dependencies;

/// The first protocol version with [`ForwardedOperation::Examine`].
const EXAMINE_VERSION: u8 = 10;

/// The first protocol version with [`ForwardedOperation::ShrinkCache`],
/// [`Examination::Databases`] and [`OwnerError::Evicting`].
const CACHE_VERSION: u8 = 11;

/// True if all connected peers support the request to evict cache keys before a reshard.
pub fn all_shrink_caches(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= CACHE_VERSION)
}

/// True if all peers can check, when they delete a key, that the key's new value will fit in the
/// store.
pub fn all_check_room(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= DETOUR_VERSION)
}

/// True if all connected peers understand a write's [role](GroupRole) in a transaction or script.
pub fn all_know_groups(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= SPAN_VERSION)
}

/// True if all connected peers apply [`WriteOptions::expire`] to a write of the kind
/// `Change::Edit`.
pub fn all_take_edits_with_expiry(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= QUEUE_VERSION)
}

/// True if `peer` retries relayed commands indefinitely when the commands are refused because of a
/// long span (a slow transaction or script).
pub fn awaits_long_spans(peer: Address, topology: &Topology) -> bool {
    topology.version_for(peer) >= Some(LONG_SPAN_VERSION)
}

/// True if `peer` understands a message that registers a blocked command, such as BLPOP, for many
/// keys at once.
pub fn takes_listings(peer: Address, topology: &Topology) -> bool {
    topology.version_for(peer) >= Some(QUEUE_VERSION)
}

/// True if a link in this protocol version carries forwarded requests.
pub fn has_forward_frames(version: u8) -> bool {
    version >= PATCH_VERSION
}

/// True if a link in this protocol version has a frame for the operation.
pub fn has_frame_for(version: u8, operation: &ForwardedOperation) -> bool {
    match operation {
        ForwardedOperation::Kvs(_) => has_forward_frames(version),
        _ => version >= STRINGS_VERSION,
    }
}

/// Converts a push of writes to the most compact encoding that this protocol version supports.
pub fn push_in(version: u8, frame: Frame) -> Frame {
    match frame {
        Frame::Push(batch) if version >= STRINGS_VERSION => Frame::CompactPush(batch),
        other => other,
    }
}

/// True if the protocol version of the link to `owner` is too old for the operation.
pub fn is_outdated(owner: Address, operation: &ForwardedOperation, topology: &Topology) -> bool {
    // An older release would apply a dry-run write instead of only checking it. For a dry run, even
    // an unknown version therefore counts as too old.
    if is_trial(operation) {
        return topology.version_for(owner) < Some(SPAN_VERSION);
    }
    let writes = || operation.writes().iter();
    let is_batch = matches!(
        operation,
        ForwardedOperation::ReadPart(_) | ForwardedOperation::WriteRun(_)
    );
    let needed = if let ForwardedOperation::Examine(request) = operation {
        match request.examination {
            Examination::Usage(..) | Examination::Forms(_) => EXAMINE_VERSION,
            Examination::Databases(_) => CACHE_VERSION,
        }
    } else if matches!(operation, ForwardedOperation::ShrinkCache(..)) {
        CACHE_VERSION
    } else if writes().any(|it| matches!(it.change, Change::Edit(_)) && it.options.expire.is_some())
    {
        QUEUE_VERSION
    } else if writes().any(|write| write.change.patches_elements()) {
        SPAN_VERSION
    } else if is_read_of_level_4(operation) || writes().any(ClientWrite::needs_strings) {
        STRINGS_VERSION
    } else if writes().any(|write| write.options.needs_incarnations()) {
        INCARNATIONS_VERSION
    } else if is_batch || writes().any(|write| write.change.writes_cells()) {
        PATCH_VERSION
    } else {
        PROTOCOL
    };
    topology.version_for(owner).is_some_and(|it| it < needed)
}

fn is_trial(operation: &ForwardedOperation) -> bool {
    match operation {
        ForwardedOperation::Kvs(request) => request.metadata.role == GroupRole::Trial,
        ForwardedOperation::WriteRun(run) => run.metadata.role == GroupRole::Trial,
        _ => false,
    }
}

fn is_read_of_level_4(operation: &ForwardedOperation) -> bool {
    match operation {
        ForwardedOperation::Kvs(request) => matches!(request.operation, KvsOperation::Query(..)),
        ForwardedOperation::ReadPart(request) => {
            matches!(
                request.query.selection,
                Selection::Queries(_) | Selection::Page(_, KeyOrder::BySlot)
            )
        }
        _ => false,
    }
}

/// Adapts the operation to the protocol version of `owner`. That version must not be [too
/// old](is_outdated) for the operation. Before protocol 9, writes have no options, so a forced
/// DELETE becomes an ordinary one.
pub fn operation_for<'a>(
    owner: Address,
    operation: &'a ForwardedOperation,
    topology: &Topology,
) -> Cow<'a, ForwardedOperation> {
    let options = WriteOptions::default();
    // Keep the options if the version is unknown because the link has just ended. An older owner
    // then refuses the request, and the caller tries the next owner.
    if operation.writes().iter().all(|it| it.options == options)
        || (topology.version_for(owner)).is_none_or(|version| version >= INCARNATIONS_VERSION)
    {
        return Cow::Borrowed(operation);
    }
    let plain = |write: &ClientWrite| ClientWrite {
        options,
        ..write.clone()
    };
    let mut older = operation.clone();
    match &mut older {
        ForwardedOperation::Kvs(request) => {
            if let KvsOperation::Write(write) = &mut request.operation {
                *write = plain(write);
            }
        }
        ForwardedOperation::WriteRun(run) => run.writes = run.writes.iter().map(plain).collect(),
        _ => {}
    }
    Cow::Owned(older)
}

/// Adapts `response` for a requester that uses this protocol version, by replacing or removing what
/// that version lacks.
pub fn response_in(version: u8, mut response: ForwardResponse) -> ForwardResponse {
    if version < LONG_SPAN_VERSION {
        response = response.without_long_span();
    }
    match &mut response {
        ForwardResponse::Failed(error @ OwnerError::Evicting) if version < CACHE_VERSION => {
            *error = OwnerError::StoreFull;
        }
        _ if version >= INCARNATIONS_VERSION => {}
        ForwardResponse::Kvs(response) => response.ttl_ms = None,
        ForwardResponse::Run(run) => {
            (run.receipts.iter_mut().flatten()).for_each(|receipt| receipt.ttl_ms = None);
        }
        _ => {}
    }
    response
}

/// Returns the reachable owners of the operation's shard whose protocol version is too old for the
/// operation.
pub fn outdated_owners(operation: &ForwardedOperation, topology: &Topology) -> Vec<Address> {
    let shard = operation.shard(&topology.map).into_iter();
    let owners = shard.flat_map(|shard| topology.candidates(shard, OwnerChoice::First));
    owners
        .filter(|owner| is_outdated(*owner, operation, topology))
        .collect()
}

/// Returns a plain list request to send in place of a snapshot read of a page, after the read's
/// first round has failed. Returns `None` unless the shard has an owner that is too old for
/// snapshot reads. That owner may be the only one that can serve the page.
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

/// Converts a page of listed keys into one shard's response for the snapshot read `read`. The page
/// comes from an owner that is too old for snapshot reads. The read then cannot produce a
/// consistent snapshot. The page does not say which writes the page reflects, so the result's
/// `coverage` is empty.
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

/// Returns the single-shard snapshot read with which to answer an older node's list request. The
/// caller runs only one round of the read.
pub fn read_for(request: ListRequest) -> SnapshotRead {
    let selection = Selection::Page(request.query, KeyOrder::Ascending);
    let ranges = [request.shard_range].into_iter();
    SnapshotRead::new(&selection, ranges, request.metadata)
}

/// Converts the result of [`read_for`] into the response to an older node's list request. Returns
/// `None` if the one round did not produce a consistent snapshot of the shard. The older node
/// expects such a snapshot.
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
