//! Decides which slots the next batch rewrites, so that the write-ahead log can drop old segments.
//!
//! Normally compaction keeps pace with the writes: for each changed byte it rewrites one byte,
//! taking the slots in round-robin order. This frees no space when the writes stop, as they do on a
//! full disk. It frees little after deletes, because their records are small.
//!
//! The log therefore reports its [`LogUsage`] while the disk is nearly full, or while the log is
//! far larger than the data. Compaction then plans which segments to free. Rewriting uses disk
//! space before it frees any, so a plan starts only if it frees space overall and fits on the disk
//! throughout.
//!
//! Under sustained writes (a *stream*), a small store would be rewritten several times a second,
//! for little gain. Compaction therefore slows down while the stream lasts (ADR 52).

use super::encoded_size;
use crate::core::accounting::weights::version_weight;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::layout::contents::Contents;
use crate::core::write::Write;

/// The assumed size of a log record that holds no changes. Each record adds this many bytes to the
/// compaction budget, so compaction also progresses on an idle node.
const RECORD_OVERHEAD_BYTES: u64 = 512;
/// Under sustained writes, compaction slows down so that the log grows by at least this much while
/// all slots are rewritten once.
const STREAM_ROUND_BYTES: u64 = 64 << 20;
/// Writes count as sustained once this many batches have had writes, without an idle period.
const STREAM_BATCHES_MIN: u32 = 32;
/// This many consecutive batches without a write are an idle period, which ends the state of
/// sustained writes. An idle node takes one batch each second.
const IDLE_BATCHES_MAX: u32 = 4;
/// The approximate limit on the bytes that compaction rewrites each time the log takes a batch of
/// changes. Clients' writes wait during that work.
const STEP_BYTES: u64 = 1 << 20;
/// If the compaction budget exceeds [`STEP_BYTES`], a background job rewrites the excess in pieces
/// of this size.
const PIECE_BYTES: u64 = 64 << 10;
/// A member of a set takes at most this many more bytes in the log than in the store.
const CELL_EXCESS_BYTES: u64 = 40;
/// Compacting old segments is worthwhile only if it frees at least one byte for this many rewritten
/// bytes.
const COST_PER_GAIN_MAX: u64 = 16;
/// Compacting old segments is worthwhile only if it frees at least this many bytes.
const GAIN_BYTES_MIN: u64 = 256 << 10;
/// The number of versions that are sampled to estimate the encoded size of all others.
const SAMPLE_SIZE: usize = 64;

/// The finished segments of the log, and the room that the disk has for compacting those segments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogUsage {
    /// The segments, oldest first. The log deletes them in this order only.
    pub segments: Vec<SegmentUsage>,
    /// The number of bytes by which compaction may grow the log.
    pub room: u64,
}

/// One segment of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentUsage {
    /// The number of bytes that deleting the segment frees.
    pub bytes: u64,
    /// The slots that must be rewritten before the segment can be deleted, in ascending order.
    pub slots: Vec<Slot>,
}

/// Detects sustained writes, during which log compaction slows down.
#[derive(Debug, Default)]
struct WriteActivity {
    /// The batches with writes since the last idle period.
    busy_batches: u32,
    /// The number of batches taken since the last write, including the batch that holds that write.
    batches_since_write: u32,
}

impl WriteActivity {
    fn note_write(&mut self) {
        self.batches_since_write = 0;
    }

    fn note_batch(&mut self) {
        match self.batches_since_write {
            0 => self.busy_batches = self.busy_batches.saturating_add(1),
            IDLE_BATCHES_MAX.. => self.busy_batches = 0,
            _ => {}
        }
        self.batches_since_write = self.batches_since_write.saturating_add(1);
    }

    fn is_stream(&self) -> bool {
        self.busy_batches >= STREAM_BATCHES_MIN
    }
}

/// The progress of log compaction.
#[derive(Debug)]
pub(super) struct Compaction {
    /// The next slot to rewrite in full.
    next_slot: Slot,
    /// The bytes that compaction may still rewrite. Each logged write adds to this budget.
    budget: u64,
    /// The slots that [`Compaction::plan`] has chosen for the next batch, to free old segments.
    /// `None` while compaction only keeps pace with the writes.
    planned: Option<Vec<Slot>>,
    /// True if [`Compaction::plan`] chose the slots of the previous batch. It will then probably
    /// choose those of the next batch too.
    was_planned: bool,
    activity: WriteActivity,
    /// The budget that [rewriting all slots](round_cost) takes, as of the previous batch.
    round_cost: u64,
}

