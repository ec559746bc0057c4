//! Pairs the patch clients' requests with the writes in the ledger, and derives from the requests
//! when each write may expire and which resets may erase it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::request::{Change, Expire};
use causet::core::write::incarnation::{Incarnation, IncarnationTag};

use super::history::{History, Outcome, Request, RequestId};
use super::parts::{Effect, is_patch_key, request_for};
use crate::ledger::RecordedWrite;
use crate::plan::Edit;
use crate::reach::Separation;

/// The deadline of a part that does not expire.
const NEVER: u64 = u64::MAX;

/// The excuses that faults have earned for one write.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the excuses are independent")]
pub(crate) struct Excuses {
    /// True if a fault destroyed the last copy.
    pub(crate) is_lost: bool,
    /// True for an eviction by a repair, if a fault may since have destroyed its effect.
    pub(crate) may_be_reverted: bool,
    /// The periods in which the write was out of reach.
    pub(crate) separations: Vec<Separation>,
    /// True if a replica may have dropped the write's tombstones for lack of room.
    pub(crate) was_over_budget: bool,
    /// True if the run had a merge. A touch may then have met a key that was collected elsewhere.
    pub(crate) may_be_late: bool,
    /// The times at which the parts of the key had ended that any replica has collected.
    pub(crate) collected_ends_ms: BTreeSet<u64>,
}

impl Excuses {
    /// True if a replica has collected a part of the key whose end was within `span_ms`.
    pub(crate) fn was_collected(&self, span_ms: impl RangeBounds<u64>) -> bool {
        self.collected_ends_ms.iter().any(|it| span_ms.contains(it))
    }
}

/// The bounds of the time at which the parts of a write expire.
#[derive(Debug, Clone, Copy)]
pub(super) struct Deadline {
    pub(super) earliest_ms: u64,
    pub(super) latest_ms: u64,
}

impl Deadline {
    /// The end of a part that is hidden from the start.
    pub(super) const PASSED: Self = Self::at(0);

    const fn at(ms: u64) -> Self {
        Self {
            earliest_ms: ms,
            latest_ms: ms,
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self {
            earliest_ms: self.earliest_ms.min(other.earliest_ms),
            latest_ms: self.latest_ms.max(other.latest_ms),
        }
    }

    pub(super) fn may_come(self) -> bool {
        self.earliest_ms != NEVER
    }
}

/// A request that a node has executed.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) request: RequestId,
    /// True if a node has made this DELETE for room. Its request is added afterwards.
    pub(super) is_eviction: bool,
    pub(super) id: WriteId,
    pub(super) key: Key,
    /// The virtual time of the write.
    pub(super) at_ms: u64,
    pub(super) effect: Effect,
    /// The deadline that the write has set or copied. A touch or a PUT may override it.
    pub(super) deadline: Deadline,
    pub(super) tag: Option<IncarnationTag>,
    /// See [`RecordedWrite::ttl_overrides`].
    pub(super) ttl_overrides: Vec<(Incarnation, bool)>,
    /// A reset above this ID may erase the write. It is below `id` only for an increment that may
    /// have continued a total.
    pub(super) dated: WriteId,
    pub(super) excuses: Excuses,
}

/// Returns the request that made a write. A single request carries its number as the read token of
/// its metadata. A batch cannot, but each of its writes has a content of its own.
pub(super) fn request_of(history: &History, write: &RecordedWrite) -> Option<RequestId> {
    let mut requests = history.requests.iter().enumerate();
    let found = requests.find(|(id, request)| {
        let tag = if request.is_batched { 0 } else { tag_of(*id) };
        tag == write.sent_token && {
            let sent = request_for(&request.planned);
            let value = match &sent.change {
                Change::Put(value) => Some(value.json()),
                Change::Delete
                | Change::Patch(_)
                | Change::Touch
                | Change::Save(_)
                | Change::Edit(_)
                | Change::Copy(_) => None,
            };
            sent.key == write.key
                && value == write.value.as_deref()
                && sent.change.as_patch() == write.patch.as_ref()
        }
    });
    found.map(|(id, _)| id)
}

/// Returns the read token that identifies a single request in the ledger. A node ignores it.
pub(super) fn tag_of(request: RequestId) -> u64 {
    request as u64 + 1
}

