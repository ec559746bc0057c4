//! The commands that read or edit strings, and those for counters.

pub(crate) mod set;

use super::call::Call;
use super::context::{Context, deletion};
use super::increments;
use super::ops::answers;
use super::ops::lifetime::{Lifetime, TimeOption};
use super::ops::removal::remove_seen;
use super::ops::string_edit::{self, StringEdit, StringStep};
use crate::core::id::Key;
use crate::core::request::{ClientWrite, KeyOutcome, RedisType};
use crate::core::write::patch::Patch;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::resp::output::{Aggregate, Output};
use crate::redis::resp::request::is_word;
use crate::service::ServiceError;

pub(crate) async fn get(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let state = context.read(call.key()).await?;
    context.reply_with(state.value.as_ref()).await
}

pub(crate) async fn mget(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    context.out.begin(Aggregate::Array, call.keys.len());
    context
        .read_each(call.keys, async |context, value| {
            context.reply_with(value.filter(|it| it.is_string())).await
        })
        .await
}

pub(crate) async fn strlen(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let state = context.read(call.key()).await?;
    context.out.integer(match &state.value {
        Some(value) if value.is_raw() => value.expanded_size(),
        Some(value) => stored::string(value)?.len(),
        None => 0,
    });
    Ok(())
}

pub(crate) fn getrange(call: Call<'_>) -> CommandResult<StringStep<'_>> {
    let first = call.integer(2)?;
    let last = call.integer(3)?;
    Ok(Box::new(move |string, out| {
        let bytes = string.bytes();
        let range = string_edit::range_of(bytes.len(), first, last);
        // As in Redis, negative offsets that are out of order give an empty string, even if both
        // are clamped to the first byte.
        let selected = bytes.get(range).filter(|_| first >= 0 || first <= last);
        out.bulk(selected.unwrap_or_default())
    }))
}

pub(crate) fn append(call: Call<'_>) -> StringStep<'_> {
    Box::new(move |string, out| {
        let end = string.bytes().len();
        overwrite(string, end, call.argument(2), out)
    })
}

pub(crate) fn setrange(call: Call<'_>) -> CommandResult<StringStep<'_>> {
    let offset = usize::try_from(call.integer(2)?)
        .map_err(|_| CommandError::invalid("offset is out of range"))?;
    Ok(Box::new(move |string, out| {
        if call.argument(3).is_empty() {
            out.integer(string.bytes().len());
            return Ok(());
        }
        overwrite(string, offset, call.argument(3), out)
    }))
}

fn overwrite(
    string: &mut StringEdit,
    offset: usize,
    bytes: &[u8],
    out: &mut Output,
) -> CommandResult {
    let end = offset.saturating_add(bytes.len());
    string.change(end, out)?[offset..end].copy_from_slice(bytes);
    out.integer(string.bytes().len());
    Ok(())
}

pub(crate) async fn getex(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let call = context.with_exact_time(call).await?;
    let mut time = TimeOption::default();
    let mut persists = false;
    let mut options = call.request.arguments(2);
    while let Some(option) = options.next() {
        if is_word(option, "PERSIST") {
            persists = true;
        } else {
            time.set(option, options.next())?;
        }
    }
    if persists && time.is_given() {
        return Err(SYNTAX);
    }
    let state = context.read(call.key()).await?;
    context.reply_with(state.value.as_ref()).await?;
    let unlimited = (persists && state.ttl_ms.is_some()).then_some(Lifetime::Unlimited);
    if state.value.is_some()
        && let Some(lifetime) = time.parse(call)?.or(unlimited)
    {
        context.write(lifetime.write_for(call.key())).await?;
    }
    Ok(())
}

/// GETDEL. It deletes only the value that it returns. Increments that are still being replicated to
/// this node stay for a later GETDEL.
pub(crate) async fn getdel(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let state = context.read(call.key()).await?;
    context.reply_with(state.value.as_ref()).await?;
    if state.value.is_some() {
        if context.may_lack_writes_of(call.key()) {
            Box::pin(remove_seen(context, call.key(), Some(state.token))).await?;
        } else {
            let mut write = deletion(call.key());
            write.if_unchanged = Some(state.token);
            context.write(write).await?;
        }
    }
    Ok(())
}

/// Returns the amount of INCR or INCRBY if `sign` is 1, and that of DECR or DECRBY if it is -1.
pub(super) fn amount_of(call: Call, sign: i64) -> CommandResult<i64> {
    if call.request.count() == 2 {
        return Ok(sign);
    }
    let amount = call.integer(2)?.checked_mul(sign);
    amount.ok_or(CommandError::invalid("decrement would overflow"))
}

pub(super) fn increment(key: &Key, amount: i64) -> ClientWrite {
    ClientWrite::patch(key.clone(), Patch::Increment { amount, id: None })
}

/// INCR, DECR, INCRBY and DECRBY.
pub(crate) async fn incr(context: &mut Context<'_>, call: Call<'_>, sign: i64) -> CommandResult {
    let amount = amount_of(call, sign)?;
    let write = increment(call.key(), amount);
    let response = match context.try_write(write).await {
        Err(CommandError::WrongType) => {
            let head = Box::pin(answers::outline(context, call.key())).await?;
            return match head.map(|it| it.kind) {
                Some(RedisType::String) => {
                    Box::pin(increments::add_to_string(context, call.key(), amount)).await
                }
                Some(_) => Err(CommandError::WrongType),
                None => Err(CommandError::Changed),
            };
        }
        result => result?,
    };
    let sum = response.value.and_then(|it| it.value.whole_number());
    let count = reported_count(response.outcome, amount, sum);
    context
        .out
        .integer(count.ok_or(ServiceError::ActorStopped)?);
    Ok(())
}

/// Returns the reply to an increment after which the counter is `sum`.
///
/// The increment that creates a counter gets its own `amount` as the reply, even if `sum` already
/// includes another replica's increment. Clients recognize a new counter by that reply, and send
/// EXPIRE only then.
pub(super) fn reported_count(outcome: KeyOutcome, amount: i64, sum: Option<i128>) -> Option<i128> {
    match outcome {
        KeyOutcome::Patched { is_created: true } => Some(amount.into()),
        _ => sum.map(|it| it.clamp(i64::MIN.into(), i64::MAX.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_creator_of_a_counter_gets_its_own_amount_despite_a_concurrent_increment() {
        let reply = |is_created| reported_count(KeyOutcome::Patched { is_created }, 1, Some(2));
        assert_eq!(reply(true), Some(1));
        assert_eq!(reply(false), Some(2));
    }
}
