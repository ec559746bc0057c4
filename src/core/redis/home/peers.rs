//! Keeps the reports of the peers' Redis ports, and knows which members belong to which site.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::TICK_MS;
use crate::core::Millis;
use crate::core::id::{Address, Zone};
use crate::core::sharding::routing::Topology;
use crate::core::wire::PROTOCOL;
use crate::core::wire::relay::{Condition, SiteReport};

/// A peer still counts as within reach for this long after its connection ends. A connection that
/// was merely reset is replaced within this time.
const RECONNECT_MS: Millis = 250;

/// A peer, and its report.
type Reported<'a> = (Address, &'a SiteReport);

/// This node's record of one peer's Redis port, and of the connection to that peer.
#[derive(Debug, Clone, Default)]
struct SitePeer {
    /// The peer's latest report; `None` if none has arrived.
    report: Option<Arc<SiteReport>>,
    /// True if `report` arrived on the current connection.
    is_linked: bool,
    /// After the connection has ended, the peer counts as within reach until this time.
    expected_until: Millis,
    /// True if the current connection leads through a third node.
    is_detour: bool,
}

/// The other members of the cluster, as one node's Redis port knows them.
#[derive(Debug, Clone)]
pub struct SitePeers {
    pub(super) own: Address,
    site: Zone,
    /// `None` before the node's actors have started.
    pub(super) topology: Option<Arc<Topology>>,
    /// The other members, including those that are down or away.
    pub(super) members: BTreeSet<Address>,
    peers: BTreeMap<Address, SitePeer>,
}

/// Methods that process events.
impl SitePeers {
    pub(super) fn new(own: Address, site: Zone) -> Self {
        Self {
            own,
            site,
            topology: None,
            members: BTreeSet::new(),
            peers: BTreeMap::new(),
        }
    }

    pub(super) fn set_topology(&mut self, topology: Arc<Topology>) {
        let all = topology.view.iter().chain(topology.down_since.keys());
        self.members = all.copied().filter(|it| *it != self.own).collect();
        self.peers.retain(|address, it| {
            it.is_linked || it.report.is_none() || self.members.contains(address)
        });
        self.topology = Some(topology);
    }

    /// Records a new connection to `peer`, which may be a detour. The peer counts as linked only
    /// once its report has arrived on this connection.
    pub fn connect(&mut self, peer: Address, is_detour: bool, now: Millis) {
        self.disconnect(peer, now);
        self.peers.entry(peer).or_default().is_detour = is_detour;
    }

    /// Records the end of the connection to `peer`.
    pub fn disconnect(&mut self, peer: Address, now: Millis) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            if std::mem::take(&mut entry.is_linked) {
                entry.expected_until = now + RECONNECT_MS;
            }
            entry.is_detour = false;
            if entry.report.is_none() {
                self.peers.remove(&peer);
            }
        }
    }

    /// Keeps a peer that has just lost its link within reach, until a detour with this round trip
    /// can be open.
    pub fn await_detour(&mut self, peer: Address, round_trip_ms: Millis, now: Millis) {
        if let Some(entry) = self.peers.get_mut(&peer)
            && (entry.current_report(now)).is_some_and(|it| it.condition != Condition::Stopping)
        {
            entry.expected_until = now + RECONNECT_MS.max(round_trip_ms + TICK_MS);
        }
    }

    pub(super) fn receive(&mut self, peer: Address, report: SiteReport) {
        let entry = self.peers.entry(peer).or_default();
        entry.report = Some(report.into());
        entry.is_linked = true;
    }
}

/// Methods that read the reports.
impl SitePeers {
    /// Returns the report from the present connection to `peer`.
    pub fn report_of(&self, peer: Address) -> Option<&SiteReport> {
        let entry = self.peers.get(&peer).filter(|it| it.is_linked)?;
        entry.report.as_deref()
    }

