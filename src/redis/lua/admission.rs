//! Decides when a script gets a seat, from the cost of its previous run.
//!
//! A seat is the right to a Lua state, and to a thread if the run needs one. Light scripts wait
//! only for a seat. All other scripts first wait in the queue of their class, where they use no
//! CPU, and can still be refused without having run.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{ScriptHash, lock};

pub(super) const THREADS_MAX: usize = 16;
/// The most script runs that may be heavy (slow or CPU-intensive) at once. A further run that turns
/// out heavy restarts in the queue for heavy scripts, unless it has already written.
const HEAVY_RUNS_MAX: usize = THREADS_MAX / 2;
/// The most scripts whose cost class is remembered. Beyond this, all classes are forgotten, and
/// every script counts as unknown again.
const CLASSES_MAX: usize = 3000;

const WAIT_MAX: Duration = Duration::from_secs(10);

/// The longest wait for admission, for a script whose last run was aborted at a resource limit.
const RUNAWAY_WAIT_MAX: Duration = Duration::from_secs(3);

/// The reason why a script could not start. Nothing has run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PoolRefusal {
    #[error("too many scripts are running")]
    Busy,
    #[error("an earlier run of this script is overdue and has not ended")]
    Overdue,
    #[error("cannot start a thread for the script")]
    NoThread,
    #[error("cannot create a Lua state for the script")]
    NoState,
}

/// How costly a script's previous run was. The class decides the queue in which the script waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CostClass {
    Light,
    Unknown,
    Heavy,
    /// The script's previous run was heavy, and was then aborted at a resource limit.
    Runaway,
}

/// Says whether scripts have already waited in another queue before their admission. Such scripts
/// may skip the queue of their cost class while few runs are heavy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precedence {
    None,
    /// Another node has delegated the scripts to this node, and the scripts have already waited in
    /// that node's queue for unknown scripts.
    Delegated,
    /// The scripts have waited for the right to lock keys outside `KEYS`, which only one script has
    /// at a time.
    Claimant,
}

/// Admission control for scripts: the seats (permits to use a Lua state), and the queues in which
/// scripts wait for a seat.
#[derive(Debug)]
pub(super) struct Admission {
    threads: Arc<Semaphore>,
    /// The number of seats (permits to run a script) that are out of use, because those seats'
    /// memory is lent to running scripts.
    blocked: AtomicUsize,
    heavy_runs: Arc<Semaphore>,
    unknown_queue: Arc<Semaphore>,
    heavy_queue: Arc<Semaphore>,
    runaway_queue: Arc<Semaphore>,
    classes: Mutex<HashMap<ScriptHash, CostClass>>,
    /// The scripts whose threads have stopped responding. An entry expires when the `Ticket` of its
    /// run is dropped.
    overdue: Mutex<Vec<Weak<ScriptHash>>>,
}

impl Admission {
    pub(super) fn new() -> Self {
        let places = |count| Arc::new(Semaphore::new(count));
        Self {
            threads: places(THREADS_MAX),
            blocked: AtomicUsize::new(0),
            heavy_runs: places(HEAVY_RUNS_MAX),
            unknown_queue: places(4),
            heavy_queue: places(3),
            runaway_queue: places(1),
            classes: Mutex::default(),
            overdue: Mutex::default(),
        }
    }

    pub(super) fn running(&self) -> usize {
        let taken = THREADS_MAX - self.threads.available_permits();
        taken.saturating_sub(self.blocked.load(Ordering::Relaxed))
    }

    /// Takes `count` free seats (permits to run a script) out of use. Returns `None` if fewer than
    /// `kept_free` seats would remain free.
    pub(super) fn block_seats(
        self: &Arc<Self>,
        count: usize,
        kept_free: usize,
    ) -> Option<BlockedSeats> {
        if self.threads.available_permits() < count + kept_free {
            return None;
        }
        let permits = Arc::clone(&self.threads)
            .try_acquire_many_owned(count.try_into().ok()?)
            .ok()?;
        self.blocked.fetch_add(count, Ordering::Relaxed);
        Some(BlockedSeats {
            admission: Arc::clone(self),
            permits,
        })
    }

