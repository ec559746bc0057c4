//! `causet view`: prints the view, or adds or removes a replica.

use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::id::Address;
use crate::terminal::escape;
use crate::tools::admin::{AdminError, Target, ViewOutcome, with_hint};

/// Print the replicas that are considered up, or add or remove one
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ViewArgs {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    node: NodeArgs,
    /// Print the replica's JSON response
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Clone, Copy, clap::Subcommand)]
enum Change {
    /// Add a replica to all views
    Add {
        /// The address at which the other replicas reach it
        #[arg(value_name = "HOST:PORT")]
        address: Address,
    },
    /// Remove a replica from all views, even if it is running; the others still wait for it (see
    /// causet forget)
    Remove {
        /// The replica's address, as causet view prints it
        #[arg(value_name = "HOST:PORT")]
        address: Address,
    },
}

const AFTER_HELP: &str = "\
Examples:

  causet view
  causet view add 10.10.0.5:8090 --node http://127.0.0.1:8082

Replicas enter all views when they start and leave them when they go down. Add a replica only to \
undo a removal, or if it was started without the address of any other replica.

A token needs the grant monitor to print the view, and admin to change it.

Exit codes: 0 success, 1 failure, 2 bad arguments.";

pub(super) fn run(args: &ViewArgs, variables: &Variables) -> ExitCode {
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let output = match args.change {
        None => block_on(read(&target, args.json)),
        Some(change) => block_on(apply(&target, change, args.json)),
    };
    match output {
        Ok(text) => succeed(&format!("{text}\n")),
        Err(reason) => fail(FAILED, &reason),
    }
}

/// Returns the view as the text to print.
async fn read(target: &Target, json: bool) -> Result<String, String> {
    let view = target.client().view(&target.node).await;
    let view = view.map_err(|error| with_hint(&error))?;
    let view: Vec<_> = view.iter().map(ToString::to_string).collect();
    if json {
        return Ok(serde_json::json!({"view": view}).to_string());
    }
    Ok(view.join("\n"))
}

/// Changes the view, and returns the text to print.
async fn apply(target: &Target, change: Change, json: bool) -> Result<String, String> {
    let client = target.client();
    let node = &target.node;
    let (address, result) = match change {
        Change::Add { address } => (address, client.add_to_view(node, address).await),
        Change::Remove { address } => (address, client.remove_from_view(node, address).await),
    };
    let applied = result.map_err(|error| match error {
        AdminError::Unexpected { response, .. } => {
            format!("nothing was changed: {}", response.summary())
        }
        AdminError::NoResponse { .. } | AdminError::Denied { .. } => with_hint(&error),
    })?;
    let effect = match applied.outcome {
        ViewOutcome::NotInView => {
            return Err(format!(
                "{address} is not in the view of {node}; causet view prints the view, and causet \
                 forget stops the cluster from waiting for a replica that is down"
            ));
        }
        _ if json => return Ok(escape::json(&applied.body)),
        ViewOutcome::Added => "is added; if it does not respond, it leaves the view after 10 s",
        ViewOutcome::AlreadyPresent => "was already in the view",
        ViewOutcome::Removed => {
            "is removed, but the cluster still waits for it; if it is gone for good, run causet \
             forget"
        }
    };
    Ok(format!("{address} {effect}"))
}
