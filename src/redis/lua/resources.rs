//! The Lua states and the threads that scripts reuse. A new thread starts when a script needs its
//! own thread and no thread is idle.

use std::fmt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, Weak};

use super::admission::{Admission, BlockedSeats};
use super::exchange::Caller;
use super::execution::Execution;
use super::limits::TimeMeter;
use super::memory::FreeSeats;
use super::sandbox::Sandbox;
use super::{PoolRefusal, lock};

/// The stack size of a script's thread. It suffices for Lua's 200 nested C calls and for converting
/// the most deeply nested value, even in a debug build.
const STACK_BYTES: usize = 4 << 20;

/// The idle states and threads. The most recently used one is last.
#[derive(Default)]
pub(super) struct Resources {
    states: Mutex<Vec<Sandbox>>,
    threads: Mutex<Vec<SyncSender<Job>>>,
}

impl fmt::Debug for Resources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Resources").finish_non_exhaustive()
    }
}

impl Resources {
    pub(super) fn take_state(&self) -> Option<Sandbox> {
        lock(&self.states).pop()
    }

    /// Keeps a Lua state for reuse. Call this before the script's seat (its permit to run) is
    /// released. The next script would otherwise find no idle state, and create a surplus one.
    pub(super) fn keep_state(&self, sandbox: Option<Sandbox>) {
        lock(&self.states).extend(sandbox);
    }

    pub(super) fn run_on_thread(
        self: &Arc<Self>,
        execution: Box<Execution>,
        caller: Caller,
    ) -> Result<(), PoolRefusal> {
        let idle = lock(&self.threads).pop();
        let inbox = idle.map_or_else(|| self.spawn(), Ok)?;
        let job = Job {
            execution,
            caller,
            inbox: inbox.clone(),
        };
        inbox.try_send(job).map_err(|_| PoolRefusal::NoThread)
    }

    fn spawn(self: &Arc<Self>) -> Result<SyncSender<Job>, PoolRefusal> {
        let (inbox, jobs) = sync_channel(1);
        let resources = Arc::downgrade(self);
        std::thread::Builder::new()
            .name("script".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || serve(&jobs, &resources))
            .map_err(|_| PoolRefusal::NoThread)?;
        Ok(inbox)
    }
}

struct Job {
    execution: Box<Execution>,
    caller: Caller,
    /// The sender of the thread's own job channel. The thread keeps no copy while it is idle, so
    /// the channel closes and the thread ends when the pool is dropped.
    inbox: SyncSender<Job>,
}

fn serve(jobs: &Receiver<Job>, resources: &Weak<Resources>) {
    for mut job in jobs {
        let event = job.execution.complete(job.caller);
        let remains = job.execution.end(&event);
        // A thread whose priority was lowered is not reused, because it cannot raise its priority
        // again without privileges.
        let retires = remains
            .meter
            .as_ref()
            .is_some_and(TimeMeter::has_low_priority);
        if let Some(resources) = resources.upgrade() {
            resources.keep_state(remains.sandbox);
            // The thread is listed as idle before the script's seat (its permit to run) is
            // released. The next script would otherwise start a surplus thread.
            if !retires {
                lock(&resources.threads).push(job.inbox);
            }
        }
        drop(remains.meter);
        if let Some(caller) = remains.caller {
            caller.finish(event);
        }
    }
}

#[derive(Debug)]
pub(super) struct IdleSeats {
    pub(super) admission: Arc<Admission>,
    pub(super) resources: Weak<Resources>,
}

impl FreeSeats for IdleSeats {
    fn vacate(&self, count: usize, kept_free: usize) -> Option<BlockedSeats> {
        let seats = self.admission.block_seats(count, kept_free)?;
        let resources = self.resources.upgrade()?;
        for _ in 0..count {
            drop(resources.take_state());
        }
        Some(seats)
    }
}
