//! Judges the evictions of a run.
//!
//! The checker and the oracle take each eviction in the ledger for a DELETE without dependencies,
//! so nothing else excuses an absent value. This module checks that the evictions were allowed.

use std::collections::BTreeMap;

use causet::core::accounting::prefixes::KeyPrefixes;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, WriteId};
use causet::core::store::{CacheShare, StoreLimits};

use super::super::clock::EPOCH_MS;
use super::super::ledger::RecordedWrite;
use super::super::plan::{Fault, Timed};
use super::super::strings::is_string_key;
use super::super::violation::Violation;
use super::Run;
use super::size_bound::SizeBound;

impl Run {
    /// Checks the evictions that repairs have made. Returns a stand-in for each: a write just above
    /// the GC horizon, by a writer of its own.
    pub(super) fn judge_late_evictions(&mut self, writes: &[RecordedWrite]) -> Vec<RecordedWrite> {
        let mut stand_ins = BTreeMap::new();
        for (number, (at_ms, late)) in (1..).zip(self.ledger.late_evictions()) {
            self.count("late evictions");
            let cause = writes
                .iter()
                .find(|it| it.id == late.cause && it.key == late.key);
            let Some(cause) = cause.filter(|it| self.may_evict_for(it, late.horizon, at_ms)) else {
                self.violation("evicted without a late write", format!("{late:?}"));
                continue;
            };
            let mut id = WriteId {
                timestamp: late.horizon.next(),
                ..late.cause
            };
            id.writer.generation = Generation::new(number, 0);
            stand_ins
                .entry((late.horizon, late.key.clone()))
                .or_insert(RecordedWrite {
                    is_eviction: true,
                    // The only record of the eviction is a clock that covers its cause.
                    may_be_reverted: !self
                        .losses
                        .is_intact_since(&cause.id, at_ms.saturating_sub(1)),
                    at_ms: cause.at_ms,
                    ..RecordedWrite::blank(id, late.key)
                });
        }
        stand_ins.into_values().collect()
    }

    /// True if `write` is evictable, and a horizon can have passed it: it was out of reach, or the
    /// horizon was ahead of some clock.
    fn may_evict_for(&self, write: &RecordedWrite, horizon: Timestamp, at_ms: u64) -> bool {
        let slowest_ms = (EPOCH_MS + self.plan.lowest_offset_ms()).unsigned_abs() + at_ms;
        self.plan.cluster.evictable().contains(&write.key)
            && (!self.separations(write).is_empty() || horizon.ms() > slowest_ms)
    }

    pub(super) async fn judge_evictions(&mut self, writes: &[RecordedWrite]) {
        let limits = StoreLimits {
            bytes: (self.plan.cluster.outages.store_max_bytes).unwrap_or(u64::MAX),
            tombstones: u64::MAX,
        };
        let evictable = self.plan.cluster.evictable();
        for (index, write) in writes.iter().enumerate() {
            if resolves_conflict(write, &writes[..index]) {
                self.count("evictions for a conflict");
            }
        }
        (self.violations).extend(unjustified_eviction(
            writes,
            &evictable,
            limits,
            &self.plan.faults,
        ));
        for node in 0..self.cluster.addresses.len() {
            let summary = self.cluster.digest(node).await.map(|it| it.summary);
            if let Some(summary) = summary.filter(|it| it.evictable_keys > 0)
                && summary.bytes > limits.eviction_threshold()
            {
                self.violation("eviction stalled", format!("n{node} has {summary:?}"));
            }
        }
    }
}

/// Reports the first eviction of a key that is not evictable, or from a store that the earlier
/// writes cannot have filled, unless it resolves a conflict.
fn unjustified_eviction(
    writes: &[RecordedWrite],
    evictable: &KeyPrefixes,
    limits: StoreLimits,
    faults: &[Timed<Fault>],
) -> Option<Violation> {
    let mut sizes = SizeBound::default();
    for (index, write) in writes.iter().enumerate() {
        let name = if !write.is_eviction {
            sizes.count(&write.key, write.bytes);
            continue;
        } else if !evictable.contains(&write.key) {
            "evicted a lasting key"
        } else if sizes.total() <= limits_for(write, limits, faults).eviction_target()
            && !resolves_conflict(write, &writes[..index])
        {
            "evicted despite room"
        } else {
            continue;
        };
        let of_key = writes[..=index].iter().filter(|it| it.key == write.key);
        let lines: Vec<_> = of_key.map(describe).collect();
        let text = format!("the last write of {:?}:\n{}", write.key, lines.join("\n"));
        return Some(Violation::new(name, text));
    }
    None
}

