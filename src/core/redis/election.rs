//! The election of a site's home, its lease and its roster, as one state machine (protocol §27).
//!
//! These are Raft's election with pre-votes, its leader leases and its joint configurations. There
//! is no log: the only replicated state is the *roster*, the site's nodes that have all its
//! acknowledged writes. Terms and votes are not stored, so a restarted node is a new voter, which
//! waits out any promise of its former run.
//!
//! Invariants, as long as a majority of the roster runs:
//! - At most one home holds a lease at any time.
//! - A node that a majority elects is on the latest roster.
//!
//! Beyond Raft, a roster of two goes on with one node, and a site without a usable roster chooses a
//! home by a unanimous vote, by a majority of its nodes after a long silence, or by an operator's
//! order. These ways keep a site available, and can miss acknowledged writes.
//!
//! [`Election::receive`] takes messages, and [`Election::tick`] takes time. A node has one
//! `Election` for each site. In those of other sites it is only a witness.

mod campaign;
mod contacts;
mod leadership;

use std::collections::BTreeSet;

use self::campaign::{Campaign, Tally};
use self::contacts::Contacts;
pub use self::leadership::{Accession, Leadership};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{
    ElectionMessage, PollKind, Roster, RosterRecord, Support, Term, Vote, Voter,
};

/// A site that has had no home for this long may choose one without its roster. A new home also
/// first catches up with the other sites then.
pub const LAST_RESORT_MS: Millis = 10_000;

/// The times of an election, which all follow from the time after which a silent link breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// A voter leaves the roster if it is this much slower than the majority. A gap of this length
    /// between two events counts as a pause of the process.
    pub lag_ms: Millis,
    /// A node that has granted a renewal, or has just started, votes for nobody for this long.
    pub promise_ms: Millis,
    /// A grant counts for this long after its renewal was sent. That is a tenth less than the
    /// promise, for clocks that run at different rates.
    pub lease_ms: Millis,
    /// A home resigns after it has run for this long without a lease.
    pub resign_ms: Millis,
    /// A node waits this long for the answers to a poll. Safety does not depend on this time.
    pub poll_ms: Millis,
}

impl Timing {
    /// Returns the times for links that break after a silence of `link_break_ms`. The times never
    /// fall below those for half a second, which still span several renewals.
    pub fn new(link_break_ms: Millis) -> Self {
        let unit_ms = link_break_ms.max(500);
        Self {
            lag_ms: unit_ms / 2,
            promise_ms: unit_ms * 3 / 2,
            lease_ms: unit_ms * 27 / 20,
            resign_ms: unit_ms,
            poll_ms: unit_ms.min(2_000),
        }
    }
}

/// The inputs of a site's election: its nodes and their fitness. The default is that of a witness.
#[derive(Debug, Clone, Default)]
pub struct Surroundings {
    /// All nodes of the site, including those that are down and those of unknown site.
    pub nodes: BTreeSet<Address>,
    /// The number of members of the cluster.
    pub cluster_size: usize,
    /// True if this node belongs to the site, and is able to be its home.
    pub may_stand: bool,
    /// True while this node has a link to a node of the site whose release has no election.
    pub hears_old_home: bool,
    /// This node's hybrid logical clock.
    pub clock: Timestamp,
    /// The nodes that must leave the roster, because they stop or confirm writes too slowly.
    pub leaving: BTreeSet<Address>,
    /// The nodes that may join the roster, because they have all acknowledged writes.
    pub joining: BTreeSet<Voter>,
}

/// A message to send on a direct link: to one node, or to all if there is no address.
pub type Outgoing = (Option<Address>, ElectionMessage);

/// The state of an operator's order to make this node the home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promotion {
    /// The node asks its peers until this time whether they hear a home.
    Asking(Millis),
    /// The given node hears a home, so nothing was changed.
    Refused(Address),
}

/// A node's part in the present term.
#[derive(Debug, Clone)]
enum Role {
    Follower,
    Candidate(Campaign),
    Home(Leadership),
}

