//! The final checks of a run, made after the cluster has converged.

use std::collections::{BTreeMap, BTreeSet};

use causet::checker::{self, Absence, FinalState, Held, History};
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::metadata::Metadata;
use causet::core::sharding::placement::Slot;
use causet::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse, LossReport};
use causet::service::NodeHandle;

use super::super::clients::{key_name, returned_value};
use super::super::ledger::{RecordedWrite, may_have_cells};
use super::super::losses::Damage;
use super::super::patches::is_patch_key;
use super::super::plan::{Durability, PATCH_PREFIX, STRING_PREFIX};
use super::super::propagation;
use super::{Run, RunReport};
use crate::expiry::ExpiryJudge;
use crate::patches::TimeBounds;
use crate::strings::is_string_key;

/// The final checks resend the metadata of at most this many earlier responses.
const METADATA_SAMPLES: usize = 100;

impl Run {
    pub(super) async fn judge(mut self) -> RunReport {
        self.check_copies().await;
        let final_reads_ms = self.now_ms();
        let final_states = self.final_states().await;
        let writes = self.ledger.writes().to_vec();
        let changes = [writes.clone(), self.judge_late_evictions(&writes)].concat();
        let mut plain = changes.clone();
        plain.retain(|it| !may_have_cells(&it.key));
        let mut excused = self.undone(&plain, &final_states);
        self.count_excuses(&writes, &excused);
        excused.extend(self.losses.lost());
        excused.extend(
            changes
                .iter()
                .filter(|it| it.may_be_reverted)
                .map(|it| it.id),
        );
        self.judge_disks(&writes);
        self.judge_losses(&changes, &final_states, &excused);
        self.judge_patches(&changes).await;
        self.judge_strings(&changes).await;
        self.judge_digests(&writes);
        self.judge_loss_reports(&writes).await;
        self.judge_map();
        self.judge_evictions(&writes).await;
        let of_propagation = propagation::judge(&self.cluster).await;
        self.violations.extend(of_propagation);
        // Readers may have missed these writes, although they had to survive.
        let separated = writes.iter().filter(|it| !self.separations(it).is_empty());
        excused.extend(separated.map(|it| it.id));
        let mut history = self.clients.borrow_mut().history(&plain, &excused);
        history.final_states = final_states;
        self.judge_expiry(&mut history, &plain, &excused, final_reads_ms);
        self.violations.extend(self.clients.borrow().violations());
        let report = checker::check_with_snapshots(&history, self.clients.borrow().snapshots());
        for violation in &report.violations {
            self.violation(violation.kind.name(), violation.to_string());
        }
        RunReport {
            counts: self.counts(),
            network: self.network.stats(),
            events: self.network.history(),
            transcript: self.network.transcript().digest(),
            simulated_ms: self.now_ms(),
            violations: self.violations,
        }
    }

    /// Checks that no value expired too early, and takes the reads that a wrong clock excuses out
    /// of `history`. The final reads began at `final_reads_ms`.
    fn judge_expiry(
        &mut self,
        history: &mut History,
        writes: &[RecordedWrite],
        excused: &BTreeSet<WriteId>,
        final_reads_ms: u64,
    ) {
        let clients = self.clients.clone();
        let clients = clients.borrow();
        let judge = ExpiryJudge {
            writes,
            reads: &self.ledger.reads(),
            excused,
            acknowledged: clients.acknowledged(),
            stamps: clients.stamps(),
            highest_offset_ms: TimeBounds::of(&self.plan).highest_ms(),
            majority_offset_ms: self.clocks.majority_offset_ms(),
        };
        let (violation, mut count) = judge.judge(history);
        self.violations.extend(violation);
        let stamp = clients.newest().timestamp;
        let may_return = |put| judge.may_return(put, stamp, final_reads_ms..=self.now_ms());
        // `judge_losses` has already compared these values with all later writes.
        for held in (history.final_states.iter_mut()).flat_map(|it| it.held.values_mut()) {
            if matches!(held, Held::Value(value) if judge.put_of(value).is_some_and(may_return)) {
                *held = Held::Absent(Absence::Unnamed);
                count += 1;
            }
        }
        if count > 0 {
            (self.events).insert("values read with an ignored stamp".to_owned(), count);
        }
    }

