//! `Broadcaster`: the actor that owns one `PeerLink` for each peer.
//!
//! `View` reports the list of peers, and `Broadcaster` starts links to match it. A node that is not
//! on the list is a *guest*, and has a link for as long as it stays connected. Over that link, the
//! guest can join the cluster, or learn that the cluster has stopped waiting for it.
//!
//! `Broadcaster` passes writes, requests, heartbeats and incoming connections to the right links.
//! It encodes each heartbeat once for all of them. It does no I/O itself. A request for a peer
//! without a link fails at once.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use actix::{Actor, ActorContext, Context, Handler};

use crate::core::id::Address;
use crate::core::link::cadence::{Cadence, CadenceRules};
use crate::core::link::session::Announcement;
use crate::core::membership::liveness::LivenessReport;
use crate::core::wire::Heartbeat;
use crate::core::wire::link::{ClusterTable, EncodedHeartbeat};
use crate::messages::causality::RepairFetched;
use crate::messages::lifecycle::{DiskStateChanged, Halt};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{
    AcceptLink, AnnounceLiveness, ExpeditePushes, FetchRepair, ForwardOnLink, HeartbeatTick,
    LinkIdle, LinkRole, LinksChanged, ProbePeer, PushWrites, ReadLargeWrite, SayGoodbye,
    SendHeartbeat, SetRole, ShareReads,
};
use crate::metrics::Metrics;
use crate::time::Uptime;

/// The maximum number of links to nodes that are not members. Further connections are closed, and
/// their nodes dial again.
const GUESTS_MAX: usize = 128;

/// The channels on which `Broadcaster` sends messages to one `PeerLink` actor.
#[derive(Debug, Clone)]
pub struct LinkEdges {
    /// Sends a heartbeat to the peer.
    pub heartbeat_tick: Edge<HeartbeatTick>,
    /// Pushes writes to the peer.
    pub push_writes: Edge<PushWrites>,
    /// Asks the peer to acknowledge the pushes at once.
    pub expedite_pushes: Edge<ExpeditePushes>,
    /// Tells the peer which evictable keys were read recently.
    pub share_reads: Edge<ShareReads>,
    /// Looks up a large write that the peer wants to fetch.
    pub read_large_write: Edge<ReadLargeWrite>,
    /// Sends a client's request to the peer.
    pub forward_on_link: Edge<ForwardOnLink>,
    /// Sends a repair request to the peer.
    pub fetch_repair: Edge<FetchRepair>,
    /// Passes the link a connection that the peer has opened.
    pub accept_link: Edge<AcceptLink>,
    /// Dials the peer once.
    pub probe_peer: Edge<ProbePeer>,
    /// Records whether the peer is a member.
    pub set_role: Edge<SetRole>,
    /// Tells the peer that this node is shutting down.
    pub say_goodbye: Edge<SayGoodbye>,
    /// Stops the actor.
    pub halt: Edge<Halt>,
}

/// Starts the `PeerLink` actor for a peer, given the first heartbeat to send. Returns the channels
/// to that actor.
pub type LinkStarter = Rc<dyn Fn(Address, Announcement) -> LinkEdges>;

/// The arguments of [`Broadcaster::new`].
pub struct BroadcasterParts {
    /// Starts the actor of a new link.
    pub start_link: LinkStarter,
    /// The rules for how often each link sends a heartbeat.
    pub cadence: CadenceRules,
    /// To `Causality`: a repair request failed because its peer has no link.
    pub repair_fetched: Edge<RepairFetched>,
    /// The node's metrics. When `Broadcaster` stops a link, it removes the metrics labelled with
    /// that peer.
    pub metrics: Metrics,
    /// The node's monotonic clock.
    pub uptime: Uptime,
}

impl std::fmt::Debug for BroadcasterParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BroadcasterParts").finish_non_exhaustive()
    }
}

/// A started `PeerLink` actor: its channels, and the settings that `Broadcaster` last sent to it.
#[derive(Debug)]
struct RunningLink {
    edges: LinkEdges,
    role: LinkRole,
    /// The number of heartbeat intervals between two heartbeats on this link, as the last heartbeat
    /// announced it.
    stride: u8,
}

