//! Keeps a site that has been away from repeating the decisions of a site that has taken it over
//! (protocol §30).
//!
//! A site is *heard* once its home reports that it does not stand in. That report also names the
//! writes that it has made as a stand-in, on which the next decision depends.
//!
//! After its start or a pause, a node waits up to [`LAST_RESORT_MS`] to hear all other sites. After
//! an outage of a whole site with data, the wait has no limit. The home then lists the *unheard*
//! sites in its report, and the other nodes repeat that list, so that a later home inherits it.

use std::collections::BTreeSet;

use super::Homes;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::Zone;
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::wire::relay::{QueueReport, Resumption};

/// The reason why a node cannot end its site's wait for other sites. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResumptionRefusal {
    /// The node has no Redis port.
    #[error("this node has no Redis port")]
    NoPort,
    /// The node knows no home, which would have to carry the order out.
    #[error("this node has no home; see causet status")]
    NoHome,
}

/// Methods that process events.
impl Homes {
    /// Begins the wait for all other sites. A site without data has no decision to repeat.
    pub(super) fn begin_return(&mut self) {
        // With shards, a node without a report may have the site's only data.
        let is_sharded = (self.peers.topology.as_ref()).is_some_and(|it| it.map.is_sharded());
        let has_data = |node| {
            self.report_of(node)
                .map_or(is_sharded, |it| it.queues.has_data)
        };
        if self.peers.site_nodes().into_iter().any(has_data) {
            let sites = self.peers.outsiders().map(|it| it.1.clone());
            self.report.queues.unheard.extend(sites);
        }
    }

    /// Orders the home to stop waiting for the sites that it does not hear, and for their writes.
    /// Returns the sites that were unheard.
    ///
    /// # Errors
    /// [`ResumptionRefusal::NoHome`] if this node knows no home.
    pub fn resume(&mut self) -> Result<BTreeSet<Zone>, ResumptionRefusal> {
        let home = self.home_of(self.site()).and_then(|it| self.report_of(it));
        let term = home.and_then(|it| it.home_term);
        self.report.queues.resumption = Some(Resumption {
            term: term.ok_or(ResumptionRefusal::NoHome)?,
            ordered_ms: self.health.clock.ms(),
        });
        Ok(self.report.queues.unheard.clone())
    }

    /// Updates both waits after an event.
    pub(super) fn review_return(&mut self, now: Millis) {
        let mut unheard: BTreeSet<_> = match self.home_of(self.site()) {
            Some(home) => (self.report_of(home)).map_or_default(|it| it.queues.unheard.clone()),
            None => (self.site_reports().flat_map(|it| it.unheard.clone())).collect(),
        };
        if self.office.is_some() {
            unheard.retain(|it| !self.has_heard(it));
        }
        self.report.queues.unheard = unheard;
        self.obey_resumption();
        let Some(since) = self.awaits_sites_since else {
            return;
        };
        // A connection from before a pause may be dead, and ends only a moment after the pause.
        let is_fresh = self.started_at == Some(since) || now >= since + self.timing.lag_ms;
        let has_heard_all = is_fresh
            && self.peers.knows_all_sites()
            && self.peers.outsiders().all(|(_, site)| self.has_heard(site));
        if has_heard_all || now >= since + LAST_RESORT_MS {
            self.awaits_sites_since = None;
        }
    }

    fn obey_resumption(&mut self) {
        let orders = self.site_reports().filter_map(|it| it.resumption);
        let latest = orders.filter(|it| Some(it.term) == self.own_term()).max();
        if latest > self.resumed_by {
            self.resumed_by = latest;
            self.awaits_sites_since = None;
            self.report.queues.unheard.clear();
            let mut reachable = Clock::default();
            let reports = self.peers.linked().map(|it| it.1);
            for report in reports.filter(|it| it.member.site != *self.site()) {
                reachable.merge(&report.stand_ins);
            }
            self.foreign_stand_ins = reachable;
        }
    }
}

/// Methods that only read the state.
impl Homes {
    /// True shortly after a start or a pause, while decisions wait for the other sites.
    pub(super) fn awaits_sites(&self) -> bool {
        self.started_at.is_none() || self.awaits_sites_since.is_some()
    }

    /// True if another site may still run decisions on the keys of `site`.
    pub(super) fn may_have_rival(&self, site: &Zone) -> bool {
        let mut reports = self.peers.linked().map(|it| it.1);
        self.awaits_sites()
            || !self.report.queues.unheard.is_empty()
            || reports
                .any(|it| it.member.site != *self.site() && it.queues.standing_in.contains(site))
    }

    /// True if this site serves some keys for all, and its home waits to hear another site.
    pub fn is_waiting(&self) -> bool {
        let queues = &self.report.queues;
        self.home_of(self.site()).is_some()
            && !queues.unheard.is_empty()
            && (queues.served.iter()).any(|it| self.server_of(&it.0) == self.site())
    }

    /// True if this site need not wait for `site` any longer. A site of the previous release sends
    /// no report, so only its writes count.
    pub(super) fn has_heard(&self, site: &Zone) -> bool {
        let home = self.peers.home_of(site).and_then(|it| self.report_of(it));
        home.is_some_and(|it| !it.queues.standing_in.contains(self.site()))
            || self.peers.old_node_of(site).is_some() && self.health.has_caught_up
            || self.server_of(site) != site
            || self.peers.outsiders().all(|it| it.1 != site)
    }

    /// Iterates over the reports of this node, and of the linked nodes of its site.
    pub(super) fn site_reports(&self) -> impl Iterator<Item = &QueueReport> {
        let reports = self.peers.linked().map(|it| it.1).chain([&self.report]);
        let inside = reports.filter(|it| it.member.site == *self.site());
        inside.map(|it| &it.queues)
    }
}
