//! The final checks of a run, made after the cluster has converged.

use std::collections::{BTreeMap, BTreeSet};

use super::super::clients::{AcknowledgedWrite, key_name, reports_lost, returned_value};
use super::super::plan::{Durability, Fault, Timed};
use super::super::propagation;
use super::super::samples::{counter_name, parse_samples};
use super::{Run, RunReport};
use crate::checker::{self, Absence, Action, FinalState, Held, History, OperationId, Outcome};
use crate::core::causality::metadata::Metadata;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::placement::slot_of_str;
use crate::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse};

/// The final checks resend the metadata of at most this many earlier responses.
const METADATA_SAMPLES: usize = 100;

/// The checks assume that an acknowledged write reaches all connected replicas within this many
/// milliseconds.
const PROPAGATION_MS: u64 = 1_000;

impl Run {
    pub(super) async fn judge(mut self) -> RunReport {
        {
            let clients = self.clients.borrow();
            self.losses
                .record_late_responses(clients.operations(), clients.acknowledged());
        }
        self.check_copies().await;
        let final_states = self.final_states().await;
        let of_responses: Vec<_> = self.clients.borrow().violations().collect();
        self.violations.extend(of_responses);
        let current = self.current_versions(&final_states);
        self.judge_disks();
        let out_of_reach = self.out_of_reach();
        let undone = self.undone(&out_of_reach, &final_states);
        self.judge_losses(&current, &undone);
        self.judge_digests();
        self.judge_loss_reports(&current).await;
        let of_propagation = propagation::judge(&self.cluster).await;
        self.violations.extend(of_propagation);
        let history = History {
            forgiven: out_of_reach.union(&undone).copied().collect(),
            operations: self.clients.borrow().operations().to_vec(),
            final_states,
        };
        let report = checker::check(&history);
        for violation in &report.violations {
            self.violation(violation.kind.name(), violation.to_string());
        }
        RunReport {
            counts: self.counts(undone.len()),
            network: self.network.stats(),
            events: self.network.history(),
            simulated_ms: self.now_ms(),
            violations: self.violations,
        }
    }

    /// Reads every key at every node with the merged latest metadata of all clients.
    async fn final_states(&mut self) -> Vec<FinalState> {
        let keys: BTreeSet<u32> = self.plan.operations.iter().map(|o| o.event.key).collect();
        let newest = self.clients.borrow().newest();
        let mut states = Vec::new();
        for node in 0..self.cluster.addresses.len() {
            let mut held = BTreeMap::new();
            for key in keys.iter().map(|key| key_name(*key)) {
                if let Some(response) = self.read(node, &key, &newest).await {
                    let value = returned_value(&response);
                    let value = value.map_or(Held::Absent(Absence::Unnamed), Held::Value);
                    held.insert(key, value);
                }
            }
            let replica = format!("n{node}");
            states.push(FinalState { replica, held });
        }
        states
    }

    /// Reads a key at a node. A refusal is a violation, because a converged cluster must satisfy
    /// any metadata that it has ever returned.
    async fn read(&mut self, node: usize, key: &str, metadata: &Metadata) -> Option<KvsResponse> {
        let router = self.network.router(self.cluster.addresses[node])?;
        let get = KvsOperation::Get {
            key: Key::new(key)?,
        };
        match router.kvs(KvsRequest::new(get, metadata.clone())).await {
            Ok(response) => Some(response),
            Err(error) => {
                let json = metadata.to_json();
                let text = format!("n{node} responded {error:?} to a read of {key} with {json}");
                self.violation("unsatisfiable metadata", text);
                None
            }
        }
    }

    /// Maps each key to the write ID of its final value at the first node. A key maps to `None` if
    /// it is absent or if no client learned the ID.
    fn current_versions(&self, states: &[FinalState]) -> BTreeMap<String, Option<WriteId>> {
        let clients = self.clients.borrow();
        let written = clients
            .operations()
            .iter()
            .filter_map(|it| match &it.action {
                Action::Put { value } => Some((value.as_str(), it.id)),
                _ => None,
            });
        let written: BTreeMap<&str, OperationId> = written.collect();
        let id_of = |held: &Held| match held {
            Held::Value(value) => {
                let write = clients.acknowledged().get(written.get(value.as_str())?);
                Some(write.map(|write| write.id))
            }
            Held::Absent(_) => Some(None),
        };
        let held = states.first().into_iter().flat_map(|state| &state.held);
        held.filter_map(|(key, held)| Some((key.clone(), id_of(held)?)))
            .collect()
    }

