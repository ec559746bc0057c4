//! Chooses the *home*, the node that runs the Redis commands of a site or of the global keys
//! (protocol §27).
//!
//! Each node chooses the most *senior* node among itself and its connected peers. That is the node
//! with the best health condition, and among equals the one that has been in that condition
//! longest. Nodes that receive the same reports choose the same home, so there is no election. A
//! node that recovers becomes the least senior of the healthy nodes, so there is no failback. A
//! peer that is reached through a third node (a *detour*) also counts as connected.
//!
//! A site's home also runs the commands for the keys that are assigned to its site, and *stands in*
//! for an unreachable site by serving that site's assigned keys too. Before it starts to serve
//! assigned keys, it asks the nodes of the other sites to hand over.
//!
//! Invariant: a node runs *decisions*, the commands that can grant a lock, only after each
//! connected peer has *handed over* by confirming that the peer runs no decisions, or has failed to
//! confirm within [`TAKEOVER_MS`]. Two connected nodes thus never run decisions at the same time.
//!
//! Start with [`Homes::next_hop`]. The module `health` derives the node's own condition,
//! `detour_search` opens detours, and `queues` has the rules for job queues.

mod detour_search;
mod health;
mod queues;

use std::collections::{BTreeMap, BTreeSet};

pub use self::detour_search::{CARRIER_AGE_MS, DetourAttempt, DetourPeer, DetourSearch};
use self::health::HealthTracker;
pub use self::queues::TakeoverRefusal;
use super::span::SPAN_MAX_US;
use crate::core::Millis;
pub use crate::core::id::Scope;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::{Address, Zone};
use crate::core::replica::ReplicaHealth;
use crate::core::wire::relay::{
    Condition, HomeRole, QueueReport, Seniority, SiteMember, SiteReport,
};

/// The interval of [`Homes::tick`].
pub const TICK_MS: Millis = 100;
/// Before a home hands over to its successor, it waits up to this long for its running commands to
/// finish. The home waits equally long for a slow transaction or script (a long span) to end.
pub const HANDOVER_MS: Millis = 4_000;
/// How long a new home waits for a connected peer to confirm that the peer has stopped acting as
/// the home. Commands that can grant a lock wait meanwhile. If that peer is shutting down, all
/// commands wait.
pub const TAKEOVER_MS: Millis = HANDOVER_MS + SPAN_MAX_US / 1_000;
/// How long a command that cannot grant a lock waits for a home that is not ready. The limit does
/// not apply during a planned shutdown.
const PATIENCE_MS: Millis = 1_000;
/// After a start or a pause, a node waits this long for its peers' reports before it chooses itself
/// as the home.
const SEEK_MS: Millis = 2_000;
/// If a node has heard from no peer since its start, it waits this long before it runs commands
/// that can grant a lock. A new Kubernetes pod's network and DNS lookups can take seconds to work.
const FIRST_CONTACT_MS: Millis = 10_000;
/// After a home has failed to serve this node, the commands that cannot grant a lock run locally
/// for this long instead of going to that home.
const AVOID_MS: Millis = 3_000;
/// A peer remains the chosen home for this long after the connection to that peer ends. A
/// connection that was merely reset is replaced within this time.
const RECONNECT_MS: Millis = 250;
/// If a peer sends no site report within this time after the handshake, this node assumes that the
/// peer has no site.
const REPORT_MS: Millis = 1_000;
/// A gap of this length between two ticks counts as a stall of the process. Clients may time out
/// during such a stall, even if it is too short to break a link.
const STALL_MS: Millis = 1_000;
/// A node lowers its own rank as a candidate for the home after it has reached a peer of its site
/// only through a third node for this long. The current home waits twice as long. If the direct
/// link between the home and a peer fails, the peer therefore lowers its rank first, and does not
/// become the next home.
const DETOUR_MS: Millis = 400;
/// If this node has reached its home only through a third node for this long, this node reports
/// itself as cut off, so that a load balancer prefers other nodes.
const LONG_DETOUR_MS: Millis = 2_000;
/// After a node returns from an outage, all its links carry writes again within this time.
const RETURN_MS: Millis = 6_000;
/// When a home loses all its links, it backdates the resulting change of its health condition by
/// this time. Among nodes in the same condition, the one that entered it first becomes the home.
/// The home therefore outranks a peer that was isolated at the same moment, and stays the home
/// after the partition. Its clients then need not wait for their writes to reach another node.
const HOME_LEAD_MS: Millis = 500;

/// Where a Redis command must run, or why it cannot run yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextHop {
    /// The command runs here, because this node is the home.
    Here,
    /// This node is about to be the home. The command waits.
    HereSoon,
    /// The command goes to this peer.
    To(Address),
    /// No home is ready. The command waits.
    Unknown,
    /// The command runs here, although this node is not the home. Commands that can grant a lock
    /// never run this way.
    Fallback,
    /// The command concerns a job queue of an unreachable site, so no node may run it.
    OutOfReach,
}

/// A counter that increases whenever a node changes its choice of the home. Each value identifies
/// one period with the same home.
pub type Tenure = u64;

/// This node's record of one peer's Redis port, and of the connection to that peer.
#[derive(Debug, Clone, Default)]
struct SitePeer {
    /// The peer's latest report. `None` if no report has arrived. A peer without a site never sends
    /// one.
    report: Option<SiteReport>,
    /// True if `report` arrived on the current connection.
    is_linked: bool,
    /// After the connection has ended, `report` stays valid until this time, because the peer may
    /// reconnect.
    expected_until: Millis,
    /// When the current connection began. `None` without a connection.
    connected_at: Option<Millis>,
    /// True if the connection leads through a third node.
    is_detour: bool,
    /// For each scope, the latest tenure (period as the home) of this node in which the peer
    /// confirmed that the peer had stopped acting as the home.
    handed_over: [Tenure; Scope::ALL.len()],
}

/// This node's choice of the home, the node that runs the Redis commands of one scope.
#[derive(Debug, Clone, Default)]
struct HomeChoice {
    /// The chosen node. `None` while this node has not chosen one.
    home: Option<Address>,
    tenure: Tenure,
    began_at: Millis,
    /// The last time at which the home was newly chosen, or reported that it acts as the home.
    trusted_at: Millis,
    /// A home that has recently failed, and the time until which it is avoided. Meanwhile, commands
    /// that cannot grant a lock run locally.
    avoided: Option<(Address, Millis)>,
}

