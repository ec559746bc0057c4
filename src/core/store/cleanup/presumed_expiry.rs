//! Removes expired values while no majority of the members has confirmed the node's wall clock
//! (protocol §15, ADR 45).
//!
//! If the node has been running for longer than a value's whole TTL, that value has expired even if
//! the clock is wrong. Values with longer TTLs must stay. Their slots therefore remain at the front
//! of the expiry queue, and the queue cannot point to the next removable value. Instead, a pass
//! scans all slots with due values, and then pauses for a time proportional to its work.

use super::expiry::slots_expiring_by;
use crate::core::accounting::schedule::Cleanup;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::store::keyspace::Keyspace;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::Row;

/// The rate limit of the search for expired values: on average, it may do the work of visiting this
/// many keys per tick.
const SEARCH_PER_TICK: u64 = 10_000;

/// The rule for removing expired values while no majority has confirmed this node's clock. A value
/// must meet both limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PresumedExpiry {
    /// The latest deadline of a value that may be removed.
    pub upto: Timestamp,
    /// The longest total TTL of a value that may be removed, in milliseconds.
    pub ttl_max_ms: u64,
}

/// A pass over the slots that removes the values which a [`PresumedExpiry`] selects.
#[derive(Debug, Default)]
pub(crate) struct PresumedPass {
    remaining: Vec<Slot>,
    /// The work that past searches have done, minus an allowance for each tick since. The next pass
    /// waits until this is zero, which limits the rate of searching.
    searched: u64,
}

impl PresumedPass {
    pub(crate) fn tick(&mut self, contents: &Contents, rule: PresumedExpiry) {
        self.searched = self.searched.saturating_sub(SEARCH_PER_TICK);
        if self.searched == 0 && self.remaining.is_empty() {
            self.remaining = slots_expiring_by(contents, rule.upto).collect();
        }
    }

    /// Continues the pass, as far as the work budget allows.
    pub(crate) fn run(&mut self, keyspace: &mut Keyspace, rule: PresumedExpiry) {
        while !keyspace.contents().meter.is_spent()
            && let Some(&slot) = self.remaining.last()
        {
            let before = keyspace.contents().meter.total();
            let keys = rule.keys_in(keyspace.contents(), slot);
            self.searched += keyspace.contents().meter.total() - before;
            for key in keys {
                keyspace.expire(&key, rule.upto);
                if keyspace.contents().meter.is_spent() {
                    return;
                }
            }
            keyspace.reschedule(slot, Cleanup::Expire);
            self.remaining.pop();
        }
    }
}

impl PresumedExpiry {
    fn keys_in(self, contents: &Contents, slot: Slot) -> Vec<Key> {
        let data = contents.scan(slot);
        let plain = data.versions.due(Cleanup::Expire, self.upto).filter(|row| {
            let ttl_ms = row.due_at().ms().saturating_sub(row.id().timestamp.ms());
            ttl_ms <= self.ttl_max_ms && data.is_plain(row.key())
        });
        let patched = data
            .cells
            .due(Cleanup::Expire, self.upto)
            .filter(|(_, it)| {
                contents.meter.count_keys(1);
                contents.cells_of(it).longest_ttl_ms(self.upto) <= self.ttl_max_ms
            });
        let keys = plain.map(Row::key).chain(patched.map(|(key, _)| key));
        keys.cloned().collect()
    }
}