    /// True if this write has disappeared. Either its key ends with an older value, or the key ends
    /// absent although no operation can have removed the value.
    fn is_gone(
        &self,
        (id, write): (&OperationId, &AcknowledgedWrite),
        current: &BTreeMap<String, Option<WriteId>>,
    ) -> bool {
        let key = write.key.as_str();
        match current.get(key) {
            Some(Some(version)) => *version < write.id,
            Some(None) => {
                let clients = self.clients.borrow();
                let deletes = |o: &&checker::Operation| o.key == key && o.action == Action::Delete;
                let own = &clients.operations()[usize::try_from(id.0).unwrap_or(0)];
                let overlaps = |o: &checker::Operation| {
                    let propagated_ms = own
                        .end_ms
                        .map_or(u64::MAX, |end_ms| end_ms + PROPAGATION_MS);
                    o.start_ms <= propagated_ms && o.end_ms >= Some(own.start_ms)
                };
                let may_follow = |o: &checker::Operation| match o.outcome {
                    // A DELETE that reported "absent" may have written a tombstone just after
                    // another one.
                    Outcome::Absent(_) => overlaps(o),
                    Outcome::Acknowledged { .. } => clients
                        .acknowledged()
                        .get(&o.id)
                        .is_none_or(|it| it.id >= write.id),
                    _ => o.outcome == Outcome::Unknown,
                };
                // A write without a response may have replaced this one and then been lost.
                let written = |o: &checker::Operation| {
                    o.key == key && o.outcome == Outcome::Unknown && o.action != Action::Get
                };
                let operations = clients.operations();
                !operations.iter().filter(deletes).any(may_follow)
                    && !operations.iter().any(written)
            }
            None => false,
        }
    }

    /// Checks that the replicas' digests always matched when they compared their data. A run is
    /// exempt if wrong clocks may have made some replicas remove values early.
    fn judge_digests(&mut self) {
        let counts = self.counts(0);
        let happened = |prefix: &str| {
            let mut counts = counts.iter();
            counts.any(|(name, count)| name.starts_with(prefix) && *count > 0)
        };
        let is_excused = (self.clocks).may_have_expired_early(happened("members_forgotten"));
        if happened("digest_mismatches") && !is_excused {
            let text = "two replicas had the same clocks and different values".to_owned();
            self.violation("digests differed", text);
        }
    }

    /// Checks that no acknowledged write was lost, in plans whose disks and sync mode guarantee
    /// durability.
    fn judge_disks(&mut self) {
        let is_power_cut = |fault: &Timed<Fault>| matches!(fault.event, Fault::PowerCut(_));
        let is_durable = match self.plan.cluster.disks {
            Some(Durability::Always) => true,
            Some(Durability::Interval) => !self.plan.faults.iter().any(is_power_cut),
            None => false,
        };
        let lost = self.losses.lost().first().copied();
        if let Some(id) = lost.filter(|_| is_durable && !self.plan.discards_disks()) {
            let text = format!("{id} is in no node's memory and on no disk");
            self.violation("durable write lost", text);
        }
    }

    /// Checks that no acknowledged write has disappeared: its key must hold that write or a later
    /// one. Skips writes whose last copy a fault destroyed. Also skips `undone`, the writes that
    /// were reverted because an older write came back.
    fn judge_losses(
        &mut self,
        current: &BTreeMap<String, Option<WriteId>>,
        undone: &BTreeSet<OperationId>,
    ) {
        let clients = self.clients.clone();
        for (id, write) in clients.borrow().acknowledged() {
            let is_excused = self.losses.lost().contains(id) || undone.contains(id);
            if !is_excused && self.is_gone((id, write), current) {
                let (key, write_id) = (write.key.as_str(), write.id);
                let text = format!(
                    "{id} was acknowledged as {write_id}, and {key} has {:?}",
                    current[key]
                );
                return self.violation("lost write", text);
            }
        }
    }

