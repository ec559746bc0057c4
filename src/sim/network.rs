//! The simulated network: delays, loses, doubles, cuts and holds by seed, and remembers all that
//! passed as one hash.

mod state;
mod transport;

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use serde::Serialize;
use tokio::time::Instant;

use self::state::State;
use self::transport::Transport;
use crate::core::id::Address;
use crate::http::forward::Forwarder;
use crate::http::internal::PeerProblem;
use crate::node::Node;
use crate::transport::{Call, CallError, PeerTransport};

/// What the network does to every message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct NetworkConditions {
    /// Shortest way, in microseconds.
    pub delay_min_us: u64,
    /// Longest way, but for stragglers.
    pub delay_max_us: u64,
    /// In a thousand: ways that take up to a hundred times as long, and so are overtaken.
    pub stragglers: u32,
    /// In a thousand: messages lost.
    pub loss: u32,
    /// In a thousand: messages that arrive twice; a client's request that is passed on never does, nor over HTTP.
    pub doubles: u32,
}

impl NetworkConditions {
    /// Fast and faultless.
    pub const RELIABLE: Self = Self {
        delay_min_us: 100,
        delay_max_us: 2_000,
        stragglers: 0,
        loss: 0,
        doubles: 0,
    };
}

/// The network that all nodes share. Cheap to clone.
#[derive(Clone)]
pub struct Network(Rc<RefCell<State>>);

/// What happened on the network.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct NetworkStats {
    /// Messages sent.
    pub sent: u64,
    /// Of these lost by bad luck.
    pub lost: u64,
    /// Sent where the way was cut.
    pub partitioned: u64,
    /// Delivered twice.
    pub duplicated: u64,
    /// Held because a node was paused.
    pub held: u64,
    /// Joins that were cut in the middle.
    pub repairs_interrupted: u64,
}

