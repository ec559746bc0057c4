//! `Broadcaster`: fans out to one `PeerLink` for each node that is to hear of this one, and hands what peers send
//! to the link that it came over.

use std::collections::BTreeMap;
use std::rc::Rc;

use actix::{Actor, ActorContext, Context, Handler};

use crate::core::id::Address;
use crate::core::wire::{PushAnswer, PushRefusal};
use crate::messages::causality::JoinEnded;
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{
    Beat, FetchJoin, LinksChanged, MarkRemoved, PeerCalled, Publish, TakeBatch,
};
use crate::metrics::Metrics;

/// The edges to one link.
#[derive(Debug, Clone)]
pub struct LinkEdges {
    /// Send a heartbeat.
    pub beat: Edge<Beat>,
    /// Push a write.
    pub publish: Edge<Publish>,
    /// Fetch a join.
    pub fetch: Edge<FetchJoin>,
    /// A heartbeat came in.
    pub called: Edge<PeerCalled>,
    /// A batch came in.
    pub take_batch: Edge<TakeBatch>,
    /// The peer stands removed, or not.
    pub mark: Edge<MarkRemoved>,
}

/// What a [`Broadcaster`] is made of.
pub struct BroadcasterParts {
    /// Starts the link to a peer. A link ends when its edges are dropped.
    pub start_link: Rc<dyn Fn(Address) -> LinkEdges>,
    /// To `Causality`: a join could not even be begun.
    pub joined: Edge<JoinEnded>,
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
    last_beat: Option<Beat>,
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
                    link.beat.tell(beat.clone());
                }
                link
            });
            link.mark.tell(MarkRemoved { removed });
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

impl Handler<Mail<Beat>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<Beat>, _: &mut Context<Self>) {
        let beat = mail.open();
        for link in self.links.values() {
            link.beat.tell(beat.clone());
        }
        self.last_beat = Some(beat);
    }
}

impl Handler<Mail<Publish>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<Publish>, _: &mut Context<Self>) {
        let publish = mail.open();
        for peer in &*publish.to {
            if let Some(link) = self.links.get(peer) {
                link.publish.tell(publish.clone());
            }
        }
    }
}

impl Handler<Mail<FetchJoin>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<FetchJoin>, _: &mut Context<Self>) {
        let fetch = mail.open();
        match self.links.get(&fetch.from) {
            Some(link) => link.fetch.tell(fetch),
            None => self.parts.joined.tell(JoinEnded {
                from: fetch.from,
                number: (fetch.request.from.generation, fetch.request.number),
                result: Err("it is no member any more".to_owned()),
            }),
        }
    }
}

impl Handler<Mail<PeerCalled>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerCalled>, _: &mut Context<Self>) {
        let called = mail.open();
        if let Some(link) = self.links.get(&called.from) {
            link.called.tell(called);
        }
    }
}

impl Handler<Mail<TakeBatch>> for Broadcaster {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeBatch>, _: &mut Context<Self>) {
        let take = mail.open();
        let unknown = PushAnswer::Refused(PushRefusal::Unknown);
        match self.links.get(&take.batch.stream.member.address()) {
            Some(link) => link.take_batch.tell(take),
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
