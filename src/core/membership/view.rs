//! This node's view of the cluster: which members are up, down, removed or forgotten.
//!
//! - The *members* are the nodes in the [`ClusterState`]. A node becomes a member when any node
//!   lists it in the setting `VIEW`, or when it sends a heartbeat. It stays a member until it is
//!   *forgotten*, which means that the cluster stops waiting for its writes.
//! - The *view* holds the members that are up, and the nodes within their *grace period*. It omits
//!   the nodes that an operator has removed, even if they are up.
//! - A grace period gives a node time to respond. It begins at start-up or with `PUT /view`, and
//!   ends early if the node is up. The grace period that begins at start-up also ends if a peer
//!   reports the node down. An added address that never responds is dropped without becoming a
//!   member.
//! - A *stranger* is a node that has a link, but is not a member and was not added by an operator.
//!   It has no effect on the view or the member limit until one of its heartbeats is accepted.
//!
//! [`Membership`] performs no I/O. It takes time and randomness as arguments and returns
//! [`MembershipEffect`]s in a deterministic order.

mod effect;
mod forgetting;
mod heartbeats;
mod links;
mod maps;
mod notes;
mod peer;

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::ChaCha8Rng;

pub use self::effect::{
    ForgetBlocker, ForgetReason, MemberNotes, MembershipEffect, MembershipEvent, MembershipSnapshot,
};
pub use self::heartbeats::SenderState;
pub use self::maps::{MapChange, MapOutcome};
use self::peer::{PeerRecord, PeerStatus};
use crate::core::Millis;
use crate::core::collect::CollectTree;
use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, Zone};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::liveness::LivenessReport;
use crate::core::membership::regions::KnownRegions;
use crate::core::membership::upgrade::UpgradeCheck;
use crate::core::sharding::map::MapId;

/// The interval of the membership timer. A peer's liveness report takes effect within this time. In
/// each interval, the node also tries to contact one forgotten member.
pub const ROUND_MS: u64 = 250;

/// A tick that is late by more than this shows that the process was paused. The node's links could
/// not reconnect during the pause, so each suspected peer gets its full timeout again.
const PAUSE_MS: u64 = 500;

/// The result of a request to add a node to the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddOutcome {
    /// The node is now in the view. If the node does not respond, it leaves the view when its grace
    /// period ends.
    Added,
    /// The node was already in the view.
    AlreadyPresent,
    /// The member limit is reached; nothing was changed.
    TooManyMembers,
}

/// The result of a request to remove a node from the view or to forget it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoveOutcome {
    /// The named node has been removed from this node's view. The other nodes remove the named node
    /// from their views when they learn of the request from heartbeats.
    Removed,
    /// The named node has left the view, and this node no longer waits for the named node's writes.
    /// Other nodes do the same when they learn of the request from heartbeats.
    Forgotten,
    /// The node to remove is not in the view, or the node to forget is unknown; nothing was
    /// changed.
    NotInView,
    /// The cluster has forgotten (stopped waiting for) the node that received the request. Such a
    /// node may not forget others, so nothing was changed.
    SelfForgotten,
}

/// The settings of [`Membership`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipConfig {
    /// This node's zone, if it has one.
    pub zone: Option<Zone>,
    /// The region of this node's Redis port; `None` if the node has no such port.
    pub site: Option<Zone>,
    /// How long a member still counts as up after the last evidence that it is alive, in
    /// milliseconds.
    pub suspicion_ms: u64,
    /// The grace period in milliseconds: how long a new node stays in the view without responding.
    pub grace_ms: u64,
    /// How long a member may be down before this node forgets the member (stops waiting for the
    /// member's writes), in milliseconds; 0 for never.
    pub forget_after_ms: u64,
    /// The maximum number of members, including this node. The nodes in `VIEW` are always accepted.
    pub members_max: usize,
}

