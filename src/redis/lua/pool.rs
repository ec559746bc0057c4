//! The pool that admits Lua scripts and starts their runs.

use std::sync::Arc;

use super::admission::{Admission, Precedence, Seat};
use super::execution::Execution;
use super::memory::{Allowance, MemoryBudget};
use super::resources::{IdleSeats, Resources};
use super::sandbox::Sandbox;
use super::script::ScriptHash;
use super::{Invocation, PoolRefusal, ScriptRun};

/// The resources with which a node runs Lua scripts: admission control, a memory budget, and
/// reusable Lua states and threads.
#[derive(Debug)]
pub(crate) struct ScriptPool {
    admission: Arc<Admission>,
    budget: Arc<MemoryBudget>,
    resources: Arc<Resources>,
}

impl ScriptPool {
    /// Creates a pool without threads. `memory_bytes` should be at least 16 MiB.
    pub(crate) fn new(memory_bytes: usize) -> Self {
        let admission = Arc::new(Admission::new());
        let resources = Arc::default();
        let seats = IdleSeats {
            admission: Arc::clone(&admission),
            resources: Arc::downgrade(&resources),
        };
        Self {
            admission,
            budget: Arc::new(MemoryBudget::new(memory_bytes, seats)),
            resources,
        }
    }

    /// Waits a bounded time for a seat (a permit to use a Lua state), on which `scripts` can then
    /// run.
    pub(crate) async fn admit(
        &self,
        scripts: &[ScriptHash],
        precedence: Precedence,
    ) -> Result<Seat, PoolRefusal> {
        self.admission.admit(scripts, precedence).await
    }

    /// Prepares a run of a script on `seat`. The script makes progress only while the caller awaits
    /// the script's events. The previous script on `seat` must have ended.
    pub(crate) fn start(
        &self,
        invocation: Invocation,
        seat: &Seat,
    ) -> Result<ScriptRun, PoolRefusal> {
        let ticket = seat.ticket(invocation.script.hash());
        let reporter = ticket.overdue_reporter();
        let idle = self.resources.take_state();
        let is_new = idle.is_none();
        let sandbox = idle.map_or_else(|| self.create_state(), Ok)?;
        let execution = Execution::new(sandbox, invocation, ticket);
        if is_new {
            execution.end_slice();
        }
        Ok(ScriptRun::new(
            execution,
            reporter,
            Arc::clone(&self.resources),
        ))
    }

    /// Returns the number of seats (permits to use a Lua state) that scripts hold.
    pub(crate) fn running(&self) -> usize {
        self.admission.running()
    }

    /// Returns the memory of all Lua states and their buffers, as last reported by each script.
    pub(crate) fn memory_used(&self) -> usize {
        self.budget.used()
    }

    fn create_state(&self) -> Result<Sandbox, PoolRefusal> {
        Sandbox::new(Allowance::new(Arc::clone(&self.budget))).map_err(|_| PoolRefusal::NoState)
    }
}
