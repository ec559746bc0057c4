//! Decides when a script gets a thread, from the cost of its previous run.
//!
//! Light scripts wait only for a thread. All others first wait in the queue of their class, where
//! they use no thread and no CPU, and can still be refused without having run.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{ScriptHash, lock};

pub(super) const THREADS_MAX: usize = 16;
/// A run that becomes heavy while this many others are heavy is soon aborted.
const HEAVY_RUNS_MAX: usize = THREADS_MAX / 2;
/// Beyond this many scripts, all count as unknown again.
const CLASSES_MAX: usize = 3000;
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Why a script got no thread. Nothing has run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PoolRefusal {
    #[error("too many scripts are running")]
    Busy,
    #[error("an earlier run of this script is overdue and has not ended")]
    Overdue,
    #[error("cannot start a thread for the script")]
    NoThread,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CostClass {
    Unknown,
    Light,
    Heavy,
    /// The script was heavy, and then reached a limit.
    Runaway,
}

#[derive(Debug)]
pub(super) struct Admission {
    threads: Arc<Semaphore>,
    heavy_runs: Arc<Semaphore>,
    unknown_queue: Arc<Semaphore>,
    heavy_queue: Arc<Semaphore>,
    runaway_queue: Arc<Semaphore>,
    classes: Mutex<HashMap<ScriptHash, CostClass>>,
    /// An entry lapses when its run's ticket is dropped.
    overdue: Mutex<Vec<Weak<ScriptHash>>>,
}

impl Admission {
    pub(super) fn new() -> Self {
        let places = |count| Arc::new(Semaphore::new(count));
        Self {
            threads: places(THREADS_MAX),
            heavy_runs: places(HEAVY_RUNS_MAX),
            unknown_queue: places(4),
            heavy_queue: places(3),
            runaway_queue: places(1),
            classes: Mutex::default(),
            overdue: Mutex::default(),
        }
    }

    pub(super) fn running(&self) -> usize {
        THREADS_MAX - self.threads.available_permits()
    }

    pub(super) async fn admit(self: &Arc<Self>, hash: ScriptHash) -> Result<Ticket, PoolRefusal> {
        tokio::time::timeout(WAIT_MAX, self.wait(hash))
            .await
            .unwrap_or(Err(PoolRefusal::Busy))
    }

    async fn wait(self: &Arc<Self>, hash: ScriptHash) -> Result<Ticket, PoolRefusal> {
        loop {
            let class = self.class_of(hash)?;
            let place = match class {
                CostClass::Light => None,
                CostClass::Unknown => Some(acquire(&self.unknown_queue).await?),
                CostClass::Heavy => Some(acquire(&self.heavy_queue).await?),
                CostClass::Runaway => Some(acquire(&self.runaway_queue).await?),
            };
            let thread = acquire(&self.threads).await?;
            // Another run may have changed the class during the wait.
            if [class, CostClass::Light].contains(&self.class_of(hash)?) {
                return Ok(Ticket {
                    admission: Arc::clone(self),
                    hash: Arc::new(hash),
                    class,
                    place,
                    heavy: None,
                    _thread: thread,
                });
            }
        }
    }

    fn class_of(&self, hash: ScriptHash) -> Result<CostClass, PoolRefusal> {
        if lock(&self.overdue)
            .iter()
            .filter_map(Weak::upgrade)
            .any(|overdue| *overdue == hash)
        {
            return Err(PoolRefusal::Overdue);
        }
        Ok(lock(&self.classes)
            .get(&hash)
            .copied()
            .unwrap_or(CostClass::Unknown))
    }
}

async fn acquire(places: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, PoolRefusal> {
    Arc::clone(places)
        .acquire_owned()
        .await
        .map_err(|_| PoolRefusal::Busy)
}

/// One run's right to a thread.
#[derive(Debug)]
pub(super) struct Ticket {
    admission: Arc<Admission>,
    hash: Arc<ScriptHash>,
    class: CostClass,
    place: Option<OwnedSemaphorePermit>,
    heavy: Option<OwnedSemaphorePermit>,
    _thread: OwnedSemaphorePermit,
}

impl Ticket {
    pub(super) fn is_heavy(&self) -> bool {
        self.heavy.is_some()
    }

    /// Counts the run as heavy. Returns false if too many are.
    pub(super) fn try_become_heavy(&mut self) -> bool {
        self.heavy = Arc::clone(&self.admission.heavy_runs)
            .try_acquire_owned()
            .ok();
        if matches!(self.class, CostClass::Unknown | CostClass::Light) {
            self.classify(CostClass::Heavy);
            self.place.take_if(|_| self.heavy.is_some());
        }
        self.is_heavy()
    }

    /// Sets the class for the script's later runs.
    pub(super) fn classify(&self, class: CostClass) {
        let mut classes = lock(&self.admission.classes);
        if classes.len() >= CLASSES_MAX {
            classes.clear();
        }
        classes.insert(*self.hash, class);
    }

    pub(super) fn overdue_reporter(&self) -> OverdueReporter {
        OverdueReporter {
            admission: Arc::clone(&self.admission),
            hash: Arc::downgrade(&self.hash),
        }
    }
}

#[derive(Debug)]
pub(super) struct OverdueReporter {
    admission: Arc<Admission>,
    hash: Weak<ScriptHash>,
}

impl OverdueReporter {
    /// Refuses the script until this run's thread returns.
    pub(super) fn report(&self) {
        let mut overdue = lock(&self.admission.overdue);
        overdue.retain(|hash| hash.strong_count() > 0);
        overdue.push(Weak::clone(&self.hash));
    }
}
