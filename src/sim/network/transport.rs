//! The transport that connects one node process to the simulated network.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::Network;
use crate::core::id::Address;
use crate::transport::{Call, CallError, PeerTransport};

#[derive(Debug)]
pub(super) struct SimTransport {
    pub(super) own_address: Address,
    pub(super) generation: u64,
    pub(super) network: Network,
}

impl SimTransport {
    /// True if this transport's process has crashed or been replaced, so it must send nothing.
    fn has_stopped(&self) -> bool {
        let state = self.network.0.borrow();
        state.generations.get(&self.own_address) != Some(&self.generation)
            || !state.nodes.contains_key(&self.own_address)
    }
}

impl PeerTransport for SimTransport {
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        if self.has_stopped() {
            return std::future::pending().boxed_local();
        }
        let exchange = self.network.clone().call(self.own_address, to, call, body);
        async move {
            let result = tokio::time::timeout(timeout, exchange).await;
            result.unwrap_or(Err(CallError::TimedOut(timeout)))
        }
        .boxed_local()
    }

    fn datagram(&self, to: Address, bytes: Bytes) {
        if self.has_stopped() {
            return;
        }
        if self.network.roll_duplicate() {
            actix_rt::spawn(
                self.network
                    .clone()
                    .send(self.own_address, to, bytes.clone()),
            );
        }
        actix_rt::spawn(self.network.clone().send(self.own_address, to, bytes));
    }

    fn disconnect(&self, _: Address) {}
}
