//! The `Site` actor takes part in the elections of the *homes*, the nodes that run each site's
//! Redis commands. It also manages the connections on which commands are relayed (protocol §27, ADR
//! 51). Only a node with a Redis port has this actor.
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
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::{
    Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, StreamHandler, WrapFuture,
};
use futures::Stream;
use futures::future::OptionFuture;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use self::connection::{Connection, ConnectionEvent};
use self::detours::Detours;
use self::gauges::HomeGauges;
use self::terms::Terms;
use crate::core::Millis;
use crate::core::id::{Address, Scope};
use crate::core::redis::home::{Homes, SiteNotes, TICK_MS};
use crate::core::sharding::routing::Topology;
use crate::core::wire::relay::RelayFrame;
use crate::disk::Disk;
use crate::messages::causality::{AwaitWrites, ReadHealth};
use crate::messages::lifecycle::{Halt, RegionsConfigured};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::RelayOpened;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{
    BeginServing, LeaveSite, Promote, Resume, SitePort, SiteView, TakeOver,
};
use crate::metrics::Metrics;
use crate::time::LeaseClock;

type Ctx = Context<Site>;

const TICK: Duration = Duration::from_millis(TICK_MS);

/// A take-over is confirmed after this time even if the disk hangs.
const STORING_TIME: Duration = Duration::from_secs(3);

/// The parts from which a [`Site`] is built.
#[derive(Debug, Clone)]
pub struct SiteParts {
    /// The actor takes its initial state from this value, and publishes each later one in it.
    pub view: SharedValue<SiteView>,
    /// The members, as `View` publishes them.
    pub topology: SharedValue<Topology>,
    /// To `Causality`: asks for the replica's health.
    pub read_health: Edge<ReadHealth>,
    /// To `Causality`: waits for the writes that a home asks this node to confirm.
    pub await_writes: Edge<AwaitWrites>,
    /// The channel on which the actor sends events to the Redis port.
    pub port: SitePort,
    /// Stores the [`SiteNotes`]; `None` if the node keeps no data on disk.
    pub disk: Option<Rc<dyn Disk>>,
    /// The notes that the disk has had at the node's start.
    pub site_notes: SiteNotes,
    /// The monotonic clock. Threads that read `view` must use the same clock.
    pub clock: LeaseClock,
    /// The seed of the random delays in elections.
    pub seed: u64,
    /// The scopes whose homes the metrics show.
    pub scopes: &'static [Scope],
    /// The node's metrics.
    pub metrics: Metrics,
}

/// The actor that elects the homes, and owns the connections on which commands are relayed to them.
#[derive(Debug)]
pub struct Site {
    parts: SiteParts,
    homes: Homes,
    /// The present connection to each peer.
    channels: BTreeMap<Address, Arc<RelayChannel>>,
    terms: Terms,
    /// The notes that were last given to the disk.
    stored: SiteNotes,
    random: ChaCha8Rng,
    detours: Detours,
    gauges: HomeGauges,
    /// The links' new connections. They wait here for the replica's first report of its health,
    /// because the reports to peers need its generation.
    unopened: Option<mpsc::UnboundedReceiver<RelayOpened>>,
}

impl Site {
    /// Creates the actor. The node's links announce their new connections on `connections`.
    pub fn new(parts: SiteParts, connections: mpsc::UnboundedReceiver<RelayOpened>) -> Self {
        let mut homes = parts.view.get().homes.clone();
        homes.restore(&parts.site_notes);
        Self {
            homes,
            stored: parts.site_notes.clone(),
            channels: BTreeMap::new(),
            terms: Terms::default(),
            random: ChaCha8Rng::seed_from_u64(parts.seed),
            detours: Detours::new(parts.topology.clone(), parts.port.budget.clone()),
            gauges: HomeGauges::default(),
            unopened: Some(connections),
            parts,
        }
    }

    /// Runs `event` on the actor's state. Then updates the detours and this node's term, sends the
    /// election's messages, and publishes a new `SiteView`.
    fn step<T>(&mut self, ctx: &mut Ctx, event: impl FnOnce(&mut Self, Millis) -> T) -> T {
        let now = self.parts.clock.now();
        self.homes.begin_step(self.parts.topology.get(), now);
        let result = event(self, now);
        self.end_step(ctx, now);
        result
    }

