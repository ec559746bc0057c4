//! Decides whether a command that has not run gets another attempt, and waits until it may.
//!
//! All attempts share one deadline. A *long span* (protocol §29), or the cooldown after one,
//! suspends that deadline.
//!
//! Invariants:
//! - A command that waits here has had no effect, and holds neither key locks nor a permit. It
//!   therefore delays no script and no handover.
//! - After each wait, the command is dropped if its client has gone. Only the client's node can
//!   tell, so a relayed command returns there after a refusal or a long wait.

use std::pin::pin;
use std::time::Duration;

use rand::RngExt;
use tokio::sync::MutexGuard;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::core::redis::home::Place;
use crate::core::redis::span::{LONG_SPAN_US, TICK_US};
use crate::redis::commands::context::Context;
use crate::redis::exec::DiversionCause;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::route::Route;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};
use crate::service::site::SiteView;

/// The time for which a command is repeated.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// The pause before another attempt doubles from the first to the second.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The longest pause of a command that has found no memory. Its attempts can be costly.
const ROOM_PAUSE_MAX: Duration = Duration::from_millis(500);

/// A script may have to restart once to get the right to lock undeclared keys, and once to join
/// the queue of slow scripts. Both are queues, so the deadline does not apply.
const RESTARTS_MAX: u32 = 2;

/// The pause before an attempt that depends on an owner: on its link, or the end of its long span.
const OWNER_PAUSE: Duration = Duration::from_millis(20);

/// The most attempts to delegate a group, which then runs here without atomicity. The pauses
/// between them add up to 300 ms, in which a link can reconnect or a new shard map can arrive.
const DELEGATIONS_MAX: u32 = 6;

/// The head start that a group gets over the next one after a cooldown. If the first runs long
/// again, the node notices within this time.
const HEAD_START: Duration = Duration::from_micros(LONG_SPAN_US + 2 * TICK_US);

/// The reason why an attempt has answered no command.
#[derive(Debug)]
pub(super) enum Setback {
    /// No home is ready for a command with this route.
    NoHome(Route),
    /// The other node has run no write. The client gets this error if no later attempt succeeds.
    Declined(CommandError),
    /// An owner has not taken the commands, which were delegated for this cause.
    NotDelegated(DiversionCause),
    /// This many commands were sent and may have run, but no response has arrived.
    InDoubt(usize),
    /// A batch has failed, and its commands will run one by one.
    Separated,
    /// The first command has failed. It is repeated if the cause will pass.
    Failed(CommandError),
}

impl From<CommandError> for Setback {
    fn from(error: CommandError) -> Self {
        Self::Failed(error)
    }
}

/// The state between one command's attempts.
#[derive(Default)]
pub(super) struct Retries<'p> {
    /// The end of the attempts, and the error that the command then gets.
    deadline: Option<(Instant, CommandError)>,
    pause: Duration,
    delegations: u32,
    restarts: u32,
    /// Held by the first of the long groups that have waited for the node's cooldown.
    pub(super) first_place: Option<MutexGuard<'p, ()>>,
}

impl<'p> Retries<'p> {
    pub(super) fn may_delegate(&self) -> bool {
        self.delegations < DELEGATIONS_MAX
    }

    /// Fails once the command must get no further attempt.
    pub(super) fn check_time(&mut self, context: &Context) -> CommandResult {
        let now = Instant::now();
        let (deadline, error) = self
            .deadline
            .get_or_insert((now + RETRY_TIME, CommandError::NoHome));
        if now >= *deadline || context.port.shutdown.is_overdue() {
            return Err(error.clone());
        }
        Ok(())
    }

    /// Makes `cause` the error that the command gets at its deadline.
    fn record(&mut self, cause: CommandError) {
        let deadline = self.deadline.take().map(|it| it.0);
        self.deadline = Some((deadline.unwrap_or(Instant::now() + RETRY_TIME), cause));
    }

