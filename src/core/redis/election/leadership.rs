//! The home's lease, and its changes of the roster.

use std::collections::{BTreeMap, BTreeSet};

use super::campaign::Tally;
use super::contacts::Contacts;
use super::{LAST_RESORT_MS, Surroundings};
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{Roster, RosterRecord, Voter};

/// A node's state while it is the home, as of the latest event.
#[derive(Debug, Clone, Default)]
pub struct Leadership {
    /// The site's nodes whose writes the home must have before it serves: the roster's members, or
    /// the electors of a home that was chosen without a roster.
    pub sources: BTreeSet<Voter>,
    /// True if the site has just started, or has had no running home for long.
    pub must_catch_up: bool,
    /// True if the site has been down for longer than a failover takes, so that another site may
    /// have taken it over.
    pub follows_outage: bool,
    /// The home's timestamps begin above this one, and so above those of the former home.
    pub first_clock: Timestamp,
    /// The end of the lease; zero before the first.
    pub lease_until: Millis,
    /// The time of sending of the latest renewal that a majority has granted.
    pub majority_time: Millis,
    /// The nodes that are not much slower than the majority, each with the time of sending of the
    /// latest renewal that it has granted. The time alone is no measure: by it, a home that hears
    /// nobody would drop its only successor.
    pub prompt: BTreeMap<Voter, Millis>,
    /// The number of the record, and the time of sending, of each node's latest granted renewal.
    grants: BTreeMap<Voter, (u64, Millis)>,
    /// The former home and when it was last heard, if its silence has caused the election. It then
    /// needs no time to answer before it leaves the roster.
    silent_home: Option<(Voter, Millis)>,
    elected_at: Millis,
    /// The last time at which the home had a lease, or else the time of its election.
    held_at: Millis,
}

impl Leadership {
    pub(super) fn new(tally: &Tally, record: &RosterRecord, contacts: &Contacts) -> Self {
        let was_silent_for = |ms| tally.silence_ms.is_none_or(|it| it >= ms);
        let must_catch_up = was_silent_for(LAST_RESORT_MS);
        Self {
            sources: record.members().collect(),
            must_catch_up,
            follows_outage: must_catch_up
                || !tally.has_roster_majority && was_silent_for(contacts.timing.failover_ms()),
            first_clock: tally.clock,
            silent_home: (contacts.last_home()).filter(|it| !tally.electors.contains(&it.0)),
            elected_at: contacts.now,
            held_at: contacts.now,
            ..Self::default()
        }
    }

    pub(super) fn record_grant(&mut self, voter: Voter, number: u64, sent_at: Millis) {
        self.grants.insert(voter, (number, sent_at));
    }

    /// Derives the lease and the prompt nodes from the grants.
    pub(super) fn measure(&mut self, record: &RosterRecord, contacts: &Contacts) {
        let Contacts { now, timing, .. } = *contacts;
        let granted = self.granted_time(record, 0, contacts);
        self.majority_time = granted.unwrap_or(0).min(now);
        self.lease_until = granted.map_or(0, |it| it.saturating_add(timing.lease_ms));
        // The last node of two keeps its lease only while it keeps running.
        if contacts.is_last_of_two(&record.roster) || contacts.is_last_of_two(&record.former) {
            self.lease_until = self.lease_until.min(now + timing.lag_ms);
        }
        let is_recent = |time: Millis| self.majority_time <= time + timing.lag_ms;
        // A voter gets time to answer after the election, and after a pause of the home.
        let has_time = |voter: &Voter| match self.silent_home {
            Some((home, heard_at)) if home == *voter => is_recent(heard_at),
            _ => is_recent(self.elected_at.max(contacts.awake_since)),
        };
        let voters = record.roster.voters().chain(record.former.voters());
        let granting = self.grants.keys().filter(|it| is_recent(self.grants[it].1));
        let prompt = voters.filter(has_time).chain(granting.copied());
        let granted_at = |voter| (voter, self.grants.get(&voter).map_or(0, |it| it.1));
        self.prompt = prompt.map(granted_at).collect();
        self.prompt.insert(contacts.own, now);
    }

    /// Returns the time of sending of the latest renewal that a majority of each roster has
    /// granted, among the renewals of the records from the `first` on.
    fn granted_time(&self, record: &RosterRecord, first: u64, node: &Contacts) -> Option<Millis> {
        let time_of = |voter| {
            let grant = self.grants.get(&voter).filter(|it| it.0 >= first);
            let own = (voter == node.own).then_some(Millis::MAX);
            own.or(grant.map(|it| it.1))
        };
        let majority_of = |roster: &Roster| {
            let mut times: Vec<_> = roster.voters().map(time_of).collect();
            times.sort_unstable();
            let alone = node.is_last_of_two(roster).then_some(node.now);
            alone.or(times[(times.len() - 1) / 2])
        };
        majority_of(&record.roster).min(majority_of(&record.former))
    }

    /// True if a majority of each roster has granted the record, and has done so lately.
    pub(super) fn is_granted(&self, record: &RosterRecord, contacts: &Contacts) -> bool {
        let time = self.granted_time(record, record.number, contacts);
        time.is_some_and(|it| contacts.now < it.saturating_add(contacts.timing.lease_ms))
    }

    /// Completes or begins a change of the roster. Returns false if the home must resign.
    pub(super) fn review(
        &mut self,
        record: &mut RosterRecord,
        contacts: &Contacts,
        site: &Surroundings,
    ) -> bool {
        self.measure(record, contacts);
        let Contacts { now, timing, .. } = *contacts;
        if now < self.lease_until {
            self.held_at = now;
        }
        if !self.is_granted(record, contacts) {
            return now < self.held_at.max(contacts.awake_since) + timing.resign_ms;
        }
        let prompt = self.prompt.keys().copied().collect();
        if record.roster == record.former {
            record.roster = next_roster(&record.former, &prompt, contacts.own, site);
            record.number += u64::from(record.roster != record.former);
        } else {
            record.former = record.roster.clone();
            record.number += 1;
        }
        let members = record.roster.members.iter().map(|it| it.address).collect();
        record.absent = &(&record.absent & &site.nodes) - &members;
        let is_voter = |voter: &Voter| record.former.voters().any(|it| it == *voter);
        (self.grants).retain(|voter, _| prompt.contains(voter) || is_voter(voter));
        true
    }
}

/// Returns the roster that follows `roster`: its prompt members that stay, those that may join, and
/// a witness if their number is even.
fn next_roster(
    roster: &Roster,
    prompt: &BTreeSet<Voter>,
    own: Voter,
    site: &Surroundings,
) -> Roster {
    let stays = |it: &Voter| prompt.contains(it) && !site.leaving.contains(&it.address);
    let is_inside = |it: &Voter| site.nodes.contains(&it.address);
    let members = roster.members.union(&site.joining).copied();
    let members: BTreeSet<Voter> = members
        .filter(|it| stays(it) && is_inside(it))
        .chain([own])
        .collect();
    let mut witnesses = roster.witness.iter().chain(prompt).copied();
    let witness = witnesses.find(|it| stays(it) && !is_inside(it));
    Roster {
        witness: witness.filter(|_| members.len().is_multiple_of(2)),
        members,
    }
}
