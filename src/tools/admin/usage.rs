//! Reads how many keys a cluster stores and how large they are.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;
use crate::core::accounting::databases::REDIS_KEY_ROOT;
use crate::core::accounting::usage::{UsageReport, UsageTally};

/// The type of a Redis collection, as the command TYPE names it, and the number of its fields or
/// members.
#[derive(Debug, Deserialize)]
pub(crate) struct CollectionSize {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) parts: u64,
}

impl AdminClient {
    /// Sums up the usage of the keys with `prefix`, in several requests. After each request,
    /// `progress` is called with the number of keys counted so far. The client's timeout does not
    /// apply.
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

    /// Returns the type and size of the Redis collection at `key`. Returns `None` for any other
    /// key, or if the request fails.
    pub(crate) async fn collection_size(
        &self,
        node: &Endpoint,
        key: &str,
    ) -> Option<CollectionSize> {
        if !key.starts_with(REDIS_KEY_ROOT) {
            return None;
        }
        let body = json!({ "keys": [key], "parts": [] }).to_string();
        let response = self.send_batch(node, "/batch/get", body, None).await.ok()?;
        let read: serde_json::Value = serde_json::from_str(&response.body).ok()?;
        CollectionSize::deserialize(&read["results"][0]["collection"]).ok()
    }
}
