//! Judges the evictions of a run.
//!
//! The checker and the oracle take each eviction in the ledger for a DELETE without dependencies,
//! so nothing else excuses an absent value. This module checks that the evictions were allowed.

use causet::core::store::{EvictablePrefixes, StoreLimits};

use super::super::ledger::RecordedWrite;
use super::super::violation::Violation;
use super::Run;
use super::size_bound::SizeBound;

impl Run {
    pub(super) async fn judge_evictions(&mut self, writes: &[RecordedWrite]) {
        let limits = StoreLimits {
            bytes: (self.plan.cluster.outages.store_max_bytes).unwrap_or(u64::MAX),
            tombstones: u64::MAX,
        };
        let evictable = self.plan.cluster.evictable();
        (self.violations).extend(unjustified_eviction(writes, &evictable, limits));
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
/// writes cannot have filled.
fn unjustified_eviction(
    writes: &[RecordedWrite],
    evictable: &EvictablePrefixes,
    limits: StoreLimits,
) -> Option<Violation> {
    let mut sizes = SizeBound::default();
    for write in writes {
        let name = if !write.is_eviction {
            sizes.count(&write.key, write.bytes);
            continue;
        } else if !evictable.contains(&write.key) {
            "evicted a lasting key"
        } else if sizes.total() <= limits.eviction_target() {
            "evicted despite room"
        } else {
            continue;
        };
        return Some(Violation::new(name, format!("{write:?}")));
    }
    None
}

#[cfg(test)]
mod tests {
    use causet::core::id::Key;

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
            let evictable = EvictablePrefixes::new(["k1"]);
            unjustified_eviction(&[put, eviction], &evictable, limits).map(|it| it.name)
        };
        assert_eq!(verdict("k1", 901), None);
        assert_eq!(verdict("k1", 890).unwrap(), "evicted despite room");
        assert_eq!(verdict("k2", 901).unwrap(), "evicted a lasting key");
    }
}
