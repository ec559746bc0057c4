//! `Broadcaster`: fans out to one `PeerLink` for each node that is to hear of this one, and hands what peers send
//! to the link that it came over.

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

/// The edges to one link.
#[derive(Debug, Clone)]
pub struct LinkEdges {
    /// Send a heartbeat.
    pub send_heartbeat: Edge<SendHeartbeat>,
    /// Push a write.
    pub push_write: Edge<PushWrite>,
    /// Fetch a join.
    pub fetch_repair: Edge<FetchRepair>,
    /// A heartbeat came in.
    pub heartbeat_received: Edge<HeartbeatReceived>,
    /// A batch came in.
    pub receive_batch: Edge<ReceiveBatch>,
    /// The peer stands removed, or not.
    pub set_removed: Edge<SetRemoved>,
}

/// What a [`Broadcaster`] is made of.
pub struct BroadcasterParts {
    /// Starts the link to a peer. A link ends when its edges are dropped.
    pub start_link: Rc<dyn Fn(Address) -> LinkEdges>,
    /// To `Causality`: a join could not even be begun.
    pub repair_ended: Edge<RepairFetched>,
    /// Where links count.
    pub metrics: Metrics,
}

impl std::fmt::Debug for BroadcasterParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BroadcasterParts").finish_non_exhaustive()
    }
}

/// The actor; see the module.
#[derive(Debug)]
pub struct Broadcaster {
    links: BTreeMap<Address, LinkEdges>,
    last_beat: Option<SendHeartbeat>,
    parts: BroadcasterParts,
}

impl Broadcaster {
    /// A broadcaster without peers; `View` names them.
    pub fn new(parts: BroadcasterParts) -> Self {
        Self {
            links: BTreeMap::new(),
            last_beat: None,
            parts,
        }
    }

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
                if let Some(beat) = &self.last_beat {
                    link.send_heartbeat.tell(beat.clone());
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
        let beat = mail.open();
        for link in self.links.values() {
            link.send_heartbeat.tell(beat.clone());
        }
        self.last_beat = Some(beat);
    }
}

impl Handler<Mail<PushWrite>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushWrite>, _: &mut Context<Self>) {
        let publish = mail.open();
        for peer in &*publish.recipients {
            if let Some(link) = self.links.get(peer) {
                link.push_write.tell(publish.clone());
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
            None => self.parts.repair_ended.tell(RepairFetched {
                from: fetch.peer,
                request_id: (fetch.request.from.generation, fetch.request.number),
                result: Err("it is no member any more".to_owned()),
            }),
        }
    }
}

impl Handler<Mail<HeartbeatReceived>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<HeartbeatReceived>, _: &mut Context<Self>) {
        let called = mail.open();
        if let Some(link) = self.links.get(&called.from) {
            link.heartbeat_received.tell(called);
        }
    }
}

impl Handler<Mail<ReceiveBatch>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReceiveBatch>, _: &mut Context<Self>) {
        let take = mail.open();
        let unknown = PushResponse::Refused(PushRefusal::UnknownSender);
        match self.links.get(&take.batch.writer.member.address()) {
            Some(link) => link.receive_batch.tell(take),
            None => drop(take.reply.send(unknown)),
        }
    }
}

impl Handler<Mail<Halt>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