/// One node's state in the election of one site's home.
#[derive(Debug, Clone)]
pub struct Election {
    term: Term,
    /// The candidate for which this node has voted in `term`.
    voted_for: Option<Voter>,
    record: RosterRecord,
    role: Role,
    contacts: Contacts,
    /// The earliest time of this node's next campaign.
    stands_at: Millis,
    /// The last time at which this node let another candidate go first.
    yielded_at: Option<Millis>,
    promotion: Option<Promotion>,
    outbox: Vec<Outgoing>,
}

/// The entry points.
impl Election {
    /// Returns the state of a process that started at `started_at`, and has heard no home.
    pub fn new(own: Voter, timing: Timing, started_at: Millis) -> Self {
        Self {
            term: 0,
            voted_for: None,
            record: RosterRecord::default(),
            role: Role::Follower,
            contacts: Contacts::new(own, timing, started_at),
            stands_at: started_at,
            yielded_at: None,
            promotion: None,
            outbox: Vec::new(),
        }
    }

    /// Lets time pass, and returns the messages to send. A home renews its lease at each tick.
    /// `random` separates the candidates of a split vote.
    pub fn tick(&mut self, site: &Surroundings, now: Millis, random: u64) -> Vec<Outgoing> {
        self.notice_time(site, now);
        if matches!(self.role, Role::Home(_)) {
            self.lead(site, now);
        } else if let Some(Promotion::Asking(until)) = self.promotion {
            self.pursue_promotion(until, site, now);
        } else {
            self.campaign(site, now, random);
        }
        std::mem::take(&mut self.outbox)
    }

    /// Processes a message from `peer`, and returns the messages to send.
    pub fn receive(
        &mut self,
        peer: Voter,
        message: ElectionMessage,
        site: &Surroundings,
        now: Millis,
    ) -> Vec<Outgoing> {
        self.notice_time(site, now);
        self.contacts.hear(peer, now);
        match message {
            ElectionMessage::Renewal {
                record,
                sent_at,
                clock,
            } => self.answer_renewal(peer, record, sent_at, clock, now),
            ElectionMessage::Grant { version, sent_at } => {
                self.count_grant(peer, version, sent_at, site, now);
            }
            ElectionMessage::Outdated(term, record) => self.adopt(term, record),
            ElectionMessage::Poll {
                term,
                kind,
                version,
            } => self.answer_poll(peer, term, kind, version, site, now),
            ElectionMessage::Vote(vote) => self.count_vote(peer, vote, site, now),
            ElectionMessage::Invitation(record, clock) => {
                self.accept_invitation(peer, record, clock, site, now);
            }
        }
        std::mem::take(&mut self.outbox)
    }

    /// Gives up the lease, and returns the invitation for `heir`. The caller must have ended its
    /// commands.
    pub fn hand_over(&mut self, heir: Address, clock: Timestamp, now: Millis) -> Vec<Outgoing> {
        if self.leadership().is_none() {
            return Vec::new();
        }
        self.role = Role::Follower;
        self.stands_at = now + self.contacts.timing.promise_ms;
        let invitation = ElectionMessage::Invitation(self.record.clone(), clock);
        vec![(Some(heir), invitation)]
    }

    /// Begins to make this node the home without an election, unless a node in reach hears a home.
    pub fn promote(&mut self, now: Millis) {
        if self.leadership().is_none() {
            self.role = Role::Candidate(Campaign::trial());
            self.promotion = Some(Promotion::Asking(now + self.contacts.timing.poll_ms));
        }
    }
}

/// Methods that only read the state.
impl Election {
    /// Returns the latest term that this node knows.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the latest record that this node knows.
    pub fn record(&self) -> &RosterRecord {
        &self.record
    }

    /// Returns this node's state as the home, or `None` if it is not the home.
    pub fn leadership(&self) -> Option<&Leadership> {
        match &self.role {
            Role::Home(leadership) => Some(leadership),
            Role::Follower | Role::Candidate(_) => None,
        }
    }

    /// Returns the time at which this node's lease ends, which is zero if it has none.
    pub fn lease_until(&self, now: Millis) -> Millis {
        let lease = |it: &Leadership| it.lease_until(&self.record, &self.contacts, now);
        self.leadership().map_or(0, lease)
    }

