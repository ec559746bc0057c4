//! Sends the clients' requests to their nodes, and records the responses.

use std::cell::RefCell;
use std::rc::Rc;

use tokio::time::Instant;

use super::super::clients::{Clients, written_id};
use super::super::clock::elapsed_ms;
use super::super::network::Network;
use super::super::plan::{Action, PlannedRequest};
use super::{Claim, Run};
use crate::core::id::Address;
use crate::service::{Router, ServiceError};

impl Run {
    pub(super) fn request(&mut self, planned: PlannedRequest) {
        let connection = Connection {
            network: self.network.clone(),
            clients: self.clients.clone(),
            address: self.cluster.addresses[planned.node],
            started: self.started,
        };
        self.requests.push(actix_rt::spawn(async move {
            if planned.action == Action::List {
                connection.list(&planned).await;
                return None;
            }
            connection.access_key(&planned).await
        }));
    }
}

/// A client's connection to one node.
struct Connection {
    network: Network,
    clients: Rc<RefCell<Clients>>,
    address: Address,
    started: Instant,
}

impl Connection {
    /// Returns `None` if the node is not running, or ends before it responds.
    async fn call<T>(&self, request: impl AsyncFnOnce(&Router) -> T) -> Option<T> {
        let (network, address) = (&self.network, self.address);
        network.until_resumed(address).await;
        let (node, router) = network.node(address).zip(network.router(address))?;
        let response = tokio::select! {
            biased;
            response = request(&router) => response,
            () = network.until_ended(address, &node) => return None,
        };
        network.until_resumed(address).await;
        Some(response)
    }

    async fn access_key(&self, planned: &PlannedRequest) -> Option<Claim> {
        let sent_ms = elapsed_ms(self.started);
        let sent = self.clients.borrow_mut().send(planned, sent_ms);
        let execute = async |router: &Router| {
            let mut request = sent.request.clone();
            let replicas = planned.options.map(|it| it.replicas);
            request.write_concern = router.write_concern(replicas, None);
            (router.handle().topology(), router.kvs(request).await)
        };
        let (topology, result) = self.call(execute).await?;
        let now_ms = elapsed_ms(self.started);
        (self.clients.borrow_mut()).record_response(&sent, &result, now_ms);
        match result {
            Ok(response) => Some(Claim::Replicated {
                replicas: response.replicas?,
                write: written_id(&response)?,
            }),
            Err(ServiceError::StoreFull) => Some(Claim::StoreFull {
                key: sent.request.operation.key()?.clone(),
                map: topology.map.clone(),
                sent_ms,
            }),
            Err(_) => None,
        }
    }

    async fn list(&self, planned: &PlannedRequest) {
        let sent = (self.clients.borrow()).send_list(planned, elapsed_ms(self.started));
        let wait_ms = planned.wait_s.map(|seconds| seconds * 1_000);
        let list = async |router: &Router| router.list(&sent.query, &sent.metadata, wait_ms).await;
        if let Some(Ok(page)) = self.call(list).await {
            (self.clients.borrow_mut()).record_page(&sent, page, elapsed_ms(self.started));
        }
    }
}