    fn end_step(&mut self, ctx: &mut Ctx, now: Millis) {
        self.detours.review(&mut self.homes.peers, now);
        self.homes
            .hand_over_if_due(self.terms.issued.is_empty(), now);
        let messages = self.homes.end_step(now);
        // The term comes first, because a home must have given up its lease before it invites.
        (self.terms).follow(&mut self.homes, &self.channels, &self.parts, now);
        if let Some((number, returned)) = self.terms.issue_permit(&self.homes) {
            ctx.spawn(returned.into_actor(self).map(move |_, site, ctx| {
                site.step(ctx, |site, _| site.take_back_permit(number));
            }));
        }
        let queues = &mut self.homes.report.queues;
        queues.standing_in = self.terms.issued.values().flatten().cloned().collect();
        if !self.homes.has_notes(&self.stored) {
            drop(self.store_notes());
            // The status must show a take-over as soon as its command has returned.
            self.update_gauges();
        }
        for (site, (receiver, message)) in messages {
            let frame = RelayFrame::Election(site, self.homes.own().run, message.into());
            let channels = self.channels.values();
            for channel in channels.filter(|it| receiver.is_none_or(|peer| peer == it.peer)) {
                channel.send_urgent(frame.clone());
            }
        }
        self.parts.view.set(SiteView {
            homes: self.homes.clone(),
            carries_detours: !self.detours.transits.is_empty(),
            channels: self.channels.clone(),
            term: self.terms.current.clone(),
            permit: self.terms.permit.clone(),
        });
    }

    /// The report that ends a stand-in must also name that stand-in's last writes.
    fn take_back_permit(&mut self, number: u64) {
        self.terms.issued.remove(&number);
        (self.homes.report.stand_ins).merge(&self.parts.port.stand_ins.get());
    }

    /// Gives the notes to the disk. The result resolves once the disk has stored them.
    fn store_notes(&mut self) -> impl Future + use<> {
        self.stored = self.homes.notes();
        let disk = self.parts.disk.as_ref();
        OptionFuture::from(disk.map(|it| it.store_site_notes(self.stored.clone())))
    }

    fn tick(&mut self, ctx: &mut Ctx) {
        let random = self.random.next_u64();
        self.step(ctx, |site, now| site.homes.tick(now, random));
        self.update_gauges();
    }

    fn update_gauges(&mut self) {
        let parts = &self.parts;
        (self.gauges).update(&parts.metrics, &self.homes, parts.scopes, parts.clock.now());
    }

    /// Polls `Causality` for the replica's health. The polling is separate from this actor's ticks,
    /// so that a slow reply from `Causality` is not mistaken for a pause of the whole process.
    fn follow_health(&mut self, ctx: &mut Ctx) {
        let (reply, health) = oneshot::channel();
        // A full mailbox drops the message with its reply channel. The next poll follows as usual.
        let _ = self.parts.read_health.offer(ReadHealth { reply });
        ctx.spawn(health.into_actor(self).map(|health, site, ctx| {
            if let Ok(health) = health {
                site.step(ctx, |site, now| site.homes.observe(health, now));
                if let Some(connections) = site.unopened.take() {
                    ctx.add_stream(stream_of(connections));
                }
            }
            ctx.run_later(TICK, Self::follow_health);
        }));
    }

    /// Adds the Redis port's writes as a stand-in to this node's report, whenever there are more.
    fn follow_stand_ins(&mut self, ctx: &mut Ctx) {
        let shared = self.parts.port.stand_ins.clone();
        let known = shared.get();
        self.step(ctx, |site, _| site.homes.report.stand_ins.merge(&known));
        let changed = async move { shared.wait_for(|it| *it != *known).await }.into_actor(self);
        ctx.spawn(changed.map(|(), site, ctx| site.follow_stand_ins(ctx)));
    }

