//! The notes that a node stores beside its checkpoint: the members' regions, and the state of the
//! upgrade check.

use std::collections::{BTreeMap, BTreeSet};

use super::{MemberNotes, Membership, MembershipEffect};
use crate::core::Millis;
use crate::core::collect::CollectTree;
use crate::core::id::writer::Member;
use crate::core::id::{Address, Zone};
use crate::core::membership::liveness::Contact;
use crate::core::membership::regions::{PortRegion, RegionReport};

impl Membership {
    /// Adds what the node knows at its start: the table `[regions]`, and the notes in its data
    /// directory. If release 0.7.0 wrote the checkpoint, all other members are old.
    #[must_use]
    pub fn with_notes(mut self, configured: BTreeMap<Address, Zone>, notes: MemberNotes) -> Self {
        let old = match self.previous_identity {
            Some((former, generation)) if generation > notes.generation => {
                let is_other = |it: &Address| ![self.own_address, former.address()].contains(it);
                self.members_and_away().filter(is_other).collect()
            }
            _ => notes.old,
        };
        self.upgrade.resume(notes.is_upgraded, old);
        self.regions.configured = configured;
        self.regions.reported = notes.regions;
        self
    }

    /// Adopts a changed table `[regions]`. The table makes no node a member.
    pub fn configure_regions(&mut self, configured: BTreeMap<Address, Zone>) {
        self.regions.configured = configured;
    }

    /// Drops the notes on nodes that the operator has forgotten, and runs the upgrade check.
    pub fn review_notes(&mut self, now: Millis) -> Vec<MembershipEffect> {
        let was_upgraded = self.is_upgraded();
        let members: BTreeSet<Address> = self.members_and_away().collect();
        // A node with a link may be about to join, and its link would not repeat what it has shown.
        let is_known = |it: Address| members.contains(&it) || self.peers.contains_key(&it);
        self.regions.reported.retain(|it, _| is_known(*it));
        self.upgrade.retain(is_known);
        // Only a heartbeat counts as an answer, because it names the members that its sender knows.
        let have_all_answered =
            (self.known_peers()).all(|(_, peer)| peer.heartbeat_generation().is_some());
        self.upgrade
            .evaluate(|it| members.contains(&it), have_all_answered, now);
        let notes = MemberNotes {
            generation: self.generation,
            regions: self.regions.reported.clone(),
            old: self.upgrade.old().clone(),
            is_upgraded: self.upgrade.has_passed(),
        };
        let mut effects = Vec::new();
        if notes != self.stored_notes {
            self.stored_notes.clone_from(&notes);
            effects.push(MembershipEffect::StoreNotes(notes));
        }
        if self.is_upgraded() != was_upgraded {
            effects.extend(self.reconcile(now));
        }
        effects
    }

    /// True once the upgrade check has passed.
    pub fn is_upgraded(&self) -> bool {
        self.upgrade.has_passed()
    }

    /// Returns the members, including those that were forgotten automatically.
    pub(super) fn members_and_away(&self) -> impl Iterator<Item = Address> {
        let all = self.cluster.members().chain(self.cluster.away_members());
        all.map(Member::address)
    }

    /// Returns the region of the node at `address`, or `None` if nothing is known of it.
    pub(super) fn region_of(&self, address: Address) -> Option<PortRegion> {
        if address == self.own_address {
            return Some(self.config.site.clone());
        }
        self.regions.get(address)
    }

    pub(super) fn region_report(&self) -> RegionReport {
        let is_heard = |it| self.contact(it).is_some_and(Contact::is_heard);
        let unheard = self
            .members_and_away()
            .filter(|it| *it != self.own_address && !is_heard(*it))
            .filter_map(|it| Some((it, self.regions.reported.get(&it)?.clone())));
        RegionReport {
            own: self.config.site.clone(),
            unheard: unheard.collect_map(),
        }
    }
}
