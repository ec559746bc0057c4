//! Compares the resident memory of the process with the memory limit, and chooses a countermeasure
//! (protocol §24, ADR 39).
//!
//! The store's own byte count omits snapshots, requests in progress and the allocator's unused
//! blocks, so the resident memory is measured too. As it nears the limit, the node takes the least
//! disruptive countermeasures first. The last tenth of the limit is reserved for the kernel's
//! buffers, and for the growth between two measurements.

use crate::core::Millis;

/// The resident memory is assumed to grow by at most this much in a millisecond.
const GROWTH_PER_MS: u64 = 1 << 20;
const INTERVAL_MIN_MS: Millis = 10;
const INTERVAL_MAX_MS: Millis = 2_000;
/// The most copies of the largest value that repairs, the log and its replay hold together.
const COPIES_OF_A_VALUE: u64 = 8;

/// The strongest countermeasure that a node takes against a shortage of memory. Each countermeasure
/// includes those listed before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum MemoryPressure {
    /// Memory is not short, so no countermeasure is needed.
    #[default]
    None,
    /// The store copies its values to new allocations, so that the allocator can free sparse pages.
    Defragment,
    /// Running exports are aborted if the resident memory has grown since the export began.
    EndExports,
    /// The store evicts cache keys, even if it is below its own byte limit.
    Evict,
    /// The evictable keys (the cache) may not grow. Once few of them are left, the store counts as
    /// full.
    RefuseGrowth,
    /// The node accepts no new values, from clients or from peers.
    RefuseValues,
}

impl MemoryPressure {
    const ALL: [Self; 6] = [
        Self::None,
        Self::Defragment,
        Self::EndExports,
        Self::Evict,
        Self::RefuseGrowth,
        Self::RefuseValues,
    ];

    /// Returns the resident bytes at which this countermeasure begins, given the memory `limit`.
    pub fn mark(self, limit: u64) -> u64 {
        let percent = match self {
            Self::None => 0,
            Self::Defragment => 70,
            Self::EndExports => 75,
            Self::Evict => 80,
            Self::RefuseGrowth => 86,
            Self::RefuseValues => 90,
        };
        limit / 100 * percent
    }
}

/// Returns the store size, in bytes, at which a node with the memory `limit` accepts no more
/// values.
///
/// Writes from peers can take a store beyond `store_max_bytes`. If the node refused values only at
/// the `RefuseValues` threshold, too little memory would be left to send, persist or load the
/// largest stored values.
pub fn store_ceiling(limit: u64, store_max_bytes: u64, body_max_bytes: u64) -> u64 {
    // The body size is capped here, so that a large setting does not push the ceiling below what a
    // reshard may need.
    let copies = body_max_bytes.min(limit / 32) * COPIES_OF_A_VALUE;
    let ceiling = MemoryPressure::RefuseValues
        .mark(limit)
        .saturating_sub(copies);
    // A restart also reads whole segments of the log, which grow with the store.
    let ceiling = ceiling.min(limit / 4 * 3);
    ceiling.max(store_max_bytes.saturating_add(store_max_bytes / 8))
}

/// The process's latest measured memory use, and the countermeasure that follows from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUse {
    /// The resident bytes of anonymous memory, which excludes mapped files.
    pub resident: u64,
    /// The memory of the machine or the cgroup.
    pub limit: u64,
    /// The countermeasure that is in force.
    pub pressure: MemoryPressure,
}

impl MemoryUse {
    /// Returns the state before the first measurement.
    pub fn under(limit: u64) -> Self {
        Self {
            resident: 0,
            limit,
            pressure: MemoryPressure::None,
        }
    }

    /// Returns the state after measuring `resident` bytes. To avoid flapping, a countermeasure ends
    /// only once the memory is below its threshold by 1% of the limit.
    #[must_use]
    pub fn at(self, resident: u64) -> Self {
        let applies = |it: &MemoryPressure| {
            let margin = u64::from(*it <= self.pressure) * (self.limit / 100);
            resident + margin >= it.mark(self.limit)
        };
        let pressure = MemoryPressure::ALL
            .into_iter()
            .rfind(applies)
            .unwrap_or_default();
        Self {
            resident,
            pressure,
            ..self
        }
    }

    /// Returns the state with `RefuseValues` in force if the store has reached its
    /// [ceiling](store_ceiling).
    #[must_use]
    pub fn with_store(mut self, store_bytes: u64, ceiling: u64) -> Self {
        if store_bytes >= ceiling {
            self.pressure = MemoryPressure::RefuseValues;
        }
        self
    }

    /// Returns the time until the next measurement, which shrinks as the memory nears the limit.
    pub fn interval_ms(self) -> Millis {
        let room = MemoryPressure::EndExports
            .mark(self.limit)
            .saturating_sub(self.resident);
        (room / GROWTH_PER_MS).clamp(INTERVAL_MIN_MS, INTERVAL_MAX_MS)
    }

    /// True if an export must be aborted: memory is short, and has grown by more than 1/32 of the
    /// limit since the export began. An export that needs less memory continues, so a node that is
    /// short of memory can still be backed up.
    pub fn ends_export_from(self, resident_at_start: u64) -> bool {
        self.pressure >= MemoryPressure::EndExports
            && self.resident > resident_at_start + self.limit / 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_measures_begin_in_order_and_end_below_their_marks() {
        let mut memory = MemoryUse::under(1_000);
        let pressures = [699, 700, 750, 800, 860, 900, 890, 889, 895, 0].map(|resident| {
            memory = memory.at(resident);
            memory.pressure as u8
        });
        assert_eq!(pressures, [0, 1, 2, 3, 4, 5, 5, 4, 4, 0]);
    }

    #[test]
    fn a_store_beyond_its_limit_stops_where_copies_of_a_large_value_still_fit() {
        let ceiling = |(store, body)| store_ceiling(3_200, store, body);
        assert_eq!(
            [(1_600, 1), (1_600, 100), (1_600, 900), (2_400, 100)].map(ceiling),
            [2_400, 2_080, 2_080, 2_700]
        );
        let pressure = |bytes| {
            MemoryUse::under(3_200)
                .at(2_100)
                .with_store(bytes, 2_080)
                .pressure as u8
        };
        assert_eq!([2_079, 2_080].map(pressure), [0, 5]);
    }

    #[test]
    fn an_export_ends_only_if_the_memory_is_short_and_has_grown() {
        let ends = |(start, now)| MemoryUse::under(1_000).at(now).ends_export_from(start);
        assert_eq!(
            [(100, 740), (500, 750), (880, 890)].map(ends),
            [false, true, false]
        );
    }
}
