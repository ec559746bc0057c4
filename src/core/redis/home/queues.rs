//! The rules for the keys that one site serves for all sites: global keys, the prefixes of
//! `--redis-home`, and job queues (protocol §30). A site runs decisions on the keys of an
//! unreachable site only after an operator has allowed it. That permission is called a *take-over*.
//!
//! A take-over is a last-writer-wins register that the nodes of one site share in their reports,
//! and store. Any of these nodes ends the take-over once that node has a link to the other site's
//! home, or to a third site with an earlier take-over.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Homes;
use crate::core::Millis;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::{Address, Zone};
use crate::core::roles::{KeyHome, KeyRoles, RegionSettings};
use crate::core::wire::relay::{QueueReport, SiteReport, Takeover};

/// The reason why this node's site may not take over the keys of another site. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TakeoverRefusal {
    /// The node has no Redis port, and so no site.
    #[error("this node has no Redis port")]
    NoSite,
    /// This node's settings give no key to the named site.
    #[error("no database of this node has the role queue:{0}, and no other setting gives it keys")]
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
    /// The given connected peer gives other keys to the named site.
    #[error("{0} gives that site other keys, by --redis-db, --redis-home or --redis-global-site")]
    OtherRoles(Address),
}

impl Homes {
    /// Records the settings that give keys to a site: the `roles`, and the site of the global keys.
    #[must_use]
    pub fn with_keys(mut self, roles: &KeyRoles, global_site: Option<Zone>) -> Self {
        self.set_keys(roles.clone(), global_site);
        self
    }

    /// Adopts the settings of a start or of a changed file. If they move keys to this site, it
    /// decides on them only once the former site, which may still run the old settings, has let go.
    pub fn configure(&mut self, settings: &RegionSettings) {
        let before = std::mem::take(&mut self.report.queues.served);
        let roles = KeyRoles {
            assignments: (self.roles.assignments).succeeded_by(&settings.roles.assignments),
            ..settings.roles.clone()
        };
        self.set_keys(roles, settings.global_site.clone());
        self.listed_sites = BTreeSet::from_iter(settings.members.values()).len();
        self.begin_moves(&*before);
    }

    fn prefixes_for(&self, keys: KeyHome) -> &KeyPrefixes {
        match keys {
            KeyHome::Assigned(index) => self.roles.assignments.prefixes_at(index),
            KeyHome::Global | KeyHome::Site | KeyHome::Several => &self.global_names,
        }
    }

    fn set_keys(&mut self, roles: KeyRoles, global_site: Option<Zone>) {
        let owned = |(site, prefix): (&Zone, &str)| (site.clone(), prefix.to_owned());
        // The word takes the form of a prefix that no key of the Redis port has.
        let word = roles.global.word.as_ref().map(|it| format!(":{it}:"));
        self.global_names = KeyPrefixes::new(roles.global.prefixes.iter().chain(word.as_deref()));
        let names = self.global_names.iter();
        let global = names.filter_map(|it| Some((global_site.as_ref()?, it)));
        self.report.queues.served = roles.assignments.pairs().chain(global).map(owned).collect();
        self.roles = Arc::new(roles);
        self.global_site = global_site;
    }

    /// Returns a linked peer whose settings give some of `keys` to another site than `site`.
    pub(super) fn dissenter(&self, keys: KeyHome, site: &Zone) -> Option<Address> {
        let own = self.prefixes_for(keys);
        let contradicts = |(other, prefix): &(Zone, String)| other != site && own.overlaps(prefix);
        let mut peers = self.peers.linked();
        let dissenter = peers.find(|(_, it)| it.queues.served.iter().any(contradicts));
        dissenter.map(|it| it.0)
    }

