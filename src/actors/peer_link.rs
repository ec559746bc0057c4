//! `PeerLink`: everything about one peer. Makes the calls to it, hands on what comes in from it, counts and logs.
//!
//! What is called when, what is given up and what may be used is `core::replication::peer`'s to say.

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

/// Heartbeats that may be unanswered at once; each lasts as long as it takes to break a link.
const HEARTBEATS_MAX: usize = 2;

/// Limits and times of every link.
#[derive(Debug, Clone, Copy)]
pub struct PeerLinkConfig {
    /// When a link is broken, settling, steady.
    pub link: LinkRules,
    /// The outbox.
    pub outbox: OutboxLimits,
    /// Longest wait for the answer to a push or a join.
    pub call_timeout: Duration,
}

/// Edges from a link up to `Causality`, and to `View`.
#[derive(Debug, Clone)]
pub struct PeerLinkEdges {
    /// A batch came in.
    pub deliver: Edge<DeliverBatch>,
    /// The peer has what was pushed to it.
    pub push_acknowledged: Edge<PushAcknowledged>,
    /// A join has ended.
    pub repair_ended: Edge<RepairFetched>,
    /// To `View`: the peer knows another cluster.
    pub cluster_reported: Edge<ClusterReported>,
    /// To `View`: the peer has fallen silent, or answers again.
    pub reachability_changed: Edge<ReachabilityChanged>,
}

/// What a [`PeerLink`] is made of; all but the peer is the same for every link of a node.
#[derive(Debug, Clone)]
pub struct PeerLinkParts {
    /// Limits and times.
    pub config: PeerLinkConfig,
    /// To `Causality` and `View`.
    pub edges: PeerLinkEdges,
    /// The gate to the network.
    pub transport: Rc<dyn PeerTransport>,
    /// Where it counts.
    pub metrics: Metrics,
    /// Its time.
    pub uptime: Uptime,
}

/// The actor; see the module.
#[derive(Debug)]
pub struct PeerLink {
    peer: PeerChannel,
    /// The peer's name in the metrics.
    label: String,
    /// Heartbeats that are unanswered now.
    heartbeats: usize,
    last_beat: Option<SendHeartbeat>,
    /// Whether it was told that the peer does not understand this replica.
    is_foreign: bool,
    /// Whether the peer answered when `View` was last told.
    told_answers: Option<bool>,
    parts: PeerLinkParts,
}

impl PeerLink {
    /// A link to `peer` that has not answered yet.
    pub fn new(peer: Address, parts: PeerLinkParts) -> Self {
        let rules = &parts.config;
        Self {
            peer: PeerChannel::new(peer, rules.link, rules.outbox),
            label: peer.to_string(),
            heartbeats: 0,
            last_beat: None,
            is_foreign: false,
            told_answers: None,
            parts,
        }
    }

    fn now(&self) -> Millis {
        self.parts.uptime.now()
    }

    fn address(&self) -> Address {
        self.peer.address()
    }

    /// Calls the peer; `then` gets its answer, or in words why there is none.
    fn call<A, T>(&self, call: Call, body: Bytes, ctx: &mut Context<Self>, then: T)
    where
        A: DeserializeOwned,
        T: FnOnce(&mut Self, Result<A, String>, &mut Context<Self>) + 'static,
    {
        let timeout = match call {
            Call::Heartbeat => Duration::from_millis(self.parts.config.link.break_ms),
            Call::Push | Call::Join | Call::Forward => self.parts.config.call_timeout,
        };
        let transport = &self.parts.transport;
        let answer = transport.call(self.address(), call, body, timeout);
        let handled = answer.into_actor(self).map(move |answer, link, ctx| {
            let answer = link.decode(call, answer);
            then(link, answer, ctx);
        });
        ctx.spawn(handled);
    }

    fn decode<A: DeserializeOwned>(
        &mut self,
        call: Call,
        answer: Result<Bytes, CallError>,
    ) -> Result<A, String> {
        if call == Call::Heartbeat {
            self.note_whether_understood(&answer);
        }
        let bytes = answer.map_err(|error| error.to_string())?;
        wire::decode(&bytes).map_err(|error: WireError| {
            let malformed = &self.parts.metrics.peer_messages_malformed;
            malformed.with_label_values(&[call.name()]).inc();
            error.to_string()
        })
    }

    // --- link ---

    fn note_whether_understood(&mut self, answer: &Result<Bytes, CallError>) {
        // No such route, or no such message.
        let is_foreign = matches!(answer, Err(CallError::Refused(404 | 400)));
        if is_foreign && !self.is_foreign {
            log::error!(
                "{} does not understand this replica: it runs another version, or is none",
                self.address()
            );
        }
        self.is_foreign = is_foreign || self.is_foreign && answer.is_err();
    }

    fn send_heartbeat(&mut self, ctx: &mut Context<Self>) {
        self.note_standing();
        let Some(beat) = self.last_beat.clone() else {
            return;
        };
        if self.heartbeats < HEARTBEATS_MAX {
            self.heartbeats += 1;
            self.call(Call::Heartbeat, beat.heartbeat, ctx, Self::heartbeat_ended);
        }
    }

    fn heartbeat_ended(
        &mut self,
        answer: Result<HeartbeatResponse, String>,
        ctx: &mut Context<Self>,
    ) {
        self.heartbeats -= 1;
        match answer {
            Ok(HeartbeatResponse { from, cluster }) => {
                if let Some(change) = self
                    .peer
                    .record_heartbeat_response(from.generation, self.now())
                {
                    self.note_change(change);
                    self.push_next(ctx);
                }
                if let Some(cluster) = cluster {
                    self.parts
                        .edges
                        .cluster_reported
                        .tell(ClusterReported { from, cluster });
                }
            }
            Err(error) => log::debug!("heartbeat to {}: {error}", self.address()),
        }
        self.note_standing();
    }

