//! Requests about a shard that this node does not keep: passed on, whole and unparsed, to a member of it.
//!
//! A request is passed on once: who gets it answers it or says why not, so it cannot go round, whatever maps the nodes go by. Who
//! does not answer is not asked again until its link answers, which heartbeats see to; so no client waits for it twice.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::body::to_bytes;
use actix_web::http::StatusCode;
use actix_web::http::header::HeaderValue;
use bytes::Bytes;
use futures::FutureExt;
use tokio::time::Instant;

use super::answer::{Problem, json};
use super::conditional::{asks_conditionally, is_conditional};
use super::gateway::Gateway;
use super::kvs;
use super::list;
use super::pieces;
use crate::core::id::{Address, ShardId};
use crate::core::sharding::map::MapId;
use crate::core::sharding::routing::{OwnerChoice, Topology};
use crate::core::wire::{
    self, ForwardRequest, ForwardResponse, ForwardedOperation, KvsAnswer, KvsRequest, ListRequest,
    ServingStatus,
};
use crate::messages::causality::{ClientRefusal, DigestReport};
use crate::messages::mailbox::MailboxError;
use crate::transport::{Call, CallError, PeerTransport};

/// How often the map may turn out to be another one while one request is on its way.
pub(super) const MAPS_MAX: u32 = 4;

/// The entrance to one replica, with the ways to the others. One for each thread.
#[derive(Debug)]
pub struct Forwarder {
    gateway: Gateway,
    transport: Rc<dyn PeerTransport>,
    /// Counts requests, so that they take turns.
    turn: Cell<usize>,
}

/// How long a node that is asked by a later map than its own waits for that, in milliseconds: it was sent to it at the same time.
const BEHIND_MS: u64 = 500;

/// How long a request that is on its way to another node when this one stops may still be answered, in milliseconds.
const LAST_FORWARDS_MS: u64 = 100;

/// How long a conditional write waits at its owner for dependencies if the client stated no wait.
/// It cannot fail over to an owner that has them, so it waits for a push that is still in flight.
const CONDITIONAL_WAIT_MS: u64 = 100;

/// What asking one node has come to.
enum Attempt {
    /// This is the answer.
    Answered(ForwardResponse),
    /// It was not done there; somebody else may be asked.
    NotDone,
    /// The node is too busy to take the call; nothing was applied.
    Overloaded,
    /// Nobody can tell whether it was done there.
    Unknown,
}

impl Forwarder {
    /// The entrance `gateway`, with `transport` as the way to others.
    pub fn new(gateway: Gateway, transport: Rc<dyn PeerTransport>) -> Self {
        Self {
            gateway,
            transport,
            turn: Cell::new(0),
        }
    }

    /// The entrance to this replica itself.
    pub fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    /// Answers a client's request, here or by a member of the key's shard.
    pub async fn kvs(&self, request: KvsRequest) -> KvsAnswer {
        let answered = self.route_kvs(request, None).await;
        let response = answered.unwrap_or_else(Problem::into_response);
        to_answer(response)
    }

