//! The messages by which the nodes of a site elect their home, and by which the home keeps its
//! lease (protocol §27). They travel only on direct links.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;

/// The number of an election. Each term has at most one home with a lease.
pub type Term = u64;

/// The position of a [`RosterRecord`] in the order of all records: its term and its number.
pub type Version = (Term, u64);

/// One process of a node. A node that restarts is another voter, because it may have lost writes,
/// and has forgotten its votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// The node's address.
    pub address: Address,
    /// The generation in which the process started.
    pub run: Generation,
}

/// The voters of a site.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Roster {
    /// The site's nodes that have all its acknowledged writes, like Kafka's in-sync replicas.
    pub members: BTreeSet<Voter>,
    /// A node outside the site that makes the number of voters odd. It only grants and votes.
    pub witness: Option<Voter>,
}

impl Roster {
    /// Returns a roster without a witness.
    pub fn of(members: BTreeSet<Voter>) -> Self {
        let witness = None;
        Self { members, witness }
    }

    /// Iterates over the members and the witness.
    pub fn voters(&self) -> impl Iterator<Item = Voter> + Clone {
        self.members.iter().copied().chain(self.witness)
    }
}

/// The only state that the voters replicate. The default is that of a node which knows no roster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RosterRecord {
    /// The term of the home that made this record.
    pub term: Term,
    /// The number of changes that this home had made.
    pub number: u64,
    /// The latest roster.
    pub roster: Roster,
    /// The roster before the change, as in Raft's joint consensus. It equals `roster` once a
    /// majority of each has granted the change.
    pub former: Roster,
    /// The site's nodes that took no part when a home was chosen without a roster, and have not
    /// joined since. They may have acknowledged writes that the members lack.
    pub absent: BTreeSet<Address>,
}

impl RosterRecord {
    /// Returns the record's position in the order of all records.
    pub fn version(&self) -> Version {
        (self.term, self.number)
    }

    /// True if `node` is a member of both rosters, and so may stand for election.
    pub fn lists(&self, node: Voter) -> bool {
        self.roster.members.contains(&node) && self.former.members.contains(&node)
    }

    /// Iterates over the members of either roster.
    pub fn members(&self) -> impl Iterator<Item = Voter> {
        self.roster.members.union(&self.former.members).copied()
    }
}

/// The stage or kind of a candidate's request for votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollKind {
    /// Asks how the node would vote, as Raft's pre-vote does. It changes no term.
    Trial,
    /// Asks for the node's one vote in the poll's term.
    Real,
    /// Like `Real`. The home of the given term has given up its lease, and invited the candidate.
    Invited(Term),
}

/// How far a node supports a candidate. Each variant includes the support of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Support {
    /// The node votes against the candidate.
    None,
    /// The node may still be bound by a lease. Its vote counts only if all nodes of the site vote.
    IfUnanimous,
    /// No lease binds the node.
    Free,
    /// The node has run for long without hearing a home, and accepts one that is not on the roster.
    LastResort,
}

/// A node's answer to a poll.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term of a real poll; `None` in the answer to a trial.
    pub poll: Option<Term>,
    /// The node's support for the candidate.
    pub support: Support,
    /// The latest term that the node knows.
    pub term: Term,
    /// The latest record that the node knows.
    pub record: RosterRecord,
    /// The time since the node last heard a home; `None` if it never has.
    pub silence_ms: Option<Millis>,
    /// The last home's reported clock, plus the time since.
    pub clock: Timestamp,
}

/// A message about the home of one site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionMessage {
    /// The home asks all nodes to extend its lease. It sends its record, its hybrid logical clock,
    /// and the time by its monotonic clock.
    Renewal(RosterRecord, Timestamp, Millis),
    /// The answer to the renewal with this version and time. The sender promises to elect no other
    /// home for the lease's time.
    Grant(Version, Millis),
    /// The answer to the renewal of an outdated home, with the sender's term and record.
    Outdated(Term, RosterRecord),
    /// A candidate for this term asks all nodes for their votes. The version is that of its record.
    Poll(Term, PollKind, Version),
    /// The answer to a poll.
    Vote(Vote),
    /// The home has given up its lease, and asks the receiver to stand for election at once. The
    /// fields are the home's record and its hybrid logical clock.
    Invitation(RosterRecord, Timestamp),
}
