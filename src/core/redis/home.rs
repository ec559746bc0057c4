//! Says at which node each Redis command runs (protocol §27).
//!
//! Only a site's *home* runs its commands. The [election](super::election) chooses that node, which
//! then tells its peers by its report that it takes commands. Reports also cross *detours*, the
//! connections through a third node, so a node finds a home whose renewals it does not get.
//!
//! A site's home also runs the commands for the keys that are assigned to its site, such as queues
//! and global keys. It *stands in* for an unreachable site by serving reads and additions on that
//! site's keys, and all other commands only after a take-over.
//!
//! Start with [`Homes::place`]. The module `office` has the duties of a home, `peers` keeps the
//! reports, `pauses` watches the process, `detour_search` opens detours, `queues` has the rules for
//! assigned keys, and `returns` those for a site that has been away.

mod detour_search;
mod moves;
mod office;
mod pauses;
mod peers;
mod queues;
mod returns;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use self::detour_search::{CARRIER_AGE_MS, Carrier, DetourSearch};
pub use self::moves::SiteNotes;
use self::office::Office;
pub use self::office::PromotionRefusal;
pub use self::pauses::Pauses;
pub use self::peers::SitePeers;
pub use self::queues::TakeoverRefusal;
pub use self::returns::ResumptionRefusal;
use super::election::{Election, Outgoing, Surroundings, Timing};
use crate::core::Millis;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::clock::Clock;
pub use crate::core::id::Scope;
use crate::core::id::{Address, Zone};
use crate::core::replica::ReplicaHealth;
use crate::core::roles::{KeyHome, KeyRoles};
use crate::core::sharding::routing::Topology;
use crate::core::wire::election::{ElectionMessage, RosterRecord, Term, Voter};
use crate::core::wire::relay::{Condition, Resumption, SiteMember, SiteReport};

/// The interval of [`Homes::tick`], and so of a home's renewals.
pub const TICK_MS: Millis = 100;

/// A disk counts as slow once a checkpoint (a write to the log) has taken this long.
const SLOW_DISK_MS: Millis = 1_000;

/// A disk still counts as slow for this long after the last slow checkpoint. A checkpoint waits for
/// a background fsync only after that fsync has run for 2 s. Without this delay, a slow disk would
/// therefore seem to recover whenever a new fsync starts.
const SLOW_DISK_HOLD_MS: Millis = 3_000;

/// Where a Redis command must run, or why it cannot run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The command runs here, because this node is the home.
    Here,
    /// The command goes to the home of this node's site.
    Home(Address),
    /// This home passes the command to the home of the site that serves the command's keys.
    OtherSite(Address),
    /// No home is ready. The command waits.
    Wait,
    /// An unreachable site serves the command's keys, or may have taken them over.
    OutOfReach,
    /// The command has a global key, but the settings give such keys to none of the sites.
    NoGlobalSite,
    /// The settings of this peer give the command's keys to another site than this node's do.
    Disputed(Address),
    /// This node runs the previous release, and may act as a home for the command's keys.
    OldPeer(Address),
}

/// One node's knowledge of the homes of all sites.
#[derive(Debug, Clone)]
pub struct Homes {
    /// The report that this node sends to its peers.
    pub report: SiteReport,
    /// The times of the elections.
    pub timing: Timing,
    /// The other members, and their reports.
    pub peers: SitePeers,
    /// The pauses of this process.
    pub pauses: Pauses,
    /// The state of the replica, as of the last call of [`Homes::observe`].
    pub health: ReplicaHealth,
    /// The writes that other sites have made as stand-ins. This site's decisions on its assigned
    /// keys must see them.
    pub foreign_stand_ins: Clock,
    /// The disk counts as slow before this time.
    slow_until: Millis,
    /// The election of each site of which this node has heard.
    elections: BTreeMap<Zone, Election>,
    /// The time of the first [observation](Self::observe).
    started_at: Option<Millis>,
    /// This node's state as the home; `None` while it is not the home.
    office: Option<Office>,
    /// The last time at which this node had a home.
    home_seen_at: Option<Millis>,
    /// The time of the start or the pause since which this node has not heard the other sites.
    awaits_sites_since: Option<Millis>,
    /// The latest order to resume that this node has obeyed as the home.
    resumed_by: Option<Resumption>,
    /// The roles of the keys, under which commands are routed.
    pub roles: Arc<KeyRoles>,
    /// The number of sites in the table `[regions]`; zero without that table.
    pub listed_sites: usize,
    /// How often another site has released keys that have moved to this one.
    pub key_moves: u64,
    /// The site that the settings name for the global keys.
    global_site: Option<Zone>,
    /// The prefixes and the word of the global keys, as the report names them.
    global_names: KeyPrefixes,
    /// The election messages to send, each with the site that it concerns.
    outbox: Vec<(Zone, Outgoing)>,
}

