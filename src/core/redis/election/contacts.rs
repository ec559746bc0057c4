//! Records when a node has heard whom, and derives from that which votes it may give, and which
//! sets of voters are a majority.

use std::collections::{BTreeMap, BTreeSet};

use super::{LAST_RESORT_MS, Timing};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{Roster, Support, Voter};

/// The last sign of life from a site's home.
#[derive(Debug, Clone, Copy)]
struct HomeContact {
    /// `None` if the home was this node, or a node without an election.
    home: Option<Voter>,
    clock: Timestamp,
    at: Millis,
}

/// One node's record of its own running time, and of the messages about one site.
#[derive(Debug, Clone)]
pub(super) struct Contacts {
    pub(super) own: Voter,
    pub(super) timing: Timing,
    started_at: Millis,
    /// The process has run without a pause since this time.
    pub(super) awake_since: Millis,
    /// The process has run, and has accepted links, since this time.
    listens_since: Millis,
    /// The time of the latest event.
    pub(super) now: Millis,
    /// The run of each node that was heard within the time of a promise, and when.
    heard: BTreeMap<Address, (Voter, Millis)>,
    home: Option<HomeContact>,
}

impl Contacts {
    pub(super) fn new(own: Voter, timing: Timing, started_at: Millis) -> Self {
        Self {
            own,
            timing,
            started_at,
            awake_since: started_at,
            listens_since: started_at,
            now: started_at,
            heard: BTreeMap::new(),
            home: None,
        }
    }

    /// Records that the process runs at `now`, and returns the time since the previous call.
    pub(super) fn advance(&mut self, now: Millis, is_deaf: bool) -> Millis {
        let gap_ms = now.saturating_sub(std::mem::replace(&mut self.now, now));
        if gap_ms > self.timing.lag_ms {
            self.awake_since = now;
        }
        if gap_ms > self.timing.lag_ms || is_deaf {
            self.listens_since = now;
        }
        (self.heard).retain(|_, (_, at)| now < *at + self.timing.promise_ms);
        gap_ms
    }

    pub(super) fn hear(&mut self, peer: Voter) {
        self.heard.insert(peer.address, (peer, self.now));
    }

    pub(super) fn hear_home(&mut self, home: Option<Voter>, clock: Timestamp) {
        let at = self.now;
        self.home = Some(HomeContact { home, clock, at });
    }

    /// Returns the peer that was the last home, and when it was last heard.
    pub(super) fn last_home(&self) -> Option<(Voter, Millis)> {
        self.home.and_then(|it| Some((it.home?, it.at)))
    }

    /// Returns the time since a home was heard, or `None` if none ever was.
    pub(super) fn silence_ms(&self) -> Option<Millis> {
        self.home.map(|it| self.now - it.at)
    }

    /// True if a home that has been silent for this long may still have its lease.
    pub(super) fn is_recent(&self, silence_ms: Option<Millis>) -> bool {
        silence_ms.is_some_and(|it| it < self.timing.promise_ms)
    }

    /// Returns the last home's reported clock, plus the time since.
    pub(super) fn home_clock(&self) -> Timestamp {
        let clock = |it: HomeContact| Timestamp::from_ms(it.clock.ms() + (self.now - it.at) + 1);
        self.home.map_or(Timestamp::ZERO, clock)
    }

    /// Returns the most support that this node may give to a candidate. A start counts as a grant,
    /// because the node's previous run may have made one.
    pub(super) fn support(&self) -> Support {
        let granted_at = self.home.map_or(self.started_at, |it| it.at);
        if self.now < granted_at + self.timing.promise_ms {
            Support::IfUnanimous
        } else if self.now < granted_at.max(self.listens_since) + LAST_RESORT_MS {
            Support::Free
        } else {
            Support::LastResort
        }
    }

    pub(super) fn is_majority(&self, roster: &Roster, voters: &BTreeSet<Voter>) -> bool {
        let count = roster.voters().filter(|it| voters.contains(it)).count();
        2 * count > roster.voters().count() || self.is_last_of_two(roster)
    }

    /// True if `roster` has this node and one other, for which this node has listened in vain. Time
    /// without listening does not count, because the other node may have gone on alone meanwhile.
    pub(super) fn is_last_of_two(&self, roster: &Roster) -> bool {
        let is_silent = |voter| self.heard.values().all(|it| it.0 != voter);
        roster.voters().count() == 2
            && roster.members.contains(&self.own)
            && self.now >= self.listens_since + self.timing.promise_ms
            && roster.voters().all(is_silent)
    }
}
