//! `causet promote`: makes a node the Redis home of a site (region) that cannot elect one.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::terminal::{confirm, eprint_line};
use crate::tools::admin::{PromotionOutcome, with_hint};

/// Make a node the Redis home of a site that cannot elect one.
///
/// A site that has lost most of its nodes has no home, and its Redis commands fail. After this
/// command, the selected node runs them. Acknowledged writes that only the absent nodes have are
/// missing until those nodes return. The command is refused while the selected node, or any node
/// that it reaches, hears a home of the site.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct PromoteArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

const AFTER_HELP: &str = "\
Example: two of three nodes are lost, and the last one listens on port 8092 of this machine:

  causet promote --node http://127.0.0.1:8092

A token needs the grant admin.

Exit codes: 0 the node is the home, 1 failure or refusal, 2 bad arguments, or no terminal and no \
--yes.";

pub(super) fn run(args: &PromoteArgs, variables: &Variables) -> ExitCode {
    if !args.yes && !io::stdin().is_terminal() {
        return fail(USAGE_ERROR, &confirm::NO_TERMINAL);
    }
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let node = &target.node;
    eprint_line(&format!(
        "{node} will run the Redis commands of its site. Acknowledged writes may be missing until \
         the site's other nodes return. If those are only cut off, the site has two homes, and a \
         lock can have two holders."
    ));
    if !args.yes && !confirm::ask(&format!("Promote {node}?")) {
        return fail(FAILED, &"nothing was done");
    }
    match block_on(async { target.client().promote(node).await }) {
        Ok(PromotionOutcome::Done { site, home }) => {
            succeed(&format!("{home} is the home of {site}\n"))
        }
        Ok(PromotionOutcome::Refused { detail }) => {
            fail(FAILED, &format!("{node} has refused: {detail}"))
        }
        Err(error) => fail(FAILED, &with_hint(&error)),
    }
}
