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
pub use self::leadership::Leadership;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::election::{
    ElectionMessage, PollKind, Roster, RosterRecord, Support, Term, Version, Vote, Voter,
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

    /// Returns the time in which a site replaces a failed home.
    pub fn failover_ms(self) -> Millis {
        self.promise_ms + self.resign_ms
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
    /// True while this node keeps its own links closed, so that its peers' silence proves nothing.
    pub is_deaf: bool,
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
    site: Surroundings,
    /// The earliest time of this node's next campaign.
    stands_at: Millis,
    /// When this node last let another candidate go first; `None` once it hears a home.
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
            site: Surroundings::default(),
            stands_at: started_at,
            yielded_at: None,
            promotion: None,
            outbox: Vec::new(),
        }
    }

    /// Lets time pass, and returns the messages to send. A home renews its lease at each tick.
    /// `random` separates the candidates of a split vote.
    pub fn tick(&mut self, site: Surroundings, now: Millis, random: u64) -> Vec<Outgoing> {
        self.begin_event(site, now);
        match (&self.role, self.promotion) {
            (Role::Home(_), _) => self.lead(),
            (_, Some(Promotion::Asking(until))) => self.pursue_promotion(until),
            _ => self.campaign(random),
        }
        self.end_event()
    }

    /// Processes a message from `peer`, and returns the messages to send.
    pub fn receive(
        &mut self,
        peer: Voter,
        message: ElectionMessage,
        site: Surroundings,
        now: Millis,
    ) -> Vec<Outgoing> {
        self.begin_event(site, now);
        self.contacts.hear(peer);
        match message {
            ElectionMessage::Renewal(record, clock, sent_at) => {
                self.answer_renewal(peer, record, clock, sent_at);
            }
            ElectionMessage::Grant(version, sent_at) => self.count_grant(peer, version, sent_at),
            ElectionMessage::Outdated(term, record) => self.adopt(term, record),
            ElectionMessage::Poll(term, kind, version) => {
                self.answer_poll(peer, term, kind, version);
            }
            ElectionMessage::Vote(vote) => self.count_vote(peer, vote),
            ElectionMessage::Invitation(record, clock) => {
                self.accept_invitation(peer, record, clock);
            }
        }
        self.end_event()
    }

    /// Gives up the lease, and returns the invitation for `heir`. The caller must have ended its
    /// commands.
    pub fn hand_over(&mut self, heir: Address, clock: Timestamp) -> Option<Outgoing> {
        self.leadership()?;
        self.role = Role::Follower;
        self.stands_at = self.contacts.now + self.contacts.timing.promise_ms;
        let invitation = ElectionMessage::Invitation(self.record.clone(), clock);
        Some((Some(heir), invitation))
    }

    /// Begins to make this node the home without an election, unless a node in reach hears a home.
    pub fn promote(&mut self, now: Millis) {
        if self.leadership().is_none() {
            self.role = Role::Candidate(Campaign::default());
            self.promotion = Some(Promotion::Asking(now + self.contacts.timing.poll_ms));
        }
    }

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

    /// True if this node is the home, or has lately granted a renewal.
    pub fn hears_home(&self) -> bool {
        self.contacts.is_recent(self.contacts.silence_ms())
    }

    /// Returns the state of the latest order to promote this node; `None` if there was none, or if
    /// it has succeeded.
    pub fn promotion(&self) -> Option<Promotion> {
        self.promotion
    }

    fn begin_event(&mut self, site: Surroundings, now: Millis) {
        let pause_ms = self.contacts.advance(now, site.is_deaf);
        if site.hears_old_home {
            self.contacts.hear_home(None, Timestamp::ZERO);
        }
        // After so long a pause, the next term must first catch up with the other sites.
        if site.hears_old_home || pause_ms >= LAST_RESORT_MS {
            self.role = Role::Follower;
        }
        self.site = site;
    }

    fn end_event(&mut self) -> Vec<Outgoing> {
        if let Role::Home(leadership) = &mut self.role {
            leadership.measure(&self.record, &self.contacts);
        }
        std::mem::take(&mut self.outbox)
    }
}

/// The voter's side.
impl Election {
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

    fn answer_renewal(&mut self, home: Voter, record: RosterRecord, clock: Timestamp, at: Millis) {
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
        self.contacts.hear_home(Some(home), clock);
        self.stands_at = self.contacts.now + self.contacts.timing.promise_ms;
        self.yielded_at = None;
        self.refuse_promotion(self.contacts.own.address);
        let grant = ElectionMessage::Grant(version, at);
        self.outbox.push((Some(home.address), grant));
    }