/// Returns the writes of the patch clients by their requests. Reports a request that has written
/// twice, has written despite a refusal, or has not written despite an acknowledgement.
pub(super) fn executed(
    history: &mut History,
    ledger: &[RecordedWrite],
    excuses: impl Fn(&RecordedWrite) -> Excuses,
) -> BTreeMap<RequestId, Write> {
    let mut writes: BTreeMap<RequestId, Write> = BTreeMap::new();
    for recorded in ledger.iter().filter(|it| is_patch_key(&it.key)) {
        let eviction = recorded
            .is_eviction
            .then(|| history.add_eviction(&recorded.key));
        let may_write = |id: &RequestId| {
            let outcome = &history.requests[*id].outcome;
            !matches!(outcome, Outcome::Refused | Outcome::WrongType) && !writes.contains_key(id)
        };
        let requested = || request_of(history, recorded).filter(may_write);
        let Some(id) = eviction.or_else(requested) else {
            let text = format!("no accepted or unanswered request is left for {recorded:?}");
            history.report("refused write applied", text);
            continue;
        };
        let earlier: Vec<&Write> = (writes.values().filter(|it| it.key == recorded.key)).collect();
        let request = &history.requests[id];
        let effect = Effect::of(&request.planned.edit);
        let allowed = deadline(request, recorded.id, &earlier);
        let deadline_ms = recorded.deadline.map_or(NEVER, Timestamp::ms);
        let has_deadline =
            effect.contents.values().any(Option::is_some) || !recorded.ttl_overrides.is_empty();
        if has_deadline && !(allowed.earliest_ms..=allowed.latest_ms).contains(&deadline_ms) {
            let text = format!("{request:?} allows {allowed:?}, but made {recorded:?}");
            history.report("wrong deadline", text);
        }
        let write = Write {
            request: id,
            is_eviction: recorded.is_eviction,
            id: recorded.id,
            key: recorded.key.clone(),
            at_ms: recorded.at_ms,
            effect,
            deadline: Deadline::at(deadline_ms),
            tag: recorded.tag.clone(),
            ttl_overrides: recorded.ttl_overrides.clone(),
            dated: total_start(history, id, recorded.id, &earlier),
            excuses: excuses(recorded),
        };
        writes.insert(id, write);
    }
    check_outcomes(history, &writes);
    writes
}

fn check_outcomes(history: &mut History, writes: &BTreeMap<RequestId, Write>) {
    let types = writes.values().map(|it| (&it.key, it.effect.value_type));
    let types: BTreeSet<_> = types.filter(|(_, it)| it.is_some()).collect();
    let mut violations = Vec::new();
    for (id, request) in history.requests.iter().enumerate() {
        let name = match request.outcome {
            Outcome::Acknowledged { .. } if !writes.contains_key(&id) => "acknowledged in vain",
            Outcome::WrongType => {
                let key = request_for(&request.planned).key;
                let own = Effect::of(&request.planned.edit).value_type;
                if types.iter().any(|(it, other)| **it == key && *other != own) {
                    continue;
                }
                "valid request rejected"
            }
            _ => continue,
        };
        violations.push((name, format!("{request:?}")));
    }
    for (name, text) in violations {
        history.report(name, text);
    }
}

/// A reset, and a patch that creates its key, expire by their own `ttl`, and a touch by its
/// `expire`. Any other patch copies the deadline of an earlier write that was still live.
fn deadline(request: &Request, id: WriteId, earlier: &[&Write]) -> Deadline {
    let expire = request.planned.options.expire;
    let ttl_ms = match expire {
        Some(Expire::After(ms)) => Some(ms),
        Some(Expire::Never) => None,
        None => request.planned.ttl_ms,
    };
    let after = |ms: u64| ttl_ms.map_or(NEVER, |ttl_ms| ms + ttl_ms);
    let own = Deadline {
        earliest_ms: after(request.earliest_ms),
        latest_ms: after(id.timestamp.ms()),
    };
    let sets_part = |it: &&&Write| {
        it.effect.contents.values().any(Option::is_some) || !it.ttl_overrides.is_empty()
    };
    let deadlines = earlier.iter().filter(sets_part).map(|it| it.deadline);
    let live = deadlines.filter(|it| it.latest_ms >= request.earliest_ms);
    let copied = live.reduce(Deadline::or).map(|it| Deadline {
        earliest_ms: it.earliest_ms.max(request.earliest_ms),
        ..it
    });
    let is_reset = matches!(request.planned.edit, Edit::Put(..) | Edit::Delete);
    match (
        &request.outcome,
        copied.filter(|_| !is_reset && expire.is_none()),
    ) {
        (Outcome::Acknowledged { is_created, .. }, Some(copied)) if !is_created => copied,
        (Outcome::Unknown, Some(copied)) => own.or(copied),
        _ => own,
    }
}

/// Returns the first write of the total that an increment without `id` may have continued. That is
/// an increment of the same writer, and the response shows it.
fn total_start(history: &History, request: RequestId, id: WriteId, earlier: &[&Write]) -> WriteId {
    let digit = |request: RequestId| match history.requests[request].planned.edit {
        Edit::Increment(digit) => Some(digit.to_string()),
        _ => None,
    };
    let is_shown = |digit: String| match &history.requests[request].outcome {
        Outcome::Acknowledged {
            counter: Some(counter),
            ..
        } => counter.contents.contains_key(&digit),
        _ => true,
    };
    let of_writer = earlier.iter().filter(|it| it.id.writer == id.writer);
    let totalled =
        of_writer.filter(|it| digit(request).and(digit(it.request)).is_some_and(is_shown));
    totalled.map(|it| it.id).fold(id, WriteId::min)
}
