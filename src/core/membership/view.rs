//! This node's view of the cluster: which members are up, down, removed or forgotten.
//!
//! - The *members* are the nodes in the [`ClusterState`]. A node becomes a member when any node
//!   lists it in `VIEW`, or when it sends a heartbeat. It stays a member until it is forgotten.
//! - The *view* holds the nodes that the SWIM failure detector reports up, and the nodes within
//!   their *grace period*. It omits the nodes that an operator has removed, even if they are up.
//! - A grace period gives a node time to respond. It begins at start-up or with `PUT /view`, and
//!   ends early if the node responds or a peer reports it down. An added address that never
//!   responds is dropped at the end of its grace period, without becoming a member.
//!
//! Every [`ANNOUNCE_MS`] this node announces itself to each member that is neither up nor removed.
//! It therefore finds a member within that time after a start or the end of a partition.
//!
//! [`Membership`] performs no I/O. It takes time and randomness as arguments and returns
//! [`MembershipEffect`]s in a deterministic order.

mod effect;
mod forgetting;
mod heartbeats;
mod maps;
mod peer;

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

pub use self::effect::{
    ForgetBlocker, ForgetReason, MembershipEffect, MembershipEvent, MembershipSnapshot,
};
pub use self::heartbeats::SenderState;
pub use self::maps::{MapChange, MapOutcome};
use self::peer::{PeerRecord, PeerStatus};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::swim::{Datagram, DatagramError, Identity, Swim, Timing};
use crate::core::sharding::map::MapId;

/// How often this node announces itself to the members that are not up. It notices within this time
/// that a partition has healed.
pub const ANNOUNCE_MS: u64 = 250;

/// After this many announcement rounds (3 s) without any datagram, the node assumes that it is
/// isolated and marks all peers down. SWIM probes one member at a time, so it would take too long
/// to find ten or more members down. The limit counts rounds rather than time, so a process that
/// was paused does not conclude that it is isolated.
const SILENT_ROUNDS_MAX: u32 = 12;

/// The result of a request to add a node to the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddOutcome {
    /// The node is now in the view. If it does not respond, it leaves when its grace period ends.
    Added,
    /// The node was already in the view.
    AlreadyPresent,
    /// The member limit is reached; nothing was changed.
    TooManyMembers,
}

/// The result of a request to remove a node from the view or to forget it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoveOutcome {
    /// The node has left this node's view. Other nodes remove it when heartbeats bring them the
    /// news.
    Removed,
    /// The node has left the view, and this node no longer waits for its writes. Other nodes do the
    /// same when heartbeats bring them the news.
    Forgotten,
    /// The node to remove is not in the view, or the node to forget is unknown; nothing was
    /// changed.
    NotInView,
    /// The cluster has forgotten (stopped waiting for) the node that received the request. Such a
    /// node may not forget others, so nothing was changed.
    SelfForgotten,
}

/// The settings of [`Membership`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembershipConfig {
    /// The failure detector's probe interval and timeouts.
    pub timing: Timing,
    /// The grace period in milliseconds: how long a new node stays in the view without responding.
    pub grace_ms: u64,
    /// How long a member may be down before this node forgets it, in milliseconds; 0 for never.
    pub forget_after_ms: u64,
    /// The maximum number of members, including this node. The nodes in `VIEW` are always accepted.
    pub members_max: usize,
}

/// One node's membership state machine. Methods return the effects that the caller must perform.
#[derive(Debug)]
pub struct Membership {
    own_address: Address,
    config: MembershipConfig,
    swim: Swim,
    /// A record for every other member. A node that is not a member has a record only while it is
    /// up or still has time to respond.
    peers: BTreeMap<Address, PeerRecord>,
    cluster: ClusterState,
    /// The address and generation that wrote the checkpoint from which this node started, if any.
    previous_identity: Option<(Member, Generation)>,
    /// True once the replica has copied its initial data. Until then, this node does not forget
    /// members automatically.
    bootstrapped: bool,
    /// Events that have not been returned as effects yet.
    events: Vec<MembershipEvent>,
    /// The start of the delay before this node may automatically forget another member. The delay
    /// restarts whenever this node forgets a member or finds that it is not allowed to.
    forget_delay_start: Millis,
    /// This node announces itself to the forgotten members in turn. This is the member that had the
    /// last turn, or `None` if the next turn goes to the first member.
    last_announced_forgotten: Option<Member>,
    /// Whether this node was removed from the view, as of the last `take_events` call.
    reported_removed: bool,
    /// The ID of the active shard map, as of the last `take_events` call.
    reported_map: MapId,
    announce_due: Millis,
    /// The number of announcement rounds since a datagram last arrived.
    silent_rounds: u32,
    /// The snapshot in the last [`MembershipEffect::Changed`]; `None` before the first one.
    published: Option<MembershipSnapshot>,
    rng: ChaCha8Rng,
    /// True once this node has announced, through [`Membership::leave`], that it is leaving.
    left: bool,
}

