//! `causet status`: one screen about a whole cluster, and by the exit code whether it is well.
//!
//! One replica says who belongs to the cluster. Each of them is then asked itself, at the address by which its peers reach it. Where that is of no
//! use here, as with containers behind published ports, the first one's word has to do.

mod found;
mod look;
mod metrics;
mod reach;
mod refusals;
mod show;
mod verdict;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::sleep;

use self::look::look;
use super::node::NodeArgs;
use super::output::{Colours, print, try_print};
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};

/// Between two looks.
const WATCHED_EVERY: Duration = Duration::from_secs(2);
/// Cursor home, and all below it cleared.
const ANEW: &str = "\x1b[H\x1b[J";

/// Say how a cluster is: who is up, who lags behind, who is waited for
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Look again every 2 s, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Print it as JSON, in one line
    #[arg(long)]
    json: bool,
}

const AFTER: &str = "\
The first line says whether all is well, and if not, what to do next. A line that starts with \"warning:\" does not change that. DELETES are those that are kept for replicas that may lack them; STORE is what keys and values take, MEMORY all that the process does.

Exit codes: 0 all is well, 1 it is not, or nobody answers, 2 bad arguments.";

/// 0 if all is well.
pub(super) fn run(args: &StatusArgs, variables: &Variables) -> ExitCode {
    let colours = Colours::of_stdout(variables);
    wait_for(async {
        loop {
            let node = match args.node.chosen(variables).await {
                Ok(node) => node,
                Err(reason) => return fail(MISUSED, &reason),
            };
            let found = look(&node).await;
            let text = match &found {
                Ok(found) if args.json => format!("{}\n", show::as_json(found)),
                Ok(found) => show::as_text(found, colours),
                Err(reason) if args.watch => format!("not well: {reason}\n"),
                Err(reason) => return fail(FAILED, reason),
            };
            if !args.watch {
                print(&text);
                let well = found.is_ok_and(|found| found.problems.is_empty());
                return ExitCode::from(if well { 0 } else { FAILED });
            }
            let begin = if io::stdout().is_terminal() { ANEW } else { "" };
            if try_print(&format!("{begin}{text}")).is_err() {
                return ExitCode::from(FAILED);
            }
            sleep(WATCHED_EVERY).await;
        }
    })
}
