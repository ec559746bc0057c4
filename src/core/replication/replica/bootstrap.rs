//! Decides when a replica stops looking for a peer to copy its slots from (protocol §11).
//!
//! Slots that start empty beside a peer with data would answer 404 for existing keys. The replica
//! therefore gives up only when every member has either reported that it lacks the slots, or is
//! known to be out of reach.

use std::collections::BTreeSet;

use super::Replica;
use super::repair::bootstrapped_slots;
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::Contact;

impl Replica {
    /// Lets the missing slots start empty if no member can supply them. Call it only while no
    /// repair request is in flight.
    pub(super) fn give_up_bootstrap(&mut self, now: Millis) {
        self.bootstrap_blockers.clear();
        if self.is_acknowledged && self.range_states.iter().all(|it| it.bootstrapped) {
            return;
        }
        let missing = self.unbootstrapped_slots();
        let is_alone = self.reachable(now).next().is_none();
        let has_source =
            (self.reachable(now)).any(|it| bootstrapped_slots(it).intersects(&missing));
        // A node that has moved to a new address with all its data only needs an acknowledgement,
        // which any reachable peer will give.
        if has_source || missing.is_empty() && !is_alone {
            return;
        }
        let is_mismatch = |peer: &Member| self.link(*peer).contact.is_mismatch();
        self.bootstrap_blockers = self.other_members().filter(is_mismatch).collect();
        let has_waited = now - self.bootstrap_started_at >= self.config.bootstrap_ms;
        let may_report = self.other_members().any(|peer| self.may_report(peer, now));
        if has_waited && !may_report && self.bootstrap_blockers.is_empty() {
            self.range_states.mark_bootstrapped(&missing);
            self.is_acknowledged = true;
        }
    }

    /// True if `peer` has sent no recent heartbeat, but its link suggests that one will come.
    fn may_report(&self, peer: Member, now: Millis) -> bool {
        let is_expected = match self.link(peer).contact {
            Contact::Pending => now - self.bootstrap_started_at < self.config.pending_max_ms,
            Contact::Settling | Contact::Steady => true,
            Contact::Absent | Contact::Incompatible | Contact::OtherSecret | Contact::Left => false,
        };
        is_expected && self.reachable_peer(peer, now).is_none()
    }

    /// Returns the members that keep this replica from starting. They may have its data, but share
    /// no protocol version or no secret with it, and no other peer can supply the data.
    pub fn bootstrap_blockers(&self) -> &BTreeSet<Member> {
        &self.bootstrap_blockers
    }
}
