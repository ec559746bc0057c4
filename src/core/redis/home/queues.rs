//! The rules for the keys that one site serves for all sites: global keys, the prefixes of
//! `--redis-home`, and job queues (protocol §30). A site serves the queues of an unreachable site
//! only after an operator has allowed it. That permission is called a *take-over*.
//!
//! A take-over is a last-writer-wins register that the nodes of one site share in their reports.
//! Any of these nodes ends the take-over once that node has a link to the other site, or to a third
//! site with an earlier take-over.

use super::Homes;
use crate::core::Millis;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::{Address, Zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::roles::{KeyHome, KeyRoles};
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
    /// Records the settings that give keys to a site: the `roles`, and the site of the global keys.
    #[must_use]
    pub fn with_keys(mut self, roles: &KeyRoles, global_site: Option<Zone>) -> Self {
        let owned = |(site, prefix): (&Zone, &str)| (site.clone(), prefix.to_owned());
        // The word takes the form of a prefix that no key of the Redis port has.
        let word = roles.global.word.as_ref().map(|it| format!(":{it}:"));
        self.global_names = KeyPrefixes::new(roles.global.prefixes.iter().chain(word.as_deref()));
        let names = self.global_names.iter();
        let global = names.filter_map(|it| Some((global_site.as_ref()?, it)));
        self.report.queues.served = roles.assignments.pairs().chain(global).map(owned).collect();
        self.report.queues.roles = roles.assignments.queues().map(owned).collect();
        self.assignments = roles.assignments.clone();
        self.global_site = global_site;
        self
    }

    /// Returns a linked peer whose settings give some of `keys` to another site than `site`.
    pub(super) fn dissenter(&self, keys: KeyHome, site: &Zone) -> Option<Address> {
        let own = match keys {
            KeyHome::Assigned(index) => self.assignments.prefixes_at(index),
            KeyHome::Global | KeyHome::Site | KeyHome::Several => &self.global_names,
        };
        let contradicts = |(other, prefix): &(Zone, String)| other != site && own.overlaps(prefix);
        let mut peers = self.peers.linked();
        let dissenter = peers.find(|(_, it)| it.queues.served.iter().any(contradicts));
        dissenter.map(|it| it.0)
    }

    /// Returns the site that serves `keys`. Returns `None` for global keys if the cluster has
    /// several sites, and the settings name none.
    pub fn site_of(&self, keys: KeyHome) -> Option<&Zone> {
        match keys {
            KeyHome::Assigned(index) => Some(self.assignments.site(index)),
            KeyHome::Global if self.global_site.is_some() => self.global_site.as_ref(),
            KeyHome::Global if self.peers.outsiders().next().is_some() => None,
            KeyHome::Global | KeyHome::Site | KeyHome::Several => Some(self.site()),
        }
    }

    /// True if `keys` are the job queues of another site that is unreachable, and this node's site
    /// has not taken them over.
    pub fn is_out_of_reach(&self, keys: KeyHome, now: Millis) -> bool {
        let queue = self.assignments.queue_site(keys);
        queue.is_some_and(|site| self.lacks_queues_of(site, now))
    }

    fn lacks_queues_of(&self, site: &Zone, now: Millis) -> bool {
        let is_taken = self.taken_over().any(|it| it == site);
        site != self.site() && !self.peers.reaches(site, now) && !is_taken
    }

    /// Iterates over the sites whose job queues refuse pops. A site may appear more than once.
    pub fn queues_out_of_reach(&self, now: Millis) -> impl Iterator<Item = &Zone> {
        let sites = self.assignments.queues().map(|it| it.0);
        sites.filter(move |it| !self.awaits_sites() && self.lacks_queues_of(it, now))
    }

    /// True shortly after a start or a pause, while decisions wait for the other sites.
    pub(super) fn awaits_sites(&self) -> bool {
        self.started_at.is_none() || self.awaits_sites_since.is_some()
    }

    /// Records a report from the present connection to `peer`. The nodes of a site share their
    /// take-overs and their writes as a stand-in, which thus outlast the restart of one node.
    pub fn receive_report(&mut self, peer: Address, report: SiteReport) {
        if report.member.site == *self.site() {
            self.report.stand_ins.merge(&report.stand_ins);
            for (site, theirs) in &report.queues.takeovers {
                let own = self.report.queues.takeovers.entry(site.clone());
                let own = own.or_insert(*theirs);
                *own = (*own).max(*theirs);
            }
        } else {
            self.foreign_stand_ins.merge(&report.stand_ins);
        }
        self.peers.receive(peer, report);
    }

    /// Ends the take-over of each site that is reachable again, or whose queues a third site took
    /// over first. Also ends the wait for the other sites, once each site's home has told what it
    /// wrote as a stand-in, or after [`LAST_RESORT_MS`].
    pub(super) fn review_assigned_keys(&mut self, now: Millis) {
        let mut takeovers = std::mem::take(&mut self.report.queues.takeovers);
        for (site, own) in &mut takeovers {
            let other = self.first_other_takeover(site);
            let is_second = other.is_some_and(|it| it < (*own, self.site()));
            own.has_ended |= is_second || self.peers.has_link_to(site);
        }
        self.report.queues.takeovers = takeovers;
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
        if self.site() == site {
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

    /// Iterates over the sites whose job queues this node's site has taken over.
    pub fn taken_over(&self) -> impl Iterator<Item = &Zone> {
        let takeovers = self.report.queues.takeovers.iter();
        takeovers.filter(|it| !it.1.has_ended).map(|it| it.0)
    }

    /// True if every connected node of this site reports the same take-overs as this node.
    pub fn are_takeovers_shared(&self) -> bool {
        let mut peers = self.peers.linked().map(|it| it.1);
        let own = &self.report.queues.takeovers;
        peers.all(|it| it.member.site != *self.site() || it.queues.takeovers == *own)
    }

    /// Returns the earliest take-over of `lost` by another reachable site, and that site's name.
    fn first_other_takeover(&self, lost: &Zone) -> Option<(Takeover, &Zone)> {
        let reports = self.peers.linked().map(|it| it.1);
        reports
            .filter_map(|it| Some((*it.queues.takeovers.get(lost)?, &it.member.site)))
            .filter(|(takeover, site)| !takeover.has_ended && *site != self.site())
            .min()
    }
}