/// Returns the limits at an eviction. They are lower if the operator has asked for fewer shards
/// than its writer has (protocol §25, rule 6).
fn limits_for(
    eviction: &RecordedWrite,
    limits: StoreLimits,
    faults: &[Timed<Fault>],
) -> StoreLimits {
    let earlier = faults.iter().filter(|it| it.at_ms <= eviction.at_ms);
    let shares = earlier.filter_map(|it| match it.event {
        Fault::Reshard(_, shards) => CacheShare::of_reshard(
            eviction.id.writer.range.shard_count(),
            shards.try_into().ok()?,
        ),
        _ => None,
    });
    let bytes = shares
        .map(|it| it.of(limits.bytes))
        .fold(limits.bytes, u64::min);
    StoreLimits { bytes, ..limits }
}

fn describe(write: &RecordedWrite) -> String {
    let RecordedWrite {
        id, at_ms, value, ..
    } = write;
    format!(
        "{id} at {at_ms} ms: {value:?} after {:?}",
        write.version.deps
    )
}

/// True if `write` evicts a Redis key that has two concurrent, different versions, of which a value
/// wins. The evicting node must not have evicted the key since.
fn resolves_conflict(write: &RecordedWrite, earlier: &[RecordedWrite]) -> bool {
    if !write.is_eviction || !is_string_key(&write.key) {
        return false;
    }
    let mut versions: Vec<_> = earlier.iter().filter(|it| it.key == write.key).collect();
    versions.retain(|it| it.version.content.cell_changes().is_none());
    let own = (versions.iter()).filter(|it| it.is_eviction && it.id.writer == write.id.writer);
    let last_own = own.map(|it| it.id).max();
    let mut winners = (versions.iter()).filter(|it| it.value.is_some() && Some(it.id) >= last_own);
    winners.any(|winner| {
        let seen = seen_by(winner, &versions);
        // A replica cannot compare a value that it has removed.
        let differs = |it: &RecordedWrite| {
            it.value != winner.value || it.deadline.is_some_and(|end| end <= write.id.timestamp)
        };
        versions
            .iter()
            .any(|it| it.id < winner.id && differs(it) && !seen.contains(&it.id))
    })
}

/// Returns the IDs of the `versions` that `write` follows, directly or through others of them.
fn seen_by(write: &RecordedWrite, versions: &[&RecordedWrite]) -> Vec<WriteId> {
    let mut seen = vec![write];
    for version in versions.iter().rev() {
        let follows = |it: &&RecordedWrite| {
            it.id.writer == version.id.writer && it.id > version.id
                || it.version.deps.clock.get(&version.id.writer) >= version.id.timestamp
        };
        if seen.iter().any(follows) {
            seen.push(version);
        }
    }
    seen.iter().map(|it| it.id).collect()
}

#[cfg(test)]
mod tests {
    use causet::core::id::Key;
    use causet::core::id::writer::ShardRange;

    use super::*;
    use crate::testing::write_id;

    #[test]
    fn an_eviction_needs_an_evictable_key_and_a_store_that_may_be_full() {
        let verdict = |name: &str, bytes| {
            let blank = |ms| RecordedWrite::blank(write_id(1, ms), Key::new(name).unwrap());
            let put = RecordedWrite { bytes, ..blank(1) };
            let eviction = RecordedWrite {
                is_eviction: true,
                ..blank(2)
            };
            let limits = StoreLimits {
                bytes: 1_000,
                tombstones: 1,
            };
            let evictable = KeyPrefixes::new(["k1"]);
            unjustified_eviction(&[put, eviction], &evictable, limits, &[]).map(|it| it.name)
        };
        assert_eq!(verdict("k1", 901), None);
        assert_eq!(verdict("k1", 890).unwrap(), "evicted despite room");
        assert_eq!(verdict("k2", 901).unwrap(), "evicted a lasting key");
    }

    #[test]
    fn only_an_earlier_request_for_fewer_shards_lowers_the_limit() {
        let mut eviction = RecordedWrite::blank(write_id(1, 1), Key::new("k").unwrap());
        eviction.at_ms = 5;
        eviction.id.writer.range = ShardRange::new(ShardRange::ALL.shard(), 2).unwrap();
        let limits = StoreLimits {
            bytes: 1_000,
            tombstones: 1,
        };
        for (at_ms, shards, expected) in [(5, 1, 500), (6, 1, 1_000), (5, 2, 1_000)] {
            let event = Fault::Reshard(0, shards);
            assert_eq!(
                limits_for(&eviction, limits, &[Timed { at_ms, event }]).bytes,
                expected
            );
        }
    }
}