/// One node's state machine for choosing the *home*, the node that runs the Redis commands of a
/// [`Scope`]. The choice is based on the peers' reports.
#[derive(Debug, Clone)]
pub struct Homes {
    own: Address,
    report: SiteReport,
    /// This node's role in [`Scope::Assigned`], which is not part of its report.
    assigned_role: HomeRole,
    health: HealthTracker,
    /// The other members of the cluster, also those that are down.
    members: BTreeSet<Address>,
    peers: BTreeMap<Address, SitePeer>,
    choices: [HomeChoice; Scope::ALL.len()],
    /// The time of the first [observation](Self::observe), before which there is no home.
    started_at: Option<Millis>,
    /// `Some` while this node may lack writes that other sites made before this node's start or
    /// during its latest pause. Holds the last time at which the node was connected to another
    /// site. If the node has had no such connection since the start or pause, holds the time of the
    /// start or pause.
    awaits_sites_since: Option<Millis>,
    /// True if the node has lost all its links or was paused, and has not caught up since.
    was_alone: bool,
    /// The timestamp of the node's latest write, as of the last call of `observe`.
    last_written: Timestamp,
    /// The time up to which `credit_service` has counted. While a node without links accepts
    /// writes, that method improves the node's rank as a candidate for the home by the elapsed
    /// time.
    credited_until: Millis,
    /// The time at which the process resumed after its latest pause.
    woke_at: Option<Millis>,
    /// Like `woke_at`, but also set after a stall that was too short to break a link.
    resumed_at: Option<Millis>,
    ticked_at: Millis,
    /// A gap between two ticks that is longer than this counts as a pause of the process.
    pause_ms: Millis,
    /// The wall time at which the monotonic clock read zero.
    epoch_ms: u64,
}

/// Methods that process events and update the choice of the homes.
impl Homes {
    /// Returns the initial state for the node at `own`, with no home chosen. The node's links break
    /// after a silence of `link_break_ms`.
    pub fn new(own: Address, member: SiteMember, link_break_ms: Millis) -> Self {
        let report = SiteReport {
            member,
            seniority: Seniority {
                condition: Condition::Starting,
                since_ms: 0,
            },
            roles: [HomeRole::Sender; 2],
            queues: QueueReport::default(),
        };
        Self {
            own,
            report,
            assigned_role: HomeRole::Sender,
            health: HealthTracker::default(),
            members: BTreeSet::new(),
            peers: BTreeMap::new(),
            choices: Default::default(),
            started_at: None,
            awaits_sites_since: None,
            was_alone: false,
            last_written: Timestamp::ZERO,
            credited_until: 0,
            woke_at: None,
            resumed_at: None,
            ticked_at: 0,
            pause_ms: link_break_ms + TICK_MS,
            epoch_ms: 0,
        }
    }

    /// Records the state of the node's replica, and the other members of its cluster.
    pub fn observe(&mut self, health: ReplicaHealth, members: BTreeSet<Address>, now: Millis) {
        self.epoch_ms = health.wall_ms.saturating_sub(now);
        self.peers
            .retain(|address, it| it.connected_at.is_some() || members.contains(address));
        self.members = members;
        if self.started_at.is_none() {
            self.started_at = Some(now);
            self.awaits_sites_since = Some(now);
            self.ticked_at = now;
            self.enter(Condition::Starting, now);
        }
        let is_home = self.home(Scope::Site) == Some(self.own);
        if health.has_caught_up && self.has_recovered_from_pause(now) {
            self.awaits_sites_since = None;
        }
        if self.should_give_way(is_home, now) {
            self.health.fall_behind(now);
        }
        let condition = self.health.observe(health, is_home, now);
        // The node has returned from isolation only if a peer is connected. `is_behind` alone is
        // not enough, because it also becomes false when an isolated node stops waiting for its
        // peers.
        let has_returned = !self.health.is_behind()
            && !self.is_waking(now)
            && self.peers.values().any(|it| it.is_linked);
        self.was_alone = self.is_alone(now) || self.was_alone && !has_returned;
        if let Some(condition) = condition.filter(|it| *it != self.report.seniority.condition) {
            let lead_ms = if is_home && health.is_isolated {
                HOME_LEAD_MS
            } else {
                0
            };
            self.enter(condition, now.saturating_sub(lead_ms));
        }
        self.credit_service(health.last_written, now);
        self.review(now);
    }

    /// Records that the process is running at `now`, and re-evaluates the choice of each home. Call
    /// it every [`TICK_MS`].
    pub fn tick(&mut self, now: Millis) {
        self.ticked_at = now;
        self.review(now);
    }

    /// Returns true once after each pause of the process. Call it before every other event, because
    /// an event can arrive before the first tick after the pause.
    pub fn detect_pause(&mut self, now: Millis) -> bool {
        let was_paused = self.is_outdated(now);
        if self.has_stalled(now) {
            self.resumed_at = Some(now);
        }
        if was_paused {
            self.woke_at = Some(now);
            // Count the node as isolated. The peers have closed their links during the pause, even
            // if this node's connections have not timed out yet.
            self.was_alone |= self.has_site_peers();
            if self.hears_other_site() {
                self.awaits_sites_since = Some(now);
                // Choose the home of the assigned keys afresh, even if the site keeps its home.
                // Another site may have served those keys during the pause.
                self.change_home(Scope::Assigned, None, now);
            }
            self.health.fall_behind(now);
            self.enter(self.report.seniority.condition.max(Condition::Behind), now);
            self.tick(now);
        }
        was_paused
    }

    /// Marks the node as stopping, so that this node stays a home only if no other node can take
    /// over.
    pub fn stop(&mut self, now: Millis) {
        self.enter(Condition::Stopping, now);
        self.review(now);
    }

    /// Records a new connection to `peer`. The peer counts as linked only once its report has
    /// arrived on this connection.
    pub fn connect(&mut self, peer: Address, now: Millis) {
        self.disconnect(peer, now);
        self.peers.entry(peer).or_default().connected_at = Some(now);
    }

