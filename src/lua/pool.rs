//! The threads. They start on demand, and end with the pool or after a heavy run.

use std::rc::Rc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, Weak};

use super::admission::{Admission, BlockedSeats, Precedence, Seat, Ticket};
use super::host::Host;
use super::limits::{Limit, TimeMeter};
use super::memory::{Allowance, FreeSeats, MemoryBudget};
use super::run::Caller;
use super::sandbox::Sandbox;
use super::script::ScriptHash;
use super::{Invocation, PoolRefusal, ScriptEvent, ScriptRun, lock};

/// Room for Lua's 200 nested C calls and the deepest conversion, even without optimization.
const STACK_BYTES: usize = 4 << 20;

/// The most recently used thread is last.
type IdleThreads = Mutex<Vec<SyncSender<Job>>>;

#[derive(Debug)]
pub(crate) struct ScriptPool {
    admission: Arc<Admission>,
    budget: Arc<MemoryBudget>,
    idle: Arc<IdleThreads>,
}

struct Job {
    invocation: Invocation,
    ticket: Ticket,
    caller: Caller,
    /// The thread's own inbox. An idle thread keeps no copy, so it ends when the pool is dropped.
    inbox: SyncSender<Job>,
}

impl ScriptPool {
    /// Creates a pool without threads. `memory_bytes` should be at least 16 MiB.
    pub(crate) fn new(memory_bytes: usize) -> Self {
        let admission = Arc::new(Admission::new());
        let idle = Arc::default();
        let seats = IdleSeats {
            admission: Arc::clone(&admission),
            idle: Arc::downgrade(&idle),
        };
        Self {
            admission,
            budget: Arc::new(MemoryBudget::new(memory_bytes, seats)),
            idle,
        }
    }

    /// Waits a bounded time for a thread.
    pub(crate) async fn admit(
        &self,
        scripts: &[ScriptHash],
        precedence: Precedence,
    ) -> Result<Seat, PoolRefusal> {
        self.admission.admit(scripts, precedence).await
    }

    /// Starts a script. The previous one on `seat` must have ended.
    pub(crate) fn start(
        &self,
        invocation: Invocation,
        seat: &Seat,
    ) -> Result<ScriptRun, PoolRefusal> {
        let ticket = seat.ticket(invocation.script.hash());
        let idle = lock(&self.idle).pop();
        let inbox = idle.map_or_else(|| self.spawn(), Ok)?;
        let (run, caller) = ScriptRun::new(ticket.overdue_reporter());
        let job = Job {
            invocation,
            ticket,
            caller,
            inbox: inbox.clone(),
        };
        inbox.try_send(job).map_err(|_| PoolRefusal::NoThread)?;
        Ok(run)
    }

    /// The number of scripts that hold a thread.
    pub(crate) fn running(&self) -> usize {
        self.admission.running()
    }

    /// The bytes in all states and their buffers, as of each thread's last check.
    pub(crate) fn memory_used(&self) -> usize {
        self.budget.used()
    }

    fn spawn(&self) -> Result<SyncSender<Job>, PoolRefusal> {
        let (inbox, jobs) = sync_channel(1);
        let memory = Allowance::new(Arc::clone(&self.budget));
        let idle = Arc::downgrade(&self.idle);
        std::thread::Builder::new()
            .name("script".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || serve(&jobs, memory, &idle))
            .map_err(|_| PoolRefusal::NoThread)?;
        Ok(inbox)
    }
}

#[derive(Debug)]
struct IdleSeats {
    admission: Arc<Admission>,
    idle: Weak<IdleThreads>,
}

impl FreeSeats for IdleSeats {
    fn vacate(&self, count: usize, kept_free: usize) -> Option<BlockedSeats> {
        let seats = self.admission.block_seats(count, kept_free)?;
        let idle = self.idle.upgrade()?;
        let mut idle = lock(&idle);
        let surplus = count.min(idle.len());
        idle.drain(..surplus);
        Some(seats)
    }
}

fn serve(jobs: &Receiver<Job>, memory: Allowance, idle: &Weak<IdleThreads>) {
    let host = Rc::new(Host::new(memory));
    let mut kept = None;
    for job in jobs {
        let only_compiles = job.invocation.only_compiles;
        let sandbox = kept.take().map_or_else(|| Sandbox::new(&host), Ok);
        host.begin(TimeMeter::start(job.ticket), job.caller);
        let outcome = sandbox.and_then(|mut sandbox| {
            let event = sandbox.run(job.invocation)?;
            kept = sandbox.recycle();
            Ok(event)
        });
        let event = match (host.reached(), outcome) {
            (Some(limit), _) => limit.into(),
            (None, Ok(event)) => event,
            (None, Err(error)) => describe_failure(&error),
        };
        let shows_cost = !only_compiles && !matches!(host.reached(), Some(Limit::Abandoned));
        let (meter, caller) = host.end();
        // An unprivileged thread cannot regain its priority, so a new one replaces it.
        let retires = meter.as_ref().is_some_and(TimeMeter::has_low_priority);
        kept = kept.filter(|_| !retires);
        host.memory
            .repay(kept.as_ref().map_or(0, Sandbox::memory_used));
        // The thread is idle before its ticket is free, so that no surplus thread starts.
        if !retires && let Some(idle) = idle.upgrade() {
            lock(&idle).push(job.inbox);
        }
        if let Some(meter) = meter.filter(|_| shows_cost) {
            meter.classify(matches!(event, ScriptEvent::Aborted(_)));
        }
        if let Some(caller) = caller {
            caller.finish(event);
        }
    }
}

fn describe_failure(error: &mlua::Error) -> ScriptEvent {
    match error {
        mlua::Error::CallbackError { cause, .. } => describe_failure(cause),
        mlua::Error::MemoryError(_) | mlua::Error::StackError => Limit::Memory.into(),
        _ => {
            let text = error.to_string();
            let reason = text.split(['\r', '\n']).next().unwrap_or_default();
            ScriptEvent::Aborted(format!("the script failed: {reason:.200}"))
        }
    }
}
