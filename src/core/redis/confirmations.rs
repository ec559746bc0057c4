//! Tracks which of a site's writes the roster's owners have applied (protocol §27). A reply leaves
//! the home only once the writes that it shows are *confirmed* in this way.
//!
//! The home asks each peer about all unconfirmed writes at once, with one request in flight, so
//! concurrent replies share a round trip. The same requests find the owners that must leave the
//! roster, and the nodes that may join it.
//!
//! Invariants:
//! - A write is confirmed only once every owner on either roster has it, and every joining owner.
//! - A node may join only if it has all writes that were confirmed without it.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, ShardRange, Writer};
use crate::core::id::{Address, ShardId};
use crate::core::sharding::map::ShardMap;
use crate::core::wire::election::{Term, Voter};
use crate::core::wire::relay::CopyRequest;

/// The failure of a serving owner is remembered for this long, which is longer than any command.
const FAILURE_MEMORY_MS: Millis = 120_000;

/// A member has this much longer to confirm the writes of a serving owner outside the site. It has
/// just taken that owner's place, and their link may be long, or not up yet.
const OUTSIDE_LAG_MS: Millis = 3_000;

/// A set of shards, in which distant numbers may share a bit. The default is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ShardMask(u64);

impl ShardMask {
    /// All shards.
    pub const ALL: Self = Self(u64::MAX);

    /// Adds a shard.
    pub fn insert(&mut self, shard: ShardId) {
        self.0 |= 1 << (shard.0 % u64::BITS);
    }

    /// Adds the shards of `other`.
    pub fn merge(&mut self, other: Self) {
        self.0 |= other.0;
    }

    fn contains(self, shard: ShardId) -> bool {
        self.0 & (1 << (shard.0 % u64::BITS)) != 0
    }
}

/// A reply may show writes that are lost, or that another home does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InDoubt;

/// The roster, the peers' grants and the shard map, as the home knows them at one tick.
#[derive(Debug, Clone)]
pub struct RosterFacts {
    /// The members of either roster.
    pub members: BTreeSet<Voter>,
    /// The site's other nodes that could keep pace with its writes.
    pub applicants: BTreeSet<Voter>,
    /// Each node that grants promptly, with the time of sending of its latest granted renewal.
    pub prompt: BTreeMap<Voter, Millis>,
    /// The time of sending of the latest renewal that a majority has granted.
    pub majority_time: Millis,
    /// The serving owner of each shard that has one.
    pub serving: BTreeSet<Address>,
    /// The nodes that have announced a planned stop.
    pub stopping: BTreeSet<Address>,
    /// True while a node of the site has a long span open, or its peers may be applying one.
    pub has_long_span: bool,
    /// The active shard map.
    pub map: ShardMap,
    /// True while a newer map is pending, so that any node may be an owner.
    pub is_resharding: bool,
    /// Every member of the cluster has the writes up to this timestamp.
    pub stable: Timestamp,
}

impl RosterFacts {
    fn is_running(&self, node: Voter) -> bool {
        self.prompt.contains_key(&node) || self.members.contains(&node)
    }
}

/// The changes that follow from [`RosterFacts`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RosterAdvice {
    /// The members that confirm too slowly.
    pub lagging: BTreeSet<Address>,
    /// The nodes that have all confirmed writes, and for which replies already wait.
    pub joining: BTreeSet<Voter>,
    /// For each writer whose unconfirmed writes were given up, its last confirmed write.
    pub dropped: BTreeMap<Writer, Timestamp>,
}

/// The progress of one writer's writes.
#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    wanted: Timestamp,
    confirmed: Timestamp,
    /// The site's node that has the wanted writes; `None` for a serving owner outside the site.
    holder: Option<Voter>,
}

/// A peer's way onto the roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Stage {
    /// The peer is asked, but replies do not wait for it.
    #[default]
    Trailing,
    /// Replies wait for the peer, which may still lack earlier writes.
    Awaited,
    /// Replies wait for the peer, which has all confirmed writes.
    Ready,
    Member,
}

#[derive(Debug, Clone, Default)]
struct Peer {
    stage: Stage,
    has: Clock,
    /// The request in flight, and the time from which its delay counts.
    asked: Option<(CopyRequest, Millis)>,
}

