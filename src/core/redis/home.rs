//! Says at which node each Redis command runs (protocol §27).
//!
//! Only a site's *home* runs its commands. The [election](super::election) chooses that node, which
//! then tells its peers by its report that it takes commands. Reports also cross *detours*, the
//! connections through a third node, so a node finds a home whose renewals it does not get.
//!
//! A site's home also runs the commands for the keys that are assigned to its site, such as queues
//! and global keys. It *stands in* for an unreachable site by serving that site's keys too.
//!
//! Start with [`Homes::next_hop`]. The module `office` has the duties of a home, `peers` keeps the
//! reports, `health` and `pauses` watch the node itself, `detour_search` opens detours, and `queues`
//! has the rules for assigned keys.

mod detour_search;
mod health;
mod office;
mod pauses;
mod peers;
mod queues;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::detour_search::{CARRIER_AGE_MS, DetourAttempt, DetourPeer, DetourSearch};
use self::health::HealthTracker;
use self::office::Office;
pub use self::office::PromotionRefusal;
pub use self::pauses::Pauses;
pub use self::peers::SitePeers;
pub use self::queues::TakeoverRefusal;
use super::election::{Election, Outgoing, Surroundings, Timing};
use crate::core::Millis;
pub use crate::core::id::Scope;
use crate::core::id::writer::Generation;
use crate::core::id::{Address, Zone};
use crate::core::replica::ReplicaHealth;
use crate::core::sharding::routing::Topology;
use crate::core::wire::election::{ElectionMessage, RosterRecord, Term, Voter};
use crate::core::wire::relay::{Condition, QueueReport, SiteMember, SiteReport};

/// The interval of [`Homes::tick`], and so of a home's renewals.
pub const TICK_MS: Millis = 100;

/// Where a Redis command must run, or why it cannot run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextHop {
    /// The command runs here, because this node is the home.
    Here,
    /// The command goes to this peer.
    To(Address),
    /// No home is ready. The command waits.
    Wait,
    /// The command concerns a job queue of an unreachable site, so no node may run it.
    OutOfReach,
    /// This node runs the previous release, and may act as a home for the command's keys.
    OldPeer(Address),
}

/// One node's knowledge of the homes of all sites.
#[derive(Debug, Clone)]
pub struct Homes {
    report: SiteReport,
    timing: Timing,
    /// The other members, and their reports.
    pub peers: SitePeers,
    /// The pauses of this process.
    pub pauses: Pauses,
    health: ReplicaHealth,
    disk: HealthTracker,
    /// The election of each site of which this node has heard. It is empty before the start.
    elections: BTreeMap<Zone, Election>,
    /// The time of the first [observation](Self::observe).
    started_at: Option<Millis>,
    /// This node's state as the home; `None` while it is not the home.
    office: Option<Office>,
    /// The last time at which this node had a home.
    home_seen_at: Option<Millis>,
    /// The time of the start or the pause since which this node has not heard the other sites.
    awaits_sites_since: Option<Millis>,
    /// The site that the settings name for the global keys.
    global_site: Option<Zone>,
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
            report: SiteReport {
                member,
                run: Generation::UNKNOWN,
                condition: Condition::Starting,
                home_term: None,
                steady: BTreeSet::new(),
                has_long_span: false,
                queues: QueueReport::default(),
            },
            timing: Timing::new(link_break_ms),
            pauses: Pauses::new(link_break_ms),
            health: ReplicaHealth::default(),
            disk: HealthTracker::default(),
            elections: BTreeMap::new(),
            started_at: None,
            office: None,
            home_seen_at: None,
            awaits_sites_since: None,
            global_site: None,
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
            let election = Election::new(self.own(), self.timing, now);
            self.elections.insert(self.site().clone(), election);
        }
        if self.report.condition != Condition::Stopping {
            self.report.condition = self.disk.observe(&health, now);
        }
        self.report.steady = &health.steady & &self.peers.site_nodes();
        self.report.has_long_span = health.is_in_long_span || health.is_cooling;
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
        self.review_assigned_keys(now);
        if matches!(self.next_hop(now), NextHop::Here | NextHop::To(_)) {
            self.home_seen_at = Some(now);
        }
        std::mem::take(&mut self.outbox)
    }

    /// Lets time pass in all elections. Call it every [`TICK_MS`].
    pub fn tick(&mut self, now: Millis, random: u64) {
        if self.started_at.is_none() {
            return;
        }
        self.pauses.tick(now);
        let sites: Vec<Zone> = self.elections.keys().cloned().collect();
        for site in sites {
            self.elect(&site, |election, facts| election.tick(facts, now, random));
        }
    }

    /// Processes a message from `peer` about the home of `site`.
    pub fn receive_election(
        &mut self,
        site: &Zone,
        peer: Voter,
        message: ElectionMessage,
        now: Millis,
    ) {
        if self.peers.is_member(peer.address) {
            self.elect(site, |election, facts| {
                election.receive(peer, message, facts, now)
            });
        }
    }

    /// Records a report from the present connection to `peer`.
    pub fn receive_report(&mut self, peer: Address, report: SiteReport) {
        self.merge_takeovers(&report);
        self.peers.receive(peer, report);
    }

    /// Marks the node as stopping. It then leaves the roster, and hands over if it is the home.
    pub fn stop(&mut self) {
        self.report.condition = Condition::Stopping;
    }

    /// Passes an event to the election of `site`, and queues the resulting messages.
    fn elect(
        &mut self,
        site: &Zone,
        event: impl FnOnce(&mut Election, &Surroundings) -> Vec<Outgoing>,
    ) {
        let Some(started_at) = self.started_at else {
            return;
        };
        let facts = self.surroundings(site);
        let witness = Election::new(self.own(), self.timing, started_at);
        let election = self.elections.entry(site.clone()).or_insert(witness);
        let messages = event(election, &facts).into_iter();
        self.outbox.extend(messages.map(|it| (site.clone(), it)));
    }

    fn surroundings(&self, site: &Zone) -> Surroundings {
        if site != self.site() {
            return Surroundings {
                hears_old_home: self.peers.old_node_of(site).is_some(),
                ..Surroundings::default()
            };
        }
        let advice = self.office.as_ref().map(|it| &it.advice);
        Surroundings {
            nodes: self.peers.site_nodes(),
            cluster_size: self.peers.cluster_size(),
            may_stand: self.health.is_serving && self.report.condition != Condition::Stopping,
            hears_old_home: self.peers.old_node_of(site).is_some(),
            clock: self.health.clock,
            leaving: &self.peers.stopping() | &advice.map_or_default(|it| it.lagging.clone()),
            joining: advice.map_or_default(|it| it.joining.clone()),
        }
    }
}

