//! `PeerLink`: the actor that handles all replication traffic with one peer.
//!
//! It sends heartbeats, new writes (pushes) and repair requests to the peer. It accepts the peer's
//! pushes only after the link has worked without an outage for long enough. It has no timer of its
//! own: it checks the link's state whenever it sends a heartbeat or gets a response. It never
//! retries a failed call. If a push fails, the peer later fetches the missing writes with a repair.
//!
//! [`PeerChannel`] decides when to push, when to drop the queued writes, and which late responses
//! are still usable. This actor makes the calls, updates the metrics and writes the log messages.

use std::rc::Rc;
use std::time::Duration;

use actix::fut::ActorFutureExt;
use actix::{Actor, AsyncContext, Context, Handler, WrapFuture};
use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::replication::link::{LinkChange, LinkRules, LinkState};
use crate::core::replication::outbox::OutboxLimits;
use crate::core::replication::peer::{
    LinkTransition, PeerChannel, PublishOutcome, PushEpoch, PushOutcome,
};
use crate::core::wire::{self, HeartbeatResponse, PushResponse, RepairResponse, WireError};
use crate::messages::causality::{DeliverBatch, PushAcknowledged, RepairFetched};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{
    FetchRepair, HeartbeatReceived, PushWrite, ReceiveBatch, SendHeartbeat, SetRemoved,
};
use crate::messages::view::{ClusterReported, ReachabilityChanged};
use crate::metrics::{Metrics, as_gauge};
use crate::time::Uptime;
use crate::transport::{Call, CallError, PeerTransport};

/// The maximum number of unanswered heartbeats. At this limit, the link skips new heartbeats until
/// an earlier one is answered or fails. That takes at most `break_ms`.
const HEARTBEATS_MAX: usize = 2;

/// The limits and timeouts that all links share.
#[derive(Debug, Clone, Copy)]
pub struct PeerLinkConfig {
    /// The timing rules for outages: how long the peer may be silent before the link counts as
    /// broken, and how long the link must work again before it carries writes.
    pub link: LinkRules,
    /// The limits on queued writes and on the size of a batch.
    pub outbox: OutboxLimits,
    /// The timeout of a push or a repair request.
    pub call_timeout: Duration,
}

/// The channels on which a `PeerLink` actor sends messages to the `Causality` and `View` actors.
#[derive(Debug, Clone)]
pub struct PeerLinkEdges {
    /// To `Causality`: a batch of writes that the peer has pushed and the link has accepted.
    pub deliver_batch: Edge<DeliverBatch>,
    /// To `Causality`: the peer has acknowledged a push.
    pub push_acknowledged: Edge<PushAcknowledged>,
    /// To `Causality`: the response to a repair request, or the reason why there is none.
    pub repair_fetched: Edge<RepairFetched>,
    /// To `View`: the peer's cluster state, if it differs from this node's.
    pub cluster_reported: Edge<ClusterReported>,
    /// To `View`: the peer has stopped responding, or responds again.
    pub reachability_changed: Edge<ReachabilityChanged>,
}

/// The configuration and dependencies of a [`PeerLink`]. All links of a node use the same ones.
#[derive(Debug, Clone)]
pub struct PeerLinkParts {
    /// The limits and timeouts.
    pub config: PeerLinkConfig,
    /// The channels to the `Causality` and `View` actors.
    pub edges: PeerLinkEdges,
    /// Makes the calls to the peer.
    pub transport: Rc<dyn PeerTransport>,
    /// The node's metrics.
    pub metrics: Metrics,
    /// The node's monotonic clock.
    pub uptime: Uptime,
}

/// The actor that exchanges heartbeats, pushes and repair requests with one peer.
#[derive(Debug)]
pub struct PeerLink {
    peer: PeerChannel,
    /// The peer's address as a metric label.
    label: String,
    heartbeats_in_flight: usize,
    /// The latest heartbeat, kept so that it can be sent at once to a peer that has just started.
    last_heartbeat: Option<SendHeartbeat>,
    /// True if the peer has rejected a heartbeat as incompatible and has not accepted one since.
    /// The flag ensures that the error is logged only once.
    is_incompatible: bool,
    /// The reachability that was last reported to `View`; `None` before the first report.
    reported_reachable: Option<bool>,
    parts: PeerLinkParts,
}

impl PeerLink {
    /// Creates the link to `peer`. It counts as broken until the peer responds to a heartbeat.
    pub fn new(peer: Address, parts: PeerLinkParts) -> Self {
        let config = &parts.config;
        Self {
            peer: PeerChannel::new(peer, config.link, config.outbox),
            label: peer.to_string(),
            heartbeats_in_flight: 0,
            last_heartbeat: None,
            is_incompatible: false,
            reported_reachable: None,
            parts,
        }
    }

    fn now(&self) -> Millis {
        self.parts.uptime.now()
    }

    fn address(&self) -> Address {
        self.peer.address()
    }

