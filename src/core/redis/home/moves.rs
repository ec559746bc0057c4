//! Keeps a site from deciding on keys that new settings have moved to it, while their former site
//! may still run the old settings (protocol §30, ADR 72).
//!
//! Linked nodes see such a disagreement in each other's reports, but a cut hides it. The home
//! therefore lists the *unreleased* prefixes in its report, and the site's other nodes repeat that
//! list. Each node also stores it with its assignments, so that it notices a move during its
//! restart.

use std::collections::BTreeSet;

use super::Homes;
use super::queues::prefixes_of;
use crate::core::Millis;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::Zone;
use crate::core::wire::relay::Takeovers;

/// The stored record of which site serves each queue and the global keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SiteNotes {
    /// The latest take-over of each other site.
    pub takeovers: Takeovers,
    /// Each prefix with its site, and with any former site that has not released it.
    pub assignments: BTreeSet<(Zone, String)>,
}

impl Homes {
    /// Adopts the notes of the node's last run, whose settings may have differed.
    pub fn restore(&mut self, notes: &SiteNotes) {
        self.report.queues.takeovers.clone_from(&notes.takeovers);
        self.begin_moves(&notes.assignments);
    }

    /// Returns the notes that the node must store.
    pub fn notes(&self) -> SiteNotes {
        SiteNotes {
            takeovers: self.report.queues.takeovers.clone(),
            assignments: self.assignments().cloned().collect(),
        }
    }

    /// True if `notes` are still those that the node must store.
    pub fn has_notes(&self, notes: &SiteNotes) -> bool {
        self.report.queues.takeovers == notes.takeovers
            && self
                .assignments()
                .collect::<BTreeSet<_>>()
                .into_iter()
                .eq(&notes.assignments)
    }

    fn assignments(&self) -> impl Iterator<Item = &(Zone, String)> {
        let queues = &self.report.queues;
        queues.served.iter().chain(&queues.unreleased)
    }

    /// Begins a wait for each prefix of this site that `former` settings have given to another,
    /// unless this site has taken that one over.
    pub(super) fn begin_moves<'f>(&mut self, former: impl IntoIterator<Item = &'f (Zone, String)>) {
        let own = self.own_prefixes();
        let has_moved = |(site, prefix): &&(Zone, String)| {
            self.server_of(site) != self.site() && own.overlaps(prefix)
        };
        let moved: Vec<_> = former.into_iter().filter(has_moved).cloned().collect();
        self.report.queues.unreleased.extend(moved);
    }

    /// Adopts the list of the home, or of the site's other nodes. The home also ends waits.
    pub(super) fn review_moves(&mut self) {
        let own = &self.report.queues;
        let home = self.home_of(self.site()).and_then(|it| self.report_of(it));
        let mut unreleased = match home.map(|it| &it.queues) {
            Some(home) if home.served == own.served => home.unreleased.clone(),
            _ if self.office.is_some() => own.unreleased.clone(),
            _ => (self.site_reports().flat_map(|it| it.unreleased.clone())).collect(),
        };
        if self.office.is_some() {
            unreleased.retain(|it| !self.is_released(it));
        }
        self.key_moves += u64::from(!unreleased.is_superset(&own.unreleased));
        self.report.queues.unreleased = unreleased;
    }

    /// Iterates over the unreachable sites that have not released some keys of this site.
    pub fn unreleasing_sites(&self, now: Millis) -> impl Iterator<Item = &Zone> {
        let sites = self.report.queues.unreleased.iter().map(|it| &it.0);
        sites.filter(move |it| !self.peers.reaches(it, now))
    }

    /// True if the former site has new settings, or is forgotten, or a third has taken it over.
    fn is_released(&self, moved: &(Zone, String)) -> bool {
        let former = &moved.0;
        let mut reports = self.peers.linked().map(|it| it.1);
        let is_claimed = reports.any(|it| it.queues.served.contains(moved))
            || self.peers.old_node_of(former).is_some();
        !is_claimed && self.has_heard(former) || !self.own_prefixes().overlaps(&moved.1)
    }

    fn own_prefixes(&self) -> KeyPrefixes {
        KeyPrefixes::new(prefixes_of(self.site(), &self.report.queues))
    }
}