    /// `client` is who sends the request.
    pub(super) async fn route_kvs(
        &self,
        mut request: KvsRequest,
        client: Option<IpAddr>,
    ) -> Result<HttpResponse, Problem> {
        let limits = self.gateway.limits();
        let wait_ms = request.wait_ms.unwrap_or(limits.wait_default_ms);
        // However often it is routed anew, its client waits once.
        let until = Instant::now() + Duration::from_millis(wait_ms.min(limits.wait_max_ms));
        let conditional_wait_ms = match request.wait_ms {
            Some(_) => 0,
            None => CONDITIONAL_WAIT_MS.min(limits.wait_max_ms),
        };
        let mut own = None;
        for _ in 0..MAPS_MAX {
            let topology = self.gateway.topology();
            if !topology.owns(topology.map.shard_of(&request.key)) {
                break;
            }
            match kvs::perform(&request, None, client, &self.gateway).await {
                // Keys are being dealt anew.
                Err(Problem::Refused(ClientRefusal::Moved)) => {
                    until_map_after(&self.gateway, topology.map.id()).await;
                    request.wait_ms = Some(left_ms(until));
                }
                // What this keeper does not have yet another one may have.
                Err(problem) if lacks_data(&problem) && topology.map.is_sharded() => {
                    own = Some(problem);
                    break;
                }
                served => return served,
            }
        }
        if self.gateway.topology().is_removed() {
            return Err(Problem::Refused(ClientRefusal::Removed));
        }
        let answered = if is_conditional(&request) {
            let wait_ms = || left_ms(until).max(conditional_wait_ms);
            let question = || ForwardedOperation::Kvs(request.clone()).waiting(wait_ms());
            self.ask_members(OwnerChoice::First, question).await
        } else {
            self.ask_in_turn(&ForwardedOperation::Kvs(request), until)
                .await
        };
        let answered = answered.and_then(relayed);
        // If nobody else can answer, that is what is to be told.
        answered.map_err(|problem| match (problem, own) {
            (Problem::CannotForward { unknown: false }, Some(own)) => own,
            (problem, _) => problem,
        })
    }

    /// Has a client's request answered by another node, which may wait so long.
    pub(super) async fn ask_in_turn(
        &self,
        request: &ForwardedOperation,
        until: Instant,
    ) -> Result<ForwardResponse, Problem> {
        let ask = |until: Option<Instant>| {
            self.ask_members(self.next_turn(), move || {
                request.clone().waiting(until.map_or(0, left_ms))
            })
        };
        // First somebody who can do it at once is looked for.
        match ask(None).await? {
            ForwardResponse::Kvs(refused) if is_refusal(&refused) && left_ms(until) > 0 => {
                ask(Some(until)).await
            }
            answer => Ok(answer),
        }
    }

    /// How many keys a shard has; the shard must exist.
    pub(super) async fn key_count(&self, shard: ShardId) -> Result<u64, Problem> {
        let topology = self.gateway.topology();
        // Who has just been added, or is back, does not have them all.
        let own = topology.owns(shard) && self.gateway.status().await? == ServingStatus::Serving;
        if own {
            let report = self.gateway.digest().await?;
            // Keys may have been dealt anew while it was made.
            if shard_counted(&report) == Some(shard) {
                return Ok(report.summary.keys);
            }
        }
        match self
            .ask_members(self.next_turn(), || ForwardedOperation::KeyCount(shard))
            .await?
        {
            ForwardResponse::Keys(keys) => Ok(keys),
            _ => Err(Problem::CannotForward { unknown: false }),
        }
    }

    fn next_turn(&self) -> OwnerChoice {
        OwnerChoice::Rotating(self.turn.replace(self.turn.get().wrapping_add(1)))
    }

    /// Asks members of a shard until this node stops.
    async fn ask_members(
        &self,
        choice: OwnerChoice,
        question: impl Fn() -> ForwardedOperation,
    ) -> Result<ForwardResponse, Problem> {
        let stopping = Problem::Refused(ClientRefusal::Stopping);
        if *self.gateway.stopping().get() {
            return Err(stopping);
        }
        let is_repeatable = question().is_repeatable();
        tokio::select! {
            biased;
            answer = self.ask_each_member(choice, question) => answer,
            () = self.until_stopped() => Err(if is_repeatable {
                stopping
            } else {
                Problem::CannotForward { unknown: true }
            }),
        }
    }

    async fn until_stopped(&self) {
        self.gateway.stopping().wait_for(|stopping| *stopping).await;
        tokio::time::sleep(Duration::from_millis(LAST_FORWARDS_MS)).await;
    }

