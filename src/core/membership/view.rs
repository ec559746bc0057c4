//! Who is believed up, who was removed, and what this node knows of the cluster.
//!
//! - *Members* are who belongs to the [`Cluster`]: those of `VIEW`, here or at a peer, and those ever heard, until they are forgotten. An added
//!   address that nobody answers at is none, and is dropped when its grace ends.
//! - The *view*: those that SWIM believes up, less those removed, plus those not seen yet whose grace (from the
//!   start, or from the PUT) has not ended. A peer that reports such a one down ends its grace.
//! - SWIM cannot forget a node that lives, so removal marks filter what it says.
//!
//! Whoever belongs, is not up and not removed is announced to every [`ANNOUNCE_MS`]: at the start, after it was
//! lost, after a cut. So no state of the network lasts longer than that once datagrams pass again.
//!
//! Pure: time and randomness come in, [`Effect`]s go out, and they are in the same order every run.

mod effect;
mod forgetting;
mod hearing;
mod maps;
mod peer;

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

pub use self::effect::{Effect, Event, ForgetReason, Known, NoRoom};
pub use self::hearing::SenderState;
pub use self::maps::{MapChange, MapOutcome};
use self::peer::{Peer, Standing};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::{Cluster, Stranger};
use crate::core::membership::swim::{Datagram, DatagramError, Identity, Swim, Timing};
use crate::core::sharding::map::MapId;

/// Time between announcements to members that are not up: how soon a healed network is noticed.
pub const ANNOUNCE_MS: u64 = 250;

/// Rounds of announcements without any datagram from anybody after which this node takes itself for
/// cut off and everybody for down (3 s). SWIM probes one member after the other, which takes a lone
/// node too long from ten members on. Rounds, not time: a process that was stopped has heard nothing either.
const SILENT_ROUNDS_MAX: u32 = 12;

/// What became of a request to take a replica into the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddOutcome {
    /// It is in the view now; if nobody answers there, it is dropped after the start-up grace.
    Added,
    /// It was in the view before.
    AlreadyPresent,
    /// The limit of members is reached; nothing was changed.
    TooMany,
}

/// What became of a request to take a replica out of the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoveOutcome {
    /// It is out of this view, and out of the others as the mark spreads.
    Removed,
    /// It is out of the view and forgotten, here and, as the decision spreads, everywhere.
    Forgotten,
    /// It was not in the view, or, to be forgotten, not known; nothing was changed.
    NotInView,
    /// This node was itself forgotten, so its word does not count; nothing was changed.
    NoSay,
}

/// Settings of the membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parameters {
    /// When a member is probed, suspected, and given up.
    pub timing: Timing,
    /// How long a member not seen yet stays in the view, in milliseconds.
    pub grace_ms: u64,
    /// How long a member is down until this node forgets it, in milliseconds; 0 for never.
    pub forget_after_ms: u64,
    /// Members at most, this node included; `VIEW` itself is taken whole.
    pub members_max: usize,
}

/// One node's membership. Its methods that return effects have acted on all that was told so far.
#[derive(Debug)]
pub struct Membership {
    own: Address,
    parameters: Parameters,
    swim: Swim,
    /// The others: those who belong, and those who may.
    peers: BTreeMap<Address, Peer>,
    cluster: Cluster,
    /// Who this node was when it made the memory that it began with, if any, and in which life.
    before: Option<(Member, Generation)>,
    /// Whether this life has what there is to have.
    joined: bool,
    events: Vec<Event>,
    /// When it last forgot somebody, or saw too few to decide that.
    patient_since: Millis,
    /// Who of the forgotten was announced to last, in this turn through them.
    announced_last: Option<Member>,
    /// This node's removal when events were last derived.
    own_removed: bool,
    /// The map in force when events were last derived.
    told_map: MapId,
    announce_due: Millis,
    /// Rounds of announcements since a datagram last arrived.
    silent_rounds: u32,
    /// As last given out.
    told: Option<Known>,
    rng: ChaCha8Rng,
    left: bool,
}

impl Membership {
    /// A node that starts the life `identity` among `view` (itself counts or not, alike) at `now`, and knows this of the cluster, and who it was when it
    /// made the memory that it begins with.
    pub fn new(
        parameters: Parameters,
        identity: Identity,
        view: &[Address],
        (cluster, before): (Cluster, Option<(Member, Generation)>),
        mut rng: ChaCha8Rng,
        now: Millis,
    ) -> Self {
        let own = identity.address;
        let grace_end = now + parameters.grace_ms;
        let is_called =
            |address: Address| address != own && !cluster.is_retired(Member::at(address));
        let named = view.iter().filter(|address| is_called(**address));
        Self {
            own,
            parameters,
            swim: Swim::new(identity, parameters.timing, ChaCha8Rng::from_rng(&mut rng)),
            peers: named.map(|a| (*a, Peer::named(grace_end))).collect(),
            told_map: cluster.map().id(),
            cluster,
            before,
            joined: false,
            events: Vec::new(),
            patient_since: now,
            announced_last: None,
            own_removed: false,
            announce_due: now,
            silent_rounds: 0,
            told: None,
            rng,
            left: false,
        }
    }

