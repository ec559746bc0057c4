//! When to save, and when to wait until what was saved outlives a power cut.

use crate::core::Millis;

/// What an answer to a write means, and how much a power cut may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sync {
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
pub struct Saving {
    sync: Sync,
    /// Whether a save is under way, and whether that one is synced.
    under_way: Option<bool>,
    /// Whether one is about to begin.
    is_asked_for: bool,
    /// Whether anything has changed since the last one began.
    is_due: bool,
    /// Whether anything was saved and not synced.
    is_unsynced: bool,
    began: Millis,
    synced: Millis,
}

impl Saving {
    /// Nothing was saved yet.
    pub fn new(sync: Sync, now: Millis) -> Self {
        Self {
            sync,
            under_way: None,
            is_asked_for: false,
            is_due: true,
            is_unsynced: false,
            began: now,
            synced: now,
        }
    }

    /// Something has changed. Whether a save is to be asked for now.
    pub fn touch(&mut self) -> bool {
        self.is_due = true;
        self.under_way.is_none() && !std::mem::replace(&mut self.is_asked_for, true)
    }

    /// Whether to begin a save now, and if so, whether to sync it.
    pub fn begin(&mut self, now: Millis) -> Option<bool> {
        self.is_asked_for = false;
        if self.under_way.is_some() {
            return None;
        }
        let sync = match self.sync {
            Sync::Always => true,
            Sync::Interval(every) => now - self.synced >= every,
            Sync::Never => false,
        };
        let is_due = self.is_due || now - self.began >= PROGRESS_EVERY_MS;
        if !(is_due || sync && self.is_unsynced) {
            return None;
        }
        (self.is_due, self.began, self.under_way) = (false, now, Some(sync));
        Some(sync)
    }

    /// The save is done. Whether what was in it may be relied on from now on, and whether anything has changed since it began.
    pub fn end(&mut self) -> (bool, bool) {
        let synced = self.under_way.take().unwrap_or_default();
        self.is_unsynced = !synced;
        if synced {
            self.synced = self.began;
        }
        (synced || self.sync == Sync::Never, self.is_due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changes_during_a_save_is_in_the_next_one() {
        let mut saving = Saving::new(Sync::Always, 0);
        assert_eq!(saving.begin(1), Some(true));
        assert!(!saving.touch(), "one is under way");
        assert_eq!(saving.begin(2), None);
        assert_eq!(saving.end(), (true, true));
        assert_eq!(saving.begin(3), Some(true));
        assert_eq!(saving.end(), (true, false));
        assert!(saving.touch() && !saving.touch(), "it is asked for once");
        assert_eq!(saving.begin(4), Some(true));
        assert_eq!(saving.end(), (true, false));
        assert_eq!(saving.begin(5), None);
    }

    #[test]
    fn what_was_saved_last_is_synced_though_nothing_follows() {
        let mut saving = Saving::new(Sync::Interval(100), 0);
        assert_eq!(saving.begin(50), Some(false));
        assert_eq!(saving.end(), (false, false));
        assert_eq!(saving.begin(99), None);
        assert_eq!(saving.begin(100), Some(true));
        assert_eq!(saving.end(), (true, false));
        assert_eq!(saving.begin(300), None);
        assert_eq!(saving.begin(1_100), Some(true), "progress");
    }
}
