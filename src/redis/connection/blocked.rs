//! The state of a blocking command, such as BLPOP, between its attempts (protocol §30).
//!
//! Each attempt is an ordinary command that does not wait. In between, the command holds only a
//! ticket (its registration as a waiter), and its share of the memory budget for requests.
//!
//! Invariant: a waiting command is registered with an owner of each of its keys, which wakes the
//! command whenever that key can serve it. The command therefore needs no retry timer, even after a
//! failed attempt.

use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use crate::budget::Reservation;
use crate::core::id::Key;
use crate::core::roles::KeyHome;
use crate::redis::commands::blocking::Blocking;
use crate::redis::commands::context::Context;
use crate::redis::exec::command::Command;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::request::Request;
use crate::redis::state::PortState;
use crate::redis::state::site::SiteState;
use crate::redis::state::statistics::Counted;
use crate::redis::state::tickets::Ticket;

/// The memory that the wait for one key takes at this node, apart from the key's argument and the
/// key's stored text.
const KEY_WEIGHT: usize = 64;

/// A blocked command with at most this much estimated memory needs no reservation in the budget,
/// and so is never refused.
const CONNECTION_WEIGHT: usize = 4 << 10;

/// The minimum interval between the retries of a blocking command, after the first few. The
/// interval doubles up to `ATTEMPT_INTERVAL_MAX`. Retries can keep failing while the home (the node
/// that runs the command) changes, or lacks an element that another replica has.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(2);
const ATTEMPT_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Waits for a permit to retry a blocking command at `home`, the node that runs the command. The
/// permits are limited, because all blocked commands retry at once after a failover.
pub(super) async fn admit<'a>(
    context: &Context<'a>,
    home: Option<KeyHome>,
) -> Option<SemaphorePermit<'a>> {
    let attempts = context.port.site.tickets.attempts_at(home?);
    if let Ok(permit) = attempts.try_acquire() {
        return Some(permit);
    }
    let permit = attempts.acquire().await.ok();
    // The flag and the yield let the connection drop the command if its client has hung up during
    // the wait.
    context.was_delayed.set(true);
    yield_now().await;
    permit
}

/// A blocking command as its client has sent it.
#[derive(Debug)]
pub(super) struct BlockingCommand {
    blocking: Blocking,
    pub(super) request: Request,
    keys: Vec<Key>,
    home: KeyHome,
    began: Instant,
}

impl BlockingCommand {
    /// Returns `None` unless `command` is a blocking command.
    pub(super) fn of(command: &Command) -> Option<Self> {
        Some(Self {
            blocking: command.blocking()?,
            home: command.home()?,
            request: command.request.clone(),
            keys: command.keys.clone(),
            began: Instant::now(),
        })
    }

    /// True if `reply` shows that the command has found nothing, and must keep waiting. For XREAD,
    /// this also updates the request with the IDs after which the next attempt must read.
    pub(super) fn goes_on_after(&mut self, reply: &[u8]) -> bool {
        self.blocking.goes_on_after(reply, &mut self.request)
    }

    pub(super) fn is_pop(&self) -> bool {
        !matches!(self.blocking, Blocking::Read)
    }

    /// True for a pop that takes jobs from keys without a role.
    pub(super) fn pops_ordinary_keys(&self, site: &SiteState) -> bool {
        self.is_pop() && self.home == KeyHome::Site && !site.roles().is_evictable(&self.keys[0])
    }

    /// True if the request alone tells what the command waits for. False for XREAD with the ID `$`,
    /// which only a successful attempt can resolve.
    pub(super) fn can_wait(&self) -> bool {
        self.blocking.wanted(&self.request).is_some()
    }
}

/// A blocking command that has found nothing, and waits for its next attempt.
#[derive(Debug)]
pub(super) struct BlockedCommand<'a> {
    pub(super) command: BlockingCommand,
    /// The end of the timeout; `None` if the command waits indefinitely.
    deadline: Option<Instant>,
    ticket: Ticket<'a>,
    /// The earliest time of the next attempt. `pause` is the interval from that attempt to the one
    /// after it.
    next_attempt: Instant,
    pause: Duration,
    /// The command's memory, reserved both in the budget for blocked commands and in the enclosing
    /// budget for request bodies.
    _memory: [Reservation<'a>; 2],
    _counted: Counted<'a>,
}

impl<'a> BlockedCommand<'a> {
    pub(super) fn new(
        command: BlockingCommand,
        port: &'a PortState,
        site: &'a SiteState,
    ) -> CommandResult<Self> {
        let timeout = command.blocking.timeout(&command.request)?;
        let keys = command
            .keys
            .iter()
            .map(|it| KEY_WEIGHT + it.as_bytes().len());
        let weight = command.request.weight() + keys.sum::<usize>();
        let weight = weight.saturating_sub(CONNECTION_WEIGHT);
        let memory = [site.tickets.memory.reservation(), port.bodies.reservation()];
        memory[0]
            .resize(weight)
            .or(Err(CommandError::TooManyWaiters))?;
        memory[1].resize(weight).or(Err(CommandError::NoRoom))?;
        Ok(Self {
            deadline: timeout.and_then(|it| command.began.checked_add(it)),
            ticket: site.tickets.issue(command.began),
            next_attempt: command.began,
            pause: Duration::ZERO,
            command,
            _memory: memory,
            _counted: port.statistics.blocked.hold(),
        })
    }

    /// Goes on waiting after an attempt that has found nothing, or has failed.
    pub(super) fn wait(&mut self) {
        let BlockingCommand {
            blocking,
            request,
            keys,
            home,
            ..
        } = &self.command;
        let wanted = blocking.wanted(request).unwrap_or_default();
        self.ticket
            .wait_for(keys.iter().cloned().zip(wanted).collect(), *home);
        self.next_attempt = Instant::now() + self.pause;
        self.pause = (2 * self.pause).clamp(ATTEMPT_INTERVAL, ATTEMPT_INTERVAL_MAX);
    }

    /// Returns true when the next attempt is due, and false at the end of the timeout.
    pub(super) fn attempt_due(&self) -> impl Future<Output = bool> + use<> {
        let wake_up = self.ticket.wake_up();
        let Self {
            deadline,
            next_attempt,
            ..
        } = *self;
        let due = async move {
            wake_up.notified().await;
            if Instant::now() < next_attempt {
                sleep_until(next_attempt).await;
            }
        };
        async move {
            let Some(deadline) = deadline else {
                due.await;
                return true;
            };
            tokio::select! {
                biased;
                () = sleep_until(deadline) => false,
                () = due => true,
            }
        }
    }
}
