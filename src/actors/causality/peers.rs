//! Handles the writes and heartbeats that peers send.

use std::collections::{BTreeMap, BTreeSet};

use actix::{Context, Handler};

use super::Causality;
use crate::core::gate::GateEvent;
use crate::core::id::writer::Member;
use crate::core::wire::{Level, PushRefusal, PushResponse, ServingStatus, WriteBatch};
use crate::messages::causality::{DeliverBatch, PeerReported};
use crate::messages::mailbox::{Mail, Reply};
use crate::messages::peers::{LinkChanged, PushesDelayed};
use crate::messages::store::AcknowledgePush;
use crate::metrics::as_gauge;

/// The facts that the log, the metrics or `View` already have.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// The level that the metrics and the next checkpoint show.
    pub(super) level: Level,
    /// The value of the last `BootstrapChanged` sent to `View`.
    pub(super) is_bootstrapped: bool,
    /// The peers that have applied the same writes as this node but hold different values.
    pub(super) differing: BTreeSet<Member>,
    pub(super) down: BTreeSet<Member>,
    /// For each peer, the most that its wall clock has been ahead, in milliseconds.
    pub(super) clock_ahead_ms: BTreeMap<Member, u64>,
    /// The peers that have a series in the gauge of the replication lag.
    pub(super) lag_series: BTreeSet<Member>,
    /// The incompatible members that keep this node from starting.
    pub(super) bootstrap_blockers: BTreeSet<Member>,
    /// The down member that blocks the collection of tombstones, if any.
    pub(super) gc_blocker: BTreeSet<Member>,
    /// The silent members for which a copy or a pending shard map waits.
    pub(super) awaited: BTreeSet<Member>,
    pub(super) away: BTreeSet<Member>,
}

impl Causality {
    /// Returns why this node refuses a batch that a peer has pushed, or `None` if it accepts it.
    fn push_refusal(&mut self, batch: &WriteBatch) -> Option<PushRefusal> {
        match self.status() {
            ServingStatus::Removed | ServingStatus::Stopping => Some(PushRefusal::NotServing),
            ServingStatus::Starting | ServingStatus::Serving => {
                let has_room = self.mailbox_room() > 0 && self.claim_room_for_peer(&batch.writes);
                (!has_room).then_some(PushRefusal::Overloaded)
            }
        }
    }

    /// Handles a batch of writes from a peer. Applies each write whose dependencies are met, and
    /// buffers the others. `Store` acknowledges the batch once the applied writes are persisted.
    fn deliver(&mut self, batch: WriteBatch, reply: Reply<PushResponse>) {
        let writer = batch.writer;
        let delivery = self.replica.deliver(batch);
        let metrics = &self.parts.metrics;
        metrics.writes_parked.inc_by(delivery.waiting as u64);
        metrics.writes_dropped.inc_by(delivery.dropped as u64);
        metrics.writes_delivered.inc_by(delivery.ready.len() as u64);
        self.pass_to_gate(GateEvent::Delivered(delivery.ready));
        self.update_buffer_gauges();
        let response = PushResponse::Admitted(self.replica.applied_upto(writer));
        let acknowledge = AcknowledgePush { response, reply };
        self.parts.edges.acknowledge_push.tell(acknowledge);
    }

    pub(super) fn update_buffer_gauges(&self) {
        let buffer = self.replica.buffer();
        let metrics = &self.parts.metrics;
        metrics.buffer_writes.set(as_gauge(buffer.writes()));
        metrics.buffer_bytes.set(as_gauge(buffer.bytes()));
    }
}

impl Handler<Mail<DeliverBatch>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<DeliverBatch>, ctx: &mut Context<Self>) {
        let DeliverBatch { batch, reply } = mail.open();
        if let Some(refusal) = self.push_refusal(&batch) {
            let _ = reply.send(PushResponse::Refused(refusal));
        } else {
            self.deliver(batch, reply);
            self.gather_for_persist(ctx);
        }
    }
}

impl Handler<Mail<LinkChanged>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinkChanged>, _: &mut Context<Self>) {
        let LinkChanged { peer, status } = mail.open();
        self.replica.set_link(Member::new(peer), status);
        // A peer's series are dropped when its link stops.
        self.reported.clock_ahead_ms.remove(&Member::new(peer));
    }
}

impl Handler<Mail<PushesDelayed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushesDelayed>, _: &mut Context<Self>) {
        let PushesDelayed { peer, arriving } = mail.open();
        self.replica.set_arriving(Member::new(peer), arriving);
    }
}

impl Handler<Mail<PeerReported>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerReported>, ctx: &mut Context<Self>) {
        let heartbeat = mail.open().heartbeat;
        self.update_clock_gauges(heartbeat.from.member, heartbeat.raw_wall_ms);
        let shares_slots = self.replica.shares_slots(&heartbeat.report);
        self.replica.receive_heartbeat(heartbeat, self.now());
        self.report_level();
        if self.gate.awaits_time() {
            self.check_deadlines(ctx);
        }
        if shares_slots || !self.reported.is_bootstrapped {
            self.update_copy_waiters();
            self.start_repair();
        }
        self.answer_waiters();
    }
}
