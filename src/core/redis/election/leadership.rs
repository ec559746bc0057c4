//! The home's lease, and its changes of the roster.

use std::collections::{BTreeMap, BTreeSet};

use super::campaign::Tally;
use super::contacts::Contacts;
use super::{LAST_RESORT_MS, Surroundings};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{Roster, RosterRecord, Voter};

/// How a home came into office, which decides what it must do before it serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accession {
    /// The time of the election.
    pub at: Millis,
    /// The site's nodes whose writes the home must have: the roster's members, or the electors of a
    /// home that was chosen without a roster.
    pub sources: BTreeSet<Voter>,
    /// True if the site has just started, or has had no running home for long.
    pub must_catch_up: bool,
    /// The home's timestamps begin above this one, and so above those of the former home.
    pub clock: Timestamp,
}

/// A node's latest grant.
#[derive(Debug, Clone, Copy)]
struct Grant {
    /// The number of the granted record.
    number: u64,
    /// When the granted renewal was sent.
    sent_at: Millis,
}

/// A node's state while it is the home.
#[derive(Debug, Clone)]
pub struct Leadership {
    accession: Accession,
    grants: BTreeMap<Voter, Grant>,
    /// The former home and when it was last heard, if its silence has caused the election. It then
    /// needs no time to answer before it leaves the roster.
    silent_home: Option<(Voter, Millis)>,
    /// The last time at which the home had a lease, or else the time of its election.
    held_at: Millis,
}

impl Leadership {
    pub(super) fn new(
        tally: &Tally,
        record: &RosterRecord,
        contacts: &Contacts,
        now: Millis,
    ) -> Self {
        Self {
            accession: Accession {
                at: now,
                sources: record.members().collect(),
                must_catch_up: tally.silence_ms.is_none_or(|it| it >= LAST_RESORT_MS),
                clock: tally.clock,
            },
            grants: BTreeMap::new(),
            silent_home: (contacts.last_home()).filter(|it| !tally.electors.contains(&it.0)),
            held_at: now,
        }
    }

    /// Returns how the home came into office.
    pub fn accession(&self) -> &Accession {
        &self.accession
    }

    /// Returns the time of sending of the latest renewal that `node` has granted.
    pub fn granted_at(&self, node: Voter) -> Option<Millis> {
        self.grants.get(&node).map(|it| it.sent_at)
    }

    pub(super) fn record_grant(&mut self, voter: Voter, number: u64, sent_at: Millis) {
        self.grants.insert(voter, Grant { number, sent_at });
    }

    pub(super) fn lease_until(
        &self,
        record: &RosterRecord,
        contacts: &Contacts,
        now: Millis,
    ) -> Millis {
        let timing = contacts.timing;
        let until = |roster: &Roster| match self.time_of(roster, 0, contacts) {
            // The last node of two keeps its lease only while it keeps running.
            _ if contacts.is_last_of_two(roster, now) => now + timing.lag_ms,
            Some(sent_at) => sent_at.saturating_add(timing.lease_ms),
            None => 0,
        };
        until(&record.roster).min(until(&record.former))
    }

    /// Returns the time of sending of the latest renewal that a majority of `roster` has granted,
    /// among the renewals of the records from `number` on.
    fn time_of(&self, roster: &Roster, number: u64, contacts: &Contacts) -> Option<Millis> {
        let time = |voter| {
            let grant = self.grants.get(&voter).filter(|it| it.number >= number);
            let own = (voter == contacts.own).then_some(Millis::MAX);
            own.or(grant.map(|it| it.sent_at))
        };
        let mut times: Vec<_> = roster.voters().map(time).collect();
        times.sort_unstable();
        times[(times.len() - 1) / 2]
    }

    /// Like `time_of`, for both rosters. The result is at most `now`.
    fn joint_time(
        &self,
        record: &RosterRecord,
        number: u64,
        contacts: &Contacts,
        now: Millis,
    ) -> Option<Millis> {
        let time = |roster| {
            let alone = contacts.is_last_of_two(roster, now).then_some(now);
            alone.or(self.time_of(roster, number, contacts))
        };
        time(&record.roster)
            .min(time(&record.former))
            .min(Some(now))
    }

    pub(super) fn majority_time(
        &self,
        record: &RosterRecord,
        contacts: &Contacts,
        now: Millis,
    ) -> Option<Millis> {
        self.joint_time(record, 0, contacts, now)
    }

    /// Returns the nodes that are not much slower than the majority. The time alone is no measure:
    /// by it, a home that hears nobody would drop its only successor.
    pub(super) fn prompt_nodes(
        &self,
        record: &RosterRecord,
        contacts: &Contacts,
        now: Millis,
    ) -> BTreeSet<Voter> {
        let majority = self.majority_time(record, contacts, now).unwrap_or(0);
        let is_recent = |time: Millis| majority <= time + contacts.timing.lag_ms;
        // A voter gets time to answer after the election, and after a pause of the home.
        let has_time = |voter: &Voter| match self.silent_home {
            Some((home, heard_at)) if home == *voter => is_recent(heard_at),
            _ => is_recent(self.accession.at.max(contacts.awake_since)),
        };
        let granting = self.grants.iter().filter(|(_, it)| is_recent(it.sent_at));
        let voters = record.roster.voters().chain(record.former.voters());
        let prompt = granting
            .map(|(voter, _)| *voter)
            .chain(voters.filter(has_time));
        prompt.chain([contacts.own]).collect()
    }

    /// True if a majority of each roster has granted the record, and has done so lately.
    fn is_granted(&self, record: &RosterRecord, contacts: &Contacts, now: Millis) -> bool {
        let time = self.joint_time(record, record.number, contacts, now);
        time.is_some_and(|it| now < it + contacts.timing.lease_ms)
    }

    /// True if the record has a change that is now complete.
    pub(super) fn has_settled_change(
        &self,
        record: &RosterRecord,
        contacts: &Contacts,
        now: Millis,
    ) -> bool {
        record.roster != record.former && self.is_granted(record, contacts, now)
    }

    /// Completes or begins a change of the roster. Returns false if the home must resign.
    pub(super) fn review(
        &mut self,
        record: &mut RosterRecord,
        contacts: &Contacts,
        site: &Surroundings,
        now: Millis,
    ) -> bool {
        if now < self.lease_until(record, contacts, now) {
            self.held_at = now;
        } else if now >= self.held_at.max(contacts.awake_since) + contacts.timing.resign_ms {
            return false;
        }
        if !self.is_granted(record, contacts, now) {
            return true;
        }
        let prompt = self.prompt_nodes(record, contacts, now);
        if record.roster == record.former {
            record.roster = next_roster(&record.former, &prompt, contacts.own, site);
            record.number += u64::from(record.roster != record.former);
        } else {
            record.former = record.roster.clone();
            record.number += 1;
        }
        let is_member = |node: &Address| record.roster.members.iter().any(|it| it.address == *node);
        record
            .absent
            .retain(|it| site.nodes.contains(it) && !is_member(it));
        let is_voter = |voter: &Voter| record.former.voters().any(|it| it == *voter);
        self.grants
            .retain(|voter, _| prompt.contains(voter) || is_voter(voter));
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
