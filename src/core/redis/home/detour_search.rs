//! Decides when a node asks for a *detour* to a peer, a connection through a third node, and
//! through which one (protocol §27).
//!
//! A failed attempt costs two small frames, and a successful one proves that the peer runs. The
//! node therefore asks at once, and needs no evidence on which links work.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::wire::relay::DetourId;

/// A link carries detours from this age on. The links of a starting or returning node come up one
/// after another. Its peers would otherwise open needless detours, and give up their seniority
/// because of them.
pub const CARRIER_AGE_MS: Millis = 2_000;

/// An attempt ends after this time and two of its round trips without an answer.
const ANSWER_MS: Millis = 1_000;

/// The pause after a refusal.
const RETRY_MS: Millis = 100;

/// A peer whose link can carry a detour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DetourPeer {
    /// The round trip of a detour through this peer, assuming that the target is near this node.
    pub round_trip_ms: Millis,
    /// The peer.
    pub address: Address,
}

/// An attempt to open a detour, which the caller must make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DetourAttempt {
    /// The detour to ask for.
    pub id: DetourId,
    /// The third node.
    pub via: DetourPeer,
    /// True for the first attempt since the target had a connection.
    pub is_first: bool,
}

/// The attempts to open a detour to one peer.
#[derive(Debug, Default)]
struct TargetSearch {
    attempts: usize,
    /// The attempt that awaits its answer.
    pending: Option<DetourId>,
    next_at: Millis,
}

/// One node's attempts to open detours to the peers to which it has no connection.
#[derive(Debug)]
pub struct DetourSearch {
    own: Address,
    latest_number: u64,
    targets: BTreeMap<Address, TargetSearch>,
}

impl DetourSearch {
    /// Returns a search without a target.
    pub fn new(own: Address) -> Self {
        Self {
            own,
            latest_number: 0,
            targets: BTreeMap::new(),
        }
    }

    /// Returns the attempts that are due. `targets` are the members that are up and have no
    /// connection. The `carriers` take turns, the nearest first.
    pub fn advance(
        &mut self,
        targets: &[Address],
        mut carriers: Vec<DetourPeer>,
        now: Millis,
    ) -> Vec<DetourAttempt> {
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
                opener: self.own,
                target,
                number: self.latest_number,
            };
            let via = carriers[search.attempts % carriers.len()];
            due.push(DetourAttempt {
                id,
                via,
                is_first: search.attempts == 0,
            });
            search.attempts += 1;
            search.pending = Some(id);
            search.next_at = now + ANSWER_MS + 2 * via.round_trip_ms;
        }
        due
    }

    /// Records the answer to the attempt `id`. Returns false if that attempt had already ended. If
    /// the third node `has_reached` the target, the next attempt uses it again.
    pub fn finish(&mut self, id: DetourId, has_reached: bool, now: Millis) -> bool {
        let Some(search) = self
            .targets
            .get_mut(&id.target)
            .filter(|it| it.pending == Some(id))
        else {
            return false;
        };
        search.pending = None;
        search.attempts -= usize::from(has_reached);
        search.next_at = now + RETRY_MS;
        true
    }

    /// True if this node and `opener` are asking for a detour to each other at once, and this
    /// node's attempt wins. The lower address does.
    pub fn prevails_over(&self, opener: Address) -> bool {
        self.own < opener
            && self
                .targets
                .get(&opener)
                .is_some_and(|it| it.pending.is_some())
    }
}
