//! `causet status`: a one-screen summary of a cluster. The exit code tells whether it is healthy.
//!
//! [`gather`] gets the members' reports, [`crate::status`] judges them, and [`render`] formats the
//! result.

mod gather;
mod render;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::sleep;

use self::render::LinkDetail;
use super::node_args::{NodeArgs, warn_of_exposure};
use super::output::{Colours, print};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::status::diagnosis::Diagnosis;
use crate::status::json::as_json;
use crate::status::snapshot::ClusterSnapshot;
use crate::terminal::escape;
use crate::time::{SystemClock, WallClock};
use crate::tools::admin::with_hint;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The ANSI sequence that moves the cursor to the top left and clears the screen.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// Show the health of a cluster: which replicas are up, down or behind
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Refresh every 2 s, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Print JSON, on one line
    #[arg(long)]
    json: bool,
    /// List every link with its state, round trip, replication lag and encryption; JSON always has them
    #[arg(long)]
    links: bool,
}

const AFTER_HELP: &str = "\
The first line says whether the cluster is well, and if not, what to do next. A line that starts \
with \"warning:\" or \"note:\" does not change that result. DELETES counts the tombstones kept for \
replicas that may have missed a delete. STORE is the size of the keys and values, and MEMORY is \
the resident memory of the process. MAX-RTT is the longest round trip from the replica to a peer, \
and MAX-LAG is the longest time for which a peer has lacked one of the replica's writes. ENCRYPTED \
counts the replica's links that the cluster secret encrypts. COPIED counts the slots (parts of \
the key space) of a replica that is still copying. A replica is away if the others have stopped \
waiting for it by themselves; it counts as down. For LEVEL, see causet level --help.

A token needs the grant monitor.

Exit codes: 0 well, 1 not well or no node responds, 2 bad arguments.";

pub(super) fn run(args: &StatusArgs, variables: &Variables) -> ExitCode {
    let colours = Colours::for_stdout(variables);
    let candidates = match args.node.candidates(variables) {
        Ok(candidates) => candidates,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    block_on(async {
        loop {
            let target = candidates.choose().await;
            let responses = gather::gather(&target.client(), &target.node).await;
            warn_of_exposure(&target.credentials);
            let (text, is_well) = match responses {
                Ok(responses) => {
                    let cluster = ClusterSnapshot::new(&responses, SystemClock.now_ms());
                    report(&cluster, args, colours)
                }
                Err(error) if args.watch => (
                    format!("not well: {}\n", escape::line(&with_hint(&error))),
                    false,
                ),
                Err(error) => return fail(FAILED, &with_hint(&error)),
            };
            if !args.watch {
                let code = if is_well { 0 } else { FAILED };
                return exit_after(print(&text), code.into());
            }
            let clear = if io::stdout().is_terminal() {
                CLEAR_SCREEN
            } else {
                ""
            };
            let printed = print(&format!("{clear}{text}"));
            if printed.is_err() {
                return exit_after(printed, FAILED.into());
            }
            sleep(WATCH_INTERVAL).await;
        }
    })
}

/// Returns the text to print, and a flag that is true if the cluster has no problems.
fn report(cluster: &ClusterSnapshot, args: &StatusArgs, colours: Colours) -> (String, bool) {
    let diagnosis = Diagnosis::of(cluster);
    let detail = if args.links {
        LinkDetail::All
    } else {
        LinkDetail::Unsteady
    };
    let text = if args.json {
        escape::json(&as_json(cluster, &diagnosis).to_string()) + "\n"
    } else {
        render::as_text(cluster, &diagnosis, detail, colours)
    };
    (text, diagnosis.is_well())
}
