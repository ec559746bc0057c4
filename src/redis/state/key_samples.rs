//! Counts the keys of this node's clients while an operator asks for the most used ones.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::core::id::Key;
use crate::core::redis::hot_keys::KeyTally;

/// The most samples that run at once, each of which slows the commands down.
const SAMPLES_MAX: usize = 4;

/// A running sample, which ends when it is dropped.
pub(crate) type KeySample = Arc<Mutex<KeyTally>>;

#[derive(Debug, Default)]
pub(crate) struct KeySamples {
    /// Spares a command the lock while no sample runs.
    is_active: AtomicBool,
    running: Mutex<Vec<Weak<Mutex<KeyTally>>>>,
}

impl KeySamples {
    /// Begins a sample. Returns `None` if too many run already.
    pub(crate) fn begin(&self) -> Option<KeySample> {
        let mut running = self.running.lock();
        running.retain(|it| it.strong_count() > 0);
        (running.len() < SAMPLES_MAX).then(|| {
            let sample = KeySample::default();
            running.push(Arc::downgrade(&sample));
            self.is_active.store(true, Ordering::Relaxed);
            sample
        })
    }

    pub(crate) fn record(&self, keys: &[Key]) {
        if !self.is_active.load(Ordering::Relaxed) {
            return;
        }
        let mut running = self.running.lock();
        running.retain(|it| it.strong_count() > 0);
        for sample in running.iter().filter_map(Weak::upgrade) {
            let mut tally = sample.lock();
            for key in keys {
                tally.add(key);
            }
        }
        self.is_active.store(!running.is_empty(), Ordering::Relaxed);
    }
}
