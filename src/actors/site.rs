//! The `Site` actor chooses this node's *homes*: the node that runs the Redis commands of this
//! node's site (normally a region), and the node that runs the commands on global keys for all
//! sites. The actor also manages the handovers from one home to the next, and the connections on
//! which commands are relayed (protocol §27, ADR 51). Only a node with `--redis-site` has this
//! actor.
//!
//! [`Homes`] makes the choices. After each event, the actor publishes a [`SiteView`], so routing a
//! command needs no message to the actor. Relayed commands and their responses use the actor's
//! connections, but do not pass through its mailbox.
//!
//! Invariant: this node runs a command as the home only while the command holds a permit from a
//! `SiteView`. A handover waits until all permits from earlier `SiteView`s have been dropped.

mod assembly;
mod connection;
mod detours;
mod gauges;
mod handovers;
mod transits;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::{
    Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, StreamHandler, WrapFuture,
};
use futures::Stream;
use tokio::sync::{mpsc, oneshot};

use self::connection::{Connection, ConnectionEvent};
use self::detours::Detours;
use self::gauges::HomeGauges;
use self::handovers::Handovers;
use crate::core::Millis;
use crate::core::id::{Address, Scope};
use crate::core::redis::home::{Homes, TICK_MS};
use crate::core::replica::ReplicaHealth;
use crate::core::sharding::routing::Topology;
use crate::messages::causality::ReadHealth;
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::RelayOpened;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{AvoidHome, LeaveSite, SitePort, SiteView, TakeOver};
use crate::metrics::Metrics;
use crate::time::Uptime;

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
    /// The channel on which the actor sends events to the Redis port.
    pub port: SitePort,
    /// The monotonic clock. Threads that read `view` must use the same clock.
    pub uptime: Uptime,
    /// The node's metrics.
    pub metrics: Metrics,
}

/// The actor that chooses the homes (the nodes that run a site's Redis commands), and owns the
/// connections on which commands are relayed to them.
#[derive(Debug)]
pub struct Site {
    parts: SiteParts,
    homes: Homes,
    peers: BTreeMap<Address, Peer>,
    handovers: Handovers,
    detours: Detours,
    gauges: HomeGauges,
    /// The channel on which the links announce new connections. The actor starts to read the
    /// channel, and leaves `None` here, when the first `ReplicaHealth` arrives. It waits until then
    /// because reports to peers need the wall time from that message.
    unopened: Option<mpsc::UnboundedReceiver<RelayOpened>>,
}

/// The actor's state for one connected peer.
#[derive(Debug)]
struct Peer {
    channel: Arc<RelayChannel>,
    /// For each scope (a class of keys with its own home), true while this node's request for a
    /// handover from the peer is in progress.
    is_asked: [bool; Scope::ALL.len()],
}

impl Site {
    /// Creates the actor. The node's links announce their new connections on `connections`.
    pub fn new(parts: SiteParts, connections: mpsc::UnboundedReceiver<RelayOpened>) -> Self {
        Self {
            homes: parts.view.get().homes.clone(),
            peers: BTreeMap::new(),
            handovers: Handovers::default(),
            detours: Detours::new(parts.topology.clone(), parts.port.budget.clone()),
            gauges: HomeGauges::new(parts.metrics.clone()),
            unopened: Some(connections),
            parts,
        }
    }

    /// Runs `event` on the actor's state. Then updates the connections through third nodes
    /// (detours) and the handovers of the home role, and publishes a new `SiteView`.
    fn step(&mut self, context: &mut Context<Self>, event: impl FnOnce(&mut Self, Millis)) {
        let now = self.parts.uptime.now();
        self.homes.detect_pause(now);
        event(self, now);
        self.detours.review(&mut self.homes, now);
        self.settle(context, now);
    }

    fn settle(&mut self, context: &mut Context<Self>, now: Millis) {
        for scope in Scope::ALL {
            if let Some(returned) = self.handovers.update_permit(scope, self.homes.role(scope)) {
                context.spawn(returned.into_actor(self).map(move |_, site, context| {
                    site.step(context, |site, _| site.handovers.permit_returned(scope));
                }));
            }
            self.ask_for_handovers(scope, context);
        }
        let mut view = SiteView::initial(self.homes.clone());
        view.permits = self.handovers.permits();
        view.carries_detours = self.detours.has_transits();
        view.channels.extend(
            self.peers
                .iter()
                .map(|(peer, it)| (*peer, it.channel.clone())),
        );
        self.parts.view.set(view);
        self.handovers
            .answer_due(&self.homes, &self.parts.port, now);
    }