/// One node's membership state machine. Methods return the effects that the caller must perform.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Membership {
    own_address: Address,
    /// Identifies this node's current run.
    generation: Generation,
    config: MembershipConfig,
    /// The member table, with a record for every other member. A node that is not a member has a
    /// record only while that node is up, has time to respond, or has a link.
    peers: BTreeMap<Address, PeerRecord>,
    cluster: ClusterState,
    regions: KnownRegions,
    upgrade: UpgradeCheck,
    /// The notes of the last [`MembershipEffect::StoreNotes`].
    stored_notes: MemberNotes,
    /// The address and generation that wrote the checkpoint from which this node started, if any.
    previous_identity: Option<(Member, Generation)>,
    /// True once the replica has copied its initial data. Until then, this node does not forget
    /// members automatically.
    bootstrapped: bool,
    /// True while this node's disk hangs. The node has then closed its links, so the silence of its
    /// peers does not show that those peers are down.
    is_disk_hung: bool,
    /// Events that have not been returned as effects yet.
    events: Vec<MembershipEvent>,
    /// The start of the delay before this node may automatically forget another member. The delay
    /// restarts whenever this node forgets a member or finds that it is not allowed to forget any.
    forget_delay_start: Millis,
    /// The last time at which this node found itself on the smaller side of a partition.
    outnumbered_at: Millis,
    /// The forgotten member that this node last tried to contact. The node tries the forgotten
    /// members in address order. `None` if the next attempt starts the cycle again.
    last_probed: Option<Member>,
    /// The ID of the active shard map, as of the last `take_events` call.
    reported_map: MapId,
    round_due: Millis,
    /// The earliest time at which a peer's grace period or suspicion timeout ends, if any is
    /// running.
    next_deadline: Option<Millis>,
    /// True if the peers' liveness reports or the member table have changed since the reports were
    /// last evaluated.
    indirect_evidence_outdated: bool,
    /// The report in the last [`MembershipEffect::Announce`]; `None` before the first one.
    announced: Option<Arc<LivenessReport>>,
    /// The snapshot in the last [`MembershipEffect::Changed`]; `None` before the first one.
    published: Option<MembershipSnapshot>,
    rng: ChaCha8Rng,
    /// True once [`Membership::leave`] has been called.
    left: bool,
}