/// Methods that only read the state.
impl Homes {
    /// Returns where a command of this site must run.
    pub fn next_hop(&self, now: Millis) -> NextHop {
        match &self.office {
            _ if self.pauses.is_outdated(now) => NextHop::Wait,
            Some(office) if self.report.home_term.is_some() && now < office.lease_until => {
                NextHop::Here
            }
            Some(_) => NextHop::Wait,
            None => match self.old_peer() {
                Some(peer) => NextHop::OldPeer(peer),
                None => (self.peers.home_of(self.site())).map_or(NextHop::Wait, NextHop::To),
            },
        }
    }

    /// Returns the node that takes the commands of `site`, if this node knows one.
    pub fn home_of(&self, site: &Zone) -> Option<Address> {
        if site == self.site() && self.office.is_some() {
            self.report.home_term.map(|_| self.own().address)
        } else {
            self.peers.home_of(site)
        }
    }

    /// Returns the home that serves the keys of `scope`, if this node knows one.
    pub fn home(&self, scope: Scope) -> Option<Address> {
        match scope {
            Scope::Site => self.home_of(self.site()),
            // This site stands in while the other is out of reach.
            Scope::Global => match self.global_site()? {
                site if self.peers.has_link_to(site) => self.home_of(site),
                _ => self.home_of(self.site()),
            },
        }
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
        let election_ms = self.timing.promise_ms + self.timing.resign_ms;
        self.home_seen_at.is_some()
            && self.homeless_ms(now) < election_ms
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

    /// True if the latest roster that this node knows lists it.
    pub fn is_on_roster(&self) -> bool {
        self.record().is_some_and(|it| it.lists(self.own()))
    }

    /// True if this node is healthy, and a recent renewal lists it on the roster.
    pub fn is_fit(&self, now: Millis) -> bool {
        self.report.condition == Condition::Healthy
            && self.is_on_roster()
            && self.election().is_some_and(|it| it.hears_home(now))
    }

    /// Returns this process as a voter.
    pub fn own(&self) -> Voter {
        Voter {
            address: self.peers.own_address(),
            run: self.report.run,
        }
    }

    /// Returns the name of this node's site.
    pub fn site(&self) -> &Zone {
        &self.report.member.site
    }

    /// Returns the report that this node sends to its peers.
    pub fn report(&self) -> &SiteReport {
        &self.report
    }

    /// Returns the state of the replica, as of the last call of [`Homes::observe`].
    pub fn health(&self) -> &ReplicaHealth {
        &self.health
    }

    /// Returns the times of the elections.
    pub fn timing(&self) -> Timing {
        self.timing
    }

    fn election(&self) -> Option<&Election> {
        self.elections.get(self.site())
    }
}

#[cfg(test)]
mod tests {
    mod assigned_keys;
    mod choice;
    mod node;
}
