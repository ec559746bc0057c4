//! Handles the writes and heartbeats that peers send.

use std::collections::{BTreeMap, BTreeSet};

use actix::{Context, Handler};

use super::Causality;
use crate::core::id::ShardId;
use crate::core::id::writer::Member;
use crate::core::replica::{ReplicaEvent, ShardLoss};
use crate::messages::causality::{DeliverBatch, PeerReported};
use crate::messages::mailbox::Mail;
use crate::messages::peers::{LinkChanged, PushesDelayed};
use crate::metrics::as_gauge;

/// The facts that the log or the metrics already have.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// The peers that have applied the same writes as this node but hold different values.
    pub(super) differing: BTreeSet<Member>,
    pub(super) down: BTreeSet<Member>,
    /// For each peer, the most that its wall clock has been ahead, in milliseconds.
    pub(super) clock_ahead_ms: BTreeMap<Member, u64>,
    /// The peers that have a series in the gauge of the replication lag.
    pub(super) lag_series: BTreeSet<Member>,
    /// The latest loss of data that was logged, by shard.
    pub(super) data_losses: BTreeMap<ShardId, ShardLoss>,
    /// The incompatible members that keep this node from starting.
    pub(super) bootstrap_blockers: BTreeSet<Member>,
    /// The down member that blocks the collection of tombstones, if any.
    pub(super) gc_blocker: BTreeSet<Member>,
    /// The silent members for which a copy or a pending shard map waits.
    pub(super) awaited: BTreeSet<Member>,
    pub(super) away: BTreeSet<Member>,
}

impl Causality {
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
        let event = ReplicaEvent::Pushed {
            batch,
            has_room: self.mailbox_room() > 0,
            reply,
        };
        self.pass_to_replica(event, ctx);
    }
}

impl Handler<Mail<LinkChanged>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinkChanged>, ctx: &mut Context<Self>) {
        let LinkChanged { peer, status } = mail.open();
        self.pass_to_replica(ReplicaEvent::LinkChanged(Member::new(peer), status), ctx);
        // A peer's series are dropped when its link stops.
        self.reported.clock_ahead_ms.remove(&Member::new(peer));
    }
}

impl Handler<Mail<PushesDelayed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushesDelayed>, ctx: &mut Context<Self>) {
        let PushesDelayed { peer, arriving } = mail.open();
        self.pass_to_replica(
            ReplicaEvent::PushesDelayed(Member::new(peer), arriving),
            ctx,
        );
    }
}

impl Handler<Mail<PeerReported>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerReported>, ctx: &mut Context<Self>) {
        let heartbeat = mail.open().heartbeat;
        self.update_clock_gauges(heartbeat.from.member, heartbeat.raw_wall_ms);
        self.pass_to_replica(ReplicaEvent::PeerReported(heartbeat), ctx);
        self.after_span(ctx, |causality, _| causality.update_level_gauge());
    }
}
