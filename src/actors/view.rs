//! `View`: owns the membership, speaks SWIM with the peers.
//!
//! Every heartbeat of a peer comes here first: what it says of the cluster decides whether the rest of it may be heeded, and only then is it
//! passed on to causality. So causality never concludes anything from the word of a node that does not go on with this one.
//! Who is to hear of this node is told to the broadcaster, all that has changed to causality. It waits for nobody. Whoever routes requests reads
//! the [`Topology`] that it shows.
//!
//! A shell around [`Membership`]: it hands in the time, keeps one timer for all that the core
//! wants to be woken for, and performs the effects in their order.

mod news;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, SpawnHandle};

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::membership::swim::DatagramError;
use crate::core::membership::view::{Effect, Event, Known, Membership, SenderState};
use crate::core::sharding::routing::Topology;
use crate::core::wire::HeartbeatAnswer;
use crate::messages::causality::PeerReported;
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail, Reply};
use crate::messages::peers::{LinksChanged, PeerCalled};
use crate::messages::view::{
    AddReplica, ChangeMap, ClusterHeard, ForgetLongestDown, Joined, Leave, LinkTurned, MapLearned,
    MapReady, ReadView, RemoveReplica, ShownTopology, SwimDatagram, TakeHeartbeat, ViewChanged,
};
use crate::metrics::Metrics;
use crate::time::{Uptime, WallClock};
use crate::transport::PeerTransport;

/// Refused datagrams, and that nobody may be forgotten for room, are each logged at most this often.
const COMPLAIN_EVERY_MS: Millis = 60_000;

/// What a [`View`] is made of.
#[derive(Debug)]
pub struct ViewParts {
    /// The membership of a node that starts now.
    pub membership: Membership,
    /// Where it shows what requests are routed by.
    pub topology: ShownTopology,
    /// The node's monotonic time.
    pub uptime: Uptime,
    /// Times marks.
    pub wall: Arc<dyn WallClock>,
    /// Sends the datagrams.
    pub transport: Rc<dyn PeerTransport>,
    /// To the broadcaster.
    pub links: Edge<LinksChanged>,
    /// To the broadcaster.
    pub called: Edge<PeerCalled>,
    /// To causality.
    pub changed: Edge<ViewChanged>,
    /// To causality.
    pub reported: Edge<PeerReported>,
    /// Where it counts.
    pub metrics: Metrics,
}

/// The actor. Start it with [`Actor::start`] or [`Actor::create`]; it then announces itself at once.
#[derive(Debug)]
pub struct View {
    told_links: Option<LinksChanged>,
    /// Peers that do not answer.
    silent: BTreeSet<Address>,
    /// When it may be logged again that there is no room.
    no_room_from: Millis,
    /// When it may be logged again that a datagram is refused.
    refused_from: Millis,
    alarm: Option<(Millis, SpawnHandle)>,
    parts: ViewParts,
}

impl View {
    /// One that has told nobody yet.
    pub fn new(parts: ViewParts) -> Self {
        Self {
            told_links: None,
            silent: BTreeSet::new(),
            no_room_from: 0,
            refused_from: 0,
            alarm: None,
            parts,
        }
    }

    fn times(&self) -> (Millis, u64) {
        (self.parts.uptime.now(), self.parts.wall.now_ms())
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        self.alarm = None;
        let (now, wall) = self.times();
        let mut effects = self.parts.membership.tick(now);
        effects.extend(self.parts.membership.forget_overdue(now, wall));
        effects.extend(self.parts.membership.mind_move(now, wall));
        self.perform(effects, ctx);
    }

    fn perform(&mut self, effects: Vec<Effect>, ctx: &mut Context<Self>) {
        for effect in effects {
            match effect {
                Effect::Send { to, bytes } => self.parts.transport.datagram(to, bytes),
                Effect::Log(event) => self.note(event),
                Effect::Changed(known) => self.tell(known),
            }
        }
        self.show_topology();
        self.set_alarm(ctx);
    }

    fn tell(&mut self, known: Known) {
        let links = LinksChanged {
            links: known.links.clone(),
        };
        self.silent
            .retain(|peer| links.links.iter().any(|(link, _)| link == peer));
        if self.told_links.as_ref() != Some(&links) {
            self.told_links = Some(links.clone());
            self.parts.links.tell(links);
        }
        self.parts.changed.tell(ViewChanged { known });
    }

    /// Shows what has changed of the ways that requests take.
    fn show_topology(&self) {
        let view = self.parts.membership.view();
        let silent = view.iter().filter(|peer| self.silent.contains(peer));
        let shown = self.parts.topology.get();
        let now = Topology {
            own: shown.own,
            map: self.parts.membership.cluster().map().clone(),
            silent: silent.copied().collect(),
            view,
        };
        if *shown != now {
            self.parts.topology.show(now);
        }
    }

    fn refuse(&mut self, error: &DatagramError, now: Millis) {
        let malformed = &self.parts.metrics.peer_messages_malformed;
        let refused = malformed.with_label_values(&["swim"]);
        refused.inc();
        if now >= self.refused_from {
            self.refused_from = now + COMPLAIN_EVERY_MS;
            let total = refused.get();
            log::warn!("{total} SWIM datagrams refused so far, the last because: {error}");
        }
    }

