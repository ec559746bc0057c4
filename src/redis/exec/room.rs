//! Checks that all writes of a group (a transaction, script or multi-key write) will fit into the
//! store. The check precedes the first write, because there is no rollback (protocol §29).
//!
//! Most groups are far smaller than the free space, and pass at once. Any other group first runs as
//! a *trial*: a dry run in which the keys' owners check each write against the state before the
//! group, and apply no write.

use std::collections::BTreeMap;

use super::command::Command;
use super::{Executor, Within};
use crate::core::id::Key;
use crate::core::request::{ClientRefusal, KeyQuery};
use crate::core::roles::KeyHome;
use crate::redis::commands::context::Context;
use crate::redis::commands::ops::answers;
use crate::redis::commands::spec::{Flags, Handler};
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::state::site::SiteState;
use crate::service::{ServiceError, StepCause, Trial};

const FULL: CommandError = CommandError::Service(ServiceError::Refused(ClientRefusal::StoreFull));

/// The most store space that a command's writes reserve, as a multiple of the request's estimated
/// memory.
const EXPANSION: usize = 4;

/// Checks, before the first write of a transaction or script, that its writes will fit into the
/// store. This also freezes the time that its commands see. Fails if a full store would refuse one
/// of `commands`. `script_adds` is true for a script that is known to add data; such a script also
/// fails if the store's reserve of space is low.
pub(super) async fn judge(
    executor: &Executor,
    context: &mut Context<'_>,
    commands: &[Command],
    script_adds: bool,
) -> CommandResult {
    context.pin_time().await?;
    let writers = || {
        commands
            .iter()
            .filter(|it| it.writes_keys() && !it.keys.is_empty())
    };
    let mut bytes = 0;
    for command in writers() {
        bytes += EXPANSION * command.request.weight();
        if command.spec().has(Flags::PADS) {
            bytes += context.port.limits.body_max_bytes;
        }
        if command.spec().has(Flags::COPIES) {
            bytes += 2 * Box::pin(stored_bytes(context, command)).await?;
        }
    }
    let site = &context.port.site;
    let database = context.client.database;
    let Some(group) = &mut context.caller.group else {
        return Ok(());
    };
    if script_adds && group.room.is_reserve_low {
        return Err(FULL);
    }
    // Shards fill evenly, so if this node's store is nearly full, the other shards' stores may be
    // too.
    let doubts_others = matches!(group.plan.steps, Some(StepCause::Shards | StepCause::Owner))
        && (group.room.is_nearly_full || context.store.has_met_full_store());
    group.is_admitted = bytes > 0;
    let fits = (bytes as u64) < group.room.free && !doubts_others;
    let fits_in_reserve = (bytes as u64) < group.room.with_reserve;
    if bytes == 0 || fits {
        return Ok(());
    }
    group.is_prepaid = context.has_job_credit;
    if group.is_prepaid || fits_in_reserve && writers().all(|it| is_job_record(site, database, it))
    {
        return Ok(());
    }
    group.trial = Some(Trial::new(context.port.evictable.clone()));
    Box::pin(try_all(executor, context, writers())).await
}

/// Spends the credit of recent pops on a transaction that may be a worker's record of its job.
/// Returns false if it is no such record, or if the credit does not cover it.
pub(crate) fn pay_for_record(context: &Context, commands: &[Command]) -> bool {
    let site = &context.port.site;
    let mut writers = commands.iter().filter(|it| it.writes_keys());
    let additions = writers.clone().filter(|it| it.spec().may_add());
    let bytes = additions.map(|it| it.request.size()).sum();
    bytes > 0
        && writers.all(|it| is_job_record(site, context.client.database, it))
        && site.job_credit.spend(bytes)
}

/// True if a write may belong to a worker's record of the job that it has just popped. Such a
/// record may use the store's reserve, because the job would otherwise be in neither place. A push
/// is no such write, and neither is a change of a TTL in a database that may also hold sessions.
fn is_job_record(site: &SiteState, database: Database, write: &Command) -> bool {
    let spec = write.spec();
    let is_in_queue = site.roles().home_of(&write.keys) != KeyHome::Site;
    let is_edit = matches!(spec.handler, Handler::Edit(_)) || spec.has(Flags::REMOVES);
    is_in_queue && (is_edit || spec.has(Flags::TOUCHES))
        || site.job_databases.contains(database) && is_edit
}

async fn stored_bytes(context: &mut Context<'_>, command: &Command) -> CommandResult<usize> {
    context.counts_lookups = false;
    let answers = answers::each(context, &command.keys, &KeyQuery::Memory).await?;
    Ok(answers
        .iter()
        .flatten()
        .filter_map(|it| it.head.number)
        .sum())
}

/// Makes a dry run of `commands`, to find out whether their writes fit into the store. Errors other
/// than a full store are ignored, because the commands of a dry run do not see each other's writes.
async fn try_all(
    executor: &Executor,
    context: &mut Context<'_>,
    commands: impl Iterator<Item = &Command>,
) -> CommandResult {
    context.counts_lookups = false;
    let start = context.out.mark();
    // For each key that an earlier command writes, an estimate of the bytes written: the size of
    // the command's arguments, divided among its keys.
    let mut changed: BTreeMap<&Key, usize> = BTreeMap::new();
    for command in commands {
        context.pace.spend(command.request.size()).await;
        let additions = additions_in(context);
        let result = executor.attempt(context, command, Within::Steps).await;
        context.out.rewind(start);
        match result.map_err(CommandError::into_cause) {
            Err(error) if error.is_full_store() || error.is_restart() => return Err(error),
            // The dry run stops if a key's owner is unreachable, because each further command would
            // wait for that owner too.
            Err(CommandError::Service(error)) if error != ServiceError::ActorStopped => break,
            _ => {}
        }
        if command.spec().may_add() && additions_in(context) == additions {
            assume_addition(context, command, &changed).await?;
        }
        for key in &command.keys {
            *changed.entry(key).or_default() += command.request.size() / command.keys.len();
        }
    }
    let trial = context.caller.group.as_mut().and_then(|it| it.trial.take());
    // The dry run normally keeps its span (the open atomic batch of writes), because a script may
    // already have read keys within that span. A new span is needed only if a refusal has made the
    // dry run leave its span to wait.
    if context.caller.span().is_none() {
        context.store.open_group(&mut context.caller).await?;
    }
    let room = context.caller.group.as_ref().map(|it| it.room.with_reserve);
    (trial.map(|it| it.bytes) <= room).ok_or(FULL)
}

fn additions_in(context: &Context) -> Option<usize> {
    Some(context.caller.group.as_ref()?.trial.as_ref()?.additions)
}

/// Estimates the bytes that a command will add although it has added nothing in the dry run. This
/// can happen if an earlier command changes a key that this command uses, as when a DEL removes the
/// target of a later COPY.
async fn assume_addition(
    context: &mut Context<'_>,
    command: &Command,
    changed: &BTreeMap<&Key, usize>,
) -> CommandResult {
    let earlier = command
        .keys
        .iter()
        .filter_map(|it| changed.get(it).copied());
    let Some(earlier_bytes) = earlier.reduce(usize::saturating_add) else {
        return Ok(());
    };
    let mut bytes = command.request.weight();
    if command.spec().has(Flags::COPIES) {
        bytes += earlier_bytes + 2 * stored_bytes(context, command).await?;
    }
    if let Some(group) = &mut context.caller.group
        && let Some(trial) = &mut group.trial
    {
        trial
            .assume(&command.keys, bytes, group.room)
            .map_err(|_| FULL)?;
    }
    Ok(())
}
