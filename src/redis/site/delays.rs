//! Makes a command wait for a long-running transaction or script (a *long span*), or for the
//! *cooldown* after one, in which the delayed writes catch up (protocol §29).
//!
//! Invariant: a command that waits here has had no effect, and holds neither key locks nor a permit
//! to run on this node. It therefore delays no script and no handover to another node, and none of
//! its timeouts is running.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::core::redis::span::{LONG_SPAN_US, TICK_US};
use crate::redis::commands::context::Context;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::route::Route;
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};

/// The pause before a command is retried, if the long script or transaction that holds the command
/// up runs on another node.
const PAUSE: Duration = Duration::from_millis(20);

/// The head start that a transaction or script gets over the next one after a cooldown. If the
/// first transaction or script runs long again, the node notices within this time.
const HEAD_START: Duration = Duration::from_micros(LONG_SPAN_US + 2 * TICK_US);

/// A guard for the front of the queue in which long transactions and scripts wait for the node's
/// cooldown to end.
pub(super) struct FirstPlace<'p> {
    _guard: MutexGuard<'p, ()>,
}

impl FirstPlace<'_> {
    /// Runs `attempt`, and keeps the next waiter back until the attempt ends or `HEAD_START` has
    /// passed. The attempt and the next waiter would otherwise race, and the loser would go to the
    /// end of the queue.
    pub(super) async fn lead<T>(self, attempt: impl Future<Output = T>) -> T {
        let mut attempt = pin!(attempt);
        if let Ok(result) = timeout(HEAD_START, &mut attempt).await {
            return result;
        }
        drop(self);
        attempt.await
    }
}

/// Fails if the next command would write while a long transaction or script is running on this
/// node. The command then waits before it takes its key locks.
///
/// A command that another node has delegated here is exempt, because it already holds key locks on
/// that node. Such a command waits in the write gate instead. The gate lets the command through if
/// the script needs one of the command's keys.
pub(super) fn check(context: &Context, route: Option<Route>, origin: Origin) -> CommandResult {
    let must_wait = route.is_some_and(|it| it.writes)
        && !matches!(origin, Origin::Home)
        && context.store.handle().is_in_long_span()
        && context.port.site.handle.read(|view, _| view.term.is_some());
    if must_wait { Err(LONG_SPAN) } else { Ok(()) }
}

/// Waits until a command that has failed with `error` may be retried. Returns `error` if waiting
/// cannot help.
pub(super) async fn wait_out<'p>(
    context: &Context<'p>,
    error: CommandError,
    origin: Origin<'_>,
) -> CommandResult<Option<FirstPlace<'p>>> {
    let node = context.store.handle();
    let mut place = None;
    let is_delegated = matches!(origin, Origin::Home);
    let _waiting = context.port.shutdown.count_wait();
    match error {
        CommandError::Cooldown if is_delegated => sleep(node.cooldown()).await,
        CommandError::Cooldown => place = Some(await_cooldown(context).await),
        _ if error == LONG_SPAN => {
            if node.is_in_long_span() && !is_delegated {
                node.await_span_end().await;
            } else {
                sleep(PAUSE).await;
            }
            // The error goes back to the node that has relayed the command, and that node retries
            // the command. Only that node can tell whether the client is still connected.
            if context.has_patient_sender {
                return Err(error);
            }
        }
        CommandError::Delayed => {}
        CommandError::NoKeyLock | CommandError::NoUndeclaredKeyLock
            if has_met_long_group(context) => {}
        _ => return Err(error),
    }
    check_client(context).await;
    Ok(place)
}

/// Lets the connection drop its command if the client has hung up during a wait.
pub(super) async fn check_client(context: &Context<'_>) {
    context.was_delayed.set(true);
    yield_now().await;
}

async fn await_cooldown<'p>(context: &Context<'p>) -> FirstPlace<'p> {
    let node = context.store.handle();
    let guard = context.port.long_groups.queue.lock().await;
    while node.is_in_long_span() || !node.cooldown().is_zero() {
        node.await_span_end().await;
        sleep(node.cooldown()).await;
    }
    FirstPlace { _guard: guard }
}

/// True if a long transaction or script has ended within the client timeout, and may thus be why
/// the command's wait for its key locks has timed out.
fn has_met_long_group(context: &Context) -> bool {
    let port = context.port;
    let arrival = (port.uptime.now()).saturating_sub(port.limits.client_timeout_ms);
    port.long_groups.has_one_ended_after(arrival)
}