/// Methods that process events.
impl Homes {
    /// Returns the initial state for the node at `own`. Its links break after a silence of
    /// `link_break_ms`.
    pub fn new(own: Address, member: SiteMember, link_break_ms: Millis) -> Self {
        Self {
            peers: SitePeers::new(own, member.site.clone()),
            report: SiteReport::starting(member),
            timing: Timing::new(link_break_ms),
            pauses: Pauses::new(link_break_ms),
            health: ReplicaHealth::default(),
            foreign_stand_ins: Clock::default(),
            slow_until: 0,
            elections: BTreeMap::new(),
            started_at: None,
            office: None,
            home_seen_at: None,
            awaits_sites_since: None,
            resumed_by: None,
            roles: Arc::default(),
            listed_sites: 0,
            key_moves: 0,
            global_site: None,
            global_names: KeyPrefixes::default(),
            outbox: Vec::new(),
        }
    }

    /// Records the state of the node's replica.
    pub fn observe(&mut self, health: ReplicaHealth, now: Millis) {
        if self.started_at.is_none() {
            self.started_at = Some(now);
            self.awaits_sites_since = Some(now);
            self.report.run = health.generation;
            self.pauses.tick(now);
            self.elect(&self.site().clone(), |_, _| None);
        }
        if health.disk_wait_ms >= SLOW_DISK_MS || health.is_disk_full {
            self.slow_until = now + SLOW_DISK_HOLD_MS;
        }
        self.report.condition = match self.report.condition {
            Condition::Stopping => Condition::Stopping,
            _ if !health.is_serving => Condition::Starting,
            _ if now < self.slow_until => Condition::SlowDisk,
            _ => Condition::Healthy,
        };
        self.report.steady = &health.steady & &self.peers.site_nodes();
        self.report.has_long_span = health.is_in_long_span || health.is_cooling;
        self.report.queues.has_data = health.has_data;
        self.health = health;
    }

    /// Adopts the present members, and notices a pause of the process. Call it before every other
    /// event, because an event can arrive before the first tick after a pause.
    pub fn begin_step(&mut self, topology: Arc<Topology>, now: Millis) {
        self.peers.set_topology(topology);
        // Another site may have served this site's assigned keys during a pause.
        if self.pauses.detect(now) && self.peers.hears_other_site() {
            self.awaits_sites_since = Some(now);
        }
    }

    /// Updates this node's report after an event, and returns the election messages to send.
    pub fn end_step(&mut self, now: Millis) -> Vec<(Zone, Outgoing)> {
        self.review_office(now);
        self.review_takeovers();
        self.review_moves();
        self.review_return(now);
        if matches!(self.place_in_site(now), Place::Here | Place::Home(_)) {
            self.home_seen_at = Some(now);
        }
        std::mem::take(&mut self.outbox)
    }

    /// Lets time pass in all elections. Call it every [`TICK_MS`].
    pub fn tick(&mut self, now: Millis, random: u64) {
        if self.started_at.is_some() {
            self.pauses.tick(now);
        }
        for site in self.elections.keys().cloned().collect::<Vec<_>>() {
            self.elect(&site, |election, facts| election.tick(facts, now, random));
        }
    }

    /// Processes a message from `peer` about the home of `site`.
    pub fn receive(&mut self, site: &Zone, peer: Voter, message: ElectionMessage, now: Millis) {
        if self.peers.members.contains(&peer.address) {
            self.elect(site, |it, facts| it.receive(peer, message, facts, now));
        }
    }

    /// Marks the node as stopping. It then leaves the roster, and hands over if it is the home.
    pub fn stop(&mut self) {
        self.report.condition = Condition::Stopping;
    }

    /// Passes an event to the election of `site`, and queues the resulting messages.
    fn elect<M: IntoIterator<Item = Outgoing>>(
        &mut self,
        site: &Zone,
        event: impl FnOnce(&mut Election, Surroundings) -> M,
    ) {
        let Some(started_at) = self.started_at else {
            return;
        };
        let mut facts = Surroundings::default();
        if site == self.site() {
            facts = self.surroundings();
        }
        facts.hears_old_home = self.peers.old_node_of(site).is_some();
        facts.is_deaf = self.health.is_disk_hung;
        let first = Election::new(self.own(), self.timing, started_at);
        let election = self.elections.entry(site.clone()).or_insert(first);
        let messages = event(election, facts).into_iter();
        self.outbox.extend(messages.map(|it| (site.clone(), it)));
    }
}