impl Compaction {
    pub(super) fn starting_at(next_slot: Slot) -> Self {
        Self {
            next_slot,
            budget: 0,
            planned: None,
            was_planned: false,
            activity: WriteActivity::default(),
            round_cost: 0,
        }
    }

    /// Adds the size of `write` to the compaction budget. At this rate of compaction, the log stays
    /// about twice as large as the live data, and the node writes about two bytes to disk for each
    /// changed byte.
    pub(super) fn earn(&mut self, write: &Write, logged_bytes: usize) {
        let bytes = match write.version.content.cell_changes() {
            Some(_) => write.version.content.bytes(),
            None => version_weight(&write.key, &write.version),
        };
        self.activity.note_write();
        self.add_budget(bytes as u64, logged_bytes as u64);
    }

    /// Adds `bytes` to the compaction budget, for a change that took `logged_bytes` in the log.
    /// Under sustained writes the budget may grow by less, so that the log grows by at least
    /// [`STREAM_ROUND_BYTES`] while all slots are rewritten once.
    fn add_budget(&mut self, bytes: u64, logged_bytes: u64) {
        self.budget += if self.activity.is_stream() {
            let scaled = logged_bytes.saturating_mul(self.round_cost);
            bytes.min(scaled.div_ceil(STREAM_ROUND_BYTES))
        } else {
            bytes
        };
    }

    /// Returns the log size above which compaction runs even if there are no new writes. Normal
    /// compaction, which is driven by the writes, keeps the log well below this size.
    pub(super) fn log_bytes_max(&self, contents: &Contents) -> u64 {
        let for_stream = u64::from(self.activity.is_stream()) * STREAM_ROUND_BYTES * 3 / 2;
        4 * contents.ledger.summary.bytes + (4 << 20) + for_stream
    }

    /// Chooses the slots that the next batch rewrites, so that the oldest segments in `usage` can
    /// be deleted. Returns true if there are any such slots.
    pub(super) fn plan(&mut self, contents: &Contents, usage: &LogUsage) -> bool {
        let planned = next_step(contents, usage, self.next_slot);
        !self.planned.insert(planned).is_empty()
    }

    /// Returns the slots that the next batch rewrites.
    pub(super) fn take_slots(&mut self, contents: &Contents) -> SlotSet {
        self.activity.note_batch();
        self.round_cost = round_cost(contents);
        self.was_planned = self.planned.is_some();
        if let Some(planned) = self.planned.take() {
            self.next_slot = planned.last().map_or(self.next_slot, |it| (it + 1) % SLOTS);
            self.budget = 0;
            return planned.into_iter().collect();
        }
        self.add_budget(RECORD_OVERHEAD_BYTES, RECORD_OVERHEAD_BYTES);
        self.spend(contents, STEP_BYTES)
    }

    /// True if the compaction budget exceeds what one batch rewrites, and no plan is in effect.
    pub(super) fn has_backlog(&self) -> bool {
        self.planned.is_none() && !self.was_planned && self.budget > STEP_BYTES
    }

    /// Returns further slots to rewrite before the next batch is taken, while compaction is behind.
    /// `complete` are the slots that the batch already holds in full.
    pub(super) fn take_backlog(
        &mut self,
        contents: &Contents,
        complete: &SlotSet,
    ) -> Option<SlotSet> {
        let is_due = self.has_backlog() && !complete.contains(self.next_slot);
        Some(is_due.then(|| self.spend(contents, PIECE_BYTES))?).filter(|slots| !slots.is_empty())
    }

    /// Returns the next slots to rewrite, and deducts their size from the budget. Stops when the
    /// budget runs out, or after the slot with which the chosen slots reach `bytes_max`.
    fn spend(&mut self, contents: &Contents, bytes_max: u64) -> SlotSet {
        // Cap the budget at the cost of rewriting all slots once, which makes all earlier records
        // obsolete.
        self.budget = self.budget.min(round_cost(contents));
        let first = self.next_slot;
        let mut count = 0;
        let mut spent = 0;
        while count < usize::from(SLOTS) && spent < bytes_max {
            let bytes = contents.slot(self.next_slot).summary.bytes + 1;
            if bytes > self.budget {
                break;
            }
            self.budget -= bytes;
            spent += bytes;
            count += 1;
            self.next_slot = (self.next_slot + 1) % SLOTS;
        }
        (first..SLOTS).chain(0..first).take(count).collect()
    }
}

