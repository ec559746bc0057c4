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
use crate::core::replication::link::{Change, LinkRules, Standing};
use crate::core::replication::outbox::OutboxLimits;
use crate::core::replication::peer::{Ended, Flight, Peer, Published, Turn};
use crate::core::wire::{self, HeartbeatAnswer, JoinAnswer, PushAnswer, WireError};
use crate::messages::causality::{Copied, Deliver, JoinEnded};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{Beat, FetchJoin, MarkRemoved, PeerCalled, Publish, TakeBatch};
use crate::messages::view::{ClusterHeard, LinkTurned};
use crate::metrics::{Metrics, as_gauge};
use crate::time::Uptime;
use crate::transport::{Call, CallError, PeerTransport};

/// Heartbeats that may be unanswered at once; each lasts as long as it takes to break a link.
const HEARTBEATS_MAX: usize = 2;

/// Limits and times of every link.
#[derive(Debug, Clone, Copy)]
pub struct PeerLinkRules {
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
    pub deliver: Edge<Deliver>,
    /// The peer has what was pushed to it.
    pub copied: Edge<Copied>,
    /// A join has ended.
    pub joined: Edge<JoinEnded>,
    /// To `View`: the peer knows another cluster.
    pub cluster: Edge<ClusterHeard>,
    /// To `View`: the peer has fallen silent, or answers again.
    pub turned: Edge<LinkTurned>,
}

/// What a [`PeerLink`] is made of; all but the peer is the same for every link of a node.
#[derive(Debug, Clone)]
pub struct PeerLinkParts {
    /// Limits and times.
    pub rules: PeerLinkRules,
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
    peer: Peer,
    /// The peer's name in the metrics.
    label: String,
    /// Heartbeats that are unanswered now.
    heartbeats: usize,
    last_beat: Option<Beat>,
    /// Whether it was told that the peer does not understand this replica.
    is_foreign: bool,
    /// Whether the peer answered when `View` was last told.
    told_answers: Option<bool>,
    parts: PeerLinkParts,
}

