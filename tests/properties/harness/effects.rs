//! Passes events to a node's replica and gate, and performs their effects.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use causet::core::Millis;
use causet::core::gate::{ClientOutcome, GateEffect, GateEvent, NodeState, ReplyChannel};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Member;
use causet::core::replica::{Observation, ReplicaEffect, ReplicaEvent};
use causet::core::request::KeyOutcome;
use causet::core::sharding::map::MapId;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{DeleteRetention, GarbageBounds, StoreLimits};
use causet::core::wire::{DigestScope, RepairPage, RepairResponse, ServingStatus, WriteBatch};

use crate::harness::{Channel, Node, reply_of};
use crate::testing::{Format, NoReplies};

/// The budget of tombstones is small, so that a few deletes exhaust it while a member is away.
const STORE_LIMITS: StoreLimits = StoreLimits {
    bytes: 1 << 30,
    tombstones: 8,
};

/// The answers to one event, and the effects that it leaves to the test.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The answer to a client, unless it was refused.
    pub(crate) answer: Option<KeyOutcome>,
    pub(crate) push: Option<WriteBatch>,
    pub(crate) response: Option<RepairResponse>,
    /// The number of peers' writes that the store has got.
    pub(crate) stored: usize,
    /// The number of pushed writes that have entered the causal buffer.
    pub(crate) waiting: usize,
    pub(crate) has_applied_page: bool,
    pub(crate) collect_upto: Timestamp,
    pub(crate) delete_retention: DeleteRetention,
    pub(crate) digest: Option<(DigestScope, SlotSet)>,
    pub(crate) activate_map: Option<MapId>,
    pub(crate) lags_ms: BTreeMap<Member, Millis>,
}

impl Node {
    pub(crate) fn pass(&mut self, event: ReplicaEvent<NoReplies>) -> Outcome {
        let mut outcome = Outcome::default();
        self.run_replica(event, &mut outcome);
        outcome
    }

    pub(crate) fn pass_to_gate(&mut self, event: GateEvent<Channel>) -> Outcome {
        let mut outcome = Outcome::default();
        self.run_gate(event, &mut outcome);
        outcome
    }

    fn run_replica(&mut self, event: ReplicaEvent<NoReplies>, outcome: &mut Outcome) {
        let mut effects = VecDeque::new();
        self.replica.handle(event, &self.clocks, &mut effects);
        for effect in effects {
            self.perform(effect, outcome);
        }
    }

    fn perform(&mut self, effect: ReplicaEffect<NoReplies>, outcome: &mut Outcome) {
        match effect {
            ReplicaEffect::NotifyGate(notice, continuation) => {
                if let Some(event) = self.gate.event_for(notice) {
                    self.run_gate(event, outcome);
                }
                self.run_replica(ReplicaEvent::GateNotified(continuation), outcome);
            }
            ReplicaEffect::SendHeartbeat(heartbeat) => self.heartbeats.push(*heartbeat),
            ReplicaEffect::FetchRepair(peer, request) => self.repairs.push_back((peer, *request)),
            ReplicaEffect::RecordSpans(spans) => self.store.journal_mut().record_spans(spans),
            ReplicaEffect::AnswerRepair(response, ()) => outcome.response = Some(*response),
            ReplicaEffect::ReadPage {
                ranges,
                merge_mark,
                page_bytes,
                reply: (),
            } => {
                let limits = self.page_limits.granting(page_bytes);
                let page = self.store.read_page(ranges, limits);
                outcome.response = Some(RepairResponse::Page(RepairPage { merge_mark, ..page }));
            }
            ReplicaEffect::ReadFragment(..) => panic!("the pages of these tests have whole keys"),
            ReplicaEffect::CollectGarbage(bounds) => {
                self.collect_garbage(&bounds);
                outcome.collect_upto = bounds.gc_horizon;
                outcome.delete_retention = bounds.delete_retention;
            }
            ReplicaEffect::ComputeDigest(scope, slots) => outcome.digest = Some((scope, *slots)),
            ReplicaEffect::ReleaseSlots(slots) => {
                self.store.release(&slots);
            }
            ReplicaEffect::ActivateMap(map) => outcome.activate_map = Some(map),
            ReplicaEffect::Report(Observation::Ticked(tick)) => outcome.lags_ms = tick.lags_ms,
            ReplicaEffect::Report(Observation::Delivered { buffered, .. }) => {
                outcome.waiting = buffered;
            }
            // The tests play the timers, the disk and the membership, and have no waiting requests.
            ReplicaEffect::ScheduleTick(_)
            | ReplicaEffect::RefusePush(..)
            | ReplicaEffect::AcknowledgePush(..)
            | ReplicaEffect::ReadSnapshot(..)
            | ReplicaEffect::ReadSummary(..)
            | ReplicaEffect::AdvanceFeeds(..)
            | ReplicaEffect::RequestCheckpoint
            | ReplicaEffect::DeferCheckpoint
            | ReplicaEffect::GatherChanges(_)
            | ReplicaEffect::Persist { .. }
            | ReplicaEffect::PersistThenSync(_)
            | ReplicaEffect::AnnounceDiskHung(_)
            | ReplicaEffect::AnnounceBootstrapped(_)
            | ReplicaEffect::ForgetDownMembers(_)
            | ReplicaEffect::ReviewConditions
            | ReplicaEffect::ReviewCopies
            | ReplicaEffect::Report(_) => {}
        }
    }

