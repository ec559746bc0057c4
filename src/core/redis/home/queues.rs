//! Routes the commands on keys that one site serves for all sites: global keys, the prefixes of
//! `--redis-home`, and job queues (protocol §30). A site serves the queues of an unreachable site
//! only after an operator has allowed it. That permission is called a *take-over*.
//!
//! A take-over is a last-writer-wins register that the nodes of one site share in their reports.
//! Any of these nodes ends the take-over once that node has a link to the other site, or to a third
//! site with an earlier take-over.

use super::{Homes, NextHop};
use crate::core::Millis;
use crate::core::id::{Address, Zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::roles::Assignments;
use crate::core::wire::relay::{SiteReport, Takeover};

/// The reason why this node's site may not take over the job queues of another site. Nothing was
/// changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TakeoverRefusal {
    /// The node has no Redis port, and so no site.
    #[error("this node has no Redis port")]
    NoSite,
    /// None of this node's databases is a queue of the named site.
    #[error("no database of this node has the role queue:{0}")]
    NoQueue(Zone),
    /// This node itself belongs to the named site.
    #[error("this node belongs to {0}; select a node of the site that is to stand in")]
    OwnSite(Zone),
    /// The named site is reachable, and may be handing out the jobs of its queues itself.
    #[error("{0} is within reach, and serves its queues itself")]
    WithinReach(Zone),
    /// The given third site has already taken over the queues.
    #[error("{0} has already taken over these queues; run their workers there")]
    TakenBy(Zone),
    /// The given connected peer would ignore the take-over, because that peer does not report the
    /// same queues.
    #[error("{0} has other queues in its --redis-db")]
    OtherRoles(Address),
}

impl Homes {
    /// Records the site that the settings name for the global keys, if they name one.
    #[must_use]
    pub fn with_global_site(mut self, site: Option<Zone>) -> Self {
        self.global_site = site;
        self
    }

    /// Returns the site that serves the global keys. Returns `None` if the cluster has several
    /// sites, and the settings name none.
    pub fn global_site(&self) -> Option<&Zone> {
        let only = || self.peers.outsiders().next().is_none().then(|| self.site());
        self.global_site.as_ref().or_else(only)
    }

    /// Returns where a command for keys that are assigned to `site` must run, once it has reached
    /// the home of this node's own site. A *decision* is a command that no two sites may run
    /// unaware of each other, such as a pop.
    pub fn hop_for_assigned(&self, site: &Zone, is_decision: bool, now: Millis) -> NextHop {
        if let Some(peer) = self.peers.old_node_of(site).filter(|_| is_decision) {
            NextHop::OldPeer(peer)
        } else if site != self.site() && self.peers.nodes_of(site, now).next().is_some() {
            // A site's last node serves until it exits, but not for long enough to answer from afar.
            let stays = |home: &Address| !self.peers.stopping().contains(home);
            (self.peers.home_of(site).filter(stays)).map_or(NextHop::Wait, NextHop::To)
        } else if is_decision && self.awaits_sites_since.is_some() {
            NextHop::Wait
        } else {
            NextHop::Here
        }
    }

    /// Ends take-overs, and the wait for the other sites after a start or a pause. That wait ends
    /// once each site's home has told what it wrote as a stand-in, or after [`LAST_RESORT_MS`].
    pub(super) fn review_assigned_keys(&mut self, now: Millis) {
        self.review_takeovers();
        let Some(since) = self.awaits_sites_since else {
            return;
        };
        // A connection from before a pause may be dead, and ends only a moment after the pause.
        let is_fresh = self.started_at == Some(since) || now >= since + self.timing.lag_ms;
        let has_heard_all = is_fresh
            && self.peers.knows_all_sites()
            && (self.peers.outsiders()).all(|(_, site)| self.peers.home_of(site).is_some());
        if has_heard_all || now >= since + LAST_RESORT_MS {
            self.awaits_sites_since = None;
        }
    }

    /// Records which of `assignments` are queues, for this node's report to its peers.
    #[must_use]
    pub fn with_queues(mut self, assignments: &Assignments) -> Self {
        let queues = assignments.queues();
        self.report.queues.roles = queues.map(|it| (it.0.clone(), it.1.to_owned())).collect();
        self
    }