    /// Like [`Homes::connect`], but for a detour, a connection through a third node. If the detour
    /// replaces another detour, the new detour keeps the start time of the earlier one.
    pub fn connect_by_detour(&mut self, peer: Address, now: Millis) {
        let earlier = self
            .peers
            .get(&peer)
            .filter(|it| it.is_detour)
            .and_then(|it| it.connected_at);
        self.disconnect(peer, now);
        let entry = self.peers.entry(peer).or_default();
        entry.connected_at = earlier.or(Some(now));
        entry.is_detour = true;
    }

    /// Extends the validity of the report of a peer that has just lost its link. The extension is
    /// long enough to open a detour (a connection through a third node) with this round trip.
    pub fn await_detour(&mut self, peer: Address, round_trip_ms: Millis, now: Millis) {
        if let Some(entry) = self.peers.get_mut(&peer)
            && entry
                .current_report(now)
                .is_some_and(|it| it.seniority.condition != Condition::Stopping)
        {
            entry.expected_until = now + RECONNECT_MS.max(round_trip_ms + TICK_MS);
        }
    }

    /// Records the end of the connection to `peer`.
    pub fn disconnect(&mut self, peer: Address, now: Millis) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            if std::mem::take(&mut entry.is_linked) {
                entry.expected_until = now + RECONNECT_MS;
            }
            entry.connected_at = None;
            entry.is_detour = false;
            entry.handed_over.fill(0);
        }
        self.review(now);
    }

    /// Records a report from the present connection to `peer`.
    pub fn receive(&mut self, peer: Address, report: SiteReport, now: Millis) {
        self.merge_takeovers(&report);
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.report = Some(report);
            entry.is_linked = true;
        }
        self.review(now);
    }

    /// Records that `peer` has confirmed that the peer does not act as the home of `scope`.
    /// `tenure` is the value that [`Homes::due_handover`] returned for the request.
    pub fn finish_handover(&mut self, scope: Scope, peer: Address, tenure: Tenure, now: Millis) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.handed_over[scope as usize] = tenure;
        }
        self.review(now);
    }

    /// For the next `AVOID_MS`, makes the commands that cannot grant a lock run at this node
    /// instead of at `home`.
    pub fn avoid(&mut self, scope: Scope, home: Address, now: Millis) {
        self.choices[scope as usize].avoided = Some((home, now + AVOID_MS));
    }

    /// Sets the node's condition. Gives the change a later time than any peer has reported, even if
    /// this node's clock is behind. The node then ranks last among the home candidates whose
    /// condition is `condition`.
    fn enter(&mut self, condition: Condition, now: Millis) {
        let reports = self.peers.values().filter_map(|it| it.report.as_ref());
        let times = reports.map(|it| it.seniority.since_ms.saturating_add(1));
        if self.report.seniority.condition != Condition::Stopping {
            self.report.seniority = Seniority {
                condition,
                since_ms: times.fold(self.epoch_ms + now, u64::max),
            };
        }
    }

    /// Improves the rank of an isolated node as a candidate for the home, by the time during which
    /// the isolated node accepts writes. A load balancer may have sent all clients to this node. If
    /// another node became the home after the partition, these clients would have to wait for their
    /// writes to reach that other node.
    fn credit_service(&mut self, last_written: Timestamp, now: Millis) {
        let has_written = std::mem::replace(&mut self.last_written, last_written) != last_written;
        if !self.is_alone(now) || self.report.seniority.condition != Condition::Behind {
            self.credited_until = now;
        } else if has_written {
            let served_ms = now - std::mem::replace(&mut self.credited_until, now);
            let since_ms = &mut self.report.seniority.since_ms;
            *since_ms = since_ms.saturating_sub(served_ms);
        }
    }

    /// Stops waiting for the writes of other sites if the cluster has no other site, or if none has
    /// been reachable for `FIRST_CONTACT_MS`.
    fn review_other_sites(&mut self, now: Millis) {
        let Some(since) = self.awaits_sites_since else {
            return;
        };
        let mut known = self.peers.values().filter_map(|it| it.report.as_ref());
        let is_only_site = known.all(|it| self.shares(Scope::Site, it))
            && self.members.iter().all(|it| {
                self.peers
                    .get(it)
                    .is_some_and(|it| it.report.is_some() || it.has_no_site(now))
            });
        if self.hears_other_site() {
            self.awaits_sites_since = Some(now);
        } else if is_only_site || now >= since + FIRST_CONTACT_MS {
            self.awaits_sites_since = None;
        }
    }

    fn review(&mut self, now: Millis) {
        self.review_other_sites(now);
        self.review_takeovers();
        for scope in Scope::ALL {
            let home = match scope {
                Scope::Assigned => self
                    .home(Scope::Site)
                    .filter(|_| self.report.member.assigns_keys),
                Scope::Site | Scope::Global => self.most_senior(scope, now),
            };
            if home != self.home(scope) {
                self.change_home(scope, home, now);
            }
            if self.role(scope) == HomeRole::Successor && self.may_take_over(scope, now) {
                *self.role_mut(scope) = HomeRole::Home;
            }
            if self.role_of_home(scope) != HomeRole::Sender {
                self.choices[scope as usize].trusted_at = now;
            }
        }
    }

    fn role_mut(&mut self, scope: Scope) -> &mut HomeRole {
        match scope {
            Scope::Assigned => &mut self.assigned_role,
            Scope::Site | Scope::Global => &mut self.report.roles[scope as usize],
        }
    }

    fn change_home(&mut self, scope: Scope, home: Option<Address>, now: Millis) {
        // If the former home has lost its link, commands that cannot grant a lock avoid that home
        // for a while. There is no such avoidance if this node's own pause broke the link.
        if let Some(former) = self.home(scope)
            && self.peers.get(&former).is_some_and(|it| !it.is_linked)
            && !self.is_waking(now)
        {
            self.avoid(scope, former, now);
        }
        let choice = &mut self.choices[scope as usize];
        choice.home = home;
        choice.tenure += 1;
        choice.began_at = now;
        choice.trusted_at = now;
        *self.role_mut(scope) = if home == Some(self.own) {
            HomeRole::Successor
        } else {
            HomeRole::Sender
        };
    }
}

/// Methods that only read the state.
impl Homes {
    /// Returns where a command of `scope` must run. `is_decision` is true if the command can grant
    /// a lock.
    pub fn next_hop(&self, scope: Scope, is_decision: bool, now: Millis) -> NextHop {
        match self.role(scope) {
            HomeRole::Successor if is_decision || self.holds_plain(scope, now) => NextHop::HereSoon,
            HomeRole::Successor | HomeRole::Home => NextHop::Here,
            HomeRole::Sender => self.hop_to_peer(scope, is_decision, now),
        }
    }

