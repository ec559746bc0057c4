//! Decides when to write a checkpoint to the write-ahead log, and when to sync it (protocol §14).

use crate::core::Millis;

/// When checkpoints are synced to disk. This determines the durability of an acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Every checkpoint is synced, so an acknowledged write survives a power failure.
    Always,
    /// The log is synced at this interval, in milliseconds. An acknowledged write always survives a
    /// process crash. It survives a power failure only once the next sync has completed.
    Interval(Millis),
    /// Syncing is left to the operating system. An acknowledged write survives a process crash, but
    /// may be lost in a power failure.
    Never,
}

/// The interval between checkpoints while no data changes. These checkpoints save the replica's
/// progress timestamps, which change too often to write a checkpoint for each change.
const PROGRESS_EVERY_MS: Millis = 1_000;

/// Schedules checkpoints, one at a time. Changes made during a checkpoint go into the next one.
#[derive(Debug)]
pub struct PersistSchedule {
    sync: SyncPolicy,
    /// `Some` while a checkpoint is being written; the flag is true if it will be synced.
    in_progress: Option<bool>,
    /// True if the caller has been asked to begin a checkpoint and has not done so yet.
    is_requested: bool,
    /// True if data has changed since the last checkpoint began.
    is_dirty: bool,
    /// True if the last checkpoint was not synced.
    is_unsynced: bool,
    started_at: Millis,
    synced_at: Millis,
}

impl PersistSchedule {
    /// Returns a schedule whose first checkpoint is due at once.
    pub fn new(sync: SyncPolicy, now: Millis) -> Self {
        Self {
            sync,
            in_progress: None,
            is_requested: false,
            is_dirty: true,
            is_unsynced: false,
            started_at: now,
            synced_at: now,
        }
    }

    /// Records that data has changed. Returns true if the caller must schedule a call of
    /// [`begin`](Self::begin). Returns false if a checkpoint is already in progress or requested.
    pub fn mark_dirty(&mut self) -> bool {
        self.is_dirty = true;
        self.in_progress.is_none() && !std::mem::replace(&mut self.is_requested, true)
    }

    /// Begins a checkpoint if one is due and none is in progress. Returns `Some(true)` if it must
    /// be synced, `Some(false)` if not, and `None` if no checkpoint begins.
    pub fn begin(&mut self, now: Millis) -> Option<bool> {
        self.is_requested = false;
        if self.in_progress.is_some() {
            return None;
        }
        let sync = match self.sync {
            SyncPolicy::Always => true,
            SyncPolicy::Interval(every) => now - self.synced_at >= every,
            SyncPolicy::Never => false,
        };
        let is_due = self.is_dirty || now - self.started_at >= PROGRESS_EVERY_MS;
        if !(is_due || sync && self.is_unsynced) {
            return None;
        }
        (self.is_dirty, self.started_at, self.in_progress) = (false, now, Some(sync));
        Some(sync)
    }

    /// Records that the checkpoint is written. Returns `(durable, dirty)`: whether the node may
    /// report the checkpoint to peers as persisted, and whether data has changed since the
    /// checkpoint began.
    pub fn finish(&mut self) -> (bool, bool) {
        let synced = self.in_progress.take().unwrap_or_default();
        self.is_unsynced = !synced;
        if synced {
            self.synced_at = self.started_at;
        }
        (synced || self.sync == SyncPolicy::Never, self.is_dirty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_during_a_checkpoint_go_into_the_next_one() {
        let mut schedule = PersistSchedule::new(SyncPolicy::Always, 0);
        assert_eq!(schedule.begin(1), Some(true));
        assert!(!schedule.mark_dirty(), "a checkpoint is in progress");
        assert_eq!(schedule.begin(2), None);
        assert_eq!(schedule.finish(), (true, true));
        assert_eq!(schedule.begin(3), Some(true));
        assert_eq!(schedule.finish(), (true, false));
        assert!(
            schedule.mark_dirty() && !schedule.mark_dirty(),
            "a checkpoint is requested only once"
        );
        assert_eq!(schedule.begin(4), Some(true));
        assert_eq!(schedule.finish(), (true, false));
        assert_eq!(schedule.begin(5), None);
    }

    #[test]
    fn the_last_checkpoint_is_synced_even_without_further_changes() {
        let mut schedule = PersistSchedule::new(SyncPolicy::Interval(100), 0);
        assert_eq!(schedule.begin(50), Some(false));
        assert_eq!(schedule.finish(), (false, false));
        assert_eq!(schedule.begin(99), None);
        assert_eq!(schedule.begin(100), Some(true));
        assert_eq!(schedule.finish(), (true, false));
        assert_eq!(schedule.begin(300), None);
        assert_eq!(schedule.begin(1_100), Some(true), "progress");
    }

    #[test]
    fn without_syncing_every_checkpoint_counts_as_durable() {
        let mut schedule = PersistSchedule::new(SyncPolicy::Never, 0);
        assert_eq!(schedule.begin(1), Some(false));
        assert_eq!(schedule.finish(), (true, false));
        assert_eq!(schedule.begin(1_000), None);
        assert_eq!(schedule.begin(1_001), Some(false));
    }
}
