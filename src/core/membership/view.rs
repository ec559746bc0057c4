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

pub use self::effect::{
    ForgetBlocker, ForgetReason, MembershipEffect, MembershipEvent, MembershipSnapshot,
};
pub use self::hearing::SenderState;
pub use self::maps::{MapChange, MapOutcome};
use self::peer::{PeerRecord, PeerStatus};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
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
    TooManyMembers,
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
    SelfForgotten,
}

/// Settings of the membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembershipConfig {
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
    own_address: Address,
    config: MembershipConfig,
    swim: Swim,
    /// The others: those who belong, and those who may.
    peers: BTreeMap<Address, PeerRecord>,
    cluster: ClusterState,
    /// Who this node was when it made the memory that it began with, if any, and in which life.
    previous_identity: Option<(Member, Generation)>,
    /// Whether this life has what there is to have.
    bootstrapped: bool,
    events: Vec<MembershipEvent>,
    /// When it last forgot somebody, or saw too few to decide that.
    forget_delay_start: Millis,
    /// Who of the forgotten was announced to last, in this turn through them.
    last_announced_forgotten: Option<Member>,
    /// This node's removal when events were last derived.
    reported_removed: bool,
    /// The map in force when events were last derived.
    reported_map: MapId,
    announce_due: Millis,
    /// Rounds of announcements since a datagram last arrived.
    silent_rounds: u32,
    /// As last given out.
    published: Option<MembershipSnapshot>,
    rng: ChaCha8Rng,
    left: bool,
}

impl Membership {
    /// A node that starts the life `identity` among `view` (itself counts or not, alike) at `now`, and knows this of the cluster, and who it was when it
    /// made the memory that it begins with.
    pub fn new(
        parameters: MembershipConfig,
        identity: Identity,
        view: &[Address],
        (cluster, before): (ClusterState, Option<(Member, Generation)>),
        mut rng: ChaCha8Rng,
        now: Millis,
    ) -> Self {
        let own = identity.address;
        let grace_end = now + parameters.grace_ms;
        let is_called =
            |address: Address| address != own && !cluster.is_retired(Member::new(address));
        let named = view.iter().filter(|address| is_called(**address));
        Self {
            own_address: own,
            config: parameters,
            swim: Swim::new(identity, parameters.timing, ChaCha8Rng::from_rng(&mut rng)),
            peers: named
                .map(|a| (*a, PeerRecord::configured(grace_end)))
                .collect(),
            reported_map: cluster.active_map().id(),
            cluster,
            previous_identity: before,
            bootstrapped: false,
            events: Vec::new(),
            forget_delay_start: now,
            last_announced_forgotten: None,
            reported_removed: false,
            announce_due: now,
            silent_rounds: 0,
            published: None,
            rng,
            left: false,
        }
    }

    /// The replicas believed up, this one included unless removed, sorted.
    pub fn view(&self) -> Vec<Address> {
        let others = self.peers.keys().copied().filter(|a| self.is_in_view(*a));
        let own = (!self.is_removed()).then_some(self.own_address);
        let mut view: Vec<Address> = others.chain(own).collect();
        view.sort_unstable();
        view
    }

    /// The cluster as this node knows it.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// When [`Membership::tick`] next has something to do; `None` once this node has left.
    pub fn next_due(&self) -> Option<Millis> {
        let graces = self.peers.values().filter_map(PeerRecord::awaited_until);
        let due = graces
            .chain(self.swim.next_due())
            .fold(self.announce_due, Millis::min);
        (!self.left).then_some(due)
    }

    /// Does all that is due by `now`. The first call also gives out the state at the start.
    pub fn tick(&mut self, now: Millis) -> Vec<MembershipEffect> {
        if self.left {
            return Vec::new();
        }
        self.swim.advance(now);
        if self.announce_due <= now {
            self.announce_due = now + ANNOUNCE_MS;
            self.count_silent_round(now);
            self.announce(now);
            self.announce_to_forgotten(now);
        }
        self.reconcile(now)
    }

