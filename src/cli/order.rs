//! The dialogue of `causet promote`, `take-over` and `resume`: a warning, a confirmation, and one
//! request.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::terminal::{confirm, eprint_line};
use crate::tools::admin::{AdminClient, AdminError, Endpoint, OrderOutcome, with_hint};

/// An operator's order to a Redis site, which can make the site repeat a job or a lock.
pub(super) trait Order {
    /// The node's response if it has obeyed.
    type Done;

    /// Returns what the operator risks.
    fn warning(&self, node: &Endpoint) -> String;

    fn question(&self, node: &Endpoint) -> String;

    async fn send(
        &self,
        client: &AdminClient,
        node: &Endpoint,
    ) -> Result<OrderOutcome<Self::Done>, AdminError>;

    /// Returns the line that the command prints.
    fn describe(&self, done: Self::Done) -> String;
}

#[derive(Debug, clap::Args)]
pub(super) struct OrderArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) fn run(order: &impl Order, args: &OrderArgs, variables: &Variables) -> ExitCode {
    if !args.yes && !io::stdin().is_terminal() {
        return fail(USAGE_ERROR, &confirm::NO_TERMINAL);
    }
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let node = &target.node;
    eprint_line(&order.warning(node));
    if !args.yes && !confirm::ask(&order.question(node)) {
        return fail(FAILED, &"nothing was done");
    }
    match block_on(async { order.send(&target.client(), node).await }) {
        Ok(OrderOutcome::Done(done)) => succeed(&format!("{}\n", order.describe(done))),
        Ok(OrderOutcome::Refused { detail }) => {
            fail(FAILED, &format!("{node} has refused: {detail}"))
        }
        Err(error) => fail(FAILED, &with_hint(&error)),
    }
}