/// The confirmations of one term.
#[derive(Debug)]
pub struct Confirmations {
    own: Voter,
    term: Term,
    lag_ms: Millis,
    requests_sent: u64,
    writers: BTreeMap<Writer, Progress>,
    peers: BTreeMap<Voter, Peer>,
    /// The members that have been serving owners in this term, and still run.
    served: BTreeSet<Voter>,
    /// Those of `served` that have announced a planned stop.
    stopping: BTreeSet<Voter>,
    /// The times at which serving owners have failed, each with its shard if it had one.
    failures: Vec<(Millis, Option<ShardId>)>,
    facts: RosterFacts,
}

impl Confirmations {
    /// Returns the state at the beginning of the term of the home `own`. A member leaves the
    /// roster if it confirms `lag_ms` later than the majority grants. [`Self::review`] must follow.
    pub fn new(own: Voter, term: Term, lag_ms: Millis, facts: RosterFacts) -> Self {
        Self {
            own,
            term,
            lag_ms,
            requests_sent: 0,
            writers: BTreeMap::new(),
            peers: BTreeMap::new(),
            served: BTreeSet::from([own]),
            stopping: BTreeSet::new(),
            failures: Vec::new(),
            facts,
        }
    }

    /// Adds the writes of earlier terms that `holder` has.
    pub fn inherit(&mut self, writes: &Clock, holder: Voter) {
        for (writer, timestamp) in writes.iter() {
            self.want(writer, timestamp, Some(holder));
        }
        self.update_confirmed();
    }

    /// Returns the unconfirmed writes that a reply may show, and begins to confirm them. The
    /// reply's commands began at `began_at`, used `shards`, and have seen no more than `history`.
    ///
    /// # Errors
    /// If a serving owner of these shards has failed since the commands began.
    pub fn await_shown(
        &mut self,
        history: &Clock,
        shards: ShardMask,
        began_at: Millis,
    ) -> Result<Clock, InDoubt> {
        let mut failures = self.failures.iter().filter(|it| it.0 >= began_at);
        if failures.any(|it| it.1.is_none_or(|shard| shards.contains(shard))) {
            return Err(InDoubt);
        }
        let mut shown = Clock::default();
        for (writer, timestamp) in history.iter() {
            let mut served = self.served.iter().copied();
            let holder = served.find(|it| is_run_of(writer, *it));
            if (holder.is_some() || self.is_outside_owner(writer))
                && (self.is_resharded(writer.range) || shards.contains(writer.range.shard()))
                && self.want(writer, timestamp, holder)
            {
                shown.raise(writer, timestamp);
            }
        }
        if !shown.is_empty() {
            self.update_confirmed();
        }
        Ok(shown)
    }

    /// True if all of `writes` are confirmed, or were given up.
    pub fn covers(&self, writes: &Clock) -> bool {
        writes.iter().all(|(writer, timestamp)| {
            let progress = self.writers.get(&writer);
            progress.is_none_or(|it| it.confirmed >= timestamp.min(it.wanted))
        })
    }

    /// True if the home is the only member of either roster, and so has needed nobody's consent.
    pub fn is_alone(&self) -> bool {
        self.facts.members.iter().eq([&self.own])
    }

    /// Returns the requests to send now, to the peers that have none in flight.
    pub fn next_requests(&mut self, now: Millis) -> Vec<(Address, CopyRequest)> {
        let mut requests = Vec::new();
        let mut peers = std::mem::take(&mut self.peers);
        for (voter, peer) in peers.iter_mut().filter(|it| it.1.asked.is_none()) {
            if let Some(request) = self.request_for(*voter, peer) {
                self.requests_sent += 1;
                requests.push((voter.address, request.clone()));
                peer.asked = Some((request, now));
            }
        }
        self.peers = peers;
        requests
    }

    /// Returns the requests that were sent before `time` and are still in flight. They are sent
    /// again, because their connection may have been replaced.
    pub fn requests_before(&self, time: Millis) -> Vec<(Address, CopyRequest)> {
        let request = |(voter, peer): (&Voter, &Peer)| {
            let (request, since) = peer.asked.as_ref()?;
            (*since < time).then(|| (voter.address, request.clone()))
        };
        self.peers.iter().filter_map(request).collect()
    }

