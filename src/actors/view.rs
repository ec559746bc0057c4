//! `View`: the actor that owns the membership and the shard map. It detects failed peers from
//! the status of the links and from the peers' reports.
//!
//! The logic is in [`Membership`]. The actor gives it the time, keeps a timer for its next
//! deadline, and performs the effects that it returns, in order. The actor never waits for another
//! actor.
//!
//! Every heartbeat from a peer arrives here first. `View` merges the heartbeat's cluster state into
//! its own. `View` forwards the heartbeat to `Causality` only if the heartbeat comes from the
//! current generation (run) of a member. A heartbeat from an earlier run, or from a node that the
//! cluster has stopped waiting for, therefore never advances a watermark.
//!
//! `View` sends the list of peers and this node's report on which members are up to `Broadcaster`,
//! and every membership change to `Causality`. It publishes the [`SharedTopology`] that request
//! routing reads. It also stores the members' regions and the result of the upgrade check.

mod event_log;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, SpawnHandle};

use crate::core::Millis;
use crate::core::membership::view::{
    MemberNotes, Membership, MembershipEffect, MembershipEvent, MembershipSnapshot, SenderState,
};
use crate::core::wire::link::VersionRange;
use crate::disk::Disk;
use crate::messages::causality::PeerReported;
use crate::messages::lifecycle::{DiskStateChanged, Halt, RegionsConfigured};
use crate::messages::mailbox::{Edge, Mail, Reply};
use crate::messages::peers::{
    AnnounceLiveness, LinkChanged, LinksChanged, LivenessReported, ProbePeer,
};
use crate::messages::shared_value::SharedValue;
use crate::messages::view::{
    AddMember, BootstrapChanged, ChangeMap, ForgetDownMembers, Leave, MapLearned, MapReady,
    ReadView, ReceiveHeartbeat, RemoveMember, SharedTopology, ViewChanged,
};
use crate::metrics::Metrics;
use crate::time::{Uptime, WallClock};

/// The minimum time between two warnings that the cluster cannot forget (stop waiting for) any down
/// member.
const WARNING_INTERVAL_MS: Millis = 60_000;

/// The initial state and clocks of a [`View`], and its channels to the other actors.
#[derive(Debug)]
pub struct ViewParts {
    /// The membership at startup.
    pub membership: Membership,
    /// The shared value in which the actor publishes routing information.
    pub topology: SharedTopology,
    /// The protocol versions that the links offer. The actor narrows them when the upgrade check
    /// passes.
    pub offered_versions: SharedValue<VersionRange>,
    /// The disk that stores the notes on the members; `None` if the node keeps no data on disk.
    pub disk: Option<Rc<dyn Disk>>,
    /// The node's monotonic clock.
    pub uptime: Uptime,
    /// The wall clock. The actor uses it to date new generations, new shard maps, and decisions to
    /// remove a member or to stop waiting for one.
    pub wall_clock: Arc<dyn WallClock>,
    /// To `Broadcaster`: the peers that need a link.
    pub links_changed: Edge<LinksChanged>,
    /// To `Broadcaster`: this node's report on which members are up or down.
    pub announce_liveness: Edge<AnnounceLiveness>,
    /// To `Broadcaster`: dial a node that the cluster has stopped waiting for, in case it is back.
    pub probe_peer: Edge<ProbePeer>,
    /// To `Causality`: the membership has changed.
    pub view_changed: Edge<ViewChanged>,
    /// To `Causality`: the heartbeat of a current member.
    pub peer_reported: Edge<PeerReported>,
    /// The node's metrics.
    pub metrics: Metrics,
}

