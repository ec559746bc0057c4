//! `causet reshard` and `causet add-member`: who keeps which keys.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::sleep;

use super::ask::{ADVICE, ANSWER_WITHIN, Standing, ask, parsed, read, shown};
use super::node::NodeArgs;
use super::output::{count, print};
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, probe, wait_for};
use crate::core::id::Address;
use crate::verify::Node;

/// Between two looks at how far it is.
const LOOKED_EVERY: Duration = Duration::from_millis(500);

/// Deal the keys and the replicas of the view to another number of shards
///
/// Clients go on meanwhile. Every shard needs two replicas in the view. Who is not in the view keeps no shard afterwards: look at `causet view`
/// first. Says who still copies keys, and ends when all have what they keep.
#[derive(Debug, clap::Args)]
#[command(after_long_help = RESHARD_AFTER)]
pub(super) struct ReshardArgs {
    /// How many shards there are to be; the present number shares the replicas out evenly again
    #[arg(value_name = "SHARDS", value_parser = clap::value_parser!(u32).range(1..))]
    shards: u32,
    #[command(flatten)]
    node: NodeArgs,
    /// Print what the replica answers
    #[arg(long)]
    json: bool,
}

const RESHARD_AFTER: &str = "\
Example:

  causet reshard 3 --node http://127.0.0.1:8082

Ctrl-C ends this command, not what it has begun.

Exit codes: 0 done, 1 not, or nobody knows, 2 bad arguments.";

/// Have one more replica of the view keep a shard
#[derive(Debug, clap::Args)]
#[command(after_long_help = ADD_AFTER)]
pub(super) struct AddMemberArgs {
    /// Such as s0
    #[arg(value_name = "SHARD", value_parser = parse_shard)]
    shard: String,
    /// The replica, as the view names it
    #[arg(value_name = "HOST:PORT")]
    address: Address,
    #[command(flatten)]
    node: NodeArgs,
    /// Print what the replica answers
    #[arg(long)]
    json: bool,
}

const ADD_AFTER: &str = "\
Example:

  causet add-member s1 10.10.0.5:8090

Exit codes: 0 it is a member, 1 it is not, or nobody knows, 2 bad arguments.";

fn parse_shard(text: &str) -> Result<String, &'static str> {
    let digits = text.strip_prefix('s').unwrap_or_default();
    let is_one = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_one
        .then(|| text.to_owned())
        .ok_or("expected the ID of a shard, such as s0; causet shards has them")
}

/// 0 once all have what they keep.
pub(super) fn run(args: &ReshardArgs, variables: &Variables) -> ExitCode {
    let body = format!(r#"{{"shard-count":{}}}"#, args.shards);
    let shards = count(args.shards.into(), "shard");
    let done = Done {
        path: "/shard/reshard".to_owned(),
        body,
        text: format!("resharded: {shards}, and all replicas have what they keep"),
    };
    change(&args.node, variables, &done, args.json)
}

/// 0 once it keeps the shard.
pub(super) fn run_add(args: &AddMemberArgs, variables: &Variables) -> ExitCode {
    let AddMemberArgs { shard, address, .. } = args;
    let done = Done {
        path: format!("/shard/add-member/{shard}"),
        body: format!(r#"{{"socket-address":"{address}"}}"#),
        text: format!("{address} keeps {shard}"),
    };
    change(&args.node, variables, &done, args.json)
}

/// What is to be done, and what to say then.
struct Done {
    path: String,
    body: String,
    text: String,
}

fn change(node: &NodeArgs, variables: &Variables, what: &Done, json: bool) -> ExitCode {
    let node = match wait_for(node.chosen(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(MISUSED, &reason),
    };
    match wait_for(put(&node, what)) {
        Ok(answer) if json => print(&format!("{answer}\n")),
        Ok(_) => print(&format!("{}\n", what.text)),
        Err(reason) => return fail(FAILED, &reason),
    }
    ExitCode::SUCCESS
}

/// Waits for as long as it takes, and tells how far it is.
async fn put(node: &Node, what: &Done) -> Result<String, String> {
    // Else nobody would know whether it takes long or is not there.
    let standing: Standing = read(node, "/shard/status").await?;
    if let Some(shard) = standing.shard_down() {
        return Err(format!(
            "no replica of {shard} is up, so its keys cannot be copied; start one, or go on without its keys by causet forget for each"
        ));
    }
    let to = node.to_string();
    let asked = probe::ask(&to, ("PUT", &what.path), &what.body);
    let answer = tokio::select! {
        biased;
        answer = asked => answer,
        never = tell_progress(node) => match never {},
    };
    let lost = |error| {
        format!("{node} has broken off: {error}; it may go on, as causet shards shows, or {ADVICE}")
    };
    let answer = answer.map_err(lost)?;
    if answer.status == 200 {
        return Ok(answer.body);
    }
    let reason = shown(&answer);
    Err(match next(&reason) {
        Some(next) => format!("{reason}; {next}"),
        None => reason,
    })
}

/// What to do about a refusal.
fn next(reason: &str) -> Option<&'static str> {
    const NEXT: [(&str, &str); 5] = [
        (
            "Not enough nodes",
            "each shard needs two in the view, which causet view shows",
        ),
        (
            "View has no such replica",
            "causet view shows who is there, causet view add ADDRESS adds one",
        ),
        (
            "No such shard",
            "causet shards shows which there are, causet reshard changes that",
        ),
        (
            "Node is in another shard",
            "causet reshard with the present number of shards shares the replicas out evenly",
        ),
        (
            "Another reshard",
            "causet shards shows how many there are now",
        ),
    ];
    let found = NEXT.iter().find(|(part, _)| reason.contains(part));
    found.map(|(_, next)| *next)
}

/// Says on standard error who is not ready yet, whenever that changes.
async fn tell_progress(node: &Node) -> std::convert::Infallible {
    let mut told = String::new();
    loop {
        sleep(LOOKED_EVERY).await;
        let answer = ask(node, ("GET", "/shard/status"), "", ANSWER_WITHIN).await;
        let Some(standing) = answer.ok().and_then(|it| parsed::<Standing>(&it)) else {
            continue;
        };
        let text = standing.progress();
        if text != told {
            let _ = writeln!(io::stderr(), "{text}");
            told = text;
        }
    }
}