impl Membership {
    /// Creates the membership of a node that starts at `now`. `view` lists the configured nodes and
    /// may include this one. `previous_identity` is the address and generation that wrote the
    /// node's checkpoint, if the node has a checkpoint.
    pub fn new(
        config: MembershipConfig,
        identity: NodeIdentity,
        view: &[Address],
        cluster: ClusterState,
        previous_identity: Option<(Member, Generation)>,
        rng: ChaCha8Rng,
        now: Millis,
    ) -> Self {
        let own = identity.member.address();
        let grace_end = now + config.grace_ms;
        let is_contacted =
            |address: Address| address != own && !cluster.is_retired(Member::new(address));
        let configured = view.iter().filter(|address| is_contacted(**address));
        Self {
            own_address: own,
            generation: identity.generation,
            config,
            peers: configured
                .map(|a| (*a, PeerRecord::configured(grace_end)))
                .collect_map(),
            reported_map: cluster.active_map().id(),
            cluster,
            regions: KnownRegions::default(),
            upgrade: UpgradeCheck::new(now),
            stored_notes: MemberNotes::default(),
            previous_identity,
            bootstrapped: false,
            is_disk_hung: false,
            events: Vec::new(),
            forget_delay_start: now,
            outnumbered_at: now,
            last_probed: None,
            round_due: now,
            next_deadline: None,
            indirect_evidence_outdated: true,
            announced: None,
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
        (!self.left).then(|| {
            self.round_due
                .min(self.next_deadline.unwrap_or(Millis::MAX))
        })
    }

    /// Evaluates new liveness reports from peers, and runs the timers that are due by `now`. The
    /// first call also publishes the initial snapshot.
    pub fn tick(&mut self, now: Millis) -> Vec<MembershipEffect> {
        let Some(due) = self.next_due() else {
            return Vec::new();
        };
        let mut effects = Vec::new();
        if self.indirect_evidence_outdated {
            self.evaluate_indirect_evidence();
        }
        let was_paused = now > due + PAUSE_MS;
        let has_expiry = self.next_deadline.is_some_and(|deadline| deadline <= now);
        let has_new_map = self.confirm_initial_map();
        if self.indirect_evidence_outdated || has_expiry || was_paused || has_new_map {
            for peer in self.peers.values_mut() {
                if was_paused {
                    peer.prolong_suspicion(now + self.config.suspicion_ms);
                }
                peer.expire(now);
            }
            effects = self.reconcile(now);
            self.indirect_evidence_outdated = false;
        }
        if self.round_due <= now {
            self.round_due = now + ROUND_MS;
            effects.extend(self.next_probe().map(MembershipEffect::Probe));
        }
        effects
    }

    /// Records whether the replica has copied its initial data. Until the copy is complete, this
    /// node does not forget members automatically.
    pub fn set_bootstrapped(&mut self, bootstrapped: bool) {
        self.bootstrapped = bootstrapped;
    }

    /// Records whether this node's disk hangs. While the disk hangs, this node does not forget
    /// members automatically.
    pub fn set_disk_hung(&mut self, is_hung: bool) {
        self.is_disk_hung = is_hung;
    }

    /// Adds `address` to the view, undoing any earlier removal. If the node is not up, it gets a
    /// grace period in which to respond.
    pub fn add(
        &mut self,
        address: Address,
        now: Millis,
        wall_ms: u64,
    ) -> (AddOutcome, Vec<MembershipEffect>) {
        let member = Member::new(address);
        let generation = self.generation_of(address);
        if self.is_in_view(address) {
            // Record the addition although the node is in the view. The record overrides any
            // earlier removal that has not reached this node yet.
            self.cluster
                .set_removal_mark(member, generation, false, wall_ms);
            return (AddOutcome::AlreadyPresent, self.reconcile(now));
        }
        let is_known = address == self.own_address || self.peer(address).is_some();
        if !is_known && !self.has_room() {
            return (AddOutcome::TooManyMembers, Vec::new());
        }
        if self.cluster.is_removed(member, generation) || self.cluster.is_retired(member) {
            self.cluster
                .set_removal_mark(member, generation, false, wall_ms);
            self.renew_if_ended(wall_ms);
        }
        if address != self.own_address {
            let peer = self.peers.entry(address).or_default();
            peer.await_until(now + self.config.grace_ms);
        }
        debug_assert!(self.is_in_view(address), "an added member is in the view");
        (AddOutcome::Added, self.reconcile(now))
    }

    /// Removes the node at `address` from the view until that node restarts or an operator adds it
    /// again. Heartbeats carry the removal to the other nodes.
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

    /// Records that this node is leaving. Afterwards it ignores its peers and has no timers, so
    /// only an operator's request changes its view.
    pub fn leave(&mut self) {
        self.left = true;
    }

    /// Returns the record of the node at `address`, unless that node is a stranger: it has a link,
    /// but is neither a member nor added by an operator.
    fn peer(&self, address: Address) -> Option<&PeerRecord> {
        self.peers.get(&address).filter(|peer| !peer.is_stranger())
    }

    /// Returns the records of the peers, in address order. Omits strangers, which have a link but
    /// are neither members nor added by an operator.
    fn known_peers(&self) -> impl Iterator<Item = (Address, &PeerRecord)> {
        let known = self.peers.iter().filter(|(_, peer)| !peer.is_stranger());
        known.map(|(address, peer)| (*address, peer))
    }

    /// True if the member limit allows one more peer.
    fn has_room(&self) -> bool {
        self.known_peers().count() + 1 < self.config.members_max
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
            .is_removed(Member::new(self.own_address), self.generation)
    }

    /// Returns the latest known generation of the node at `address`.
    fn generation_of(&self, address: Address) -> Generation {
        let peer = self.peers.get(&address);
        let known = peer.map_or(Generation::UNKNOWN, |peer| peer.generation);
        if address == self.own_address {
            self.generation
        } else {
            known
        }
    }

    /// Returns this node's address and current generation.
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            member: Member::new(self.own_address),
            generation: self.generation,
        }
    }

    /// Updates the member table from the cluster state and from the failure detector's evidence,
    /// and returns the resulting effects. This method reads the whole table, so callers skip it if
    /// nothing has changed.
    fn reconcile(&mut self, now: Millis) -> Vec<MembershipEffect> {
        self.indirect_evidence_outdated = true;
        for member in self.cluster.members() {
            if member.address() != self.own_address {
                let peer = self.peers.entry(member.address()).or_default();
                peer.record_member(self.cluster.generation(member));
            }
        }
        for (address, peer) in self.peers.iter_mut().filter(|(_, it)| !it.is_stranger()) {
            if self.cluster.is_retired(Member::new(*address)) {
                peer.end_grace();
            }
            peer.update(now, self.config.suspicion_ms);
        }
        let events = self.take_events().into_iter();
        let mut effects: Vec<MembershipEffect> = events.map(MembershipEffect::Log).collect();
        self.prune_peers();
        self.next_deadline = self.peers.values().filter_map(PeerRecord::deadline).min();
        effects.extend(self.take_announcement());
        let snapshot = self.snapshot();
        if self.published.as_ref() != Some(&snapshot) {
            self.published = Some(snapshot.clone());
            effects.push(MembershipEffect::Changed(snapshot));
        }
        effects
    }

    /// Returns the events since the last published snapshot.
    fn take_events(&mut self) -> Vec<MembershipEvent> {
        let was_removed = self.published.as_ref().is_some_and(|it| it.removed);
        let own = match (was_removed, self.is_removed()) {
            (false, true) => Some(MembershipEvent::Removed(self.own_address)),
            (true, false) => Some(MembershipEvent::Readmitted(self.own_address)),
            (true, true) | (false, false) => None,
        };
        let cluster = &self.cluster;
        let known = self.peers.iter_mut().filter(|(_, it)| !it.is_stranger());
        let peers = known.filter_map(|(address, peer)| {
            let removed = cluster.is_removed(Member::new(*address), peer.generation);
            peer.take_event(*address, removed)
        });
        let mut events: Vec<MembershipEvent> = peers.chain(own).collect();
        events.append(&mut self.events);
        events.extend(self.take_map_event());
        events
    }

    /// Returns the last published snapshot, unless the cluster state has changed since.
    fn snapshot_of_same_cluster(&self) -> Option<&MembershipSnapshot> {
        let published = self.published.as_ref();
        published.filter(|published| *published.cluster == self.cluster)
    }

    fn snapshot(&self) -> MembershipSnapshot {
        let peers = self.known_peers();
        let links = peers.map(|(address, peer)| (address, self.is_peer_removed(address, peer)));
        let (cluster, shard_peers) = if let Some(same) = self.snapshot_of_same_cluster() {
            (same.cluster.clone(), same.shard_peers.clone())
        } else {
            let shard_peers = self.cluster.shard_peers(Member::new(self.own_address));
            let shard_peers = shard_peers.into_iter().map(Member::address);
            (Arc::new(self.cluster.clone()), shard_peers.collect())
        };
        let unreached = self.known_peers().filter(|(_, peer)| peer.is_unreached());
        MembershipSnapshot {
            generation: self.generation,
            cluster,
            view: self.view(),
            unreached: unreached.map(|(address, _)| address).collect(),
            removed: self.is_removed(),
            links: links.collect(),
            shard_peers,
            is_upgraded: self.is_upgraded(),
        }
    }
}