    /// Starts to serve a new connection, which replaces any earlier connection to the same peer.
    fn open(&mut self, opened: RelayOpened, ctx: &mut Ctx) {
        let is_detour = opened.urgent.is_none();
        let (channel, events) = Connection::start(opened, self.parts.clone());
        ctx.add_stream(stream_of(events));
        self.step(ctx, |site, now| {
            site.homes.peers.connect(channel.peer, is_detour, now);
            if !is_detour {
                site.detours.add_link(channel.clone(), now);
            }
            site.channels.insert(channel.peer, channel);
        });
    }
}

fn stream_of<T>(mut receiver: mpsc::UnboundedReceiver<T>) -> impl Stream<Item = T> {
    futures::stream::poll_fn(move |task| receiver.poll_recv(task))
}

impl Actor for Site {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Ctx) {
        self.follow_health(ctx);
        self.follow_stand_ins(ctx);
        ctx.run_interval(TICK, Self::tick);
    }

    fn stopped(&mut self, _: &mut Ctx) {
        self.terms.end();
        self.channels.values().for_each(|it| it.close());
    }
}

impl StreamHandler<RelayOpened> for Site {
    fn handle(&mut self, opened: RelayOpened, ctx: &mut Ctx) {
        self.open(opened, ctx);
    }
}

impl StreamHandler<(Arc<RelayChannel>, ConnectionEvent)> for Site {
    fn handle(&mut self, (channel, event): (Arc<RelayChannel>, ConnectionEvent), ctx: &mut Ctx) {
        let peer = channel.peer;
        let has_ended = matches!(event, ConnectionEvent::Ended);
        match event {
            _ if self.channels.get(&peer) != Some(&channel) => {}
            ConnectionEvent::Reported(report) => {
                self.step(ctx, |site, _| site.homes.receive_report(peer, *report));
            }
            ConnectionEvent::Election(name, voter, message) => self.step(ctx, |site, now| {
                site.homes.receive(&name, voter, *message, now);
            }),
            ConnectionEvent::Detour(id, step) => {
                let now = self.parts.clock.now();
                let peers = &mut self.homes.peers;
                if let Some(opened) = self.detours.receive(&channel, *id, step, peers, now) {
                    self.open(opened, ctx);
                }
            }
            ConnectionEvent::Ended => {
                self.channels.remove(&peer);
                self.step(ctx, |site, now| site.homes.peers.disconnect(peer, now));
            }
        }
        // The commands that wait on the channel fail only now, so that they see the new `SiteView`.
        if has_ended {
            channel.close();
        }
    }

    /// Keeps the actor running when a connection's stream ends. By default, actix would stop it.
    fn finished(&mut self, _: &mut Ctx) {}
}

impl Handler<Mail<BeginServing>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<BeginServing>, ctx: &mut Ctx) {
        self.step(ctx, |site, _| site.homes.begin_serving(mail.open().term));
    }
}

impl Handler<Mail<Promote>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<Promote>, ctx: &mut Ctx) {
        let result = self.step(ctx, |site, now| site.homes.promote(now));
        let _ = mail.open().reply.send(result);
    }
}

impl Handler<Mail<LeaveSite>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<LeaveSite>, ctx: &mut Ctx) {
        let LeaveSite = mail.open();
        self.step(ctx, |site, _| site.homes.stop());
    }
}

impl Handler<Mail<TakeOver>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeOver>, ctx: &mut Ctx) {
        let TakeOver { site: lost, reply } = mail.open();
        let result = self.step(ctx, |site, _| site.homes.take_over(&lost));
        let stored = OptionFuture::from(result.is_ok().then(|| self.store_notes()));
        let answer = async move {
            let _ = timeout(STORING_TIME, stored).await;
            let _ = reply.send(result);
        };
        ctx.spawn(answer.into_actor(self));
    }
}

impl Handler<Mail<Resume>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<Resume>, ctx: &mut Ctx) {
        let result = self.step(ctx, |site, _| site.homes.resume());
        let _ = mail.open().reply.send(result);
    }
}

impl Handler<Mail<RegionsConfigured>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<RegionsConfigured>, ctx: &mut Context<Self>) {
        let RegionsConfigured(settings) = mail.open();
        self.step(ctx, |site, _| site.homes.configure(&settings));
    }
}

impl Handler<Mail<Halt>> for Site {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Ctx) {
        ctx.stop();
    }
}
