//! Runs a transaction, a script or a command of several writes as a *group* (protocol §29). The
//! group's writes go into one *span*, a batch of writes that is stored and applied atomically.
//!
//! A group acquires its resources in this order:
//!
//! 1. The locks on its keys.
//! 2. If it needs them, the right to lock further keys, and a seat (a permit to use a Lua state).
//!    A group with a command such as KEYS then locks all keys.
//! 3. A place in a span. This comes last because an open span holds back the node's other work, and
//!    must not do so while the group waits for another command.

use std::cell::Cell;

use tokio::time::timeout;

use super::command::Command;
use super::key_locks::{EVERY_KEY, KeyLockGuard};
use super::origin::Origin;
use super::seating::GroupScripts;
use super::{Answered, Diversion, DiversionCause, Execution, Executor, Unit, Within, room};
use crate::core::id::{Key, ShardId};
use crate::core::redis::span::SpanSize;
use crate::core::sharding::routing::Topology;
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::Context;
use crate::redis::commands::publishing::deferral;
use crate::redis::commands::spec::Flags;
use crate::redis::lua::Seat;
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};
use crate::redis::resp::output::Mark;
use crate::redis::scripts::habits::Habit;
use crate::redis::state::read_keys::ReadKeys;
use crate::service::{Group, GroupPlan, ServiceError, StepCause};

const LISTING_TOO_LONG: &str =
    "the keys could not be listed within the 2 s that other commands wait for that; use SCAN";

/// Where the keys of a transaction, script or multi-key write are stored, as seen from this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spread {
    /// This node owns all the keys.
    Here,
    /// All keys are in one shard, which this node does not own.
    Elsewhere(ShardId),
    Scattered,
}

impl Spread {
    pub(super) fn of<'k>(keys: impl IntoIterator<Item = &'k Key>, topology: &Topology) -> Self {
        let map = &topology.map;
        let mut shards = keys.into_iter().map(|it| map.shard_of(it));
        match shards
            .next()
            .or_else(|| map.shards().find(|it| topology.owns(*it)))
        {
            None => Self::Scattered,
            Some(first) if map.is_sharded() && shards.any(|it| it != first) => Self::Scattered,
            Some(shard) if topology.owns(shard) => Self::Here,
            Some(shard) => Self::Elsewhere(shard),
        }
    }
}

/// The state that the commands of a running group (a transaction, script or multi-key write) share.
pub(super) struct GroupRun<'r> {
    pub(super) key_lock: &'r KeyLockGuard<'r>,
    /// The permit to use a Lua state, for the group's scripts; `None` if it has no script.
    pub(super) seat: Option<Seat>,
    pub(super) habit: Habit,
    /// The function that may delegate the group to another node. The function is set only if the
    /// group declares no key, and is applied to the first key that the group's script uses.
    pub(super) diversion: Cell<Option<Diversion>>,
    pub(super) diverted: Cell<Option<Execution>>,
}

/// Runs a group (a transaction, script or multi-key write) that has passed its checks, unless
/// `diversion` names another node that should run the group.
pub(super) async fn execute(
    executor: &Executor,
    context: &mut Context<'_>,
    unit: Unit<'_>,
    origin: Origin<'_>,
    diversion: Diversion,
) -> CommandResult<Execution> {
    let spread_of =
        |context: &Context| Spread::of(unit.keys(context), &context.store.handle().topology());
    let mut spread = spread_of(context);
    let scripts = GroupScripts::of(unit.commands(), context);
    let was_long =
        scripts.habit(context).was_long || context.port.long_groups.was_long(&context.client);
    // After a long transaction or script, the node has a cooldown in which delayed writes catch up,
    // and no other long transaction or script may start. This also applies before delegating,
    // because the delayed writes may be for the shard that would get the delegated commands.
    if spread != Spread::Scattered && was_long && is_cooling(context) {
        return Err(CommandError::Cooldown);
    }
    if let Some(elsewhere) = divert(context, unit.commands(), spread, diversion) {
        return Ok(elsewhere);
    }
    let key_lock = executor.join_key_lock(context, unit);
    executor.await_key_lock(&key_lock).await?;
    // A reshard may have moved the keys meanwhile.
    if key_lock.start().is_some() {
        spread = spread_of(context);
        if let Some(elsewhere) = divert(context, unit.commands(), spread, diversion) {
            return Ok(elsewhere);
        }
    }
    let _running = context.port.shutdown.count_group().ok_or(LONG_SPAN)?;
    let database = context.client.database;
    let uses_all_keys = (unit.commands().iter()).any(|it| it.spec().has(Flags::ALL_KEYS));
    let seat = if uses_all_keys && context.home.is_none() {
        Box::pin(claim_every_key(context, &key_lock, &scripts)).await?
    } else {
        scripts.take_seat(context, &key_lock).await?
    };
    let run = GroupRun {
        seat,
        key_lock: &key_lock,
        habit: scripts.habit(context),
        diversion: Cell::new(unit.keys(context).next().is_none().then_some(diversion)),
        diverted: Cell::new(None),
    };
    let plan = GroupPlan {
        was_long: was_long || run.habit.was_long,
        ..plan(unit.commands(), spread, &run, context)
    };
    context.caller.group = Some(Box::new(Group::new(plan)));
    let start = context.out.mark();
    let mut result = perform(executor, context, unit, origin, &run).await;
    drop(run.seat);
    let has_had_effect = context.has_had_effect();
    if uses_all_keys
        && key_lock.has_lost_claims()
        && result.is_ok()
        && !plan.may_write
        && !has_had_effect
    {
        context.out.rewind(start);
        result = Err(CommandError::unsupported(LISTING_TOO_LONG));
    }
    finish(context, result.is_ok()).await;
    match result {
        Ok(outcome) => Ok(Execution::Done(Answered { count: 1, outcome })),
        Err(error) if !error.is_restart() => Err(error),
        Err(error) if has_had_effect => Err(error.after_some_writes()),
        Err(error) => {
            context.client.database = database;
            match run.diverted.take() {
                Some(elsewhere) => Ok(elsewhere),
                None if error == LONG_SPAN && plan.was_long && is_cooling(context) => {
                    Err(CommandError::Cooldown)
                }
                None => Err(error),
            }
        }
    }
}

