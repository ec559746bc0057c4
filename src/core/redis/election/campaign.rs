//! Counts the votes for a candidate.

use std::collections::{BTreeMap, BTreeSet};

use super::Surroundings;
use super::contacts::Contacts;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{PollKind, Support, Vote, Voter};

/// A candidate's poll, and the votes so far. The default is a trial without votes.
#[derive(Debug, Clone, Default)]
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
    pub(super) fn tally(&self, own: &Vote, contacts: &Contacts, site: &Surroundings) -> Tally {
        let peers = self.votes.iter().map(|(voter, it)| (*voter, &it.0));
        let votes: BTreeMap<Voter, &Vote> = peers.chain([(contacts.own, own)]).collect();
        let supporters = |least: Support| {
            let supporting = votes.iter().filter(move |it| it.1.support >= least);
            supporting.map(|it| *it.0)
        };
        let is_inside = |it: &Voter| site.nodes.contains(&it.address);
        let free: BTreeSet<_> = supporters(Support::Free).collect();
        let electors: BTreeSet<_> = supporters(Support::IfUnanimous).filter(is_inside).collect();
        let (inside, outside): (Vec<_>, _) = supporters(Support::LastResort).partition(is_inside);
        let breaks_tie = !outside.is_empty() || site.cluster_size == 2;
        let is_last_resort = own.support == Support::LastResort
            && 2 * inside.len() + usize::from(breaks_tie) > site.nodes.len();
        Tally {
            has_roster_majority: own.record.lists(contacts.own)
                && free.contains(&contacts.own)
                && contacts.is_majority(&own.record.roster, &free)
                && contacts.is_majority(&own.record.former, &free),
            has_site_majority: electors.len() == site.nodes.len() || is_last_resort,
            silence_ms: electors.iter().filter_map(|it| votes[it].silence_ms).min(),
            clock: votes.values().map(|it| it.clock).fold(own.clock, Ord::max),
            electors,
        }
    }
}
