//! When to save, and when to wait until what was saved outlives a power cut.

use crate::core::Millis;

/// What an answer to a write means, and how much a power cut may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPolicy {
    /// It outlives a power cut.
    Always,
    /// It outlives the process, and after so many milliseconds a power cut.
    Interval(Millis),
    /// It outlives the process, and a power cut whenever the system sees to that.
    Never,
}

/// Progress alone is saved no more often than this: it changes with every heartbeat.
const PROGRESS_EVERY_MS: Millis = 1_000;

/// One save at a time; what comes meanwhile is in the next one.
#[derive(Debug)]
pub struct PersistSchedule {
    sync: SyncPolicy,
    /// Whether a save is under way, and whether that one is synced.
    in_progress: Option<bool>,
    /// Whether one is about to begin.
    is_requested: bool,
    /// Whether anything has changed since the last one began.
    is_dirty: bool,
    /// Whether anything was saved and not synced.
    is_unsynced: bool,
    started_at: Millis,
    synced_at: Millis,
}

impl PersistSchedule {
    /// Nothing was saved yet.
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

    /// Something has changed. Whether a save is to be asked for now.
    pub fn mark_dirty(&mut self) -> bool {
        self.is_dirty = true;
        self.in_progress.is_none() && !std::mem::replace(&mut self.is_requested, true)
    }

    /// Whether to begin a save now, and if so, whether to sync it.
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

    /// The save is done. Whether what was in it may be relied on from now on, and whether anything has changed since it began.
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
    fn what_changes_during_a_save_is_in_the_next_one() {
        let mut saving = PersistSchedule::new(SyncPolicy::Always, 0);
        assert_eq!(saving.begin(1), Some(true));
        assert!(!saving.mark_dirty(), "one is under way");
        assert_eq!(saving.begin(2), None);
        assert_eq!(saving.finish(), (true, true));
        assert_eq!(saving.begin(3), Some(true));
        assert_eq!(saving.finish(), (true, false));
        assert!(
            saving.mark_dirty() && !saving.mark_dirty(),
            "it is asked for once"
        );
        assert_eq!(saving.begin(4), Some(true));
        assert_eq!(saving.finish(), (true, false));
        assert_eq!(saving.begin(5), None);
    }

    #[test]
    fn what_was_saved_last_is_synced_though_nothing_follows() {
        let mut saving = PersistSchedule::new(SyncPolicy::Interval(100), 0);
        assert_eq!(saving.begin(50), Some(false));
        assert_eq!(saving.finish(), (false, false));
        assert_eq!(saving.begin(99), None);
        assert_eq!(saving.begin(100), Some(true));
        assert_eq!(saving.finish(), (true, false));
        assert_eq!(saving.begin(300), None);
        assert_eq!(saving.begin(1_100), Some(true), "progress");
    }
}
