//! Lets a distant owner run the commands that queue at a key (protocol §27, ADR 54).
//!
//! A command that runs at its home holds its turn for one round trip to the owner, or for several.
//! Delegated commands travel together, and take their turns at the owner.
//!
//! Invariant: while a delegated command is under way, its keys admit only others for that owner.

use super::relay::RelayRequest;
use crate::core::id::Address;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::routing::{Distance, OwnerChoice};
use crate::core::wire::DETOUR_VERSION;
use crate::redis::commands::context::Context;
use crate::redis::commands::scripts;
use crate::redis::commands::spec::{Flags, Handler};
use crate::redis::exec::Executor;
use crate::redis::exec::command::Command;
use crate::redis::exec::route::Route;
use crate::redis::exec::transaction::Transaction;
use crate::redis::resp::error::CommandResult;
use crate::redis::state::site::SiteState;

/// Returns the distant owner that serves all keys of `commands`, if it can run them.
pub(super) fn distant_owner(context: &Context, commands: &[Command]) -> Option<Address> {
    let site = context.port.site.as_ref()?;
    let topology = context.store.handle().topology();
    let mut keys = commands
        .iter()
        .flat_map(|it| &it.keys)
        .chain(context.watches.keys());
    let shard = topology.map.shard_of(keys.next()?);
    if topology.owns(shard) || keys.any(|it| topology.map.shard_of(it) != shard) {
        return None;
    }
    // That owner has all writes on which the commands depend.
    let range = ShardRange::new(shard, topology.map.shard_count())?;
    let owner = context.store.history().latest_owner(range)?;
    let mut fit = topology.candidates(shard, OwnerChoice::Nearest);
    site.handle
        .read(|view, _| fit.retain(|it| view.homes.is_fit(*it)));
    let is_suitable = fit.contains(&owner)
        && fit
            .iter()
            .all(|it| topology.distance_to(*it) > Distance::LOCAL)
        && topology.version_for(owner) >= Some(DETOUR_VERSION)
        && commands.iter().all(|it| needs_only_its_keys(it, site));
    is_suitable.then_some(owner)
}

fn needs_only_its_keys(command: &Command, site: &SiteState) -> bool {
    match command.spec().handler {
        // The home keeps the cursors of scans.
        _ if command.keys.is_empty() || command.has(Flags::SCAN) => false,
        Handler::Evaluate(usage) => {
            scripts::named_by(&site.scripting, command.request.argument(1), usage)
                .is_ok_and(|it| site.scripting.undeclared.are_unused_by(it.hash()))
        }
        _ => true,
    }
}

/// Has `owner` run `commands`, or the transaction whose EXEC they are. Returns the number of the
/// answered ones, which is zero if the owner has run none.
pub(super) async fn delegate(
    executor: &Executor,
    context: &mut Context<'_>,
    commands: &[Command],
    transaction: Option<&Transaction<'_>>,
    route: Route,
    owner: Address,
) -> CommandResult<usize> {
    let keyed = transaction.map_or(commands, Transaction::commands);
    let keys = keyed
        .iter()
        .flat_map(|it| &it.keys)
        .chain(context.watches.keys());
    let _turn = executor.share_turn(keys, owner).await?;
    // The commands that came before may have moved to another owner.
    if distant_owner(context, keyed) != Some(owner) {
        return Ok(0);
    }
    let delegations = &context.store.handle().metrics().redis_delegations;
    delegations.with_label_values::<&str>(&[]).inc();
    let request = RelayRequest::new(commands, transaction, route, None);
    request.delegate(context.site()?, owner, context).await
}