/// The actor that owns the membership and the shard map. It publishes the initial membership as
/// soon as it starts.
#[derive(Debug)]
pub struct View {
    /// The peer list that was last sent to `Broadcaster`.
    sent_links: Option<LinksChanged>,
    /// True if a peer's round-trip time or zone may have changed since the topology was published.
    /// Publishing waits for the next tick, because on a busy machine the round-trip times change
    /// many times a second.
    is_topology_outdated: bool,
    /// The earliest uptime for the next warning that the cluster cannot forget (stop waiting for)
    /// any down member.
    next_blocked_log_at: Millis,
    /// The timer for the membership's next deadline, as (firing time, handle). `None` if no timer
    /// is set.
    timer: Option<(Millis, SpawnHandle)>,
    parts: ViewParts,
}

impl View {
    /// Creates the actor. It sends nothing until it is started.
    pub fn new(parts: ViewParts) -> Self {
        Self {
            sent_links: None,
            is_topology_outdated: false,
            next_blocked_log_at: 0,
            timer: None,
            parts,
        }
    }

    /// Returns the uptime and the wall time, both in milliseconds.
    fn times(&self) -> (Millis, u64) {
        (self.parts.uptime.now(), self.parts.wall_clock.now_ms())
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        self.timer = None;
        let (now, wall_ms) = self.times();
        let mut effects = self.parts.membership.tick(now);
        effects.extend(self.parts.membership.forget_overdue(now, wall_ms));
        effects.extend(self.parts.membership.check_address_change(now, wall_ms));
        self.perform(effects, ctx);
        if self.is_topology_outdated {
            self.publish_topology();
        }
        let effects = self.parts.membership.review_notes(now);
        self.perform(effects, ctx);
    }

    /// Stores the notes on the members, and applies the result of the upgrade check.
    fn store_notes(&mut self, notes: MemberNotes) {
        let offered = &self.parts.offered_versions;
        if notes.is_upgraded && *offered.get() != VersionRange::UPGRADED {
            log::info!("no member is known to run 0.7.0; this node now refuses that release");
            offered.set(VersionRange::UPGRADED);
        }
        let metrics = &self.parts.metrics;
        metrics.upgrade_finished.set(notes.is_upgraded.into());
        if let Some(disk) = &self.parts.disk {
            disk.store_notes(notes);
        }
    }

    fn perform(&mut self, effects: Vec<MembershipEffect>, ctx: &mut Context<Self>) {
        for effect in effects {
            match effect {
                MembershipEffect::Announce(report) => {
                    self.parts
                        .announce_liveness
                        .tell(AnnounceLiveness { report });
                }
                MembershipEffect::Probe(peer) => self.parts.probe_peer.tell(ProbePeer { peer }),
                MembershipEffect::Log(event) => self.record_event(event),
                MembershipEffect::StoreNotes(notes) => self.store_notes(notes),
                MembershipEffect::Changed(membership) => self.notify_neighbours(membership),
            }
        }
        self.schedule_tick(ctx);
    }

    /// Sends the new membership to `Causality`, and updates the routing information. If the list of
    /// peers has changed, also sends that list to `Broadcaster`.
    fn notify_neighbours(&mut self, membership: MembershipSnapshot) {
        let links = LinksChanged {
            links: membership.links.clone(),
        };
        if self.sent_links.as_ref() != Some(&links) {
            self.sent_links = Some(links.clone());
            self.parts.links_changed.tell(links);
        }
        self.parts.view_changed.tell(ViewChanged { membership });
        self.publish_topology();
    }

    /// Publishes the routing information if it has changed.
    fn publish_topology(&mut self) {
        self.is_topology_outdated = false;
        let current = self.parts.membership.topology();
        if *self.parts.topology.get() != current {
            self.parts.topology.set(current);
        }
    }

    fn record_event(&mut self, event: MembershipEvent) {
        let now = self.parts.uptime.now();
        match event {
            MembershipEvent::ForgottenLocally(_, reason) => {
                let forgotten = &self.parts.metrics.members_forgotten;
                forgotten.with_label_values(&[reason.label()]).inc();
            }
            MembershipEvent::ForgetBlocked(_) if now < self.next_blocked_log_at => return,
            MembershipEvent::ForgetBlocked(_) => {
                self.next_blocked_log_at = now + WARNING_INTERVAL_MS;
            }
            _ => {}
        }
        event_log::log(event);
    }