    fn note_change(&self, change: LinkChange) {
        match change {
            LinkChange::None => {}
            LinkChange::Fresh => log::info!("link to {} is up", self.address()),
            LinkChange::Recovered(outage) => {
                let peer = self.address();
                log::info!("link to {peer} answers again after {outage} ms");
            }
        }
    }

    fn note_standing(&mut self) {
        let (peer, now) = (self.address(), self.now());
        let turn = self.peer.poll_transition(now);
        let standing = self.peer.link_state(now);
        self.tell_whether_it_answers(self.peer.is_reachable(now));
        let state = match standing {
            LinkState::Broken => 0,
            LinkState::Settling => 1,
            LinkState::Steady => 2,
        };
        let gauge = &self.parts.metrics.link_state;
        gauge.with_label_values(&[&self.label]).set(state);
        match turn {
            LinkTransition::None => {}
            LinkTransition::Broke => {
                log::info!("link to {peer} is broken");
                self.parts.transport.disconnect(peer);
                self.note_outbox();
            }
            LinkTransition::Settled => log::info!("link to {peer} is steady"),
        }
    }

    /// Requests may go to it as soon as it answers, though no data yet.
    fn tell_whether_it_answers(&mut self, answers: bool) {
        if self.told_answers.replace(answers) != Some(answers) {
            let peer = self.address();
            self.parts
                .edges
                .reachability_changed
                .tell(ReachabilityChanged {
                    peer,
                    reachable: answers,
                });
        }
    }

    // --- pushes ---

    fn push_next(&mut self, ctx: &mut Context<Self>) {
        if let Some((flight, batch)) = self.peer.next_push(self.now()) {
            let (body, stream) = (wire::encode(&batch).into(), batch.writer);
            self.call(Call::Push, body, ctx, move |link, answer, ctx| {
                if let Ok(PushResponse::Admitted(upto)) = answer {
                    let by = link.address();
                    let copied = PushAcknowledged {
                        peer: by,
                        writer: stream,
                        upto,
                    };
                    link.parts.edges.push_acknowledged.tell(copied);
                }
                link.push_ended(flight, &answer, ctx);
            });
        }
        self.note_outbox();
    }

    fn push_ended(
        &mut self,
        flight: PushEpoch,
        answer: &Result<PushResponse, String>,
        ctx: &mut Context<Self>,
    ) {
        self.count_push(answer);
        let answered = answer.as_ref().ok().copied();
        match self.peer.finish_push(flight, answered, self.now()) {
            PushOutcome::Stale => return,
            PushOutcome::Admitted(change) => {
                self.note_change(change);
                self.note_standing();
            }
            PushOutcome::Failed => log::debug!("push to {}: {answer:?}", self.address()),
        }
        self.push_next(ctx);
    }

    fn count_push(&self, answer: &Result<PushResponse, String>) {
        let result = match answer {
            Ok(PushResponse::Admitted(_)) => "admitted",
            Ok(PushResponse::Refused(refusal)) => refusal.label(),
            Err(_) => "failed",
        };
        let pushes = &self.parts.metrics.pushes;
        pushes.with_label_values(&[&self.label, result]).inc();
    }

    fn note_outbox(&self) {
        let gauge = &self.parts.metrics.outbox_writes;
        let waiting = as_gauge(self.peer.backlog());
        gauge.with_label_values(&[&self.label]).set(waiting);
    }

    // --- joins ---

    fn fetch(&self, fetch: &FetchRepair, ctx: &mut Context<Self>) {
        let (from, asked) = (fetch.peer, self.now());
        let number = (fetch.request.from.generation, fetch.request.number);
        let joined = &self.parts.edges.repair_ended;
        if !self.peer.may_repair(asked) {
            let result = Ok(None);
            return joined.tell(RepairFetched {
                from,
                request_id: number,
                result,
            });
        }
        let body = wire::encode(&fetch.request).into();
        self.call(Call::Join, body, ctx, move |link, answer, _| {
            let result = match answer {
                _ if !link.peer.may_use_response(asked, link.now()) => {
                    Err("the link was out for too long meanwhile".to_owned())
                }
                Ok(RepairResponse::Refused(refusal)) => Err(format!("{refusal:?}")),
                Ok(response) => Ok(Some(response)),
                Err(error) => Err(error),
            };
            link.parts.edges.repair_ended.tell(RepairFetched {
                from,
                request_id: number,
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
            // It has no such label if nothing was ever counted.
            let _ = gauge.remove_label_values(&[&self.label]);
        }
        self.parts.transport.disconnect(self.address());
    }
}

impl Handler<Mail<SendHeartbeat>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<SendHeartbeat>, ctx: &mut Context<Self>) {
        self.last_beat = Some(mail.open());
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
                log::info!("outbox for {peer} is full; it will be repaired by a join");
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
            None => self.parts.edges.deliver.tell(DeliverBatch { batch, reply }),
            Some(refusal) => drop(reply.send(PushResponse::Refused(refusal))),
        }
    }
}

impl Handler<Mail<FetchRepair>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchRepair>, ctx: &mut Context<Self>) {
        self.fetch(&mail.open(), ctx);
    }
}

impl Handler<Mail<SetRemoved>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<SetRemoved>, _: &mut Context<Self>) {
        self.peer.set_removed(mail.open().removed);
        self.note_outbox();
    }
}
