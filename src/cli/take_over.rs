//! `causet take-over`: lets a surviving site (region) hand out a lost site's Redis jobs and global
//! locks.

use super::order::{Order, OrderArgs};
use crate::core::id::Zone;
use crate::tools::admin::{AdminClient, AdminError, Endpoint, OrderOutcome, TakenOver};

/// Let a surviving site hand out the jobs and global locks of a lost site.
///
/// While the site of a queue or of the global keys is out of reach, the other sites only read those
/// keys and add to them. After this command, the site of the selected node serves all their
/// commands. The take-over outlasts restarts. It ends when the lost site is back, or when the
/// settings give that site no key any more.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct TakeOverArgs {
    /// The lost site
    #[arg(value_name = "SITE")]
    site: Zone,
    #[command(flatten)]
    pub(super) order: OrderArgs,
}

const AFTER_HELP: &str = "\
Example: east is lost, and a node of west listens on port 8092 of this machine:

  causet take-over east --node http://127.0.0.1:8092

A token needs the grant admin.

Exit codes: 0 the site is taken over, 1 failure or refusal, 2 bad arguments, or no terminal and \
no --yes.";

impl Order for TakeOverArgs {
    type Done = TakenOver;

    fn warning(&self, node: &Endpoint) -> String {
        let lost = &self.site;
        format!(
            "The site of {node} will hand out the jobs and global locks of {lost}. If {lost} is \
             only cut off and its workers still run, or if it had itself taken over, jobs run \
             twice, and a lock can have two holders."
        )
    }

    fn question(&self, _: &Endpoint) -> String {
        format!("Take over {}?", self.site)
    }

    async fn send(
        &self,
        client: &AdminClient,
        node: &Endpoint,
    ) -> Result<OrderOutcome<TakenOver>, AdminError> {
        client.take_over(node, &self.site).await
    }

    fn describe(&self, TakenOver { by }: TakenOver) -> String {
        let lost = &self.site;
        format!("{by} serves the queues of {lost} until {lost} is back")
    }
}
