//! Finds the shards for which the cluster reports lost data.

use std::collections::BTreeSet;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;

impl AdminClient {
    /// Only a node that has outlived a loss knows of it, so an empty set proves nothing.
    pub(crate) async fn shards_with_losses(
        &self,
        node: &Endpoint,
    ) -> Result<BTreeSet<String>, AdminError> {
        let mut ages_s = self.gauges(node).await?.data_loss_ages_s;
        // If the node's own shard was lost, the other shards are the only witnesses.
        if self.status(node).await?.shard_count > 1
            && let Ok(responses) = self.without_timeout().reports(node).await
        {
            for report in responses.reports() {
                ages_s.extend(report.gauges.data_loss_ages_s.clone());
            }
        }
        Ok(ages_s.into_keys().collect())
    }
}
