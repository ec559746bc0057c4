//! Reads how many keys a cluster stores and how large they are.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

use super::endpoint::Endpoint;
use super::error::AdminError;
use super::{AdminClient, DEFAULT_TIMEOUT};
use crate::core::accounting::databases::REDIS_KEY_ROOT;
use crate::core::accounting::usage::{UsageReport, UsageTally};
use crate::core::redis::hot_keys::HotKeys;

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

    /// Returns the first `count` keys with `prefix`, or all if there are fewer.
    pub(crate) async fn first_keys(
        &self,
        node: &Endpoint,
        prefix: &str,
        count: usize,
    ) -> Result<Vec<String>, AdminError> {
        #[derive(Deserialize)]
        struct Page {
            keys: Vec<String>,
            after: Option<String>,
        }

        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let first = format!("/kvs?prefix={}&limit={}", encode(prefix), count.min(1_000));
        let mut path = Some(first.clone());
        let mut keys = Vec::new();
        while let Some(next) = path.filter(|_| keys.len() < count) {
            let page: Page = self.get_json(node, &next).await?;
            keys.extend(page.keys);
            path = page
                .after
                .map(|it| format!("{first}&after={}", encode(&it)));
        }
        keys.truncate(count);
        Ok(keys)
    }

    /// Returns the type and size of the Redis collection at `key`, or `None` for any other key.
    pub(crate) async fn collection_size(
        &self,
        node: &Endpoint,
        key: &str,
    ) -> Result<Option<CollectionSize>, AdminError> {
        if !key.starts_with(REDIS_KEY_ROOT) {
            return Ok(None);
        }
        let body = json!({ "keys": [key], "parts": [] }).to_string();
        let response = self.send_batch(node, "/batch/get", body, None).await;
        let response = response.map_err(|it| AdminError::at(node, it))?;
        match serde_json::from_str::<serde_json::Value>(&response.body) {
            Ok(read) if response.status == 200 => {
                Ok(CollectionSize::deserialize(&read["results"][0]["collection"]).ok())
            }
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Has the node count its Redis clients' commands for `ms` milliseconds, and returns the most
    /// used keys. Returns `None` if the node has no Redis port.
    pub(crate) async fn hot_keys(
        &self,
        node: &Endpoint,
        ms: u64,
    ) -> Result<Option<HotKeys>, AdminError> {
        let client = self.with_timeout(DEFAULT_TIMEOUT + Duration::from_millis(ms));
        let report: serde_json::Value = client
            .get_json(node, &format!("/redis?sample-ms={ms}"))
            .await?;
        Ok(HotKeys::deserialize(&report["redis"]["hot-keys"]).ok())
    }
}
