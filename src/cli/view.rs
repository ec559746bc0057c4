//! `causet view`: who is in the view, and how to change that.

use std::process::ExitCode;

use serde::Deserialize;

use super::ask::{self, ask_or_advise, shown};
use super::node::NodeArgs;
use super::output::print;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};
use crate::core::id::Address;
use crate::verify::Node;

/// Print the replicas that are believed up, or add or remove one
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER)]
pub(super) struct ViewArgs {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    node: NodeArgs,
    /// Print what the replica answers
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Change {
    /// Take a replica into all views
    Add {
        /// By which the others reach it
        #[arg(value_name = "HOST:PORT")]
        address: Address,
    },
    /// Take a replica out of all views, though it runs; the others go on waiting for it (see causet forget)
    Remove {
        /// As the view names it
        #[arg(value_name = "HOST:PORT")]
        address: Address,
    },
}

const AFTER: &str = "\
Examples:

  causet view
  causet view add 10.10.0.5:8090 --node http://127.0.0.1:8082

A replica that starts is in all views by itself, and one that is down leaves them: add one only to take it back after a removal, or where it was told of no other.

Exit codes: 0 done, 1 not, 2 bad arguments.";

/// 0 once it is printed or done.
pub(super) fn run(args: &ViewArgs, variables: &Variables) -> ExitCode {
    let node = match wait_for(args.node.chosen(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(MISUSED, &reason),
    };
    let asked = async {
        match args.change {
            None => read(&node, args.json).await,
            Some(Change::Add { address }) => change(&node, "PUT", address, args.json).await,
            Some(Change::Remove { address }) => change(&node, "DELETE", address, args.json).await,
        }
    };
    match wait_for(asked) {
        Ok(text) => {
            print(&text);
            ExitCode::SUCCESS
        }
        Err(reason) => fail(FAILED, &reason),
    }
}

async fn read(node: &Node, json: bool) -> Result<String, String> {
    #[derive(Deserialize)]
    struct View {
        view: Vec<Address>,
    }
    let View { view } = ask::read(node, "/view").await?;
    let view: Vec<_> = view.iter().map(ToString::to_string).collect();
    if json {
        return Ok(format!("{}\n", serde_json::json!({"view": view})));
    }
    Ok(format!("{}\n", view.join("\n")))
}

async fn change(node: &Node, method: &str, address: Address, json: bool) -> Result<String, String> {
    #[derive(Deserialize)]
    struct Done {
        result: String,
    }
    let body = format!(r#"{{"socket-address":"{address}"}}"#);
    let answer = ask_or_advise(node, (method, "/view"), &body).await?;
    let done = serde_json::from_str::<Done>(&answer.body);
    let said = match (done, answer.status) {
        (Ok(_), 200 | 201) if json => return Ok(format!("{}\n", answer.body)),
        (Ok(Done { result }), 201) if result == "added" => {
            "is added; if nobody answers there, it leaves the view again after 10 s"
        }
        (Ok(Done { result }), 200) if result == "already present" => "was in the view already",
        (Ok(Done { result }), 200) if result == "deleted" => {
            "is removed, and still waited for; if it is gone for good, say causet forget"
        }
        (_, 404) => {
            return Err(format!(
                "{address} is not in the view of {node}: causet view shows who is, and causet forget ends the wait for one that is down"
            ));
        }
        _ => return Err(format!("nothing was changed: {}", shown(&answer))),
    };
    Ok(format!("{address} {said}\n"))
}
