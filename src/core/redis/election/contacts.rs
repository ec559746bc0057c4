//! Records when a node has heard whom, and derives from that which votes it may give, and which
//! sets of voters are a majority.

use std::collections::BTreeMap;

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
    noticed_at: Millis,
    /// The time of the last message from each node's latest run.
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
            noticed_at: started_at,
            heard: BTreeMap::new(),
            home: None,
        }
    }

    /// Records that the process runs at `now`, and returns the time since the previous call.
    pub(super) fn notice_time(&mut self, now: Millis) -> Millis {
        let gap_ms = now.saturating_sub(std::mem::replace(&mut self.noticed_at, now));
        if gap_ms > self.timing.lag_ms {
            self.awake_since = now;
        }
        gap_ms
    }

    pub(super) fn hear(&mut self, peer: Voter, now: Millis) {
        let promise_ms = self.timing.promise_ms;
        self.heard.retain(|_, (_, at)| now < *at + promise_ms);
        self.heard.insert(peer.address, (peer, now));
    }

    pub(super) fn hear_home(&mut self, home: Option<Voter>, clock: Timestamp, at: Millis) {
        self.home = Some(HomeContact { home, clock, at });
    }

    /// Returns the peer that was the last home, and when it was last heard.
    pub(super) fn last_home(&self) -> Option<(Voter, Millis)> {
        self.home.and_then(|it| Some((it.home?, it.at)))
    }

    /// Returns the time since a home was heard, or `None` if none ever was.
    pub(super) fn silence_ms(&self, now: Millis) -> Option<Millis> {
        self.home.map(|it| now - it.at)
    }

    /// Returns the last home's reported clock, plus the time since.
    pub(super) fn home_clock(&self, now: Millis) -> Timestamp {
        let clock = |it: HomeContact| Timestamp::from_ms(it.clock.ms() + (now - it.at) + 1);
        self.home.map_or(Timestamp::ZERO, clock)
    }

    /// Returns the most support that this node may give to a candidate. A start counts as a grant,
    /// because the node's previous run may have made one.
    pub(super) fn support(&self, now: Millis) -> Support {
        let granted_at = self.home.map_or(self.started_at, |it| it.at);
        if now < granted_at + self.timing.promise_ms {
            Support::IfUnanimous
        } else if now < granted_at.max(self.awake_since) + LAST_RESORT_MS {
            Support::Free
        } else {
            Support::LastResort
        }
    }

    /// True if the voters for which `counts` is true are a majority of `roster`.
    pub(super) fn is_majority(
        &self,
        roster: &Roster,
        counts: impl Fn(Voter) -> bool,
        now: Millis,
    ) -> bool {
        let count = roster.voters().filter(|it| counts(*it)).count();
        2 * count > roster.voters().count() || self.is_last_of_two(roster, now)
    }

    /// True if `roster` has this node and one other, for which this node has listened in vain. The
    /// time of a pause does not count, because the other node may have gone on alone meanwhile.
    pub(super) fn is_last_of_two(&self, roster: &Roster, now: Millis) -> bool {
        let promise_ms = self.timing.promise_ms;
        let is_silent = |voter: Voter| {
            let heard = self.heard.get(&voter.address);
            heard.is_none_or(|(run, at)| *run != voter || now >= at + promise_ms)
        };
        roster.voters().count() == 2
            && roster.members.contains(&self.own)
            && now >= self.awake_since + promise_ms
            && now <= self.noticed_at + self.timing.lag_ms
            && roster.voters().all(is_silent)
    }
}
