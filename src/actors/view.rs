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
use crate::core::membership::view::{
    Membership, MembershipEffect, MembershipEvent, MembershipSnapshot, SenderState,
};
use crate::core::sharding::routing::Topology;
use crate::core::wire::HeartbeatResponse;
use crate::messages::causality::PeerReported;
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail, Reply};
use crate::messages::peers::{HeartbeatReceived, LinksChanged};
use crate::messages::view::{
    AddMember, BootstrapChanged, ChangeMap, ClusterReported, DatagramReceived, ForgetLongestDown,
    Leave, MapLearned, MapReady, ReachabilityChanged, ReadView, ReceiveHeartbeat, RemoveMember,
    SharedTopology, ViewChanged,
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
    pub topology: SharedTopology,
    /// The node's monotonic time.
    pub uptime: Uptime,
    /// Times marks.
    pub wall: Arc<dyn WallClock>,
    /// Sends the datagrams.
    pub transport: Rc<dyn PeerTransport>,
    /// To the broadcaster.
    pub links_changed: Edge<LinksChanged>,
    /// To the broadcaster.
    pub heartbeat_received: Edge<HeartbeatReceived>,
    /// To causality.
    pub view_changed: Edge<ViewChanged>,
    /// To causality.
    pub peer_reported: Edge<PeerReported>,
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
        effects.extend(self.parts.membership.check_address_change(now, wall));
        self.perform(effects, ctx);
    }

    fn perform(&mut self, effects: Vec<MembershipEffect>, ctx: &mut Context<Self>) {
        for effect in effects {
            match effect {
                MembershipEffect::Send { to, bytes } => self.parts.transport.datagram(to, bytes),
                MembershipEffect::Log(event) => self.note(event),
                MembershipEffect::Changed(known) => self.tell(known),
            }
        }
        self.show_topology();
        self.set_alarm(ctx);
    }

    fn tell(&mut self, known: MembershipSnapshot) {
        let links = LinksChanged {
            links: known.links.clone(),
        };
        self.silent
            .retain(|peer| links.links.iter().any(|(link, _)| link == peer));
        if self.told_links.as_ref() != Some(&links) {
            self.told_links = Some(links.clone());
            self.parts.links_changed.tell(links);
        }
        self.parts
            .view_changed
            .tell(ViewChanged { membership: known });
    }

    /// Shows what has changed of the ways that requests take.
    fn show_topology(&self) {
        let view = self.parts.membership.view();
        let silent = view.iter().filter(|peer| self.silent.contains(peer));
        let shown = self.parts.topology.get();
        let now = Topology {
            own_address: shown.own_address,
            map: self.parts.membership.cluster().active_map().clone(),
            unreachable: silent.copied().collect(),
            view,
        };
        if *shown != now {
            self.parts.topology.set(now);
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

    fn note(&mut self, event: MembershipEvent) {
        let now = self.parts.uptime.now();
        match event {
            MembershipEvent::ForgottenLocally(_, reason) => {
                let forgotten = &self.parts.metrics.members_forgotten;
                forgotten.with_label_values(&[reason.label()]).inc();
            }
            MembershipEvent::ForgetBlocked(_) if now < self.no_room_from => return,
            MembershipEvent::ForgetBlocked(_) => self.no_room_from = now + COMPLAIN_EVERY_MS,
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

impl Handler<Mail<AddMember>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<AddMember>, ctx: &mut Context<Self>) {
        let AddMember { address, reply } = mail.open();
        let (now, wall) = self.times();
        let (outcome, effects) = self.parts.membership.add(address, now, wall);
        self.perform(effects, ctx);
        answer(reply, outcome);
    }
}

impl Handler<Mail<RemoveMember>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<RemoveMember>, ctx: &mut Context<Self>) {
        let RemoveMember {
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

impl Handler<Mail<DatagramReceived>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<DatagramReceived>, ctx: &mut Context<Self>) {
        let now = self.parts.uptime.now();
        match self.parts.membership.receive(&mail.open().bytes, now) {
            Ok(effects) => self.perform(effects, ctx),
            Err(error) => self.refuse(&error, now),
        }
    }
}

impl Handler<Mail<ReceiveHeartbeat>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReceiveHeartbeat>, ctx: &mut Context<Self>) {
        let ReceiveHeartbeat { heartbeat, reply } = mail.open();
        let (now, wall) = self.times();
        let from = heartbeat.from;
        let heard = self
            .parts
            .membership
            .merge_peer_state(from, &heartbeat.cluster, now, wall);
        let (sender, effects) = heard;
        self.perform(effects, ctx);
        self.parts.heartbeat_received.tell(HeartbeatReceived {
            from: from.member.address(),
            generation: from.generation,
        });
        let differs = *self.parts.membership.cluster() != *heartbeat.cluster;
        let answer = HeartbeatResponse {
            from: self.parts.membership.identity(),
            cluster: differs.then(|| Arc::new(self.parts.membership.cluster().clone())),
        };
        if sender == SenderState::Current {
            self.parts.peer_reported.tell(PeerReported {
                heartbeat: Arc::new(heartbeat),
            });
        }
        let _ = reply.send(answer);
    }
}

impl Handler<Mail<ClusterReported>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ClusterReported>, ctx: &mut Context<Self>) {
        let ClusterReported { from, cluster } = mail.open();
        let (now, wall) = self.times();
        let (_, effects) = self
            .parts
            .membership
            .merge_peer_state(from, &cluster, now, wall);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<ForgetLongestDown>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ForgetLongestDown>, ctx: &mut Context<Self>) {
        let crowded_ms = mail.open().over_limit_ms;
        let (now, wall) = self.times();
        let effects = self
            .parts
            .membership
            .forget_longest_down(crowded_ms, now, wall);
        self.perform(effects, ctx);
    }
}

impl Handler<Mail<BootstrapChanged>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<BootstrapChanged>, _: &mut Context<Self>) {
        self.parts
            .membership
            .set_bootstrapped(mail.open().bootstrapped);
    }
}

impl Handler<Mail<MapReady>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<MapReady>, ctx: &mut Context<Self>) {
        let now = self.parts.uptime.now();
        let effects = self.parts.membership.activate_map(mail.open().id, now);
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

impl Handler<Mail<ReachabilityChanged>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReachabilityChanged>, _: &mut Context<Self>) {
        let ReachabilityChanged {
            peer,
            reachable: answers,
        } = mail.open();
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
        let effects = self.parts.membership.merge_map(&mail.open().map, now);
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
