//! Detects failures from the status of this node's links and from its peers' reports
//! (protocol §11).
//!
//! A node *hears* a peer while messages from that peer arrive on their link. A member is up if this
//! node hears the member, or hears a peer that reports hearing the member. Reports contain only
//! direct observations, so stale gossip cannot keep a dead member marked as up. A member goes down
//! `suspicion_ms` after the last such evidence, or at once when it announces its shutdown.
//!
//! A change in a link's status takes effect immediately. Reports take effect at the next tick,
//! because a starting cluster sends many reports, and each evaluation reads all of them.

use std::sync::Arc;

use super::peer::PeerRecord;
use super::{Membership, MembershipEffect};
use crate::core::Millis;
use crate::core::collect::CollectTree;
use crate::core::id::writer::Member;
use crate::core::id::{Address, Zone};
use crate::core::membership::liveness::{Contact, LinkStatus, LivenessReport};
use crate::core::membership::upgrade::PROTOCOL;
use crate::core::sharding::routing::Topology;

impl Membership {
    /// Records the status of this node's link to `address`; `None` means that the link has stopped.
    /// The [topology](Membership::topology) may change even if there are no effects.
    pub fn set_link(
        &mut self,
        address: Address,
        status: Option<LinkStatus>,
        now: Millis,
    ) -> Vec<MembershipEffect> {
        if self.left || address == self.own_address {
            return Vec::new();
        }
        if let Some(version) = status.and_then(|it| it.version) {
            self.upgrade.record_link(address, version >= PROTOCOL);
        }
        let peer = self.peers.entry(address).or_default();
        let before = peer.contact();
        peer.set_link(status);
        if !peer.is_stranger() && peer.contact() != before {
            return self.reconcile(now);
        }
        if peer.is_stranger() && status.is_none() && !self.cluster.is_away(Member::new(address)) {
            self.peers.remove(&address);
        }
        Vec::new()
    }

    /// Returns the state of this node's link to `address`; `None` if that node is neither a member
    /// nor added by an operator.
    pub fn contact(&self, address: Address) -> Option<Contact> {
        self.peer(address).map(PeerRecord::contact)
    }

    /// Records the liveness report that the node at `address` has sent. The next tick evaluates it.
    /// Returns true if the report has changed what this node knows of the members' regions.
    pub fn set_report(&mut self, address: Address, report: Arc<LivenessReport>) -> bool {
        if self.left || address == self.own_address {
            return false;
        }
        let regions = report.regions.as_ref();
        let has_news = regions.is_some_and(|it| self.regions.learn(address, it));
        self.peers.entry(address).or_default().set_report(report);
        self.indirect_evidence_outdated = true;
        has_news
    }

    /// Returns this node's zone, or the zone that the peer at `address` has reported last.
    pub fn zone_of(&self, address: Address) -> Option<&Zone> {
        if address == self.own_address {
            return self.config.zone.as_ref();
        }
        self.peers.get(&address)?.zone.as_ref()
    }

    /// Returns the information that request routing needs.
    pub fn topology(&self) -> Topology {
        let view = self.view();
        let is_unreachable = |address: &Address| {
            let contact = self.contact(*address);
            contact.is_some_and(|contact| !contact.is_heard() && contact != Contact::Pending)
        };
        let round_trips = self.known_peers().filter_map(|(address, peer)| {
            let link = peer.link()?;
            let is_measured = link.contact.is_heard() || link.round_trip_ms > 0;
            is_measured.then_some((address, link.round_trip_ms))
        });
        let versions = self.known_peers();
        let versions = versions.filter_map(|(at, peer)| Some((at, peer.link()?.version?)));
        let members = || self.members_and_away();
        let sites = members().filter_map(|it| Some((it, self.region_of(it)??)));
        let without_port = members().filter(|it| self.region_of(*it) == Some(None));
        let zones = members().filter_map(|it| Some((it, self.zone_of(it)?.clone())));
        let away = self.cluster.away_members().map(Member::address);
        let away = away.filter(|it| !view.contains(it)).map(|it| (it, 0));
        let down = self.known_peers();
        let down = down.filter_map(|(at, peer)| Some((at, peer.unreached_since()?)));
        Topology {
            down_since: away.chain(down).collect_map(),
            own_address: self.own_address,
            map: self.cluster.active_map().clone(),
            unreachable: view.iter().copied().filter(is_unreachable).collect(),
            view,
            round_trips_ms: round_trips.collect_map(),
            versions: versions.collect_map(),
            zones: zones.collect_map(),
            sites: sites.collect_map(),
            without_port: without_port.collect(),
        }
    }

    /// For each peer to which this node has no working link, records what the other peers' liveness
    /// reports say about that peer.
    pub(super) fn evaluate_indirect_evidence(&mut self) {
        let valid = self.known_peers().filter_map(|(_, it)| it.valid_report());
        let reports: Vec<Arc<LivenessReport>> = valid.collect();
        for (address, peer) in &mut self.peers {
            if !peer.is_stranger() && !peer.contact().is_heard() {
                let member = Member::new(*address);
                let is_heard = reports.iter().any(|it| it.heard.contains(&member));
                let is_down = || reports.iter().any(|it| it.down.contains(&member));
                peer.set_indirect_evidence(is_heard, is_down);
            }
        }
    }

    /// Returns an `Announce` effect if this node's own liveness report has changed since the last
    /// call.
    pub(super) fn take_announcement(&mut self) -> Option<MembershipEffect> {
        let members = |is_listed: fn(&PeerRecord) -> bool| {
            let listed = self.known_peers().filter(|(_, peer)| is_listed(peer));
            listed.map(|(address, _)| Member::new(address)).collect()
        };
        let report = LivenessReport {
            zone: self.config.zone.clone(),
            regions: Some(self.region_report().into()),
            heard: members(|peer| peer.contact().is_heard()),
            down: members(PeerRecord::is_lost),
        };
        if self.announced.as_deref() == Some(&report) {
            return None;
        }
        let report = self.announced.insert(Arc::new(report));
        Some(MembershipEffect::Announce(report.clone()))
    }
}
