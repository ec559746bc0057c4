//! `causet shards`: lists the shards, with their replicas and key counts.

use std::process::ExitCode;

use serde_json::json;

use super::node_args::NodeArgs;
use super::output::{Colours, Table, Tone, print};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::core::id::Address;
use crate::terminal::escape;
use crate::tools::admin::{AdminError, Target, with_hint};

/// Print the shards, with their replicas and key counts
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ShardsArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
Only replicas that are up are listed. An unsharded cluster has one shard, s0, on all replicas.

A token needs the grant monitor.

Exit codes: 0 success, 1 no node responds or a key count is unknown, 2 bad arguments.";

/// One row of the output.
struct Shard {
    id: String,
    /// The number of keys, or `None` if no replica of the shard responded.
    keys: Option<u64>,
    members: Vec<Address>,
}

pub(super) fn run(args: &ShardsArgs, variables: &Variables) -> ExitCode {
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let shards = match block_on(read_all(&target)) {
        Ok(shards) => shards,
        Err(error) => return fail(FAILED, &with_hint(&error)),
    };
    let printed = print(&if args.json {
        as_json(&shards)
    } else {
        as_table(&shards).text(Colours::for_stdout(variables))
    });
    let uncounted = shards.iter().find(|shard| shard.keys.is_none());
    let code = uncounted.map_or(ExitCode::SUCCESS, |Shard { id, .. }| {
        let reason = format!("no replica of {id} responds; see causet status");
        fail(FAILED, &reason)
    });
    exit_after(printed, code)
}

async fn read_all(target: &Target) -> Result<Vec<Shard>, AdminError> {
    let client = target.client();
    let node = &target.node;
    let mut shards = Vec::new();
    for id in client.shard_ids(node).await? {
        let members = client.shard_members(node, &id).await?;
        let keys = match client.key_count(node, &id).await {
            Err(error @ AdminError::Denied { .. }) => return Err(error),
            keys => keys.ok(),
        };
        shards.push(Shard { id, keys, members });
    }
    Ok(shards)
}

fn as_json(shards: &[Shard]) -> String {
    let shard = |shard: &Shard| {
        let members: Vec<_> = shard.members.iter().map(ToString::to_string).collect();
        json!({"id": shard.id, "keys": shard.keys, "members": members})
    };
    let shards: Vec<_> = shards.iter().map(shard).collect();
    format!("{}\n", escape::json(&json!({"shards": shards}).to_string()))
}

fn as_table(shards: &[Shard]) -> Table {
    let mut table = Table::new(&["SHARD", "KEYS", "REPLICAS"]);
    for Shard { id, keys, members } in shards {
        let members: Vec<_> = members.iter().map(ToString::to_string).collect();
        let (keys, tone) = match keys {
            Some(keys) => (keys.to_string(), Tone::Plain),
            None => ("unknown".to_owned(), Tone::Bad),
        };
        table.row(vec![
            (id.clone(), Tone::Plain),
            (keys, tone),
            (members.join("  "), Tone::Plain),
        ]);
    }
    table
}
