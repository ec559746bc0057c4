//! The `Site` actor takes part in the elections of the *homes*, the nodes that run each site's Redis
//! commands. It also manages the connections on which commands are relayed (protocol §27, ADR 51).
//! Only a node with a Redis port has this actor.
//!
//! [`Homes`] makes the choices. After each event, the actor publishes a [`SiteView`], so routing a
//! command needs no message to the actor. Relayed commands, their responses and the confirmations
//! of writes use the actor's connections, but do not pass through its mailbox.
//!
//! Invariant: this node runs a command as the home only while the command holds a permit from a
//! `SiteView`. A handover waits until all permits have been dropped.

mod assembly;
mod connection;
mod detours;
mod gauges;
mod terms;
mod transits;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::{
    Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, StreamHandler, WrapFuture,
};
use futures::Stream;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, oneshot};

use self::connection::{Connection, ConnectionEvent};
use self::detours::Detours;
use self::gauges::HomeGauges;
use self::terms::Terms;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::redis::home::{Homes, TICK_MS};
use crate::core::replica::ReplicaHealth;
use crate::core::sharding::routing::Topology;
use crate::core::wire::election::Voter;
use crate::core::wire::relay::RelayFrame;
use crate::messages::causality::{AwaitWrites, ReadHealth};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::RelayOpened;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{BeginServing, LeaveSite, Promote, SitePort, SiteView, TakeOver};
use crate::metrics::Metrics;
use crate::time::LeaseClock;

const TICK: Duration = Duration::from_millis(TICK_MS);

/// The parts from which a [`Site`] is built.
#[derive(Debug)]
pub struct SiteParts {
    /// The shared value in which the actor publishes snapshots of its state. The actor takes its
    /// initial state from this value.
    pub view: SharedValue<SiteView>,
    /// The members, as `View` publishes them.
    pub topology: SharedValue<Topology>,
    /// To `Causality`: asks for the replica's health.
    pub read_health: Edge<ReadHealth>,
    /// To `Causality`: waits for the writes that a home asks this node to confirm.
    pub await_writes: Edge<AwaitWrites>,
    /// The channel on which the actor sends events to the Redis port.
    pub port: SitePort,
    /// The monotonic clock. Threads that read `view` must use the same clock.
    pub clock: LeaseClock,
    /// The seed of the random delays in elections.
    pub seed: u64,
    /// True if the settings name global keys, whose home the metrics then show.
    pub has_global_keys: bool,
    /// The node's metrics.
    pub metrics: Metrics,
}

/// The actor that chooses the homes (the nodes that run a site's Redis commands), and owns the
/// connections on which commands are relayed to them.
#[derive(Debug)]
pub struct Site {
    parts: SiteParts,
    homes: Homes,
    /// The present connection to each peer.
    channels: BTreeMap<Address, Arc<RelayChannel>>,
    terms: Terms,
    random: ChaCha8Rng,
    detours: Detours,
    gauges: HomeGauges,
    /// The channel on which the links announce new connections. The actor starts to read the
    /// channel, and leaves `None` here, when the first `ReplicaHealth` arrives. It waits until then
    /// because reports to peers need the generation from that message.
    unopened: Option<mpsc::UnboundedReceiver<RelayOpened>>,
}

impl Site {
    /// Creates the actor. The node's links announce their new connections on `connections`.
    pub fn new(parts: SiteParts, connections: mpsc::UnboundedReceiver<RelayOpened>) -> Self {
        Self {
            homes: parts.view.get().homes.clone(),
            channels: BTreeMap::new(),
            terms: Terms::default(),
            random: ChaCha8Rng::seed_from_u64(parts.seed),
            detours: Detours::new(parts.topology.clone(), parts.port.budget.clone()),
            gauges: HomeGauges::new(parts.metrics.clone(), parts.has_global_keys),
            unopened: Some(connections),
            parts,
        }
    }

    /// Runs `event` on the actor's state. Then updates the connections through third nodes
    /// (detours) and this node's term, sends the election's messages, and publishes a new
    /// `SiteView`.
    fn step(&mut self, context: &mut Context<Self>, event: impl FnOnce(&mut Self, Millis)) {
        let now = self.parts.clock.now();
        self.homes.begin_step(self.parts.topology.get(), now);
        event(self, now);
        self.end_step(context, now);
    }

    fn end_step(&mut self, context: &mut Context<Self>, now: Millis) {
        self.detours.review(&mut self.homes, now);
        self.homes.hand_over_if_due(self.terms.is_idle(), now);
        let messages = self.homes.end_step(now);
        // The term comes first, because a home must have given up its lease before it invites.
        let issued = (self.terms).follow(&mut self.homes, &self.channels, &self.parts, now);
        if let Some(returned) = issued {
            context.spawn(returned.into_actor(self).map(|_, site, context| {
                site.step(context, |site, _| site.terms.permit_returned());
            }));
        }
        for (site, (receiver, message)) in messages {
            let frame = RelayFrame::Election((site, self.homes.own().run, message).into());
            let channels = self.channels.values();
            for channel in channels.filter(|it| receiver.is_none_or(|peer| peer == it.peer)) {
                channel.send_urgent(frame.clone());
            }
        }
        self.parts.view.set(SiteView {
            homes: self.homes.clone(),
            carries_detours: self.detours.has_transits(),
            channels: self.channels.clone(),
            term: self.terms.current().cloned(),
            permit: self.terms.permit(),
        });
    }

