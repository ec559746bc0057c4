//! Holds a home's replies until they may leave (protocol §27).
//!
//! Invariant: a reply leaves only if the home has had its lease since the command ran, and the
//! roster's owners have the site's writes that the reply shows. Any other reply is replaced: a
//! write's by `INDOUBT`, and a read's by the result of repeating the read. A read behind a held
//! write of its pipeline is not repeated, and gets `TRYAGAIN`. A home that is alone on its roster
//! grants its own lease, which covers its running commands even if it gives way to another.

use std::sync::Arc;

use crate::core::redis::confirmations::InDoubt;
use crate::redis::commands::context::Context;
use crate::redis::exec::report;
use crate::redis::resp::error::CommandError;
use crate::service::ServiceError;
use crate::service::site::HomePermit;

/// Gives the client's next command its `permit`. Replies of an earlier term are settled first.
pub(super) async fn begin(context: &mut Context<'_>, permit: HomePermit) {
    let earlier = context.caller.permit.as_ref();
    if earlier.is_some_and(|it| !Arc::ptr_eq(it.term(), permit.term())) {
        let _ = Box::pin(settle(context)).await;
    }
    if context.caller.permit.replace(permit).is_none() {
        context.held.began_at = context.port.site.handle.clock.now();
    }
    context.held.shows_unconfirmed = false;
}

/// True if the reply of the command that has just run needs no wait.
pub(super) fn may_leave(context: &Context) -> bool {
    let permit = context.caller.permit.as_ref();
    permit.is_none_or(|it| !context.held.shows_unconfirmed && it.term().has_lease())
}

/// Gives the permit back, unless an earlier reply still needs it.
pub(super) fn end(context: &mut Context) {
    if !context.held.is_pending() {
        context.held.settle(false);
        context.caller.permit = None;
    }
}

/// Waits for the lease and for the copies that the client's commands so far need, and gives the
/// permit back. Call it before any long wait, because a handover waits for the permit.
pub(crate) async fn settle(context: &mut Context<'_>) -> Result<(), InDoubt> {
    let Some(permit) = context.caller.permit.take() else {
        return Ok(());
    };
    let shards = context.held.keys.shards;
    let result = (context.store)
        .await_confirmed(permit.term(), shards, context.held.began_at)
        .await;
    context.held.settle(result.is_err());
    let written = &context.caller.written;
    context.client.writes.judge(written, result.is_ok());
    result
}

/// Waits until the client's writes are on disk and at as many replicas as `--replicas` says, and
/// replaces the replies that are in doubt. The replies must be [settled](settle).
///
/// # Errors
/// If the disk has failed, or a reply in doubt cannot be replaced, as that of a blocking or a
/// delegated command. The connection must close.
pub(crate) async fn release(context: &mut Context<'_>) -> Result<(), ServiceError> {
    if !context.store.confirm(&mut context.caller).await? {
        context.client.writes.is_any_confirmed = false;
        if !context.held.doubt_writes() {
            return Err(ServiceError::ForwardUnanswered);
        }
    }
    let doubted = context.held.take_doubted();
    let Some(start) = doubted.first().map(|it| it.range.start) else {
        return Ok(());
    };
    let outage = context.out.outage();
    let tail = (context.out.split_off(start)).ok_or(ServiceError::ForwardUnanswered)?;
    if let Some(outage) = outage {
        context.out.cut(outage);
    }
    let index = |offset: u64| usize::try_from(offset - start).unwrap_or(tail.len());
    let mut copied = 0;
    for reply in doubted {
        context.out.append(&tail[copied..index(reply.range.start)]);
        copied = index(reply.range.end);
        let error = if reply.writes {
            CommandError::Unconfirmed
        } else {
            CommandError::NoHome
        };
        for _ in 0..reply.count {
            report::reply(context, None, error.clone());
        }
    }
    context.out.append(&tail[copied..]);
    Ok(())
}