#[cfg(test)]
mod tests {
    mod automatic;
    mod forgotten;
    mod links;
    mod maps;
    mod removed;
    mod simulation;

    use rand::SeedableRng;

    use super::*;
    use crate::core::membership::liveness::{Contact, LinkStatus};
    use crate::core::sharding::map::ShardMap;

    const CONFIG: MembershipConfig = MembershipConfig {
        zone: None,
        site: None,
        suspicion_ms: 1_000,
        grace_ms: 10_000,
        forget_after_ms: 0,
        members_max: 20,
    };

    /// Returns the address of node `number`.
    fn address(number: u8) -> Address {
        format!("10.10.0.{number}:8090")
            .parse()
            .expect("an address")
    }

    fn generation(ms: u64) -> Generation {
        Generation::new(ms, 0)
    }

    /// Returns the identity of node `number`, with a generation that started at `ms`.
    fn identity(number: u8, ms: u64) -> NodeIdentity {
        NodeIdentity {
            member: Member::new(address(number)),
            generation: generation(ms),
        }
    }

    /// Returns the membership state of node `number`, which started at `ms` and knows no other
    /// node.
    fn cluster(number: u8, ms: u64) -> ClusterState {
        let member = Member::new(address(number));
        ClusterState::new(member, generation(ms), &[], ShardMap::unsharded())
    }

    /// Delivers a heartbeat from a node that knows only itself.
    fn heartbeat(node: &mut Membership, number: u8, ms: u64, now: Millis) -> Vec<MembershipEffect> {
        merge(node, identity(number, ms), &cluster(number, ms), now, now).1
    }

