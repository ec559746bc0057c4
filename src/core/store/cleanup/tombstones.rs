//! The collection of tombstones (protocol §6 and §8).
//!
//! A tombstone below the GC horizon can normally be discarded, because every older write has
//! arrived. A member that is away may still hold such writes. Two kinds of tombstone therefore
//! outlast the horizon until those writes can no longer arrive:
//!
//! - The tombstones of DELETEs and of removed fields or members, which must suppress the absent
//!   member's older writes. They may use half of the tombstone budget. If they exceed it, those in
//!   keys that belong to one site, such as job queues, are dropped first. Otherwise the tombstones
//!   of finished jobs would displace those of logouts.
//! - The tombstones of expired keys that were created before the member left (the *cut*), because
//!   the member may have extended their TTLs. For the store's limits, they count as values.
//!
//! The tombstones of other expired keys are collected as usual, since freeing them is why the
//! cluster stopped waiting for the member. The same holds for the tombstones of list and stream
//! elements, and for those of evictable keys. The `late_writes` module protects evictable keys
//! instead.

use super::limits::{StoreLimits, StoreUsage};
use super::retained_tombstones::{KeepRule, RetainedTombstones};
use crate::core::accounting::schedule::Cleanup;
use crate::core::crdt::Garbage;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::PARTS_PER_STEP;
use crate::core::sharding::placement::Slot;
use crate::core::store::keyspace::Keyspace;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::patched_key::PatchedKey;

/// Whether the store must keep the tombstones of DELETEs below the GC horizon, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DeleteRetention {
    /// No member is away, and all owners have the writes of the members that have returned.
    #[default]
    Unneeded,
    /// The cluster has stopped waiting for a member, which may return with older writes.
    MemberAway,
    /// A member may have just returned, and that member's writes may still be spreading. All
    /// tombstones of DELETEs stay, regardless of their budget. Otherwise the tombstones that the
    /// member brings would displace the tombstones that must suppress the member's old writes.
    AwaitingWatermark,
}

/// The result of [`Store::collect_garbage`](crate::core::store::Store::collect_garbage).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CollectionResult {
    /// The number of collected tombstones.
    pub tombstones: usize,
    /// True if the tombstone of a DELETE was dropped, so a member that is away can undo that
    /// DELETE.
    pub has_dropped_deletes: bool,
    /// True if an expired key was dropped, although an absent member may have extended the key's
    /// deadline.
    pub has_dropped_expired: bool,
}

/// Collects tombstones up to the GC horizon `upto`, until the work budget is spent.
pub(crate) struct Collector<'a> {
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) kept: &'a mut RetainedTombstones,
    pub(crate) upto: Timestamp,
    pub(crate) retention: DeleteRetention,
    pub(crate) cut: Option<Timestamp>,
}

impl Collector<'_> {
    /// Collects the tombstones that no member needs, and returns their number.
    pub(crate) fn collect_unneeded(&mut self) -> usize {
        let mut collected = 0;
        for cleanup in [Cleanup::CollectExpired, Cleanup::CollectDeleted] {
            while !self.is_spent()
                && let Some(slot) = self.first_due(cleanup)
            {
                let rule = self.rule(cleanup);
                collected += collect_in(self.keyspace, slot, cleanup, rule, self.upto, usize::MAX);
                self.reschedule(slot, cleanup);
            }
        }
        collected
    }

    /// Like [`Self::collect_unneeded`]. If the tombstones that are kept for an absent member exceed
    /// `limits`, also drops some of those.
    pub(crate) fn collect(&mut self, limits: StoreLimits) -> CollectionResult {
        let unneeded = self.collect_unneeded();
        let expired = self.drop_oldest(Cleanup::CollectExpired, KeepRule::Nothing, |usage| {
            if usage.lasting_bytes() > limits.keeping_threshold() {
                u64::MAX
            } else {
                0
            }
        });
        let deletes_max = self.usage().tombstone_budget(limits) / 2;
        let mut deletes = 0;
        for rule in [KeepRule::Unassigned, KeepRule::Nothing] {
            deletes += self.drop_oldest(Cleanup::CollectDeleted, rule, |usage| {
                usage.ledger.summary.deletes.saturating_sub(deletes_max)
            });
        }
        CollectionResult {
            tombstones: unneeded + expired + deletes,
            has_dropped_deletes: deletes > 0,
            has_dropped_expired: expired > 0,
        }
    }

    /// Drops retained tombstones that `rule` does not keep, oldest first, until `excess` returns
    /// zero. `excess` gives the number that may still be dropped.
    fn drop_oldest(
        &mut self,
        cleanup: Cleanup,
        rule: KeepRule,
        excess: impl Fn(StoreUsage) -> u64,
    ) -> usize {
        let mut collected = 0;
        while self.retention == DeleteRetention::MemberAway
            && !self.is_spent()
            && let excess @ 1.. = excess(self.usage()).try_into().unwrap_or(usize::MAX)
            && let Some((_, slot)) = self.nth_kept(cleanup, rule, 0)
        {
            let upto = self
                .nth_kept(cleanup, rule, 1)
                .map_or(self.upto, |(time, _)| time);
            collected += collect_in(self.keyspace, slot, cleanup, rule, upto, excess);
            self.reschedule(slot, cleanup);
        }
        collected
    }

    fn rule(&self, cleanup: Cleanup) -> KeepRule {
        match (self.retention, cleanup) {
            (DeleteRetention::Unneeded, _) => KeepRule::Nothing,
            (_, Cleanup::CollectDeleted) => KeepRule::All,
            _ => self.cut.map_or(KeepRule::Nothing, KeepRule::BegunBy),
        }
    }

    /// Returns a slot that may have tombstones to collect. Retained tombstones become due once no
    /// member needs them.
    fn first_due(&self, cleanup: Cleanup) -> Option<Slot> {
        let has_ended = matches!(self.rule(cleanup), KeepRule::Nothing);
        let kept = self
            .nth_kept(cleanup, KeepRule::Nothing, 0)
            .filter(|_| has_ended);
        let other = || self.keyspace.contents().first_due(cleanup, self.upto);
        kept.map(|(_, slot)| slot).or_else(other)
    }

    fn nth_kept(&self, cleanup: Cleanup, rule: KeepRule, n: usize) -> Option<(Timestamp, Slot)> {
        self.kept.queue(cleanup, rule).due(self.upto).nth(n)
    }

    fn reschedule(&mut self, slot: Slot, cleanup: Cleanup) {
        let rule = self.rule(cleanup);
        let due_at = self
            .kept
            .review(self.keyspace.contents(), slot, cleanup, rule);
        self.keyspace.schedule(slot, cleanup, due_at);
    }

    fn usage(&self) -> StoreUsage<'_> {
        StoreUsage {
            ledger: &self.keyspace.contents().ledger,
            kept: self.kept.expired(),
            is_collection_held_back: false,
            is_memory_short: false,
        }
    }

    fn is_spent(&self) -> bool {
        self.keyspace.contents().meter.is_spent()
    }
}

