//! The commands that change a key's deadline: EXPIRE, its variants and PERSIST.

use crate::core::request::ClientWrite;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::commands::ops::answers;
use crate::redis::commands::ops::lifetime::{Lifetime, TimeUnit};
use crate::redis::commands::ops::removal::remove_seen;
use crate::redis::resp::error::{CommandError, CommandResult, shown};
use crate::redis::resp::request::{Request, is_word};
use crate::redis::state::usage::Usage;

const CONDITIONS: [&str; 4] = ["NX", "XX", "GT", "LT"];

pub(crate) async fn expire(
    context: &mut Context<'_>,
    call: Call<'_>,
    unit: TimeUnit,
) -> CommandResult {
    let [nx, xx, gt, lt] = conditions(call)?;
    if unit == TimeUnit::UnixMillis {
        context.pin_time().await?;
    }
    let call = context.with_exact_time(call).await?;
    let new = unit.lifetime(call.integer(2)?, call)?;
    if nx || xx || gt || lt {
        let head = Box::pin(answers::outline(context, call.key())).await?;
        let old = Lifetime::left(head.and_then(|it| it.ttl_ms));
        let has_deadline = old != Lifetime::Unlimited;
        let fails = [
            nx && has_deadline,
            xx && !has_deadline,
            gt && new <= old,
            lt && new >= old,
        ];
        if head.is_none() || fails.contains(&true) {
            context.out.flag(false);
            return Ok(());
        }
    }
    let outcome = if new == Lifetime::Over && context.collects(call.key()) {
        Box::pin(remove_seen(context, call.key(), None)).await?
    } else {
        context.try_write(new.write_for(call.key())).await?.outcome
    };
    context.out.integer(outcome.count());
    Ok(())
}

/// Returns how an EXPIRE uses its key. An EXPIRE that has a condition such as NX reads the key
/// before it writes.
pub(crate) fn usage(request: &Request) -> Usage {
    if request.count() > 3 {
        Usage::Update
    } else {
        Usage::Write
    }
}

/// Returns for each of [`CONDITIONS`] whether the command has it.
fn conditions(call: Call) -> CommandResult<[bool; 4]> {
    let mut given = [false; 4];
    for option in call.request.arguments(3) {
        let index = CONDITIONS.iter().position(|name| is_word(option, name));
        let unknown = || CommandError::invalid(format!("Unsupported option {}", shown(option)));
        given[index.ok_or_else(unknown)?] = true;
    }
    let conflict = match given {
        [true, xx, gt, lt] if xx || gt || lt => "NX and XX, GT or LT",
        [_, _, true, true] => "GT and LT",
        _ => return Ok(given),
    };
    Err(CommandError::invalid(format!(
        "{conflict} options at the same time are not compatible"
    )))
}

pub(crate) async fn persist(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let has_deadline = answers::outline(context, call.key())
        .await?
        .is_some_and(|it| it.ttl_ms.is_some());
    if has_deadline {
        context
            .write(Lifetime::Unlimited.write_for(call.key()))
            .await?;
    }
    context.out.flag(has_deadline);
    Ok(())
}

/// Returns the write of an EXPIRE, or `None` if the command has a condition or an invalid time.
pub(crate) fn to_write(call: Call, unit: TimeUnit) -> Option<ClientWrite> {
    let lifetime = unit.lifetime(call.integer(2).ok()?, call).ok()?;
    (call.request.count() == 3).then(|| lifetime.write_for(call.key()))
}