    /// Calls the peer, and passes the decoded response or an error description to `on_response`.
    fn call<A, T>(&self, call: Call, body: Bytes, ctx: &mut Context<Self>, on_response: T)
    where
        A: DeserializeOwned,
        T: FnOnce(&mut Self, Result<A, String>, &mut Context<Self>) + 'static,
    {
        let timeout = match call {
            Call::Heartbeat => Duration::from_millis(self.parts.config.link.break_ms),
            Call::Push | Call::Join | Call::Forward => self.parts.config.call_timeout,
        };
        let transport = &self.parts.transport;
        let response = transport.call(self.address(), call, body, timeout);
        let handled = response.into_actor(self).map(move |response, link, ctx| {
            let response = link.decode(call, response);
            on_response(link, response, ctx);
        });
        ctx.spawn(handled);
    }

    fn decode<A: DeserializeOwned>(
        &mut self,
        call: Call,
        response: Result<Bytes, CallError>,
    ) -> Result<A, String> {
        if call == Call::Heartbeat {
            self.check_compatibility(&response);
        }
        let bytes = response.map_err(|error| error.to_string())?;
        wire::decode(&bytes).map_err(|error: WireError| {
            let malformed = &self.parts.metrics.peer_messages_malformed;
            malformed.with_label_values(&[call.name()]).inc();
            error.to_string()
        })
    }

    // --- link state ---

    /// Logs an error if the peer rejects a heartbeat with status 404 or 400. Such a peer runs an
    /// incompatible version, or is not a causet node. Repeated rejections are logged only once.
    fn check_compatibility(&mut self, response: &Result<Bytes, CallError>) {
        let is_incompatible = matches!(response, Err(CallError::Refused(404 | 400)));
        if is_incompatible && !self.is_incompatible {
            log::error!(
                "{} rejected our heartbeat: incompatible version, or not a causet node",
                self.address()
            );
        }
        self.is_incompatible = is_incompatible || self.is_incompatible && response.is_err();
    }

    fn send_heartbeat(&mut self, ctx: &mut Context<Self>) {
        self.check_link_state();
        let Some(latest) = self.last_heartbeat.clone() else {
            return;
        };
        if self.heartbeats_in_flight < HEARTBEATS_MAX {
            self.heartbeats_in_flight += 1;
            self.call(
                Call::Heartbeat,
                latest.heartbeat,
                ctx,
                Self::finish_heartbeat,
            );
        }
    }

    fn finish_heartbeat(
        &mut self,
        response: Result<HeartbeatResponse, String>,
        ctx: &mut Context<Self>,
    ) {
        self.heartbeats_in_flight -= 1;
        match response {
            Ok(HeartbeatResponse { from, cluster }) => {
                if let Some(change) = self
                    .peer
                    .record_heartbeat_response(from.generation, self.now())
                {
                    self.log_link_change(change);
                    self.push_next(ctx);
                }
                if let Some(cluster) = cluster {
                    self.parts
                        .edges
                        .cluster_reported
                        .tell(ClusterReported { from, cluster });
                }
            }
            Err(error) => log::debug!("heartbeat to {} failed: {error}", self.address()),
        }
        self.check_link_state();
    }

    fn log_link_change(&self, change: LinkChange) {
        match change {
            LinkChange::None => {}
            LinkChange::Fresh => log::info!("link to {} is up", self.address()),
            LinkChange::Recovered(outage) => {
                let peer = self.address();
                log::info!("link to {peer} responds again after {outage} ms");
            }
        }
    }

    /// Updates the gauge of the link's state, and tells `View` if the peer's reachability has
    /// changed. If the link has just broken, also drops its queued writes and closes its
    /// connections.
    fn check_link_state(&mut self) {
        let (peer, now) = (self.address(), self.now());
        let transition = self.peer.poll_transition(now);
        let state = self.peer.link_state(now);
        if let Some(reachable) = self.peer.reachability(now) {
            self.report_reachability(reachable);
        }
        let level = match state {
            LinkState::Broken => 0,
            LinkState::Settling => 1,
            LinkState::Steady => 2,
        };
        let gauge = &self.parts.metrics.link_state;
        gauge.with_label_values(&[&self.label]).set(level);
        match transition {
            LinkTransition::None => {}
            LinkTransition::Broke => {
                log::info!("link to {peer} is broken");
                self.parts.transport.disconnect(peer);
                self.update_outbox_gauge();
            }
            LinkTransition::Settled => log::info!("link to {peer} is steady"),
        }
    }

    /// Notifies `View` if the peer has stopped responding or responds again. A peer counts as
    /// reachable from its first response, so this node can forward client requests to it before
    /// replication resumes.
    fn report_reachability(&mut self, reachable: bool) {
        if self.reported_reachable.replace(reachable) != Some(reachable) {
            let peer = self.address();
            self.parts
                .edges
                .reachability_changed
                .tell(ReachabilityChanged { peer, reachable });
        }
    }

    // --- pushes ---