    /// Asks one member after the other until one has an answer that is no refusal; else the first refusal is the answer. Who refuses after
    /// it was given time has the last word, or the client would wait as long for each. `question` is made anew for each, since time passes.
    async fn ask_each_member(
        &self,
        choice: OwnerChoice,
        question: impl Fn() -> ForwardedOperation,
    ) -> Result<ForwardResponse, Problem> {
        let mut tried = BTreeSet::new();
        let mut refusal = None;
        let mut other_maps = 0;
        loop {
            let (ask, topology) = (question(), self.gateway.topology());
            if let ForwardedOperation::List(list) = &ask
                && list.of.shard_count() != topology.map.shard_count()
            {
                return Err(Problem::Refused(ClientRefusal::Moved));
            }
            let shard = shard_of(&ask, &topology);
            let mut candidates = topology.candidates(shard, choice).into_iter();
            let Some(node) = candidates.find(|node| !tried.contains(node)) else {
                break;
            };
            tried.insert(node);
            match self.attempt(node, &ask, &topology).await {
                Attempt::Answered(ForwardResponse::Kvs(answer)) if is_refusal(&answer) => {
                    refusal.get_or_insert(ForwardResponse::Kvs(answer));
                    if wait_of(&ask) > 0 || !choice.fails_over_on_refusal() {
                        break;
                    }
                }
                Attempt::Answered(ForwardResponse::OtherMap(map)) => {
                    other_maps += 1;
                    if other_maps > MAPS_MAX {
                        break;
                    }
                    if map.id() > topology.map.id() {
                        let id = map.id();
                        self.gateway.learn_map(map);
                        let limit_ms = self.gateway.forward_timeout_ms();
                        until(&self.gateway, |known| known.map.id() >= id, limit_ms).await;
                        tried.clear();
                    }
                }
                Attempt::Overloaded if !choice.fails_over_on_refusal() => {
                    return Err(Problem::OVERLOADED);
                }
                Attempt::Answered(ForwardResponse::NotServing | ForwardResponse::NotKept)
                | Attempt::Overloaded
                | Attempt::NotDone => {}
                Attempt::Answered(answer) => return Ok(answer),
                Attempt::Unknown if ask.is_repeatable() => {}
                Attempt::Unknown => return Err(Problem::CannotForward { unknown: true }),
            }
        }
        refusal.ok_or(Problem::CannotForward { unknown: false })
    }

    /// One question to one node. It ends soon after the node has fallen silent, whatever time is left.
    async fn attempt(
        &self,
        node: Address,
        ask: &ForwardedOperation,
        topology: &Topology,
    ) -> Attempt {
        let forward = ForwardRequest {
            from: topology.own_address,
            map: topology.map.id(),
            operation: ask.clone(),
        };
        let limit = self.gateway.forward_timeout_ms() + wait_of(ask) + copies_wait_of(ask);
        let limit = Duration::from_millis(limit);
        let body = wire::encode(&forward).into();
        let call = self.transport.call(node, Call::Forward, body, limit);
        let answer = tokio::select! {
            biased;
            answer = call => answer,
            () = self.until_silent(node, ask) => Err(CallError::TimedOut(limit)),
        };
        let (outcome, attempt) = match answer.map(|bytes| wire::decode(&bytes)) {
            Ok(Ok(ForwardResponse::GivenUp)) => ("unanswered", Attempt::Unknown),
            Ok(Ok(answer)) => (outcome_of(&answer), Attempt::Answered(answer)),
            Ok(Err(error)) => {
                log::debug!("answer of {node} to a forwarded request: {error}");
                self.gateway.count_malformed(Call::Forward);
                ("malformed", Attempt::Unknown)
            }
            Err(CallError::Refused(503)) => ("refused", Attempt::Overloaded),
            Err(CallError::Refused(_)) => ("refused", Attempt::NotDone),
            Err(error) => {
                log::debug!("forwarding to {node}: {error}");
                if error.may_have_acted() {
                    self.transport.disconnect(node);
                    ("unanswered", Attempt::Unknown)
                } else {
                    ("unreachable", Attempt::NotDone)
                }
            }
        };
        let forwards = &self.gateway.metrics().forwards;
        forwards.with_label_values(&[outcome]).inc();
        attempt
    }