    /// Takes in a datagram of a peer.
    ///
    /// # Errors
    /// Refuses what is malformed, misdirected or too much. Nothing was changed then.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        now: Millis,
    ) -> Result<Vec<MembershipEffect>, DatagramError> {
        if self.left {
            return Ok(Vec::new());
        }
        let mut datagram = Datagram::parse(bytes)?;
        // Keeps others from bringing the forgotten back as members that are down.
        datagram.retain_news_of_down(|identity| !self.is_stale(identity));
        self.enforce_member_limit(&mut datagram)?;
        self.swim.receive(&datagram, now)?;
        self.silent_rounds = 0;
        if datagram.is_announcement() {
            self.swim.report_down(datagram.sender());
        }
        Ok(self.reconcile(now))
    }

    /// Whether this life has what there is to have, from now on.
    pub fn set_bootstrapped(&mut self, joined: bool) {
        self.bootstrapped = joined;
    }

    /// Takes `address` into the view: back, if it was removed; awaited for the grace, if it is not up.
    pub fn add(
        &mut self,
        address: Address,
        now: Millis,
        wall: u64,
    ) -> (AddOutcome, Vec<MembershipEffect>) {
        let (member, generation) = (Member::new(address), self.generation_of(address));
        if self.is_in_view(address) {
            // Somebody else may have removed it, and that has not got here yet.
            self.cluster
                .set_removal_mark(member, generation, false, wall);
            return (AddOutcome::AlreadyPresent, self.reconcile(now));
        }
        let is_known = address == self.own_address || self.peers.contains_key(&address);
        if !is_known && !self.has_room() {
            return (AddOutcome::TooManyMembers, Vec::new());
        }
        if self.cluster.is_removed(member, generation) || self.cluster.is_retired(member) {
            self.cluster
                .set_removal_mark(member, generation, false, wall);
            self.renew_if_ended(now, wall);
        }
        if address != self.own_address {
            let newcomer = self.new_peer_record(address);
            let peer = self.peers.entry(address).or_insert(newcomer);
            if !peer.up {
                peer.await_until(now + self.config.grace_ms);
                self.announce_to(address, now);
            }
        }
        debug_assert!(self.is_in_view(address), "an added member is in the view");
        (AddOutcome::Added, self.reconcile(now))
    }

    /// Takes the present life of `address` out of the view, here and, as the mark spreads, everywhere.
    pub fn remove(
        &mut self,
        address: Address,
        now: Millis,
        wall: u64,
    ) -> (RemoveOutcome, Vec<MembershipEffect>) {
        if !self.is_in_view(address) {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let generation = self.generation_of(address);
        self.cluster
            .set_removal_mark(Member::new(address), generation, true, wall);
        debug_assert!(
            !self.is_in_view(address),
            "a removed member is out of the view"
        );
        (RemoveOutcome::Removed, self.reconcile(now))
    }

    /// Says goodbye to every member that is up. Afterwards nothing has any effect on the view but
    /// an operator's word, and nothing is sent.
    pub fn leave(&mut self, now: Millis) -> Vec<MembershipEffect> {
        self.swim.leave(now);
        self.left = true;
        self.take_datagrams()
    }

    /// One to be awaited, although SWIM may remember that it is down.
    fn new_peer_record(&self, address: Address) -> PeerRecord {
        let mut peer = PeerRecord::discovered();
        for (identity, up) in self.swim.members() {
            if identity.address == address && !up {
                peer.ignore_down_report(identity);
            }
        }
        peer
    }

    /// Whether one more member may be taken in.
    fn has_room(&self) -> bool {
        self.peers.len() + 1 < self.config.members_max
    }

    fn is_in_view(&self, address: Address) -> bool {
        if address == self.own_address {
            return !self.is_removed();
        }
        self.peers.get(&address).is_some_and(|peer| {
            let removed = self
                .cluster
                .is_removed(Member::new(address), peer.generation);
            matches!(peer.status(removed), PeerStatus::Up | PeerStatus::Awaited)
        })
    }

    fn is_removed(&self) -> bool {
        self.cluster
            .is_removed(Member::new(self.own_address), self.generation())
    }

    /// The life that this node lives.
    fn generation(&self) -> Generation {
        self.swim.identity().generation
    }

    /// The latest life known.
    fn generation_of(&self, address: Address) -> Generation {
        let peer = self.peers.get(&address);
        let met = peer.map_or(Generation::UNKNOWN, |peer| peer.generation);
        if address == self.own_address {
            self.generation()
        } else {
            met
        }
    }

    /// Who this node is.
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            member: Member::new(self.own_address),
            generation: self.generation(),
        }
    }

    /// Keeps members beyond the limit out: news of them are dropped, what they send is refused.
    fn enforce_member_limit(&self, datagram: &mut Datagram) -> Result<(), DatagramError> {
        let sender = datagram.sender().address;
        let max = self.config.members_max;
        let mut room = max.saturating_sub(self.peers.len() + 1);
        let mut admit = |address| {
            let known = address == self.own_address || self.peers.contains_key(&address);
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

    fn count_silent_round(&mut self, now: Millis) {
        self.silent_rounds = self.silent_rounds.saturating_add(1);
        if self.silent_rounds == SILENT_ROUNDS_MAX {
            self.swim.presume_all_down(now);
        }
    }

    fn announce(&mut self, now: Millis) {
        let missing = |(address, peer): (&Address, &PeerRecord)| {
            let removed = self
                .cluster
                .is_removed(Member::new(*address), peer.generation);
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
    fn reconcile(&mut self, now: Millis) -> Vec<MembershipEffect> {
        for (identity, up) in self.swim.members() {
            if !up && self.is_stale(identity) {
                continue;
            }
            let peer = self.peers.entry(identity.address);
            peer.or_insert_with(PeerRecord::discovered)
                .observe(identity, up);
        }
        let members: Vec<Member> = self.cluster.members().collect();
        for member in members.iter().filter(|it| it.address() != self.own_address) {
            let peer = self.peers.entry(member.address());
            peer.or_insert_with(PeerRecord::discovered)
                .record_generation(self.cluster.generation(*member));
        }
        for (address, peer) in &mut self.peers {
            if self.cluster.is_retired(Member::new(*address)) {
                peer.end_grace();
            }
            peer.advance(now);
        }
        let mut effects = self.take_datagrams();
        effects.extend(self.take_events().into_iter().map(MembershipEffect::Log));
        self.prune_peers();
        let known = self.snapshot();
        if self.published.as_ref() != Some(&known) {
            self.published = Some(known.clone());
            effects.push(MembershipEffect::Changed(known));
        }
        effects
    }

    fn take_datagrams(&mut self) -> Vec<MembershipEffect> {
        let datagrams = self.swim.take_datagrams().into_iter();
        datagrams
            .map(|(to, bytes)| MembershipEffect::Send { to, bytes })
            .collect()
    }

    /// What has happened since this was last asked.
    fn take_events(&mut self) -> Vec<MembershipEvent> {
        let removed = self.is_removed();
        let own = match (
            std::mem::replace(&mut self.reported_removed, removed),
            removed,
        ) {
            (false, true) => Some(MembershipEvent::Removed(self.own_address)),
            (true, false) => Some(MembershipEvent::Readmitted(self.own_address)),
            (true, true) | (false, false) => None,
        };
        let cluster = &self.cluster;
        let peers = self.peers.iter_mut().filter_map(|(address, peer)| {
            let removed = cluster.is_removed(Member::new(*address), peer.generation);
            peer.take_event(*address, removed)
        });
        let mut events: Vec<MembershipEvent> = peers.chain(own).collect();
        events.append(&mut self.events);
        events.extend(self.take_map_event());
        events
    }

    fn snapshot(&self) -> MembershipSnapshot {
        let own = Member::new(self.own_address);
        let links = self.peers.iter().map(|(address, peer)| {
            let removed = self
                .cluster
                .is_removed(Member::new(*address), peer.generation);
            (*address, removed)
        });
        let shard_peers = self.cluster.shard_peers(own);
        MembershipSnapshot {
            generation: self.generation(),
            cluster: match &self.published {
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
