//! Checks that the values read from one counter lie within the bounds that the counter's increments
//! allow.

use std::collections::BTreeMap;

use super::{Attempts, Fate, Finding, MergeKind, MergedValue, Past};

/// The checker's record of the increments of one counter. Increments with the same ID count as one.
#[derive(Debug, Default)]
pub(super) struct Counter {
    /// The counter's index in a [`Past`], the record of what one session has seen.
    slot: usize,
    acknowledged: u64,
    /// The number of increments that were sent and not refused, and so may have taken effect.
    possible: u64,
    /// The greatest value that any response has shown, ignoring values that the increments cannot
    /// explain.
    highest_read: u64,
    ids: BTreeMap<String, Attempts>,
}

impl Counter {
    pub(super) fn new(slot: usize) -> Self {
        Self {
            slot,
            ..Self::default()
        }
    }

    pub(super) fn start(&mut self, id: Option<&str>, past: &mut Past) {
        let mut unnamed = Attempts::default();
        let attempts = match id {
            Some(id) => self.ids.entry(id.to_owned()).or_default(),
            None => &mut unnamed,
        };
        // Only the first attempt with an ID raises the session's lower bound. A retry may already
        // be counted in a value that the session has read.
        if !attempts.is_possible() {
            self.possible += 1;
            *past.count(self.slot) += 1;
        }
        attempts.unrefused += 1;
    }

    pub(super) fn settle(&mut self, id: Option<&str>, fate: Fate) {
        let mut unnamed = Attempts {
            unrefused: 1,
            is_certain: false,
        };
        let named = id.and_then(|id| self.ids.get_mut(id));
        let attempts = named.unwrap_or(&mut unnamed);
        self.acknowledged += u64::from(fate == Fate::Acknowledged && !attempts.is_certain);
        attempts.settle(fate);
        self.possible -= u64::from(!attempts.is_possible());
    }

    pub(super) fn check_read(&mut self, value: &MergedValue, past: &mut Past) -> Vec<Finding> {
        let count = match self.possible_count(value) {
            Ok(count) => count,
            Err(finding) => return vec![finding],
        };
        self.highest_read = self.highest_read.max(count);
        let least = past.count(self.slot);
        if count < *least {
            let text = format!("returned {value} to a session that has seen {least} increments");
            return vec![(MergeKind::StaleRead, text)];
        }
        *least = count;
        Vec::new()
    }

    pub(super) fn check_final(&self, value: &MergedValue) -> Vec<Finding> {
        let least = self.acknowledged.max(self.highest_read);
        match self.possible_count(value) {
            Ok(count) if count >= least => Vec::new(),
            Ok(_) => {
                let text =
                    format!("ends with {value}; {least} increments were acknowledged or read");
                vec![(MergeKind::LostIncrement, text)]
            }
            Err(finding) => vec![finding],
        }
    }

    /// Returns the number in `value`, if the increments so far can explain it.
    fn possible_count(&self, value: &MergedValue) -> Result<u64, Finding> {
        let acknowledged = self.acknowledged;
        let open = self.possible - self.acknowledged;
        match value {
            MergedValue::Absent => Ok(0),
            MergedValue::Count(count) if *count <= self.possible => Ok(*count),
            MergedValue::Count(count) => Err((
                MergeKind::DoubledIncrement,
                format!("has {count} after {acknowledged} acknowledged and {open} open increments"),
            )),
            _ => Err((MergeKind::ThinAir, format!("has {value}, and no count"))),
        }
    }
}