    /// Records that the process `voter` has the writes of the request `id`.
    pub fn confirm(&mut self, voter: Voter, id: (Term, u64), now: Millis) {
        let Some(peer) = self.peers.get_mut(&voter) else {
            return;
        };
        let Some((request, since)) = peer.asked.take_if(|it| it.0.id == id) else {
            return;
        };
        peer.has.merge(&request.writes.clock);
        peer.stage = match peer.stage {
            Stage::Trailing if now > since + self.lag_ms / 2 => Stage::Trailing,
            Stage::Trailing => Stage::Awaited,
            Stage::Awaited | Stage::Ready => Stage::Ready,
            Stage::Member => Stage::Member,
        };
        self.update_confirmed();
    }

    /// Adopts the facts of a tick, and returns the changes that follow from them.
    pub fn review(&mut self, facts: RosterFacts, now: Millis) -> RosterAdvice {
        self.facts = facts;
        self.review_peers(now);
        self.review_serving_owners(now);
        let mut advice = RosterAdvice {
            dropped: self.drop_lost_writes(),
            ..RosterAdvice::default()
        };
        let mut peers = std::mem::take(&mut self.peers);
        for (voter, peer) in &mut peers {
            match (peer.stage, self.is_lagging(peer)) {
                (Stage::Member, true) => _ = advice.lagging.insert(voter.address),
                (_, true) => peer.stage = Stage::Trailing,
                (Stage::Ready, false) => _ = advice.joining.insert(*voter),
                (Stage::Trailing | Stage::Awaited | Stage::Member, false) => {}
            }
        }
        self.peers = peers;
        self.update_confirmed();
        advice
    }

    /// Raises the wanted writes of `writer`. Returns false if `timestamp` is already confirmed.
    fn want(&mut self, writer: Writer, timestamp: Timestamp, holder: Option<Voter>) -> bool {
        let progress = self.writers.entry(writer).or_default();
        if timestamp > progress.wanted {
            progress.wanted = timestamp;
            progress.holder = holder;
        }
        timestamp > progress.confirmed
    }

    fn is_outside_owner(&self, writer: Writer) -> bool {
        let address = writer.member.address();
        self.facts.serving.contains(&address)
            && self.facts.members.iter().all(|it| it.address != address)
    }

    fn is_resharded(&self, range: ShardRange) -> bool {
        self.facts.is_resharding || range.shard_count() != self.facts.map.shard_count()
    }

    fn may_own(&self, node: Voter, range: ShardRange) -> bool {
        let map = &self.facts.map;
        self.is_resharded(range) || map.is_owner(Member::new(node.address), range.shard())
    }

    /// True if `node` must confirm the writes of `writer`, if it is awaited at all.
    fn concerns(&self, writer: Writer, node: Voter) -> bool {
        !is_run_of(writer, node) && self.may_own(node, writer.range)
    }

    fn update_confirmed(&mut self) {
        let mut writers = std::mem::take(&mut self.writers);
        for (writer, progress) in &mut writers {
            if progress.confirmed < progress.wanted {
                let awaited = (self.peers.iter()).filter(|(voter, it)| {
                    it.stage > Stage::Trailing && self.concerns(*writer, **voter)
                });
                let copies = awaited.map(|(_, it)| it.has.get(writer));
                let least = copies.fold(progress.wanted, Ord::min);
                progress.confirmed = progress.confirmed.max(least);
            }
        }
        self.writers = writers;
    }

    fn request_for(&self, voter: Voter, peer: &Peer) -> Option<CopyRequest> {
        let mut request = CopyRequest {
            id: (self.term, self.requests_sent + 1),
            ..CopyRequest::default()
        };
        for (writer, progress) in &self.writers {
            if peer.has.get(writer) < progress.wanted && self.concerns(*writer, voter) {
                request.writes.clock.raise(*writer, progress.wanted);
                let holder = progress.holder.filter(|_| peer.stage > Stage::Trailing);
                request.holders.extend(holder.map(|it| it.address));
            }
        }
        if peer.stage == Stage::Trailing {
            request.writes.base = self.facts.stable;
        }
        (peer.stage < Stage::Ready || !request.writes.clock.is_empty()).then_some(request)
    }