impl PeerLink {
    /// A link to `peer` that has not answered yet.
    pub fn new(peer: Address, parts: PeerLinkParts) -> Self {
        let rules = &parts.rules;
        Self {
            peer: Peer::new(peer, rules.link, rules.outbox),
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
            Call::Heartbeat => Duration::from_millis(self.parts.rules.link.break_ms),
            Call::Push | Call::Join | Call::Forward => self.parts.rules.call_timeout,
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
        answer: Result<HeartbeatAnswer, String>,
        ctx: &mut Context<Self>,
    ) {
        self.heartbeats -= 1;
        match answer {
            Ok(HeartbeatAnswer { from, cluster }) => {
                if let Some(change) = self.peer.answered(from.generation, self.now()) {
                    self.note_change(change);
                    self.push_next(ctx);
                }
                if let Some(cluster) = cluster {
                    self.parts
                        .edges
                        .cluster
                        .tell(ClusterHeard { from, cluster });
                }
            }
            Err(error) => log::debug!("heartbeat to {}: {error}", self.address()),
        }
        self.note_standing();
    }

    fn note_change(&self, change: Change) {
        match change {
            Change::None => {}
            Change::Fresh => log::info!("link to {} is up", self.address()),
            Change::Answering(outage) => {
                let peer = self.address();
                log::info!("link to {peer} answers again after {outage} ms");
            }
        }
    }

    fn note_standing(&mut self) {
        let (peer, now) = (self.address(), self.now());
        let turn = self.peer.look(now);
        let standing = self.peer.standing(now);
        self.tell_whether_it_answers(self.peer.answers(now));
        let state = match standing {
            Standing::Broken => 0,
            Standing::Settling => 1,
            Standing::Steady => 2,
        };
        let gauge = &self.parts.metrics.link_state;
        gauge.with_label_values(&[&self.label]).set(state);
        match turn {
            Turn::None => {}
            Turn::Broke => {
                log::info!("link to {peer} is broken");
                self.parts.transport.disconnect(peer);
                self.note_outbox();
            }
            Turn::Steadied => log::info!("link to {peer} is steady"),
        }
    }

    /// Requests may go to it as soon as it answers, though no data yet.
    fn tell_whether_it_answers(&mut self, answers: bool) {
        if self.told_answers.replace(answers) != Some(answers) {
            let peer = self.address();
            self.parts.edges.turned.tell(LinkTurned { peer, answers });
        }
    }

    // --- pushes ---

    fn push_next(&mut self, ctx: &mut Context<Self>) {
        if let Some((flight, batch)) = self.peer.next_push(self.now()) {
            let (body, stream) = (wire::encode(&batch).into(), batch.stream);
            self.call(Call::Push, body, ctx, move |link, answer, ctx| {
                if let Ok(PushAnswer::Admitted(upto)) = answer {
                    let by = link.address();
                    let copied = Copied { by, stream, upto };
                    link.parts.edges.copied.tell(copied);
                }
                link.push_ended(flight, &answer, ctx);
            });
        }
        self.note_outbox();
    }

    fn push_ended(
        &mut self,
        flight: Flight,
        answer: &Result<PushAnswer, String>,
        ctx: &mut Context<Self>,
    ) {
        self.count_push(answer);
        let answered = answer.as_ref().ok().copied();
        match self.peer.push_answered(flight, answered, self.now()) {
            Ended::Late => return,
            Ended::Admitted(change) => {
                self.note_change(change);
                self.note_standing();
            }
            Ended::GivenUp => log::debug!("push to {}: {answer:?}", self.address()),
        }
        self.push_next(ctx);
    }

    fn count_push(&self, answer: &Result<PushAnswer, String>) {
        let result = match answer {
            Ok(PushAnswer::Admitted(_)) => "admitted",
            Ok(PushAnswer::Refused(refusal)) => refusal.name(),
            Err(_) => "failed",
        };
        let pushes = &self.parts.metrics.pushes;
        pushes.with_label_values(&[&self.label, result]).inc();
    }

    fn note_outbox(&self) {
        let gauge = &self.parts.metrics.outbox_writes;
        let waiting = as_gauge(self.peer.waiting());
        gauge.with_label_values(&[&self.label]).set(waiting);
    }

    // --- joins ---

    fn fetch(&self, fetch: &FetchJoin, ctx: &mut Context<Self>) {
        let (from, asked) = (fetch.from, self.now());
        let number = (fetch.request.from.generation, fetch.request.number);
        let joined = &self.parts.edges.joined;
        if !self.peer.may_join(asked) {
            let result = Ok(None);
            return joined.tell(JoinEnded {
                from,
                number,
                result,
            });
        }
        let body = wire::encode(&fetch.request).into();
        self.call(Call::Join, body, ctx, move |link, answer, _| {
            let result = match answer {
                _ if !link.peer.may_use(asked, link.now()) => {
                    Err("the link was out for too long meanwhile".to_owned())
                }
                Ok(JoinAnswer::Refused(refusal)) => Err(format!("{refusal:?}")),
                Ok(response) => Ok(Some(response)),
                Err(error) => Err(error),
            };
            link.parts.edges.joined.tell(JoinEnded {
                from,
                number,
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

impl Handler<Mail<Beat>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<Beat>, ctx: &mut Context<Self>) {
        self.last_beat = Some(mail.open());
        self.send_heartbeat(ctx);
    }
}

impl Handler<Mail<PeerCalled>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerCalled>, ctx: &mut Context<Self>) {
        if self.peer.called(mail.open().generation) {
            log::info!("{} announced itself", self.address());
            self.send_heartbeat(ctx);
        }
    }
}

impl Handler<Mail<Publish>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<Publish>, ctx: &mut Context<Self>) {
        match self.peer.publish(mail.open().pushed, self.now()) {
            Published::Skipped => return,
            Published::Waiting => {}
            Published::Overflow => {
                let peer = &self.label;
                log::info!("outbox for {peer} is full; it will be repaired by a join");
                let overflows = &self.parts.metrics.outbox_overflows;
                overflows.with_label_values(&[peer]).inc();
            }
        }
        self.push_next(ctx);
    }
}

impl Handler<Mail<TakeBatch>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeBatch>, _: &mut Context<Self>) {
        let TakeBatch { batch, reply } = mail.open();
        match self.peer.refuses_batch(self.now()) {
            None => self.parts.edges.deliver.tell(Deliver { batch, reply }),
            Some(refusal) => drop(reply.send(PushAnswer::Refused(refusal))),
        }
    }
}

impl Handler<Mail<FetchJoin>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchJoin>, ctx: &mut Context<Self>) {
        self.fetch(&mail.open(), ctx);
    }
}

impl Handler<Mail<MarkRemoved>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<MarkRemoved>, _: &mut Context<Self>) {
        self.peer.set_removed(mail.open().removed);
        self.note_outbox();
    }
}