    /// Returns the keys of the plan, and those that its batches and patch clients have written.
    pub(super) fn key_names(&self) -> BTreeSet<String> {
        let planned = self.plan.operations.iter().map(|it| key_name(it.event.key));
        let mut keys: BTreeSet<String> = planned.collect();
        keys.extend((self.ledger.writes().iter()).map(|it| it.key.as_str().to_owned()));
        keys
    }

    /// Reads every plain key at every node with the merged latest metadata of all clients.
    async fn final_states(&mut self) -> Vec<FinalState> {
        let mut keys = self.key_names();
        keys.retain(|it| !it.starts_with(PATCH_PREFIX) && !it.starts_with(STRING_PREFIX));
        let newest = self.clients.borrow().newest();
        let mut states = Vec::new();
        for node in 0..self.cluster.addresses.len() {
            let mut held = BTreeMap::new();
            for key in keys.iter().cloned() {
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
    pub(super) async fn read(
        &mut self,
        node: usize,
        key: &str,
        metadata: &Metadata,
    ) -> Option<KvsResponse> {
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

    /// Checks that the replicas' digests matched whenever they compared their data, except in a
    /// shard with a value that wrong clocks may have removed early.
    fn judge_digests(&mut self, writes: &[RecordedWrite]) {
        let processes = self.cluster.processes();
        let reporters = processes.filter(|it| it.metrics().digest_mismatches.get() > 0);
        let unexcused = reporters.map(NodeHandle::topology).find(|topology| {
            let mut early = writes
                .iter()
                .filter(|it| self.clocks.may_have_expired_early(it));
            !early
                .any(|it| self.plan.changes_map() || topology.owns(topology.map.shard_of(&it.key)))
        });
        if let Some(address) = unexcused.map(|it| it.own_address) {
            let text = format!("{address} and a peer had the same clocks and different values");
            self.violation("digests differed", text);
        }
    }

    /// Checks that an acknowledged write was lost only if a disk that had it was taken away, or
    /// lost power before the periodic sync.
    fn judge_disks(&mut self, writes: &[RecordedWrite]) {
        let excuses: &[Damage] = match self.plan.cluster.disks {
            Some(Durability::Always) => &[Damage::Disk],
            Some(Durability::Interval | Durability::Background) => {
                &[Damage::Disk, Damage::UnsyncedLog]
            }
            None => return,
        };
        let lost = writes.iter().find(|write| {
            self.losses.lost().contains(&write.id)
                && self.is_acknowledged(write)
                && !excuses
                    .iter()
                    .any(|it| self.losses.has_suffered(&write.id, *it))
        });
        if let Some(write) = lost {
            let text = format!("{write:?} is in no node's memory and on no disk");
            self.violation("durable write lost", text);
        }
    }

    fn is_acknowledged(&self, write: &RecordedWrite) -> bool {
        if write.is_eviction {
            return false;
        }
        if is_string_key(&write.key) {
            return self.string_clients.borrow().is_acknowledged(write);
        }
        if is_patch_key(&write.key) {
            return self.patch_clients.borrow().is_acknowledged(write);
        }
        self.clients.borrow().is_acknowledged(&write.id)
    }

    /// Checks that the final state of each write's key stems from that write or a later one.
    fn judge_losses(
        &mut self,
        writes: &[RecordedWrite],
        states: &[FinalState],
        excused: &BTreeSet<WriteId>,
    ) {
        for (key, held) in states.iter().take(1).flat_map(|state| &state.held) {
            let of_key = || writes.iter().filter(|it| it.key.as_str() == key);
            let sources = of_key().filter(|it| match held {
                Held::Value(value) => it.value.as_ref() == Some(value),
                Held::Absent(_) => it.is_removal() && !self.losses.lost().contains(&it.id),
            });
            let current = sources.map(|it| it.id).max();
            if let Some(write) =
                of_key().find(|it| Some(it.id) > current && !excused.contains(&it.id))
            {
                return self
                    .violation("lost write", format!("{key} has {held}, despite {write:?}"));
            }
        }
    }

    /// Sends reads with metadata from earlier responses, and checks the `"lost"` field of each new
    /// response. The field must name a lost write that the metadata depends on.
    async fn judge_loss_reports(&mut self, writes: &[RecordedWrite]) {
        let issued: BTreeMap<String, Metadata> = self
            .clients
            .borrow()
            .issued()
            .map(|metadata| (metadata.to_json(), metadata.clone()))
            .collect();
        let stride = issued.len().div_ceil(METADATA_SAMPLES).max(1);
        let samples = issued
            .iter()
            .step_by(stride)
            .zip(writes.iter().rev().cycle());
        for (n, ((json, metadata), any)) in samples.enumerate() {
            let lost = writes.iter().find(|it| {
                metadata.deps.clock.get(&it.id.writer) == it.id.timestamp
                    && self.losses.lost().contains(&it.id)
            });
            let target = lost.unwrap_or(any);
            let node = n % self.cluster.addresses.len();
            let Some(response) = self.read(node, target.key.as_str(), metadata).await else {
                return;
            };
            let report = &response.lost;
            if let Some(write) = lost.filter(|it| !names(report, &it.id)) {
                let text = format!("{write:?} is lost, but {json} got {report:?}");
                return self.violation("loss not reported", text);
            }
            if let Some(write) = self.falsely_reported(writes, report, target.slot) {
                let text = format!(
                    "{json} got {report:?} for {:?}, but no fault took {write}",
                    target.key
                );
                return self.violation("false loss report", text);
            }
        }
    }

    /// Returns a write in the loss report for `slot` that no fault has taken from that slot.
    fn falsely_reported(
        &mut self,
        writes: &[RecordedWrite],
        report: &LossReport,
        slot: Slot,
    ) -> Option<WriteId> {
        for (index, RecordedWrite { id, .. }) in writes.iter().enumerate() {
            if names(report, id) && !self.losses.lost().contains(id) {
                if !self.losses.is_coverage_lost(index, id, slot) {
                    return Some(*id);
                }
                self.count("surviving writes reported as lost");
            }
        }
        None
    }

    /// Checks that a replacement has not changed the owners of any shard.
    fn judge_map(&mut self) {
        if let Some(layout) = &self.plan.cluster.shards
            && self.plan.cluster.outages.replaced_node.is_some()
            && !self.plan.changes_map()
        {
            let first: Vec<Vec<usize>> = (0..layout.count)
                .map(|it| layout.members(it).collect())
                .collect();
            let last = self.cluster.shards();
            if first != last {
                self.violation("map changed unasked", format!("{first:?} became {last:?}"));
            }
        }
    }

    /// Counts the writes that each excuse applies to, so that a test can require its scenario.
    fn count_excuses(&mut self, writes: &[RecordedWrite], undone: &BTreeSet<WriteId>) {
        for write in writes {
            let causes: BTreeSet<_> = self.separations(write).iter().map(|it| it.cause).collect();
            let is_lost = self.losses.lost().contains(&write.id);
            let events = [
                ("writes whose last copy was destroyed", is_lost),
                ("writes that returned", !is_lost && !causes.is_empty()),
                (
                    "writes that a returning write may have undone",
                    undone.contains(&write.id),
                ),
                ("backdated writes", self.backdating(write).next().is_some()),
                (
                    "deletes over the budget",
                    self.reach.was_over_budget(&write.id),
                ),
                ("unanswered writes", !self.is_acknowledged(write)),
                (
                    "writes after the last fault",
                    write.at_ms > self.plan.faults_end_ms,
                ),
            ];
            for (event, occurred) in events {
                *self.events.entry(event.to_owned()).or_default() += u64::from(occurred);
            }
            for cause in causes {
                self.count(&format!("writes out of reach: {cause:?}"));
            }
        }
    }

    fn counts(&self) -> BTreeMap<String, u64> {
        let mut counts = self.events.clone();
        self.cluster.add_counters(&mut counts);
        let clients = self.clients.borrow();
        let mut record = |name: &str, value: u64| counts.insert(name.to_owned(), value);
        record("operations", clients.operations().len() as u64);
        record("stranded writes", self.losses.stranded_count());
        for (name, value) in (clients.counts().iter()).chain(self.patch_clients.borrow().counts()) {
            record(name, *value);
        }
        for (name, value) in self.watchers.iter().flat_map(|watcher| watcher.counts()) {
            *counts.entry(name.to_owned()).or_default() += value;
        }
        counts
    }
}

fn names(report: &LossReport, write: &WriteId) -> bool {
    let range = report.writes.get(&write.writer);
    range.is_some_and(|(after, upto)| *after < write.timestamp && write.timestamp <= *upto)
}