    /// The replicas believed up, this one included unless removed, sorted.
    pub fn view(&self) -> Vec<Address> {
        let others = self.peers.keys().copied().filter(|a| self.is_in_view(*a));
        let own = (!self.is_removed()).then_some(self.own);
        let mut view: Vec<Address> = others.chain(own).collect();
        view.sort_unstable();
        view
    }

    /// The cluster as this node knows it.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// When [`Membership::tick`] next has something to do; `None` once this node has left.
    pub fn next_due(&self) -> Option<Millis> {
        let graces = self.peers.values().filter_map(Peer::awaited_until);
        let due = graces
            .chain(self.swim.next_due())
            .fold(self.announce_due, Millis::min);
        (!self.left).then_some(due)
    }

    /// Does all that is due by `now`. The first call also gives out the state at the start.
    pub fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.left {
            return Vec::new();
        }
        self.swim.advance(now);
        if self.announce_due <= now {
            self.announce_due = now + ANNOUNCE_MS;
            self.count_silence(now);
            self.announce(now);
            self.announce_to_forgotten(now);
        }
        self.settle(now)
    }

    /// Takes in a datagram of a peer.
    ///
    /// # Errors
    /// Refuses what is malformed, misdirected or too much. Nothing was changed then.
    pub fn receive(&mut self, bytes: &[u8], now: Millis) -> Result<Vec<Effect>, DatagramError> {
        if self.left {
            return Ok(Vec::new());
        }
        let mut datagram = Datagram::parse(bytes)?;
        // Keeps others from bringing the forgotten back as members that are down.
        datagram.retain_news_of_down(|identity| !self.is_stale(identity));
        self.limit(&mut datagram)?;
        self.swim.receive(&datagram, now)?;
        self.silent_rounds = 0;
        if datagram.is_announcement() {
            self.swim.report_down(datagram.sender());
        }
        Ok(self.settle(now))
    }

    /// Whether this life has what there is to have, from now on.
    pub fn set_joined(&mut self, joined: bool) {
        self.joined = joined;
    }

    /// Takes `address` into the view: back, if it was removed; awaited for the grace, if it is not up.
    pub fn add(&mut self, address: Address, now: Millis, wall: u64) -> (AddOutcome, Vec<Effect>) {
        let (member, generation) = (Member::at(address), self.generation_of(address));
        if self.is_in_view(address) {
            // Somebody else may have removed it, and that has not got here yet.
            self.cluster.decide_removal(member, generation, false, wall);
            return (AddOutcome::AlreadyPresent, self.settle(now));
        }
        let is_known = address == self.own || self.peers.contains_key(&address);
        if !is_known && !self.has_room() {
            return (AddOutcome::TooMany, Vec::new());
        }
        if self.cluster.removes(member, generation) || self.cluster.is_retired(member) {
            self.cluster.decide_removal(member, generation, false, wall);
            self.renew_if_ended(now, wall);
        }
        if address != self.own {
            let newcomer = self.newcomer(address);
            let peer = self.peers.entry(address).or_insert(newcomer);
            if !peer.up {
                peer.await_until(now + self.parameters.grace_ms);
                self.announce_to(address, now);
            }
        }
        debug_assert!(self.is_in_view(address), "an added member is in the view");
        (AddOutcome::Added, self.settle(now))
    }

    /// Takes the present life of `address` out of the view, here and, as the mark spreads, everywhere.
    pub fn remove(
        &mut self,
        address: Address,
        now: Millis,
        wall: u64,
    ) -> (RemoveOutcome, Vec<Effect>) {
        if !self.is_in_view(address) {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let generation = self.generation_of(address);
        self.cluster
            .decide_removal(Member::at(address), generation, true, wall);
        debug_assert!(
            !self.is_in_view(address),
            "a removed member is out of the view"
        );
        (RemoveOutcome::Removed, self.settle(now))
    }

    /// Says goodbye to every member that is up. Afterwards nothing has any effect on the view but
    /// an operator's word, and nothing is sent.
    pub fn leave(&mut self, now: Millis) -> Vec<Effect> {
        self.swim.leave(now);
        self.left = true;
        self.send()
    }

    /// One to be awaited, although SWIM may remember that it is down.
    fn newcomer(&self, address: Address) -> Peer {
        let mut peer = Peer::stranger();
        for (identity, up) in self.swim.members() {
            if identity.address == address && !up {
                peer.knows_down(identity);
            }
        }
        peer
    }

    /// Whether one more member may be taken in.
    fn has_room(&self) -> bool {
        self.peers.len() + 1 < self.parameters.members_max
    }

    fn is_in_view(&self, address: Address) -> bool {
        if address == self.own {
            return !self.is_removed();
        }
        self.peers.get(&address).is_some_and(|peer| {
            let removed = self.cluster.removes(Member::at(address), peer.generation);
            matches!(peer.standing(removed), Standing::Up | Standing::Awaited)
        })
    }

    fn is_removed(&self) -> bool {
        self.cluster
            .removes(Member::at(self.own), self.generation())
    }

    /// The life that this node lives.
    fn generation(&self) -> Generation {
        self.swim.identity().generation
    }

    /// The latest life known.
    fn generation_of(&self, address: Address) -> Generation {
        let peer = self.peers.get(&address);
        let met = peer.map_or(Generation::UNKNOWN, |peer| peer.generation);
        if address == self.own {
            self.generation()
        } else {
            met
        }
    }

    /// Who this node is.
    pub fn stranger(&self) -> Stranger {
        Stranger {
            member: Member::at(self.own),
            generation: self.generation(),
        }
    }

    /// Keeps members beyond the limit out: news of them are dropped, what they send is refused.
    fn limit(&self, datagram: &mut Datagram) -> Result<(), DatagramError> {
        let sender = datagram.sender().address;
        let max = self.parameters.members_max;
        let mut room = max.saturating_sub(self.peers.len() + 1);
        let mut admit = |address| {
            let known = address == self.own || self.peers.contains_key(&address);
            let admitted = known || room > 0;
            room -= usize::from(!known && admitted);
            admitted
        };
        if !admit(sender) {
            return Err(DatagramError::TooManyMembers(sender));
        }
        datagram.retain_subjects(|address| address == sender || admit(address));
        Ok(())
    }

    fn count_silence(&mut self, now: Millis) {
        self.silent_rounds = self.silent_rounds.saturating_add(1);
        if self.silent_rounds == SILENT_ROUNDS_MAX {
            self.swim.presume_all_down(now);
        }
    }

    fn announce(&mut self, now: Millis) {
        let missing = |(address, peer): (&Address, &Peer)| {
            let removed = self.cluster.removes(Member::at(*address), peer.generation);
            (!peer.up && !removed).then_some(*address)
        };
        let missing: Vec<Address> = self.peers.iter().filter_map(missing).collect();
        for address in missing {
            self.announce_to(address, now);
        }
    }

    fn announce_to(&mut self, address: Address, now: Millis) {
        let identity = Identity::new(address, self.generation_of(address));
        self.swim.announce(identity, now);
    }

    /// Takes over what SWIM believes, ends graces, and gathers what there is to do.
    fn settle(&mut self, now: Millis) -> Vec<Effect> {
        for (identity, up) in self.swim.members() {
            if !up && self.is_stale(identity) {
                continue;
            }
            let peer = self.peers.entry(identity.address);
            peer.or_insert_with(Peer::stranger).observe(identity, up);
        }
        let members: Vec<Member> = self.cluster.members().collect();
        for member in members.iter().filter(|it| it.address() != self.own) {
            let peer = self.peers.entry(member.address());
            peer.or_insert_with(Peer::stranger)
                .learn(self.cluster.generation(*member));
        }
        for (address, peer) in &mut self.peers {
            if self.cluster.is_retired(Member::at(*address)) {
                peer.stop_waiting();
            }
            peer.pass(now);
        }
        let mut effects = self.send();
        effects.extend(self.news().into_iter().map(Effect::Log));
        self.let_go();
        let known = self.known();
        if self.told.as_ref() != Some(&known) {
            self.told = Some(known.clone());
            effects.push(Effect::Changed(known));
        }
        effects
    }

    fn send(&mut self) -> Vec<Effect> {
        let datagrams = self.swim.take_datagrams().into_iter();
        datagrams
            .map(|(to, bytes)| Effect::Send { to, bytes })
            .collect()
    }

    /// What has happened since this was last asked.
    fn news(&mut self) -> Vec<Event> {
        let removed = self.is_removed();
        let own = match (std::mem::replace(&mut self.own_removed, removed), removed) {
            (false, true) => Some(Event::Removed(self.own)),
            (true, false) => Some(Event::Readmitted(self.own)),
            (true, true) | (false, false) => None,
        };
        let cluster = &self.cluster;
        let peers = self.peers.iter_mut().filter_map(|(address, peer)| {
            let removed = cluster.removes(Member::at(*address), peer.generation);
            peer.news(*address, removed)
        });
        let mut events: Vec<Event> = peers.chain(own).collect();
        events.append(&mut self.events);
        events.extend(self.map_news());
        events
    }

    fn known(&self) -> Known {
        let own = Member::at(self.own);
        let links = self.peers.iter().map(|(address, peer)| {
            let removed = self.cluster.removes(Member::at(*address), peer.generation);
            (*address, removed)
        });
        let shard_peers = self.cluster.shard_peers(own);
        Known {
            generation: self.generation(),
            cluster: match &self.told {
                Some(told) if *told.cluster == self.cluster => told.cluster.clone(),
                _ => Arc::new(self.cluster.clone()),
            },
            view: self.view(),
            removed: self.is_removed(),
            links: links.collect(),
            shard_peers: shard_peers.into_iter().map(Member::address).collect(),
        }
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