    fn collect_garbage(&mut self, bounds: &GarbageBounds) {
        let store = &mut self.store;
        store.expire(bounds.expire_upto);
        store.collect_garbage(bounds, STORE_LIMITS);
        store.prune_dependencies(bounds.gc_horizon, &bounds.stable_watermark);
        store.retain_collected(&bounds.recent_writers);
    }

    fn run_gate(&mut self, event: GateEvent<Channel>, outcome: &mut Outcome) {
        let mut node = NodeState {
            replica: &mut self.replica,
            room: usize::MAX,
            now: self.clocks.now,
            raw_wall_ms: self.clocks.wall_ms,
        };
        self.gate.handle(event, &mut node);
        while let Some(effect) = self.gate.next_effect() {
            if let GateEffect::Commit(commit) = &effect
                && !commit.writes.is_empty()
            {
                assert_eq!(
                    self.replica.status(),
                    ServingStatus::Serving,
                    "a write after the stop"
                );
                assert!(
                    !reply_of(commit).channel.is_closed(),
                    "a write for a client that has gone"
                );
            }
            let context = self.replica.patch_context(self.clocks.now);
            self.to_store.push_back((effect, context));
        }
        while !self.has_lagging_store
            && let Some((effect, _)) = self.to_store.pop_front()
        {
            self.run_store(effect, outcome);
        }
    }

    fn run_store(&mut self, effect: GateEffect<Channel>, outcome: &mut Outcome) {
        let store = &mut self.store;
        match effect {
            GateEffect::Check(check) => {
                let verdicts = check.verdicts(store);
                self.run_gate(GateEvent::Checked(check, verdicts), outcome);
            }
            GateEffect::Commit(commit) => {
                let [committed] = &commit.writes[..] else {
                    panic!("these clients send one write at a time");
                };
                let mut write = committed.pushed.write.clone();
                if self.format != Format::Current {
                    let request = &reply_of(&commit).channel.0.writes[0];
                    let old = (self.format).write_for(store, request, write.id(), commit.now);
                    let old = old.expect("the format has a write for the request");
                    Arc::make_mut(&mut write.version).content = old.version.content.clone();
                }
                let result = store.apply_local(write.clone(), committed.outcome, commit.now);
                outcome.answer = Some(result.outcome);
                outcome.push = Some(WriteBatch {
                    writer: write.id().writer,
                    previous_timestamp: committed.pushed.previous_timestamp,
                    writes: vec![write],
                    continued: Vec::new(),
                });
            }
            GateEffect::ApplyWrites(writes) => {
                outcome.stored += writes.len();
                store.apply_all(writes);
            }
            GateEffect::ApplyPage(page) => {
                outcome.has_applied_page = true;
                outcome.stored += page.writes.len();
                store.apply_page(page);
            }
            GateEffect::Respond(_, ClientOutcome::Key(answer, _)) => outcome.answer = Some(answer),
            GateEffect::Respond(..) | GateEffect::RequestCheckpoint | GateEffect::Count(_) => {}
            other => panic!("no write causes {other:?}"),
        }
    }
}