/// Returns the budget that rewriting all slots takes.
fn round_cost(contents: &Contents) -> u64 {
    contents.ledger.summary.bytes + u64::from(SLOTS)
}

/// Returns the slots that the next batch should rewrite to free the oldest segments in `usage`.
/// Within each segment, the slots are in round-robin order from `next_slot`.
fn next_step(contents: &Contents, usage: &LogUsage, next_slot: Slot) -> Vec<Slot> {
    let encoded_bytes = size_estimator(contents);
    let segments = &usage.segments[..worthwhile_segments(usage, &encoded_bytes)];
    let slots = segments.iter().flat_map(|segment| {
        let wrapped = segment.slots.partition_point(|slot| *slot < next_slot);
        let (wrapped, ahead) = segment.slots.split_at(wrapped);
        ahead.iter().chain(wrapped).copied()
    });
    // One batch must fit into the disk space that is free now. It cannot count on the space that
    // deleting a segment will free.
    let step = STEP_BYTES.min(usage.room);
    let mut spent = 0;
    let fits = |slot: &Slot| {
        let is_first = spent == 0;
        spent += encoded_bytes(*slot);
        spent <= if is_first { usage.room } else { step }
    };
    slots.take_while(fits).collect()
}

/// Returns a function that estimates the size of a slot in the log. The slot's byte count in memory
/// needs a correction, because for small values that count is several times the encoded size.
fn size_estimator(contents: &Contents) -> impl Fn(Slot) -> u64 + '_ {
    let rows = contents.slots.iter().flat_map(|data| data.versions.rows());
    let sample = rows.take(SAMPLE_SIZE);
    let excess = sample.map(|row| {
        row.weight()
            .saturating_sub(encoded_size(&contents.write_of(row)))
    });
    let excess = excess.min().unwrap_or(0) as u64;
    move |slot| {
        let data = contents.slot(slot);
        let versions = data.versions.len() as u64;
        let bytes = data.summary.bytes + data.summary.cells * CELL_EXCESS_BYTES;
        bytes.saturating_sub(excess * versions)
    }
}

/// Returns the smallest number of oldest segments that are worth compacting, or 0 if the disk has
/// too little room to compact them.
///
/// Choosing more segments than that would make compaction run forever. Each batch leaves some
/// segment half rewritten, and the garbage in that segment would justify rewriting the following
/// segments too.
fn worthwhile_segments(usage: &LogUsage, encoded_bytes: impl Fn(Slot) -> u64) -> usize {
    let mut cost = 0;
    let mut freed = 0;
    for (index, segment) in usage.segments.iter().enumerate() {
        cost += segment
            .slots
            .iter()
            .map(|it| encoded_bytes(*it))
            .sum::<u64>();
        if cost > usage.room.saturating_add(freed) {
            break;
        }
        freed += segment.bytes;
        if freed >= cost + GAIN_BYTES_MIN.max(cost / COST_PER_GAIN_MAX) {
            return index + 1;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Plans for segments of 10 MiB. Each must have the given MiB rewritten before its deletion.
    fn plan(room_mib: u64, live_mib: &[Slot]) -> usize {
        let segment = |live: &Slot| SegmentUsage {
            bytes: 10 * MIB,
            slots: vec![*live],
        };
        let usage = LogUsage {
            segments: live_mib.iter().map(segment).collect(),
            room: room_mib * MIB,
        };
        worthwhile_segments(&usage, |slot| u64::from(slot) * MIB)
    }

    #[test]
    fn a_log_without_garbage_is_not_rewritten() {
        assert_eq!(plan(100, &[10, 10, 10]), 0);
    }

    #[test]
    fn segments_without_live_data_need_no_room() {
        assert_eq!(plan(0, &[0, 0]), 1);
    }

    #[test]
    fn the_room_that_one_segment_frees_serves_the_next() {
        assert_eq!(plan(10, &[10, 10, 5]), 3);
    }

    #[test]
    fn the_garbage_of_one_segment_does_not_pay_for_rewriting_later_ones() {
        assert_eq!(plan(100, &[1, 10, 10]), 1);
    }

    #[test]
    fn a_plan_that_would_run_out_of_room_before_it_gains_does_not_start() {
        assert_eq!(plan(13, &[12, 12, 0]), 0);
        assert_eq!(plan(14, &[12, 12, 0]), 3);
    }
}