    fn answer_poll(&mut self, candidate: Voter, term: Term, kind: PollKind, version: Version) {
        let now = self.contacts.now;
        let mut support = self.support(kind == PollKind::Invited(self.term));
        let may_vote = term > self.term || term == self.term && self.voted_for == Some(candidate);
        // A node on the roster is the better candidate, because it has all acknowledged writes.
        let is_better = self.site.may_stand
            && self.record.lists(self.contacts.own)
            && !self.record.lists(candidate)
            && version == self.record.version()
            && support < Support::LastResort;
        // The home's next run asks, so a unanimous vote need not wait for the former run's lease.
        let last_home = self.contacts.last_home().map(|it| it.0);
        if last_home.is_some_and(|it| it.address == candidate.address && it != candidate) {
            self.stands_at = self.stands_at.min(now);
        }
        if !may_vote || version < self.record.version() || is_better || self.site.hears_old_home {
            support = Support::None;
        }
        match kind {
            _ if support == Support::None => {}
            PollKind::Trial => self.yield_to(candidate),
            PollKind::Real | PollKind::Invited(_) => {
                self.term = term;
                self.voted_for = Some(candidate);
                self.role = Role::Follower;
                self.stands_at = self.stands_at.max(now + self.contacts.timing.poll_ms);
            }
        }
        let poll = (kind != PollKind::Trial).then_some(term);
        let vote = ElectionMessage::Vote(self.vote(poll, support));
        self.outbox.push((Some(candidate.address), vote));
    }

    /// Returns the most support that this node may give to a candidate. An invitation frees the
    /// node of its promise to the home.
    fn support(&self, is_invited: bool) -> Support {
        match self.role {
            Role::Home(_) => Support::None,
            _ if is_invited => self.contacts.support().max(Support::Free),
            Role::Follower | Role::Candidate(_) => self.contacts.support(),
        }
    }

    fn vote(&self, poll: Option<Term>, support: Support) -> Vote {
        Vote {
            poll,
            support,
            term: self.term,
            record: self.record.clone(),
            silence_ms: self.contacts.silence_ms(),
            clock: self.contacts.home_clock(),
        }
    }

    /// Lets another candidate go first, which avoids most split votes. It does so only now and
    /// then, because that candidate may be unable to win.
    fn yield_to(&mut self, candidate: Voter) {
        let Contacts { now, timing, .. } = self.contacts;
        let is_ahead = match &self.role {
            Role::Candidate(it) => it.poll.is_some() || self.contacts.own < candidate,
            Role::Follower | Role::Home(_) => false,
        };
        let yields_at = self.yielded_at.map_or(0, |it| it + 2 * timing.poll_ms);
        if !is_ahead && now >= yields_at && !self.is_asking() {
            self.role = Role::Follower;
            self.stands_at = self.stands_at.max(now + timing.poll_ms / 4);
            self.yielded_at = Some(now);
        }
    }
}

/// The candidate's side.
impl Election {
    fn campaign(&mut self, random: u64) {
        let Contacts { now, timing, .. } = self.contacts;
        if !self.site.may_stand || self.site.hears_old_home {
            self.role = Role::Follower;
        } else if let Some((_, began_at)) = self.real_poll() {
            if now >= began_at + timing.poll_ms {
                self.role = Role::Follower;
                self.stands_at = now + random % (timing.poll_ms / 2);
            }
        } else if now >= self.stands_at {
            self.poll_trial();
            self.count_votes();
        }
    }

    /// Returns the kind of this node's open poll, and when it began; `None` during a trial.
    fn real_poll(&self) -> Option<(PollKind, Millis)> {
        match &self.role {
            Role::Candidate(campaign) => campaign.poll,
            Role::Follower | Role::Home(_) => None,
        }
    }

    /// Returns the term for this node's next poll. Terms are not stored, so a node that is not on
    /// the roster starts from its clock, above any term that a witness may remember.
    fn next_term(&self) -> Term {
        let is_listed = self.record.lists(self.contacts.own);
        (self.term + 1).max(if is_listed { 0 } else { self.site.clock.ms() })
    }

