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

/// A link must be this old before it is used for a detour (a connection through a third node). The
/// links of a starting or returning node come up one after another. Without this delay, that node's
/// peers would open needless detours.
pub const CARRIER_AGE_MS: Millis = 2_000;

/// An attempt to open a detour times out after this time plus two round trips through the third
/// node.
const ANSWER_MS: Millis = 1_000;

/// The delay between the answer to one attempt and the next attempt.
const RETRY_MS: Millis = 100;

/// A peer that can act as the third node of a detour, by relaying frames to the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DetourPeer {
    /// The round trip of a detour through this peer, assuming that the target is near this node.
    pub round_trip_ms: Millis,
    /// The peer.
    pub address: Address,
}

/// An attempt to open a detour (a connection through a third node), which the caller must make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DetourAttempt {
    /// The detour to ask for.
    pub id: DetourId,
    /// The third node, which relays the frames.
    pub via: DetourPeer,
    /// True for the first attempt since this node lost its connection to the target.
    pub is_first: bool,
}

/// The state of this node's attempts to reach one peer through a third node.
#[derive(Debug, Default)]
struct TargetSearch {
    attempts: usize,
    /// The attempt that awaits its answer.
    pending: Option<DetourId>,
    next_at: Millis,
}

/// Schedules one node's attempts to open detours (connections through a third node) to the peers
/// that it cannot reach directly.
#[derive(Debug)]
pub struct DetourSearch {
    own: Address,
    latest_number: u64,
    targets: BTreeMap<Address, TargetSearch>,
}

impl DetourSearch {
    /// Returns the initial state for the node at `own`, with no peer to reach yet.
    pub fn new(own: Address) -> Self {
        Self {
            own,
            latest_number: 0,
            targets: BTreeMap::new(),
        }
    }

    /// Returns the attempts to make now. `targets` are the members that are up but have no
    /// connection to this node. `carriers` are the possible third nodes. Attempts for one target
    /// try the carriers in turn, the nearest first.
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

    /// Records the answer to the attempt `id`. Returns false if that attempt had already ended.
    /// `has_reached` is true if the third node reached the target. The next attempt then uses the
    /// same third node.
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

    /// Breaks the tie if this node and `opener` ask for a detour to each other at the same time.
    /// Returns true if this node has an attempt pending and has the lower address, so that this
    /// node's attempt wins.
    pub fn prevails_over(&self, opener: Address) -> bool {
        self.own < opener
            && self
                .targets
                .get(&opener)
                .is_some_and(|it| it.pending.is_some())
    }
}