    fn double_pause(&mut self, limit: Duration) -> Duration {
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, limit);
        self.pause
    }

    /// Waits until the next attempt. Returns the command's error if waiting cannot help.
    pub(super) async fn wait(
        &mut self,
        context: &Context<'p>,
        setback: Setback,
        origin: Origin<'_>,
    ) -> CommandResult {
        match (setback, &mut self.deadline) {
            (Setback::NoHome(route), Some((deadline, _))) => {
                let is_placed = |view: &SiteView, now| route.place(view, now) != Place::Wait;
                let _ = timeout_at(*deadline, context.port.site.handle.until(is_placed)).await;
                sleep(PAUSE_MIN).await;
            }
            (Setback::Declined(cause), _) => {
                sleep(self.double_pause(PAUSE_MAX)).await;
                if origin.is_relayed() {
                    return Err(cause);
                }
                self.record(cause);
            }
            (Setback::Failed(cause @ CommandError::Changed), _) => {
                self.record(cause);
                self.check_time(context)?;
            }
            // Only the client's node waits, because only it can tell whether the client stays.
            (Setback::Failed(cause @ CommandError::NoRoom), _) if !origin.takes_back(&cause) => {
                self.record(cause);
                self.check_time(context)?;
                // The jitter keeps commands that compete for memory from retrying together.
                let jitter = random::with(|it| it.random_range(0.5..1.0));
                sleep(self.double_pause(ROOM_PAUSE_MAX).mul_f64(jitter)).await;
            }
            (Setback::Failed(CommandError::Restart), _) if self.restarts < RESTARTS_MAX => {
                self.restarts += 1;
            }
            (Setback::NotDelegated(DiversionCause::Queued), _) => {
                self.delegations = DELEGATIONS_MAX;
            }
            (Setback::NotDelegated(DiversionCause::Group(_)), _) => {
                sleep(self.delegations * OWNER_PAUSE).await;
                self.delegations += 1;
            }
            (Setback::Failed(error), _) => {
                *self = Self::default();
                self.first_place = await_spans(context, error, origin).await?;
            }
            (Setback::InDoubt(_) | Setback::NoHome(_) | Setback::Separated, _) => {}
        }
        check_client(context).await;
        Ok(())
    }
}

/// Runs `attempt`, and keeps the next long group back until it ends or `HEAD_START` has passed. The
/// two would otherwise race, and the loser would go to the end of the queue.
pub(super) async fn lead<T>(place: MutexGuard<'_, ()>, attempt: impl Future<Output = T>) -> T {
    let mut attempt = pin!(attempt);
    if let Ok(result) = timeout(HEAD_START, &mut attempt).await {
        return result;
    }
    drop(place);
    attempt.await
}

/// Lets the connection drop its command if the client has hung up.
pub(super) async fn check_client(context: &Context<'_>) {
    context.was_delayed.set(true);
    yield_now().await;
}

/// Waits for the end of the long span or the cooldown that has caused `error`. Returns `error` if
/// it has another cause.
async fn await_spans<'p>(
    context: &Context<'p>,
    error: CommandError,
    origin: Origin<'_>,
) -> CommandResult<Option<MutexGuard<'p, ()>>> {
    let node = context.store.handle();
    let port = context.port;
    let is_delegated = matches!(origin, Origin::Home);
    let arrival = (port.uptime.now()).saturating_sub(port.limits.client_timeout_ms);
    let _waiting = port.shutdown.count_wait();
    match error {
        CommandError::Cooldown if is_delegated => sleep(node.cooldown()).await,
        CommandError::Cooldown => {
            let place = port.long_groups.queue.lock().await;
            while node.is_in_long_span() || !node.cooldown().is_zero() {
                node.await_span_end().await;
                sleep(node.cooldown()).await;
            }
            return Ok(Some(place));
        }
        _ if error == LONG_SPAN => {
            if node.is_in_long_span() && !is_delegated {
                node.await_span_end().await;
            } else {
                sleep(OWNER_PAUSE).await;
            }
        }
        CommandError::Delayed => {}
        CommandError::NoKeyLock | CommandError::NoUndeclaredKeyLock
            if port.long_groups.has_one_ended_after(arrival) => {}
        _ => return Err(error),
    }
    if origin.is_relayed() {
        return Err(LONG_SPAN);
    }
    Ok(None)
}
