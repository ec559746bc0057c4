//! The simulated network. It uses a seeded random generator to delay, drop and duplicate messages,
//! can block links, and hashes every transmission so that two runs can be compared.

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

use self::state::NetworkState;
use self::transport::SimTransport;
use crate::core::id::Address;
use crate::node::Node;
use crate::service::{PeerError, Router, peer};
use crate::transport::{Call, CallError, PeerTransport};

/// The delays and fault rates that apply to every message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct NetworkConditions {
    /// The shortest one-way delay, in microseconds.
    pub delay_min_us: u64,
    /// The longest normal one-way delay, in microseconds. Stragglers take longer; see
    /// `straggler_permille`.
    pub delay_max_us: u64,
    /// How many messages in a thousand take up to 100 times the normal delay. Later messages
    /// overtake them.
    pub straggler_permille: u32,
    /// How many messages in a thousand the network drops.
    pub loss_permille: u32,
    /// How many messages in a thousand arrive twice. The network never duplicates a forwarded
    /// client request, because HTTP does not either.
    pub duplicate_permille: u32,
}

impl NetworkConditions {
    /// Short delays and no faults.
    pub const RELIABLE: Self = Self {
        delay_min_us: 100,
        delay_max_us: 2_000,
        straggler_permille: 0,
        loss_permille: 0,
        duplicate_permille: 0,
    };
}

/// The network that connects all simulated nodes. Clones refer to the same network.
#[derive(Clone)]
pub struct Network(Rc<RefCell<NetworkState>>);

/// Counts of the messages and faults in one run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct NetworkStats {
    /// Messages sent.
    pub sent: u64,
    /// Messages dropped at random.
    pub lost: u64,
    /// Messages dropped because their link was blocked.
    pub partitioned: u64,
    /// Messages delivered twice.
    pub duplicated: u64,
    /// How often a message had to wait for a paused node.
    pub held: u64,
    /// Repairs that the network interrupted by blocking the link before the response arrived.
    pub repairs_interrupted: u64,
}

