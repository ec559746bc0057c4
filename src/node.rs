//! The only wiring: builds the actor graph, owns addresses, capacities, start and stop order.
//!
//! [`Node::start`] builds one replica over any [`PeerTransport`], so that a simulation runs the very
//! graph that [`serve`] puts behind HTTP and UDP.

mod beginning;
mod graph;
mod own_address;
mod rules;

use std::future::Future;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, AsyncContext, Context};
use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use socket2::SockRef;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;

use self::beginning::Beginning;
use self::graph::{Graph, Mailboxes};
use self::rules::{
    causality_rules, connect_timeout_ms, link_rules, membership_parameters, peer_message_max,
};
use crate::actors::broadcaster::{Broadcaster, BroadcasterParts, LinkEdges};
use crate::actors::causality::{Causality, CausalityParts};
use crate::actors::peer_link::{PeerLink, PeerLinkParts};
use crate::actors::store::{Store, StoreParts};
use crate::actors::view::{View, ViewParts};
use crate::config::Settings;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::membership::swim::{DATAGRAM_MAX, Identity};
use crate::core::membership::view::Membership;
use crate::core::sharding::routing::Topology;
use crate::core::store::PageLimits;
use crate::core::wire::envelope::{ENVELOPE_MAX_BYTES, EnvelopeIdentity};
use crate::disk::{self, Disk, DiskError, RecoveredState};
use crate::http;
use crate::http::forward::Forwarder;
use crate::http::gateway::{Gateway, GatewayParts};
use crate::http::identity::InboundDatagram;
use crate::messages::causality::{AwaitCondition, ClusterCondition, Drain};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, MailboxDepth, Reply};
use crate::messages::shown::SharedValue;
use crate::messages::view::{DatagramReceived, Leave};
use crate::metrics::Metrics;
use crate::time::{SystemClock, Uptime, WallClock};
use crate::transport::PeerTransport;
use crate::transport::http_udp::HttpUdp;

/// How long answers that are being written get when the replica stops.
const LAST_ANSWERS: Duration = Duration::from_millis(300);

/// Connections that may wait to be accepted.
const ACCEPT_QUEUE: i32 = 2_048;

/// Files that are open besides those for clients.
const OTHER_FILES: usize = 512;

/// The receive buffer. It exceeds the longest valid datagram, so a truncated one is too long.
const DATAGRAM_MAX_BYTES: usize = DATAGRAM_MAX + ENVELOPE_MAX_BYTES + 1;

/// The world around one replica.
#[derive(Debug)]
pub struct Environment {
    /// The gate to the network.
    pub transport: Rc<dyn PeerTransport>,
    /// Wall time.
    pub wall_clock: Arc<dyn WallClock>,
    /// All randomness of the replica comes from this.
    pub seed: u64,
    /// What it begins with, if it saves.
    pub recovered: Option<RecoveredState>,
}

/// One running replica: its actors, and the ways in.
#[derive(Debug)]
pub struct Node {
    handle: Gateway,
    transport: Rc<dyn PeerTransport>,
    datagrams: Edge<DatagramReceived>,
    drain: Edge<Drain>,
    written: Edge<AwaitCondition>,
    leave: Edge<Leave>,
    halt: [Edge<Halt>; 4],
    disk: Option<Rc<dyn Disk>>,
    flush_at_most: Duration,
}