    /// Returns where a command for keys that are assigned to `site` must run. Call it once the
    /// command has reached the home of this node's own site. `is_decision` is true if the command
    /// can grant a lock. Such a command gets [`NextHop::Fallback`] if this node is no longer that
    /// home.
    pub fn hop_for_assigned(&self, site: &Zone, is_decision: bool, now: Millis) -> NextHop {
        if self.nodes_of(site, now).next().is_none() {
            return match self.assigned_role {
                HomeRole::Successor if is_decision => NextHop::HereSoon,
                HomeRole::Successor | HomeRole::Home => NextHop::Here,
                HomeRole::Sender => NextHop::Fallback,
            };
        }
        let avoided = self.choices[Scope::Assigned as usize].avoided;
        match self.home_of_other(site, now) {
            Some(home) if !is_decision && avoided.is_some_and(|it| it.0 == home && now < it.1) => {
                NextHop::Fallback
            }
            Some(home) => NextHop::To(home),
            None => NextHop::Unknown,
        }
    }

    /// Returns the connected node that considers itself the home of `site`. `site` must differ from
    /// this node's site.
    pub fn home_of_other(&self, site: &Zone, now: Millis) -> Option<Address> {
        let nodes = self.nodes_of(site, now);
        let homes = nodes.filter(|(address, it)| {
            self.peers[address].is_linked && it.role(Scope::Site) != HomeRole::Sender
        });
        homes.min_by_key(|(_, it)| it.seniority).map(|it| it.0)
    }

    /// Iterates over the nodes of another site that are within reach.
    fn nodes_of(&self, site: &Zone, now: Millis) -> impl Iterator<Item = (Address, &SiteReport)> {
        self.peers_in(Scope::Assigned, now)
            .filter(move |(_, it)| it.member.site == *site)
    }

    fn hop_to_peer(&self, scope: Scope, is_decision: bool, now: Millis) -> NextHop {
        let choice = &self.choices[scope as usize];
        let Some(home) = choice.home else {
            return NextHop::Unknown;
        };
        let is_ready = self.role_of_home(scope) != HomeRole::Sender;
        let is_avoided = choice.avoided.is_some_and(|it| it.0 == home && now < it.1);
        let is_overdue =
            !is_ready && now >= choice.trusted_at + PATIENCE_MS && !self.expects_detours(now);
        if !is_decision && (is_avoided || is_overdue) {
            NextHop::Fallback
        } else if is_ready {
            NextHop::To(home)
        } else {
            NextHop::Unknown
        }
    }

    /// Returns the node that this node has chosen as the home of `scope`, or `None` if it has not
    /// chosen one yet.
    pub fn home(&self, scope: Scope) -> Option<Address> {
        self.choices[scope as usize].home
    }

    /// Returns this node's own role.
    pub fn role(&self, scope: Scope) -> HomeRole {
        match scope {
            Scope::Assigned => self.assigned_role,
            Scope::Site | Scope::Global => self.report.role(scope),
        }
    }

    /// Returns the role that the chosen home reports for itself. Returns `Sender` if the home is
    /// not a connected peer.
    pub fn role_of_home(&self, scope: Scope) -> HomeRole {
        let peer = self.home(scope).and_then(|it| self.peers.get(&it));
        let report = peer.and_then(|it| it.report.as_ref().filter(|_| it.is_linked));
        report.map_or(HomeRole::Sender, |it| it.role(scope))
    }

    /// Returns the report from the present connection to `peer`.
    pub fn report_of(&self, peer: Address) -> Option<&SiteReport> {
        self.peers
            .get(&peer)
            .filter(|it| it.is_linked)?
            .report
            .as_ref()
    }

    /// Iterates over the connected members, each with its report. Omits a member whose report has
    /// not arrived on the current connection yet.
    fn linked(&self) -> impl Iterator<Item = (Address, &SiteReport)> {
        let members = self.members.iter();
        members.filter_map(|it| Some((*it, self.report_of(*it)?)))
    }

    /// True if a linked node will go on serving clients after this one has stopped.
    pub fn has_staying_peer(&self) -> bool {
        self.linked()
            .any(|it| it.1.seniority.condition != Condition::Stopping)
    }

    /// Returns the timestamp of the node's latest write, as of the last call of [`Homes::observe`].
    pub fn last_written(&self) -> Timestamp {
        self.last_written
    }

    /// Returns a number that changes whenever this node chooses another home in `scope`.
    pub fn tenure(&self, scope: Scope) -> Tenure {
        self.choices[scope as usize].tenure
    }

    /// True if `peer` has no link to this node, and the cause is not a partition from the peer's
    /// whole `site`. That is the case if another node of `site` is reachable, or if the peer is no
    /// longer a member.
    pub fn is_gone(&self, peer: Address, site: &Zone) -> bool {
        let mut within_reach = self.linked().map(|it| it.1).chain([&self.report]);
        self.report_of(peer).is_none()
            && (within_reach.any(|it| it.member.site == *site) || !self.members.contains(&peer))
    }

    /// True if a load balancer should prefer other nodes. That is the case if this node has no
    /// direct link to its home, or has no link at all while another node of this node's site may be
    /// running. After a pause or a period without links, the result stays true until the node has
    /// caught up.
    pub fn is_cut_off(&self, now: Millis) -> bool {
        let choice = &self.choices[Scope::Site as usize];
        let home = choice.home.and_then(|it| self.peers.get(&it));
        self.was_alone
            || self.is_alone(now)
            || self.is_outdated(now) && self.has_site_peers()
            || home.is_some_and(|it| {
                it.has_detour_for(LONG_DETOUR_MS, now) || now >= choice.trusted_at + PATIENCE_MS
            })
    }

    fn is_alone(&self, now: Millis) -> bool {
        self.peers
            .values()
            .all(|it| it.connected_at.is_none() && now >= it.expected_until)
            && self.has_site_peers()
    }

    /// True if another member could replace this node as the home of `scope`.
    pub fn has_successors(&self, scope: Scope) -> bool {
        match scope {
            Scope::Site => self.has_site_peers(),
            Scope::Global | Scope::Assigned => !self.members.is_empty(),
        }
    }