/// Methods that only read the state.
impl Homes {
    /// Returns where a command with these `keys` must run. A *decision* is a command that no two
    /// sites may run unaware of each other, such as a pop.
    ///
    /// A command for another site's keys first passes the home of its own site. It thus depends on
    /// all writes of that site, and the whole site afterwards sees the writes that its reply shows.
    pub fn place(&self, keys: KeyHome, is_decision: bool, now: Millis) -> Place {
        let place = self.place_in_site(now);
        // The settings have changed since the command was routed, so its client must repeat it.
        if let KeyHome::Assigned(index) = keys
            && self.roles.assignments.prefixes_at(index).is_empty()
        {
            return Place::OutOfReach;
        }
        let site = match self.site_of(keys) {
            _ if keys == KeyHome::Site => return place,
            None => return Place::NoGlobalSite,
            Some(site) => site,
        };
        let old_peer = match keys {
            KeyHome::Global => self.peers.old_outsider(),
            _ => self.peers.old_node_of(site),
        };
        let is_barred = is_decision && self.is_out_of_reach(keys, now);
        let server = self.server_of(site);
        match old_peer {
            _ if is_decision && let Some(peer) = self.dissenter(keys, site) => {
                Place::Disputed(peer)
            }
            Some(peer) if is_decision => Place::OldPeer(peer),
            _ if is_barred && self.awaits_sites() => Place::Wait,
            _ if is_barred => Place::OutOfReach,
            _ if place != Place::Here => place,
            _ if server != self.site() && self.peers.reaches(server, now) => {
                // A site's last node serves until it exits, but too briefly to answer from afar.
                let home = self
                    .peers
                    .home_of(server)
                    .filter(|it| self.peers.stays(*it));
                home.map_or(Place::Wait, Place::OtherSite)
            }
            _ if is_decision && self.may_have_rival(site) => Place::Wait,
            _ => Place::Here,
        }
    }

    fn place_in_site(&self, now: Millis) -> Place {
        match &self.office {
            _ if self.pauses.is_outdated(now) => Place::Wait,
            Some(_) if self.report.home_term.is_some() && now < self.lease_until() => Place::Here,
            Some(_) => Place::Wait,
            None if let Some(peer) = self.old_peer() => Place::OldPeer(peer),
            None => (self.peers.home_of(self.site())).map_or(Place::Wait, Place::Home),
        }
    }

    /// Returns the node that takes the commands of `site`, if this node knows one.
    pub fn home_of(&self, site: &Zone) -> Option<Address> {
        if site == self.site() && self.office.is_some() {
            self.report.home_term.map(|_| self.peers.own)
        } else {
            self.peers.home_of(site)
        }
    }

    /// Returns the home that serves the keys of `scope`, if this node knows one.
    pub fn home(&self, scope: Scope) -> Option<Address> {
        let site = match scope {
            Scope::Site => return self.home_of(self.site()),
            Scope::Global => self.server_of(self.site_of(KeyHome::Global)?),
        };
        let is_waiting = site == self.site() && !self.report.queues.unheard.is_empty();
        self.home_of(site).filter(|_| !is_waiting)
    }

    /// Returns for how long this node has been without a home. Before its first home, the time
    /// counts from its start.
    pub fn homeless_ms(&self, now: Millis) -> Millis {
        let since = self.home_seen_at.or(self.started_at);
        since.map_or(0, |it| now.saturating_sub(it))
    }

    /// False if a load balancer should avoid this node. The time of one election does not count,
    /// because the balancer would otherwise close all connections at each failover.
    pub fn has_home(&self, now: Millis) -> bool {
        self.home_seen_at.is_some()
            && self.homeless_ms(now) < self.timing.failover_ms()
            && self.old_peer().is_none()
    }

    /// Returns a linked node of this site that runs the previous release.
    pub fn old_peer(&self) -> Option<Address> {
        self.peers.old_node_of(self.site())
    }

    /// Returns the latest term of `site` that this node knows.
    pub fn term_of(&self, site: &Zone) -> Term {
        self.elections.get(site).map_or(0, Election::term)
    }

    /// False if this node knows that `peer` is not its site's home in `term` any more.
    pub fn may_be_home(&self, peer: Address, term: Term) -> bool {
        let report = self.peers.report_of(peer);
        report.is_none_or(|it| self.term_of(&it.member.site) <= term)
    }

    /// Returns the latest roster of this site that this node knows; `None` before the start.
    pub fn record(&self) -> Option<&RosterRecord> {
        self.election().map(Election::record)
    }

    /// True if this node is healthy, and a recent renewal lists it on the roster.
    pub fn is_fit(&self) -> bool {
        let is_listed = |it: &Election| it.hears_home() && it.record().lists(self.own());
        self.report.condition == Condition::Healthy && self.election().is_some_and(is_listed)
    }

    /// Returns the report of `node`, which may be this one.
    pub fn report_of(&self, node: Address) -> Option<&SiteReport> {
        let own = (node == self.peers.own).then_some(&self.report);
        own.or_else(|| self.peers.report_of(node))
    }

    /// Returns this process as a voter.
    pub fn own(&self) -> Voter {
        self.report.voter(self.peers.own)
    }

    /// Returns the name of this node's site.
    pub fn site(&self) -> &Zone {
        &self.report.member.site
    }

    fn election(&self) -> Option<&Election> {
        self.elections.get(self.site())
    }
}

#[cfg(test)]
mod tests {
    mod assigned_keys;
    mod choice;
    mod moves;
    mod node;
    mod places;
    mod returns;
}
