//! Tests the `PeerLink` actor of node 1. The test plays the peer, node 2, frame by frame.

mod connections;
mod forwarding;
mod link_state;
mod pushes;
mod relay;
mod repairs;
mod secrets;
mod versions;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use actix::Actor;
use causet::actors::peer_link::{
    PeerLink, PeerLinkConfig, PeerLinkEdges, PeerLinkParts, RequestExecutor,
};
use causet::core::id::Address;
use causet::core::link::LinkRules;
use causet::core::link::outbox::OutboxLimits;
use causet::core::membership::cluster::NodeIdentity;
use causet::core::membership::liveness::Contact;
use causet::core::wire::envelope::{EnvelopeIdentity, Rejection};
use causet::core::wire::link::{
    Acknowledgement, CONFIRMATION, Frame, Hello, LinkRequest, VersionRange,
};
use causet::core::wire::{ForwardResponse, PushRefusal, PushResponse};
use causet::messages::causality::{
    AcknowledgementRequested, DeliverBatch, PushAcknowledged, RepairFetched,
};
use causet::messages::mailbox::Reply;
use causet::messages::peers::{
    HeartbeatTick, LinkChanged, LinkIdle, LinkRole, LivenessReported, PushesDelayed, RelayOpened,
    SetRole,
};
use causet::messages::shared_value::SharedValue;
use causet::messages::store::ReadsShared;
use causet::messages::view::ReceiveHeartbeat;
use causet::metrics::Metrics;
use causet::time::Uptime;
use causet::transport::sealed::Sender;

use crate::builders::{address, at, batch_from, identity, push_write, times_of};
use crate::fake_link::{RemoteEnd, announcement, heartbeat, hello};
use crate::fake_transport::FakeTransport;
use crate::support::{Mailbox, Received, pass, probe};

const CONFIG: PeerLinkConfig = PeerLinkConfig {
    link: LinkRules {
        break_ms: 500,
        outage_long_ms: 1_000,
        settle_ms: 2_500,
        settle_at_most_ms: 5_000,
    },
    outbox: OutboxLimits {
        writes: 5,
        bytes: 64 << 20,
        batch_writes: 3,
        batch_bytes: 1 << 20,
    },
    call_timeout: Duration::from_secs(2),
};

/// The peer's address as a metric label.
const PEER: &str = "10.0.0.2:8090";

#[derive(Debug)]
struct OwnIdentity(EnvelopeIdentity, RefCell<Vec<Rejection>>);

impl Sender for OwnIdentity {
    fn identity(&self) -> &EnvelopeIdentity {
        &self.0
    }

    fn note_returned(&self, rejection: &Rejection) {
        self.1.borrow_mut().push(rejection.clone());
    }
}

/// A request of the peer that the link has begun to execute, and the channel for its result.
type Execution = (Address, LinkRequest, Reply<ForwardResponse>);

struct Fixture {
    actor: Mailbox<PeerLink>,
    transport: Rc<FakeTransport>,
    sender: Rc<OwnIdentity>,
    /// The peer's end of the latest connection, if the test has kept it.
    remote: Option<RemoteEnd>,
    batches: Received<DeliverBatch>,
    requests_to_acknowledge: Received<AcknowledgementRequested>,
    acknowledged: Received<PushAcknowledged>,
    delayed: Received<PushesDelayed>,
    repairs: Received<RepairFetched>,
    heartbeats: Received<ReceiveHeartbeat>,
    liveness: Received<LivenessReported>,
    /// The status changes that `View` and `Causality` have received.
    changes: [Received<LinkChanged>; 2],
    idle: Received<LinkIdle>,
    reads: Received<ReadsShared>,
    executions: Received<Execution>,
    relays: tokio::sync::mpsc::UnboundedReceiver<RelayOpened>,
    offered_versions: SharedValue<VersionRange>,
    metrics: Metrics,
}

impl Fixture {
    /// Starts the link to the guest `peer`.
    fn guest(peer: u8) -> Self {
        let (deliver_batch, batches) = probe();
        let (acknowledgement_requested, requests_to_acknowledge) = probe();
        let (push_acknowledged, acknowledged) = probe();
        let (pushes_delayed, delayed) = probe();
        let (repair_fetched, repairs) = probe();
        let (receive_heartbeat, heartbeats) = probe();
        let (liveness_reported, liveness) = probe();
        let (to_view, at_view) = probe();
        let (to_causality, at_causality) = probe();
        let (link_idle, idle) = probe();
        let (reads_shared, reads) = probe();
        let transport = Rc::new(FakeTransport::default());
        let metrics = Metrics::new();
        let own = EnvelopeIdentity::new(None, address(1));
        let sender = Rc::new(OwnIdentity(own, RefCell::default()));
        let executions = Received::<Execution>::default();
        let started = executions.clone();
        let executor = RequestExecutor::new(move |from, request| {
            let (reply, response) = tokio::sync::oneshot::channel();
            started.borrow_mut().push((from, request, reply));
            async { response.await.unwrap_or(ForwardResponse::Abandoned) }
        });
        let (relay_opened, relays) = tokio::sync::mpsc::unbounded_channel();
        let offered_versions = SharedValue::new(VersionRange::SUPPORTED);
        let parts = PeerLinkParts {
            offered_versions: offered_versions.clone(),
            relay_opened,
            executor,
            config: CONFIG,
            edges: PeerLinkEdges {
                deliver_batch,
                acknowledgement_requested,
                push_acknowledged,
                pushes_delayed,
                repair_fetched,
                receive_heartbeat,
                liveness_reported,
                link_changed: [to_view, to_causality],
                link_idle,
                reads_shared,
            },
            transport: transport.clone(),
            sender: sender.clone(),
            metrics: metrics.clone(),
            uptime: Uptime::starting(),
        };
        let first = announcement(&heartbeat(identity(1), 0));
        Self {
            actor: Mailbox::of(PeerLink::new(address(peer), first, parts).start()),
            transport,
            sender,
            remote: None,
            batches,
            requests_to_acknowledge,
            acknowledged,
            delayed,
            repairs,
            heartbeats,
            liveness,
            changes: [at_view, at_causality],
            idle,
            reads,
            executions,
            relays,
            offered_versions,
            metrics,
        }
    }