    /// Delivers a heartbeat with a new allocation of the membership state `theirs`.
    fn merge(
        node: &mut Membership,
        from: NodeIdentity,
        theirs: &ClusterState,
        now: Millis,
        wall_ms: u64,
    ) -> (SenderState, Vec<MembershipEffect>) {
        node.merge_peer_state(from, &Arc::new(theirs.clone()), now, wall_ms)
    }

    /// Returns the last snapshot that `effects` publish.
    fn published(effects: &[MembershipEffect]) -> MembershipSnapshot {
        let published = effects.iter().rev().find_map(|effect| match effect {
            MembershipEffect::Changed(published) => Some(published.clone()),
            _ => None,
        });
        published.expect("a snapshot is published")
    }

    /// Returns node 1, started at time 0 with nodes 1 to `size` in `VIEW`.
    fn node(size: u8) -> Membership {
        node_with(CONFIG, size)
    }

    fn node_with(config: MembershipConfig, size: u8) -> Membership {
        let view: Vec<Address> = (1..=size).map(address).collect();
        let identity = identity(1, 1_000);
        let rng = ChaCha8Rng::seed_from_u64(1);
        let members: Vec<Member> = view.iter().copied().map(Member::new).collect();
        let cluster = ClusterState::new(
            identity.member,
            identity.generation,
            &members,
            ShardMap::unsharded(),
        );
        let mut node = Membership::new(config, identity, &view, cluster, None, rng, 0);
        node.tick(0);
        node
    }

    fn status(contact: Contact) -> LinkStatus {
        LinkStatus {
            contact,
            ..LinkStatus::default()
        }
    }

    /// Changes the state of the link from `node` to node `number`.
    fn link(
        node: &mut Membership,
        number: u8,
        contact: Contact,
        now: Millis,
    ) -> Vec<MembershipEffect> {
        node.set_link(address(number), Some(status(contact)), now)
    }

    /// Connects node `number`, which started at `ms`, and delivers its first heartbeat.
    fn meet(node: &mut Membership, number: u8, ms: u64, now: Millis) -> Vec<MembershipEffect> {
        let mut effects = link(node, number, Contact::Steady, now);
        effects.extend(heartbeat(node, number, ms, now));
        effects
    }

    /// Breaks the links to the nodes in `numbers` at `now`.
    fn cut_off(node: &mut Membership, numbers: &[u8], now: Millis) {
        for number in numbers {
            link(node, *number, Contact::Absent, now);
        }
    }

    fn liveness(heard: &[u8], down: &[u8]) -> LivenessReport {
        let members = |numbers| view(numbers).into_iter().map(Member::new).collect();
        LivenessReport {
            zone: None,
            regions: Some(Arc::default()),
            heard: members(heard),
            down: members(down),
        }
    }

    /// Delivers the report of node `number`.
    fn report(node: &mut Membership, number: u8, heard: &[u8], down: &[u8]) {
        node.set_report(address(number), Arc::new(liveness(heard, down)));
    }

    fn events(effects: &[MembershipEffect]) -> Vec<MembershipEvent> {
        let event = |effect: &MembershipEffect| match effect {
            MembershipEffect::Log(event) => Some(*event),
            _ => None,
        };
        effects.iter().filter_map(event).collect()
    }

    /// Returns the addresses that `effects` probe.
    fn probes(effects: &[MembershipEffect]) -> Vec<Address> {
        let to = |effect: &MembershipEffect| match effect {
            MembershipEffect::Probe(to) => Some(*to),
            _ => None,
        };
        effects.iter().filter_map(to).collect()
    }

    /// Runs the timers of `node` until `end`, and returns the effects.
    fn run(node: &mut Membership, end: Millis) -> Vec<MembershipEffect> {
        let mut effects = Vec::new();
        while let Some(due) = node.next_due().filter(|due| *due <= end) {
            effects.extend(node.tick(due));
        }
        effects
    }

    fn view(numbers: &[u8]) -> Vec<Address> {
        numbers.iter().map(|number| address(*number)).collect()
    }

    /// Returns the addresses to which `node` keeps a link.
    fn linked(node: &Membership) -> Vec<Address> {
        let links = node.snapshot().links;
        links.into_iter().map(|(address, _)| address).collect()
    }

    fn members(node: &Membership) -> Vec<Address> {
        node.cluster().members().map(Member::address).collect()
    }