    /// Sends the next batch of queued writes to the peer. Does nothing if another batch is in
    /// flight, or if the link has not yet worked for long enough to carry writes.
    fn push_next(&mut self, ctx: &mut Context<Self>) {
        if let Some((epoch, batch)) = self.peer.next_push(self.now()) {
            let (body, writer) = (wire::encode(&batch).into(), batch.writer);
            self.call(Call::Push, body, ctx, move |link, response, ctx| {
                if let Ok(PushResponse::Admitted(upto)) = response {
                    let peer = link.address();
                    let acknowledged = PushAcknowledged { peer, writer, upto };
                    link.parts.edges.push_acknowledged.tell(acknowledged);
                }
                link.finish_push(epoch, &response, ctx);
            });
        }
        self.update_outbox_gauge();
    }

    fn finish_push(
        &mut self,
        epoch: PushEpoch,
        response: &Result<PushResponse, String>,
        ctx: &mut Context<Self>,
    ) {
        self.count_push(response);
        let received = response.as_ref().ok().copied();
        match self.peer.finish_push(epoch, received, self.now()) {
            PushOutcome::Stale => return,
            PushOutcome::Admitted(change) => {
                self.log_link_change(change);
                self.check_link_state();
            }
            PushOutcome::Failed => log::debug!("push to {} failed: {response:?}", self.address()),
        }
        self.push_next(ctx);
    }

    fn count_push(&self, response: &Result<PushResponse, String>) {
        let result = match response {
            Ok(PushResponse::Admitted(_)) => "admitted",
            Ok(PushResponse::Refused(refusal)) => refusal.label(),
            Err(_) => "failed",
        };
        let pushes = &self.parts.metrics.pushes;
        pushes.with_label_values(&[&self.label, result]).inc();
    }

    fn update_outbox_gauge(&self) {
        let gauge = &self.parts.metrics.outbox_writes;
        let backlog = as_gauge(self.peer.backlog());
        gauge.with_label_values(&[&self.label]).set(backlog);
    }

    // --- repairs ---

    /// Sends a repair request to the peer, and reports the result to `Causality`. If the link is
    /// broken or too recently restored, reports an empty result without sending.
    fn fetch_repair(&self, fetch: &FetchRepair, ctx: &mut Context<Self>) {
        let (from, sent_at) = (fetch.peer, self.now());
        let request_id = (fetch.request.from.generation, fetch.request.number);
        if !self.peer.may_repair(sent_at) {
            let result = Ok(None);
            return self.parts.edges.repair_fetched.tell(RepairFetched {
                from,
                request_id,
                result,
            });
        }
        let body = wire::encode(&fetch.request).into();
        self.call(Call::Join, body, ctx, move |link, response, _| {
            let result = match response {
                _ if !link.peer.may_use_response(sent_at, link.now()) => {
                    Err("the link had a long outage during the request".to_owned())
                }
                Ok(RepairResponse::Refused(refusal)) => Err(format!("{refusal:?}")),
                Ok(response) => Ok(Some(response)),
                Err(error) => Err(error),
            };
            link.parts.edges.repair_fetched.tell(RepairFetched {
                from,
                request_id,
                result,
            });
        });
    }
}

impl Actor for PeerLink {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        let metrics = &self.parts.metrics;
        for gauge in [&metrics.link_state, &metrics.outbox_writes] {
            // Removal fails, harmlessly, if the gauge was never set for this peer.
            let _ = gauge.remove_label_values(&[&self.label]);
        }
        self.parts.transport.disconnect(self.address());
    }
}

impl Handler<Mail<SendHeartbeat>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<SendHeartbeat>, ctx: &mut Context<Self>) {
        self.last_heartbeat = Some(mail.open());
        self.send_heartbeat(ctx);
    }
}

impl Handler<Mail<HeartbeatReceived>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<HeartbeatReceived>, ctx: &mut Context<Self>) {
        if self.peer.record_inbound_heartbeat(mail.open().generation) {
            log::info!("{} announced itself", self.address());
            self.send_heartbeat(ctx);
        }
    }
}

impl Handler<Mail<PushWrite>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushWrite>, ctx: &mut Context<Self>) {
        match self.peer.publish(mail.open().pushed, self.now()) {
            PublishOutcome::Skipped => return,
            PublishOutcome::Queued => {}
            PublishOutcome::Overflow => {
                let peer = &self.label;
                log::info!(
                    "outbox for {peer} overflowed; a repair will deliver the dropped writes"
                );
                let overflows = &self.parts.metrics.outbox_overflows;
                overflows.with_label_values(&[peer]).inc();
            }
        }
        self.push_next(ctx);
    }
}

impl Handler<Mail<ReceiveBatch>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReceiveBatch>, _: &mut Context<Self>) {
        let ReceiveBatch { batch, reply } = mail.open();
        match self.peer.batch_refusal(self.now()) {
            None => self
                .parts
                .edges
                .deliver_batch
                .tell(DeliverBatch { batch, reply }),
            Some(refusal) => drop(reply.send(PushResponse::Refused(refusal))),
        }
    }
}

impl Handler<Mail<FetchRepair>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchRepair>, ctx: &mut Context<Self>) {
        self.fetch_repair(&mail.open(), ctx);
    }
}

impl Handler<Mail<SetRemoved>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<SetRemoved>, _: &mut Context<Self>) {
        self.peer.set_removed(mail.open().removed);
        self.update_outbox_gauge();
    }
}
