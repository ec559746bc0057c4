//! Refuses the commands that could hand one element out twice, or lose it (protocol §30).
//!
//! A pop is safe only on a key that one site serves, and that is never evicted. In a cluster of one
//! site, that site serves all keys.

use super::Command;
use crate::core::id::Key;
use crate::core::roles::KeyHome;
use crate::core::write::boxes::integer;
use crate::redis::commands::context::Context;
use crate::redis::commands::spec::Flags;
use crate::redis::commands::{hazards, reasons};
use crate::redis::resp::error::{CommandError, CommandResult};

const DOUBLED: &str = "each region would hand out the same jobs or IDs";
const EVICTED: &str = "the key is evictable, so a full store would drop jobs";
const TRIMMED: &str = "another region's pushes can shift the list after it was read, so unread \
    elements would be lost; send LRANGE and LTRIM in one MULTI, or move the list";

/// The group of commands in which a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::redis::exec) enum Enclosure {
    None,
    Transaction,
    Script,
}

/// Fails unless the keys from which `command` takes elements suit a job queue.
pub(super) fn check(command: &Command, enclosure: Enclosure, context: &Context) -> CommandResult {
    let spec = command.spec();
    let is_for_jobs = spec.has(Flags::HANDS_OUT) || command.blocking().is_some();
    let cause = match enclosure {
        _ if is_for_jobs => DOUBLED,
        Enclosure::None | Enclosure::Transaction if spec.has(Flags::POPS_MEMBERS) => DOUBLED,
        Enclosure::None if spec.has(Flags::TRIMS) && takes_batch(command) => TRIMMED,
        _ => return Ok(()),
    };
    let site = &context.port.site;
    let refuse = |key: &Key, cause: &str| {
        let remedy = reasons::home_for_jobs(key, &site.roles(), site.name());
        Err(CommandError::unsupported(format!("{cause}; {remedy}")))
    };
    for key in sources(command, context) {
        if is_for_jobs && context.port.evictable.contains(key) {
            return refuse(key, EVICTED);
        }
        if site.roles().home_of([key]) == KeyHome::Site {
            if context.has_other_sites()? {
                return refuse(key, cause);
            }
            let metrics = context.store.handle().metrics();
            (site.job_databases).record_pop(context.client.database, metrics);
        }
    }
    Ok(())
}

/// Returns the keys from which `command` takes elements.
fn sources<'c>(command: &'c Command, context: &Context) -> &'c [Key] {
    match &command.keys[..] {
        keys if !command.spec().has(Flags::MOVES) => keys,
        // Caches wait for a signal by a move from a list to itself, which gives no element away.
        [source, target] if source == target && context.port.evictable.contains(source) => &[],
        keys => &keys[..1],
    }
}

fn takes_batch(trim: &Command) -> bool {
    let bound = |index| integer(trim.request.argument(index));
    let bounds = bound(2).zip(bound(3));
    bounds.is_some_and(|it| hazards::batch_size(it.into()).is_some())
}