    /// Sets the timer for the next deadline of the membership state machine. Cancels a timer that
    /// was set for a different time.
    fn schedule_tick(&mut self, ctx: &mut Context<Self>) {
        let due = self.parts.membership.next_due();
        if due == self.timer.map(|(due, _)| due) {
            return;
        }
        if let Some((_, handle)) = self.timer.take() {
            ctx.cancel_future(handle);
        }
        self.timer = due.map(|due| {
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
        respond(mail.open().reply, self.parts.membership.view());
    }
}

impl Handler<Mail<AddMember>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<AddMember>, ctx: &mut Context<Self>) {
        let AddMember { address, reply } = mail.open();
        let (now, wall_ms) = self.times();
        let (outcome, effects) = self.parts.membership.add(address, now, wall_ms);
        self.perform(effects, ctx);
        respond(reply, outcome);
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
        let (now, wall_ms) = self.times();
        let (outcome, effects) = if forget {
            self.parts.membership.forget(address, now, wall_ms)
        } else {
            self.parts.membership.remove(address, now, wall_ms)
        };
        self.perform(effects, ctx);
        respond(reply, outcome);
    }
}

impl Handler<Mail<ReceiveHeartbeat>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReceiveHeartbeat>, ctx: &mut Context<Self>) {
        let ReceiveHeartbeat { heartbeat } = mail.open();
        let (now, wall_ms) = self.times();
        let from = heartbeat.from;
        let membership = &mut self.parts.membership;
        let (sender, effects) = membership.merge_peer_state(from, &heartbeat.cluster, now, wall_ms);
        self.perform(effects, ctx);
        if sender == SenderState::Current {
            let heartbeat = Arc::new(heartbeat);
            self.parts.peer_reported.tell(PeerReported { heartbeat });
        }
    }
}

impl Handler<Mail<ForgetDownMembers>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<ForgetDownMembers>, ctx: &mut Context<Self>) {
        let over_limit_ms = mail.open().over_limit_ms;
        let (now, wall_ms) = self.times();
        let effects = self
            .parts
            .membership
            .forget_down_members(over_limit_ms, now, wall_ms);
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

impl Handler<Mail<DiskStateChanged>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<DiskStateChanged>, _: &mut Context<Self>) {
        self.parts.membership.set_disk_hung(mail.open().is_hung);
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
        let (now, wall_ms) = self.times();
        let (outcome, effects) = self.parts.membership.change_map(change, now, wall_ms);
        self.perform(effects, ctx);
        respond(reply, outcome);
    }
}

impl Handler<Mail<LinkChanged>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<LinkChanged>, ctx: &mut Context<Self>) {
        let LinkChanged { peer, status } = mail.open();
        let now = self.parts.uptime.now();
        let before = self.parts.membership.contact(peer);
        let effects = self.parts.membership.set_link(peer, status, now);
        self.perform(effects, ctx);
        self.is_topology_outdated = true;
        if self.parts.membership.contact(peer) != before {
            self.publish_topology();
        }
    }
}

impl Handler<Mail<LivenessReported>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<LivenessReported>, _: &mut Context<Self>) {
        let LivenessReported { peer, report } = mail.open();
        self.is_topology_outdated = true;
        if self.parts.membership.set_report(peer, report) {
            self.publish_topology();
        }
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
        self.parts.membership.leave();
        self.schedule_tick(ctx);
        respond(mail.open().reply, ());
    }
}

/// Sends a reply. Does nothing if the requester has stopped waiting.
fn respond<T>(reply: Reply<T>, value: T) {
    let _ = reply.send(value);
}

impl Handler<Mail<RegionsConfigured>> for View {
    type Result = ();

    fn handle(&mut self, mail: Mail<RegionsConfigured>, _: &mut Context<Self>) {
        let RegionsConfigured(settings) = mail.open();
        self.parts.membership.configure_regions(settings.members);
        self.publish_topology();
    }
}

impl Handler<Mail<Halt>> for View {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