    /// True while this node is about to become the home, and a connected peer has yet to confirm
    /// that the peer does not act as the home.
    pub fn awaits_handover(&self, scope: Scope, now: Millis) -> bool {
        self.role(scope) == HomeRole::Successor
            && now < self.choices[scope as usize].began_at + TAKEOVER_MS
            && self.awaited(scope, now).next().is_some()
    }

    /// True if another member may belong to this node's site and is not shutting down. A member
    /// that has sent no report counts too.
    fn has_site_peers(&self) -> bool {
        self.members.iter().any(|member| {
            let report = self.peers.get(member).and_then(|it| it.report.as_ref());
            report.is_none_or(|it| {
                self.shares(Scope::Site, it) && it.seniority.condition != Condition::Stopping
            })
        })
    }

    /// True if this node must wait for the lock-granting writes that a peer reports, before this
    /// node runs commands that can grant a lock. The result is false if this node is already acting
    /// as the home, except in the global scope. Such a home has granted locks without those writes
    /// so far, and the link that would bring the writes is still recovering from an outage.
    pub fn adopts_decisions(&self, scope: Scope) -> bool {
        scope == Scope::Global || self.role(scope) != HomeRole::Home
    }

    /// Returns the condition that `peer` has reported on its present connection.
    pub fn condition_of(&self, peer: Address) -> Option<Condition> {
        Some(self.report_of(peer)?.seniority.condition)
    }

    /// True if `peer` has a direct link, not a detour, and reports that it is healthy.
    pub fn is_fit(&self, peer: Address) -> bool {
        self.condition_of(peer) == Some(Condition::Healthy) && !self.peers[&peer].is_detour
    }

    /// Returns the peers that this node reaches only through a third node.
    pub fn detours(&self) -> impl Iterator<Item = Address> {
        self.peers
            .iter()
            .filter(|(_, it)| it.is_detour)
            .map(|(peer, _)| *peer)
    }

    /// Returns the report that this node sends to its peers.
    pub fn report(&self) -> &SiteReport {
        &self.report
    }

    /// Returns the peers that take part in `scope` together with this node, each with its report.
    /// Includes only peers that are connected, or were connected until a moment ago.
    pub fn peers_in(
        &self,
        scope: Scope,
        now: Millis,
    ) -> impl Iterator<Item = (Address, &SiteReport)> {
        let members = self.members.iter();
        members
            .filter_map(move |it| Some((*it, self.peers.get(it)?.current_report(now)?)))
            .filter(move |(_, report)| self.shares(scope, report))
    }

    /// Returns the peers, in any site, that report a slow disk or have just returned from an
    /// outage. Commands should avoid these peers. A write made at such a peer would not soon reach
    /// the owner that has served in that peer's place. The peer and that owner would each then lack
    /// a dependency of the next command.
    pub fn slow_peers(&self, now: Millis) -> Vec<Address> {
        let is_healthy = self.report.seniority.condition == Condition::Healthy;
        let is_slow =
            |peer: &SitePeer| match peer.current_report(now).map(|it| it.seniority.condition) {
                Some(Condition::SlowDisk) => true,
                Some(Condition::Healthy | Condition::Stopping) => false,
                Some(Condition::Behind | Condition::Starting) => {
                    is_healthy && peer.connected_at.is_some_and(|it| now < it + RETURN_MS)
                }
                // The peer has lost its link, but may return before the caller asks again.
                None => is_healthy && peer.report.is_some(),
            };
        let slow = self.peers.iter().filter(|(_, it)| is_slow(it));
        slow.map(|(address, _)| *address).collect()
    }

    /// Checks whether this node, as the home of `scope`, still needs `peer` to confirm that the
    /// peer does not act as the home. If so, returns the current tenure, to pass to
    /// [`Homes::finish_handover`].
    pub fn due_handover(&self, scope: Scope, peer: Address) -> Option<Tenure> {
        let entry = self.peers.get(&peer)?;
        let tenure = self.choices[scope as usize].tenure;
        let is_due = self.role(scope) != HomeRole::Sender
            && self.shares(scope, entry.report.as_ref()?)
            && entry.handed_over[scope as usize] != tenure;
        is_due.then_some(tenure)
    }

    /// True once each scope in which this node was the home, according to `former_roles`, has a new
    /// home that serves commands. A scope also counts if this node remains that scope's home,
    /// because no other node can take over.
    pub fn are_successors_ready(&self, former_roles: [HomeRole; 2]) -> bool {
        Scope::CHOSEN.into_iter().all(|scope| {
            former_roles[scope as usize] == HomeRole::Sender
                || self.role(scope) != HomeRole::Sender
                || self.role_of_home(scope) == HomeRole::Home
        })
    }

    /// True if the process has been paused, and [`detect_pause`](Self::detect_pause) has not
    /// handled the pause yet.
    pub fn is_outdated(&self, now: Millis) -> bool {
        self.started_at.is_some() && now > self.ticked_at + self.pause_ms
    }

    /// True if the process has stalled since the last tick. Unlike [`Homes::is_outdated`], this
    /// includes a stall that is too short to break a link.
    pub fn has_stalled(&self, now: Millis) -> bool {
        self.started_at.is_some() && now > self.ticked_at + self.pause_ms.min(STALL_MS)
    }

    /// True if the process has been paused after `time`.
    pub fn has_paused_since(&self, time: Millis, now: Millis) -> bool {
        self.is_outdated(now) || self.woke_at > Some(time)
    }

    /// True for `SEEK_MS` after the process has resumed from a pause or a shorter stall.
    pub fn is_waking(&self, now: Millis) -> bool {
        self.resumed_at.is_some_and(|it| now < it + SEEK_MS)
    }

    fn shares(&self, scope: Scope, peer: &SiteReport) -> bool {
        let own = &self.report.member;
        match scope {
            Scope::Site => own.site == peer.member.site,
            Scope::Global => own.has_global_keys && peer.member.has_global_keys,
            Scope::Assigned => {
                own.assigns_keys && peer.member.assigns_keys && own.site != peer.member.site
            }
        }
    }

