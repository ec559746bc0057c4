//! Sends the string clients' requests, and has their oracle judge them at the end of a run.

use std::cell::RefCell;
use std::rc::Rc;

use causet::core::metadata::Metadata;
use causet::core::metadata::waiver::{Waiver, WriterCaps};
use causet::core::request::ClientRefusal;
use causet::core::store::{KeyOrder, ListQuery, Selection};
use causet::service::{RequestContext, Router, ServiceError, availability};

use super::requests::{ClientConnection, waiver_for};
use super::{Claim, Run};
use crate::ledger::RecordedWrite;
use crate::plan::{PlannedStringRequest, STRING_KEYS, STRING_PREFIX, StringCommand};
use crate::strings::{self, Sent, StringClients, is_string_key, string_key};

/// The number of keys in a snapshot.
const SNAPSHOT_KEYS: usize = 5;

impl Run {
    pub(super) fn request_string(&mut self, planned: PlannedStringRequest) {
        let exchange = StringExchange {
            connection: self.connection(planned.node),
            clients: self.string_clients.clone(),
        };
        self.requests.push(actix_rt::spawn(exchange.run(planned)));
    }

    /// Reads each key at every node with the metadata of all responses, and runs the oracle.
    pub(super) async fn judge_strings(&mut self, writes: &[RecordedWrite]) {
        if self.plan.string_requests.is_empty() {
            return;
        }
        let mut clients = self.string_clients.take();
        let mut newest = Metadata::default();
        clients.sessions.issued().for_each(|it| newest.merge(it));
        for key in (0..STRING_KEYS).map(string_key) {
            let clock_ms = self.cluster.slowest_clock_ms();
            let mut reads = Vec::new();
            for node in 0..self.cluster.addresses.len() {
                reads.extend(self.read(node, key.as_str(), &newest).await);
            }
            clients.add_final_reads(&key, &reads, self.now_ms(), clock_ms);
        }
        for (index, watcher) in self.watchers.iter().enumerate() {
            clients.add_sightings(index, &watcher.sightings(is_string_key));
        }
        let verdict = strings::judge(&clients, writes, self.excuses(writes));
        self.accept(verdict);
        self.string_clients.replace(clients);
    }
}

/// One request of a string client, and its response.
struct StringExchange {
    connection: ClientConnection,
    clients: Rc<RefCell<StringClients>>,
}

impl StringExchange {
    async fn run(self, planned: PlannedStringRequest) -> Option<Claim> {
        let sent = (self.clients.borrow_mut()).send(planned, self.connection.now_ms());
        let selection = match sent.planned.command {
            StringCommand::Snapshot => {
                let numbers = (sent.planned.key..STRING_KEYS).take(SNAPSHOT_KEYS);
                Selection::of_keys(&numbers.map(string_key).collect::<Vec<_>>(), usize::MAX)
            }
            StringCommand::List => {
                let query = ListQuery {
                    prefix: STRING_PREFIX.to_owned(),
                    after: String::new(),
                    limit: STRING_KEYS as usize,
                    values: true,
                };
                Selection::Page(query, KeyOrder::Ascending)
            }
            _ => return self.access_key(sent).await,
        };
        self.read_many(sent, selection).await;
        None
    }

    async fn access_key(&self, mut sent: Sent) -> Option<Claim> {
        let sent_ms = self.connection.now_ms();
        let execute = async |router: &Router| {
            let map = router.handle().topology().map.clone();
            let waiver = waive(router, &mut sent).await;
            let request = sent.kvs_request();
            if let Some(write) = request.operation.as_write() {
                self.clients.borrow_mut().record_write(&sent, write);
            }
            let served = Box::pin(availability::kvs(router, request, waiver)).await;
            (map, served.map(|it| it.response))
        };
        let (map, result) = self.connection.call(execute).await?;
        (self.clients.borrow_mut()).record_response(&sent, &result, self.connection.now_ms());
        let key = string_key(sent.planned.key);
        matches!(
            result,
            Err(ServiceError::Refused(
                ClientRefusal::StoreFull | ClientRefusal::Evicting
            ))
        )
        .then_some(Claim::StoreFull { key, map, sent_ms })
    }

    async fn read_many(&self, mut sent: Sent, selection: Selection) {
        let read = async |router: &Router| {
            let waiver = waive(router, &mut sent).await;
            let context = RequestContext {
                skipped: WriterCaps::new(),
                metadata: sent.session.metadata.clone(),
                wait_ms: None,
                waiver: sent.planned.prefers_available.then_some(waiver),
            };
            let served = match &selection {
                Selection::Keys { keys, .. } => router.snapshot(keys, &context).await,
                queries @ Selection::Queries(_) => router.answers(queries, &context).await,
                Selection::Page(query, order) => router.list(query, *order, &context).await,
            };
            ((), served)
        };
        if let Some(((), Ok(served))) = self.connection.call(read).await {
            let now_ms = self.connection.now_ms();
            (self.clients.borrow_mut()).record_read(&sent, &selection, served.response, now_ms);
        }
    }
}

/// Obtains and records the waiver of a request.
async fn waive(router: &Router, sent: &mut Sent) -> Waiver {
    let waiver = waiver_for(
        sent.planned.prefers_available,
        router,
        &sent.session.metadata,
    )
    .await;
    sent.is_waived = !waiver.missing.is_empty();
    waiver
}