impl Node {
    /// Starts the actors of one replica on the current arbiter; it announces itself at once.
    /// They run until they are [halted](Node::halt) or the system ends.
    ///
    /// # Panics
    /// If the settings ask for more shards than there are nodes for; validated ones do not.
    pub fn start(settings: &Settings, world: Environment) -> Self {
        let metrics = Metrics::with_directory(settings.storage.data_dir.as_deref());
        let uptime = Uptime::starting();
        let mut rng = ChaCha8Rng::seed_from_u64(world.seed);
        let own = Member::new(settings.address);
        let wall_ms = world.wall_clock.now_ms();
        let beginning = Beginning::of(world.recovered, settings, wall_ms, rng.next_u64());
        let topology = SharedValue::new(Topology {
            own_address: settings.address,
            map: beginning.cluster.active_map().clone(),
            view: settings.view.clone(),
            unreachable: Vec::new(),
        });
        // Contexts first, so that every actor can be given edges to every other.
        let causality = Context::<Causality>::new();
        let store = Context::<Store>::new();
        let broadcaster = Context::<Broadcaster>::new();
        let view = Context::<View>::new();
        let graph = Graph {
            causality: causality.address(),
            store: store.address(),
            broadcaster: broadcaster.address(),
            view: view.address(),
            mail: Mailboxes::new(settings.limits.mailbox_max, &metrics),
        };

        let limits = settings.limits;
        let peer_max = peer_message_max(settings);
        let (edges, counted) = (graph.of_gateway(), metrics.clone());
        let gateway = Gateway::new(GatewayParts {
            edges,
            identity: EnvelopeIdentity::new(
                settings.storage.cluster_name.as_deref(),
                settings.address,
            ),
            routes: topology.clone(),
            directory: beginning.id.map(Into::into),
            limits,
            peer_body_max: peer_max,
            forward_timeout_ms: settings.replication.call_timeout_ms,
            connect_timeout_ms: connect_timeout_ms(&settings.replication),
            metrics: counted,
            uptime,
        });
        let transport = gateway.seal(world.transport);

        store.run(Store::new(StoreParts {
            versions: beginning.winners,
            disk: beginning.disk.clone(),
            persisted: graph.to_causality(),
            page_limits: PageLimits {
                bytes: settings.replication.batch_max_bytes / 4,
            },
            bytes_max: limits.store_max_bytes,
            tombstones_max: limits.tombstones_max,
            condition_met: graph.to_causality(),
            store_full: graph.to_causality(),
            tombstones_full: graph.to_causality(),
            digest_computed: graph.to_causality(),
            metrics: metrics.clone(),
        }));
        let links = PeerLinkParts {
            config: link_rules(&settings.replication),
            edges: graph.of_links(),
            transport: transport.clone(),
            metrics: metrics.clone(),
            uptime,
        };
        broadcaster.run(Broadcaster::new(BroadcasterParts {
            start_link: link_starter(links, graph.mail.links.clone()),
            repair_ended: graph.to_causality(),
            metrics: metrics.clone(),
        }));
        view.run(View::new(ViewParts {
            membership: Membership::new(
                membership_parameters(settings.membership),
                Identity::new(settings.address, beginning.generation),
                &settings.view,
                (beginning.cluster.clone(), beginning.before),
                ChaCha8Rng::from_rng(&mut rng),
                uptime.now(),
            ),
            topology,
            uptime,
            wall: world.wall_clock.clone(),
            transport: transport.clone(),
            links_changed: graph.to_broadcaster(),
            heartbeat_received: graph.to_broadcaster(),
            view_changed: graph.to_causality(),
            peer_reported: graph.to_causality(),
            metrics: metrics.clone(),
        }));
        causality.run(Causality::new(CausalityParts {
            own,
            generation: beginning.generation,
            cluster: Arc::new(beginning.cluster),
            checkpoint: beginning.memory,
            sync: beginning.disk.is_some().then(|| settings.storage.sync()),
            config: causality_rules(settings),
            edges: graph.of_causality(),
            metrics,
            uptime,
            wall: world.wall_clock,
        }));
        graph.of_node(gateway, transport, beginning.disk, &settings.replication)
    }

    /// Ends all actors at once, as a crash would.
    pub fn halt(&self) {
        for actor in &self.halt {
            actor.tell(Halt);
        }
    }

    /// The entrance for clients and peers.
    pub fn handle(&self) -> &Gateway {
        &self.handle
    }

    /// The entrance for requests that other nodes may have to answer, in the node's own thread.
    pub fn router(&self) -> Forwarder {
        Forwarder::new(self.handle.clone(), self.transport.clone())
    }

    /// Handles an inbound datagram; under overload it is dropped. If it is meant for another node
    /// or cluster, returns the rejection to send back to its source.
    pub fn receive_datagram(&self, bytes: &Bytes) -> Option<Bytes> {
        match self.handle.open_datagram(bytes) {
            InboundDatagram::Deliver(bytes) => {
                if self.datagrams.offer(DatagramReceived { bytes }).is_err() {
                    log::debug!("a datagram was dropped");
                }
                None
            }
            InboundDatagram::Respond(rejection) => Some(rejection),
            InboundDatagram::Discard => None,
        }
    }