    /// True shortly after this node's start, if some member has not reported yet. That member's
    /// first report may still arrive through a third node (a detour).
    fn expects_detours(&self, now: Millis) -> bool {
        let is_unheard = |member| {
            let peer = self.peers.get(member);
            peer.is_none_or(|it| it.is_detour && it.report.is_none())
        };
        self.started_at
            .is_some_and(|it| now < it + CARRIER_AGE_MS + PATIENCE_MS)
            && self.peers.values().any(|it| it.is_linked)
            && self.members.iter().any(is_unheard)
    }

    fn most_senior(&self, scope: Scope, now: Millis) -> Option<Address> {
        let is_seeking =
            now < self.woke_at.or(self.started_at)? + SEEK_MS || self.expects_detours(now);
        let own = self.shares(scope, &self.report).then_some(self.own)?;
        let is_home = self.home(scope) == Some(own);
        // A home that has just lost its last link considers only connected peers. The home would
        // otherwise choose the peer that it has just lost, whose report is still valid, and then
        // wait for that peer.
        let needs_link = is_home && self.report.seniority.condition == Condition::Behind;
        let peers = self.peers_in(scope, now);
        let (_, home) = peers
            .filter(|(address, _)| !needs_link || self.peers[address].is_linked)
            .map(|(address, it)| (it.seniority, address))
            .fold((self.report.seniority, own), Ord::min);
        let has_chosen_itself = self.woke_at.is_none() && is_home;
        (home != own || !is_seeking || has_chosen_itself || self.hears_all(scope, now))
            .then_some(home)
    }

    /// True if every member has sent a report on its current connection, or is known not to take
    /// part in `scope`.
    fn hears_all(&self, scope: Scope, now: Millis) -> bool {
        let is_known = |peer: &SitePeer| match &peer.report {
            Some(report) => peer.is_linked || !self.shares(scope, report),
            None => peer.has_no_site(now),
        };
        let mut members = self.members.iter();
        members.all(|it| self.peers.get(it).is_some_and(is_known))
    }

    fn awaited(&self, scope: Scope, now: Millis) -> impl Iterator<Item = &SiteReport> {
        let peers = self.peers_in(scope, now);
        peers.filter_map(move |(peer, report)| self.due_handover(scope, peer).map(|_| report))
    }

    fn may_take_over(&self, scope: Scope, now: Millis) -> bool {
        let mut reports = self.peers.values().filter_map(|it| it.report.as_ref());
        let has_had_contact = reports.any(|it| self.shares(scope, it))
            || self.hears_all(scope, now)
            || now >= self.started_at.unwrap_or(now) + FIRST_CONTACT_MS;
        let is_overdue = now >= self.choices[scope as usize].began_at + TAKEOVER_MS;
        has_had_contact
            && !self.awaits_other_sites(scope)
            && (is_overdue || self.awaited(scope, now).next().is_none())
    }

    /// True while another site may have used the keys of `scope` without this node's knowledge.
    pub fn awaits_other_sites(&self, scope: Scope) -> bool {
        scope != Scope::Site && self.awaits_sites_since.is_some()
    }

    fn hears_other_site(&self) -> bool {
        self.linked().any(|it| !self.shares(Scope::Site, it.1))
    }

    /// True if this node was never paused, or has fetched the writes that other sites made during
    /// this node's latest pause. A connection from before the pause may be dead, so connections
    /// count only once [`Homes::is_waking`] is false.
    fn has_recovered_from_pause(&self, now: Millis) -> bool {
        self.woke_at.is_none()
            || !self.is_waking(now) && !self.health.is_behind() && self.hears_other_site()
    }

    /// True if this node should lower its rank as a candidate for the home. That is the case if
    /// this node has reached a peer of its site only through a third node for a while, and has a
    /// direct link to a healthy node of the site.
    fn should_give_way(&self, is_home: bool, now: Millis) -> bool {
        let patience_ms = if is_home { 2 * DETOUR_MS } else { DETOUR_MS };
        let site = || {
            self.peers_in(Scope::Site, now)
                .map(|(address, report)| (&self.peers[&address], report))
        };
        site().any(|(peer, _)| peer.has_detour_for(patience_ms, now))
            && site().any(|(peer, report)| {
                !peer.is_detour && report.seniority.condition == Condition::Healthy
            })
    }

    /// True while this node, as the new home, must delay all commands. Otherwise only the commands
    /// that can grant a lock wait for the peers to hand over.
    fn holds_plain(&self, scope: Scope, now: Millis) -> bool {
        let is_recent = now < self.choices[scope as usize].began_at + PATIENCE_MS;
        self.awaits_other_sites(scope)
            || self
                .awaited(scope, now)
                .any(|it| is_recent || it.seniority.condition == Condition::Stopping)
    }
}

impl SitePeer {
    fn has_no_site(&self, now: Millis) -> bool {
        self.report.is_none() && self.connected_at.is_some_and(|it| now >= it + REPORT_MS)
    }

    fn has_detour_for(&self, ms: Millis, now: Millis) -> bool {
        self.is_detour && self.connected_at.is_some_and(|it| now >= it + ms)
    }

    fn current_report(&self, now: Millis) -> Option<&SiteReport> {
        let is_current = self.is_linked || now < self.expected_until;
        self.report.as_ref().filter(|_| is_current)
    }
}

#[cfg(test)]
mod tests {
    //! The choices of node 1, whose site also has nodes 2 and 3.

    use super::*;
    use crate::core::testing::member;

    const SITE: Scope = Scope::Site;

    fn address(node: u16) -> Address {
        member(node).address()
    }

    fn settings(site: &str) -> SiteMember {
        SiteMember {
            site: site.parse().unwrap(),
            has_global_keys: true,
            endpoint: ("host".to_owned(), 6379),
            sentinel_port: None,
            assigns_keys: true,
        }
    }

    fn report(condition: Condition, since_ms: u64, role: HomeRole) -> SiteReport {
        SiteReport {
            member: settings("east"),
            seniority: Seniority {
                condition,
                since_ms,
            },
            roles: [role; 2],
            queues: QueueReport::default(),
        }
    }

    struct Node {
        homes: Homes,
        health: ReplicaHealth,
        now: Millis,
    }

    impl Node {
        fn started() -> Self {
            let mut node = Self {
                homes: Homes::new(address(1), settings("east"), 500),
                health: ReplicaHealth {
                    is_in_long_span: false,
                    wall_ms: 1_000,
                    has_caught_up: true,
                    is_isolated: false,
                    lag_ms: Some(0),
                    disk_wait_ms: 0,
                    is_disk_full: false,
                    last_written: Timestamp::ZERO,
                },
                now: 0,
            };
            node.pass(TICK_MS);
            node
        }

