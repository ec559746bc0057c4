//! Tests of `PeerLink` alone, on node 1. The tests answer for the peer, node 2, through a fake
//! transport. Probes, which only record messages, replace `Causality` and `View`.

mod heartbeats;
mod link_state;
mod pushes;
mod repairs;

use std::rc::Rc;
use std::time::Duration;

use actix::Actor;
use bytes::Bytes;
use causet::actors::peer_link::{PeerLink, PeerLinkConfig, PeerLinkEdges, PeerLinkParts};
use causet::core::membership::cluster::NodeIdentity;
use causet::core::replication::link::LinkRules;
use causet::core::replication::outbox::OutboxLimits;
use causet::core::wire::{HeartbeatResponse, PushRefusal, PushResponse, WriteBatch};
use causet::messages::causality::{DeliverBatch, PushAcknowledged, RepairFetched};
use causet::messages::peers::{HeartbeatReceived, ReceiveBatch, SendHeartbeat, SetRemoved};
use causet::messages::view::{ClusterReported, ReachabilityChanged};
use causet::metrics::Metrics;
use causet::time::Uptime;
use causet::transport::Call;

use crate::builders::{address, batch_from, identity, push_write, times_of, writer};
use crate::fake_transport::{FakeTransport, PendingCall};
use crate::support::{Mailbox, Received, answered, pass, probe};

const CONFIG: PeerLinkConfig = PeerLinkConfig {
    link: LinkRules {
        break_ms: 500,
        outage_long_ms: 1_000,
        settle_ms: 2_500,
        settle_at_most_ms: 5_000,
    },
    outbox: OutboxLimits {
        writes: 5,
        bytes: 1 << 20,
        batch_writes: 3,
        batch_bytes: 1 << 20,
    },
    call_timeout: Duration::from_secs(2),
};

/// The peer's label in the metrics.
const PEER: &str = "10.0.0.2:8090";

/// The body of the heartbeats in these tests. The link sends it without decoding it, so any bytes
/// will do.
const HEARTBEAT: Bytes = Bytes::from_static(b"heartbeat");

/// A running `PeerLink` with its transport and probes.
struct Fixture {
    actor: Mailbox<PeerLink>,
    transport: Rc<FakeTransport>,
    delivered: Received<DeliverBatch>,
    acknowledged: Received<PushAcknowledged>,
    repairs: Received<RepairFetched>,
    clusters: Received<ClusterReported>,
    reachability: Received<ReachabilityChanged>,
    metrics: Metrics,
}

impl Fixture {
    /// Starts a link that has sent no heartbeat yet. The fake peer is set up to answer heartbeats.
    fn new() -> Self {
        let (deliver, delivered) = probe();
        let (push_acknowledged, acknowledged) = probe();
        let (repair_ended, repairs) = probe();
        let (cluster_reported, clusters) = probe();
        let (reachability_changed, reachability) = probe();
        let (transport, metrics) = (Rc::new(FakeTransport::default()), Metrics::new());
        let parts = PeerLinkParts {
            config: CONFIG,
            edges: PeerLinkEdges {
                deliver_batch: deliver,
                push_acknowledged,
                repair_fetched: repair_ended,
                cluster_reported,
                reachability_changed,
            },
            transport: transport.clone(),
            metrics: metrics.clone(),
            uptime: Uptime::starting(),
        };
        let link = Self {
            actor: Mailbox::of(PeerLink::new(address(2), parts).start()),
            transport,
            delivered,
            acknowledged,
            repairs,
            clusters,
            reachability,
            metrics,
        };
        link.heal();
        link
    }

    /// Starts a link that is steady (healthy and carrying writes). The peer last responded 250 ms
    /// ago.
    async fn steady() -> Self {
        let link = Self::new();
        link.run(750).await;
        link.transport.heartbeats.take();
        link
    }

    /// Starts a link that has just recovered from an outage of `outage_ms`. The peer responded
    /// again 1 ms ago.
    async fn healed_after(outage_ms: u64) -> Self {
        let link = Self::steady().await;
        link.partition();
        link.run(outage_ms - 750).await;
        // Lets the pending heartbeats time out, so that the next one is not skipped.
        pass(500).await;
        link.heal();
        link.run(1).await;
        link
    }

    /// Makes the peer respond to heartbeats with the identity `from`.
    fn respond_as(&self, from: NodeIdentity) {
        let cluster = None;
        let response = HeartbeatResponse { from, cluster };
        self.transport.heartbeat_response.replace(Some(response));
    }

    fn heal(&self) {
        self.respond_as(identity(2));
    }

    /// Makes the peer stop responding to heartbeats.
    fn partition(&self) {
        self.transport.heartbeat_response.take();
    }

    /// Lets `ms` milliseconds pass, with a heartbeat at the start and every 250 ms after it.
    async fn run(&self, ms: u64) {
        for elapsed in (0..ms).step_by(250) {
            let heartbeat = HEARTBEAT;
            self.actor.tell(SendHeartbeat { heartbeat });
            pass((ms - elapsed).min(250)).await;
        }
    }

    /// Asks the link to push node 1's writes with these timestamps.
    async fn push(&self, times: impl IntoIterator<Item = u64>) {
        for ms in times {
            self.actor.tell(push_write(ms, &[2]));
        }
        pass(1).await;
    }

    /// Takes the one push in flight. Returns the timestamps of its writes, and the call that the
    /// test can answer.
    fn take_push(&self) -> (Vec<u64>, PendingCall) {
        let call = self.transport.take_call(Call::Push);
        let batch: WriteBatch = call.decode();
        assert_eq!((call.to, batch.writer), (address(2), writer(1)));
        (times_of(&batch.writes), call)
    }

    /// True if no push was sent since the last call of this method or of `take_push`.
    fn sent_no_push(&self) -> bool {
        self.transport.take_calls(Call::Push).is_empty()
    }

    /// Hands the link a batch from the peer. Returns the reason if the link refuses the batch, and
    /// `None` if it passes the batch to `Causality`.
    async fn batch_refusal(&self) -> Option<PushRefusal> {
        let batch = batch_from(2);
        let mut response = self.actor.request(|reply| ReceiveBatch { batch, reply });
        pass(1).await;
        match (answered(&mut response), self.delivered.take().len()) {
            (Some(PushResponse::Refused(refusal)), 0) => Some(refusal),
            (None, 1) => None,
            other => panic!("unexpected response and number of deliveries: {other:?}"),
        }
    }

    /// Tells the link that a heartbeat has arrived from the peer, which had the identity `from`.
    async fn receive_heartbeat(&self, from: NodeIdentity) {
        self.actor.tell(HeartbeatReceived {
            from: from.member.address(),
            generation: from.generation,
        });
        pass(1).await;
    }

    async fn set_removed(&self, removed: bool) {
        self.actor.tell(SetRemoved { removed });
        pass(1).await;
    }

    /// Returns the number of writes that are queued or in flight, as the metrics report it.
    fn backlog(&self) -> i64 {
        self.metrics.outbox_writes.with_label_values(&[PEER]).get()
    }

    fn malformed_count(&self, call: Call) -> u64 {
        let malformed = &self.metrics.peer_messages_malformed;
        malformed.with_label_values(&[call.name()]).get()
    }

    fn heartbeats_sent(&self) -> usize {
        self.transport.heartbeats.borrow().len()
    }
}
