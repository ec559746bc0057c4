//! Counts the fields that have a value in several incarnations, so that HLEN visits no cell.
//!
//! One count is kept for each combination of expiry buckets that have fields in common. There can
//! be very many combinations, so a key with many buckets keeps no counts. Nearly all incarnations
//! of such a key have expired, so a reader examines the fields of the live incarnations instead.

use super::buckets::BucketKey;
use crate::core::crdt::incarnations::Incarnations;

/// A key with more expiry buckets than this stops counting its duplicated fields. Counting resumes
/// once the key has half as many buckets.
pub(super) const COUNTED_BUCKETS_MAX: usize = 32;

/// Whether a key keeps counts of its overlaps, the fields that have several copies.
#[derive(Debug, Clone, Default)]
pub(crate) enum OverlapState {
    /// The key has had no per-incarnation copy of a field, so no field can have two copies.
    #[default]
    Impossible,
    Counted(Box<Overlaps>),
    Uncounted,
}

/// The place that has one copy of a field: the key's version, or an expiry bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Version,
    Bucket(BucketKey),
}

/// Counts of the fields that have several copies. Each entry is a combination of two or more
/// holders, and the number of fields with a copy in exactly those holders. The holders are sorted
/// by their cells' names.
#[derive(Debug, Clone, Default)]
pub(crate) struct Overlaps(Vec<(Vec<Holder>, usize)>);

impl Overlaps {
    pub(crate) fn add(&mut self, holders: Vec<Holder>) {
        match self.0.iter_mut().find(|(it, _)| *it == holders) {
            Some((_, fields)) => *fields += 1,
            None if holders.len() > 1 => self.0.push((holders, 1)),
            None => {}
        }
    }

    pub(super) fn subtract(&mut self, holders: &[Holder]) {
        if let Some((_, fields)) = self.0.iter_mut().find(|(it, _)| it == holders) {
            *fields -= 1;
            self.0.retain(|(_, fields)| *fields > 0);
        }
    }

    /// Updates the deadlines in the holders' bucket keys, as `ExpiryBuckets::retime` does for the
    /// buckets themselves.
    pub(super) fn retime(&mut self, incarnations: &Incarnations) {
        for holder in self.0.iter_mut().flat_map(|(holders, _)| holders) {
            if let Holder::Bucket(key) = holder {
                key.deadline = key.deadline_under(incarnations);
            }
        }
    }

    pub(super) fn involve_version(&self) -> bool {
        self.0.iter().any(|(it, _)| it.contains(&Holder::Version))
    }

    /// Returns the number of duplicate live copies of fields. Subtracting the result from the
    /// number of all live copies gives the number of distinct fields.
    pub(crate) fn surplus(&self, is_live: impl Fn(Holder) -> bool) -> usize {
        let surplus = |(holders, fields): &(Vec<Holder>, usize)| {
            fields * holders.iter().filter(|it| is_live(**it)).skip(1).count()
        };
        self.0.iter().map(surplus).sum()
    }
}