impl Membership {
    /// Creates the membership of a node that starts at `now`. `view` lists the configured nodes and
    /// may include this one. `previous_identity` is the address and generation that wrote the
    /// node's checkpoint, if it has one.
    pub fn new(
        config: MembershipConfig,
        identity: Identity,
        view: &[Address],
        (cluster, previous_identity): (ClusterState, Option<(Member, Generation)>),
        mut rng: ChaCha8Rng,
        now: Millis,
    ) -> Self {
        let own = identity.address;
        let grace_end = now + config.grace_ms;
        let is_contacted =
            |address: Address| address != own && !cluster.is_retired(Member::new(address));
        let configured = view.iter().filter(|address| is_contacted(**address));
        Self {
            own_address: own,
            config,
            swim: Swim::new(identity, config.timing, ChaCha8Rng::from_rng(&mut rng)),
            peers: configured
                .map(|a| (*a, PeerRecord::configured(grace_end)))
                .collect(),
            reported_map: cluster.active_map().id(),
            cluster,
            previous_identity,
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

    /// Returns the nodes in the view, sorted. Includes this node unless it is removed.
    pub fn view(&self) -> Vec<Address> {
        let others = self.peers.keys().copied().filter(|a| self.is_in_view(*a));
        let own = (!self.is_removed()).then_some(self.own_address);
        let mut view: Vec<Address> = others.chain(own).collect();
        view.sort_unstable();
        view
    }

    /// Returns this node's copy of the replicated membership state.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// Returns the time at which [`Membership::tick`] is next due; `None` once this node has left.
    pub fn next_due(&self) -> Option<Millis> {
        let graces = self.peers.values().filter_map(PeerRecord::awaited_until);
        let due = graces
            .chain(self.swim.next_due())
            .fold(self.announce_due, Millis::min);
        (!self.left).then_some(due)
    }

    /// Runs the timers that are due by `now`. The first call also publishes the initial snapshot.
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

    /// Processes a SWIM datagram from a peer.
    ///
    /// # Errors
    /// [`DatagramError`] if the datagram is malformed, is addressed to another node, or comes from
    /// a node beyond the member limit. Nothing was changed.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        now: Millis,
    ) -> Result<Vec<MembershipEffect>, DatagramError> {
        if self.left {
            return Ok(Vec::new());
        }
        let mut datagram = Datagram::parse(bytes)?;
        // Otherwise a peer's gossip would bring a forgotten node back as a member that is down.
        datagram.retain_news_of_down(|identity| !self.is_stale(identity));
        self.enforce_member_limit(&mut datagram)?;
        self.swim.receive(&datagram, now)?;
        self.silent_rounds = 0;
        if datagram.is_announcement() {
            self.swim.report_down(datagram.sender());
        }
        Ok(self.reconcile(now))
    }

    /// Records whether the replica has copied its initial data. Until it has, this node does not
    /// forget members automatically.
    pub fn set_bootstrapped(&mut self, bootstrapped: bool) {
        self.bootstrapped = bootstrapped;
    }

    /// Adds `address` to the view, undoing any earlier removal. If the node is not up, it gets a
    /// grace period in which to respond.
    pub fn add(
        &mut self,
        address: Address,
        now: Millis,
        wall_ms: u64,
    ) -> (AddOutcome, Vec<MembershipEffect>) {
        let (member, generation) = (Member::new(address), self.generation_of(address));
        if self.is_in_view(address) {
            // The new mark overrides an earlier removal that has not reached this node yet.
            self.cluster
                .set_removal_mark(member, generation, false, wall_ms);
            return (AddOutcome::AlreadyPresent, self.reconcile(now));
        }
        let is_known = address == self.own_address || self.peers.contains_key(&address);
        if !is_known && !self.has_room() {
            return (AddOutcome::TooManyMembers, Vec::new());
        }
        if self.cluster.is_removed(member, generation) || self.cluster.is_retired(member) {
            self.cluster
                .set_removal_mark(member, generation, false, wall_ms);
            self.renew_if_ended(now, wall_ms);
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

    /// Removes the node at `address` from the view until it restarts or an operator adds it again.
    /// Heartbeats carry the removal to the other nodes.
    pub fn remove(
        &mut self,
        address: Address,
        now: Millis,
        wall_ms: u64,
    ) -> (RemoveOutcome, Vec<MembershipEffect>) {
        if !self.is_in_view(address) {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let generation = self.generation_of(address);
        self.cluster
            .set_removal_mark(Member::new(address), generation, true, wall_ms);
        debug_assert!(
            !self.is_in_view(address),
            "a removed member is out of the view"
        );
        (RemoveOutcome::Removed, self.reconcile(now))
    }

    /// Notifies every member that is up that this node is leaving. Afterwards the node sends no
    /// datagrams, and only an operator's request changes its view.
    pub fn leave(&mut self, now: Millis) -> Vec<MembershipEffect> {
        self.swim.leave(now);
        self.left = true;
        self.take_datagrams()
    }

    /// Creates the record for an address that an operator adds. The record ignores any earlier SWIM
    /// report that the address is down, so the node gets its full time to respond.
    fn new_peer_record(&self, address: Address) -> PeerRecord {
        let mut peer = PeerRecord::discovered();
        for (identity, up) in self.swim.members() {
            if identity.address == address && !up {
                peer.ignore_down_report(identity);
            }
        }
        peer
    }

    /// True if the member limit allows one more peer.
    fn has_room(&self) -> bool {
        self.peers.len() + 1 < self.config.members_max
    }

    fn is_in_view(&self, address: Address) -> bool {
        if address == self.own_address {
            return !self.is_removed();
        }
        self.peers.get(&address).is_some_and(|peer| {
            let status = peer.status(self.is_peer_removed(address, peer));
            matches!(status, PeerStatus::Up | PeerStatus::Awaited)
        })
    }

    fn is_peer_removed(&self, address: Address, peer: &PeerRecord) -> bool {
        let member = Member::new(address);
        self.cluster.is_removed(member, peer.generation)
    }

    fn is_removed(&self) -> bool {
        self.cluster
            .is_removed(Member::new(self.own_address), self.generation())
    }

    /// Returns this node's generation, the number that identifies its current run.
    fn generation(&self) -> Generation {
        self.swim.identity().generation
    }

    /// Returns the latest known generation of the node at `address`.
    fn generation_of(&self, address: Address) -> Generation {
        let peer = self.peers.get(&address);
        let known = peer.map_or(Generation::UNKNOWN, |peer| peer.generation);
        if address == self.own_address {
            self.generation()
        } else {
            known
        }
    }

    /// Returns this node's address and current generation.
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            member: Member::new(self.own_address),
            generation: self.generation(),
        }
    }

    /// Keeps a datagram from adding more nodes than `members_max` allows. Removes the gossip about
    /// unknown nodes that do not fit, and rejects the datagram if its sender does not fit.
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
            (!peer.up && !self.is_peer_removed(*address, peer)).then_some(*address)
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

    /// Updates the peer records from SWIM and the cluster state, ends expired grace periods, and
    /// returns the resulting effects.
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
        for member in members
            .iter()
            .filter(|member| member.address() != self.own_address)
        {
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
        let snapshot = self.snapshot();
        if self.published.as_ref() != Some(&snapshot) {
            self.published = Some(snapshot.clone());
            effects.push(MembershipEffect::Changed(snapshot));
        }
        effects
    }

    fn take_datagrams(&mut self) -> Vec<MembershipEffect> {
        let datagrams = self.swim.take_datagrams().into_iter();
        datagrams
            .map(|(to, bytes)| MembershipEffect::Send { to, bytes })
            .collect()
    }

    /// Returns the events since the last call.
    fn take_events(&mut self) -> Vec<MembershipEvent> {
        let removed = self.is_removed();
        let was_removed = std::mem::replace(&mut self.reported_removed, removed);
        let own = match (was_removed, removed) {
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
        let peers = self.peers.iter();
        let links = peers.map(|(address, peer)| (*address, self.is_peer_removed(*address, peer)));
        let shard_peers = self.cluster.shard_peers(own);
        MembershipSnapshot {
            generation: self.generation(),
            cluster: match &self.published {
                Some(published) if *published.cluster == self.cluster => published.cluster.clone(),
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
