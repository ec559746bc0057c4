//! The operations that a node offers to clients, operators and peers, independent of HTTP.
//!
//! This layer sits between the HTTP handlers (or the simulator) and the actors. It decides which
//! node executes a request, retries on other owners, and merges key lists from several shards. It
//! also waits for writes to reach other replicas, and runs admin operations that take several
//! steps. Requests, results and errors are Rust types; status codes and JSON belong to `http`.
//!
//! The code runs on the caller's thread, normally an HTTP worker, and holds no protocol state. It
//! reaches the actors only by messages. Each module imports only those listed before it:
//!
//! | module | job |
//! |---|---|
//! | `error` | [`ServiceError`] and [`PeerError`] |
//! | `log_limit` | rate-limited warnings |
//! | `handle` | [`NodeHandle`]: one method for each actor message; the state that threads share |
//! | `conversion` | compresses, expands and prints large strings on another thread |
//! | `local` | executes a request on this node |
//! | `routing` | takes an operation to an owner of its shard, and fails over to the others |
//! | `reads` | snapshots, lists and watches across shards |
//! | `writes` | executes batches across shards; lets several writes share one wait for the disk |
//! | `operator` | view changes, resharding, the status and exports |
//! | `router` | [`Router`]: the entry point for clients' requests |
//! | `node_session` | one causal session for all clients of the Redis port |
//! | [`site`] | the Redis port's access to the `Site` actor |
//! | `succession` | delays a graceful shutdown until another owner has this node's writes |
//! | [`peer`] | inbound calls from other nodes |

pub(crate) mod conversion;
mod error;
mod handle;
mod local;
mod log_limit;
mod node_session;
mod operator;
pub mod peer;
mod reads;
mod router;
mod routing;
pub mod site;
mod succession;
mod writes;

pub use self::error::{PeerError, ServiceError};
pub use self::handle::NodeHandle;
pub(crate) use self::handle::{HandleEdges, HandleParts};
pub(crate) use self::log_limit::LogLimiter;
pub(crate) use self::node_session::group::{Group, GroupPlan, MustFinish, StepCause, Trial};
pub(crate) use self::node_session::shared_metadata::SharedMetadata;
pub(crate) use self::node_session::{Caller, NodeSession};
pub use self::operator::status::SharedPoll;
pub use self::operator::{admin, catch_up, export};
pub use self::reads::snapshot::{KeyCount, RequestContext};
pub use self::reads::watch::{Watch, WatchRequest};
pub use self::router::{Router, availability, examination};
pub use self::succession::Succession;
pub use self::writes::batch::{Batch, BatchResponse};
pub(crate) use crate::messages::shared_value::SharedValue;
pub use crate::status::capacity::Shortfall;

#[cfg(test)]
mod tests {
    //! Tests of the service layer alone. Stubs replace the actors, and a fake transport replaces
    //! the peers.
    //!
    //! The cluster has six nodes, and the tests run on node 1. Nodes 1, 3 and 5 own shard `s0`;
    //! nodes 2, 4 and 6 own shard `s1`. Time is virtual.

    mod admin;
    mod adoption;
    mod batches;
    mod distance;
    mod forwarding;
    mod inbound;
    mod links;
    mod lists;
    mod local;
    mod short_wait;
    mod watching;

    use std::cell::{Cell, RefCell};
    use std::collections::VecDeque;
    use std::fmt;
    use std::rc::Rc;
    use std::time::Duration;

    use actix::{Actor, Context, Handler};
    use bytes::Bytes;
    use futures::FutureExt;
    use futures::future::LocalBoxFuture;
    use tokio::sync::watch;

    use super::{HandleEdges, HandleParts, NodeHandle, Router};
    use crate::config::Limits;
    use crate::core::gate::{ClientOutcome, Operation};
    use crate::core::id::{Address, Key, ShardId};
    use crate::core::metadata::Metadata;
    use crate::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
    use crate::core::sharding::map::{MapOrigin, ShardMap};
    use crate::core::sharding::routing::Topology;
    use crate::core::testing::member;
    use crate::core::wire::envelope::EnvelopeIdentity;
    use crate::core::wire::forward::{
        ForwardRequest, ForwardResponse, KvsOperation, KvsRequest, KvsResponse, LossReport,
        OwnerError, Wait,
    };
    use crate::core::wire::{self, ServingStatus};
    use crate::core::write::{Dependencies, Value};
    use crate::messages::causality::{
        AwaitCondition, AwaitCopies, ClientRequest, ClusterCondition, NodeStatus, ReadStatus,
    };
    use crate::messages::mailbox::{Edge, Mail, MailboxDepth, Reply};
    use crate::messages::peers::ForwardOnLink;
    use crate::messages::shared_value::SharedValue;
    use crate::messages::store::PollFeeds;
    use crate::messages::view::{ChangeMap, MapLearned, MapOutcome, SharedTopology};
    use crate::metrics::Metrics;
    use crate::time::Uptime;
    use crate::transport::{Call, CallError, CallTimeout, LinkStream, PeerTransport};

