//! Decides on which node the next commands run, whether they come from a client of this node or
//! from a peer.

use std::time::Duration;

use tokio::time::sleep;

use super::delays::FirstPlace;
use super::relay::{self, OutgoingRelay, Placement};
use super::{delays, delegation, replies};
use crate::core::request::ClientRefusal;
use crate::core::roles::KeyHome;
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::Context;
use crate::redis::commands::spec::Flags;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::queue::CommandQueue;
use crate::redis::exec::route::Route;
use crate::redis::exec::seating::GroupScripts;
use crate::redis::exec::transaction::Transaction;
use crate::redis::exec::{Answered, Diversion, DiversionCause, Execution, Executor};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::state::held::HeldReply;

/// The most attempts to delegate a transaction or script to the owner of its keys. After these
/// attempts, the transaction or script runs here command by command, without atomicity. The pauses
/// between the attempts add up to 300 ms, in which a link can reconnect or a new shard map can
/// arrive.
const DELEGATIONS_MAX: u32 = 6;
const DELEGATION_PAUSE: Duration = Duration::from_millis(20);

/// Answers the first commands of `queue`, here or at their home (the node that must run them), and
/// removes them from the queue. If `transaction` is `Some`, the first command is that transaction's
/// EXEC. After an error, the first command is still queued, and has no reply. If a peer has relayed
/// the commands here although this node is not their home, none is answered.
pub(crate) async fn dispatch<'e>(
    executor: &'e Executor,
    context: &mut Context<'e>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    origin: Origin<'_>,
) -> CommandResult<Answered> {
    let mut place: Option<FirstPlace> = None;
    loop {
        let result = match place.take() {
            None => attempt(executor, context, queue, transaction, origin).await,
            Some(place) => {
                Box::pin(place.lead(attempt(executor, context, queue, transaction, origin))).await
            }
        };
        match result {
            Err(error) => {
                if error.is_transient() {
                    let _ = Box::pin(replies::settle(context)).await;
                }
                place = Box::pin(delays::wait_out(context, error, origin)).await?;
            }
            answered => return answered,
        }
    }
}

async fn attempt<'e>(
    executor: &'e Executor,
    context: &mut Context<'e>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    origin: Origin<'_>,
) -> CommandResult<Answered> {
    let route = route_of(queue, transaction, context);
    if !queue.has_doubts() {
        delays::check(context, route, origin)?;
    }
    let shutdown = &context.port.shutdown;
    let is_for_successor =
        shutdown.is_finishing_groups() && has_long_script(queue, transaction, context);
    if is_for_successor || queue.first().has(Flags::TIMES_OUT) {
        let _ = Box::pin(replies::settle(context)).await;
    }
    if is_for_successor {
        Box::pin(shutdown.handed_over()).await;
    }
    context.key_home = route.map_or(KeyHome::Site, |it| it.home);
    let Some(route) = route.filter(|_| !matches!(origin, Origin::Home)) else {
        if is_for_successor {
            return Err(CommandError::Service(ClientRefusal::Stopping.into()));
        }
        let answered = execute(executor, context, queue, transaction, route, origin).await?;
        queue.advance(answered.count);
        if answered.outcome == Outcome::AdoptedMetadata {
            Box::pin(relay::share_metadata(context)).await;
        }
        return Ok(answered);
    };
    let permit = match relay::admit_at_once(context, route).filter(|_| !queue.has_doubts()) {
        Some(permit) => permit,
        None => match Box::pin(seek_home(context, queue, transaction, route, origin)).await? {
            Placement::Here(permit) => permit,
            Placement::Answered(count) => {
                queue.advance(count);
                return Ok(Answered::replies(count));
            }
        },
    };
    if is_for_successor {
        return Err(CommandError::Service(ClientRefusal::Stopping.into()));
    }
    replies::begin(context, permit).await;
    let answered = execute_at_home(executor, context, queue, transaction, route, origin).await;
    replies::end(context);
    answered.inspect(|it| queue.advance(it.count))
}