        /// Returns a healthy node that follows node 2, and is senior to node 3.
        fn second() -> Self {
            let mut node = Self::started();
            node.link(2, report(Condition::Healthy, 1, HomeRole::Home));
            node.pass(SEEK_MS);
            node.link(3, report(Condition::Healthy, 9_000_000, HomeRole::Sender));
            node
        }

        fn home() -> Self {
            let mut node = Self::second();
            node.link(2, report(Condition::Behind, 1, HomeRole::Sender));
            node.hand_over(2);
            node.hand_over(3);
            assert_eq!(node.routes(), [NextHop::Here; 2]);
            node
        }

        fn pass(&mut self, ms: Millis) {
            for _ in 0..ms.div_ceil(TICK_MS) {
                self.now += TICK_MS;
                self.homes.tick(self.now);
                self.homes
                    .observe(self.health, [2, 3].map(address).into(), self.now);
            }
        }

        fn link(&mut self, peer: u16, report: SiteReport) {
            self.homes.connect(address(peer), self.now);
            self.homes.receive(address(peer), report, self.now);
        }

        fn hand_over(&mut self, peer: u16) {
            let tenure = self.homes.due_handover(SITE, address(peer)).unwrap();
            self.homes
                .finish_handover(SITE, address(peer), tenure, self.now);
        }

        /// Returns the routes of a plain command and of a decision.
        fn routes(&self) -> [NextHop; 2] {
            [false, true].map(|it| self.homes.next_hop(SITE, it, self.now))
        }
    }

    #[test]
    fn a_node_that_starts_alone_serves_plain_commands_long_before_it_decides() {
        let mut node = Node::started();
        assert_eq!(node.routes(), [NextHop::Unknown; 2]);
        node.pass(SEEK_MS);
        assert_eq!(node.routes(), [NextHop::Here, NextHop::HereSoon]);
        node.pass(FIRST_CONTACT_MS);
        assert_eq!(node.routes(), [NextHop::Here; 2]);
    }

    #[test]
    fn plain_commands_wait_for_a_late_handover_only_in_a_planned_stop() {
        for (condition, plain) in [
            (Condition::Stopping, NextHop::HereSoon),
            (Condition::SlowDisk, NextHop::Here),
        ] {
            let mut node = Node::second();
            node.link(2, report(condition, 1, HomeRole::Sender));
            node.hand_over(3);
            assert_eq!(node.routes(), [NextHop::HereSoon; 2]);
            node.pass(PATIENCE_MS);
            assert_eq!(node.routes(), [plain, NextHop::HereSoon]);
            node.hand_over(2);
            assert_eq!(node.routes(), [NextHop::Here; 2]);
        }
    }

    #[test]
    fn a_home_that_recovers_does_not_return_although_its_clock_is_slow() {
        let defects: [fn(&mut ReplicaHealth); 3] = [
            |it| it.is_isolated = true,
            |it| it.disk_wait_ms = 1_000,
            |it| it.is_disk_full = true,
        ];
        for defect in defects {
            let mut node = Node::home();
            let health = node.health;
            defect(&mut node.health);
            node.pass(TICK_MS);
            assert_eq!(node.homes.home(SITE), Some(address(3)));
            node.health = health;
            node.pass(5_000);
            assert_eq!(node.homes.report().seniority.condition, Condition::Healthy);
            assert_eq!(node.homes.home(SITE), Some(address(3)));
        }
    }

    #[test]
    fn a_node_that_wakes_seeks_a_home_and_is_behind_until_it_has_the_missed_writes() {
        let mut node = Node::home();
        node.now += 5_000;
        node.health.lag_ms = None;
        assert!(node.homes.detect_pause(node.now));
        for peer in [2, 3] {
            node.homes.disconnect(address(peer), node.now);
        }
        node.pass(1_500);
        assert_eq!(node.routes(), [NextHop::Unknown; 2]);
        node.link(3, report(Condition::Healthy, 1, HomeRole::Home));
        assert_eq!(node.routes(), [NextHop::To(address(3)); 2]);
        node.pass(60_000);
        assert_eq!(node.homes.report().seniority.condition, Condition::Behind);
    }

    #[test]
    fn a_disk_does_not_recover_between_two_slow_syncs() {
        let mut node = Node::home();
        node.health.disk_wait_ms = 2_000;
        node.pass(TICK_MS);
        node.health.disk_wait_ms = 0;
        node.pass(2_500);
        assert_eq!(node.homes.report().seniority.condition, Condition::SlowDisk);
    }

    #[test]
    fn a_node_that_wakes_before_its_link_awaits_the_site_that_it_had_heard() {
        for has_heard in [true, false] {
            let mut node = Node::second();
            let mut far = report(Condition::Healthy, 0, HomeRole::Home);
            far.member = settings("west");
            node.link(3, far);
            if !has_heard {
                node.homes.disconnect(address(3), node.now);
            }
            node.now += 5_000;
            assert!(node.homes.detect_pause(node.now));
            node.pass(500);
            for peer in [2, 3] {
                node.homes.disconnect(address(peer), node.now);
            }
            node.pass(FIRST_CONTACT_MS / 2);
            let hop = |node: &Node| node.homes.next_hop(Scope::Global, true, node.now);
            assert_eq!(hop(&node) == NextHop::HereSoon, has_heard);
            assert_eq!(node.routes(), [NextHop::Here; 2]);
            node.pass(FIRST_CONTACT_MS);
            assert_eq!(hop(&node), NextHop::Here);
        }
    }

    #[test]
    fn only_plain_commands_avoid_a_home_whose_link_was_broken() {
        let home = NextHop::To(address(2));
        for (outage_ms, plain) in [(TICK_MS, home), (1_000, NextHop::Fallback)] {
            let mut node = Node::second();
            node.homes.disconnect(address(2), node.now);
            assert_eq!(node.routes(), [NextHop::Unknown; 2]);
            node.pass(outage_ms);
            node.link(2, report(Condition::Healthy, 1, HomeRole::Home));
            assert_eq!(node.routes(), [plain, home]);
            node.pass(AVOID_MS);
            assert_eq!(node.routes(), [home; 2]);
        }
    }