    const LOCAL: ShardId = ShardId(0);
    const REMOTE: ShardId = ShardId(1);
    const FORWARD_TIMEOUT_MS: u64 = 2_000;
    const CONNECT_TIMEOUT_MS: u64 = 500;

    /// An actor that passes every message to a closure.
    struct Stub<M>(Box<dyn FnMut(M)>);

    impl<M: 'static> Actor for Stub<M> {
        type Context = Context<Self>;
    }

    impl<M: 'static> Handler<Mail<M>> for Stub<M> {
        type Result = ();

        fn handle(&mut self, mail: Mail<M>, _: &mut Context<Self>) {
            (self.0)(mail.open());
        }
    }

    /// The replies that the stub actors will give, and the messages that they have received.
    struct Actors {
        topology: SharedTopology,
        /// The reply to a status query. `None` drops the reply, as a stopped actor would.
        status: Option<ServingStatus>,
        /// The outcomes that the stub gives to the next client requests. Once the queue is empty,
        /// requests get no reply.
        outcomes: VecDeque<ClientOutcome>,
        operations: Vec<Operation>,
        parked: Vec<ClientRequest>,
        map_outcomes: VecDeque<MapOutcome>,
        conditions: Vec<ClusterCondition>,
        /// If this is `Some`, the stub stores the reply channel of each `AwaitCondition` here and
        /// does not reply.
        held_conditions: Option<Vec<Reply<()>>>,
        copy_waiters: Vec<watch::Sender<usize>>,
        /// The polls of feeds, which get no reply.
        polls: VecDeque<PollFeeds>,
        /// The results of the next requests on a link. An error ends the connection. Once the queue
        /// is empty, the links ask for calls.
        link_results: VecDeque<Result<Option<ForwardResponse>, ()>>,
        link_receivers: Vec<Address>,
    }

    impl Actors {
        fn set_map(&self, map: ShardMap) {
            let topology = Topology::clone(&self.topology.get());
            self.topology.set(Topology { map, ..topology });
        }

        fn set_round_trips(&self, round_trips_ms: &[(u16, u64)]) {
            let entries = round_trips_ms.iter().map(|(n, ms)| (address(*n), *ms));
            let topology = Topology::clone(&self.topology.get());
            self.topology.set(Topology {
                round_trips_ms: entries.collect(),
                ..topology
            });
        }

        fn set_unreachable(&self, nodes: &[u16]) {
            let unreachable = nodes.iter().copied().map(address).collect();
            let topology = Topology::clone(&self.topology.get());
            self.topology.set(Topology {
                unreachable,
                ..topology
            });
        }
    }

    fn stub<M: Send + 'static>(
        actors: &Rc<RefCell<Actors>>,
        handle: fn(&mut Actors, M),
    ) -> Edge<M> {
        let actors = actors.clone();
        let stub = Stub(Box::new(move |message| {
            handle(&mut actors.borrow_mut(), message);
        }));
        Edge::new(&stub.start(), &MailboxDepth::with_limit(100))
    }

    fn edges(actors: &Rc<RefCell<Actors>>) -> HandleEdges {
        HandleEdges {
            client_request: stub(actors, |actors, request: ClientRequest| {
                actors.operations.push(request.operation.clone());
                match actors.outcomes.pop_front() {
                    Some(outcome) => request.reply.send(outcome),
                    None => actors.parked.push(request),
                }
            }),
            read_status: stub(actors, |actors, ReadStatus { reply }| {
                if let Some(serving) = actors.status {
                    let _ = reply.send(NodeStatus {
                        serving,
                        is_disk_hung: false,
                    });
                }
            }),
            await_condition: stub(actors, |actors, AwaitCondition { condition, reply }| {
                actors.conditions.push(condition);
                if let Some(held) = &mut actors.held_conditions {
                    held.push(reply);
                } else {
                    let _ = reply.send(());
                }
            }),
            await_copies: stub(actors, |actors, message: AwaitCopies| {
                actors.copy_waiters.push(message.copies);
            }),
            map_learned: stub(actors, |actors, MapLearned { map }| actors.set_map(map)),
            change_map: stub(actors, |actors, message: ChangeMap| {
                let _ = message.reply.send(actors.map_outcomes.pop_front().unwrap());
            }),
            await_writes: stub(actors, |_, _| {}),
            read_latest_writes: stub(actors, |_, _| {}),
            dismiss_losses: stub(actors, |_, _| {}),
            read_catch_up: stub(actors, |_, _| {}),
            read_waiver: stub(actors, |_, _| {}),
            read_backlog: stub(actors, |_, _| {}),
            pin_time: stub(actors, |_, _| {}),
            open_group: stub(actors, |_, _| {}),
            shrink_cache: stub(actors, |_, _| {}),
            read_digest: stub(actors, |_, _| {}),
            export_snapshot: stub(actors, |_, _| {}),
            await_changes: stub(actors, |_, _| {}),
            find_keys: stub(actors, |_, _| {}),
            read_contributors: stub(actors, |_, _| {}),
            read_watch_stamp: stub(actors, |_, _| {}),
            examine: stub(actors, |_, _| {}),
            read_member_progress: stub(actors, |_, _| {}),
            read_repair: stub(actors, |_, _| {}),
            poll_feeds: stub(actors, |actors, poll| actors.polls.push_back(poll)),
            read_large_write: stub(actors, |_, _| {}),
            forward_on_link: stub(actors, |actors, message: ForwardOnLink| {
                actors.link_receivers.push(message.peer);
                if let Ok(response) = actors.link_results.pop_front().unwrap_or(Ok(None)) {
                    let _ = message.reply.send(response);
                }
            }),
            read_view: stub(actors, |_, _| {}),
            add_member: stub(actors, |_, _| {}),
            remove_member: stub(actors, |_, _| {}),
        }
    }

    type CallResult = Result<ForwardResponse, CallError>;

    /// A fake transport that answers forwarded requests with prepared responses, in order. Once the
    /// responses run out, a call never returns. Neither does a poll of feeds.
    #[derive(Default)]
    struct FakePeers {
        script: RefCell<VecDeque<CallResult>>,
        calls: RefCell<Vec<(Address, ForwardRequest)>>,
        /// The timeout of the latest call.
        timeout: Cell<Duration>,
        /// The time that each response takes.
        delay: Cell<Duration>,
    }

    impl fmt::Debug for FakePeers {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("FakePeers")
        }
    }

    impl PeerTransport for FakePeers {
        fn call(
            &self,
            to: Address,
            call: Call,
            body: Bytes,
            timeout: CallTimeout,
        ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
            let timeout = timeout.current();
            if call == Call::Feeds {
                return std::future::pending().boxed_local();
            }
            assert_eq!(call, Call::Forward);
            self.timeout.set(timeout);
            self.calls
                .borrow_mut()
                .push((to, wire::decode(&body).unwrap()));
            match self.script.borrow_mut().pop_front() {
                Some(result) => {
                    let result = result.map(|response| wire::encode(&response).into());
                    match self.delay.get() {
                        Duration::ZERO => std::future::ready(result).boxed_local(),
                        delay => tokio::time::sleep(delay).map(|()| result).boxed_local(),
                    }
                }
                None => std::future::pending().boxed_local(),
            }
        }

        fn connect(
            &self,
            _: Address,
        ) -> LocalBoxFuture<'static, std::io::Result<Box<dyn LinkStream>>> {
            unreachable!("the service layer opens no link")
        }

        fn last_response_bytes(&self, _: Address) -> Option<tokio::time::Instant> {
            None
        }

        fn is_causet_node(&self, _: Address) -> LocalBoxFuture<'static, bool> {
            Box::pin(std::future::ready(true))
        }

        fn disconnect(&self, _: Address) {}
    }

    /// The service layer of node 1, with its stubs.
    struct Fixture {
        router: Router,
        actors: Rc<RefCell<Actors>>,
        peers: Rc<FakePeers>,
    }

    impl Fixture {
        fn new() -> Self {
            Self::with_limits(Limits::default())
        }

        fn with_limits(limits: Limits) -> Self {
            tokio::time::pause();
            let topology = SharedValue::new(Topology {
                own_address: address(1),
                map: first_map(),
                view: (1..=6).map(address).collect(),
                unreachable: Vec::new(),
                round_trips_ms: std::collections::BTreeMap::new(),
                versions: std::collections::BTreeMap::new(),
                without_port: std::collections::BTreeSet::new(),
                zones: std::collections::BTreeMap::new(),
                sites: std::collections::BTreeMap::new(),
                down_since: std::collections::BTreeMap::new(),
            });
            let actors = Rc::new(RefCell::new(Actors {
                topology: topology.clone(),
                status: Some(ServingStatus::Serving),
                outcomes: VecDeque::new(),
                operations: Vec::new(),
                parked: Vec::new(),
                map_outcomes: VecDeque::new(),
                conditions: Vec::new(),
                held_conditions: None,
                copy_waiters: Vec::new(),
                polls: VecDeque::new(),
                link_results: VecDeque::new(),
                link_receivers: Vec::new(),
            }));
            let handle = NodeHandle::new(HandleParts {
                edges: edges(&actors),
                identity: EnvelopeIdentity::new(None, address(1)),
                topology,
                long_spans: SharedValue::default(),
                directory_id: None,
                limits,
                forward_timeout_ms: FORWARD_TIMEOUT_MS,
                connect_timeout_ms: CONNECT_TIMEOUT_MS,
                metrics: Metrics::new(),
                uptime: Uptime::starting(),
            });
            let peers = Rc::new(FakePeers::default());
            let router = Router::new(handle, peers.clone());
            Self {
                router,
                actors,
                peers,
            }
        }

        fn handle(&self) -> &NodeHandle {
            self.router.handle()
        }

        fn actors(&self) -> std::cell::RefMut<'_, Actors> {
            self.actors.borrow_mut()
        }

        fn peers_will(&self, results: impl IntoIterator<Item = CallResult>) {
            self.peers.script.borrow_mut().extend(results);
        }

        /// Returns the recorded calls to other nodes, and clears the record. Each entry holds the
        /// receiver's node number and the time that the receiver was allowed to wait.
        fn take_calls(&self) -> Vec<(u16, u64)> {
            let number = |to| (1..=6).find(|n| address(*n) == to).unwrap();
            let calls = self.peers.calls.take().into_iter();
            calls
                .map(|(to, request)| (number(to), request.operation.wait_ms()))
                .collect()
        }

        /// Returns the node number of each call's receiver, and clears the recorded calls.
        fn take_receivers(&self) -> Vec<u16> {
            self.take_calls().into_iter().map(|(to, _)| to).collect()
        }
    }

    /// Runs `future`, and calls `event` 10 ms after it has started.
    async fn with_event<T>(future: impl Future<Output = T>, event: impl FnOnce()) -> T {
        let delayed = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            event();
        };
        futures::join!(future, delayed).0
    }

    fn address(n: u16) -> Address {
        member(n).address()
    }

    fn first_map() -> ShardMap {
        ShardMap::initial((1..=6).map(member), 2).unwrap()
    }

    /// Returns the shard map that results from resharding [`first_map`] to `shards` shards.
    fn next_map(shards: usize) -> ShardMap {
        let origin = MapOrigin {
            author: member(2),
            wall_ms: 1,
        };
        first_map()
            .resharded((1..=6).map(member), shards, origin)
            .unwrap()
    }

    fn key_in(shard: ShardId) -> Key {
        let mut keys = (0..100).filter_map(|n| Key::new(&format!("key{n}")));
        keys.find(|key| first_map().shard_of(key) == shard).unwrap()
    }

    fn get(shard: ShardId) -> KvsRequest {
        KvsRequest::new(
            KvsOperation::Get { key: key_in(shard) },
            Metadata::default(),
        )
    }

    fn put(shard: ShardId) -> KvsRequest {
        let operation =
            KvsOperation::Write(ClientWrite::put(key_in(shard), Value::new("1").unwrap()));
        KvsRequest::new(operation, Metadata::default())
    }

    fn conditional_put() -> KvsRequest {
        let mut request = put(REMOTE);
        request.require_unchanged(&Metadata::default());
        request
    }

    fn kvs_response(outcome: KeyOutcome) -> KvsResponse {
        KvsResponse {
            ttl_ms: None,
            outcome,
            value: None,
            metadata: Metadata::default(),
            shard: Some(REMOTE),
            replicas: None,
            lost: LossReport::default(),
        }
    }

    fn executed(outcome: KeyOutcome) -> ForwardResponse {
        ForwardResponse::Kvs(kvs_response(outcome))
    }

    fn unmet() -> ForwardResponse {
        ForwardResponse::Failed(OwnerError::UnmetDependencies {
            missing: Dependencies::default(),
            on_their_way: false,
        })
    }

    /// Returns the refusal of an owner that lacks only writes that are on their way.
    fn expecting() -> ForwardResponse {
        ForwardResponse::Failed(OwnerError::UnmetDependencies {
            missing: Dependencies::default(),
            on_their_way: true,
        })
    }
}