/// The actor that owns the links to all peers and routes messages to them.
#[derive(Debug)]
pub struct Broadcaster {
    links: BTreeMap<Address, RunningLink>,
    /// The role of each peer that `View` has listed.
    roles: BTreeMap<Address, LinkRole>,
    /// The latest heartbeat. No link starts before the first heartbeat, because a link needs the
    /// generation (run ID) that the heartbeat names.
    heartbeat: Option<Arc<EncodedHeartbeat>>,
    liveness: Arc<LivenessReport>,
    cadence: Cadence,
    has_left: bool,
    /// True while the disk hangs. The node then keeps no links, so that its peers consider it down.
    is_disk_hung: bool,
    parts: BroadcasterParts,
}

impl Broadcaster {
    /// Creates the actor without any links.
    pub fn new(parts: BroadcasterParts) -> Self {
        Self {
            links: BTreeMap::new(),
            roles: BTreeMap::new(),
            heartbeat: None,
            liveness: Arc::default(),
            cadence: Cadence::new(parts.cadence),
            has_left: false,
            is_disk_hung: false,
            parts,
        }
    }

    /// Returns the link to `peer`, and starts it if necessary. No link starts before the first
    /// heartbeat, after the goodbye at shutdown, while the disk hangs, or for a non-member beyond
    /// `GUESTS_MAX`. The result is then `None`.
    fn link_to(&mut self, peer: Address) -> Option<&mut RunningLink> {
        if !self.links.contains_key(&peer) {
            let guests = self.links.len().saturating_sub(self.roles.len());
            let has_room = self.roles.contains_key(&peer) || guests < GUESTS_MAX;
            let announcement = Announcement {
                heartbeat: self
                    .heartbeat
                    .clone()
                    .filter(|_| has_room && !self.has_left && !self.is_disk_hung)?,
                liveness: self.liveness.clone(),
                stride: self.cadence.stride(peer),
            };
            let link = RunningLink {
                stride: announcement.stride,
                edges: (self.parts.start_link)(peer, announcement),
                role: LinkRole::Guest,
            };
            self.links.insert(peer, link);
        }
        self.links.get_mut(&peer)
    }

    /// Starts a link to each peer that `View` has listed, and sends `SetRole` to each link whose
    /// peer's role has changed.
    fn assign_roles(&mut self) {
        for peer in self.roles.keys().copied().collect::<Vec<_>>() {
            self.link_to(peer);
        }
        for (peer, link) in &mut self.links {
            let role = self.roles.get(peer).copied().unwrap_or(LinkRole::Guest);
            if std::mem::replace(&mut link.role, role) != role {
                link.edges.set_role.tell(SetRole { role });
            }
        }
    }

    /// Encodes a heartbeat once, and passes it to each link that sends a heartbeat in this
    /// interval.
    fn send_heartbeat(&mut self, heartbeat: &Heartbeat) {
        let table = self.heartbeat.as_ref().map(|last| last.table.clone());
        let table = table.filter(|table| Arc::ptr_eq(table.cluster(), &heartbeat.cluster));
        let table = table.unwrap_or_else(|| {
            self.cadence
                .set_cluster(heartbeat.from.member, &heartbeat.cluster);
            ClusterTable::new(heartbeat.cluster.clone())
        });
        let encoded = Arc::new(table.encode_heartbeat(heartbeat));
        let is_first = self.heartbeat.replace(encoded.clone()).is_none();
        let is_for_all = self.cadence.includes_slow_links(self.parts.uptime.now());
        for (peer, link) in &mut self.links {
            let stride = self.cadence.stride(*peer);
            // A link may skip heartbeats only after telling its peer to expect fewer heartbeats.
            // The link does so by announcing a stride (intervals per heartbeat) above 1.
            if std::mem::replace(&mut link.stride, stride) == 1 || stride == 1 || is_for_all {
                let announcement = Announcement {
                    heartbeat: encoded.clone(),
                    liveness: self.liveness.clone(),
                    stride,
                };
                link.edges
                    .heartbeat_tick
                    .tell(HeartbeatTick { announcement });
            }
        }
        if is_first {
            self.assign_roles();
        }
    }

    fn stop_link(&mut self, peer: Address) {
        if let Some(link) = self.links.remove(&peer) {
            link.edges.halt.tell(Halt);
            self.parts.metrics.drop_peer(&peer.to_string());
        }
    }

