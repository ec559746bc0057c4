//! Answers questions about how keys are stored: their sizes, and their patches (ADR 43).

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::expiry::slots_expiring_by;
use crate::core::accounting::databases::DatabaseSizes;
use crate::core::accounting::usage::{UsageFigures, UsageTally};
use crate::core::crdt::PatchedForm;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::Store;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::KeyHash;

/// A diagnostic query about how one shard's keys are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Examination {
    /// Asks for the memory use of the keys with this prefix. The store scans as many of these slots
    /// as the work budget allows.
    Usage(Arc<str>, Range<Slot>),
    /// Asks which of these keys have been patched, and in which form their values are stored.
    Forms(Vec<Key>),
    /// Asks for the sizes of the Redis databases. The store starts at this slot, and counts as many
    /// slots as the work budget allows.
    Databases(Slot),
}

/// The answer to an [`Examination`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Examined {
    /// The usage in the slots that were examined, and the slot at which to continue.
    Usage(Box<UsageTally>, Slot),
    /// The requested keys whose values depend on patches, each with its form.
    Forms(Vec<(Key, PatchedForm)>),
    /// The sizes in the slots that were examined, and the slot at which to continue.
    Databases(DatabaseSizes, Slot),
}

impl Examination {
    /// Answers the query for the keys of `range`. A scan stops after the slot in which the work
    /// budget runs out.
    pub fn answer(&self, store: &Store, range: ShardRange, now: Timestamp) -> Examined {
        let contents = store.contents();
        match self {
            Self::Usage(prefix, slots) => {
                let mut tally = Box::default();
                for slot in (slots.start..slots.end.min(SLOTS)).filter(|it| range.contains(*it)) {
                    tally_slot(contents, slot, prefix, now, &mut tally);
                    if contents.meter.is_spent() {
                        return Examined::Usage(tally, slot + 1);
                    }
                }
                Examined::Usage(tally, slots.end)
            }
            Self::Databases(first) => count_databases(contents, range, *first, now),
            Self::Forms(keys) => {
                contents.meter.count_keys(keys.len());
                let form = |key: &Key| {
                    Some((
                        key.clone(),
                        contents.cells_of(contents.patched(key)?).form(now)?,
                    ))
                };
                Examined::Forms(keys.iter().filter_map(form).collect())
            }
        }
    }
}

/// Returns the sizes of the Redis databases from the store's running counts. Keys that have expired
/// but are not removed yet must be subtracted, so only the slots with such keys are scanned.
fn count_databases(
    contents: &Contents,
    range: ShardRange,
    first: Slot,
    now: Timestamp,
) -> Examined {
    let mut due: Vec<Slot> = slots_expiring_by(contents, now).collect();
    due.retain(|slot| *slot >= first && range.contains(*slot));
    due.sort_unstable();
    let mut hidden = Vec::new();
    let mut end = SLOTS;
    for slot in due {
        let before = hidden.len();
        hidden.extend(contents.scan(slot).hidden_keys(now));
        contents.meter.count_scan(4 * (hidden.len() - before));
        if contents.meter.is_spent() {
            end = slot + 1;
            break;
        }
    }
    let slots = SlotSet::of_range(range).intersection(&SlotSet::between(first, end - 1));
    contents.meter.count_scan(slots.len());
    let mut sizes = contents.ledger.databases.sum(&slots);
    for key in hidden {
        sizes.hide(key);
    }
    Examined::Databases(sizes, end)
}

fn tally_slot(
    contents: &Contents,
    slot: Slot,
    prefix: &str,
    now: Timestamp,
    tally: &mut UsageTally,
) {
    let data = contents.scan(slot);
    contents
        .meter
        .count_keys(data.versions.len() + data.cells.len());
    let plain = data
        .versions
        .rows()
        .filter(|row| data.is_plain(row.key()))
        .map(|row| {
            let until = row
                .value()
                .map(|_| row.deadline().unwrap_or(Timestamp::MAX));
            (row.key(), until.unwrap_or_default())
        });
    let patched = data.cells.iter().map(|(key, cells)| {
        contents.meter.count_keys(cells.packed_len());
        (key, cells.live_until())
    });
    for (key, until) in plain
        .chain(patched)
        .filter(|(key, _)| key.as_bytes().starts_with(prefix.as_bytes()))
    {
        let sizes = contents.ledger.summary_of_key(KeyHash::of(key), data, key);
        let exists = now < until;
        let figures = UsageFigures {
            keys: exists.into(),
            bytes: sizes.bytes,
            expiring_bytes: if exists && until < Timestamp::MAX {
                sizes.bytes
            } else {
                0
            },
            evictable_bytes: sizes.evictable_bytes,
            tombstone_bytes: if exists {
                sizes.tombstone_bytes
            } else {
                sizes.bytes
            },
        };
        tally.add_key(prefix, key, figures);
    }
}
