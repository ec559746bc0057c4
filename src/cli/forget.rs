//! `causet forget`: makes the cluster stop waiting for a replica that is gone. The command first
//! tells the user what the consequences are.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::id::Address;
use crate::status::links::LinkState;
use crate::terminal::{confirm, eprint_line};
use crate::tools::admin::{AdminError, ForgetOutcome, Target};

/// Stop the cluster from waiting for a replica that is gone.
///
/// While a replica is only down, the others wait for it: requests that depend on writes that only
/// it has get 503, and the tombstones of deleted keys are kept for it. Once it is forgotten, no
/// other replica waits for it. A replica that has been down for ten days is forgotten automatically
/// if more than half of all members are up (see --forget-after-ms of `causet replica`). It is then
/// "away", and counts as down until it returns or you run this command.
///
/// Forgetting destroys no data. Writes that only the forgotten replica has are missing until it
/// returns; it then keeps its data and merges. To discard its writes, start it empty.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ForgetArgs {
    /// The address of the replica to forget, as causet view prints it
    #[arg(value_name = "IP:PORT")]
    address: Address,
    #[command(flatten)]
    node: NodeArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

const AFTER_HELP: &str = "\
Example: the replica at 10.10.0.4:8090 is gone for good, and a live replica listens on port 8082 \
of this machine:

  causet forget 10.10.0.4:8090 --node http://127.0.0.1:8082

A token needs the grant admin.

Exit codes: 0 the replica is forgotten, 1 failure or unknown outcome, 2 bad arguments, or no \
terminal and no --yes.";

pub(super) fn run(args: &ForgetArgs, variables: &Variables) -> ExitCode {
    if !args.yes && !io::stdin().is_terminal() {
        return fail(USAGE_ERROR, &confirm::NO_TERMINAL);
    }
    let address = args.address;
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    match block_on(describe(address, &target)) {
        Ok(state) => eprint_line(&consequences(&state)),
        Err(reason) => return fail(FAILED, &reason),
    }
    if !args.yes && !confirm::ask(&format!("Forget {address}?")) {
        return fail(FAILED, &"nothing was done");
    }
    match block_on(forget(address, &target)) {
        Ok(()) => succeed(&format!("{address} is forgotten\n")),
        Err(reason) => fail(FAILED, &reason),
    }
}

/// Describes the replica's current state.
async fn describe(address: Address, target: &Target) -> Result<String, AdminError> {
    let client = target.client();
    let node = &target.node;
    if client.view(node).await?.contains(&address) {
        // Being in the view does not prove that the replica is up: a starting node also lists the
        // members from which that node has not heard yet. So check the link to the replica too.
        let links = client.gauges(node).await?.links;
        if links
            .iter()
            .any(|it| it.peer == address && it.state == LinkState::Broken)
        {
            return Ok(format!(
                "{address} is in the view of {node}, but does not respond to it. If it runs, it will stop serving clients."
            ));
        }
        return Ok(format!(
            "{address} is up, as {node} sees it. It will stop serving clients."
        ));
    }
    let status = client.status(node).await?;
    let state = if status.member(address).is_some_and(|it| it.away) {
        "it is away, and may be running beyond a partition"
    } else {
        "it is down, or was removed"
    };
    Ok(format!("{address} is not in the view of {node}: {state}."))
}

/// Returns the description `state` of a replica, followed by the consequences of making the cluster
/// forget (stop waiting for) that replica.
fn consequences(state: &str) -> String {
    format!(
        "{state} If you forget it:
- No member waits for it any more. Its address is not called again until it calls, for example \
after a restart, or until you run `causet view add` for it.
- Writes that only it has are missing, and reported as \"lost\", until it returns.
- A copy or a reshard that waits for it finishes without the keys that only it has.
- When it returns, it keeps its data and merges. One of its writes can then undo a later delete \
or expiry of the same key.
- To discard its writes instead, start it empty."
    )
}

async fn forget(address: Address, target: &Target) -> Result<(), String> {
    let node = &target.node;
    match target.client().forget(node, address).await {
        Ok(ForgetOutcome::Forgotten) => Ok(()),
        Ok(ForgetOutcome::UnknownMember) => Err(format!("{node} knows no replica {address}")),
        Err(AdminError::Unexpected { response, .. }) => Err(format!(
            "{address} was not forgotten: {}",
            response.summary()
        )),
        Err(error) => Err(error.to_string()),
    }
}
