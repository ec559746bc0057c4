//! The graceful shutdown of the Redis port. It finishes before the node stops serving, so that no
//! command gets an error (ADR 44).
//!
//! The Redis port first refuses new connections, so a load balancer sends them to other nodes. Each
//! connection then closes between two pipelines, so a client can safely resend any unanswered
//! command.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::redis::lua::ELAPSED_MAX;
use crate::service::SharedValue;

/// During a shutdown, a connection is not closed before it has reached this age. A younger
/// connection may belong to a web request that is still running.
const YOUTH: Duration = Duration::from_secs(1);

/// During a shutdown, a pipeline counts as ended once its client has sent nothing for this long.
/// With Nagle's algorithm, the commands after the first may wait for a delayed ACK, which takes 40
/// ms on Linux.
pub(crate) const QUIET_TIME: Duration = Duration::from_millis(60);

/// During a shutdown, a connection has this long to end its pipeline or transaction.
pub(crate) const PIPELINE_TIME: Duration = Duration::from_secs(2);

/// The longest wait for connections to close during a shutdown. The node then stops, unless [long
/// commands](Shutdown::finish_commands) are running.
const CLOSING_TIME: Duration = Duration::from_secs(3);

const LAST_REPLIES_TIME: Duration = Duration::from_millis(300);

/// The interval at which a shutdown checks its progress. A connection that was just accepted has at
/// least this long for its first command.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// During a shutdown, new transactions and scripts wait up to this long for the running ones to
/// end.
const SHORT_GROUP_TIME: Duration = Duration::from_millis(100);

/// A guard that delays the shutdown until it is dropped.
#[derive(Debug, Clone, Default)]
pub(crate) struct StopDelay(Arc<()>);

impl StopDelay {
    fn is_held(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// The progress of the Redis port's planned stop, and the work for which that stop waits.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// The time of the request for a stop.
    requested_at: OnceLock<Instant>,
    /// Counts the commands that wait for another node or for a long script or transaction. Each
    /// such command holds a clone of this value.
    waits: StopDelay,
    /// Counts the running groups (transactions, scripts and multi-key writes). Each group holds a
    /// clone of this value, or of an earlier value of this field.
    groups: Mutex<StopDelay>,
    /// While this is true, no transaction, script or multi-key write may begin until the node has
    /// handed its role to a successor.
    holds_groups: AtomicBool,
    is_finishing_groups: AtomicBool,
    has_begun: AtomicBool,
    is_closing: SharedValue<bool>,
    is_overdue: SharedValue<bool>,
    delays: StopDelay,
}

impl Shutdown {
    /// Registers a running transaction or script, for which [`Shutdown::finish_groups`] waits until
    /// the result is dropped. Returns `None` if the transaction or script must not begin yet,
    /// because it would delay the handover to another node.
    pub(crate) fn count_group(&self) -> Option<StopDelay> {
        let delay = self.groups().clone();
        (!self.holds_groups.load(Ordering::SeqCst) || self.has_begun()).then_some(delay)
    }

    /// Makes [`Shutdown::finish_commands`] wait until the result is dropped.
    pub(crate) fn count_wait(&self) -> StopDelay {
        self.waits.clone()
    }

    fn groups(&self) -> MutexGuard<'_, StopDelay> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time until which a stop waits for long commands, and for other owners to get
    /// this node's writes.
    pub(crate) fn deadline(&self) -> Instant {
        *self.requested_at.get_or_init(Instant::now) + ELAPSED_MAX
    }

    /// Waits until no transaction, script or multi-key write is running, but at most for a script's
    /// time limit. While a long transaction or script is running, new ones may still start.
    pub(crate) async fn finish_groups(&self) {
        let deadline = self.deadline();
        self.is_finishing_groups.store(true, Ordering::SeqCst);
        let rounds = async {
            loop {
                self.holds_groups.store(true, Ordering::SeqCst);
                let running = std::mem::take(&mut *self.groups());
                let mut end = pin!(async {
                    while running.is_held() {
                        sleep(SHORT_GROUP_TIME / 10).await;
                    }
                });
                if timeout(SHORT_GROUP_TIME, &mut end).await.is_ok() {
                    return;
                }
                self.holds_groups.store(false, Ordering::SeqCst);
                log::info!("waiting for running scripts and transactions");
                end.await;
            }
        };
        let _ = timeout_at(deadline, rounds).await;
    }

    /// True from the beginning of [`Shutdown::finish_groups`] on.
    pub(crate) fn is_finishing_groups(&self) -> bool {
        self.is_finishing_groups.load(Ordering::SeqCst)
    }

    /// Completes once the stopping node has given up its role of running commands for other nodes.
    pub(crate) async fn handed_over(&self) {
        self.is_closing.wait_for(|it| *it).await;
    }

    pub(crate) async fn run(&self, refuse_connections: impl FnOnce()) {
        self.has_begun.store(true, Ordering::SeqCst);
        refuse_connections();
        self.is_closing.set(true);
        let deadline = Instant::now() + CLOSING_TIME;
        sleep(POLL_INTERVAL).await;
        while self.is_delayed() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the commands that are still running after the connections were told to close:
    /// transactions and scripts that began late, and commands that a long transaction or script
    /// holds up. A command that waits for a failed node ends sooner, because the link to that node
    /// breaks.
    pub(crate) async fn finish_commands(&self) {
        let deadline = self.deadline();
        while (self.waits.is_held() || self.groups().is_held()) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops waiting for relayed commands that have no answer yet. Their clients get an error reply
    /// before the connection closes, because the other node may still run those commands.
    pub(crate) async fn end_relays(&self) {
        self.is_overdue.set(true);
        let deadline = Instant::now() + LAST_REPLIES_TIME;
        while self.is_delayed() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn is_overdue(&self) -> bool {
        *self.is_overdue.get()
    }

    pub(crate) async fn overdue(&self) {
        self.is_overdue.wait_for(|it| *it).await;
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::SeqCst)
    }

    /// Makes the shutdown wait until the result is dropped.
    pub(crate) fn delay(&self) -> StopDelay {
        self.delays.clone()
    }

    fn is_delayed(&self) -> bool {
        self.delays.is_held()
    }

    /// Ends when a connection that opens now must begin to close: the Redis port is closing, and
    /// the connection has reached the age `YOUTH`.
    pub(crate) async fn closing(&self) {
        let grown_at = Instant::now() + YOUTH;
        self.is_closing.wait_for(|it| *it).await;
        sleep_until(grown_at).await;
    }
}
