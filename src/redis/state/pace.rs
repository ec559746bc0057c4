//! Divides long work into steps, because a connection may share its thread with the actors.

use std::fmt;
use std::time::Duration;

use tokio::sync::Mutex;

/// The work that a connection does before it yields, in bytes scanned or copied. This much work
/// takes about a millisecond.
pub(crate) const STEP_WORK: usize = 256 << 10;

/// The fixed work that each command, key or member counts as, in addition to its bytes.
const ITEM_WORK: usize = 64;

/// Counts one connection's work since it last yielded.
#[derive(Debug)]
pub(crate) struct Pace<'a> {
    work: usize,
    thread: &'a Mutex<()>,
}

impl<'a> Pace<'a> {
    /// `thread` is a mutex that all connections of a thread share. The connections queue at the
    /// mutex between steps, so that their steps do not add up to one long delay for the thread's
    /// other tasks.
    pub(crate) fn new(thread: &'a Mutex<()>) -> Self {
        Self { work: 0, thread }
    }

    /// Counts the work for an item of `bytes` bytes. Yields to the thread's other tasks once the
    /// total reaches `STEP_WORK`.
    pub(crate) async fn spend(&mut self, bytes: usize) {
        self.work += ITEM_WORK + bytes;
        if self.work >= STEP_WORK {
            self.work = 0;
            let _turn = self.thread.lock().await;
            tokio::task::yield_now().await;
        }
    }

    /// Resets the count, because the connection has yielded to wait for its socket.
    pub(crate) fn rest(&mut self) {
        self.work = 0;
    }
}

/// Gives commands a duration in the simulator, where work otherwise takes no virtual time. Real
/// nodes have no such timer.
pub trait CommandTimer: Send + Sync + fmt::Debug {
    /// Returns the simulated duration of a command that is about to run. `argument` is the
    /// command's first argument.
    fn time_for(&self, argument: &[u8]) -> Duration;
}
