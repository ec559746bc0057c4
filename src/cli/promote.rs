//! `causet promote`: makes a node the Redis home of a site (region) that cannot elect one.

use super::order::{Order, OrderArgs};
use crate::tools::admin::{AdminClient, AdminError, Endpoint, OrderOutcome, Promoted};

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
    pub(super) order: OrderArgs,
}

const AFTER_HELP: &str = "\
Example: two of three nodes are lost, and the last one listens on port 8092 of this machine:

  causet promote --node http://127.0.0.1:8092

A token needs the grant admin.

Exit codes: 0 the node is the home, 1 failure or refusal, 2 bad arguments, or no terminal and no \
--yes.";

impl Order for PromoteArgs {
    type Done = Promoted;

    fn warning(&self, node: &Endpoint) -> String {
        format!(
            "{node} will run the Redis commands of its site. Acknowledged writes may be missing \
             until the site's other nodes return. If those are only cut off, the site has two \
             homes, and a lock can have two holders."
        )
    }

    fn question(&self, node: &Endpoint) -> String {
        format!("Promote {node}?")
    }

    async fn send(
        &self,
        client: &AdminClient,
        node: &Endpoint,
    ) -> Result<OrderOutcome<Promoted>, AdminError> {
        client.promote(node).await
    }

    fn describe(&self, Promoted { site, home }: Promoted) -> String {
        format!("{home} is the home of {site}")
    }
}
