//! The connection from a node that runs a delegated transaction or script back to the delegating
//! node (its home). The home locks the script's undeclared keys, and publishes the transaction's or
//! script's messages.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::core::wire::relay::{Callback, MessageKind, RelayId, decode_head, encode_head};
use crate::service::site::RelayChannel;

#[derive(Debug)]
pub(crate) struct HomeLink {
    pub(crate) channel: Arc<RelayChannel>,
    pub(crate) delegation: RelayId,
}

impl HomeLink {
    /// Sends a request to the node that has delegated the running commands, and returns that node's
    /// response. Returns `None` if that node has gone, or has abandoned the delegation.
    pub(crate) async fn call<R: DeserializeOwned>(&self, callback: &Callback) -> Option<R> {
        let kind = MessageKind::Callback(self.delegation);
        let response = (self.channel).request(kind, encode_head(callback, 0).into(), None);
        Some(decode_head(&response.await.ok()?.bytes)?.0)
    }
}