    /// Returns the time of sending of the latest renewal that a majority has granted.
    pub fn majority_time(&self, now: Millis) -> Option<Millis> {
        self.leadership()?
            .majority_time(&self.record, &self.contacts, now)
    }

    /// Returns the nodes that grant this home's renewals about as quickly as the majority does.
    pub fn prompt_nodes(&self, now: Millis) -> BTreeSet<Voter> {
        let prompt = |it: &Leadership| it.prompt_nodes(&self.record, &self.contacts, now);
        self.leadership().map_or_default(prompt)
    }

    /// True if this node is the home, or has lately granted a renewal.
    pub fn hears_home(&self, now: Millis) -> bool {
        let silence_ms = self.contacts.silence_ms(now);
        silence_ms.is_some_and(|it| it < self.contacts.timing.promise_ms)
    }

    /// Returns the state of the latest order to promote this node; `None` if there was none, or if
    /// it has succeeded.
    pub fn promotion(&self) -> Option<Promotion> {
        self.promotion
    }
}

/// The voter's side.
impl Election {
    fn notice_time(&mut self, site: &Surroundings, now: Millis) {
        let pause_ms = self.contacts.notice_time(now);
        if site.hears_old_home {
            self.contacts.hear_home(None, Timestamp::ZERO, now);
            self.role = Role::Follower;
        }
        // After so long a pause, the next term must first catch up with the other sites.
        if pause_ms >= LAST_RESORT_MS {
            self.role = Role::Follower;
        }
    }

    /// Adopts a peer's term and record where they are later. A later term ends this node's role.
    fn adopt(&mut self, term: Term, record: RosterRecord) {
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.role = Role::Follower;
        }
        if record.version() > self.record.version() && self.leadership().is_none() {
            self.record = record;
            self.role = Role::Follower;
        }
    }

    fn answer_renewal(
        &mut self,
        home: Voter,
        record: RosterRecord,
        sent_at: Millis,
        clock: Timestamp,
        now: Millis,
    ) {
        let version = record.version();
        let is_current = match self.role {
            Role::Home(_) => (version, home) > (self.record.version(), self.contacts.own),
            Role::Follower | Role::Candidate(_) => record.term >= self.term,
        };
        if !is_current {
            let refusal = ElectionMessage::Outdated(self.term, self.record.clone());
            return self.outbox.push((Some(home.address), refusal));
        }
        self.role = Role::Follower;
        self.adopt(record.term, record.clone());
        // Two homes can share a term if they have lost each other. The record of the one that
        // stays replaces the other's.
        self.record = record;
        self.contacts.hear_home(Some(home), clock, now);
        self.stands_at = now + self.contacts.timing.promise_ms;
        self.refuse_promotion(self.contacts.own.address);
        let grant = ElectionMessage::Grant { version, sent_at };
        self.outbox.push((Some(home.address), grant));
    }

    fn answer_poll(
        &mut self,
        candidate: Voter,
        term: Term,
        kind: PollKind,
        version: (Term, u64),
        site: &Surroundings,
        now: Millis,
    ) {
        let mut support = self.support(now);
        if kind == PollKind::Invited(self.term) && support != Support::None {
            support = support.max(Support::Free);
        }
        let may_vote = term > self.term || term == self.term && self.voted_for == Some(candidate);
        // A node on the roster is the better candidate, because it has all acknowledged writes.
        let is_better = site.may_stand
            && self.record.lists(self.contacts.own)
            && !self.record.lists(candidate)
            && version == self.record.version()
            && support < Support::LastResort;
        // The home's next run asks, so a unanimous vote need not wait for the former run's lease.
        let last_home = self.contacts.last_home().map(|it| it.0);
        if last_home.is_some_and(|it| it.address == candidate.address && it != candidate) {
            self.stands_at = self.stands_at.min(now);
        }
        if !may_vote || version < self.record.version() || is_better || site.hears_old_home {
            support = Support::None;
        }
        match kind {
            _ if support == Support::None => {}
            PollKind::Trial => self.yield_to(candidate, now),
            PollKind::Real | PollKind::Invited(_) => {
                self.term = term;
                self.voted_for = Some(candidate);
                self.role = Role::Follower;
                self.stands_at = self.stands_at.max(now + self.contacts.timing.poll_ms);
            }
        }
        let poll = (kind != PollKind::Trial).then_some(term);
        let vote = ElectionMessage::Vote(self.vote(poll, support, now));
        self.outbox.push((Some(candidate.address), vote));
    }

    fn support(&self, now: Millis) -> Support {
        match self.role {
            Role::Home(_) => Support::None,
            Role::Follower | Role::Candidate(_) => self.contacts.support(now),
        }
    }

    fn vote(&self, poll: Option<Term>, support: Support, now: Millis) -> Vote {
        Vote {
            poll,
            support,
            term: self.term,
            record: self.record.clone(),
            silence_ms: self.contacts.silence_ms(now),
            clock: self.contacts.home_clock(now),
        }
    }

    /// Lets another candidate go first, which avoids most split votes. It does so only now and
    /// then, because that candidate may be unable to win.
    fn yield_to(&mut self, candidate: Voter, now: Millis) {
        let timing = self.contacts.timing;
        let is_ahead = match &self.role {
            Role::Candidate(it) => it.poll.is_some() || self.contacts.own < candidate,
            Role::Follower | Role::Home(_) => false,
        };
        let has_yielded = self
            .yielded_at
            .is_some_and(|it| now < it + 2 * timing.poll_ms);
        if !is_ahead && !has_yielded && !matches!(self.promotion, Some(Promotion::Asking(_))) {
            self.role = Role::Follower;
            self.stands_at = self.stands_at.max(now + timing.poll_ms / 4);
            self.yielded_at = Some(now);
        }
    }
}

