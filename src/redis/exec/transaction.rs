//! Transactions: the commands between MULTI and EXEC.
//!
//! The commands run in order, under locks on all their keys, and all see the same time. A check
//! beforehand ensures that their writes fit into the store. A command can still fail for a reason
//! that Redis would not have had, such as an unreachable node. The earlier commands then stay
//! applied, and the later ones are skipped, unless only a read has been refused.

use std::collections::HashSet;

use futures::future::lazy;

use super::command::{Command, Enclosure};
use super::group::{self, GroupRun};
use super::origin::{Origin, SendTimer};
use super::queue::CommandQueue;
use super::route::Route;
use super::{Executor, Within, carried_expiry, report, room};
use crate::budget::Reservation;
use crate::core::id::Key;
use crate::core::roles::KeyHome;
use crate::core::write::boxes::integer;
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::Context;
use crate::redis::commands::keys::watch;
use crate::redis::commands::publishing::{self, deferral};
use crate::redis::commands::reasons;
use crate::redis::commands::sharing::Sharing;
use crate::redis::commands::spec::Flags;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::input::FREE_WEIGHT;
use crate::redis::resp::output::Aggregate;
use crate::redis::state::PortState;
use crate::redis::state::usage::Usage;

/// The memory of a queued command in addition to the size of its request. This overhead includes a
/// short reply.
const COMMAND_WEIGHT: usize = 128;

/// The bytes of a command's stored keys that the command's memory estimate already includes. Longer
/// keys are counted separately.
const COVERED_KEY_BYTES: usize = 128;

/// The commands that a client has queued since MULTI.
#[derive(Debug)]
pub(crate) struct Transaction<'a> {
    commands: Vec<Command>,
    /// True once a command was refused. EXEC then runs nothing.
    is_aborted: bool,
    /// The database of the next command, which a queued SELECT changes.
    pub(crate) database: Database,
    route: Route,
    size: TransactionSize,
    room: Reservation<'a>,
}

#[derive(Debug, Default)]
struct TransactionSize {
    weight: usize,
    keys: usize,
    /// The bytes of stored keys beyond [`COVERED_KEY_BYTES`]. They are reserved in the memory
    /// budget, but do not count towards the transaction's size limit.
    key_bytes: usize,
}

/// Methods that queue commands after MULTI.
impl<'a> Transaction<'a> {
    pub(crate) fn new(context: &Context<'a>) -> Self {
        Self {
            commands: Vec::new(),
            is_aborted: false,
            database: context.client.database,
            route: Route::LEAST,
            size: TransactionSize::default(),
            room: context.port.bodies.reservation(),
        }
    }

    /// Checks the first command of `queue`, and moves it into the transaction. After an error, the
    /// command is still in `queue`.
    pub(crate) async fn take_from(
        &mut self,
        queue: &mut CommandQueue<'_>,
        context: &mut Context<'_>,
    ) -> CommandResult {
        let command = queue.first();
        command
            .check_within(Enclosure::Transaction, context)
            .await?;
        if command.spec().has(Flags::SELECTS) {
            let selected = integer(command.request.argument(1)).and_then(Database::new);
            self.database = selected.unwrap_or(self.database);
        }
        if self.is_aborted {
            queue.pop();
            return Ok(());
        }
        if matches!(command.usage, Usage::Login | Usage::Subscription) {
            return Err(CommandError::unsupported(
                "a transaction runs at the site's home; log in or subscribe before MULTI",
            ));
        }
        if command.has(Flags::OF_NODE) {
            return Err(CommandError::unsupported(
                "a transaction runs at the site's home, which has other clients; send this without MULTI",
            ));
        }
        let route = self.route.join(command.route.unwrap_or(Route::LEAST));
        if route.home == KeyHome::Several {
            return Err(CommandError::unsupported(reasons::SEVERAL_HOMES));
        }
        self.reserve(command, context.port)?;
        let mut command = queue.pop();
        if self.holds_budget() {
            command.request.shrink();
        }
        self.route = route;
        self.commands.push(command);
        Ok(())
    }