impl Network {
    /// A network without nodes, in fair weather.
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(State::new(seed))))
    }

    /// The gate of one node to this network, for the life that begins now. What is left of a life that has ended sends
    /// nothing: its process is gone.
    pub fn transport(&self, me: Address) -> Rc<dyn PeerTransport> {
        let network = self.clone();
        let mut state = self.0.borrow_mut();
        let generation = state.generations.entry(me).or_default();
        *generation += 1;
        let generation = *generation;
        drop(state);
        Rc::new(Transport {
            me,
            generation,
            network,
        })
    }

    /// From now on `node` is reached at `address`.
    pub fn attach(&self, address: Address, node: Rc<Node>) {
        let mut state = self.0.borrow_mut();
        let forwarder = Rc::new(node.router());
        state.forwarders.insert(address, forwarder);
        state.nodes.insert(address, node);
    }

    /// From now on nobody is reached at `address`.
    pub fn detach(&self, address: Address) -> Option<Rc<Node>> {
        let mut state = self.0.borrow_mut();
        state.ended.notify_waiters();
        state.nodes.remove(&address)
    }

    /// Lets go of all nodes, whose gates hold on to the network: else neither would ever be freed, nor the runtime that their timers are of.
    pub(super) fn clear(&self) {
        let mut state = self.0.borrow_mut();
        state.nodes.clear();
        state.forwarders.clear();
    }

    /// Waits until this life of the node is over.
    pub(super) async fn until_ended(&self, address: Address, node: &Rc<Node>) {
        let ended = self.0.borrow().ended.clone();
        loop {
            let notified = ended.notified();
            if !self.is_generation(address, node) {
                return;
            }
            notified.await;
        }
    }

    /// The entrance there for requests that other nodes may have to answer.
    pub(super) fn router(&self, address: Address) -> Option<Rc<Forwarder>> {
        let state = self.0.borrow();
        let forwarder = state.forwarders.get(&address).cloned();
        forwarder.filter(|_| state.nodes.contains_key(&address))
    }

    /// Who is reached there.
    pub fn node(&self, address: Address) -> Option<Rc<Node>> {
        self.0.borrow().nodes.get(&address).cloned()
    }

    /// Changes what happens to every message.
    pub fn set_conditions(&self, weather: NetworkConditions) {
        self.0.borrow_mut().weather = weather;
    }

    /// From now on nothing passes from the one to the other; the way back is another matter.
    pub fn block(&self, from: Address, to: Address) {
        self.0.borrow_mut().cut.insert((from, to));
    }

    /// Opens what [`Network::cut`] has closed.
    pub fn unblock(&self, from: Address, to: Address) {
        self.0.borrow_mut().cut.remove(&(from, to));
    }

    /// Everything passes again; nobody is slow.
    pub fn heal(&self) {
        let mut state = self.0.borrow_mut();
        state.cut.clear();
        state.slow.clear();
        state.cut_next_join = false;
    }

    /// For `time`, nothing arrives at or leaves this node.
    pub fn pause(&self, node: Address, time: Duration) {
        let until = Instant::now() + time;
        self.0.borrow_mut().paused.insert(node, until);
    }

    /// From now on every way from or to this node takes this much longer.
    pub fn slow_down(&self, node: Address, by: Duration) {
        self.0.borrow_mut().slow.insert(node, by);
    }

    /// The next join that passes is cut after its first answer, both ways, until the heal.
    pub fn interrupt_next_repair(&self) {
        self.0.borrow_mut().cut_next_join = true;
    }

    /// How many events there were, and the hash of them all in their order.
    pub fn history(&self) -> (u64, u64) {
        let state = self.0.borrow();
        (state.count, state.events.digest())
    }

    /// What happened so far.
    pub fn stats(&self) -> NetworkStats {
        self.0.borrow().tally
    }

    /// The last heartbeat that a node has sent.
    pub(super) fn last_heartbeat(&self, from: Address) -> Option<Bytes> {
        self.0.borrow().heartbeats.get(&from).cloned()
    }

    /// Whether this is what is reached there now, and not an earlier life of it.
    fn is_generation(&self, address: Address, node: &Rc<Node>) -> bool {
        self.node(address).is_some_and(|now| Rc::ptr_eq(&now, node))
    }

    /// Waits while `node` is paused.
    pub async fn until_resumed(&self, node: Address) {
        loop {
            let until = self.0.borrow().paused.get(&node).copied();
            match until.filter(|until| *until > Instant::now()) {
                None => return,
                Some(until) => {
                    self.0.borrow_mut().tally.held += 1;
                    tokio::time::sleep_until(until).await;
                }
            }
        }
    }

    /// One way of a message; one that is lost is never heard of again.
    async fn travel(&self, from: Address, to: Address, what: &str, bytes: &[u8]) {
        self.until_resumed(from).await;
        let delay = self.0.borrow_mut().pass(from, to, what, bytes);
        match delay {
            Some(delay) => tokio::time::sleep(delay).await,
            None => std::future::pending().await,
        }
        self.until_resumed(to).await;
    }

    fn is_doubled(&self) -> bool {
        let mut state = self.0.borrow_mut();
        let chance = state.weather.doubles;
        let twice = chance > 0 && state.rng.random_range(0..1_000) < chance;
        state.tally.duplicated += u64::from(twice);
        twice
    }

    /// Hands a call over and returns its answer, as the callee's HTTP layer would. A connection that was begun with one process never leads
    /// to the next one.
    async fn deliver(
        &self,
        (to, begun): (Address, Option<Rc<Node>>),
        call: Call,
        body: &[u8],
    ) -> Result<Bytes, CallError> {
        let refused = || CallError::Unreachable("connection refused".to_owned());
        let is_same = |node: &Rc<Node>| begun.as_ref().is_none_or(|begun| Rc::ptr_eq(begun, node));
        let node = self.node(to).filter(is_same).ok_or_else(refused)?;
        let answer = node.handle().peer_call(call, body).await;
        if call == Call::Forward && !self.is_generation(to, &node) {
            // Its process is gone: nobody can tell what it has done.
            return Err(CallError::BrokenOff("connection reset".to_owned()));
        }
        answer.map_err(|problem| match problem {
            PeerProblem::Rejected(rejection) => CallError::Rejected(rejection),
            PeerProblem::NotUnderstood(_) | PeerProblem::Refused(_) => CallError::Refused(503),
        })
    }

    async fn call(
        self,
        from: Address,
        to: Address,
        call: Call,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        if call == Call::Heartbeat {
            let mut state = self.0.borrow_mut();
            state.heartbeats.insert(from, body.clone());
        }
        let begun = self.node(to);
        if call != Call::Forward && self.is_doubled() {
            let (network, body, begun) = (self.clone(), body.clone(), begun.clone());
            actix_rt::spawn(async move {
                network.travel(from, to, call.name(), &body).await;
                // Nobody waits for the second answer.
                let _ = network.deliver((to, begun), call, &body).await;
            });
        }
        self.travel(from, to, call.name(), &body).await;
        let answer = self.deliver((to, begun), call, &body).await?;
        if call == Call::Join {
            self.0.borrow_mut().cut_join(from, to);
        }
        self.travel(to, from, call.name(), &answer).await;
        Ok(answer)
    }

    async fn send(self, from: Address, to: Address, bytes: Bytes) {
        self.travel(from, to, "datagram", &bytes).await;
        let Some(rejection) = self.node(to).and_then(|node| node.receive_datagram(&bytes)) else {
            return;
        };
        self.travel(to, from, "datagram", &rejection).await;
        let response = self
            .node(from)
            .and_then(|node| node.receive_datagram(&rejection));
        assert!(response.is_none(), "a rejection is never answered");
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}