/// The candidate's side.
impl Election {
    fn campaign(&mut self, site: &Surroundings, now: Millis, random: u64) {
        let timing = self.contacts.timing;
        if !site.may_stand || site.hears_old_home {
            self.role = Role::Follower;
            return;
        }
        if let Role::Candidate(Campaign {
            poll: Some((_, began_at)),
            ..
        }) = self.role
        {
            if now >= began_at + timing.poll_ms {
                self.role = Role::Follower;
                self.stands_at = now + random % (timing.poll_ms / 2);
            }
        } else if now >= self.stands_at {
            self.poll_trial(site, now);
            self.count_votes(site, now);
        }
    }

    /// Returns the term for this node's next poll. Terms are not stored, so a node that is not on
    /// the roster starts from its clock, above any term that a witness may remember.
    fn next_term(&self, site: &Surroundings) -> Term {
        let is_listed = self.record.lists(self.contacts.own);
        (self.term + 1).max(if is_listed { 0 } else { site.clock.ms() })
    }

    fn poll_trial(&mut self, site: &Surroundings, now: Millis) {
        match &mut self.role {
            Role::Candidate(it) => {
                it.forget_votes_before(now.saturating_sub(self.contacts.timing.poll_ms / 2));
            }
            Role::Follower | Role::Home(_) => self.role = Role::Candidate(Campaign::trial()),
        }
        self.send_poll(self.next_term(site), PollKind::Trial);
    }

    fn poll(&mut self, kind: PollKind, site: &Surroundings, now: Millis) {
        self.term = self.next_term(site);
        self.voted_for = Some(self.contacts.own);
        self.role = Role::Candidate(Campaign::real(kind, now));
        self.send_poll(self.term, kind);
        self.count_votes(site, now);
    }

    fn send_poll(&mut self, term: Term, kind: PollKind) {
        let version = self.record.version();
        let poll = ElectionMessage::Poll {
            term,
            kind,
            version,
        };
        self.outbox.push((None, poll));
    }

    fn accept_invitation(
        &mut self,
        home: Voter,
        record: RosterRecord,
        clock: Timestamp,
        site: &Surroundings,
        now: Millis,
    ) {
        if record.term == self.term && self.leadership().is_none() {
            self.record = record;
            self.contacts.hear_home(Some(home), clock, now);
            self.poll(PollKind::Invited(self.term), site, now);
        }
    }