    #[test]
    fn only_plain_commands_fall_back_from_a_peer_that_follows_another_home() {
        let mut node = Node::second();
        node.link(2, report(Condition::Healthy, 1, HomeRole::Sender));
        assert_eq!(node.routes(), [NextHop::Unknown; 2]);
        node.pass(PATIENCE_MS);
        assert_eq!(node.routes(), [NextHop::Fallback, NextHop::Unknown]);
    }

    #[test]
    fn a_node_of_another_site_can_be_only_the_global_home() {
        let mut node = Node::second();
        let mut far = report(Condition::Healthy, 0, HomeRole::Home);
        far.member = settings("west");
        node.link(3, far);
        let homes = Scope::CHOSEN.map(|it| node.homes.home(it).unwrap());
        assert_eq!(homes, [2, 3].map(address));
    }

    /// Links node 3 as the home of the site west.
    fn link_west(node: &mut Node, role: HomeRole) {
        let mut far = report(Condition::Healthy, 9_000_000, role);
        far.member = settings("west");
        node.link(3, far);
    }

    /// Returns the routes of a plain command and of a decision, for keys of `site`.
    fn assigned_routes(node: &Node, site: &str) -> [NextHop; 2] {
        [false, true].map(|it| {
            node.homes
                .hop_for_assigned(&site.parse().unwrap(), it, node.now)
        })
    }

    #[test]
    fn a_home_stands_in_for_another_site_only_while_that_is_out_of_reach() {
        let mut node = Node::home();
        assert_eq!(assigned_routes(&node, "west"), [NextHop::Here; 2]);
        link_west(&mut node, HomeRole::Sender);
        assert_eq!(assigned_routes(&node, "west"), [NextHop::Unknown; 2]);
        link_west(&mut node, HomeRole::Home);
        assert_eq!(assigned_routes(&node, "west"), [NextHop::To(address(3)); 2]);
        assert_eq!(assigned_routes(&node, "east"), [NextHop::Here; 2]);
        assert!(
            node.homes
                .due_handover(Scope::Assigned, address(3))
                .is_some()
        );
        node.homes.disconnect(address(3), node.now);
        assert_eq!(assigned_routes(&node, "west"), [NextHop::Unknown; 2]);
        node.pass(RECONNECT_MS);
        assert_eq!(assigned_routes(&node, "west"), [NextHop::Here; 2]);
    }

    #[test]
    fn a_started_home_decides_on_assigned_keys_once_it_has_the_other_sites_writes() {
        let mut node = Node::started();
        node.health.has_caught_up = false;
        node.homes = Homes::new(address(1), settings("east"), 500);
        node.pass(TICK_MS);
        link_west(&mut node, HomeRole::Home);
        node.pass(2 * FIRST_CONTACT_MS);
        assert_eq!(
            assigned_routes(&node, "east"),
            [NextHop::Here, NextHop::HereSoon]
        );
        node.health.has_caught_up = true;
        node.pass(TICK_MS);
        assert_eq!(assigned_routes(&node, "east"), [NextHop::Here; 2]);
    }

    #[test]
    fn after_a_pause_the_only_node_of_a_site_decides_nothing_on_assigned_keys_at_first() {
        let mut node = Node::started();
        node.homes = Homes::new(address(1), settings("east"), 500);
        node.homes
            .observe(node.health, [address(3)].into(), node.now);
        link_west(&mut node, HomeRole::Home);
        node.now += TAKEOVER_MS;
        node.homes.tick(node.now);
        node.homes
            .observe(node.health, [address(3)].into(), node.now);
        assert_eq!(assigned_routes(&node, "east"), [NextHop::Here; 2]);

        node.now += 5_000;
        assert!(node.homes.detect_pause(node.now));
        assert_eq!(node.homes.role(Scope::Site), HomeRole::Home);
        assert_eq!(
            assigned_routes(&node, "east"),
            [NextHop::Here, NextHop::HereSoon]
        );
    }

    #[test]
    fn a_node_without_links_is_cut_off_unless_its_peers_have_stopped_as_planned() {
        for (condition, is_cut_off) in [(Condition::Healthy, true), (Condition::Stopping, false)] {
            let mut node = Node::home();
            for peer in [2, 3] {
                assert!(!node.homes.is_cut_off(node.now));
                node.link(peer, report(condition, 9_000_000, HomeRole::Sender));
                node.homes.disconnect(address(peer), node.now);
            }
            node.health.is_isolated = true;
            node.pass(RECONNECT_MS);
            assert_eq!(node.homes.is_cut_off(node.now), is_cut_off);
            node.link(2, report(Condition::Healthy, 1, HomeRole::Home));
            node.pass(SEEK_MS);
            assert_eq!(node.homes.is_cut_off(node.now), is_cut_off);
            node.health.is_isolated = false;
            node.pass(TICK_MS);
            assert!(!node.homes.is_cut_off(node.now));
        }
    }

    #[test]
    fn a_paused_node_is_cut_off_until_it_has_caught_up_although_its_links_seem_up() {
        let mut node = Node::second();
        node.now += 5_000;
        assert!(node.homes.is_cut_off(node.now));
        assert!(node.homes.detect_pause(node.now));
        node.pass(SEEK_MS / 2);
        assert!(node.homes.is_cut_off(node.now));
        node.health.is_isolated = true;
        node.pass(SEEK_MS);
        assert!(node.homes.is_cut_off(node.now));
        node.health.is_isolated = false;
        node.pass(TICK_MS);
        assert!(!node.homes.is_cut_off(node.now));
    }

    #[test]
    fn a_pause_does_not_cut_off_the_only_node() {
        let mut node = Node::started();
        node.homes = Homes::new(address(1), settings("east"), 500);
        node.homes.observe(node.health, BTreeSet::new(), node.now);
        node.now += 5_000;
        assert!(!node.homes.is_cut_off(node.now));
        assert!(node.homes.detect_pause(node.now));
        assert!(!node.homes.is_cut_off(node.now));
    }

    #[test]
    fn a_lone_node_stays_cut_off_when_it_forgets_its_peers() {
        let mut node = Node::second();
        for peer in [2, 3] {
            node.homes.disconnect(address(peer), node.now);
        }
        node.pass(RECONNECT_MS);
        node.homes.observe(node.health, BTreeSet::new(), node.now);
        assert!(node.homes.is_cut_off(node.now));
    }
}
