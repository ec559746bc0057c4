//! Decides when a node asks for a *detour* to a peer, a connection through a third node, and
//! through which third node (protocol §27).
//!
//! A failed attempt costs only two small frames, and a successful attempt proves that the peer is
//! running. The node therefore tries at once, without first finding out which third nodes can reach
//! the peer.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::wire::relay::DetourId;

/// A link must be this old before it carries a detour. The links of a starting or returning node
/// come up one after another, so its peers would otherwise open needless detours.
pub const CARRIER_AGE_MS: Millis = 2_000;

/// An attempt times out after this time plus two round trips through the third node.
const ANSWER_MS: Millis = 1_000;

/// The delay between the answer to one attempt and the next attempt.
const RETRY_MS: Millis = 100;

/// A peer that can be the third node of a detour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Carrier {
    /// The round trip of a detour through this peer, assuming that the target is near this node.
    pub round_trip_ms: Millis,
    /// The peer.
    pub address: Address,
}

/// The state of this node's attempts to reach one peer.
#[derive(Debug, Default)]
struct TargetSearch {
    attempts: usize,
    /// The attempt that awaits its answer.
    pending: Option<DetourId>,
    next_at: Millis,
}

/// Schedules one node's attempts to open detours to the peers that it cannot reach directly.
#[derive(Debug, Default)]
pub struct DetourSearch {
    latest_number: u64,
    targets: BTreeMap<Address, TargetSearch>,
}

impl DetourSearch {
    /// Returns the attempts that `opener` must make now, each with true if it is the first for its
    /// target. `targets` are the members that are up but have no connection to this node. Attempts
    /// for one target try the `carriers` in turn, the nearest first.
    pub fn advance(
        &mut self,
        opener: Address,
        targets: &[Address],
        mut carriers: Vec<Carrier>,
        now: Millis,
    ) -> Vec<(DetourId, Carrier, bool)> {
        self.targets.retain(|it, _| targets.contains(it));
        carriers.sort_unstable();
        let mut due = Vec::new();
        for &target in targets.iter().filter(|_| !carriers.is_empty()) {
            let search = self.targets.entry(target).or_default();
            if now < search.next_at {
                continue;
            }
            self.latest_number += 1;
            let id = DetourId {
                opener,
                target,
                number: self.latest_number,
            };
            let via = carriers[search.attempts % carriers.len()];
            due.push((id, via, search.attempts == 0));
            search.attempts += 1;
            search.pending = Some(id);
            search.next_at = now + ANSWER_MS + 2 * via.round_trip_ms;
        }
        due
    }

    /// Records the answer to the attempt `id`. Returns false if that attempt had already ended. If
    /// the third node `has_reached` the target, the next attempt uses the same one.
    pub fn finish(&mut self, id: DetourId, has_reached: bool, now: Millis) -> bool {
        let search = self.targets.get_mut(&id.target);
        let Some(search) = search.filter(|it| it.pending == Some(id)) else {
            return false;
        };
        search.pending = None;
        search.attempts -= usize::from(has_reached);
        search.next_at = now + RETRY_MS;
        true
    }

    /// True if this node's own attempt wins over the peer's attempt `id`. If two nodes ask for a
    /// detour to each other at the same time, the one with the lower address wins.
    pub fn prevails_over(&self, id: DetourId) -> bool {
        let own = self.targets.get(&id.opener);
        id.target < id.opener && own.is_some_and(|it| it.pending.is_some())
    }
}