/// Collects at most `count_max` tombstones of `slot` up to the time `upto`, oldest first. Skips the
/// tombstones that `rule` keeps.
fn collect_in(
    keyspace: &mut Keyspace,
    slot: Slot,
    cleanup: Cleanup,
    rule: KeepRule,
    upto: Timestamp,
    count_max: usize,
) -> usize {
    let allowance = keyspace.contents().meter.allowance();
    let count_max = count_max.min(allowance);
    let mut count = 0;
    let oldest = oldest_garbage(keyspace.contents(), slot, cleanup, rule, upto, count_max);

    // Give the removals a fresh work budget, because the search alone can spend the whole budget in
    // a slot with many tombstones.
    let work_max = keyspace
        .contents()
        .meter
        .total()
        .saturating_add(allowance as u64);
    for (due_at, key, garbage) in oldest {
        // Remove all cells of this item before starting on the next item. A large key's cells are
        // removed in batches, and the key remembers the position of only one such removal.
        while let Some(swept) = keyspace.sweep(&key, &garbage, due_at) {
            count += swept;
            if count >= count_max || keyspace.contents().meter.total() >= work_max {
                return count;
            }
        }
        count += keyspace.collect(key, &garbage, due_at);
        if count >= count_max || keyspace.contents().meter.total() >= work_max {
            break;
        }
    }
    let patched = due_patched_keys(keyspace.contents(), slot, cleanup, rule, upto);
    for key in patched.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        keyspace.refresh_collection_times(&key);
    }
    count
}

/// Iterates over the patched keys that may have garbage up to `upto`. Garbage that `rule` keeps
/// does not count.
fn due_patched_keys(
    contents: &Contents,
    slot: Slot,
    cleanup: Cleanup,
    rule: KeepRule,
    upto: Timestamp,
) -> impl Iterator<Item = (&Key, &PatchedKey)> {
    let due = contents.slot(slot).cells.due(cleanup, upto);
    due.filter(move |(key, patched)| match rule.for_key(key, contents) {
        KeepRule::Nothing => true,
        KeepRule::All | KeepRule::Unassigned => false,
        rule @ KeepRule::BegunBy(_) => {
            contents
                .cells_of(patched)
                .garbage()
                .first_collection(cleanup, |began| !rule.keeps(began))
                <= upto
        }
    })
}

fn oldest_garbage(
    contents: &Contents,
    slot: Slot,
    cleanup: Cleanup,
    rule: KeepRule,
    upto: Timestamp,
    count_max: usize,
) -> Vec<(Timestamp, Key, Garbage)> {
    let data = contents.scan(slot);
    let rows = data.versions.due(cleanup, upto);
    let plain = rows.filter(|row| {
        let rule = rule.for_key(row.key(), contents);
        data.is_plain(row.key()) && !rule.keeps(Some(row.id().timestamp))
    });
    let mut due: Vec<_> = (plain.map(|row| (row.due_at(), row.key(), Garbage::Value))).collect();
    let listed_max = due.len() + PARTS_PER_STEP;
    for (key, patched) in due_patched_keys(contents, slot, cleanup, rule, upto) {
        // Cap the list. Otherwise listing the garbage of many keys could spend the whole work
        // budget before anything is collected.
        if due.len() >= listed_max {
            break;
        }
        let rule = rule.for_key(key, contents);
        let cells = contents.cells_of(patched);
        let garbage = cells
            .garbage()
            .due(cleanup, upto, |began| !rule.keeps(began), count_max);
        contents.meter.count_scan(1 + garbage.len());
        due.extend(
            garbage
                .into_iter()
                .map(|(due_at, garbage)| (due_at, key, garbage)),
        );
    }
    due.sort_by_key(|(due_at, ..)| *due_at);
    let oldest = due.into_iter().take(count_max);
    (oldest.map(|(due_at, key, garbage)| (due_at, key.clone(), garbage))).collect()
}
