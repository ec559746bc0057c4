//! Everything that this release does only for nodes of protocols 7 to 12.
//!
//! Protocol 7 has no patches, batches or snapshots, and forwards every request as a call. Such a
//! node lists a shard with a [`ListRequest`], and answers one with a [`ListPage`]. Those two shapes
//! keep their places in `wire`.
//!
//! Protocol 8 has no [`WriteOptions`], and reports the remaining time only with a value. The wire
//! uses the oldest shape that can hold a message, so leaving those out makes a message fit.
//!
//! To drop a protocol, raise [`PROTOCOL`], and delete its part of this module and the calls to it.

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

/// True if all peers shrink their caches for a reshard.
pub fn all_shrink_caches(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= CACHE_VERSION)
}

/// True if all peers can check, when they delete a key, that its replacement will fit in the store.
pub fn all_check_room(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= DETOUR_VERSION)
}

/// True if all peers understand the [role](GroupRole) of a write.
pub fn all_know_groups(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= SPAN_VERSION)
}

/// True if all peers apply the [`WriteOptions::expire`] of an edit.
pub fn all_take_edits_with_expiry(topology: &Topology) -> bool {
    topology.versions.values().all(|it| *it >= QUEUE_VERSION)
}

/// True if `peer` repeats, without a deadline, the relayed commands that were refused because they
/// had waited for a long span.
pub fn awaits_long_spans(peer: Address, topology: &Topology) -> bool {
    topology.version_for(peer) >= Some(LONG_SPAN_VERSION)
}

/// True if `peer` takes many keys of a blocked command in one message.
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

/// Returns a push in the shortest shape that this protocol version has.
pub fn push_in(version: u8, frame: Frame) -> Frame {
    match frame {
        Frame::Push(batch) if version >= STRINGS_VERSION => Frame::CompactPush(batch),
        other => other,
    }
}

/// True if the link to `owner` has a version that lacks the operation.
pub fn is_outdated(owner: Address, operation: &ForwardedOperation, topology: &Topology) -> bool {
    // An earlier release would make a trial write instead of only checking it, so even an unknown
    // version counts as too old.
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

/// Returns the operation for an owner that is not [outdated](is_outdated). Before protocol 9, a
/// forced DELETE becomes a plain one.
pub fn operation_for<'a>(
    owner: Address,
    operation: &'a ForwardedOperation,
    topology: &Topology,
) -> Cow<'a, ForwardedOperation> {
    let options = WriteOptions::default();
    // If the link has just ended, an older owner refuses the options, and the next one is tried.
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

/// Returns the response to a request that came in this protocol version.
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

/// Returns the reachable owners of the operation's shard that lack the operation.
pub fn outdated_owners(operation: &ForwardedOperation, topology: &Topology) -> Vec<Address> {
    let shard = operation.shard(&topology.map).into_iter();
    let owners = shard.flat_map(|shard| topology.candidates(shard, OwnerChoice::First));
    owners
        .filter(|owner| is_outdated(*owner, operation, topology))
        .collect()
}

/// Returns a list request to use after the first round of a snapshot page has failed, if the shard
/// has an owner too old for snapshots. That owner may be the only one that can serve the list.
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

/// Converts the page of an owner without snapshots into a part of `read`, which then cannot produce
/// a consistent snapshot. The page's coverage is unknown, and therefore empty.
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

/// Returns the response to an outdated node's list request, after the one round of [`read_for`].
/// That node expects a snapshot of this shard, so the result is `None` if the read is incomplete.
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