    fn review_peers(&mut self, now: Millis) {
        let members = &self.facts.members;
        let applicants = &self.facts.applicants;
        // A member that has left starts again as an applicant, because writes were confirmed
        // without it.
        self.peers.retain(|voter, peer| {
            members.contains(voter) || applicants.contains(voter) && peer.stage != Stage::Member
        });
        for voter in members.union(applicants).filter(|it| **it != self.own) {
            let peer = self.peers.entry(*voter).or_default();
            if members.contains(voter) {
                peer.stage = Stage::Member;
            }
            if let Some((_, since)) = peer.asked.as_mut().filter(|_| self.facts.has_long_span) {
                *since = now;
            }
        }
    }

    fn review_serving_owners(&mut self, now: Millis) {
        let facts = &self.facts;
        let serving = facts.members.iter();
        self.served
            .extend(serving.filter(|it| facts.serving.contains(&it.address)));
        // The announcement is remembered, because the node's next run may replace it at once.
        let served = self.served.iter();
        self.stopping
            .extend(served.filter(|it| facts.stopping.contains(&it.address)));
        self.failures.retain(|it| now < it.0 + FAILURE_MEMORY_MS);
        for owner in self.served.extract_if(.., |it| !facts.is_running(*it)) {
            if !self.stopping.remove(&owner) {
                let range = facts.map.range_of(Member::new(owner.address));
                let range = range.filter(|_| !facts.is_resharding);
                self.failures.push((now, range.map(ShardRange::shard)));
            }
        }
    }

    /// Gives up the unconfirmed writes whose holder has failed, and forgets the writes that no
    /// joining node needs or could get.
    fn drop_lost_writes(&mut self) -> BTreeMap<Writer, Timestamp> {
        let mut dropped = BTreeMap::new();
        let mut writers = std::mem::take(&mut self.writers);
        let count = writers.len();
        writers.retain(|writer, progress| {
            let has_holder = match progress.holder {
                Some(holder) => self.facts.is_running(holder),
                None => self.is_outside_owner(*writer),
            };
            if !has_holder && progress.holder.is_some() && progress.confirmed < progress.wanted {
                progress.wanted = progress.confirmed;
                dropped.insert(*writer, progress.confirmed);
            }
            let mut members = self.facts.members.iter();
            let is_held = has_holder || members.any(|it| self.may_own(*it, writer.range));
            progress.confirmed < progress.wanted || is_held && progress.wanted > self.facts.stable
        });
        if !dropped.is_empty() || writers.len() < count {
            for peer in self.peers.values_mut() {
                peer.has.retain(|writer, _| writers.contains_key(writer));
                let is_wanted =
                    |(writer, at)| writers.get(&writer).is_some_and(|it| at <= it.wanted);
                (peer.asked).take_if(|it| !it.0.writes.clock.iter().all(is_wanted));
            }
        }
        self.writers = writers;
        dropped
    }

    /// True if the peer's confirmation is overdue, although a majority and all holders of the
    /// writes have been heard since. The failure of a holder thus never expels a healthy owner.
    fn is_lagging(&self, peer: &Peer) -> bool {
        let Some((request, since)) = &peer.asked else {
            return false;
        };
        let mut due_at = since + self.lag_ms;
        let mut heard_at = self.facts.majority_time;
        for (writer, _) in request.writes.clock.iter() {
            match self.writers.get(&writer).map(|it| it.holder) {
                Some(Some(holder)) if self.facts.is_running(holder) => {
                    heard_at = heard_at.min(self.facts.prompt.get(&holder).copied().unwrap_or(0));
                }
                Some(None) if peer.stage == Stage::Member => {
                    due_at = since + self.lag_ms + OUTSIDE_LAG_MS;
                }
                _ => {}
            }
        }
        heard_at > due_at
    }
}

/// True if `writer` is one of the identities under which the process `node` writes.
fn is_run_of(writer: Writer, node: Voter) -> bool {
    writer.member.address() == node.address && writer.generation >= node.run
}

#[cfg(test)]
mod tests {
    mod advice;
    mod fixture;
    mod replies;
}
