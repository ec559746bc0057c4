//! Judges what came of a run, once all is as one.

use std::collections::{BTreeMap, BTreeSet};

use super::super::clients::{AcknowledgedWrite, ClientResponse, key_name};
use super::super::plan::{Durability, Fault, Timed};
use super::super::rest;
use super::super::samples::{counter_name, parse_samples};
use super::{Run, RunReport};
use crate::checker::{self, Absence, Action, FinalState, Held, History, OperationId, Outcome};
use crate::core::causality::metadata::Metadata;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::sharding::map::ShardMap;
use crate::core::wire::{KvsMethod, KvsRequest};

/// So many of all metadata that was handed out every node is asked with in the end.
const METADATA_SAMPLES: usize = 100;

/// Who has not heard of a write for so long after it was answered is cut off.
const PROPAGATION_MS: u64 = 1_000;
/// A clock that jumps by this much is beyond the allowed drift.
const WRONG_CLOCK_MS: i64 = 60_000;

impl Run {
    pub(super) async fn judge(mut self) -> RunReport {
        {
            let clients = self.clients.borrow();
            self.losses
                .record_late_responses(clients.operations(), clients.acknowledged());
        }
        self.check_copies().await;
        let final_states = self.final_states().await;
        let answers: Vec<_> = self.clients.borrow().violations().collect();
        self.violations.extend(answers);
        let winners = self.current_versions(&final_states);
        self.judge_disks();
        let out_of_reach = self.out_of_reach();
        let undone = self.undone(&out_of_reach, &final_states);
        self.judge_losses(&winners, &undone);
        self.judge_digests();
        self.judge_loss_reports(&winners).await;
        let at_rest = rest::judge(&self.cluster).await;
        self.violations.extend(at_rest);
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

    /// What every node answers to somebody who has seen all that all clients have.
    async fn final_states(&mut self) -> Vec<FinalState> {
        let keys: BTreeSet<u32> = self.plan.operations.iter().map(|o| o.event.key).collect();
        let newest = self.clients.borrow().newest();
        let mut states = Vec::new();
        for node in 0..self.cluster.addresses.len() {
            let mut held = BTreeMap::new();
            for key in keys.iter().map(|key| key_name(*key)) {
                if let Some(told) = self.read(node, &key, &newest).await {
                    let value = told.value().map(str::to_owned);
                    let value = value.map_or(Held::Absent(Absence::Unnamed), Held::Value);
                    held.insert(key, value);
                }
            }
            let replica = format!("n{node}");
            states.push(FinalState { replica, held });
        }
        states
    }

    /// Every node must answer now, whatever was ever handed out.
    async fn read(
        &mut self,
        node: usize,
        key: &str,
        metadata: &Metadata,
    ) -> Option<ClientResponse> {
        let forwarder = self.network.router(self.cluster.addresses[node])?;
        let json = metadata.to_json();
        let request = KvsRequest {
            method: KvsMethod::Get,
            key: Key::new(key)?,
            body: format!(r#"{{"causal-metadata":{json}}}"#).into(),
            metadata: Vec::new(),
            wait_ms: None,
            replicas: 1,
            replicas_wait_ms: 0,
        };
        let told = ClientResponse::read(&forwarder.kvs(request).await);
        match told {
            Ok(told) if told.status != 503 => Some(told),
            other => {
                let text = format!("n{node} answered {other:?} for {key} at rest, to {json}");
                self.violation("unmeetable metadata", text);
                None
            }
        }
    }

    /// By key the write that has won; none if the key is absent, or nobody knows the write's name.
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
        let name_of = |held: &Held| match held {
            Held::Value(value) => {
                let made = clients.acknowledged().get(written.get(value.as_str())?);
                Some(made.map(|made| made.id))
            }
            Held::Absent(_) => Some(None),
        };
        let held = states.first().into_iter().flat_map(|state| &state.held);
        held.filter_map(|(key, held)| Some((key.clone(), name_of(held)?)))
            .collect()
    }

    /// Whether a key has lost this write: it shows an earlier one, or is absent and nobody can have deleted it.
    fn is_gone(
        &self,
        (id, made): (&OperationId, &AcknowledgedWrite),
        winners: &BTreeMap<String, Option<WriteId>>,
    ) -> bool {
        let key = made.key.as_str();
        match winners.get(key) {
            Some(Some(winner)) => *winner < made.id,
            Some(None) => {
                let clients = self.clients.borrow();
                let deletes = |o: &&checker::Operation| o.key == key && o.action == Action::Delete;
                let own = &clients.operations()[usize::try_from(id.0).unwrap_or(0)];
                let meets = |o: &checker::Operation| {
                    let known_ms = own
                        .end_ms
                        .map_or(u64::MAX, |end_ms| end_ms + PROPAGATION_MS);
                    o.start_ms <= known_ms && o.end_ms >= Some(own.start_ms)
                };
                let may_follow = |o: &checker::Operation| match o.outcome {
                    // It may have deleted what another delete had deleted just before.
                    Outcome::Absent(_) => meets(o),
                    Outcome::Acknowledged { .. } => clients
                        .acknowledged()
                        .get(&o.id)
                        .is_none_or(|it| it.id >= made.id),
                    _ => o.outcome == Outcome::Unknown,
                };
                // A value that nobody was told of may have won, and been lost.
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

    /// The digest comparison is only a safety net: it must not find a difference. The exception is a
    /// fast clock that forgetting has made the majority: its node removes expiring values early.
    fn judge_digests(&mut self) {
        let counts = self.counts(0);
        let happened = |prefix: &str| {
            let mut counts = counts.iter();
            counts.any(|(name, count)| name.starts_with(prefix) && *count > 0)
        };
        let is_wrong = |fault: &Timed<Fault>| matches!(fault.event, Fault::ClockJump(_, by_ms) if by_ms.abs() >= WRONG_CLOCK_MS);
        let is_excused = happened("members_forgotten") && self.plan.faults.iter().any(is_wrong);
        if happened("digest_mismatches") && !is_excused {
            let text = "two replicas had the same clocks and different values".to_owned();
            self.violation("digests differed", text);
        }
    }

    /// What was acknowledged is never lost while the disk lives that has it.
    fn judge_disks(&mut self) {
        let is_cut = |fault: &Timed<Fault>| matches!(fault.event, Fault::PowerCut(_));
        let is_safe = match self.plan.cluster.disks {
            Some(Durability::Always) => true,
            Some(Durability::Interval) => !self.plan.faults.iter().any(is_cut),
            None => false,
        };
        let lost = self.losses.lost().first().copied();
        if let Some(id) = lost.filter(|_| is_safe && !self.plan.discards_disks()) {
            let text = format!("nobody has {id}, and no disk");
            self.violation("lost with its disk alive", text);
        }
    }

    /// Every acknowledged write is there, or a later one, unless a fault destroyed its last copy or
    /// it is among those that a returning write has `undone`.
    fn judge_losses(
        &mut self,
        winners: &BTreeMap<String, Option<WriteId>>,
        undone: &BTreeSet<OperationId>,
    ) {
        let clients = self.clients.clone();
        for (id, made) in clients.borrow().acknowledged() {
            let is_excused = self.losses.lost().contains(id) || undone.contains(id);
            if !is_excused && self.is_gone((id, made), winners) {
                let (key, name) = (made.key.as_str(), made.id);
                let text = format!(
                    "{id} was acknowledged as {name}, and {key} has {:?}",
                    winners[key]
                );
                return self.violation("lost write", text);
            }
        }
    }

    /// Whoever names a write that is lost is told that something is, and nobody is told so where nothing is.
    async fn judge_loss_reports(&mut self, winners: &BTreeMap<String, Option<WriteId>>) {
        let clients = self.clients.clone();
        let handed_out: BTreeMap<String, Metadata> = clients
            .borrow()
            .issued()
            .map(|metadata| (metadata.to_json(), metadata.clone()))
            .collect();
        let every = handed_out.len().div_ceil(METADATA_SAMPLES).max(1);
        let made = clients.borrow().acknowledged().clone();
        let map = self
            .cluster
            .handle(0)
            .map(|gateway| gateway.topology().map.clone());
        let map = map.unwrap_or_else(ShardMap::unsharded);
        for (n, metadata) in handed_out.values().step_by(every).enumerate() {
            let clock = &metadata.deps.clock;
            let names = |it: &&(&OperationId, &AcknowledgedWrite)| {
                let name = it.1.id;
                self.losses.lost().contains(it.0)
                    && clock.get(&name.writer) == name.timestamp
                    && self.is_gone(**it, winners)
            };
            let lost = made.iter().find(|it| names(&it));
            let key = lost.map_or_else(|| key_name(0), |(_, made)| made.key.as_str().to_owned());
            let node = n % self.cluster.addresses.len();
            let Some(told) = self.read(node, &key, metadata).await else {
                return;
            };
            let (json, told_of) = (metadata.to_json(), &told.lost);
            if let Some((id, made)) = lost.filter(|_| told.lost.is_empty()) {
                let text = format!("{id} {} is lost; {json} was told {told_of:?}", made.id);
                return self.violation("lost in silence", text);
            }
            // Of what its writer has written it says so for the keys of this shard.
            let shard = |key: &str| Key::new(key).map(|key| map.shard_of(&key));
            let is_false = |it: &(&OperationId, &AcknowledgedWrite)| {
                let concerns = shard(it.1.key.as_str()) == shard(&key);
                told.reports_lost(&it.1.id) && concerns && !self.losses.lost().contains(it.0)
            };
            // Who began with nothing where somebody had died cannot tell what else is gone.
            let is_false = |it: &(&OperationId, &AcknowledgedWrite)| {
                self.losses.nothing_lost() && is_false(it)
            };
            if let Some((id, made)) = made.iter().find(is_false) {
                let text = format!("{json} was told {told_of:?}, and {id} {} is there", made.id);
                return self.violation("false alarm", text);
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
        let mut note = |name: &str, value: u64| counts.insert(name.to_owned(), value);
        note("operations", clients.operations().len() as u64);
        note(
            "writes lost with all who had them",
            self.losses.lost().len() as u64,
        );
        let returned = self.losses.missing().difference(self.losses.lost());
        note("writes that returned", returned.count() as u64);
        note(
            "writes that a returning write may have undone",
            undone as u64,
        );
        for (name, value) in clients
            .counts()
            .iter()
            .chain(self.map_changes.borrow().iter())
        {
            note(name, *value);
        }
        counts
    }
}
