//! `causet take-over`: lets a surviving site (region) hand out the jobs in a lost site's Redis
//! queues.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::id::Zone;
use crate::terminal::{confirm, eprint_line};
use crate::tools::admin::{TakeoverOutcome, with_hint};

/// Let a surviving site hand out the jobs of a lost site's queues.
///
/// While the site of a database with the role queue:SITE is out of reach, the other sites only read
/// it and add to it. After this command, the site of the selected node serves all its commands. The
/// take-over lasts until the lost site is within reach again, or until all nodes of the surviving
/// site are down at once.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct TakeOverArgs {
    /// The lost site, as --redis-db names it
    #[arg(value_name = "SITE")]
    site: Zone,
    #[command(flatten)]
    node: NodeArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

const AFTER_HELP: &str = "\
Example: east is lost, and a node of west listens on port 8092 of this machine:

  causet take-over east --node http://127.0.0.1:8092

A token needs the grant admin.

Exit codes: 0 the site is taken over, 1 failure or refusal, 2 bad arguments, or no terminal and \
no --yes.";

pub(super) fn run(args: &TakeOverArgs, variables: &Variables) -> ExitCode {
    if !args.yes && !io::stdin().is_terminal() {
        return fail(USAGE_ERROR, &confirm::NO_TERMINAL);
    }
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let lost = &args.site;
    let node = &target.node;
    eprint_line(&format!(
        "The site of {node} will hand out the jobs of {lost}. If {lost} is only cut off, and its \
         workers still run, each waiting job runs twice."
    ));
    if !args.yes && !confirm::ask(&format!("Take over {lost}?")) {
        return fail(FAILED, &"nothing was done");
    }
    match block_on(async { target.client().take_over(node, lost).await }) {
        Ok(TakeoverOutcome::Done { by }) => succeed(&format!(
            "{by} serves the queues of {lost} until {lost} is back\n"
        )),
        Ok(TakeoverOutcome::Refused { detail }) => {
            fail(FAILED, &format!("{node} has refused: {detail}"))
        }
        Err(error) => fail(FAILED, &with_hint(&error)),
    }
}