    fn reserve(&mut self, command: &Command, port: &PortState) -> CommandResult {
        let size = &mut self.size;
        size.weight += command.request.weight() + COMMAND_WEIGHT;
        size.keys += command.keys.len();
        let key_bytes: usize = command.keys.iter().map(|it| it.as_bytes().len()).sum();
        size.key_bytes += key_bytes.saturating_sub(COVERED_KEY_BYTES);
        if size.weight <= FREE_WEIGHT {
            return Ok(());
        }
        let limit = FREE_WEIGHT.max(port.limits.bodies_max_bytes / 2);
        let items_max = port.request_limits().arguments;
        if size.weight > limit || size.keys.max(self.commands.len() + 1) > items_max {
            return Err(CommandError::unsupported(format!(
                "the transaction exceeds {items_max} commands or keys, or {limit} bytes of memory; use a pipeline without MULTI"
            )));
        }
        let bytes = (size.weight + size.key_bytes - FREE_WEIGHT).min(self.room.limit());
        self.room.resize(bytes).map_err(|_| CommandError::NoRoom)
    }

    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
        self.commands = Vec::new();
        self.size = TransactionSize::default();
        self.room.shrink(0);
    }

    /// True if the queued commands are large enough to count against the shared memory budget.
    pub(crate) fn holds_budget(&self) -> bool {
        self.size.weight > FREE_WEIGHT
    }
}

/// Methods for EXEC.
impl Transaction<'_> {
    pub(crate) fn commands(&self) -> &[Command] {
        &self.commands
    }

    pub(crate) fn into_commands(self) -> Vec<Command> {
        self.commands
    }

    /// Returns the transaction's route, which tells which node must run the transaction. Returns
    /// `None` if EXEC will run nothing.
    pub(crate) fn route(&self, context: &Context) -> Option<Route> {
        self.check(context).ok()?;
        Some(self.route_with_watches(context))
    }

    fn route_with_watches(&self, context: &Context) -> Route {
        let watches = &context.watches;
        self.route.join(Route {
            home: context.port.site.roles().home_of(watches.keys()),
            is_decision: !watches.is_empty(),
            writes: false,
        })
    }

    /// Returns the reason, if any, why EXEC will run nothing.
    pub(super) fn check(&self, context: &Context) -> CommandResult {
        if context.watches.is_refused {
            Err(CommandError::Unwatched)
        } else if self.is_aborted {
            Err(CommandError::Aborted)
        } else if self.route_with_watches(context).home == KeyHome::Several {
            Err(CommandError::unsupported(reasons::SEVERAL_HOMES))
        } else {
            Ok(())
        }
    }

    /// Counts the subscribers for each queued PUBLISH before the transaction starts. Counting waits
    /// for other nodes, and a running transaction holds up this node's other work.
    async fn count_subscribers(&self, context: &mut Context<'_>) -> CommandResult {
        for command in &self.commands {
            if matches!(command.spec().sharing, Some(Sharing::Message))
                && deferral::applies(context)
                && let Ok(message) = publishing::checked_message(context, command.call(context))
            {
                Box::pin(deferral::count_once(context, message.channel)).await?;
            }
        }
        Ok(())
    }

    /// Runs the commands, unless a watched key has changed. A long transaction sends its results as
    /// they arise. The transaction never waits for the client to read the results, because other
    /// commands may be waiting for the transaction's key locks.
    pub(super) async fn execute(
        &self,
        executor: &Executor,
        context: &mut Context<'_>,
        origin: Origin<'_>,
        group: Option<&GroupRun<'_>>,
    ) -> CommandResult<Outcome> {
        let watched = context.watches.to_vec();
        if let Some(run) = group {
            self.count_subscribers(context).await?;
            room::judge(executor, context, &self.commands, run.habit.adds).await?;
        }
        let within = group.map_or(Within::Steps, Within::Group);
        if !watch::are_unchanged(context, &watched).await? {
            context.out.null_array();
            return Ok(Outcome::Replied);
        }
        context.read_keys.add(watched.iter().map(|it| &it.key));
        let start = context.out.mark();
        let database = context.client.database;
        context.out.begin(Aggregate::Array, self.commands.len());
        let mut outcome = Outcome::Replied;
        let mut timer = SendTimer::default();
        let mut later_writes = None;
        let mut commands = self.commands.iter();
        while let Some(command) = commands.next() {
            let has_stopped = outcome == Outcome::Stopped;
            let next = commands.as_slice().first();
            let result = step(executor, context, command, next, within, has_stopped).await;
            if result == Ok(true) {
                commands.next();
            }
            if let Err(error) = result {
                let is_repeatable = outcome == Outcome::Replied && !context.has_had_effect();
                if is_repeatable && (error.is_restart() || error.is_transient()) {
                    context.out.rewind(start);
                    context.client.database = database;
                    return Err(error);
                }
                // A transaction that has begun to write is not cut in half by a reply that is too
                // large. A later write of the same key could destroy the unread data, though.
                let goes_on = matches!(error, CommandError::Unsupported(_))
                    && context.has_had_effect()
                    && !command.usage.writes()
                    && (later_writes.get_or_insert_with(|| written_keys(commands.as_slice())))
                        .as_ref()
                        .is_some_and(|it| is_spared(command, it));
                if !error.is_ordinary() && !goes_on {
                    outcome = Outcome::Stopped;
                }
                report::warn(context, Some(command), &error);
                report::reply(context, Some(command), error);
            }
            if let Origin::Client(send) = origin
                && context.caller.span().is_none()
                && timer.is_due()
            {
                context.note_effect();
                if !context.confirm_so_far().await {
                    return Ok(Outcome::Unconfirmed);
                }
                lazy(|task| send(&mut context.out, task)).await;
            }
        }
        Ok(outcome)
    }
}