    /// Starts the link to the member node 2. Its first dial is pending.
    async fn dialling() -> Self {
        let link = Self::guest(2);
        link.set_role(LinkRole::Member).await;
        link
    }

    /// Starts a steady link, whose first frames the test has already taken.
    async fn steady() -> Self {
        let mut link = Self::dialling().await;
        link.answer_dial(identity(2)).await;
        link.remote().take_frames();
        link
    }

    /// Starts a link that has just been reconnected after an outage of about `outage_ms`.
    async fn healed_after(outage_ms: u64) -> Self {
        let mut link = Self::steady().await;
        link.interrupt(outage_ms).await;
        link
    }

    /// Keeps the peer silent for about `outage_ms`, and then lets the link reconnect.
    async fn interrupt(&mut self, outage_ms: u64) {
        pass(outage_ms).await;
        self.tick().await;
        self.answer_dial(identity(2)).await;
    }

    /// Accepts the latest dial, and completes its handshake as `from`.
    async fn answer_dial(&mut self, from: NodeIdentity) {
        self.answer_dial_with(hello(from)).await;
    }

    async fn answer_dial_with(&mut self, hello: Hello) {
        let mut remote = self.transport.accept_dial();
        remote.read_hello().await;
        remote.send_bytes(&hello.encode()).await;
        assert_eq!(remote.read_byte().await, Some(CONFIRMATION));
        self.remote = Some(remote);
        pass(1).await;
    }

    fn remote(&mut self) -> &mut RemoteEnd {
        self.remote.as_mut().unwrap()
    }

    async fn send(&mut self, frame: Frame) {
        self.remote().send(&frame).await;
        pass(1).await;
    }

    async fn set_role(&self, role: LinkRole) {
        self.actor.tell(SetRole { role });
        pass(1).await;
    }

    async fn tick(&self) {
        let announcement = announcement(&heartbeat(identity(1), 7));
        self.actor.tell(HeartbeatTick { announcement });
        pass(1).await;
    }

    /// Lets `ms` pass, with a heartbeat in each direction every 100 ms.
    async fn run(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            pass(99).await;
            self.remote()
                .send_heartbeat(&heartbeat(identity(2), 7))
                .await;
            self.tick().await;
        }
    }

    /// Gives the link node 1's writes of these times, all at once.
    async fn push(&self, times: impl IntoIterator<Item = u64>) {
        for ms in times {
            self.actor.tell(push_write(ms, &[2]));
        }
        pass(1).await;
    }

    /// Takes the frames that the peer has received, and returns the times in each push.
    fn take_pushes(&mut self) -> Vec<Vec<u64>> {
        let frames = self.remote().take_frames().into_iter();
        let times = |frame| match frame {
            Frame::Push(batch) => Some(times_of(&batch.writes)),
            _ => None,
        };
        frames.filter_map(times).collect()
    }

    fn take_acknowledgements(&mut self) -> Vec<Acknowledgement> {
        let frames = self.remote().take_frames().into_iter();
        let acknowledgement = |frame| match frame {
            Frame::Acknowledgement(it) => Some(it),
            _ => None,
        };
        frames.filter_map(acknowledgement).collect()
    }

    /// Lets the peer push a batch. Returns the link's refusal, or `None` if it delivers the batch.
    async fn batch_refusal(&mut self) -> Option<PushRefusal> {
        self.send(Frame::Push(batch_from(2))).await;
        for delivered in self.batches.take() {
            delivered.reply.send(PushResponse::Admitted(at(1))).unwrap();
        }
        self.send(Frame::AcknowledgementRequest).await;
        assert_eq!(self.requests_to_acknowledge.take().len(), 1);
        match self.take_acknowledgements().pop().unwrap().response {
            PushResponse::Admitted(_) => None,
            PushResponse::Refused(refusal) => Some(refusal),
        }
    }

    /// Returns the contacts that were reported so far. Both receivers must have got the same.
    fn contacts(&self) -> Vec<Contact> {
        assert_eq!(self.changes[0], self.changes[1]);
        let changes = self.changes[0].borrow();
        let statuses = changes.iter().filter_map(|change| change.status);
        let mut contacts: Vec<_> = statuses.map(|status| status.contact).collect();
        contacts.dedup();
        contacts
    }

    fn backlog(&self) -> i64 {
        self.metrics.outbox_writes.with_label_values(&[PEER]).get()
    }

    fn malformed_count(&self, kind: &str) -> u64 {
        let malformed = &self.metrics.peer_messages_malformed;
        malformed.with_label_values(&[kind]).get()
    }
}
