//! The simulated network. It carries links and calls over a model of TCP, and takes every delay and
//! loss from a seeded random generator. It hashes every transmission, so that two runs can be
//! compared.

mod call;
mod connection;
mod flow;
mod meter;
mod route;
mod segment;
mod socket;
mod state;
mod transport;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use causet::core::id::Address;
use causet::node::Node;
use causet::service::Router;
use causet::transport::PeerTransport;
use serde::Serialize;
use tokio::time::Instant;

pub use self::route::Route;
use self::socket::Socket;
use self::state::NetworkState;
use self::transport::SimTransport;
use crate::transcript::Transcript;

/// The delays and fault rates that apply to every message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct NetworkConditions {
    /// The shortest one-way delay, in microseconds.
    pub delay_min_us: u64,
    /// The longest normal one-way delay, in microseconds. Stragglers take longer; see
    /// `straggler_permille`.
    pub delay_max_us: u64,
    /// How many messages in a thousand take up to 100 times the normal delay. Only messages
    /// on other connections overtake them.
    pub straggler_permille: u32,
    /// How many packets in a thousand must be retransmitted. The network also drops this share of
    /// the requests and responses of calls for good.
    pub loss_permille: u32,
    /// How many calls in a thousand arrive twice. The network never duplicates a forwarded client
    /// request, because HTTP does not either.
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
    /// Segments sent, on links and calls.
    pub sent: u64,
    /// The payload of those segments, in bytes.
    pub bytes: u64,
    /// Segments that were retransmitted, and messages that were dropped at random.
    pub lost: u64,
    /// Attempts to send on a blocked route.
    pub partitioned: u64,
    /// Connections opened for links.
    pub connections: u64,
    /// Connections ended by [`Network::reset_connections`].
    pub connections_reset: u64,
    /// Connections silenced by [`Network::black_hole_connections`].
    pub connections_black_holed: u64,
    /// Calls delivered twice.
    pub duplicated: u64,
    /// How often a message had to wait for a paused node.
    pub held: u64,
    /// Repairs that the network interrupted by blocking the link before the response arrived.
    pub repairs_interrupted: u64,
    /// Pages of repairs that have arrived. A large key takes several.
    pub repair_pages: u64,
    /// Segments of such pages that have arrived. On a narrow link, one page takes many.
    pub repair_segments: u64,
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
        state.change_sockets(address, Socket::abort);
        state.powered_off.remove(&address);
        state.routers.insert(address, router);
        state.nodes.insert(address, node);
    }

    /// Makes `address` unreachable and resets its connections, as the end of a process does.
    /// Returns the node that was attached there.
    pub fn detach(&self, address: Address) -> Option<Rc<Node>> {
        let mut state = self.0.borrow_mut();
        state.node_stopped.notify_waiters();
        state.change_sockets(address, Socket::abort);
        state.response_bytes.retain(|(_, to), _| *to != address);
        state.nodes.remove(&address)
    }

    /// Makes the host at `address` forget its connections without telling its peers. A peer gets a
    /// reset only if it sends after the next [`Network::attach`].
    pub fn cut_power(&self, address: Address) {
        let mut state = self.0.borrow_mut();
        state.powered_off.insert(address);
        state.change_sockets(address, Socket::discard);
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

    /// Sets both directions of the path between two nodes. [`Network::heal`] does not undo this.
    pub fn set_route(&self, one: Address, other: Address, route: Route) {
        let routes = &mut self.0.borrow_mut().routes;
        routes.extend([((one, other), route), ((other, one), route)]);
    }

    /// Resets the link connections between two nodes at both ends, as a firewall can.
    pub fn reset_connections(&self, one: Address, other: Address) {
        let mut state = self.0.borrow_mut();
        state.stats.connections_reset += state.change_connections(one, other, |pair| {
            pair.sockets.iter_mut().for_each(Socket::discard);
        });
    }

    /// Silently discards all further packets of the link connections between two nodes, as a NAT
    /// does after it has lost its table. New connections work.
    pub fn black_hole_connections(&self, one: Address, other: Address) {
        let mut state = self.0.borrow_mut();
        state.stats.connections_black_holed +=
            state.change_connections(one, other, |pair| pair.is_black_holed = true);
    }

    /// Returns the number of link connections between two nodes that can still deliver bytes.
    pub fn connections_between(&self, one: Address, other: Address) -> u64 {
        self.0.borrow().change_connections(one, other, |_| ())
    }

    /// Holds all later bytes from `from` to `to` at the sender, and lets no connection between the
    /// two be opened. Open connections still carry bytes in the opposite direction.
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

    /// Separates a group of nodes from all others. [`Network::heal`] does not undo this.
    pub(super) fn cut_off(&self, group: Vec<Address>) {
        self.0.borrow_mut().cut_off.insert(group);
    }

    pub(super) fn reconnect(&self, group: &[Address]) {
        self.0.borrow_mut().cut_off.remove(group);
    }

    pub(super) fn reconnect_all(&self) {
        self.0.borrow_mut().cut_off.clear();
    }

    /// Delays each repair page as if it were read at this rate, by at most a second. `None` ends
    /// the delay.
    pub fn slow_down_copies(&self, bytes_per_s: Option<u64>) {
        self.0.borrow_mut().copy_bytes_per_s = bytes_per_s;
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

    /// Returns the transcript of the clients and the disks of this network's nodes.
    pub(crate) fn transcript(&self) -> Transcript {
        self.0.borrow().transcript.clone()
    }

    /// Returns the counts of messages and faults so far.
    pub fn stats(&self) -> NetworkStats {
        self.0.borrow().stats
    }

    /// Makes the network measure the heartbeats on all later connections.
    pub(super) fn measure_heartbeats(&self) {
        self.0.borrow_mut().observations.heartbeat_bytes = Some(BTreeMap::new());
    }

    /// Returns the size of the last measured heartbeat that a node sent.
    pub(super) fn heartbeat_bytes(&self, from: Address) -> Option<usize> {
        self.0
            .borrow()
            .observations
            .heartbeat_bytes
            .as_ref()?
            .get(&from)
            .copied()
    }

    /// Makes the network collect the replies to relayed commands on all later connections.
    pub(super) fn collect_relayed_replies(&self) {
        self.0.borrow_mut().observations.relayed_replies = Some(Vec::new());
    }

    /// Ends that collection, and returns its replies in RESP, whether or not they have arrived.
    pub(super) fn take_relayed_replies(&self) -> Vec<String> {
        self.0
            .borrow_mut()
            .observations
            .relayed_replies
            .take()
            .unwrap_or_default()
    }

    /// True if `node` is the process that is now attached at `address`.
    fn is_current(&self, address: Address, node: &Rc<Node>) -> bool {
        self.node(address).is_some_and(|now| Rc::ptr_eq(&now, node))
    }

    /// True while `node` is paused.
    pub(crate) fn is_paused(&self, node: Address) -> bool {
        let state = self.0.borrow();
        let resumes = state.paused_until.get(&node);
        resumes.is_some_and(|it| *it > Instant::now())
    }

    /// Waits while `node` is paused.
    pub async fn until_resumed(&self, node: Address) {
        loop {
            let Some(resumes) = self.0.borrow_mut().hold_if_paused(node) else {
                return;
            };
            tokio::time::sleep_until(resumes).await;
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use bytes::Bytes;
    use causet::transport::{Call, CallError, LinkStream};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::{sleep, timeout};

    use super::socket::{SEND_BUFFER_BYTES, SimStream};
    use super::*;
    use crate::cluster::Cluster;
    use crate::plan::{Plan, node_address};

    const MINUTE: Duration = Duration::from_secs(60);

    /// Returns a network with one connection, the addresses of its ends, and their streams.
    fn connected() -> (Network, [Address; 2], [SimStream; 2]) {
        tokio::time::pause();
        let network = Network::new(1);
        let [a, b] = [0, 1].map(node_address);
        let (_, streams) = network.open(a, b);
        (network, [a, b], streams)
    }

    /// Returns a cluster whose first two nodes run and are 300 ms apart, and the first one's
    /// transport.
    fn distant_nodes(kbit_per_s: Option<u64>) -> (Cluster, Rc<dyn PeerTransport>) {
        tokio::time::pause();
        let mut cluster = Cluster::new(&Plan::from_seed(1).cluster, 1);
        let route = Route {
            kbit_per_s,
            ..Route::with_round_trip_ms(300)
        };
        let a = node_address(0);
        let b = node_address(1);
        cluster.network.set_route(a, b, route);
        cluster.start(0);
        cluster.start(1);
        let transport = cluster.network.transport(a);
        (cluster, transport)
    }

    async fn is_silent(stream: &mut SimStream) -> bool {
        timeout(MINUTE, stream.read_u8()).await.is_err()
    }

    async fn is_reset(stream: &mut SimStream) -> bool {
        let read = timeout(MINUTE, stream.read_u8()).await;
        read.is_ok_and(|read| read.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset))
    }

    async fn read_to_end(mut stream: SimStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[actix_rt::test]
    async fn bytes_arrive_once_and_in_order_despite_loss_and_stragglers() {
        let (network, _, [mut near, far]) = connected();
        network.set_conditions(NetworkConditions {
            straggler_permille: 200,
            loss_permille: 100,
            duplicate_permille: 200,
            ..NetworkConditions::RELIABLE
        });
        let sent: Vec<u8> = (0..=255).cycle().take(20_000).collect();
        for piece in sent.chunks(100) {
            near.write_all(piece).await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        drop(near);
        assert_eq!(read_to_end(far).await, sent);
        assert!(network.stats().lost > 0 && network.stats().sent > 201);
    }

    #[actix_rt::test]
    async fn a_dropped_stream_delivers_its_held_bytes_after_the_heal() {
        let (network, [a, b], [mut near, mut far]) = connected();
        network.block(a, b);
        near.write_all(b"old").await.unwrap();
        far.write_u8(7).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap(), 7);
        drop(near);
        far.write_u8(8).await.unwrap();
        assert!(is_silent(&mut far).await);
        network.heal();
        assert_eq!(read_to_end(far).await, b"old");
    }

    #[actix_rt::test]
    async fn a_reset_stream_discards_its_held_bytes_and_leaves_the_peer_half_open() {
        let (network, [a, b], [mut near, mut far]) = connected();
        network.block(a, b);
        near.write_all(b"old").await.unwrap();
        Box::new(near).reset();
        sleep(MINUTE).await;
        network.heal();
        assert!(is_silent(&mut far).await);
        far.write_u8(1).await.unwrap();
        assert!(is_reset(&mut far).await);
    }

    #[actix_rt::test]
    async fn a_writer_waits_until_the_peer_reads() {
        let (_network, _, [mut near, mut far]) = connected();
        near.write_all(&vec![0; SEND_BUFFER_BYTES]).await.unwrap();
        assert!(timeout(MINUTE, near.write_u8(1)).await.is_err());
        far.read_u8().await.unwrap();
        near.write_u8(1).await.unwrap();
    }

    #[actix_rt::test]
    async fn a_crash_resets_the_connection_and_the_process_sends_nothing_more() {
        let (network, [a, _], [mut near, mut far]) = connected();
        near.write_u8(1).await.unwrap();
        network.detach(a);
        assert!(near.write_u8(2).await.is_err());
        assert_eq!(far.read_u8().await.unwrap(), 1);
        assert!(is_reset(&mut far).await);
    }

    #[actix_rt::test]
    async fn after_a_power_cut_the_peer_is_reset_only_if_it_sends_once_the_host_is_back() {
        let (mut cluster, _) = distant_nodes(None);
        let (_, [mut near, _far]) = cluster.network.open(node_address(0), node_address(1));
        cluster.crash(1, true);
        near.write_u8(1).await.unwrap();
        assert!(is_silent(&mut near).await);
        cluster.start(1);
        assert!(is_silent(&mut near).await);
        near.write_u8(2).await.unwrap();
        assert!(is_reset(&mut near).await);
    }

    #[actix_rt::test]
    async fn a_paused_node_neither_sends_nor_receives() {
        let (network, [a, _], [mut near, mut far]) = connected();
        network.pause(a, MINUTE * 3);
        near.write_u8(1).await.unwrap();
        far.write_u8(2).await.unwrap();
        assert!(is_silent(&mut near).await && is_silent(&mut far).await);
        assert_eq!(far.read_u8().await.unwrap(), 1);
        assert_eq!(near.read_u8().await.unwrap(), 2);
    }

    #[actix_rt::test]
    async fn a_black_holed_connection_is_silent_while_a_new_one_works_until_it_is_reset() {
        let (network, [a, b], [mut old_near, mut old_far]) = connected();
        network.black_hole_connections(b, a);
        let (_, [mut near, mut far]) = network.open(a, b);
        old_near.write_u8(1).await.unwrap();
        near.write_u8(2).await.unwrap();
        drop(old_near);
        assert!(is_silent(&mut old_far).await);
        assert_eq!(far.read_u8().await.unwrap(), 2);
        network.reset_connections(a, b);
        assert!(is_reset(&mut near).await && is_reset(&mut far).await);
    }

    #[actix_rt::test]
    async fn connecting_takes_a_round_trip_and_is_refused_where_no_process_runs() {
        let (_cluster, transport) = distant_nodes(None);
        let started = Instant::now();
        transport.connect(node_address(1)).await.unwrap();
        assert!((300..310).contains(&started.elapsed().as_millis()));
        let refused = transport.connect(node_address(2)).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    }

    #[actix_rt::test]
    async fn a_slow_call_outlasts_its_timeout_and_shares_the_route_with_a_link() {
        let (cluster, transport) = distant_nodes(Some(2_000));
        let a = node_address(0);
        let b = node_address(1);
        let started = Instant::now();
        let (_, [mut near, mut far]) = cluster.network.open(a, b);
        let body = Bytes::from(vec![0; 1_000_000]);
        let call = transport.call(b, Call::Join, body, Duration::from_secs(1).into());
        let link = async {
            near.write_all(&vec![0; 250_000]).await.unwrap();
            far.read_exact(&mut vec![0; 250_000]).await.unwrap();
            started.elapsed()
        };
        let (response, link_time) = futures::join!(call, link);
        assert!(!matches!(response, Err(CallError::TimedOut(_))));
        assert!((2_000..2_600).contains(&link_time.as_millis()));
        assert!((5_000..5_400).contains(&started.elapsed().as_millis()));
    }

    #[actix_rt::test]
    async fn a_call_times_out_once_its_bytes_stop_moving() {
        let (cluster, transport) = distant_nodes(Some(2_000));
        let a = node_address(0);
        let b = node_address(1);
        let limit = Duration::from_secs(1);
        let started = Instant::now();
        let call = transport.call(b, Call::Join, Bytes::from(vec![0; 1_000_000]), limit.into());
        let (response, ()) = futures::join!(call, async {
            sleep(Duration::from_secs(2)).await;
            cluster.network.block(a, b);
        });
        assert_eq!(response, Err(CallError::TimedOut(limit)));
        assert!((3_000..3_300).contains(&started.elapsed().as_millis()));
    }
}