/// Returns the keys that `commands` may write. Returns `None` if they may write any, as a script or
/// FLUSHDB does.
fn written_keys(commands: &[Command]) -> Option<HashSet<&Key>> {
    let writers = commands.iter().filter(|it| it.usage.writes());
    let is_bounded = |it: &Command| !it.keys.is_empty() && !it.usage.needs_script_grant();
    (writers.clone().all(is_bounded)).then(|| writers.flat_map(|it| &it.keys).collect())
}

/// True if `read` has keys, and none of them is `written`.
fn is_spared(read: &Command, written: &HashSet<&Key>) -> bool {
    !read.keys.is_empty() && read.keys.iter().all(|it| !written.contains(it))
}

/// Runs one `command` of a transaction. Returns true if `next` is an EXPIRE that was merged into
/// the same write. The EXPIRE's reply is then in the output too.
async fn step(
    executor: &Executor,
    context: &mut Context<'_>,
    command: &Command,
    next: Option<&Command>,
    within: Within<'_>,
    has_stopped: bool,
) -> CommandResult<bool> {
    context.pace.spend(command.request.size()).await;
    command.check_again(context).await?;
    // A SELECT runs even after a failure, because the client relies on its connection's database.
    if has_stopped && !command.spec().has(Flags::SELECTS) {
        return Err(CommandError::Skipped);
    }
    let start = context.out.mark();
    let (_, has_carried) = carried_expiry::call(executor, context, command, next, within).await?;
    // The command has finished and only its reply is in doubt, so the transaction goes on.
    if let Err(doubt) = group::check_reply(context, start) {
        report::reply(context, Some(command), doubt);
        // The error has replaced the replies of both commands, so the EXPIRE needs its reply again.
        if has_carried {
            context.out.flag(true);
        }
    }
    Ok(has_carried)
}
