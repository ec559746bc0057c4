//! Limits how many tests run at once.
//!
//! Forty clusters at once would exhaust even generous deadlines. Each test therefore takes a slot
//! from a pool, and holds it until its thread ends. A test's first request decides the pool, and
//! later ones do nothing. `.cargo/config.toml` sets the number of test threads.

use std::cell::OnceCell;
use std::sync::{Condvar, Mutex};
use std::{ptr, thread};

/// The pool for tests that keep a core busy for seconds. Such a test must call `take_slot` first.
pub(crate) static HEAVY: Pool = Pool::new(2);
/// The pool for all other tests. A test joins it when it takes its first port or starts a process.
pub(crate) static LIGHT: Pool = Pool::new(10);

/// Every test also holds one slot of this pool, so a test that takes all of them runs alone.
pub(crate) static MACHINE: Pool = Pool::new(1_000);

thread_local! {
    static SLOTS: OnceCell<Vec<Slot>> = const { OnceCell::new() };
}

/// A counting semaphore that admits tests in their order of arrival.
#[derive(Debug)]
pub(crate) struct Pool {
    size: usize,
    counts: Mutex<Counts>,
    released: Condvar,
}

#[derive(Debug)]
struct Counts {
    arrived: usize,
    finished: usize,
}

impl Pool {
    pub(crate) const fn new(size: usize) -> Self {
        Self {
            size,
            counts: Mutex::new(Counts {
                arrived: 0,
                finished: 0,
            }),
            released: Condvar::new(),
        }
    }

    /// Waits until this pool lets one more test run, unless the calling test already has a slot.
    pub(crate) fn take_slot(&'static self) {
        self.take(1);
    }

    /// Like [`Pool::take_slot`], but no other test of this pool runs at the same time.
    #[allow(dead_code, reason = "only the system tests use it")]
    pub(crate) fn take_all_slots(&'static self) {
        self.take(self.size);
    }

    fn take(&'static self, slots: usize) {
        // The harness names each test's thread. An unnamed thread was spawned by a test and uses
        // that test's slot; waiting for a second one could deadlock.
        if thread::current().name().is_some() {
            SLOTS.with(|held| {
                held.get_or_init(|| {
                    let mut taken = vec![self.acquire(slots)];
                    taken.extend((!ptr::eq(self, &raw const MACHINE)).then(|| MACHINE.acquire(1)));
                    taken
                });
            });
        }
    }

    fn acquire(&'static self, slots: usize) -> Slot {
        let mut counts = self.counts.lock().unwrap();
        counts.arrived += slots;
        let ticket = counts.arrived;
        while ticket > counts.finished + self.size {
            counts = self.released.wait(counts).unwrap();
        }
        Slot(self, slots)
    }
}

struct Slot(&'static Pool, usize);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.counts.lock().unwrap().finished += self.1;
        self.0.released.notify_all();
    }
}
