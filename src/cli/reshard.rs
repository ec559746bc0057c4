//! `causet reshard` and `causet add-member`: change which replicas own which keys.

use std::process::ExitCode;
use std::time::Duration;

use tokio::time::sleep;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::id::Address;
use crate::prose::pluralize;
use crate::status::report::{ClusterStatus, CopyProgress};
use crate::terminal::{eprint_line, escape};
use crate::tools::admin::{AdminClient, AdminError, Endpoint, NODE_HINT, Target, with_hint};

const PROGRESS_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Pairs of an error substring and advice. If a replica's error contains the substring, the command
/// prints the advice after the error.
const ADVICE: [(&str, &str); 7] = [
    (
        "A shard has no replica up",
        "causet status names its replicas; start one, or forget them all to give up its keys",
    ),
    (
        "Data does not fit",
        "nothing was changed: delete keys, raise that limit, or add nodes for more shards",
    ),
    (
        "Not enough nodes",
        "each shard needs two replicas in the view; see causet view",
    ),
    (
        "View has no such replica",
        "causet view lists the replicas, and causet view add ADDRESS adds one",
    ),
    (
        "No such shard",
        "causet shards lists the shards, and causet reshard changes their number",
    ),
    (
        "Node is in another shard",
        "to spread the replicas evenly, run causet reshard with the current number of shards",
    ),
    (
        "Another reshard",
        "causet shards shows the current number of shards",
    ),
];

/// Change the number of shards, and redistribute the keys and replicas
///
/// The cluster keeps serving clients. Every shard needs two replicas in the view. A replica that is
/// not in the view owns no shard afterwards, so check `causet view` first. The command reports
/// which replicas it waits for, and ends when all have their keys. It is refused while a shard has
/// no replica up, and if the data would not fit into fewer shards.
#[derive(Debug, clap::Args)]
#[command(after_long_help = RESHARD_AFTER_HELP)]
pub(super) struct ReshardArgs {
    /// The new number of shards; the current number spreads the replicas evenly again
    #[arg(value_name = "SHARDS", value_parser = clap::value_parser!(u32).range(1..))]
    shards: u32,
    #[command(flatten)]
    node: NodeArgs,
    /// Print the replica's JSON response
    #[arg(long)]
    json: bool,
}

const RESHARD_AFTER_HELP: &str = "\
Example:

  causet reshard 3 --node http://127.0.0.1:8082

Ctrl-C ends this command, but does not cancel the reshard.

A token needs the grant admin.

Exit codes: 0 success, 1 failure or unknown outcome, 2 bad arguments.";

/// Add a replica from the view to a shard
#[derive(Debug, clap::Args)]
#[command(after_long_help = ADD_AFTER_HELP)]
pub(super) struct AddMemberArgs {
    /// The ID of the shard, such as s0
    #[arg(value_name = "SHARD", value_parser = parse_shard)]
    shard: String,
    /// The replica's address, as causet view prints it
    #[arg(value_name = "HOST:PORT")]
    address: Address,
    #[command(flatten)]
    node: NodeArgs,
    /// Print the replica's JSON response
    #[arg(long)]
    json: bool,
}

const ADD_AFTER_HELP: &str = "\
Example:

  causet add-member s1 10.10.0.5:8090

A token needs the grant admin.

Exit codes: 0 the replica is a member, 1 failure or unknown outcome, 2 bad arguments.";

fn parse_shard(text: &str) -> Result<String, &'static str> {
    let digits = text.strip_prefix('s').unwrap_or_default();
    let is_valid = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected a shard ID, such as s0; causet shards lists them")
}

/// Runs `causet reshard`, which succeeds once all replicas have copied their keys.
pub(super) fn run(args: &ReshardArgs, variables: &Variables) -> ExitCode {
    let shards = pluralize(args.shards.into(), "shard");
    let success = format!("resharded: {shards}, and all replicas have their keys");
    let success = (!args.json).then_some(success);
    run_change(&args.node, variables, success, async |client, node| {
        client.reshard(node, args.shards).await
    })
}

/// Runs `causet add-member`, which succeeds once the replica owns the shard.
pub(super) fn run_add(args: &AddMemberArgs, variables: &Variables) -> ExitCode {
    let AddMemberArgs { shard, address, .. } = args;
    let success = (!args.json).then(|| format!("{address} is a replica of {shard}"));
    run_change(&args.node, variables, success, async |client, node| {
        client.add_member(node, shard, *address).await
    })
}

/// Sends a request that changes the shard map. If the request succeeds, prints the message
/// `success`. If `success` is `None`, prints the response body instead.
fn run_change(
    node: &NodeArgs,
    variables: &Variables,
    success: Option<String>,
    request: impl AsyncFnOnce(&AdminClient, &Endpoint) -> Result<String, AdminError>,
) -> ExitCode {
    let target = match block_on(node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    match block_on(send_with_progress(&target, request)) {
        Ok(body) => succeed(&format!("{}\n", success.unwrap_or(escape::json(&body)))),
        Err(reason) => fail(FAILED, &reason),
    }
}

/// Sends the request and reports progress until the response arrives, however long that takes.
async fn send_with_progress(
    target: &Target,
    request: impl AsyncFnOnce(&AdminClient, &Endpoint) -> Result<String, AdminError>,
) -> Result<String, String> {
    let client = target.client();
    let node = &target.node;
    // This request has a time limit, so it distinguishes a dead node from a slow reshard.
    let status = client.status(node).await.map_err(|it| with_hint(&it))?;
    if let Some(shard) = shard_with_all_owners_down(&status) {
        return Err(format!(
            "no replica of {shard} is up, so its keys cannot be copied; start one, or run causet \
             forget for each of them to continue without those keys"
        ));
    }
    let result = tokio::select! {
        biased;
        result = request(&client, node) => result,
        never = report_progress(&client, node) => match never {},
    };
    result.map_err(|error| match error {
        AdminError::NoResponse { cause, .. } => format!(
            "lost the connection to {node}: {cause}; the change may still complete, so check \
             causet shards; {NODE_HINT}"
        ),
        AdminError::Unexpected { response, .. } => with_advice(match response.detail() {
            Some(detail) => format!("{}: {detail}", response.summary()),
            None => response.summary(),
        }),
        AdminError::Denied { .. } => error.to_string(),
    })
}

fn shard_with_all_owners_down(status: &ClusterStatus) -> Option<&str> {
    let shards_with_owner = |up| {
        let members = status.members.iter().filter(move |member| member.up == up);
        members.filter_map(|member| member.shard_id.as_deref())
    };
    shards_with_owner(false).find(|shard| shards_with_owner(true).all(|served| served != *shard))
}

fn with_advice(reason: String) -> String {
    match ADVICE.iter().find(|(part, _)| reason.contains(part)) {
        Some((_, advice)) => format!("{reason}; {advice}"),
        None => reason,
    }
}

/// Polls the cluster's status forever, and prints the progress of the shard change to standard
/// error whenever the progress differs from the last line printed.
async fn report_progress(client: &AdminClient, node: &Endpoint) -> ! {
    let mut last_line = String::new();
    loop {
        sleep(PROGRESS_POLL_INTERVAL).await;
        let Ok(status) = client.status(node).await else {
            continue;
        };
        // `settled` means that no reshard is in progress, so the change has either not begun or
        // just finished.
        let line = if status.settled {
            "waiting for all replicas in the view to respond".to_owned()
        } else {
            CopyProgress::of(&status).to_string()
        };
        if line != last_line {
            eprint_line(&line);
            last_line = line;
        }
    }
}