    /// Waits for one seat (a permit to use a Lua state), on which `scripts` then run one after the
    /// other.
    pub(super) async fn admit(
        self: &Arc<Self>,
        scripts: &[ScriptHash],
        precedence: Precedence,
    ) -> Result<Seat, PoolRefusal> {
        loop {
            let class = self.highest_class(scripts)?;
            let has_room = self.heavy_runs.available_permits() > 0;
            let queue = match class {
                CostClass::Light => None,
                CostClass::Runaway => Some(&self.runaway_queue),
                CostClass::Unknown if precedence != Precedence::None && has_room => None,
                CostClass::Heavy if precedence == Precedence::Claimant && has_room => None,
                CostClass::Unknown => Some(&self.unknown_queue),
                CostClass::Heavy => Some(&self.heavy_queue),
            };
            let limit = if class == CostClass::Runaway {
                RUNAWAY_WAIT_MAX
            } else {
                WAIT_MAX
            };
            let place = match queue {
                Some(queue) => Some(acquire(queue, limit).await?),
                None => None,
            };
            let thread = acquire(&self.threads, limit).await?;
            // Another run of the same scripts may have raised their cost class during the wait. The
            // scripts must then queue again.
            if self.highest_class(scripts)? <= class {
                return Ok(Seat(Arc::new(SeatState {
                    admission: Arc::clone(self),
                    class,
                    place: Mutex::new(place),
                    must_finish: AtomicBool::new(false),
                    _thread: thread,
                })));
            }
        }
    }

    fn highest_class(&self, scripts: &[ScriptHash]) -> Result<CostClass, PoolRefusal> {
        scripts.iter().try_fold(CostClass::Light, |highest, it| {
            Ok(highest.max(self.class_of(*it)?))
        })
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

async fn acquire(
    places: &Arc<Semaphore>,
    limit: Duration,
) -> Result<OwnedSemaphorePermit, PoolRefusal> {
    if let Ok(permit) = Arc::clone(places).try_acquire_owned() {
        return Ok(permit);
    }
    let permit = tokio::time::timeout(limit, Arc::clone(places).acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or(PoolRefusal::Busy)
}

/// A guard that keeps some seats (permits to run a script) out of use until it is dropped.
#[derive(Debug)]
pub(super) struct BlockedSeats {
    admission: Arc<Admission>,
    permits: OwnedSemaphorePermit,
}

impl Drop for BlockedSeats {
    fn drop(&mut self) {
        self.admission
            .blocked
            .fetch_sub(self.permits.num_permits(), Ordering::Relaxed);
    }
}

/// The right to a Lua state, and to a thread if a script needs one. A seat serves one script, or
/// all scripts of a transaction.
#[derive(Debug)]
pub(crate) struct Seat(Arc<SeatState>);

#[derive(Debug)]
struct SeatState {
    admission: Arc<Admission>,
    class: CostClass,
    /// The permit from the queue of the scripts' cost class; `None` if they hold no such permit.
    place: Mutex<Option<OwnedSemaphorePermit>>,
    must_finish: AtomicBool,
    _thread: OwnedSemaphorePermit,
}

impl Seat {
    /// Records that the scripts have had an effect, such as a write. They are then never restarted
    /// to make way for other scripts.
    pub(crate) fn protect(&self) {
        self.0.must_finish.store(true, Ordering::Relaxed);
    }

    pub(super) fn ticket(&self, hash: ScriptHash) -> Ticket {
        Ticket {
            seat: Arc::clone(&self.0),
            hash: Arc::new(hash),
            heavy: None,
        }
    }
}

/// The handle through which one run of a script uses its seat (its permit to use a Lua state), and
/// reports its cost.
#[derive(Debug)]
pub(super) struct Ticket {
    seat: Arc<SeatState>,
    hash: Arc<ScriptHash>,
    heavy: Option<OwnedSemaphorePermit>,
}

impl Ticket {
    pub(super) fn class(&self) -> CostClass {
        self.seat.class
    }

    pub(super) fn has_written(&self) -> bool {
        self.seat.must_finish.load(Ordering::Relaxed)
    }

    /// Counts this run of the script as heavy (slow or CPU-intensive). Returns false if the run
    /// must restart, because too many other runs are heavy.
    pub(super) fn try_become_heavy(&mut self) -> bool {
        self.heavy = Arc::clone(&self.seat.admission.heavy_runs)
            .try_acquire_owned()
            .ok();
        if self.class() >= CostClass::Heavy {
            return true;
        }
        self.classify(CostClass::Heavy);
        lock(&self.seat.place).take_if(|_| self.heavy.is_some());
        self.heavy.is_some() || self.has_written()
    }

    /// Sets the script's cost class, which decides in which queue the script's later runs wait.
    pub(super) fn classify(&self, class: CostClass) {
        let mut classes = lock(&self.seat.admission.classes);
        if classes.len() >= CLASSES_MAX {
            classes.clear();
        }
        classes.insert(*self.hash, class);
    }

    pub(super) fn overdue_reporter(&self) -> OverdueReporter {
        OverdueReporter {
            admission: Arc::clone(&self.seat.admission),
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
    /// Reports the script as unresponsive. New runs of the script are refused until the thread of
    /// this run returns.
    pub(super) fn report(&self) {
        let mut overdue = lock(&self.admission.overdue);
        overdue.retain(|hash| hash.strong_count() > 0);
        overdue.push(Weak::clone(&self.hash));
    }
}
