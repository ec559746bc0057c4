//! Counts the votes for a candidate.

use std::collections::{BTreeMap, BTreeSet};

use super::Surroundings;
use super::contacts::Contacts;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{PollKind, RosterRecord, Support, Vote, Voter};

/// A candidate's poll, and the votes so far.
#[derive(Debug, Clone)]
pub(super) struct Campaign {
    /// The kind of the real poll, and when it began; `None` during the trial.
    pub(super) poll: Option<(PollKind, Millis)>,
    /// Each peer's latest vote, with the time of its arrival.
    votes: BTreeMap<Voter, (Vote, Millis)>,
}

/// The result of a poll so far.
#[derive(Debug, Clone)]
pub(super) struct Tally {
    /// True if the candidate is on both rosters, and a majority of each has voted for it.
    pub(super) has_roster_majority: bool,
    /// True if all nodes of the site have voted for the candidate, or most have as a last resort.
    has_site_majority: bool,
    /// The site's nodes that have voted for the candidate, including the candidate.
    pub(super) electors: BTreeSet<Voter>,
    /// The shortest time for which a voter has heard no home; `None` if no voter ever has.
    pub(super) silence_ms: Option<Millis>,
    /// The latest estimate of the former home's clock.
    pub(super) clock: Timestamp,
}

impl Tally {
    pub(super) fn is_won(&self) -> bool {
        self.has_roster_majority || self.has_site_majority
    }
}

impl Campaign {
    pub(super) fn trial() -> Self {
        Self {
            poll: None,
            votes: BTreeMap::new(),
        }
    }

    pub(super) fn real(kind: PollKind, now: Millis) -> Self {
        Self {
            poll: Some((kind, now)),
            votes: BTreeMap::new(),
        }
    }

    pub(super) fn record(&mut self, voter: Voter, vote: Vote, now: Millis) {
        self.votes.retain(|it, _| it.address != voter.address);
        self.votes.insert(voter, (vote, now));
    }

    pub(super) fn forget_votes_before(&mut self, time: Millis) {
        self.votes.retain(|_, (_, at)| *at >= time);
    }

    /// Counts the peers' votes together with the candidate's `own`.
    pub(super) fn tally(
        &self,
        own: &Vote,
        record: &RosterRecord,
        contacts: &Contacts,
        site: &Surroundings,
        now: Millis,
    ) -> Tally {
        let peers = self.votes.iter().map(|(voter, it)| (*voter, &it.0));
        let votes: BTreeMap<Voter, &Vote> = peers.chain([(contacts.own, own)]).collect();
        let supporters = |least: Support| -> (BTreeSet<Voter>, BTreeSet<Voter>) {
            let supporting = votes.iter().filter(|(_, vote)| vote.support >= least);
            supporting
                .map(|(voter, _)| *voter)
                .partition(|it| site.nodes.contains(&it.address))
        };
        let is_free = |voter| {
            votes
                .get(&voter)
                .is_some_and(|it| it.support >= Support::Free)
        };
        let (electors, _) = supporters(Support::IfUnanimous);
        let (inside, outside) = supporters(Support::LastResort);
        let breaks_tie = !outside.is_empty() || site.cluster_size == 2;
        let is_last_resort = own.support == Support::LastResort
            && 2 * inside.len() + usize::from(breaks_tie) > site.nodes.len();
        let of_electors = electors.iter().map(|it| votes[it]);
        Tally {
            has_roster_majority: record.lists(contacts.own)
                && is_free(contacts.own)
                && contacts.is_majority(&record.roster, is_free, now)
                && contacts.is_majority(&record.former, is_free, now),
            has_site_majority: electors.len() == site.nodes.len() || is_last_resort,
            silence_ms: of_electors.filter_map(|it| it.silence_ms).min(),
            clock: votes.values().map(|it| it.clock).fold(own.clock, Ord::max),
            electors,
        }
    }
}