    #[test]
    fn unseen_members_leave_the_view_after_the_grace_period_but_keep_their_links() {
        let mut node = node(3);
        run(&mut node, 9_999);
        assert_eq!(node.view(), view(&[1, 2, 3]));
        let effects = run(&mut node, 10_000);
        assert_eq!(node.view(), view(&[1]));
        let expected = [
            MembershipEvent::GraceEnded(address(2)),
            MembershipEvent::GraceEnded(address(3)),
        ];
        assert_eq!(events(&effects), expected);
        assert_eq!(linked(&node), view(&[2, 3]));
    }

    #[test]
    fn a_report_that_a_member_is_down_ends_its_grace_period() {
        let mut node = node(3);
        meet(&mut node, 2, 1_000, 10);
        run(&mut node, 1_000);
        assert_eq!(node.view(), view(&[1, 2, 3]), "no report has arrived yet");
        report(&mut node, 2, &[1], &[3]);
        let effects = run(&mut node, 1_000 + ROUND_MS);
        assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(3))]);
        assert_eq!(node.view(), view(&[1, 2]));
    }

    #[test]
    fn the_loss_return_and_restart_of_a_peer_each_produce_one_event() {
        let mut node = node(2);
        let joined = meet(&mut node, 2, 1_000, 0);
        assert_eq!(events(&joined), [MembershipEvent::Joined(address(2))]);
        cut_off(&mut node, &[2], 0);
        let effects = run(&mut node, 60_000);
        assert_eq!(events(&effects), [MembershipEvent::Lost(address(2))]);
        let back = meet(&mut node, 2, 2_000, 60_000);
        assert_eq!(events(&back), [MembershipEvent::Returned(address(2))]);
        let restarted = meet(&mut node, 2, 3_000, 60_001);
        assert_eq!(events(&restarted), [MembershipEvent::Restarted(address(2))]);
    }

    /// A dead member would otherwise stay in the node's view for the whole grace period.
    #[test]
    fn a_node_that_renews_its_generation_still_learns_which_members_are_down() {
        let mut node = node(3);
        link(&mut node, 2, Contact::Steady, 1);
        report(&mut node, 2, &[1], &[3]);
        let mut theirs = cluster(2, 1_000);
        theirs.record_generation(Member::new(address(1)), generation(2_000));
        merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
        run(&mut node, ROUND_MS);
        assert_eq!(node.view(), view(&[1, 2]));
    }

    #[test]
    fn the_members_of_a_peer_become_members_here_even_if_they_are_down() {
        let mut node = node(2);
        let mut theirs = cluster(2, 1_000);
        theirs.record_generation(Member::new(address(5)), generation(700));
        theirs.record_generation(Member::new(address(6)), Generation::UNKNOWN);
        merge(&mut node, identity(2, 1_000), &theirs, 10, 10);
        assert_eq!(node.view(), view(&[1, 2]), "they get no grace period");
        run(&mut node, 60_000);
        assert_eq!(linked(&node), view(&[2, 5, 6]));
        assert_eq!(members(&node), view(&[1, 2, 5, 6]));
        assert_eq!(node.generation_of(address(5)), generation(700));
    }

    #[test]
    fn an_added_address_becomes_a_member_once_a_peer_lists_it() {
        let mut node = node(1);
        node.add(address(9), 0, 1);
        assert_eq!(members(&node), view(&[1]));
        let mut theirs = cluster(2, 1_000);
        theirs.record_generation(Member::new(address(9)), Generation::UNKNOWN);
        merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
        run(&mut node, 60_000);
        assert_eq!(members(&node), view(&[1, 2, 9]));
    }

    #[test]
    fn a_heartbeat_from_this_address_or_an_implausible_generation_is_ignored() {
        let mut node = node(1);
        assert_eq!(heartbeat(&mut node, 1, 9_000, 0), []);
        assert_eq!(heartbeat(&mut node, 2, (1 << 51) - 1, 0), []);
        assert_eq!(node.cluster(), &cluster(1, 1_000));
    }

    #[test]
    fn an_added_address_that_never_responds_is_dropped_after_its_grace_period() {
        let mut node = node(1);
        run(&mut node, 60_000);
        let (outcome, effects) = node.add(address(9), 60_000, 1);
        assert_eq!(outcome, AddOutcome::Added);
        assert_eq!(published(&effects).links, [(address(9), false)]);
        run(&mut node, 69_999);
        assert_eq!(node.view(), view(&[1, 9]));
        let effects = run(&mut node, 70_000);
        assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(9))]);
        assert_eq!(node.view(), view(&[1]));
        assert_eq!(published(&effects).links, []);
        assert_eq!(run(&mut node, 80_000), []);
    }

    #[test]
    fn adding_a_lost_member_starts_a_full_grace_period_although_peers_report_it_down() {
        let mut node = node(4);
        for number in [2, 3, 4] {
            meet(&mut node, number, 1_000, 0);
        }
        cut_off(&mut node, &[2], 0);
        report(&mut node, 3, &[1, 4], &[2]);
        run(&mut node, 20_000);
        assert_eq!(node.view(), view(&[1, 3, 4]));
        assert_eq!(node.add(address(2), 20_000, 1).0, AddOutcome::Added);
        // This report about the same outage was still on its way.
        report(&mut node, 4, &[1, 3], &[2]);
        run(&mut node, 29_999);
        assert_eq!(node.view(), view(&[1, 2, 3, 4]));
        run(&mut node, 30_000);
        assert_eq!(node.view(), view(&[1, 3, 4]));
        assert_eq!(linked(&node), view(&[2, 3, 4]));
    }

    #[test]
    fn a_heartbeat_from_an_unknown_address_makes_it_a_member_that_gets_a_link() {
        let mut node = node(1);
        let effects = heartbeat(&mut node, 5, 700, 10);
        assert_eq!(node.view(), view(&[1]), "it is not heard yet");
        assert_eq!(published(&effects).links, [(address(5), false)]);
        run(&mut node, 60_000);
        assert_eq!(linked(&node), view(&[5]));
    }

    #[test]
    fn a_later_generation_of_this_node_in_a_heartbeat_causes_a_renewal() {
        let mut node = node(2);
        let mut theirs = cluster(2, 1_000);
        theirs.record_generation(Member::new(address(1)), generation(9_000));
        let (sender, effects) = merge(&mut node, identity(2, 1_000), &theirs, 0, 0);
        assert_eq!(sender, SenderState::Current);
        assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
        assert!(published(&effects).generation > generation(9_000));
    }

    #[test]
    fn a_repeated_heartbeat_has_no_effects_and_is_ignored_once_its_run_has_ended() {
        let mut node = node(2);
        let theirs = Arc::new(cluster(2, 1_000));
        let repeat =
            |node: &mut Membership, ms| node.merge_peer_state(identity(2, ms), &theirs, 1, 1);
        repeat(&mut node, 1_000);
        assert_eq!(repeat(&mut node, 1_000), (SenderState::Current, Vec::new()));
        let (_, effects) = repeat(&mut node, 2_000);
        let member = Member::new(address(2));
        assert_eq!(
            published(&effects).cluster.generation(member),
            generation(2_000)
        );
        link(&mut node, 2, Contact::Steady, 1);
        node.forget(address(2), 1, 5_000);
        assert_eq!(repeat(&mut node, 2_000), (SenderState::Ignored, Vec::new()));
    }

    #[test]
    fn beyond_the_member_limit_new_nodes_and_reports_about_them_are_ignored() {
        let limited = MembershipConfig {
            members_max: 3,
            ..CONFIG
        };
        let mut node = node_with(limited, 2);
        meet(&mut node, 2, 1_000, 0);
        link(&mut node, 4, Contact::Steady, 0);
        assert_eq!(node.add(address(3), 0, 1).0, AddOutcome::Added);
        assert_eq!(node.add(address(4), 0, 1).0, AddOutcome::TooManyMembers);
        assert_eq!(meet(&mut node, 4, 1_000, 0), []);
        report(&mut node, 2, &[1, 4], &[]);
        run(&mut node, 1_000);
        assert_eq!(node.view(), view(&[1, 2, 3]));
        assert_eq!(linked(&node), view(&[2, 3]));
    }

    #[test]
    fn after_leaving_a_node_has_no_timers_and_ignores_peers() {
        let mut node = node(2);
        meet(&mut node, 2, 1_000, 0);
        node.leave();
        assert_eq!(node.next_due(), None);
        assert_eq!(link(&mut node, 2, Contact::Left, 2), []);
        assert_eq!(node.tick(60_000), []);
        assert_eq!(meet(&mut node, 5, 700, 3), []);
        assert_eq!(node.view(), view(&[1, 2]));
    }
}