    fn ask_for_handovers(&mut self, scope: Scope, context: &mut Context<Self>) {
        for (&address, peer) in &mut self.peers {
            let due = self.homes.due_handover(scope, address);
            let Some(tenure) = due.filter(|_| !peer.is_asked[scope as usize]) else {
                continue;
            };
            peer.is_asked[scope as usize] = true;
            let channel = peer.channel.clone();
            let request = handovers::fetch_history(channel.clone(), scope, self.parts.port.clone());
            context.spawn(actix::fut::wrap_future(request).map(
                move |adopted, site: &mut Self, context| {
                    site.step(context, |site, now| {
                        if let Some(peer) = site.current(&channel) {
                            peer.is_asked[scope as usize] = false;
                            if adopted {
                                site.homes.finish_handover(scope, address, tenure, now);
                            }
                        }
                    });
                },
            ));
        }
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
        let topology = self.parts.topology.get();
        let all = topology.view.iter().chain(topology.down_since.keys());
        let is_peer = |it: &_| *it != topology.own_address && !topology.is_removed();
        let members = all.copied().filter(is_peer).collect();
        self.step(context, |site, now| {
            site.handovers.is_in_long_span = health.is_in_long_span;
            site.homes.observe(health, members, now);
        });
        if let Some(connections) = self.unopened.take() {
            context.add_stream(stream_of(connections));
        }
    }

    /// Starts to serve a new connection, which replaces any earlier connection to the same peer.
    fn open(&mut self, opened: RelayOpened, is_detour: bool, context: &mut Context<Self>) {
        let channel = Arc::new(RelayChannel::new(opened.peer, opened.outgoing));
        context.add_stream(stream_of(Connection::start(
            channel.clone(),
            opened.incoming,
            &self.parts,
        )));
        self.step(context, |site, now| {
            if is_detour {
                site.homes.connect_by_detour(opened.peer, now);
            } else {
                site.homes.connect(opened.peer, now);
                site.detours.add_link(channel.clone(), now);
            }
            site.peers.insert(
                opened.peer,
                Peer {
                    channel,
                    is_asked: Default::default(),
                },
            );
        });
    }

    /// Returns the peer's state if `channel` is the current connection to that peer. Returns `None`
    /// if `channel` has ended, or a later connection has replaced it.
    fn current(&mut self, channel: &Arc<RelayChannel>) -> Option<&mut Peer> {
        self.peers
            .get_mut(&channel.peer)
            .filter(|it| Arc::ptr_eq(&it.channel, channel))
    }
}

fn stream_of<T>(mut receiver: mpsc::UnboundedReceiver<T>) -> impl Stream<Item = T> {
    futures::stream::poll_fn(move |task| receiver.poll_recv(task))
}

impl Actor for Site {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.follow_health(context);
        context.run_interval(TICK, |site, context| {
            site.step(context, |site, now| site.homes.tick(now));
            site.gauges.update(&site.homes, site.parts.uptime.now());
        });
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        for peer in self.peers.values() {
            peer.channel.close();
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
        let is_current = self.current(&channel).is_some();
        match event {
            ConnectionEvent::Reported(report) if is_current => {
                self.step(context, |site, now| {
                    site.homes.receive(channel.peer, *report, now);
                });
            }
            ConnectionEvent::Detour(id, step) if is_current => {
                let now = self.parts.uptime.now();
                if let Some(opened) =
                    self.detours
                        .receive(&channel, *id, step, &mut self.homes, now)
                {
                    self.open(opened, true, context);
                }
            }
            ConnectionEvent::Reported(_) | ConnectionEvent::Detour(..) => {}
            ConnectionEvent::HandoverRequested(id, scope) => {
                self.step(context, |site, now| {
                    site.handovers.add_request(channel, id, scope, now);
                });
            }
            ConnectionEvent::Ended => {
                if is_current {
                    self.peers.remove(&channel.peer);
                    self.step(context, |site, now| {
                        site.homes.disconnect(channel.peer, now);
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

impl Handler<Mail<AvoidHome>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<AvoidHome>, context: &mut Context<Self>) {
        let AvoidHome { scope, home, reply } = mail.open();
        self.step(context, |site, now| site.homes.avoid(scope, home, now));
        let _ = reply.send(());
    }
}

impl Handler<Mail<LeaveSite>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<LeaveSite>, context: &mut Context<Self>) {
        let LeaveSite { reply } = mail.open();
        self.step(context, |site, now| {
            site.handovers
                .await_successors(site.homes.report().roles, reply, now);
            site.homes.stop(now);
        });
    }
}

impl Handler<Mail<TakeOver>> for Site {
    type Result = ();

    fn handle(&mut self, mail: Mail<TakeOver>, context: &mut Context<Self>) {
        let TakeOver { site: lost, reply } = mail.open();
        let mut result = Ok(());
        self.step(context, |site, now| {
            result = site.homes.take_over(&lost, now);
        });
        let _ = reply.send(result);
    }
}

impl Handler<Mail<Halt>> for Site {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, context: &mut Context<Self>) {
        context.stop();
    }
}
