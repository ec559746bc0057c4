//! Samples of snapshot reads and of runs of writes, and of their results.

use causet::core::id::Key;
use causet::core::request::ClientWrite;
use causet::core::store::{JournalPosition, KeyOrder, MergedEntry, PartEntry, Resume, Selection};
use causet::core::wire::forward::frozen::FrozenReceipt;
use causet::core::wire::forward::{
    Part, PartKind, PartQuery, PartRequest, RunResponse, VersionTag, Wait, WriteConcern, WriteRun,
};

use super::patches;
use crate::samples::forwarding::{list_query, losses};
use crate::samples::{self, at, key, metadata, value, write_id};

const TOKEN: u64 = 0x1f_0123_4567_89ab;

/// Decodes a position from its fields, because only a journal can construct one.
fn journal_position() -> JournalPosition {
    let index: u64 = 5_000_000_001;
    let fields = postcard::to_vec(&(samples::writer(2), index)).unwrap();
    postcard::from_bytes(&fields).unwrap()
}

pub(crate) fn part_requests() -> impl Iterator<Item = PartRequest> {
    let first_round = |selection| PartQuery {
        shard_range: samples::shard_range(),
        selection,
        is_repeated: false,
        resume: None,
    };
    let later_round = |order, end| PartQuery {
        is_repeated: true,
        resume: Some(Resume {
            position: journal_position(),
            end,
        }),
        ..first_round(Selection::Page(list_query(), order))
    };
    let queries = [
        first_round(Selection::Keys {
            keys: [Key::new("user/8").unwrap(), key()].into(),
            bytes_max: 8_000_000,
        }),
        later_round(KeyOrder::Ascending, Key::new("user/9")),
        later_round(KeyOrder::Descending, None),
    ];
    queries.into_iter().map(|query| PartRequest {
        wait: query.is_repeated.then_some(Wait::Short(902)),
        query,
        metadata: metadata(),
    })
}

fn entries() -> Vec<PartEntry> {
    let merged = PartEntry {
        key: key(),
        id: Some(write_id(100)),
        exists: true,
        value: Some(value()),
        deadline: Some(at(101)),
        merged: Some(MergedEntry {
            token: TOKEN,
            changes_at: Some(at(102)),
        }),
    };
    let absent = PartEntry {
        key: Key::new("user/8").unwrap(),
        id: None,
        exists: false,
        value: None,
        deadline: None,
        merged: None,
    };
    vec![absent, merged]
}

pub(crate) fn parts() -> impl Iterator<Item = Part> {
    let current = |end, position| PartKind::Current {
        coverage: samples::dependencies(),
        end,
        position,
    };
    let kinds = [
        current(Key::new("user/9"), Some(journal_position())),
        current(None, None),
        PartKind::Changes,
    ];
    kinds.into_iter().map(|kind| Part {
        kind,
        entries: entries(),
        now: at(103),
        metadata: metadata(),
        lost: losses(),
    })
}

pub(crate) fn write_runs() -> impl Iterator<Item = WriteRun> {
    let put = ClientWrite {
        ttl_ms: Some(60_002),
        if_unchanged: Some(TOKEN),
        ..ClientWrite::put(key(), value())
    };
    let mut writes = vec![put, ClientWrite::delete(key())];
    writes.extend(patches::patches().map(|patch| ClientWrite::patch(key(), patch)));
    [true, false].into_iter().map(move |is_ordered| WriteRun {
        shard_range: samples::shard_range(),
        writes: writes.as_slice().into(),
        is_ordered,
        metadata: metadata(),
        waived: [(samples::writer(2), at(110))].into_iter().collect(),
        wait: is_ordered.then_some(Wait::Stated(903)),
        write_concern: WriteConcern {
            replicas: 201,
            timeout_ms: 2_001,
        },
    })
}

pub(crate) fn run_responses() -> impl Iterator<Item = RunResponse> {
    let patched = |is_created, counter| FrozenReceipt::Patched {
        id: write_id(124),
        token: TOKEN,
        is_created,
        counter,
    };
    let mut receipts = vec![
        FrozenReceipt::Created(write_id(120)),
        FrozenReceipt::Replaced(write_id(121)),
        FrozenReceipt::Deleted(write_id(122)),
        FrozenReceipt::Absent,
        FrozenReceipt::Conflict(VersionTag {
            timestamp: at(123),
            token: TOKEN,
        }),
        patched(false, Some(patches::LARGE_AMOUNT)),
        patched(true, None),
    ];
    receipts.extend(patches::ERRORS.map(FrozenReceipt::Rejected));
    let response = move |replicas| RunResponse {
        receipts: receipts
            .iter()
            .map(|it| Some((*it).into()))
            .chain([None])
            .collect(),
        metadata: metadata(),
        replicas,
        lost: losses(),
    };
    [Some(202), None].into_iter().map(response)
}