impl Network {
    /// Returns a reliable network without nodes.
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(NetworkState::new(seed))))
    }

    /// Returns the transport for a new process at `own_address`. The transports of earlier
    /// processes at that address stop sending.
    pub fn transport(&self, own_address: Address) -> Rc<dyn PeerTransport> {
        let network = self.clone();
        let mut state = self.0.borrow_mut();
        let generation = state.generations.entry(own_address).or_default();
        *generation += 1;
        let generation = *generation;
        drop(state);
        Rc::new(SimTransport {
            own_address,
            generation,
            network,
        })
    }

    /// Makes `node` reachable at `address`.
    pub fn attach(&self, address: Address, node: Rc<Node>) {
        let mut state = self.0.borrow_mut();
        let router = Rc::new(node.router());
        state.routers.insert(address, router);
        state.nodes.insert(address, node);
    }

    /// Makes `address` unreachable, and returns the node that was attached there.
    pub fn detach(&self, address: Address) -> Option<Rc<Node>> {
        let mut state = self.0.borrow_mut();
        state.node_stopped.notify_waiters();
        state.nodes.remove(&address)
    }

    /// Drops all nodes, to break a reference cycle: the network holds the nodes, and their
    /// transports hold the network. The cycle would leak both, and the async runtime with them.
    pub(super) fn clear(&self) {
        let mut state = self.0.borrow_mut();
        state.nodes.clear();
        state.routers.clear();
    }

    /// Waits until `node` has been detached from `address` or replaced by a new process.
    pub(super) async fn until_ended(&self, address: Address, node: &Rc<Node>) {
        let node_stopped = self.0.borrow().node_stopped.clone();
        loop {
            let notified = node_stopped.notified();
            if !self.is_current(address, node) {
                return;
            }
            notified.await;
        }
    }

    /// Returns the router of the node attached at `address`, for sending it client requests.
    pub(super) fn router(&self, address: Address) -> Option<Rc<Router>> {
        let state = self.0.borrow();
        let router = state.routers.get(&address).cloned();
        router.filter(|_| state.nodes.contains_key(&address))
    }

    /// Returns the node attached at `address`.
    pub fn node(&self, address: Address) -> Option<Rc<Node>> {
        self.0.borrow().nodes.get(&address).cloned()
    }

    /// Sets the delays and fault rates for all later messages.
    pub fn set_conditions(&self, conditions: NetworkConditions) {
        self.0.borrow_mut().conditions = conditions;
    }

    /// Drops all later messages from `from` to `to`. The opposite direction is not affected.
    pub fn block(&self, from: Address, to: Address) {
        self.0.borrow_mut().blocked.insert((from, to));
    }

    /// Undoes [`Network::block`].
    pub fn unblock(&self, from: Address, to: Address) {
        self.0.borrow_mut().blocked.remove(&(from, to));
    }

    /// Unblocks all links and removes all extra delays. Also cancels a pending
    /// `interrupt_next_repair`.
    pub fn heal(&self) {
        let mut state = self.0.borrow_mut();
        state.blocked.clear();
        state.extra_delay.clear();
        state.interrupt_next_repair = false;
    }

    /// Holds back all messages to and from `node` for `time`.
    pub fn pause(&self, node: Address, time: Duration) {
        let until = Instant::now() + time;
        self.0.borrow_mut().paused_until.insert(node, until);
    }

    /// Adds the delay `by` to all later messages to and from `node`.
    pub fn slow_down(&self, node: Address, by: Duration) {
        self.0.borrow_mut().extra_delay.insert(node, by);
    }

    /// Makes the next repair fail midway. After the peer has handled the first request, the network
    /// blocks the link in both directions, so the response never arrives.
    pub fn interrupt_next_repair(&self) {
        self.0.borrow_mut().interrupt_next_repair = true;
    }

    /// Returns the number of transmissions so far, and a hash of all of them in order.
    pub fn history(&self) -> (u64, u64) {
        let state = self.0.borrow();
        (state.event_count, state.event_hash.digest())
    }

    /// Returns the counts of messages and faults so far.
    pub fn stats(&self) -> NetworkStats {
        self.0.borrow().stats
    }

    /// Returns the encoded form of the last heartbeat that a node sent.
    pub(super) fn last_heartbeat(&self, from: Address) -> Option<Bytes> {
        self.0.borrow().heartbeats.get(&from).cloned()
    }

    /// True if `node` is the process that is now attached at `address`.
    fn is_current(&self, address: Address, node: &Rc<Node>) -> bool {
        self.node(address).is_some_and(|now| Rc::ptr_eq(&now, node))
    }

    /// Waits while `node` is paused.
    pub async fn until_resumed(&self, node: Address) {
        loop {
            let until = self.0.borrow().paused_until.get(&node).copied();
            match until.filter(|until| *until > Instant::now()) {
                None => return,
                Some(until) => {
                    self.0.borrow_mut().stats.held += 1;
                    tokio::time::sleep_until(until).await;
                }
            }
        }
    }

    /// Sleeps for one message's network delay. Never returns if the network drops the message.
    async fn travel(&self, from: Address, to: Address, kind: &str, bytes: &[u8]) {
        self.until_resumed(from).await;
        let delay = self.0.borrow_mut().transmit(from, to, kind, bytes);
        match delay {
            Some(delay) => tokio::time::sleep(delay).await,
            None => std::future::pending().await,
        }
        self.until_resumed(to).await;
    }

    fn roll_duplicate(&self) -> bool {
        let mut state = self.0.borrow_mut();
        let chance = state.conditions.duplicate_permille;
        let twice = chance > 0 && state.rng.random_range(0..1_000) < chance;
        state.stats.duplicated += u64::from(twice);
        twice
    }

    /// Hands a call to the node at `to` and returns its response. `connected_to` is the process
    /// that ran there when the call began. If that process has been replaced, the call fails.
    async fn deliver(
        &self,
        (to, connected_to): (Address, Option<Rc<Node>>),
        call: Call,
        body: &[u8],
    ) -> Result<Bytes, CallError> {
        let refused = || CallError::Unreachable("connection refused".to_owned());
        let is_same = |node: &Rc<Node>| {
            connected_to
                .as_ref()
                .is_none_or(|connected_to| Rc::ptr_eq(connected_to, node))
        };
        let node = self.node(to).filter(is_same).ok_or_else(refused)?;
        let response = peer::handle_call(node.handle(), call, body).await;
        if call == Call::Forward && !self.is_current(to, &node) {
            // The process has crashed, so the caller cannot learn whether it executed the request.
            return Err(CallError::BrokenOff("connection reset".to_owned()));
        }
        response.map_err(|error| match error {
            PeerError::Rejected(rejection) => CallError::Rejected(rejection),
            PeerError::Malformed(_) | PeerError::Unavailable(_) => CallError::UNAVAILABLE,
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
        let connected_to = self.node(to);
        if call != Call::Forward && self.roll_duplicate() {
            let (network, body, connected_to) = (self.clone(), body.clone(), connected_to.clone());
            actix_rt::spawn(async move {
                network.travel(from, to, call.name(), &body).await;
                // The caller only sees the response to the original.
                let _ = network.deliver((to, connected_to), call, &body).await;
            });
        }
        self.travel(from, to, call.name(), &body).await;
        let response = self.deliver((to, connected_to), call, &body).await?;
        if call == Call::Join {
            self.0.borrow_mut().interrupt_repair_if_armed(from, to);
        }
        self.travel(to, from, call.name(), &response).await;
        Ok(response)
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