    fn edges(&self, peer: &Address) -> Option<&LinkEdges> {
        self.links.get(peer).map(|link| &link.edges)
    }
}

impl Actor for Broadcaster {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        for link in self.links.values() {
            link.edges.halt.tell(Halt);
        }
    }
}

impl Handler<Mail<LinksChanged>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinksChanged>, _: &mut Context<Self>) {
        let links = mail.open().links.into_iter();
        let roles = links.map(|(peer, removed)| (peer, LinkRole::of_member(removed)));
        self.roles = roles.collect();
        self.assign_roles();
    }
}

impl Handler<Mail<LinkIdle>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinkIdle>, _: &mut Context<Self>) {
        let peer = mail.open().peer;
        if !self.roles.contains_key(&peer) {
            self.stop_link(peer);
        }
    }
}

impl Handler<Mail<DiskStateChanged>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<DiskStateChanged>, _: &mut Context<Self>) {
        self.is_disk_hung = mail.open().is_hung;
        while self.is_disk_hung
            && let Some((&peer, _)) = self.links.first_key_value()
        {
            self.stop_link(peer);
        }
        self.assign_roles();
    }
}

impl Handler<Mail<AcceptLink>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<AcceptLink>, _: &mut Context<Self>) {
        let accept = mail.open();
        if let Some(link) = self.link_to(accept.offered.peer) {
            link.edges.accept_link.tell(accept);
        }
    }
}

impl Handler<Mail<ProbePeer>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ProbePeer>, _: &mut Context<Self>) {
        let probe = mail.open();
        if let Some(link) = self.link_to(probe.peer) {
            link.edges.probe_peer.tell(probe);
        }
    }
}

impl Handler<Mail<SendHeartbeat>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<SendHeartbeat>, _: &mut Context<Self>) {
        self.send_heartbeat(&mail.open().heartbeat);
    }
}

impl Handler<Mail<AnnounceLiveness>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<AnnounceLiveness>, _: &mut Context<Self>) {
        self.liveness = mail.open().report;
    }
}

impl Handler<Mail<PushWrites>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushWrites>, _: &mut Context<Self>) {
        let push = mail.open();
        for link in push.recipients.iter().filter_map(|peer| self.edges(peer)) {
            link.push_writes.tell(push.clone());
        }
    }
}

impl Handler<Mail<ShareReads>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ShareReads>, _: &mut Context<Self>) {
        let reads = mail.open();
        for link in reads.recipients.iter().filter_map(|peer| self.edges(peer)) {
            link.share_reads.tell(reads.clone());
        }
    }
}

impl Handler<Mail<ExpeditePushes>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ExpeditePushes>, _: &mut Context<Self>) {
        let expedite = mail.open();
        for link in expedite
            .recipients
            .iter()
            .filter_map(|peer| self.edges(peer))
        {
            link.expedite_pushes.tell(expedite.clone());
        }
    }
}

impl Handler<Mail<ReadLargeWrite>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadLargeWrite>, _: &mut Context<Self>) {
        let read = mail.open();
        match self.edges(&read.request.from) {
            Some(link) => link.read_large_write.tell(read),
            None => drop(read.reply.send(None)),
        }
    }
}

impl Handler<Mail<ForwardOnLink>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ForwardOnLink>, _: &mut Context<Self>) {
        let forward = mail.open();
        match self.edges(&forward.peer) {
            Some(link) => link.forward_on_link.tell(forward),
            None => drop(forward.reply.send(None)),
        }
    }
}

impl Handler<Mail<FetchRepair>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchRepair>, _: &mut Context<Self>) {
        let fetch = mail.open();
        match self.edges(&fetch.peer) {
            Some(link) => link.fetch_repair.tell(fetch),
            None => self.parts.repair_fetched.tell(RepairFetched {
                from: fetch.peer,
                request_id: (fetch.request.from.generation, fetch.request.number),
                result: Err("the peer is no longer a member".to_owned()),
            }),
        }
    }
}

impl Handler<Mail<SayGoodbye>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<SayGoodbye>, _: &mut Context<Self>) {
        let goodbye = mail.open();
        self.has_left = true;
        for link in self.links.values() {
            link.edges.say_goodbye.tell(goodbye.clone());
        }
    }
}

impl Handler<Mail<Halt>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