    /// Lets this node's site serve the queues of `site`, until `site` is within reach again.
    ///
    /// # Errors
    /// [`TakeoverRefusal`] if two sites could then hand out the same job, or if the take-over would
    /// have no effect.
    pub fn take_over(&mut self, site: &Zone) -> Result<(), TakeoverRefusal> {
        let roles = &self.report.queues.roles;
        if roles.iter().all(|it| it.0 != *site) {
            return Err(TakeoverRefusal::NoQueue(site.clone()));
        }
        if self.report.member.site == *site {
            return Err(TakeoverRefusal::OwnSite(site.clone()));
        }
        if let Some((peer, _)) = self.peers.linked().find(|it| it.1.queues.roles != *roles) {
            return Err(TakeoverRefusal::OtherRoles(peer));
        }
        if self.peers.has_link_to(site) {
            return Err(TakeoverRefusal::WithinReach(site.clone()));
        }
        if let Some((_, third)) = self.first_other_takeover(site) {
            return Err(TakeoverRefusal::TakenBy(third.clone()));
        }
        let takeovers = &mut self.report.queues.takeovers;
        let earliest_ms = takeovers.get(site).map_or(0, |it| it.began_ms + 1);
        let takeover = Takeover {
            began_ms: earliest_ms.max(self.health.clock.ms()),
            has_ended: false,
        };
        takeovers.insert(site.clone(), takeover);
        Ok(())
    }

    /// Merges a peer's take-overs (permissions to serve another site's job queues) into this node's
    /// take-overs. Does nothing unless the peer is in the same site.
    pub(super) fn merge_takeovers(&mut self, peer: &SiteReport) {
        if peer.member.site != *self.site() {
            return;
        }
        for (site, theirs) in &peer.queues.takeovers {
            let own = self.report.queues.takeovers.entry(site.clone());
            own.and_modify(|it| *it = (*it).max(*theirs))
                .or_insert(*theirs);
        }
    }

    /// Stops serving the job queues of each site that is reachable again, or whose queues a third
    /// site took over first.
    fn review_takeovers(&mut self) {
        let ending = self.taken_over().filter(|site| {
            let own = (
                self.report.queues.takeovers[*site],
                &self.report.member.site,
            );
            self.peers.has_link_to(site)
                || self.first_other_takeover(site).is_some_and(|it| it < own)
        });
        for site in ending.cloned().collect::<Vec<_>>() {
            let takeover = self.report.queues.takeovers.entry(site);
            takeover.and_modify(|it| it.has_ended = true);
        }
    }

    /// Iterates over the other sites whose job queues this node's site currently has permission to
    /// serve.
    pub fn taken_over(&self) -> impl Iterator<Item = &Zone> {
        let takeovers = self.report.queues.takeovers.iter();
        takeovers.filter(|it| !it.1.has_ended).map(|it| it.0)
    }

    /// True if every connected node of this site reports the same take-overs (permissions to serve
    /// another site's job queues) as this node.
    pub fn are_takeovers_shared(&self) -> bool {
        let mut peers = self
            .peers
            .linked()
            .filter(|it| it.1.member.site == *self.site());
        peers.all(|it| it.1.queues.takeovers == self.report.queues.takeovers)
    }

    /// True if the job queues of `site` are unavailable: `site` is another site, none of that
    /// site's nodes is reachable, and this node's site has not taken the queues over.
    pub fn is_queue_out_of_reach(&self, site: &Zone, now: Millis) -> bool {
        self.report.member.site != *site
            && self.peers.nodes_of(site, now).next().is_none()
            && self.taken_over().all(|it| it != site)
    }

    /// Iterates over the sites whose job queues are [unavailable](NextHop::OutOfReach). A site may
    /// appear more than once.
    pub fn queues_out_of_reach(&self, now: Millis) -> impl Iterator<Item = &Zone> {
        let sites = self.report.queues.roles.iter().map(|it| &it.0);
        sites.filter(move |it| self.hop_without_queue(it, now) == Some(NextHop::OutOfReach))
    }

    /// Returns what happens to a command for a job queue of `site` if that queue is unavailable.
    /// Returns `None` if the queue is available. Shortly after a start or a pause, the command waits
    /// for links to come up.
    pub fn hop_without_queue(&self, site: &Zone, now: Millis) -> Option<NextHop> {
        let hop = if self.started_at.is_none() || self.awaits_sites_since.is_some() {
            NextHop::Wait
        } else {
            NextHop::OutOfReach
        };
        self.is_queue_out_of_reach(site, now).then_some(hop)
    }

    /// Finds another reachable site that has taken over the job queues of the site `lost`, and
    /// returns that take-over and the name of that site. If several sites have active take-overs,
    /// returns the earliest.
    fn first_other_takeover(&self, lost: &Zone) -> Option<(Takeover, &Zone)> {
        let others = self
            .peers
            .linked()
            .filter(|it| it.1.member.site != *self.site());
        others
            .filter_map(|(_, it)| Some((*it.queues.takeovers.get(lost)?, &it.member.site)))
            .filter(|it| !it.0.has_ended)
            .min()
    }
}