    async fn until_silent(&self, node: Address, ask: &ForwardedOperation) {
        let routes = self.gateway.routes();
        routes
            .wait_for(|topology| !topology.is_reachable(node))
            .await;
        if !ask.is_repeatable() {
            // If it turns out that no connection was made, nothing was sent, and another node may be asked.
            let connecting = self.gateway.connect_timeout_ms();
            tokio::time::sleep(Duration::from_millis(connecting)).await;
        }
    }
}

/// Waits until this is so of what this node routes by, or for so long; returns whether it is.
async fn until(gateway: &Gateway, so: impl Fn(&Topology) -> bool, limit_ms: u64) -> bool {
    let turned = gateway.routes().wait_for(so);
    let limit = Duration::from_millis(limit_ms);
    tokio::time::timeout(limit, turned).await.is_ok()
}

/// Waits until this node goes by a later map, for as long as a forwarded request may take.
pub(super) async fn until_map_after(gateway: &Gateway, id: MapId) {
    let limit_ms = gateway.forward_timeout_ms();
    until(gateway, |known| known.map.id() > id, limit_ms).await;
}

pub(super) fn left_ms(until: Instant) -> u64 {
    let left = until.saturating_duration_since(Instant::now());
    u64::try_from(left.as_millis()).unwrap_or(u64::MAX)
}

/// Whether a keeper has refused a request since data has still to come to it, from whoever else has them.
fn lacks_data(problem: &Problem) -> bool {
    matches!(problem, Problem::Refused(ClientRefusal::Starting))
}

/// The shard whose keys were counted.
fn shard_counted(report: &DigestReport) -> Option<ShardId> {
    report.writer.map(|stream| stream.range.shard())
}

fn shard_of(ask: &ForwardedOperation, topology: &Topology) -> ShardId {
    match ask {
        ForwardedOperation::Kvs(request) => topology.map.shard_of(&request.key),
        ForwardedOperation::KeyCount(shard) => *shard,
        ForwardedOperation::List(list) => list.of.shard(),
    }
}

/// How long it may be parked, in milliseconds.
fn wait_of(ask: &ForwardedOperation) -> u64 {
    match ask {
        ForwardedOperation::Kvs(KvsRequest { wait_ms, .. })
        | ForwardedOperation::List(ListRequest { wait_ms, .. }) => wait_ms.unwrap_or(0),
        ForwardedOperation::KeyCount(_) => 0,
    }
}

/// How long its answer may wait for other replicas to have what is written.
fn copies_wait_of(ask: &ForwardedOperation) -> u64 {
    match ask {
        ForwardedOperation::Kvs(request) if request.replicas > 1 => request.replicas_wait_ms,
        _ => 0,
    }
}

fn is_refusal(answer: &KvsAnswer) -> bool {
    answer.status == StatusCode::SERVICE_UNAVAILABLE.as_u16()
}

fn outcome_of(answer: &ForwardResponse) -> &'static str {
    match answer {
        ForwardResponse::Kvs(answer) if is_refusal(answer) => "refused",
        ForwardResponse::Kvs(_) | ForwardResponse::Keys(_) | ForwardResponse::Listed(_) => {
            "answered"
        }
        ForwardResponse::NotServing | ForwardResponse::GivenUp => "not_serving",
        ForwardResponse::NotKept | ForwardResponse::OtherMap(_) => "other_map",
    }
}