    /// Sends reads with metadata from earlier responses, and checks the `"lost"` field of each new
    /// response. The field must be present if the metadata depends on a lost write. If the run lost
    /// nothing, the field must name no acknowledged write.
    async fn judge_loss_reports(&mut self, current: &BTreeMap<String, Option<WriteId>>) {
        let clients = self.clients.clone();
        let issued: BTreeMap<String, Metadata> = clients
            .borrow()
            .issued()
            .map(|metadata| (metadata.to_json(), metadata.clone()))
            .collect();
        let stride = issued.len().div_ceil(METADATA_SAMPLES).max(1);
        let acknowledged = clients.borrow().acknowledged().clone();
        let map = self
            .cluster
            .handle(0)
            .map(|handle| handle.topology().map.clone());
        let map = map.unwrap_or_else(ShardMap::unsharded);
        for (n, metadata) in issued.values().step_by(stride).enumerate() {
            let clock = &metadata.deps.clock;
            let is_lost_dependency = |it: &&(&OperationId, &AcknowledgedWrite)| {
                let id = it.1.id;
                self.losses.lost().contains(it.0)
                    && clock.get(&id.writer) == id.timestamp
                    && self.is_gone(**it, current)
            };
            let lost = acknowledged.iter().find(|it| is_lost_dependency(&it));
            let key = lost.map_or_else(|| key_name(0), |(_, write)| write.key.as_str().to_owned());
            let node = n % self.cluster.addresses.len();
            let Some(response) = self.read(node, &key, metadata).await else {
                return;
            };
            let (json, reported) = (metadata.to_json(), &response.lost);
            if let Some((id, write)) = lost.filter(|_| response.lost.is_empty()) {
                let text = format!("{id} {} is lost, but {json} got {reported:?}", write.id);
                return self.violation("loss not reported", text);
            }
            // A loss report concerns only the writer's writes in the shard of the key that was
            // read.
            let shard = |key: &str| Key::new(key).map(|key| map.shard_of(&key));
            let is_false_report = |it: &(&OperationId, &AcknowledgedWrite)| {
                let same_shard = shard(it.1.key.as_str()) == shard(&key);
                reports_lost(&response, &it.1.id)
                    && same_shard
                    && !self.losses.lost().contains(it.0)
            };
            // After a real loss, an empty replica cannot know which other writes are gone.
            let is_false_report = |it: &(&OperationId, &AcknowledgedWrite)| {
                self.losses.nothing_lost()
                    && is_false_report(it)
                    && !self.losses.is_coverage_lost(&it.1.id, slot_of_str(&key))
            };
            if let Some((id, write)) = acknowledged.iter().find(is_false_report) {
                let text = format!("{json} got {reported:?}, but {id} {} is not lost", write.id);
                return self.violation("false loss report", text);
            }
        }
    }

    fn counts(&self, undone: usize) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for text in self.cluster.metrics() {
            for (name, value) in parse_samples(&text) {
                if let Some(name) = counter_name(name) {
                    *counts.entry(name).or_default() += value;
                }
            }
        }
        let clients = self.clients.borrow();
        let mut record = |name: &str, value: u64| counts.insert(name.to_owned(), value);
        record("operations", clients.operations().len() as u64);
        record(
            "writes whose last copy was destroyed",
            self.losses.lost().len() as u64,
        );
        let returned = self.losses.missing().difference(self.losses.lost());
        record("writes that returned", returned.count() as u64);
        record(
            "writes that a returning write may have undone",
            undone as u64,
        );
        for (name, value) in clients
            .counts()
            .iter()
            .chain(self.map_changes.borrow().iter())
        {
            record(name, *value);
        }
        for (name, value) in self.watchers.iter().flat_map(|watcher| watcher.counts()) {
            *counts.entry(name.to_owned()).or_default() += value;
        }
        counts
    }
}