    fn poll_trial(&mut self) {
        let Contacts { now, timing, .. } = self.contacts;
        match &mut self.role {
            Role::Candidate(it) => it.forget_votes_before(now.saturating_sub(timing.poll_ms / 2)),
            Role::Follower | Role::Home(_) => self.role = Role::Candidate(Campaign::default()),
        }
        let poll = ElectionMessage::Poll(self.next_term(), PollKind::Trial, self.record.version());
        self.outbox.push((None, poll));
    }

    fn poll(&mut self, kind: PollKind) {
        self.term = self.next_term();
        self.voted_for = Some(self.contacts.own);
        self.role = Role::Candidate(Campaign::real(kind, self.contacts.now));
        let poll = ElectionMessage::Poll(self.term, kind, self.record.version());
        self.outbox.push((None, poll));
        self.count_votes();
    }

    fn accept_invitation(&mut self, home: Voter, record: RosterRecord, clock: Timestamp) {
        if record.term == self.term && self.leadership().is_none() {
            self.record = record;
            self.contacts.hear_home(Some(home), clock);
            self.poll(PollKind::Invited(self.term));
        }
    }

    fn count_vote(&mut self, voter: Voter, vote: Vote) {
        if self.leadership().is_some() {
            return;
        }
        if self.contacts.is_recent(vote.silence_ms) {
            self.refuse_promotion(voter.address);
        }
        self.adopt(vote.term, vote.record.clone());
        if let Role::Candidate(campaign) = &mut self.role
            && vote.poll == campaign.poll.map(|_| self.term)
        {
            campaign.record(voter, vote, self.contacts.now);
            if !self.is_asking() {
                self.count_votes();
            }
        }
    }

    fn tally(&self) -> Option<Tally> {
        let Role::Candidate(campaign) = &self.role else {
            return None;
        };
        let is_invited = matches!(campaign.poll, Some((PollKind::Invited(_), _)));
        let own = self.vote(None, self.support(is_invited));
        Some(campaign.tally(&own, &self.contacts, &self.site))
    }

    fn count_votes(&mut self) {
        match self.tally().filter(Tally::is_won) {
            Some(tally) if self.real_poll().is_some() => self.take_office(&tally),
            Some(_) => self.poll(PollKind::Real),
            None => {}
        }
    }

    fn pursue_promotion(&mut self, until: Millis) {
        if self.hears_home() {
            return self.refuse_promotion(self.contacts.own.address);
        }
        self.poll_trial();
        if let Some(mut tally) = self.tally().filter(|_| self.contacts.now >= until) {
            self.term = (self.term + 1).max(self.site.clock.ms());
            self.voted_for = Some(self.contacts.own);
            tally.has_roster_majority = false;
            self.take_office(&tally);
        }
    }

    fn refuse_promotion(&mut self, witness: Address) {
        if self.is_asking() {
            self.promotion = Some(Promotion::Refused(witness));
        }
    }

    fn is_asking(&self) -> bool {
        matches!(self.promotion, Some(Promotion::Asking(_)))
    }
}

/// The home's side.
impl Election {
    fn take_office(&mut self, tally: &Tally) {
        self.record.term = self.term;
        self.record.number = 0;
        if !tally.has_roster_majority {
            // Only the new home is on the roster, because it alone will have all its electors'
            // writes. The lease needs the electors until they have heard of that roster. They
            // could otherwise elect another home by the old one.
            self.record.roster = Roster::of([self.contacts.own].into());
            self.record.former = Roster::of(tally.electors.clone());
            let electors = tally.electors.iter().map(|it| it.address).collect();
            self.record.absent = &self.site.nodes - &electors;
        }
        self.promotion = None;
        self.role = Role::Home(Leadership::new(tally, &self.record, &self.contacts));
        self.lead();
    }

    fn lead(&mut self) {
        if let Role::Home(leadership) = &mut self.role
            && leadership.review(&mut self.record, &self.contacts, &self.site)
        {
            let clock = self.site.clock;
            self.contacts.hear_home(None, clock);
            let renewal = ElectionMessage::Renewal(self.record.clone(), clock, self.contacts.now);
            self.outbox.push((None, renewal));
        } else {
            self.role = Role::Follower;
        }
    }

    fn count_grant(&mut self, voter: Voter, (term, number): Version, sent_at: Millis) {
        if let Role::Home(leadership) = &mut self.role
            && term == self.term
        {
            leadership.record_grant(voter, number, sent_at);
            let is_changing = self.record.roster != self.record.former;
            if is_changing && leadership.is_granted(&self.record, &self.contacts) {
                self.lead();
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