/// Runs the first commands of `queue` under the caller's permit, and holds their replies if they may
/// not leave yet.
async fn execute_at_home(
    executor: &Executor,
    context: &mut Context<'_>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    route: Route,
    origin: Origin<'_>,
) -> CommandResult<Answered> {
    let site = &context.port.site;
    let is_assigned =
        route.home == KeyHome::Global || route.is_decision && route.home != KeyHome::Site;
    if is_assigned && site.stand_ins.are_awaited() {
        Box::pin(site.stand_ins.adopt(context.store)).await?;
    }
    let is_first = !context.held.is_pending();
    let start = context.out.offset();
    let result = execute(executor, context, queue, transaction, Some(route), origin).await;
    if is_assigned && route.writes && site.stands_in_for(route.home) {
        site.stand_ins.record(&context.caller.written);
    }
    if replies::may_leave(context) || result.as_ref().is_err_and(|it| !it.is_ordinary()) {
        return result;
    }
    // The caller inspects an error or the reply of a blocking command at once, and a read can be
    // repeated only while it is still queued.
    let is_repeatable = !route.writes && is_first && transaction.is_none();
    match &result {
        Ok(answered) if !is_repeatable && queue.first().blocking().is_none() => {
            context.held.push(HeldReply {
                range: start..context.out.offset(),
                count: answered.count,
                writes: route.writes,
                is_in_doubt: false,
            });
        }
        _ if Box::pin(replies::settle(context)).await.is_ok() => {}
        _ => {
            context.out.split_off(start);
            return Err(if route.writes {
                CommandError::Unconfirmed
            } else {
                CommandError::Delayed
            });
        }
    }
    result
}

/// True if the next command or transaction has a script whose last run was slow, so that the script
/// could outlast a planned stop.
fn has_long_script(
    queue: &CommandQueue,
    transaction: Option<&Transaction>,
    context: &Context,
) -> bool {
    let commands = transaction.map_or(std::slice::from_ref(queue.first()), Transaction::commands);
    GroupScripts::of(commands, context).habit(context).was_slow
}

/// Runs the first commands of `queue` here, or has an owner of their keys run them.
async fn execute(
    executor: &Executor,
    context: &mut Context<'_>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    route: Option<Route>,
    origin: Origin<'_>,
) -> CommandResult<Answered> {
    let mut may_delegate = !matches!(origin, Origin::Home);
    let mut attempts = 0;
    loop {
        let diversion: Diversion = if may_delegate {
            delegation::owner_for
        } else {
            |_, _, _| None
        };
        let (count, owner, cause) = match executor
            .execute(context, queue, transaction, origin, diversion)
            .await?
        {
            Execution::Done(answered) => return Ok(answered),
            Execution::Diverted(count, owner, cause) => (count, owner, cause),
        };
        let commands = &queue.together()[..count];
        let route = route.unwrap_or(Route::LEAST);
        match Box::pin(delegation::delegate(
            executor,
            context,
            commands,
            transaction,
            route,
            owner,
            cause,
        ))
        .await
        {
            Ok(0) if cause == DiversionCause::Queued => may_delegate = false,
            Ok(0) => {
                Box::pin(sleep(attempts * DELEGATION_PAUSE)).await;
                attempts += 1;
                may_delegate = attempts < DELEGATIONS_MAX;
            }
            Err(CommandError::Unanswered) => {
                queue.doubt(count);
                return Err(CommandError::Unanswered);
            }
            result => return result.map(Answered::replies),
        }
    }
}

/// Returns the route of the next command, which tells which node must run the command. Returns
/// `None` if the command only concerns the connection, or will be refused.
fn route_of(
    queue: &CommandQueue,
    transaction: Option<&Transaction>,
    context: &Context,
) -> Option<Route> {
    match transaction {
        Some(transaction) => transaction.route(context),
        None => queue.first().route.filter(|_| !context.only_listens()),
    }
}

/// Relays the first commands to their home (the node that must run them), or finds that this node
/// must run them. If the home does not answer, each write among the commands fails as in doubt, and
/// each read is sent again on its own.
async fn seek_home(
    context: &mut Context<'_>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    route: Route,
    origin: Origin<'_>,
) -> CommandResult<Placement> {
    let _ = replies::settle(context).await;
    while !(queue.has_doubts() && route.writes) {
        context.client.check_token(context.port)?;
        // Under memory pressure, commands are relayed one at a time, so that many replies do not
        // arrive at once.
        if queue.together().len() > 1 && context.port.responses.has_spare_room() {
            queue.look_further(context).await;
        } else {
            queue.separate(1);
        }
        let request = OutgoingRelay::new(queue.together(), transaction, route);
        match request.place(origin, context).await {
            Err(CommandError::Unanswered) => queue.doubt(request.commands.len()),
            result => return result,
        }
    }
    // A SELECT in the transaction takes effect even after a failure, because the client assumes
    // that its connection has switched databases.
    if let Some(transaction) = transaction {
        context.client.database = transaction.database;
    }
    Err(CommandError::Unanswered)
}