/// Waits until no other command is running, and keeps later ones waiting. Returns the seat for the
/// group's scripts.
async fn claim_every_key(
    context: &Context<'_>,
    key_lock: &KeyLockGuard<'_>,
    scripts: &GroupScripts,
) -> CommandResult<Option<Seat>> {
    let claim = async {
        key_lock.take_right().await;
        let seat = scripts.take_seat(context, key_lock).await?;
        key_lock.claim(&[EVERY_KEY]).await;
        if key_lock.has_lost_claims() {
            return Err(CommandError::NoKeyLock);
        }
        Ok(seat)
    };
    let result = timeout(context.port.client_timeout(), claim).await;
    result.unwrap_or(Err(CommandError::NoKeyLock))
}

fn is_cooling(context: &Context) -> bool {
    !context.store.handle().cooldown().is_zero()
}

/// Decides whether a transaction or script whose keys are in another shard is delegated. Returns
/// `None` to run it here. A transaction or script that was already delegated to this node goes back
/// to its sender unanswered.
pub(super) fn divert(
    context: &Context,
    commands: &[Command],
    spread: Spread,
    diversion: Diversion,
) -> Option<Execution> {
    let Spread::Elsewhere(shard) = spread else {
        return None;
    };
    if context.home.is_some() {
        return Some(Execution::Done(Answered::replies(0)));
    }
    let cause = DiversionCause::Group(shard);
    Some(Execution::Diverted(
        1,
        diversion(context, commands, cause)?,
        cause,
    ))
}

fn plan(commands: &[Command], spread: Spread, run: &GroupRun, context: &Context) -> GroupPlan {
    let habit = run.habit;
    let writers = || {
        commands
            .iter()
            .filter(|it| it.usage.writes() && !it.spec().has(Flags::REMOVES))
    };
    let size_of = |it: &Command| SpanSize {
        parts: it.request.count(),
        bytes: it.request.size(),
    };
    let mut size: SpanSize = commands.iter().map(size_of).sum();
    size.parts += habit.parts;
    GroupPlan {
        size,
        writes_cache: writers()
            .flat_map(|it| &it.keys)
            .any(|it| context.port.evictable.contains(it)),
        followers: run.key_lock.followers(),
        may_write: commands.iter().any(|it| it.usage.writes()),
        steps: match spread {
            Spread::Here => None,
            Spread::Elsewhere(_) => Some(StepCause::Owner),
            Spread::Scattered => Some(StepCause::Shards),
        },
        ..GroupPlan::default()
    }
}

async fn perform(
    executor: &Executor,
    context: &mut Context<'_>,
    unit: Unit<'_>,
    origin: Origin<'_>,
    run: &GroupRun<'_>,
) -> CommandResult<Outcome> {
    if let Unit::Transaction(transaction, exec) = unit {
        executor.count(exec);
        return Box::pin(transaction.execute(executor, context, origin, Some(run))).await;
    }
    // The check for free space is skipped here for a script. A script begins its atomic batch of
    // writes at its first call, and is checked at its first write.
    if run.seat.is_none() {
        room::judge(executor, context, unit.commands(), false).await?;
    }
    let start = context.out.mark();
    let outcome = executor
        .call(context, &unit.commands()[0], Within::Group(run))
        .await?;
    check_reply(context, start).map(|()| outcome)
}

/// Discards the reply of a finished command, from `start` on, and fails, if that reply may be
/// wrong. That is the case if a write was sent twice and the second attempt changed nothing,
/// because the first attempt may already have made the change.
pub(super) fn check_reply(context: &mut Context, start: Mark) -> CommandResult {
    let group = context.caller.group.as_mut();
    if group.is_some_and(|it| std::mem::take(&mut it.has_doubt)) {
        context.out.rewind(start);
        return Err(ServiceError::ForwardUnanswered.into());
    }
    Ok(())
}

/// Ends the running transaction or script. The messages that it has published are sent only after
/// its writes have been made.
async fn finish(context: &mut Context<'_>, has_replied: bool) {
    let must_publish = context.messages.is_some() && (has_replied || context.has_had_effect());
    let span = context.caller.span().filter(|_| must_publish).cloned();
    let group = context.caller.group.take();
    if let Some(group) = group.as_ref().filter(|it| it.is_long() || has_replied) {
        let port = context.port;
        port.long_groups
            .record_client(&context.client, group.is_long());
        if group.is_long() {
            port.long_groups.record_end(port.uptime.now());
        }
    }
    if let Some(cause) = group.and_then(|it| it.stepwise()) {
        context
            .store
            .handle()
            .metrics()
            .redis_stepwise_groups
            .with_label_values(&[cause.label()])
            .inc();
    }
    context.caller.pin = None;
    context.read_keys = ReadKeys::default();
    if let Some(span) = span {
        span.ended().await;
    }
    if must_publish && let Err(error) = Box::pin(deferral::flush(context)).await {
        log::warn!("cannot publish the messages of a transaction or a script: {error}");
    }
    context.messages = None;
    context.caller.must_finish.set(false);
}
