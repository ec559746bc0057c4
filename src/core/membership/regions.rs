//! The Redis region of each member (protocol §5).
//!
//! A member's own report is the best source, and replaces what any other has said. A peer's word
//! about a third member only fills a gap, so that a new node learns the regions of members that are
//! down. The table `[regions]` counts for a member of which nothing has been reported.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::id::{Address, Zone};

/// The region of a node's Redis port; `None` if the node has no such port.
pub type PortRegion = Option<Zone>;

/// The regions that a node reports to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RegionReport {
    /// The sender's own region.
    pub own: PortRegion,
    /// The last reported regions of the members that the sender does not hear.
    pub unheard: BTreeMap<Address, PortRegion>,
}

impl RegionReport {
    /// Returns the report of a node in `region` that names no other member.
    pub fn of(region: Zone) -> Self {
        Self {
            own: Some(region),
            unheard: BTreeMap::new(),
        }
    }
}

/// The other nodes' regions, as far as this node knows them.
#[derive(Debug, Default)]
pub(super) struct KnownRegions {
    /// The regions in the table `[regions]`.
    pub(super) configured: BTreeMap<Address, Zone>,
    /// The regions that were reported to this run of the node, or to an earlier one.
    pub(super) reported: BTreeMap<Address, PortRegion>,
}

impl KnownRegions {
    /// Records the report of `sender`. Returns true if that has changed anything.
    pub(super) fn learn(&mut self, sender: Address, report: &RegionReport) -> bool {
        let known = self.reported.len();
        for (member, region) in &report.unheard {
            self.reported.entry(*member).or_insert(region.clone());
        }
        let before = self.reported.insert(sender, report.own.clone());
        before.as_ref() != Some(&report.own) || self.reported.len() != known
    }

    /// Returns the region of `member`, or `None` if nothing is known of it.
    pub(super) fn get(&self, member: Address) -> Option<PortRegion> {
        let configured = || self.configured.get(&member).cloned().map(Some);
        self.reported.get(&member).cloned().or_else(configured)
    }
}