    /// Stops in order: no client is answered any more, parked requests are; peers get what only this node has,
    /// for at most the time set; peers are told, so that they drop this node from their views.
    pub async fn stop(&self) {
        log::info!("draining");
        self.handle.stop_forwarding();
        answered(&self.drain, |reply| Drain { reply }).await;
        let written = answered(&self.written, |reply| AwaitCondition {
            condition: ClusterCondition::WritesReplicated,
            reply,
        });
        if tokio::time::timeout(self.flush_at_most, written)
            .await
            .is_err()
        {
            log::warn!(
                "not all writes reached all peers in time; what another one has, joins will spread"
            );
        }
        answered(&self.leave, |reply| Leave { reply }).await;
        if let Some(disk) = &self.disk {
            disk.finish().await;
        }
        log::info!("left");
    }
}

async fn answered<M: Send + 'static>(edge: &Edge<M>, message: impl FnOnce(Reply<()>) -> M) {
    let (reply, answer) = oneshot::channel();
    edge.tell(message(reply));
    // An actor that is gone has nothing left to do.
    let _ = answer.await;
}

fn link_starter(parts: PeerLinkParts, depth: MailboxDepth) -> Rc<dyn Fn(Address) -> LinkEdges> {
    Rc::new(move |peer| {
        let link = PeerLink::new(peer, parts.clone()).start();
        LinkEdges {
            send_heartbeat: Edge::new(&link, &depth),
            push_write: Edge::new(&link, &depth),
            fetch_repair: Edge::new(&link, &depth),
            heartbeat_received: Edge::new(&link, &depth),
            receive_batch: Edge::new(&link, &depth),
            set_removed: Edge::new(&link, &depth),
        }
    })
}

/// A replica that could not start, or broke down.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The port is taken, or the interface is none of this machine's. Nothing was started.
    #[error("cannot listen on {address} ({protocol}): {error}")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// `"TCP"` or `"UDP"`.
        protocol: &'static str,
        /// Why.
        error: std::io::Error,
    },
    /// Another replica answers at the address of this one. Nobody was told of this one.
    #[error(
        "{0} is held by another replica, which answers there; give this one an address of its own (SOCKET_ADDRESS)"
    )]
    AddressInUse(Address),
    /// The HTTP server broke down.
    #[error("the HTTP server failed: {0}")]
    Http(std::io::Error),
    /// Its data directory is a copy of one that is in use.
    #[error(
        "{directory} is that of the replica at {0}, which is up; to move it end that one first, to add a replica give this one an empty directory",
        directory = .1.display()
    )]
    DirectoryCopied(Member, PathBuf),
    /// Its data directory cannot be used, or not any more.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Runs one replica in the current `actix_rt::System` until `stop` resolves, then stops it in order.
///
/// # Errors
/// [`ServeError`] when it cannot listen, or the server breaks down.
pub async fn serve(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
    let listen = SocketAddr::new(settings.listen, settings.address.port());
    let failed = |protocol| {
        move |error| ServeError::Listen {
            address: listen,
            protocol,
            error,
        }
    };
    let listener = TcpListener::bind(listen).map_err(failed("TCP"))?;
    give_up_on_readers_that_stall(&listener, settings.limits.client_timeout_ms)
        .map_err(failed("TCP"))?;
    SockRef::from(&listener)
        .listen(ACCEPT_QUEUE)
        .map_err(failed("TCP"))?;
    let held = own_address::is_held_by_another(&listener, settings.address);
    if held.await.map_err(failed("TCP"))? {
        return Err(ServeError::AddressInUse(settings.address));
    }
    let (disk_failed, disk_failure) = oneshot::channel();
    let kept = open_disk(&settings, disk_failed).await?;
    raise_open_files(settings.limits.connections_max);
    let (socket, sender) = datagram_socket(listen).map_err(failed("UDP"))?;
    let peer_max = peer_message_max(&settings);
    let transport = HttpUdp::new(sender, peer_max);
    let world = Environment {
        transport: Rc::new(transport),
        wall_clock: Arc::new(SystemClock),
        seed: rand::random(),
        recovered: kept,
    };
    let connecting = Duration::from_millis(connect_timeout_ms(&settings.replication));
    let node = Rc::new(Node::start(&settings, world));
    let gateway = node.handle().clone();
    let entrance = move || {
        // Each thread has connections of its own to the other nodes.
        let transport = HttpUdp::without_datagrams(peer_max).connecting_within(connecting);
        Forwarder::new(gateway.clone(), gateway.seal(Rc::new(transport)))
    };
    let server = http::server::serve(listener, &settings, entrance).map_err(failed("TCP"))?;
    log::info!("{} listens on {listen}", settings.address);
    let handle = server.handle();
    let mut server = actix_rt::spawn(server);
    let receiver = actix_rt::spawn(receive_datagrams(socket, node.clone()));
    tokio::select! {
        biased;
        ended = &mut server => {
            let ended = ended.unwrap_or_else(|error| Err(std::io::Error::other(error)));
            ended.map_err(ServeError::Http)?;
        }
        Ok(failure) = disk_failure => return Err(failure.into()),
        () = stop => {}
    }
    node.stop().await;
    receiver.abort();
    // Idle connections would hold up a graceful end; what is being written gets this long.
    let _ = tokio::time::timeout(LAST_ANSWERS, handle.stop(true)).await;
    Ok(())
}

