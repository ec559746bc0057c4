//! Reads the usage of a cluster in parts.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;
use crate::core::usage::{UsageReport, UsageTally};

impl AdminClient {
    /// Tallies the keys with `prefix`, and calls `progress` with their number after each part. The
    /// client's timeout does not apply.
    pub(crate) async fn usage(
        &self,
        node: &Endpoint,
        prefix: &str,
        mut progress: impl FnMut(u64),
    ) -> Result<UsageTally, AdminError> {
        let client = self.without_timeout();
        let prefix = utf8_percent_encode(prefix, NON_ALPHANUMERIC);
        let mut tally = UsageTally::default();
        for part in 1..=UsageReport::PARTS {
            let report: UsageReport = client
                .get_json(node, &format!("/usage?prefix={prefix}&part={part}"))
                .await?;
            tally.merge(report.into());
            progress(tally.total.keys);
        }
        Ok(tally)
    }
}
