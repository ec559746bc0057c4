//! Sends the patch clients' requests, and has the oracle judge them at the end of a run.

use std::cell::RefCell;
use std::rc::Rc;

use causet::core::id::Key;
use causet::core::metadata::Metadata;
use causet::core::metadata::waiver::WriterCaps;
use causet::core::request::ClientRefusal;
use causet::core::store::{KeyOrder, ListQuery, Selection};
use causet::core::wire::forward::WriteConcern;
use causet::service::{Batch, NodeHandle, RequestContext, Router, ServiceError, availability};

use super::super::clients::value_in;
use super::super::ledger::RecordedWrite;
use super::super::patches::{self, Excuses, PatchClients, Sent, Verdict, is_patch_key, patch_key};
use super::super::plan::{PATCH_KEYS, PATCH_PREFIX, PatchAction, PlannedPatchRequest};
use super::requests::{ClientConnection, waiver_for};
use super::{Claim, Run};

impl Run {
    pub(super) fn request_patch(&mut self, planned: PlannedPatchRequest) {
        let exchange = Exchange {
            connection: self.connection(planned.node),
            clients: self.patch_clients.clone(),
            planned,
        };
        self.requests.push(actix_rt::spawn(exchange.run()));
    }

    /// Reads each key at every node with the metadata of all responses, and runs the oracle.
    pub(super) async fn judge_patches(&mut self, writes: &[RecordedWrite]) {
        if self.plan.patch_requests.is_empty() {
            return;
        }
        let clients = self.patch_clients.clone();
        let mut newest = Metadata::default();
        clients.borrow().issued().for_each(|it| newest.merge(it));
        for key in (0..PATCH_KEYS).map(patch_key) {
            let clock_ms = self.cluster.slowest_clock_ms();
            let mut reads = Vec::new();
            for node in 0..self.cluster.addresses.len() {
                if let Some(response) = self.read(node, key.as_str(), &newest).await {
                    let json = value_in(&response).map(str::to_owned);
                    reads.push((node, json, response.metadata.read_token));
                }
            }
            let history = &mut clients.borrow_mut().history;
            history.add_final_reads(&key, &reads, self.now_ms(), clock_ms);
        }
        let history = &mut clients.borrow_mut().history;
        for (index, watcher) in self.watchers.iter().enumerate() {
            history.add_sightings(index, &watcher.sightings(is_patch_key));
        }
        let verdict = patches::judge(history, writes, self.excuses(writes));
        self.accept(verdict);
    }

    /// Returns a function that gives the excuses of each of the run's `writes`.
    pub(super) fn excuses(&self, writes: &[RecordedWrite]) -> impl Fn(&RecordedWrite) -> Excuses {
        let has_merged = |node: &NodeHandle| node.metrics().merges.get() > 0;
        let may_be_late = self.cluster.processes().any(has_merged)
            || writes.iter().any(|it| !self.separations(it).is_empty());
        move |write| Excuses {
            is_lost: self.losses.lost().contains(&write.id),
            may_be_reverted: write.may_be_reverted,
            separations: self.separations(write),
            was_over_budget: self.reach.was_over_budget(&write.id),
            may_be_late,
            collected_ends_ms: self.ledger.collected_ends_ms(&write.key),
        }
    }

    /// Adds the result of an oracle to that of the run.
    pub(super) fn accept(&mut self, verdict: Verdict) {
        self.violations.extend(verdict.violations);
        let counts = verdict.counts.into_iter();
        (self.events).extend(counts.map(|(name, count)| (name.to_owned(), count)));
    }
}

/// One request of a patch client, and its response.
struct Exchange {
    connection: ClientConnection,
    clients: Rc<RefCell<PatchClients>>,
    planned: PlannedPatchRequest,
}

impl Exchange {
    async fn run(self) -> Option<Claim> {
        let sent = (self.clients.borrow_mut()).send(&self.planned, self.connection.now_ms());
        match &self.planned.action {
            PatchAction::Get(key) => return self.access_key(sent, patch_key(*key)).await,
            PatchAction::Write(write) => return self.access_key(sent, patch_key(write.key)).await,
            PatchAction::Batch(_, is_ordered) => self.write_many(sent, *is_ordered).await,
            PatchAction::Snapshot(keys) => {
                let keys: Vec<Key> = keys.iter().copied().map(patch_key).collect();
                (self.read_many(sent, Selection::of_keys(&keys, usize::MAX))).await;
            }
            PatchAction::List => {
                let query = ListQuery {
                    prefix: PATCH_PREFIX.to_owned(),
                    after: String::new(),
                    limit: PATCH_KEYS as usize,
                    values: true,
                };
                (self.read_many(sent, Selection::Page(query, KeyOrder::Ascending))).await;
            }
        }
        None
    }

    /// Obtains and records the waiver of the request.
    async fn context(&self, router: &Router, sent: &mut Sent) -> RequestContext {
        let prefers_available = self.planned.prefers_available;
        let waiver = waiver_for(prefers_available, router, sent.metadata()).await;
        self.clients.borrow_mut().waive(sent, &waiver);
        RequestContext {
            skipped: WriterCaps::new(),
            metadata: sent.metadata().clone(),
            wait_ms: self.planned.wait_s.map(|seconds| seconds * 1_000),
            waiver: prefers_available.then_some(waiver),
        }
    }

    async fn access_key(&self, mut sent: Sent, key: Key) -> Option<Claim> {
        let sent_ms = self.connection.now_ms();
        let request = self.clients.borrow().kvs_request(&sent, key.clone());
        let execute = async |router: &Router| {
            let map = router.handle().topology().map.clone();
            let waiver = self.context(router, &mut sent).await.waiver;
            let served = availability::kvs(router, request, waiver.unwrap_or_default()).await;
            (map, served.map(|it| it.response))
        };
        let (map, result) = self.connection.call(execute).await?;
        let now_ms = self.connection.now_ms();
        (self.clients.borrow_mut()).record_response(&sent, &key, &result, now_ms);
        matches!(
            result,
            Err(ServiceError::Refused(
                ClientRefusal::StoreFull | ClientRefusal::Evicting
            ))
        )
        .then_some(Claim::StoreFull { key, map, sent_ms })
    }

    async fn write_many(&self, mut sent: Sent, is_ordered: bool) {
        let batch = Batch {
            writes: self.clients.borrow().writes(&sent),
            is_ordered,
            write_concern: WriteConcern::LOCAL,
        };
        let write = async |router: &Router| {
            let context = self.context(router, &mut sent).await;
            ((), router.write_batch(&batch, context).await)
        };
        if let Some(((), served)) = self.connection.call(write).await {
            let result = served.map(|it| it.response);
            let now_ms = self.connection.now_ms();
            (self.clients.borrow_mut()).record_batch(&sent, result, now_ms);
        }
    }

    async fn read_many(&self, mut sent: Sent, selection: Selection) {
        let read = async |router: &Router| {
            let context = self.context(router, &mut sent).await;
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
