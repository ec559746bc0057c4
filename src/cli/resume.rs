//! `causet resume`: ends a restarted site's wait for the other sites (regions).

use super::order::{Order, OrderArgs};
use crate::prose::and_list;
use crate::tools::admin::{AdminClient, AdminError, Endpoint, OrderOutcome, Resumed};

/// Let a restarted site hand out its jobs and global locks without the other sites.
///
/// A site that has been down hands out no job and no global lock until it has heard each other
/// site, because one of those may have taken it over. This command ends that wait in the site of
/// the selected node. Use it if the other sites are lost, and had not taken over.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    pub(super) order: OrderArgs,
}

const AFTER_HELP: &str = "\
Example: west is lost, and a node of the restarted east listens on port 8090 of this machine:

  causet resume --node http://127.0.0.1:8090

A token needs the grant admin.

Exit codes: 0 the site does not wait, 1 failure or refusal, 2 bad arguments, or no terminal and no \
--yes.";

impl Order for ResumeArgs {
    type Done = Resumed;

    fn warning(&self, node: &Endpoint) -> String {
        format!(
            "The site of {node} will hand out jobs and global locks from its own data. If another \
             site has taken it over, jobs run twice, and a lock can have two holders."
        )
    }

    fn question(&self, _: &Endpoint) -> String {
        "Resume?".to_owned()
    }

    async fn send(
        &self,
        client: &AdminClient,
        node: &Endpoint,
    ) -> Result<OrderOutcome<Resumed>, AdminError> {
        client.resume(node).await
    }

    fn describe(&self, Resumed { site, without }: Resumed) -> String {
        if without.is_empty() {
            format!("{site} waits for no other site")
        } else {
            format!("{site} no longer waits for {}", and_list(&without))
        }
    }
}
