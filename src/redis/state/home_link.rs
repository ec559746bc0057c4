//! The connection from a delegated group back to its home, which keeps the claims and reaches the
//! subscribers.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::core::wire::relay::{Callback, RelayId, decode_head, encode_head};
use crate::service::site::RelayChannel;

#[derive(Debug)]
pub(crate) struct HomeLink {
    pub(crate) channel: Arc<RelayChannel>,
    pub(crate) delegation: RelayId,
}

impl HomeLink {
    /// Sends a callback to the home. Returns `None` if the home has gone, or has abandoned the
    /// delegation.
    pub(crate) async fn call<R: DeserializeOwned>(&self, callback: &Callback) -> Option<R> {
        let response = self
            .channel
            .call_back(self.delegation, encode_head(callback, 0).into())
            .await
            .ok()?;
        Some(decode_head(&response.bytes)?.0)
    }
}