    /// Iterates over the connected members, each with its report.
    pub fn linked(&self) -> impl Iterator<Item = Reported<'_>> {
        let members = self.members.iter();
        members.filter_map(|it| Some((*it, self.report_of(*it)?)))
    }

    /// Iterates over the other nodes of `site` that are connected, or were until a moment ago.
    pub fn nodes_of(&self, site: &Zone, now: Millis) -> impl Iterator<Item = Reported<'_>> {
        let current = move |it: &Address| Some((*it, self.peers.get(it)?.current_report(now)?));
        let peers = self.members.iter().filter_map(current);
        peers.filter(move |(_, report)| report.member.site == *site)
    }

    pub(super) fn reaches(&self, site: &Zone, now: Millis) -> bool {
        self.nodes_of(site, now).next().is_some()
    }

    /// Returns the connected peer that takes commands as the home of `site`, in the latest term.
    pub(super) fn home_of(&self, site: &Zone) -> Option<Address> {
        let nodes = self.linked().filter(|(_, it)| it.member.site == *site);
        let homes = nodes.filter_map(|(address, it)| Some((it.home_term?, address)));
        homes.max().map(|it| it.1)
    }

    /// Returns the peers whose last report has announced their stop.
    pub(super) fn stopping(&self) -> BTreeSet<Address> {
        let is_stopping = |it: &SitePeer| {
            (it.report.as_ref()).is_some_and(|it| it.condition == Condition::Stopping)
        };
        let stopping = self.peers.iter().filter(|(_, it)| is_stopping(it));
        stopping.map(|(address, _)| *address).collect()
    }

    /// True if `peer` is connected, and has not announced its stop.
    pub fn stays(&self, peer: Address) -> bool {
        (self.report_of(peer)).is_some_and(|it| it.condition != Condition::Stopping)
    }

    /// True if `peer` has no link to this node, and the cause is not a partition from the peer's
    /// whole `site`. That is the case if another node of `site` is reachable, or if the peer is no
    /// longer a member.
    pub fn is_gone(&self, peer: Address, site: &Zone) -> bool {
        let is_in_reach = self.site == *site || self.has_link_to(site);
        self.report_of(peer).is_none() && (is_in_reach || !self.members.contains(&peer))
    }

    /// Returns the peers that this node reaches only through a third node.
    pub fn detours(&self) -> impl Iterator<Item = Address> {
        let detours = self.peers.iter().filter(|(_, it)| it.is_detour);
        detours.map(|(peer, _)| *peer)
    }

    pub(super) fn has_link_to(&self, site: &Zone) -> bool {
        self.linked().any(|it| it.1.member.site == *site)
    }

    /// True if a node of another site is connected.
    pub fn hears_other_site(&self) -> bool {
        self.linked().any(|it| it.1.member.site != self.site)
    }
}

/// Methods that read the membership.
impl SitePeers {
    /// Returns the site of `node`, or `None` if the node has no Redis port. A node of unknown site
    /// counts as one of this node's own. This node could otherwise elect itself if it started
    /// before its network.
    fn site_of(&self, node: Address) -> Option<&Zone> {
        let topology = self.topology.as_ref()?;
        let unknown = (!topology.without_port.contains(&node)).then_some(&self.site);
        topology.sites.get(&node).or(unknown)
    }

    /// True if this node knows of each member to which site it belongs, or that it has none.
    pub(super) fn knows_all_sites(&self) -> bool {
        self.topology.as_ref().is_some_and(|topology| {
            let mut members = self.members.iter();
            members.all(|it| topology.sites.contains_key(it) || topology.without_port.contains(it))
        })
    }

    /// Returns all nodes of this node's site, including itself.
    pub fn site_nodes(&self) -> BTreeSet<Address> {
        let peers = self.members.iter().copied();
        let inside = peers.filter(|it| self.site_of(*it) == Some(&self.site));
        inside.chain([self.own]).collect()
    }

    /// Iterates over the members that belong to another site, each with that site.
    pub(super) fn outsiders(&self) -> impl Iterator<Item = (Address, &Zone)> {
        let members = self.members.iter();
        members
            .filter_map(|it| Some((*it, self.site_of(*it)?)))
            .filter(|(_, site)| **site != self.site)
    }

    /// Returns a linked member of another site whose release has no election. Such a site chooses
    /// its own home for the global keys.
    pub fn old_outsider(&self) -> Option<Address> {
        self.outsiders()
            .find_map(|(_, site)| self.old_node_of(site))
    }

    /// Returns a linked member of `site` whose release has no election.
    pub(super) fn old_node_of(&self, site: &Zone) -> Option<Address> {
        let links = self.topology.as_ref()?.versions.iter();
        let mut old = links.filter(|it| *it.1 < PROTOCOL).map(|it| *it.0);
        old.find(|it| self.members.contains(it) && self.site_of(*it) == Some(site))
    }
}

impl SitePeer {
    fn current_report(&self, now: Millis) -> Option<&SiteReport> {
        let is_current = self.is_linked || now < self.expected_until;
        self.report.as_deref().filter(|_| is_current)
    }
}
