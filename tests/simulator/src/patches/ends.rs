//! Bounds the time at which the parts of a write expire, as one answer may see it.
//!
//! A part ends with the PUT that it follows, or else with its incarnation. The latest touch of an
//! incarnation overrides the deadline of all its writes. An answer need not include every touch and
//! PUT, so several deadlines may be possible.

use causet::core::write::incarnation::Incarnation;

use super::writes::{Deadline, Write};

/// The writes of one key that decide its deadlines in one answer.
pub(super) struct Ends<'a> {
    /// The touches that the answer may include, in the order of their IDs. The flag is true if the
    /// answer must include the touch.
    pub(super) touches: Vec<(&'a Write, bool)>,
    /// The resets of which one is the key's version.
    pub(super) versions: Vec<&'a Write>,
    /// True if the answer may include no reset at all.
    pub(super) may_lack_version: bool,
    /// The increments without an ID that the answer may include.
    pub(super) increments: Vec<&'a Write>,
}

impl Ends<'_> {
    /// Returns the bounds for the parts of a PUT or a patch.
    pub(super) fn of(&self, write: &Write) -> Deadline {
        if write.effect.is_reset {
            return self.of_version(write);
        }
        let tag = (write.tag.as_ref()).expect("a patch that sets a part has a tag");
        let own = self.of_own_incarnation(write, tag.incarnation);
        let with_version = |version: Option<&Write>| {
            let end = version.map_or(Deadline::PASSED, |it| self.of_version(it));
            if tag.basis.binds_to(version.map(|it| it.id)) {
                return end;
            }
            let may_follow = write.dated.timestamp.ms() < end.latest_ms;
            let may_not_follow = write.id.timestamp.ms() >= end.earliest_ms;
            match (may_follow, may_not_follow) {
                (true, true) => end.or(own),
                (true, false) => end,
                (false, _) => own,
            }
        };
        let older = self.versions.iter().filter(|it| it.id < write.id);
        let ends = older.map(|it| with_version(Some(it))).reduce(Deadline::or);
        // A late patch may arrive after the version was collected. So may one that a node has made
        // before its merge.
        let has_ended = |it: &&Write| {
            write
                .excuses
                .was_collected(self.of_version(it).earliest_ms..=write.id.timestamp.ms())
        };
        let may_be_collected = !write.excuses.separations.is_empty()
            || write.excuses.may_be_late && self.versions.iter().any(has_ended);
        match ends {
            Some(ends) if !self.may_lack_version && !may_be_collected => ends,
            Some(ends) => ends.or(with_version(None)),
            None => with_version(None),
        }
    }

    fn of_version(&self, reset: &Write) -> Deadline {
        if reset.effect.is_put() {
            self.overridden(reset, Incarnation::begun_by(reset.id), reset.deadline)
        } else {
            Deadline::PASSED
        }
    }

    fn of_own_incarnation(&self, patch: &Write, incarnation: Incarnation) -> Deadline {
        // A total has the deadline that its latest increment has copied.
        let is_in_total = |it: &&&Write| {
            self.increments.iter().any(|it| it.id == patch.id)
                && it.id.writer == patch.id.writer
                && it.id > patch.id
                && it.tag == patch.tag
        };
        let later = self.increments.iter().filter(is_in_total);
        let own = later.fold(patch.deadline, |all, it| all.or(it.deadline));
        self.overridden(patch, incarnation, own)
    }

    /// Returns the deadline of `write` under the TTL overrides of `incarnation`. `own` is that
    /// without any.
    fn overridden(&self, write: &Write, incarnation: Incarnation, own: Deadline) -> Deadline {
        let mut ends = own;
        for (touch, is_required) in &self.touches {
            let Some((_, has_copy)) = touch
                .ttl_overrides
                .iter()
                .find(|(it, _)| *it == incarnation)
            else {
                continue;
            };
            let new = if write.effect.is_reset && !has_copy {
                own
            } else {
                touch.deadline
            };
            let may_be_erased = |it: &&Write| touch.id < it.id && it.id < write.id;
            ends = if self.versions.iter().any(may_be_erased) {
                ends.or(new).or(own)
            } else if *is_required && !may_be_too_late(touch, write, ends) {
                new
            } else {
                ends.or(new)
            };
        }
        ends
    }
}

/// True if a merge may have kept `touch` from extending `write`, which otherwise `ends` then. Some
/// replica must have collected the incarnation under that deadline, or the TTL override before it
/// met the write.
fn may_be_too_late(touch: &Write, write: &Write, ends: Deadline) -> bool {
    let excuses = &touch.excuses;
    let touched_ms = touch.id.timestamp.ms();
    let is_separated = |it: &Write| !it.excuses.separations.is_empty();
    let misses_incarnation = is_separated(touch)
        || is_separated(write)
        || excuses.may_be_late && ends.earliest_ms <= touched_ms;
    let misses_ttl_override = is_separated(write)
        || excuses.may_be_late && touch.deadline.earliest_ms <= write.id.timestamp.ms();
    misses_incarnation && excuses.was_collected(ends.earliest_ms..touch.deadline.latest_ms)
        || misses_ttl_override && excuses.was_collected(touched_ms..)
}

#[cfg(test)]
mod tests {
    use causet::core::id::timestamp::Timestamp;
    use causet::core::id::writer::WriteId;

    use super::super::parts::{Effect, patch_key};
    use super::super::writes::Excuses;
    use super::*;
    use crate::plan::Edit;
    use crate::testing::write_id;

    fn write(at_ms: u64, deadline_ms: u64, collected_ends_ms: &[u64]) -> Write {
        let id = WriteId {
            timestamp: Timestamp::from_ms(at_ms),
            ..write_id(1, 1)
        };
        Write {
            request: 0,
            is_eviction: false,
            id,
            key: patch_key(0),
            at_ms,
            effect: Effect::of(&Edit::Increment(0)),
            deadline: Deadline {
                earliest_ms: deadline_ms,
                latest_ms: deadline_ms,
            },
            tag: None,
            ttl_overrides: Vec::new(),
            dated: id,
            excuses: Excuses {
                may_be_late: true,
                collected_ends_ms: collected_ends_ms.iter().copied().collect(),
                ..Excuses::default()
            },
        }
    }

    #[test]
    fn a_merge_excuses_a_touch_only_if_its_incarnation_was_collected_under_the_old_deadline() {
        let patch = write(10, 20, &[]);
        let is_excused =
            |ends: &[u64]| may_be_too_late(&write(25, 90, ends), &patch, patch.deadline);
        assert!(is_excused(&[20]));
        assert!(!is_excused(&[]));
        assert!(!is_excused(&[5, 90]));
    }
}
