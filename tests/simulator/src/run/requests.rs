//! Sends the clients' requests to their nodes, and records the responses.

use std::cell::RefCell;
use std::rc::Rc;

use causet::core::id::Address;
use causet::core::metadata::Metadata;
use causet::core::metadata::waiver::Waiver;
use causet::core::metadata::waiver::WriterCaps;
use causet::core::request::ClientRefusal;
use causet::core::store::Selection;
use causet::service::{RequestContext, Router, ServiceError, availability};
use tokio::time::Instant;

use super::super::clients::{Clients, written_id};
use super::super::clock::elapsed_ms;
use super::super::network::Network;
use super::super::plan::{Action, PlannedRequest};
use super::super::transcript::Observable;
use super::{Claim, Run};

impl Run {
    pub(super) fn connection(&self, node: usize) -> ClientConnection {
        ClientConnection {
            network: self.network.clone(),
            clients: self.clients.clone(),
            address: self.cluster.addresses[node],
            started: self.started,
        }
    }

    pub(super) fn request(&mut self, planned: PlannedRequest) {
        let connection = self.connection(planned.node);
        self.requests.push(actix_rt::spawn(async move {
            match planned.action {
                Action::List | Action::Snapshot => connection.read_many(&planned).await,
                Action::Batch => connection.write_many(&planned).await,
                _ => return connection.access_key(&planned).await,
            }
            None
        }));
    }
}

/// A client's connection to one node.
pub(super) struct ClientConnection {
    network: Network,
    clients: Rc<RefCell<Clients>>,
    address: Address,
    started: Instant,
}

impl ClientConnection {
    pub(super) fn now_ms(&self) -> u64 {
        elapsed_ms(self.started)
    }

    /// Returns `None` if the node is not running, or ends before it responds. Beside its response,
    /// `request` returns what the caller wants to know of the node's state.
    pub(super) async fn call<S, T: Observable>(
        &self,
        request: impl AsyncFnOnce(&Router) -> (S, T),
    ) -> Option<(S, T)> {
        let network = &self.network;
        let address = self.address;
        network.until_resumed(address).await;
        let (node, router) = network.node(address).zip(network.router(address))?;
        let (state, response) = tokio::select! {
            biased;
            result = request(&router) => result,
            () = network.until_ended(address, &node) => return None,
        };
        network.until_resumed(address).await;
        network.transcript().record(&response);
        Some((state, response))
    }

    async fn access_key(&self, planned: &PlannedRequest) -> Option<Claim> {
        let sent_ms = self.now_ms();
        let sent = self.clients.borrow_mut().send(planned, sent_ms);
        let execute = async |router: &Router| {
            let mut request = sent.request.clone();
            let replicas = planned.options.map(|it| it.replicas);
            request.write_concern = router.write_concern(replicas, None);
            let topology = router.handle().topology();
            let waiver = waiver_for(planned.prefers_available, router, &request.metadata).await;
            self.clients.borrow_mut().waive(&sent, &waiver);
            let served = availability::kvs(router, request, waiver.clone()).await;
            ((topology, waiver), served)
        };
        let ((topology, waiver), served) = self.call(execute).await?;
        let is_waived = served.as_ref().is_ok_and(|it| !it.missing.is_empty());
        let result = served.map(|served| served.response);
        let mut clients = self.clients.borrow_mut();
        clients.record_response(&sent, &result, self.now_ms());
        if is_waived && let Ok(response) = &result {
            clients.record_waived(&sent, response, &waiver);
        }
        match result {
            Ok(response) => Some(Claim::Replicated {
                replicas: response.replicas?,
                write: written_id(&response)?,
            }),
            Err(ServiceError::Refused(ClientRefusal::StoreFull | ClientRefusal::Evicting)) => {
                Some(Claim::StoreFull {
                    key: sent.request.operation.key()?.clone(),
                    map: topology.map.clone(),
                    sent_ms,
                })
            }
            Err(_) => None,
        }
    }

    async fn read_many(&self, planned: &PlannedRequest) {
        let sent = (self.clients.borrow()).send_read(planned, self.now_ms());
        let read = async |router: &Router| {
            let context = context_for(planned, router, &sent.metadata).await;
            let served = match &sent.selection {
                Selection::Keys { keys, .. } => router.snapshot(keys, &context).await,
                queries @ Selection::Queries(_) => router.answers(queries, &context).await,
                Selection::Page(query, order) => router.list(query, *order, &context).await,
            };
            (context.waiver.unwrap_or_default(), served)
        };
        if let Some((waiver, Ok(served))) = self.call(read).await {
            let now_ms = self.now_ms();
            self.clients
                .borrow_mut()
                .record_read(&sent, served.response, &waiver, now_ms);
        }
    }

    async fn write_many(&self, planned: &PlannedRequest) {
        let sent = (self.clients.borrow_mut()).send_batch(planned, self.now_ms());
        let write = async |router: &Router| {
            let context = context_for(planned, router, &sent.requests[0].request.metadata).await;
            for (request, waiver) in sent.requests.iter().zip(context.waiver.iter().cycle()) {
                self.clients.borrow_mut().waive(request, waiver);
            }
            ((), router.write_batch(&sent.batch, context).await)
        };
        if let Some(((), served)) = self.call(write).await {
            let result = served.map(|it| it.response);
            let now_ms = self.now_ms();
            self.clients
                .borrow_mut()
                .record_batch(&sent, result, now_ms);
        }
    }
}

async fn context_for(
    planned: &PlannedRequest,
    router: &Router,
    metadata: &Metadata,
) -> RequestContext {
    let waiver = waiver_for(planned.prefers_available, router, metadata).await;
    RequestContext {
        skipped: WriterCaps::new(),
        metadata: metadata.clone(),
        wait_ms: planned.wait_s.map(|seconds| seconds * 1_000),
        waiver: planned.prefers_available.then_some(waiver),
    }
}

/// A node that cannot answer the query cannot serve the request either, so that error is dropped.
pub(super) async fn waiver_for(
    prefers_available: bool,
    router: &Router,
    metadata: &Metadata,
) -> Waiver {
    if !prefers_available {
        return Waiver::default();
    }
    let waiver = availability::waiver(router.handle(), metadata).await;
    waiver.unwrap_or_default()
}
