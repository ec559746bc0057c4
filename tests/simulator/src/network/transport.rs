//! The transport that connects one node process to the simulated network.

use std::io;

use bytes::Bytes;
use causet::core::id::Address;
use causet::transport::{Call, CallError, CallTimeout, LinkStream, PeerTransport};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::time::Instant;

use super::Network;
use super::call::Exchange;

#[derive(Debug, Clone)]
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

    async fn hang_if_stopped(&self) {
        if self.has_stopped() {
            std::future::pending::<()>().await;
        }
    }
}

impl PeerTransport for SimTransport {
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        timeout: CallTimeout,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        if self.has_stopped() {
            return std::future::pending().boxed_local();
        }
        let exchange = Exchange {
            network: self.network.clone(),
            from: self.own_address,
            to,
            call,
            body,
            connected_to: self.network.node(to),
        };
        exchange.run(timeout).boxed_local()
    }

    fn connect(&self, to: Address) -> LocalBoxFuture<'static, io::Result<Box<dyn LinkStream>>> {
        let transport = self.clone();
        let from = self.own_address;
        async move {
            transport.hang_if_stopped().await;
            let listener = transport.network.handshake(from, to).await?;
            transport.hang_if_stopped().await;
            let stream = transport.network.connect(from, to, listener);
            Ok(Box::new(stream) as Box<dyn LinkStream>)
        }
        .boxed_local()
    }

    fn last_response_bytes(&self, from: Address) -> Option<Instant> {
        let state = self.network.0.borrow();
        state.response_bytes.get(&(from, self.own_address)).copied()
    }

    fn is_causet_node(&self, _: Address) -> LocalBoxFuture<'static, bool> {
        Box::pin(std::future::ready(true))
    }

    fn disconnect(&self, _: Address) {}
}