    fn count_vote(&mut self, voter: Voter, vote: Vote, site: &Surroundings, now: Millis) {
        if self.leadership().is_some() {
            return;
        }
        if vote
            .silence_ms
            .is_some_and(|it| it < self.contacts.timing.promise_ms)
        {
            self.refuse_promotion(voter.address);
        }
        self.adopt(vote.term, vote.record.clone());
        if let Role::Candidate(campaign) = &mut self.role
            && vote.poll == campaign.poll.map(|_| self.term)
        {
            campaign.record(voter, vote, now);
            if !matches!(self.promotion, Some(Promotion::Asking(_))) {
                self.count_votes(site, now);
            }
        }
    }

    fn tally(&self, site: &Surroundings, now: Millis) -> Option<Tally> {
        let Role::Candidate(campaign) = &self.role else {
            return None;
        };
        let mut support = self.support(now);
        if matches!(campaign.poll, Some((PollKind::Invited(_), _))) {
            support = support.max(Support::Free);
        }
        let own = self.vote(None, support, now);
        Some(campaign.tally(&own, &self.record, &self.contacts, site, now))
    }

    fn count_votes(&mut self, site: &Surroundings, now: Millis) {
        let Some(tally) = self.tally(site, now).filter(Tally::is_won) else {
            return;
        };
        if matches!(self.role, Role::Candidate(Campaign { poll: None, .. })) {
            self.poll(PollKind::Real, site, now);
        } else {
            self.take_office(&tally, site, now);
        }
    }

    fn pursue_promotion(&mut self, until: Millis, site: &Surroundings, now: Millis) {
        if self.hears_home(now) {
            return self.refuse_promotion(self.contacts.own.address);
        }
        self.poll_trial(site, now);
        if let Some(mut tally) = self.tally(site, now).filter(|_| now >= until) {
            self.term = (self.term + 1).max(site.clock.ms());
            self.voted_for = Some(self.contacts.own);
            tally.has_roster_majority = false;
            self.take_office(&tally, site, now);
        }
    }

    fn refuse_promotion(&mut self, witness: Address) {
        if let Some(promotion @ Promotion::Asking(_)) = &mut self.promotion {
            *promotion = Promotion::Refused(witness);
        }
    }
}

/// The home's side.
impl Election {
    fn take_office(&mut self, tally: &Tally, site: &Surroundings, now: Millis) {
        self.record.term = self.term;
        self.record.number = 0;
        if !tally.has_roster_majority {
            // Only the new home is on the roster, because it alone will have all its electors'
            // writes. The lease needs the electors until they have heard of that roster. They
            // could otherwise elect another home by the old one.
            self.record.roster = Roster::default();
            self.record.roster.members.insert(self.contacts.own);
            self.record.former = Roster::default();
            self.record.former.members.clone_from(&tally.electors);
            let has_voted = |node: &Address| tally.electors.iter().any(|it| it.address == *node);
            self.record.absent.clone_from(&site.nodes);
            self.record.absent.retain(|it| !has_voted(it));
        }
        self.promotion = None;
        self.role = Role::Home(Leadership::new(tally, &self.record, &self.contacts, now));
        self.lead(site, now);
    }

    fn lead(&mut self, site: &Surroundings, now: Millis) {
        let Role::Home(leadership) = &mut self.role else {
            return;
        };
        if !leadership.review(&mut self.record, &self.contacts, site, now) {
            self.role = Role::Follower;
            return;
        }
        self.contacts.hear_home(None, site.clock, now);
        let renewal = ElectionMessage::Renewal {
            record: self.record.clone(),
            sent_at: now,
            clock: site.clock,
        };
        self.outbox.push((None, renewal));
    }

    fn count_grant(
        &mut self,
        voter: Voter,
        version: (Term, u64),
        sent_at: Millis,
        site: &Surroundings,
        now: Millis,
    ) {
        if let Role::Home(leadership) = &mut self.role
            && version.0 == self.term
        {
            leadership.record_grant(voter, version.1, sent_at);
            if leadership.has_settled_change(&self.record, &self.contacts, now) {
                self.lead(site, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    mod failures;
    mod handovers;
    mod last_resorts;
    mod leases;
    mod network;
    mod pairs;
    mod rosters;
    mod votes;
}