    /// Returns the site that serves `keys`. Returns `None` for global keys if the cluster has
    /// several sites, and the settings name none.
    pub fn site_of(&self, keys: KeyHome) -> Option<&Zone> {
        match keys {
            KeyHome::Assigned(index) => Some(self.roles.assignments.site(index)),
            KeyHome::Global if self.global_site.is_some() => self.global_site.as_ref(),
            KeyHome::Global if self.peers.outsiders().next().is_some() => None,
            KeyHome::Global | KeyHome::Site | KeyHome::Several => Some(self.site()),
        }
    }

    /// Returns the site that serves the keys of `site` at present: the one that has taken it over,
    /// or else `site` itself.
    pub(super) fn server_of<'h>(&'h self, site: &'h Zone) -> &'h Zone {
        if site == self.site() || self.taken_over().any(|it| it == site) {
            self.site()
        } else if self.peers.has_link_to(site) {
            site
        } else {
            self.first_other_takeover(site).map_or(site, |it| it.1)
        }
    }

    /// True if no decision may run on `keys`, because an unreachable site serves them, or may have
    /// taken them over.
    pub fn is_out_of_reach(&self, keys: KeyHome, now: Millis) -> bool {
        let is_unreachable = |site| !self.peers.reaches(site, now);
        let site = self.site_of(keys).filter(|_| keys != KeyHome::Site);
        match site.map(|it| self.server_of(it)) {
            Some(site) if site == self.site() => {
                let prefixes = self.prefixes_for(keys);
                let queues = &self.report.queues;
                queues.unheard.iter().any(is_unreachable)
                    || queues.unreleased.iter().any(|it| prefixes.overlaps(&it.1))
            }
            Some(site) => is_unreachable(site),
            None => false,
        }
    }

    /// Iterates over the other sites whose keys refuse decisions. A site may appear more than once.
    pub fn sites_out_of_reach(&self, now: Millis) -> impl Iterator<Item = &Zone> {
        let sites = self
            .report
            .queues
            .served
            .iter()
            .map(|it| self.server_of(&it.0));
        let lost = sites.filter(move |it| *it != self.site() && !self.peers.reaches(it, now));
        lost.filter(|_| !self.awaits_sites())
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

    /// Ends the take-over of each site that is back, that has no keys any more, or that a third
    /// site took over first.
    pub(super) fn review_takeovers(&mut self) {
        let mut takeovers = std::mem::take(&mut self.report.queues.takeovers);
        for (site, own) in &mut takeovers {
            let other = self.first_other_takeover(site);
            own.has_ended |= other.is_some_and(|it| it < (*own, self.site()))
                || (self.peers.home_of(site).or(self.peers.old_node_of(site))).is_some()
                || prefixes_of(site, &self.report.queues).is_empty();
        }
        self.report.queues.takeovers = takeovers;
    }

    /// Lets this node's site serve the keys of `site`, until `site` is back.
    ///
    /// # Errors
    /// [`TakeoverRefusal`] if two sites could then hand out the same job, or if the take-over would
    /// have no effect.
    pub fn take_over(&mut self, site: &Zone) -> Result<(), TakeoverRefusal> {
        let prefixes = prefixes_of(site, &self.report.queues);
        if prefixes.is_empty() {
            return Err(TakeoverRefusal::NoQueue(site.clone()));
        }
        if self.site() == site {
            return Err(TakeoverRefusal::OwnSite(site.clone()));
        }
        let disagrees = |it: &SiteReport| prefixes_of(site, &it.queues) != prefixes;
        if let Some((peer, _)) = self.peers.linked().find(|it| disagrees(it.1)) {
            return Err(TakeoverRefusal::OtherRoles(peer));
        }
        if self.peers.has_link_to(site) || self.peers.old_node_of(site).is_some() {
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

    /// Iterates over the sites that this node's site has taken over.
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

/// Returns the prefixes that a node's settings give to `site`.
pub(super) fn prefixes_of<'r>(site: &Zone, report: &'r QueueReport) -> BTreeSet<&'r str> {
    let served = report.served.iter().filter(|it| it.0 == *site);
    served.map(|it| it.1.as_str()).collect()
}