    fn tick(&mut self, context: &mut Context<Self>) {
        self.step(context, |site, now| {
            site.homes.tick(now, site.random.next_u64());
        });
        let now = self.parts.clock.now();
        if let Some(term) = self.terms.current() {
            term.repeat_requests(now);
        }
        self.gauges.update(&self.homes, now);
    }

    /// Polls `Causality` for the replica's health. The polling is separate from this actor's ticks,
    /// so that a slow reply from `Causality` is not mistaken for a pause of the whole process.
    fn follow_health(&mut self, context: &mut Context<Self>) {
        let (reply, health) = oneshot::channel();
        // If the mailbox is full, the message and its reply channel are dropped. The future below
        // then schedules the next poll as usual.
        let _ = self.parts.read_health.offer(ReadHealth { reply });
        context.spawn(health.into_actor(self).map(|health, site, context| {
            if let Ok(health) = health {
                site.observe(health, context);
            }
            context.run_later(TICK, Self::follow_health);
        }));
    }

    fn observe(&mut self, health: ReplicaHealth, context: &mut Context<Self>) {
        self.step(context, |site, now| site.homes.observe(health, now));
        if let Some(connections) = self.unopened.take() {
            context.add_stream(stream_of(connections));
        }
    }

    /// Starts to serve a new connection, which replaces any earlier connection to the same peer.
    fn open(&mut self, opened: RelayOpened, is_detour: bool, context: &mut Context<Self>) {
        let channel = Arc::new(RelayChannel::new(
            opened.peer,
            opened.outgoing,
            opened.urgent,
        ));
        context.add_stream(stream_of(Connection::start(
            channel.clone(),
            opened.incoming,
            &self.parts,
        )));
        self.step(context, |site, now| {
            site.homes.peers.connect(opened.peer, is_detour, now);
            if !is_detour {
                site.detours.add_link(channel.clone(), now);
            }
            site.channels.insert(opened.peer, channel);
        });
    }

    /// False if `channel` has ended, or a later connection to its peer has replaced it.
    fn is_current(&self, channel: &Arc<RelayChannel>) -> bool {
        (self.channels.get(&channel.peer)).is_some_and(|it| Arc::ptr_eq(it, channel))
    }
}

fn stream_of<T>(mut receiver: mpsc::UnboundedReceiver<T>) -> impl Stream<Item = T> {
    futures::stream::poll_fn(move |task| receiver.poll_recv(task))
}

impl Actor for Site {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.follow_health(context);
        context.run_interval(TICK, Self::tick);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        if let Some(term) = self.terms.current() {
            term.end();
        }
        for channel in self.channels.values() {
            channel.close();
        }
    }
}

impl StreamHandler<RelayOpened> for Site {
    fn handle(&mut self, opened: RelayOpened, context: &mut Context<Self>) {
        self.open(opened, false, context);
    }
}

impl StreamHandler<(Arc<RelayChannel>, ConnectionEvent)> for Site {
    fn handle(
        &mut self,
        message: (Arc<RelayChannel>, ConnectionEvent),
        context: &mut Context<Self>,
    ) {
        let (channel, event) = message;
        let is_current = self.is_current(&channel);
        match event {
            ConnectionEvent::Reported(report) if is_current => {
                self.step(context, |site, _| {
                    site.homes.receive_report(channel.peer, *report);
                });
            }
            ConnectionEvent::Detour(id, step) if is_current => {
                let now = self.parts.clock.now();
                if let Some(opened) =
                    self.detours
                        .receive(&channel, *id, step, &mut self.homes, now)
                {
                    self.open(opened, true, context);
                }
            }
            ConnectionEvent::Election(election) if is_current => {
                let (name, run, message) = *election;
                let address = channel.peer;
                self.step(context, |site, now| {
                    (site.homes).receive_election(&name, Voter { address, run }, message, now);
                });
            }
            ConnectionEvent::Reported(_)
            | ConnectionEvent::Detour(..)
            | ConnectionEvent::Election(_) => {}
            ConnectionEvent::Ended => {
                if is_current {
                    self.channels.remove(&channel.peer);
                    self.step(context, |site, now| {
                        site.homes.peers.disconnect(channel.peer, now);
                    });
                }
                // Closing the channel fails the commands that wait on it. The channel is closed
                // only after the new `SiteView` is published, so that those commands see a
                // `SiteView` without this connection.
                channel.close();
            }
        }
    }

    /// Keeps the actor running when a connection's stream ends. By default, actix would stop the
    /// actor.
    fn finished(&mut self, _: &mut Context<Self>) {}
}

impl Handler<Mail<BeginServing>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<BeginServing>, context: &mut Context<Self>) {
        let BeginServing { term } = mail.open();
        self.step(context, |site, _| site.homes.begin_serving(term));
    }
}

impl Handler<Mail<Promote>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<Promote>, context: &mut Context<Self>) {
        let mut result = Ok(());
        self.step(context, |site, now| result = site.homes.promote(now));
        let _ = mail.open().reply.send(result);
    }
}

impl Handler<Mail<LeaveSite>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<LeaveSite>, context: &mut Context<Self>) {
        let LeaveSite = mail.open();
        self.step(context, |site, _| site.homes.stop());
    }
}

impl Handler<Mail<TakeOver>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeOver>, context: &mut Context<Self>) {
        let TakeOver { site: lost, reply } = mail.open();
        let mut result = Ok(());
        self.step(context, |site, _| result = site.homes.take_over(&lost));
        let _ = reply.send(result);
    }
}

impl Handler<Mail<Halt>> for Site {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, context: &mut Context<Self>) {
        context.stop();
    }
}
