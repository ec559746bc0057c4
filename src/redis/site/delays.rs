//! Makes a command wait for a long span, or for the cooldown after one (protocol §29).
//!
//! Invariant: a command that waits here has had no effect, and holds neither its keys nor a permit
//! of its home. It therefore delays no script and no handover, and no deadline runs for it.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::core::id::Scope;
use crate::core::redis::span::{LONG_SPAN_US, TICK_US};
use crate::core::wire::relay::HomeRole;
use crate::redis::commands::context::Context;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::route::Route;
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};

/// The pause before the next attempt, if the span is at another node.
const PAUSE: Duration = Duration::from_millis(20);

/// A group that turns out long again has made its span long within this time.
const HEAD_START: Duration = Duration::from_micros(LONG_SPAN_US + 2 * TICK_US);

/// The first place among the groups that wait for a cooldown.
pub(super) struct FirstPlace<'p> {
    _guard: MutexGuard<'p, ()>,
}

impl FirstPlace<'_> {
    /// Keeps the place until `attempt` ends or has a long span. The next group would otherwise
    /// race with it, and the loser would start again from the end of the queue.
    pub(super) async fn lead<T>(self, attempt: impl Future<Output = T>) -> T {
        let mut attempt = pin!(attempt);
        if let Ok(result) = timeout(HEAD_START, &mut attempt).await {
            return result;
        }
        drop(self);
        attempt.await
    }
}

/// Fails if the next command would write during this home's long span.
///
/// A delegated command is exempt, because it holds its key locks at its home. It waits in the gate
/// instead, where a script that claims one of those keys lets it in.
pub(super) fn check(context: &Context, route: Option<Route>, origin: Origin) -> CommandResult {
    let must_wait = route.is_some_and(|it| it.writes)
        && !matches!(origin, Origin::Home)
        && context.store.handle().is_in_long_span()
        && context.port.site.as_ref().is_some_and(|site| {
            site.handle
                .read(|view, _| view.homes.role(Scope::Site) != HomeRole::Sender)
        });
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
            // The relaying node retries the command, because only it can tell whether the client is
            // still there.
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
async fn check_client(context: &Context<'_>) {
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

/// True if a long group has used up some of the time for which the command has waited for its key
/// locks.
fn has_met_long_group(context: &Context) -> bool {
    let port = context.port;
    let arrival = (port.uptime.now()).saturating_sub(port.limits.client_timeout_ms);
    port.long_groups.has_one_ended_after(arrival)
}