/// Answers what another node has passed on.
pub(super) async fn answer(forward: ForwardRequest, gateway: &Gateway) -> ForwardResponse {
    // Who asks waits for no longer than its own limit, which is counted from before.
    let limit_ms = BEHIND_MS.min(gateway.forward_timeout_ms() / 2);
    until(gateway, |known| known.map.id() >= forward.map, limit_ms).await;
    // While the link to the sender is down, a write may have been on its way since before a cut: its client has been told that it failed, and may
    // have written anew. If the sender has given up, its connection is closed by the time that the link is up, and with it this request.
    if !forward.operation.is_repeatable()
        && !until(gateway, |known| known.is_reachable(forward.from), limit_ms).await
    {
        return ForwardResponse::NotServing;
    }
    let topology = gateway.topology();
    if forward.map != topology.map.id() {
        return ForwardResponse::OtherMap(topology.map.clone());
    }
    if !topology.owns(shard_of(&forward.operation, &topology)) {
        return ForwardResponse::NotKept;
    }
    match gateway.status().await {
        Ok(ServingStatus::Serving) => {}
        // `NotServing` would send the write to the next owner, while this one takes others.
        Err(MailboxError::Full) if asks_conditionally(&forward.operation) => {
            return ForwardResponse::Kvs(to_answer(Problem::OVERLOADED.into_response()));
        }
        Ok(_) | Err(_) => return ForwardResponse::NotServing,
    }
    let repeatable = forward.operation.is_repeatable();
    let sender = forward.from.socket().map(|socket| socket.ip());
    match forward.operation {
        ForwardedOperation::Kvs(request) => {
            let routes = gateway.routes();
            let served = tokio::select! {
                biased;
                served = kvs::perform(&request, None, sender, gateway) => served,
                // As above: it may wait for long, and its client has been told by then that it failed.
                () = routes.wait_for(|known| !known.is_reachable(forward.from)), if !repeatable => {
                    return ForwardResponse::GivenUp;
                }
            };
            match served {
                Ok(response) => ForwardResponse::Kvs(to_answer(response)),
                Err(problem) => refusal(problem, forward.map, gateway).await,
            }
        }
        ForwardedOperation::List(request) => match list::serve(&request, gateway).await {
            Ok(page) => ForwardResponse::Listed(page),
            Err(problem) => refusal(problem, forward.map, gateway).await,
        },
        ForwardedOperation::KeyCount(shard) => match gateway.digest().await {
            Ok(report) if shard_counted(&report) == Some(shard) => {
                ForwardResponse::Keys(report.summary.keys)
            }
            Ok(_) => ForwardResponse::OtherMap(gateway.topology().map.clone()),
            Err(_) => ForwardResponse::NotServing,
        },
    }
}

/// What is told of a request that was found by this map and not done here.
async fn refusal(problem: Problem, map: MapId, gateway: &Gateway) -> ForwardResponse {
    match problem {
        Problem::Refused(ClientRefusal::Moved) => {
            until_map_after(gateway, map).await;
            ForwardResponse::OtherMap(gateway.topology().map.clone())
        }
        // It was waiting here until this node stopped serving. Another member may still answer it.
        Problem::Refused(
            ClientRefusal::Stopping | ClientRefusal::Removed | ClientRefusal::Starting,
        ) => ForwardResponse::NotServing,
        // The actors ended on the way, perhaps after it was done.
        Problem::Gone => ForwardResponse::GivenUp,
        problem => ForwardResponse::Kvs(to_answer(problem.into_response())),
    }
}

fn to_answer(response: HttpResponse) -> KvsAnswer {
    let status = response.status().as_u16();
    let metadata = response.headers().get(kvs::HEADER);
    let metadata = metadata.map(|value| Bytes::copy_from_slice(value.as_bytes()));
    // All bodies of this layer are there already.
    let body = to_bytes(response.into_body()).now_or_never();
    let body = body.and_then(Result::ok).unwrap_or_default();
    KvsAnswer {
        status,
        body,
        metadata,
    }
}

pub(super) fn relayed(answer: ForwardResponse) -> Result<HttpResponse, Problem> {
    let ForwardResponse::Kvs(answer) = answer else {
        return Err(Problem::CannotForward { unknown: false });
    };
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
    let mut response = json(status, pieces::body(answer.body));
    let metadata = answer.metadata.map(HeaderValue::from_maybe_shared);
    if let Some(Ok(metadata)) = metadata {
        response.headers_mut().insert(kvs::HEADER, metadata);
    }
    Ok(response)
}
