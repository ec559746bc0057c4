//! `Broadcaster`: the actor that owns one `PeerLink` for each peer.
//!
//! `View` reports the list of peers, and `Broadcaster` starts and stops links to match it.
//! `Broadcaster` passes outgoing heartbeats and writes to the links. It routes each incoming batch
//! of writes to the link of the peer that sent the batch. It makes no network calls itself. A
//! request for a peer without a link fails at once.

use std::collections::BTreeMap;
use std::rc::Rc;

use actix::{Actor, ActorContext, Context, Handler};

use crate::core::id::Address;
use crate::core::wire::{PushRefusal, PushResponse};
use crate::messages::causality::RepairFetched;
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{
    FetchRepair, HeartbeatReceived, LinksChanged, PushWrite, ReceiveBatch, SendHeartbeat,
    SetRemoved,
};
use crate::metrics::Metrics;

/// The channels on which `Broadcaster` sends messages to one `PeerLink` actor.
#[derive(Debug, Clone)]
pub struct LinkEdges {
    /// Sends a heartbeat to the peer.
    pub send_heartbeat: Edge<SendHeartbeat>,
    /// Pushes a write to the peer.
    pub push_write: Edge<PushWrite>,
    /// Sends a repair request to the peer.
    pub fetch_repair: Edge<FetchRepair>,
    /// Reports that a heartbeat has arrived from the peer.
    pub heartbeat_received: Edge<HeartbeatReceived>,
    /// Hands over a batch that the peer has pushed.
    pub receive_batch: Edge<ReceiveBatch>,
    /// Records whether an operator has removed the peer.
    pub set_removed: Edge<SetRemoved>,
}

/// The arguments of `Broadcaster::new`: how a [`Broadcaster`] starts links and where it reports.
pub struct BroadcasterParts {
    /// Starts the `PeerLink` actor for a peer, and returns the channels to that actor. The actor
    /// stops once these channels are dropped and its network calls have ended.
    pub start_link: Rc<dyn Fn(Address) -> LinkEdges>,
    /// To `Causality`: a repair request failed because its peer has no link.
    pub repair_fetched: Edge<RepairFetched>,
    /// The node's metrics. When `Broadcaster` stops a link, it removes the metrics labelled with
    /// that peer.
    pub metrics: Metrics,
}

impl std::fmt::Debug for BroadcasterParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BroadcasterParts").finish_non_exhaustive()
    }
}

/// The actor that owns the links to all peers and routes messages to them.
#[derive(Debug)]
pub struct Broadcaster {
    links: BTreeMap<Address, LinkEdges>,
    /// The latest heartbeat. A new link gets it at once, without waiting for the next one.
    last_heartbeat: Option<SendHeartbeat>,
    parts: BroadcasterParts,
}

impl Broadcaster {
    /// Creates the actor without any links. The first [`LinksChanged`] message starts them.
    pub fn new(parts: BroadcasterParts) -> Self {
        Self {
            links: BTreeMap::new(),
            last_heartbeat: None,
            parts,
        }
    }

    /// Starts a link for each new peer in `links`, and stops the links of peers that are not
    /// listed. Each entry's flag says whether an operator has removed the peer; the peer's link
    /// receives this flag.
    fn set_links(&mut self, links: &[(Address, bool)]) {
        let metrics = &self.parts.metrics;
        self.links.retain(|address, _| {
            let stays = links.iter().any(|(peer, _)| peer == address);
            if !stays {
                metrics.drop_peer(&address.to_string());
            }
            stays
        });
        for (address, removed) in links.iter().copied() {
            let link = self.links.entry(address).or_insert_with(|| {
                let link = (self.parts.start_link)(address);
                if let Some(heartbeat) = &self.last_heartbeat {
                    link.send_heartbeat.tell(heartbeat.clone());
                }
                link
            });
            link.set_removed.tell(SetRemoved { removed });
        }
    }
}

impl Actor for Broadcaster {
    type Context = Context<Self>;
}

impl Handler<Mail<LinksChanged>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinksChanged>, _: &mut Context<Self>) {
        self.set_links(&mail.open().links);
    }
}

impl Handler<Mail<SendHeartbeat>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<SendHeartbeat>, _: &mut Context<Self>) {
        let heartbeat = mail.open();
        for link in self.links.values() {
            link.send_heartbeat.tell(heartbeat.clone());
        }
        self.last_heartbeat = Some(heartbeat);
    }
}

impl Handler<Mail<PushWrite>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushWrite>, _: &mut Context<Self>) {
        let push = mail.open();
        for peer in &*push.recipients {
            if let Some(link) = self.links.get(peer) {
                link.push_write.tell(push.clone());
            }
        }
    }
}

impl Handler<Mail<FetchRepair>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchRepair>, _: &mut Context<Self>) {
        let fetch = mail.open();
        match self.links.get(&fetch.peer) {
            Some(link) => link.fetch_repair.tell(fetch),
            None => self.parts.repair_fetched.tell(RepairFetched {
                from: fetch.peer,
                request_id: (fetch.request.from.generation, fetch.request.number),
                result: Err("the peer is no longer a member".to_owned()),
            }),
        }
    }
}

impl Handler<Mail<HeartbeatReceived>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<HeartbeatReceived>, _: &mut Context<Self>) {
        let received = mail.open();
        if let Some(link) = self.links.get(&received.from) {
            link.heartbeat_received.tell(received);
        }
    }
}

impl Handler<Mail<ReceiveBatch>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReceiveBatch>, _: &mut Context<Self>) {
        let inbound = mail.open();
        let unknown = PushResponse::Refused(PushRefusal::UnknownSender);
        match self.links.get(&inbound.batch.writer.member.address()) {
            Some(link) => link.receive_batch.tell(inbound),
            None => drop(inbound.reply.send(unknown)),
        }
    }
}

impl Handler<Mail<Halt>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