    fn note(&mut self, event: Event) {
        let now = self.parts.uptime.now();
        match event {
            Event::Forgets(_, reason) => {
                let forgotten = &self.parts.metrics.members_forgotten;
                forgotten.with_label_values(&[reason.name()]).inc();
            }
            Event::NoRoom(_) if now < self.no_room_from => return,
            Event::NoRoom(_) => self.no_room_from = now + COMPLAIN_EVERY_MS,
            _ => {}
        }
        news::log(event);
    }

    /// Has the core woken when it next wants to be, and not before.
    fn set_alarm(&mut self, ctx: &mut Context<Self>) {
        let due = self.parts.membership.next_due();
        if due == self.alarm.map(|(due, _)| due) {
            return;
        }
        if let Some((_, handle)) = self.alarm.take() {
            ctx.cancel_future(handle);
        }
        self.alarm = due.map(|due| {
            let wait = Duration::from_millis(due.saturating_sub(self.parts.uptime.now()));
            (due, ctx.run_later(wait, Self::tick))
        });
    }
}

impl Actor for View {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.tick(ctx);
    }
}

impl Handler<Mail<ReadView>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadView>, _: &mut Context<Self>) {
        answer(mail.open().reply, self.parts.membership.view());
    }
}

impl Handler<Mail<AddReplica>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<AddReplica>, ctx: &mut Context<Self>) {
        let AddReplica { address, reply } = mail.open();
        let (now, wall) = self.times();
        let (outcome, effects) = self.parts.membership.add(address, now, wall);
        self.perform(effects, ctx);
        answer(reply, outcome);
    }
}

impl Handler<Mail<RemoveReplica>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<RemoveReplica>, ctx: &mut Context<Self>) {
        let RemoveReplica {
            address,
            forget,
            reply,
        } = mail.open();
        let (now, wall) = self.times();
        let (outcome, effects) = if forget {
            self.parts.membership.forget(address, now, wall)
        } else {
            self.parts.membership.remove(address, now, wall)
        };
        self.perform(effects, ctx);
        answer(reply, outcome);
    }
}

impl Handler<Mail<SwimDatagram>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<SwimDatagram>, ctx: &mut Context<Self>) {
        let now = self.parts.uptime.now();
        match self.parts.membership.receive(&mail.open().bytes, now) {
            Ok(effects) => self.perform(effects, ctx),
            Err(error) => self.refuse(&error, now),
        }
    }
}

impl Handler<Mail<TakeHeartbeat>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeHeartbeat>, ctx: &mut Context<Self>) {
        let TakeHeartbeat { heartbeat, reply } = mail.open();
        let (now, wall) = self.times();
        let from = heartbeat.from;
        let heard = self
            .parts
            .membership
            .hear(from, &heartbeat.cluster, now, wall);
        let (sender, effects) = heard;
        self.perform(effects, ctx);
        self.parts.called.tell(PeerCalled {
            from: from.member.address(),
            generation: from.generation,
        });
        let differs = *self.parts.membership.cluster() != *heartbeat.cluster;
        let answer = HeartbeatAnswer {
            from: self.parts.membership.stranger(),
            cluster: differs.then(|| Arc::new(self.parts.membership.cluster().clone())),
        };
        if sender == SenderState::Current {
            self.parts.reported.tell(PeerReported {
                heartbeat: Arc::new(heartbeat),
            });
        }
        let _ = reply.send(answer);
    }
}

impl Handler<Mail<ClusterHeard>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ClusterHeard>, ctx: &mut Context<Self>) {
        let ClusterHeard { from, cluster } = mail.open();
        let (now, wall) = self.times();
        let (_, effects) = self.parts.membership.hear(from, &cluster, now, wall);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<ForgetLongestDown>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ForgetLongestDown>, ctx: &mut Context<Self>) {
        let crowded_ms = mail.open().crowded_ms;
        let (now, wall) = self.times();
        let effects = self.parts.membership.make_room(crowded_ms, now, wall);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<Joined>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<Joined>, _: &mut Context<Self>) {
        self.parts.membership.set_joined(mail.open().joined);
    }
}

impl Handler<Mail<MapReady>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<MapReady>, ctx: &mut Context<Self>) {
        let now = self.parts.uptime.now();
        let effects = self.parts.membership.put_in_force(mail.open().id, now);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<ChangeMap>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ChangeMap>, ctx: &mut Context<Self>) {
        let ChangeMap { change, reply } = mail.open();
        let (now, wall) = self.times();
        let (outcome, effects) = self.parts.membership.change_map(change, now, wall);
        self.perform(effects, ctx);
        answer(reply, outcome);
    }
}

impl Handler<Mail<LinkTurned>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinkTurned>, _: &mut Context<Self>) {
        let LinkTurned { peer, answers } = mail.open();
        if answers {
            self.silent.remove(&peer);
        } else {
            self.silent.insert(peer);
        }
        self.show_topology();
    }
}

impl Handler<Mail<MapLearned>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<MapLearned>, ctx: &mut Context<Self>) {
        let now = self.parts.uptime.now();
        let effects = self.parts.membership.learn_map(&mail.open().map, now);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<Leave>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<Leave>, ctx: &mut Context<Self>) {
        let effects = self.parts.membership.leave(self.parts.uptime.now());
        self.perform(effects, ctx);
        answer(mail.open().reply, ());
    }
}

/// An asker that is gone needs no answer.
fn answer<T>(reply: Reply<T>, value: T) {
    let _ = reply.send(value);
}

impl Handler<Mail<Halt>> for View {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