/// Opens the data directory, if there is to be one.
async fn open_disk(
    settings: &Settings,
    failed: oneshot::Sender<DiskError>,
) -> Result<Option<RecoveredState>, ServeError> {
    let Some(path) = &settings.storage.data_dir else {
        return Ok(None);
    };
    let cluster = settings.storage.cluster_name.as_deref();
    let kept = disk::open(path, cluster, SystemClock.now_ms(), rand::random(), failed)?;
    let before = kept.checkpoint.as_ref().map(|memory| memory.member);
    let elsewhere = before.filter(|before| before.address() != settings.address);
    if let Some(before) = elsewhere
        && own_address::is_there(before.address(), &kept.directory_id).await
    {
        return Err(ServeError::DirectoryCopied(before, path.clone()));
    }
    let keys = kept.versions.summary().keys;
    log::info!("{keys} keys from {}", path.display());
    Ok(Some(kept))
}

/// Each connection is an open file, and shells often allow but 1,024.
fn raise_open_files(connections_max: usize) {
    // A request that is passed on has a connection of its own to whoever answers it.
    let needed = (2 * connections_max + OTHER_FILES) as u64;
    match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(allowed) if allowed < needed => log::warn!(
            "{allowed} files may be open at once, and connections-max needs {needed}: raise the hard limit (ulimit -Hn) or lower that"
        ),
        Ok(_) => {}
        Err(error) => log::warn!("cannot raise the limit of open files: {error}"),
    }
}

/// A client that does not read its answer would keep it in memory for as long as it likes: the HTTP server
/// times requests, not answers. Every connection that is accepted inherits this.
fn give_up_on_readers_that_stall(listener: &TcpListener, after_ms: u64) -> std::io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        let after = Duration::from_millis(after_ms);
        SockRef::from(listener).set_tcp_user_timeout(Some(after))?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = (listener, after_ms);
    Ok(())
}

/// The receiving and the sending end of one socket. The sending end is not tokio's, which would take a
/// fresh socket for one that cannot be written to yet, and lose the first announcements.
fn datagram_socket(listen: SocketAddr) -> std::io::Result<(UdpSocket, std::net::UdpSocket)> {
    let sender = std::net::UdpSocket::bind(listen)?;
    sender.set_nonblocking(true)?;
    let receiver = UdpSocket::from_std(sender.try_clone()?)?;
    Ok((receiver, sender))
}

async fn receive_datagrams(socket: UdpSocket, node: Rc<Node>) {
    let mut buffer = vec![0; DATAGRAM_MAX_BYTES];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((length, source)) => {
                let bytes = Bytes::copy_from_slice(&buffer[..length]);
                if let Some(rejection) = node.receive_datagram(&bytes)
                    && let Err(error) = socket.send_to(&rejection, source).await
                {
                    log::debug!("datagram to {source}: {error}");
                }
            }
            // The kernel reports here that an earlier datagram was not taken by its receiver.
            Err(error) => log::debug!("a datagram was lost: {error}"),
        }
    }
}
