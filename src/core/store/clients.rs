//! Serves a client's request for one key: answers a GET, or applies a write that has received its
//! write ID.

use std::sync::Arc;

use super::ApplyOutcome;
use super::keyspace::Keyspace;
use super::layout::contents::Contents;
use super::layout::patched_key::PatchedKey;
use crate::core::crdt::Detail;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{ClientRefusal, KeyOutcome, KeyResult};
use crate::core::write::patch::WHOLE_BYTES_MAX;
use crate::core::write::{Version, Write};

/// Answers a GET at the time `now`.
pub(super) fn read_key(
    contents: &Contents,
    key: &Key,
    now: Timestamp,
) -> Result<KeyResult, ClientRefusal> {
    let state = contents.read_value(key, now).map(Arc::new);
    let outcome = match &state {
        Some(state) if contents.is_summary(key, state, now) => {
            return Err(ClientRefusal::ValuesTooLarge(WHOLE_BYTES_MAX));
        }
        Some(state) if state.value_at(now).is_some() => KeyOutcome::Found,
        _ => KeyOutcome::Absent,
    };
    Ok(KeyResult { outcome, state })
}

/// Applies a write that a client has made at this replica. If `decided` is `Some`, an earlier check
/// of the write has already determined the outcome to report. Otherwise the outcome depends on
/// whether the key had a value at `now`.
pub(super) fn apply_local(
    keyspace: &mut Keyspace,
    write: Write,
    decided: Option<KeyOutcome>,
    now: Timestamp,
) -> KeyResult {
    if write.is_patch() {
        return KeyResult {
            outcome: decided.unwrap_or(KeyOutcome::Patched { is_created: false }),
            state: Some(Arc::new(apply_local_patch(keyspace, write, now))),
        };
    }
    let version = write.version.clone();
    let applied = keyspace.apply(write);
    debug_assert!(
        applied != ApplyOutcome::Superseded,
        "a local write is later than every applied write"
    );
    let was_live =
        matches!(applied, ApplyOutcome::Stored { previous_until } if now < previous_until);
    let outcome = match (version.content.value().is_some(), was_live) {
        (true, true) => KeyOutcome::Replaced,
        (true, false) => KeyOutcome::Created,
        (false, true) => KeyOutcome::Deleted,
        (false, false) => KeyOutcome::DeletedAbsent,
    };
    KeyResult {
        outcome: decided.unwrap_or(outcome),
        state: Some(version),
    }
}

/// Applies a patch that a client has made at this replica. Returns the key's new state. The state
/// includes the value only if the value is cheap to get ([`Detail::Outline`]).
fn apply_local_patch(keyspace: &mut Keyspace, write: Write, now: Timestamp) -> Version {
    let key = write.key.clone();
    let id = write.id();
    keyspace.apply(write);
    let contents = keyspace.contents();
    let patched = contents.patched(&key);
    if let Some(state) = patched.and_then(|it| contents.read_lone_string(it, now)) {
        return state;
    }
    let cells = patched.map_or_else(|| contents.cells_or_none(&key), PatchedKey::cells);
    contents.merged(&key, &cells, id, now, Detail::Outline)
}
